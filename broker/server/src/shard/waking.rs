//! A node that continues after a hang takes new subscriptions before new messages.
//!
//! Its sockets do not say what arrived first. Without this order, a room that was joined during the hang would miss the messages since.

use std::{
    rc::Rc,
    sync::atomic::{AtomicU64, Ordering::Relaxed},
    time::Duration,
};

use carillon_mesh::Nanos;
use carillon_system::{chores, clock};

use crate::Shard;

/// A node whose tick is this late has hung. A container at its processor limit stalls for less.
const LATE: Duration = Duration::from_millis(150);

/// The head start of subscribers has several steps, because a busy machine can take the processor away for a whole one.
const STEP: Duration = Duration::from_millis(5);
const STEPS: usize = 4;

/// The time by which the first shard ticks again, unless the node hangs.
#[derive(Debug)]
pub(crate) struct Waking(AtomicU64);

impl Default for Waking {
    fn default() -> Self {
        Self(AtomicU64::new(Nanos::MAX))
    }
}

impl Waking {
    /// The wait for publishers and peers, if the node has just hung.
    #[inline]
    pub(crate) fn head_start(&self) -> Option<impl Future<Output = ()> + use<>> {
        let due = self.0.load(Relaxed);
        (due != Nanos::MAX && clock::now_ns() > due).then_some(async {
            for _ in 0..STEPS {
                tokio::time::sleep(STEP).await;
            }
        })
    }
}

/// Runs on the first shard of a member.
pub(crate) async fn watch(shard: Rc<Shard>) {
    let (waking, mut ticks) = (&shard.node.waking, chores::every(chores::QUARTER));
    loop {
        waking.0.store(clock::now_ns() + (chores::QUARTER + LATE).as_nanos() as Nanos, Relaxed);
        ticks.tick().await;
        if let Some(wait) = waking.head_start() {
            wait.await;
        }
    }
}
