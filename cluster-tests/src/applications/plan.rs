//! The traffic and the faults of a trial.

use std::time::Duration;

use fastrand::Rng;

use super::Reading;

/// The time between two faults of nodes, in which the cluster recovers.
const RECOVERY: Duration = Duration::from_secs(8);

/// What goes wrong. The numbers are those of an application or of a node.
#[derive(Clone, Copy, Debug)]
pub enum Fault {
    /// An application reads its events in this way.
    Reads(usize, Reading),
    /// The host of an application loses all packets.
    CutOff(usize),
    /// A node is killed, and started again.
    NodeKilled(usize),
    /// A node is stopped in order, and started again.
    NodeStopped(usize),
    /// A node is paused.
    NodePaused(usize),
}

impl Fault {
    pub(super) fn application(self) -> Option<usize> {
        match self {
            Self::Reads(number, _) | Self::CutOff(number) => Some(number),
            Self::NodeKilled(_) | Self::NodeStopped(_) | Self::NodePaused(_) => None,
        }
    }
}

/// A fault with its time.
#[derive(Clone, Copy, Debug)]
pub struct Step {
    /// Since the start of the trial.
    pub at: Duration,
    /// How long it lasts.
    pub lasts: Duration,
    /// What goes wrong.
    pub fault: Fault,
}

/// A trial. Each application has a host of its own, subscribes to all events, and sends ten commands a second.
#[derive(Clone, Debug)]
pub struct Plan {
    /// The number of applications.
    pub applications: usize,
    /// Whether they have no sidecars. Nodes must not fail then.
    pub is_direct: bool,
    /// The events of a healthy host in a second.
    pub rate: u32,
    /// Their size.
    pub event_bytes: usize,
    /// The faults.
    pub steps: Vec<Step>,
}

impl Plan {
    /// One application behind a sidecar. Each fault has the seconds of its beginning and of its end.
    pub fn of_one(rate: u32, event_bytes: usize, faults: &[(u64, u64, Fault)]) -> Self {
        let step = |&(from, to, fault)| Step {
            at: Duration::from_secs(from),
            lasts: Duration::from_secs(to - from),
            fault,
        };
        Self {
            applications: 1,
            is_direct: false,
            rate,
            event_bytes,
            steps: faults.iter().map(step).collect(),
        }
    }

    /// Faults of six applications, each from a second to this time, and in two of three seeds also faults of the nodes.
    pub fn random(seed: u64, time: Duration) -> Self {
        let (mut rng, mut steps, applications) = (Rng::with_seed(seed), Vec::new(), 6);
        let second = Duration::from_secs(1);
        for number in 0..applications {
            let lasts = second + time.saturating_sub(second).mul_f64(rng.f64());
            let at = time.saturating_sub(lasts).mul_f64(rng.f64());
            let fault = match rng.u32(..6) {
                0 => Fault::Reads(number, Reading::Slow { events_per_s: rng.u32(5..80) }),
                1 => Fault::Reads(number, Reading::Frozen),
                2 => Fault::Reads(number, Reading::Bursty { pause: second * rng.u32(1..8) }),
                3 => Fault::Reads(number, Reading::Killed),
                _ => Fault::CutOff(number),
            };
            steps.push(Step { at, lasts, fault });
        }
        // Only one node loses its memory. If all did, messages would be gone, as after a crash of Redis.
        let (mut at, killed) = (second * rng.u32(..4), rng.usize(..3));
        while !seed.is_multiple_of(3) && at < time {
            let node = rng.usize(..3);
            let fault = [Fault::NodeKilled(killed), Fault::NodeStopped(node), Fault::NodePaused(node)]
                [rng.usize(..3)];
            let lasts = second * rng.u32(1..7);
            steps.push(Step { at, lasts, fault });
            at += lasts + RECOVERY;
        }
        // Two minutes of this fit into the history.
        Self { applications, is_direct: false, rate: 100, event_bytes: 1500, steps }
    }
}
