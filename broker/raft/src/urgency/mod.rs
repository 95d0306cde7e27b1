//! The leader sends at once only what somebody waits for. Other entries share a later request, with its wake-ups and its sync.
//!
//! To Raft, that is a slower link. A wrong decision can therefore delay an entry, but never lose one.

mod needs;

use std::{
    pin::pin,
    sync::{Arc, Mutex, MutexGuard, OnceLock},
    time::{Duration, Instant},
};

use bytes::Bytes;
use carillon_keys::Batch;
use carillon_system::lock::lock;
use futures_util::{Stream, StreamExt as _};
use openraft::LogIdOptionExt as _;
use prost::Message as _;
use tokio::sync::Notify;

use self::needs::Needs;
use crate::{
    NodeId,
    append::Append,
    keys,
    store::SyncTimes,
    types::{Entry, LogId},
};

/// A follower gets entries this often, even if nobody waits for them. It is also the longest wait of a change whose chosen follower fails.
const INTERVAL: Duration = Duration::from_millis(50);

/// Entries of this size gain nothing from waiting for more.
const HELD_BYTES_MAX: usize = 256 * 1024;

/// What the requests to all followers share.
#[derive(Debug, Default)]
pub(crate) struct Urgency {
    needs: Mutex<Needs>,
    /// The last entry that `needs` knows.
    last: Mutex<Option<LogId>>,
    /// Signals that requests which are held may have become urgent.
    raised: Notify,
    pub(crate) own_disk: OnceLock<SyncTimes>,
}

impl Urgency {
    pub(crate) fn needs(&self) -> MutexGuard<'_, Needs> {
        lock(&self.needs)
    }

    /// Clients read at this node.
    pub(crate) fn note_reader(&self, node: NodeId) {
        if self.needs().note_reader(node, Instant::now()) {
            self.raised.notify_waiters();
        }
    }

    /// All followers need this entry, which is committed.
    pub(crate) fn spread(&self, index: u64) {
        self.needs().add_common(index);
        self.raised.notify_waiters();
    }

    /// Holds no entries for a while.
    pub(crate) fn hurry(&self) {
        self.needs().hurry(Instant::now());
        self.raised.notify_waiters();
    }

    /// Learns from a request to any follower. The first one with an entry decides about it for all, so that no two rely on each other.
    fn learn(&self, request: &Append) {
        let (mut last, mut needs, now) = (lock(&self.last), self.needs(), Instant::now());
        for entry in &request.entries {
            if Some(entry.log_id) <= *last {
                continue;
            }
            *last = Some(entry.log_id);
            match origin_of(entry).zip(self.own_disk.get()) {
                Some((origin, disk)) => {
                    needs.add_requests(entry.log_id.index(), origin, disk.write_time(), now);
                }
                None => needs.add_common(entry.log_id.index()),
            }
        }
        needs.commit(request.leader_commit.index().unwrap_or_default(), now);
    }
}

/// The only node that waits for an entry; `None` if it concerns all, or is long.
fn origin_of(entry: &Entry) -> Option<NodeId> {
    let encoded = keys::batch_of(entry).filter(|batch| batch.len() < HELD_BYTES_MAX)?;
    let proposals = Batch::decode(encoded.clone()).ok()?.proposals;
    let is_for_all = proposals.iter().any(|proposal| proposal.limits.is_some() || proposal.restore.is_some());
    proposals.first().filter(|_| !is_for_all).map(|proposal| proposal.proposer.node)
}

fn batch_bytes(request: &Append) -> usize {
    request.entries.iter().filter_map(keys::batch_of).map(Bytes::len).sum()
}

/// openraft's requests to one follower, held and joined until they are needed.
pub(crate) struct HeldRequests<S> {
    urgency: Arc<Urgency>,
    target: NodeId,
    input: futures_util::stream::Fuse<S>,
    /// When the last entries were sent; `None` before the first request, which is never held.
    sent_at: Option<Instant>,
    /// The follower has been told that the entries before this index are committed.
    uncommitted: u64,
}

impl<S: Stream<Item = Append> + Unpin> HeldRequests<S> {
    pub(crate) fn new(urgency: Arc<Urgency>, target: NodeId, input: S) -> Self {
        // The stream of a replaced leader ends at once, and must not be read again.
        Self { urgency, target, input: input.fuse(), sent_at: None, uncommitted: 0 }
    }

    /// The next request to send. A commit that nobody needs goes with the next entry or heartbeat.
    pub(crate) async fn next(&mut self) -> Option<Append> {
        let mut held = self.input.next().await?;
        self.urgency.learn(&held);
        if let Some(sent_at) = self.sent_at {
            self.hold(&mut held, sent_at + INTERVAL).await;
        }
        if self.sent_at.is_none() || !held.entries.is_empty() {
            self.sent_at = Some(Instant::now());
        }
        self.uncommitted = committed_by(&held);
        Some(held)
    }

    /// Adds the following requests to this one until it is due.
    async fn hold(&mut self, held: &mut Append, until: Instant) {
        let (mut timer, mut bytes) = (pin!(tokio::time::sleep_until(until.into())), batch_bytes(held));
        loop {
            let raised = self.urgency.raised.notified();
            if bytes >= HELD_BYTES_MAX || self.is_due(held, until) {
                return;
            }
            let next = tokio::select! {
                biased;
                next = self.input.next() => next,
                () = raised => continue,
                () = &mut timer, if !held.entries.is_empty() => return,
            };
            let Some(next) = next else { return };
            assert_eq!((next.vote, next.prev_log_id), (held.vote, held.last_log_id()), "a stream has no gap");
            self.urgency.learn(&next);
            bytes += batch_bytes(&next);
            held.entries.extend(next.entries);
            held.leader_commit = next.leader_commit;
        }
    }

    fn is_due(&self, held: &Append, until: Instant) -> bool {
        let (needs, now) = (self.urgency.needs(), Instant::now());
        let is_needed =
            |first: &Entry| now >= until || needs.needs_entry(self.target, first.log_id.index(), now);
        held.entries.first().is_some_and(is_needed)
            || committed_by(held) > self.uncommitted && needs.needs_commit(self.target, self.uncommitted, now)
    }
}

/// The first entry that a follower does not know as committed after this request.
fn committed_by(request: &Append) -> u64 {
    request.leader_commit.next_index().min(request.last_log_id().next_index())
}

#[cfg(test)]
mod tests {
    use std::ops::Range;

    use carillon_keys::{Proposal, Proposer};
    use futures_util::{FutureExt as _, stream};
    use openraft::{EntryPayload, type_config::alias::LeaderIdOf};

    use super::*;
    use crate::{Command, EncodedBatch, TypeConfig, store::Disk, types::Vote};

    /// A request of leader 1 with changes of the clients of `origin`. All earlier entries are committed.
    fn request(indexes: Range<u64>, origin: NodeId) -> Append {
        let id = |index| LogId::new(LeaderIdOf::<TypeConfig> { term: 1, node_id: 1 }, index);
        let proposal =
            Proposal { proposer: Proposer { node: origin, incarnation: 1 }, ..Proposal::default() };
        let batch = EncodedBatch(Batch::new(1, vec![proposal]).encode_to_vec().into());
        let entry =
            |index| Entry { log_id: id(index), payload: EntryPayload::Normal(Command::Keys(batch.clone())) };
        let before = Some(id(indexes.start - 1));
        let entries = indexes.map(entry).collect();
        Append { vote: Vote::new_committed(1, 1), prev_log_id: before, entries, leader_commit: before }
    }

    /// These requests to node 3, which knows that entry 1 is committed. Its next entries may wait for a minute.
    fn to_node_3(requests: Vec<Append>) -> HeldRequests<impl Stream<Item = Append> + Unpin> {
        let (urgency, folder) = (Urgency::default(), tempfile::tempdir().unwrap());
        urgency.own_disk.get_or_init(|| Disk::open(folder.path()).unwrap().sync_times().clone());
        urgency.needs().set_voters(1, [1, 2, 3].into(), &[1, 2, 3].into());
        let held = HeldRequests::new(Arc::new(urgency), 3, stream::iter(requests).chain(stream::pending()));
        HeldRequests { sent_at: Some(Instant::now() + Duration::from_secs(60)), uncommitted: 2, ..held }
    }

    fn entries_and_commit(request: Option<Append>) -> (Vec<u64>, Option<u64>) {
        let request = request.expect("the stream goes on");
        (request.entries.iter().map(|entry| entry.log_id.index()).collect(), request.leader_commit.index())
    }

    #[tokio::test]
    async fn entries_and_commits_travel_with_the_next_one_that_is_needed() {
        let mut held = to_node_3(vec![request(2..2, 2), request(2..3, 3), request(3..3, 3)]);
        assert_eq!(entries_and_commit(held.next().await), (vec![2], Some(1)));
        assert_eq!(
            entries_and_commit(held.next().await),
            (vec![], Some(2)),
            "its client waits for the commit"
        );
        let mut held = to_node_3(vec![request(2..3, 2), request(3..4, 3)]);
        assert_eq!(entries_and_commit(held.next().await), (vec![2, 3], Some(2)));
    }

    #[tokio::test]
    async fn a_reader_gets_what_is_held() {
        let mut held = to_node_3(vec![request(2..2, 2), request(2..3, 2)]);
        let urgency = Arc::clone(&held.urgency);
        let mut next = pin!(held.next());
        assert!(next.as_mut().now_or_never().is_none());
        urgency.note_reader(3);
        assert_eq!(entries_and_commit(next.now_or_never().flatten()), (vec![2], Some(1)));
    }

    #[tokio::test]
    async fn entries_that_nobody_needs_leave_after_the_interval() {
        let mut held = to_node_3(vec![request(2..3, 2)]);
        let start = *held.sent_at.insert(Instant::now());
        assert_eq!(entries_and_commit(held.next().await), (vec![2], Some(1)));
        assert!(start.elapsed() >= INTERVAL);
    }
}
