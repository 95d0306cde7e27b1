//! The task that takes the steps of [`compaction`](crate::compaction).

use std::time::Duration;

use carillon_keys::{Keyspace, NodeKeys};
use openraft::{Raft, async_runtime::watch::WatchReceiver as _};

use super::{
    compaction::{Compaction, Positions},
    network::Network,
    store::{LogReach, StateMachine},
    types::{LogId, Metrics, TypeConfig},
};

/// How long to wait for openraft to take a step.
const PATIENCE: Duration = Duration::from_millis(500);

fn index(id: Option<&LogId>) -> u64 {
    id.map_or(0, LogId::index)
}

/// Keeps the log short as long as Raft runs.
pub(super) async fn run(
    raft: Raft<TypeConfig, StateMachine>,
    log: LogReach,
    network: Network,
    keys: NodeKeys,
) {
    loop {
        let at = {
            let metrics = raft.metrics();
            let now = metrics.borrow_watched();
            let (in_snapshot, removed) = (index(now.snapshot.as_ref()), index(now.purged.as_ref()));
            let with_members = now.replication.as_ref().map(|members| {
                let has =
                    members.iter().filter_map(|(node, has)| network.reached(*node, index(has.as_ref())));
                has.filter(|has| *has >= removed).min().unwrap_or(u64::MAX)
            });
            Positions { in_snapshot, removed, with_members, key_bytes: keys.read(Keyspace::bytes) as u64 }
        };
        let asked = match log.next_step(at) {
            Compaction::Wait => {
                log.grown().await;
                continue;
            }
            // openraft ignores this while it writes one.
            Compaction::Snapshot => raft.trigger().snapshot().await,
            Compaction::Remove(unwanted) => {
                let asked = raft.trigger().purge_log(unwanted).await;
                network.keep_from(unwanted + 1);
                asked
            }
        };
        if asked.is_err() {
            return;
        }
        let has_moved = |now: &Metrics| {
            (index(now.snapshot.as_ref()), index(now.purged.as_ref())) != (at.in_snapshot, at.removed)
        };
        let _ = raft.wait(Some(PATIENCE)).metrics(has_moved, "a shorter log").await;
    }
}
