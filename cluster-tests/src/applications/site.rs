//! One broker with its applications, and a healthy host that sends the events and counts the subscribers.

use std::{
    net::{Ipv4Addr, SocketAddr},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
    thread::{self, JoinHandle},
    time::{Duration, Instant},
};

use carillon_proto::resp::Value;

use super::{
    Fault, Outcome, Plan, Reading,
    application::{Application, EVENTS},
};
use crate::{Cable, Cluster, ClusterSettings, PATIENCE, Server, Wire, eventually};

const COUNT_INTERVAL: Duration = Duration::from_millis(200);

/// After a cut, TCP repeats a packet within this time, or within the length of the cut.
const RETRANSMISSION_MAX: Duration = Duration::from_secs(120);

pub(super) struct Site {
    /// `None` for Redis.
    cluster: Option<Cluster>,
    /// Redis, or the sidecars.
    _servers: Vec<Server>,
    /// Those of each application's host.
    cables: Vec<Vec<Cable>>,
    applications: Vec<Arc<Application>>,
    threads: Vec<JoinHandle<()>>,
    sent: Arc<AtomicU64>,
    is_over: Arc<AtomicBool>,
    /// Returns the times at which it has missed each application.
    counter: JoinHandle<Vec<Vec<Instant>>>,
    /// How long the last event may take.
    time_max: Duration,
}

impl Site {
    pub(super) fn of_carillon(plan: &Plan) -> Self {
        let cluster = Cluster::form(ClusterSettings::with_default_times(3));
        let nodes = cluster.client_addrs();
        let cables: Vec<Vec<_>> =
            (0..plan.applications).map(|_| nodes.iter().copied().map(Cable::to).collect()).collect();
        // Each application begins at the node with its number.
        let to_others = |(number, cables): (usize, &Vec<Cable>), from| {
            cables
                .iter()
                .enumerate()
                .filter(|(node, _)| *node != number % 3)
                .for_each(|(_, cable)| cable.refuse(from));
        };
        cables.iter().enumerate().for_each(|host| to_others(host, Some(Ipv4Addr::LOCALHOST.into())));
        let mut sidecars = vec![Server::sidecar(&nodes, &[])];
        let addr_of = |cables: &Vec<Cable>| {
            if plan.is_direct {
                return cables[0].addr;
            }
            sidecars.push(Server::sidecar(&cables.iter().map(|cable| cable.addr).collect::<Vec<_>>(), &[]));
            sidecars[sidecars.len() - 1].addr
        };
        let addrs: Vec<_> = cables.iter().map(addr_of).collect();
        let site = Self::start(plan, Some(cluster), sidecars, cables, &addrs);
        site.cables.iter().enumerate().for_each(|host| to_others(host, None));
        site
    }

    pub(super) fn of_redis(plan: &Plan) -> Self {
        let redis = Server::redis();
        let cables: Vec<_> = (0..plan.applications).map(|_| vec![Cable::to(redis.addr)]).collect();
        let addrs: Vec<_> = cables.iter().map(|cables| cables[0].addr).collect();
        Self::start(plan, None, vec![redis], cables, &addrs)
    }

    /// The first server is that of the healthy host.
    fn start(
        plan: &Plan,
        cluster: Option<Cluster>,
        servers: Vec<Server>,
        cables: Vec<Vec<Cable>>,
        addrs: &[SocketAddr],
    ) -> Self {
        let (sent, is_over) = (Arc::<AtomicU64>::default(), Arc::<AtomicBool>::default());
        let applications: Vec<_> = addrs
            .iter()
            .enumerate()
            .map(|(number, addr)| Application::new(number, *addr, Arc::clone(&sent)))
            .collect();
        let mut threads: Vec<_> = applications.iter().flat_map(Application::start).collect();
        let are_subscribed = || applications.iter().all(|one| one.state().subscribed.is_some()).then_some(());
        eventually(PATIENCE, are_subscribed).expect("the applications subscribe");
        let healthy = || {
            let wire = Wire::connect(servers[0].addr);
            wire.socket.set_read_timeout(Some(PATIENCE)).expect("a socket");
            (wire, Arc::clone(&is_over))
        };
        let ((wire, must_end), own_plan, numbers) = (healthy(), plan.clone(), Arc::clone(&sent));
        threads.insert(0, thread::spawn(move || publish(wire, &own_plan, &numbers, &must_end)));
        let ((wire, must_end), counted) = (healthy(), applications.clone());
        let counter = thread::spawn(move || count(wire, &counted, &must_end));
        let longest = plan.steps.iter().map(|step| step.lasts).max().unwrap_or_default();
        let time_max = PATIENCE / 2 + longest.min(RETRANSMISSION_MAX);
        Self { cluster, _servers: servers, cables, applications, threads, sent, is_over, counter, time_max }
    }

    /// Begins or ends a fault. Returns false if this kernel cannot.
    pub(super) fn set(&mut self, fault: Fault, is_on: bool) -> bool {
        match (fault, &mut self.cluster) {
            (Fault::CutOff(number), _) => {
                return self.cables[number].iter().all(|cable| cable.set_unplugged(is_on));
            }
            (Fault::Reads(number, reading), _) => {
                self.applications[number].state().reading = if is_on { reading } else { Reading::Healthy };
            }
            (_, None) => {}
            (Fault::NodeKilled(node), Some(cluster)) if is_on => cluster.nodes[node].kill(),
            (Fault::NodeStopped(node), Some(cluster)) if is_on => {
                assert_eq!(cluster.nodes[node].terminate(), Some(0));
            }
            (Fault::NodeKilled(node) | Fault::NodeStopped(node), Some(cluster)) => {
                cluster.nodes[node].start();
            }
            (Fault::NodePaused(node), Some(cluster)) if is_on => cluster.stop(node),
            (Fault::NodePaused(node), Some(cluster)) => cluster.go_on(node),
        }
        true
    }

    /// Waits until each application has caught up. The faults began at `start`.
    pub(super) fn finish(mut self, start: Instant) -> Vec<Outcome> {
        let due = self.sent.load(Relaxed) + 1;
        eventually(self.time_max, || {
            self.applications.iter().all(|one| one.state().last >= due).then_some(())
        });
        self.is_over.store(true, Relaxed);
        self.threads.remove(0).join().expect("each event gets its reply");
        let missed = self.counter.join().expect("each count gets its reply");
        self.applications.iter().for_each(|one| one.is_over.store(true, Relaxed));
        self.threads.into_iter().for_each(|thread| thread.join().expect("the application does not panic"));
        let outcome = |(application, missed): (&Arc<Application>, Vec<Instant>)| {
            let state = application.state();
            let short_counts = missed.iter().map(|at| at.saturating_duration_since(start)).collect();
            Outcome { is_deaf: state.last < due, short_counts, ..state.outcome.clone() }
        };
        self.applications.iter().zip(missed).map(outcome).collect()
    }
}

fn publish(mut wire: Wire, plan: &Plan, sent: &AtomicU64, is_over: &AtomicBool) {
    let start = Instant::now();
    while !is_over.load(Relaxed) {
        let number = sent.fetch_add(1, Relaxed) + 1;
        let reply = wire.ask(&["publish", EVENTS, &format!("{number:<0$}", plan.event_bytes)]);
        assert!(matches!(reply, Value::Integer(_)), "{reply:?}");
        thread::sleep((Duration::from_secs(number) / plan.rate).saturating_sub(start.elapsed()));
    }
}

/// A count is short if it leaves out an application that was subscribed before and after it.
fn count(mut wire: Wire, applications: &[Arc<Application>], is_over: &AtomicBool) -> Vec<Vec<Instant>> {
    let mut missed = vec![Vec::new(); applications.len()];
    while !is_over.load(Relaxed) {
        for (application, missed) in applications.iter().zip(&mut missed) {
            let subscribed = || {
                let state = application.state();
                state.subscribed.filter(|_| state.reading != Reading::Killed)
            };
            let (before, name) = (subscribed(), &application.name);
            if wire.say(&format!("pubsub numsub {name}")) == format!("{name} 0")
                && before.is_some()
                && subscribed() == before
            {
                missed.push(Instant::now());
            }
        }
        thread::sleep(COUNT_INTERVAL);
    }
    missed
}
