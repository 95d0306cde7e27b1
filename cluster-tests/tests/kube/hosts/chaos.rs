//! Random deaths of pods and hosts under Socket.IO applications.

use carillon_cluster_tests::seed;
use rustix::process::Signal;

use super::{DeadHost, audience::Audience};
use crate::{namespace::wait_until, stage::Stage};

#[derive(Clone, Copy, Debug)]
enum Victim {
    Process,
    Pod,
    Host,
}

/// Each round kills one victim of each kind, at a random node.
#[test]
fn users_miss_no_event_while_pods_and_hosts_die() {
    let rounds =
        std::env::var("CARILLON_CHAOS_ROUNDS").ok().and_then(|rounds| rounds.parse().ok()).unwrap_or(1);
    let seed = seed();
    eprintln!(
        "CARILLON_TEST_SEED={seed} CARILLON_CHAOS_ROUNDS={rounds} cluster-tests/kubernetes/run.sh chaos"
    );
    let mut random = fastrand::Rng::with_seed(seed);
    let mut victims = [Victim::Process, Victim::Pod, Victim::Host].repeat(rounds);
    random.shuffle(&mut victims);

    let stage = Stage::install("three-zones");
    let mut audience = Audience::start(&stage);
    for victim in victims {
        let ordinal = random.usize(..3);
        let pod = stage.pod(ordinal);
        eprintln!("killing the {victim:?} of {} on {}", pod.name(), pod.host());
        let mut host = None;
        match victim {
            Victim::Process => pod.signal(Signal::KILL),
            Victim::Pod => stage.kube.kill(std::slice::from_ref(&pod)),
            Victim::Host => host = Some(DeadHost::kill(&stage, pod.host())),
        }
        let pauses: Vec<_> =
            audience.count().into_iter().map(|(name, count)| (name, count.pause_ms)).collect();
        eprintln!("longest pauses in ms: {pauses:?}");
        drop(host);
        wait_until("the node starts again", || {
            let now = stage.pod(ordinal);
            now.uid() != pod.uid() || now.restarts() > pod.restarts()
        });
        stage.wait_for_rollout();
    }
    audience.count();
    stage.assert_probes_killed_nothing();
}
