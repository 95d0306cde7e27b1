//! The task that takes the steps of [`compaction`](crate::compaction).

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use carillon_keys::{Keyspace, NodeKeys};
use openraft::{Raft, async_runtime::watch::WatchReceiver as _};

use super::{
    compaction::{Compaction, Positions, urgent_step},
    network::Network,
    store::{LogReach, SPACE_PAUSE, Space, StateMachine},
    types::{LogId, Metrics, TypeConfig},
};

/// How long to wait for openraft to take a step.
const PATIENCE: Duration = Duration::from_millis(500);

/// While space is short, connected members have this long to fetch the entries in a new snapshot. Changes may wait meanwhile.
const MEMBERS_TIME_MAX: Duration = Duration::from_secs(2);

fn index(id: Option<&LogId>) -> u64 {
    id.map_or(0, LogId::index)
}

/// Keeps the log short as long as Raft runs. `replaceable` is that of the [`StateMachine`].
pub(super) async fn run(
    raft: Raft<TypeConfig, StateMachine>,
    log: LogReach,
    network: Network,
    keys: NodeKeys,
    space: Space,
    replaceable: Arc<AtomicU64>,
) {
    // The latest snapshot, since when it exists, and the space for the next one while that is written.
    let (mut latest, mut since, mut claim) = (0, Instant::now(), None);
    loop {
        let (at, applied) = {
            let metrics = raft.metrics();
            let now = metrics.borrow_watched();
            let (in_snapshot, removed) = (index(now.snapshot.as_ref()), index(now.purged.as_ref()));
            let with_members = now.replication.as_ref().map(|members| {
                let has =
                    members.iter().filter_map(|(node, has)| network.reached(*node, index(has.as_ref())));
                has.filter(|has| *has >= removed).min().unwrap_or(u64::MAX)
            });
            let key_bytes = keys.read(Keyspace::snapshot_bytes);
            (Positions { in_snapshot, removed, with_members, key_bytes }, index(now.last_applied.as_ref()))
        };
        // Before the claim ends, so that changes keep waiting for the space.
        space.note_replaced_entries(at.removed < at.in_snapshot);
        if at.in_snapshot != latest {
            (latest, since, claim) = (at.in_snapshot, Instant::now(), None);
        }
        let budget = space.budget();
        let step = if budget.is_short() {
            let with_members = at.with_members.filter(|_| since.elapsed() < MEMBERS_TIME_MAX);
            urgent_step(
                Positions { with_members, ..at },
                applied > latest && (claim.is_some() || budget.would_snapshot_help()),
            )
        } else {
            log.next_step(at)
        };
        if step == Compaction::Snapshot && applied > latest {
            claim = claim.or_else(|| space.claim_own_snapshot().ok());
        }
        let asked = match step {
            // openraft ignores this while it writes one.
            Compaction::Snapshot if claim.is_some() => {
                replaceable.store(latest, Ordering::Release);
                raft.trigger().snapshot().await
            }
            Compaction::Snapshot | Compaction::Wait => {
                let is_pressing = budget.is_short() || step == Compaction::Snapshot || claim.is_some();
                tokio::select! {
                    () = log.grown() => {}
                    () = space.became_short() => {}
                    () = tokio::time::sleep(SPACE_PAUSE), if is_pressing => {}
                }
                continue;
            }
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
