//! Random deaths of pods and hosts under Socket.IO applications.

use std::time::Duration;

use carillon_cluster_tests::seed;
use rustix::process::Signal;

use super::{DeadHost, HOSTS, audience::Audience, lead_to};
use crate::{namespace::wait_until, stage::Stage, unchanged::Unchanged};

/// For clients behind sidecars, beside the load of other scenarios. One lookup at a dead DNS server can take this long.
const PAUSE_MAX: Duration = Duration::from_secs(10);

#[derive(Clone, Copy, Debug)]
enum Victim {
    Process,
    Pod,
    Host,
}

/// Each round kills one victim of each kind, at a random node. Only the first victim is fixed: the host with a
/// DNS server, at which one sidecar has begun. `local.rs` has a scenario that always hits the home.
#[test]
fn users_miss_no_event_while_pods_and_hosts_die() {
    let rounds =
        std::env::var("CARILLON_CHAOS_ROUNDS").ok().and_then(|rounds| rounds.parse().ok()).unwrap_or(1);
    let seed = seed();
    eprintln!(
        "CARILLON_TEST_SEED={seed} CARILLON_CHAOS_ROUNDS={rounds} cluster-tests/kubernetes/run.sh chaos"
    );
    let mut random = fastrand::Rng::with_seed(seed);
    let mut victims = [Victim::Host, Victim::Process, Victim::Pod].repeat(rounds);
    random.shuffle(&mut victims[1..]);

    let stage = Stage::install("three-zones");
    let beside_dns = stage.pods().iter().position(|pod| pod.host() == HOSTS[2]).expect("one on each host");
    lead_to(&stage, Some(&stage.pod(beside_dns)));
    let mut unchanged = Unchanged::start_in_turn(&stage, || lead_to(&stage, None));
    let mut audience = Audience::start(&stage);
    unchanged.judge("no fault", Duration::ZERO..PAUSE_MAX);
    for (index, victim) in victims.into_iter().enumerate() {
        let ordinal = if index == 0 { beside_dns } else { random.usize(..3) };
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
        unchanged.judge(&format!("a dead {victim:?}"), Duration::ZERO..PAUSE_MAX);
        drop(host);
        wait_until("the node starts again", || {
            let now = stage.pod(ordinal);
            now.uid() != pod.uid() || now.restarts() > pod.restarts()
        });
        stage.wait_for_rollout();
    }
    audience.count();
    unchanged.judge("the return of the node", Duration::ZERO..PAUSE_MAX);
    stage.assert_probes_killed_nothing();
}
