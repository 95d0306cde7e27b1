//! The keys of this node, and its clients that wait for replies.

use std::{
    collections::VecDeque,
    fmt,
    sync::{
        Arc, Mutex,
        atomic::{AtomicU64, Ordering},
    },
};

use carillon_proto::{position::Stamp, resp::Protocol};
use carillon_system::lock::lock;
use prost::Message as _;
use tokio::sync::{Notify, Semaphore, oneshot, watch};

use crate::{
    Applied, Batch, KeyLimits, KeysCopy, Keyspace, Proposal, Proposer, Replica, Restoration, Rules,
    ScriptMessage, WhenFull, copies::Retired,
};

/// The lowest default limits, and the only ones before the fifth rules. All nodes must refuse the same, so other defaults need new `Rules`.
pub const LIMITS: KeyLimits =
    KeyLimits { stream_bytes_max: 32 * 1024 * 1024, string_bytes_max: 32 * 1024 * 1024, streams_max: 10_000 };

/// Each long read takes a core, and memory for its reply. With two, a client that lists all keys does not hold up the others.
const LONG_READS_MAX: usize = 2;

/// Gets the result of a proposal, or `None` if nobody will ever know it.
pub type OnApplied = Box<dyn FnOnce(Option<Applied>) + Send>;

/// A client that waits for the newest keys. It gets the time of the leader.
pub type WaitingReader = oneshot::Sender<u64>;

/// What the log has for the subscribers of a node, beside the messages in the results of its own proposals.
#[derive(Debug)]
pub enum LogEvent {
    /// The node begins to serve. Its log continues after this message.
    Serving(Option<Stamp>),
    /// The next messages.
    Published(Vec<ScriptMessage>),
    /// The next messages while the node does not serve. Subscribers that resume later need them.
    Unserved(Vec<ScriptMessage>),
    /// A snapshot has replaced the messages up to this one.
    Snapshot(Option<Stamp>),
}

/// The leader's knowledge that no other node has newer keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReadAuthority {
    /// The authority's end, on the clock of leases.
    pub until_ns: u64,
    /// Another node has the same keys when it has applied the log up to this index.
    pub index: u64,
}

/// A proposal of this run that is not applied yet.
struct Waiting {
    proposal: Proposal,
    protocol: Protocol,
    answer: OnApplied,
}

#[derive(Default)]
struct WaitingClients {
    /// This run of this node; no incarnation while it is in no view.
    me: Proposer,
    /// The generation of clients that may propose; `None` until the node serves.
    served: Option<u64>,
    /// In order of their numbers, without a gap.
    waiting: VecDeque<Waiting>,
    /// The number of the last proposal.
    last: u64,
    /// Clients that want to read, and share the next question of the proposals to the leader.
    readers: Vec<WaitingReader>,
    /// Those that need a question of their own.
    lone_readers: Vec<WaitingReader>,
}

/// What only the log uses.
struct Writer {
    replica: Replica,
    retired: Retired,
}

struct Shared {
    writer: Mutex<Writer>,
    /// A copy of the keys after the last entry of the log. The lock is only held to copy or replace the pointer, so readers and the log never
    /// wait for each other.
    readable: Mutex<Arc<Replica>>,
    long_reads: Arc<Semaphore>,
    clients: Mutex<WaitingClients>,
    /// Signals that proposals or readers wait for the log.
    asked: Notify,
    has_lone_readers: Notify,
    authority: Mutex<Option<ReadAuthority>>,
    capacity: Mutex<Option<u64>>,
    room: AtomicU64,
    /// Counts the batches that added entries to streams.
    grown: watch::Sender<u64>,
    /// Called while `clients` is locked, so that events keep their order.
    on_event: Box<dyn Fn(LogEvent) + Send + Sync>,
}

/// The keys of this node. A log changes them, on one node or on all nodes of a cluster.
#[derive(Clone)]
pub struct NodeKeys(Arc<Shared>);

impl fmt::Debug for NodeKeys {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("NodeKeys").finish_non_exhaustive()
    }
}

impl Default for NodeKeys {
    fn default() -> Self {
        Self::new(drop)
    }
}

impl NodeKeys {
    /// Without keys. `on_event` must not use them.
    pub fn new(on_event: impl Fn(LogEvent) + Send + Sync + 'static) -> Self {
        Self(Arc::new(Shared {
            writer: Mutex::new(Writer { replica: Replica::new(LIMITS), retired: Retired::default() }),
            readable: Mutex::new(Arc::new(Replica::new(LIMITS))),
            long_reads: Arc::new(Semaphore::new(LONG_READS_MAX)),
            clients: Mutex::default(),
            asked: Notify::new(),
            has_lone_readers: Notify::new(),
            authority: Mutex::default(),
            capacity: Mutex::default(),
            room: AtomicU64::default(),
            grown: watch::Sender::new(0),
            on_event: Box::new(on_event),
        }))
    }

    /// Starts a new incarnation of this node. The clients of the previous one are disconnected, and get no replies. Nobody may propose before
    /// [`serve`](Self::serve).
    pub fn begin(&self, node: u64, incarnation: u64) {
        let begun = WaitingClients { me: Proposer { node, incarnation }, ..WaitingClients::default() };
        let ended = std::mem::replace(&mut *lock(&self.0.clients), begun);
        ended.waiting.into_iter().for_each(|waiting| (waiting.answer)(None));
    }

    /// Lets the clients of this generation propose: those that have connected since the node was fenced this many times.
    pub fn serve(&self, generation: u64) {
        let mut clients = lock(&self.0.clients);
        clients.served = Some(generation);
        (self.0.on_event)(LogEvent::Serving(self.readable().last_message));
    }

    /// Numbers requests of a client; [`submit`](Self::submit) must follow.
    /// The reply comes when this node has applied them. A client of another generation is about to be
    /// disconnected: its requests must not run in a later incarnation.
    pub fn propose(
        &self,
        generation: u64,
        protocol: Protocol,
        answer: OnApplied,
        proposal: impl FnOnce(Proposer, u64) -> Proposal,
    ) {
        let mut clients = lock(&self.0.clients);
        if clients.served != Some(generation) {
            drop(clients);
            return answer(None);
        }
        clients.last += 1;
        let proposal = proposal(clients.me, clients.last);
        clients.waiting.push_back(Waiting { proposal, protocol, answer });
    }

    /// Proposes and submits at once, for the node itself. The result is `None` if nobody will ever know it.
    pub fn run(&self, generation: u64, proposal: Proposal) -> impl Future<Output = Option<Applied>> + use<> {
        let (answer, answered) = oneshot::channel();
        let answer = Box::new(move |applied| drop(answer.send(applied)));
        self.propose(generation, Protocol::Resp2, answer, |proposer, number| Proposal {
            proposer,
            number,
            ..proposal
        });
        self.submit();
        async { answered.await.ok()? }
    }

    /// Wakes the task that writes proposals to the log. After the first of several, it would give that one an entry of its own.
    pub fn submit(&self) {
        self.0.asked.notify_one();
    }

    /// Waits until this node has applied every change that was acknowledged before this call, on any node. Returns the time of the leader,
    /// whose clock decides about deadlines. Fails if the node is fenced.
    pub fn newest(&self, generation: u64) -> oneshot::Receiver<u64> {
        let (reader, wait) = oneshot::channel();
        let mut clients = lock(&self.0.clients);
        if clients.served != Some(generation) {
            return wait;
        }
        if clients.waiting.is_empty() {
            clients.lone_readers.push(reader);
            self.0.has_lone_readers.notify_one();
        } else {
            drop(clients);
            self.queue_readers(vec![reader]);
        }
        wait
    }

    /// Waits for clients of [`newest`](Self::newest) that have arrived while no proposal waited.
    pub async fn next_readers(&self) -> Vec<WaitingReader> {
        loop {
            self.0.has_lone_readers.notified().await;
            let readers = std::mem::take(&mut lock(&self.0.clients).lone_readers);
            if !readers.is_empty() {
                return readers;
            }
        }
    }

    /// Leaves readers to the task that writes to the log.
    pub fn queue_readers(&self, mut readers: Vec<WaitingReader>) {
        lock(&self.0.clients).readers.append(&mut readers);
        self.0.asked.notify_one();
    }

    /// Sets what [`newest_index`](Self::newest_index) returns.
    pub fn set_authority(&self, authority: Option<ReadAuthority>) {
        *lock(&self.0.authority) = authority;
    }

    /// The index of [`ReadAuthority`], if this node certainly has the newest keys at this time.
    pub fn newest_index(&self, now_ns: u64) -> Option<u64> {
        lock(&self.0.authority)
            .filter(|authority| now_ns < authority.until_ns)
            .map(|authority| authority.index)
    }

    /// Waits for proposals or readers. Only the task that writes to the log calls it.
    pub async fn asked(&self) {
        self.0.asked.notified().await;
    }

    /// The [queued](Self::queue_readers) readers.
    pub fn take_readers(&self) -> Vec<WaitingReader> {
        std::mem::take(&mut lock(&self.0.clients).readers)
    }

    /// The first proposals that are not applied yet, up to a size.
    pub fn unapplied(&self, bytes_max: usize) -> Vec<Proposal> {
        let clients = lock(&self.0.clients);
        let mut bytes = 0;
        let wanted = clients.waiting.iter().map(|waiting| &waiting.proposal).take_while(|proposal| {
            let (before, len) = (bytes, proposal.encoded_len());
            bytes += len;
            before == 0 || bytes <= bytes_max
        });
        wanted.cloned().collect()
    }

    /// Reads the keys as they were after the last complete entry of the log. It does not wait for an entry that is being applied.
    pub fn read<T>(&self, read: impl FnOnce(&Keyspace) -> T) -> T {
        read(self.readable().keys())
    }

    /// The same on another thread, for work that grows with the keys. Also returns the keys that it has read; `None` if the runtime ends.
    pub async fn read_at_length<T: Send + 'static>(
        &self,
        read: impl FnOnce(&Keyspace) -> T + Send + 'static,
    ) -> Option<(T, KeysCopy)> {
        let turn = Arc::clone(&self.0.long_reads).acquire_owned().await.ok()?;
        let keys = self.hold();
        let reading = tokio::task::spawn_blocking(move || {
            let _turn = turn;
            (read(&keys), keys)
        });
        match reading.await {
            Ok(result) => Some(result),
            Err(error) => std::panic::resume_unwind(error.try_into_panic().ok()?),
        }
    }

    /// The present keys, for as long as the caller needs them. It takes constant time.
    pub fn hold(&self) -> KeysCopy {
        KeysCopy(self.read(Keyspace::clone).into())
    }

    fn readable(&self) -> Arc<Replica> {
        Arc::clone(&lock(&self.0.readable))
    }

    /// Changes the keys, and then shows the result to readers.
    fn change<T>(&self, change: impl FnOnce(&mut Replica) -> T) -> T {
        let mut writer = lock(&self.0.writer);
        let changed = change(&mut writer.replica);
        let copy = Arc::new(writer.replica.clone());
        let before = std::mem::replace(&mut *lock(&self.0.readable), copy);
        let removed_bytes =
            before.keys().snapshot_bytes().saturating_sub(writer.replica.keys().snapshot_bytes()) as usize;
        writer.retired.add(before, removed_bytes);
        changed
    }

    /// The newest rules that an applied entry had.
    pub fn rules(&self) -> Rules {
        self.readable().rules()
    }

    /// The period with which clients date their commands.
    pub fn period(&self) -> u64 {
        self.read(|keys| keys.sessions.period())
    }

    /// The size of keys that the volume of this node can hold; `None` before it is measured.
    pub fn capacity(&self) -> Option<u64> {
        *lock(&self.0.capacity)
    }

    /// Whether the keys are near the capacity of this node.
    pub fn is_volume_nearly_full(&self) -> bool {
        self.capacity().is_some_and(|capacity| self.read(|keys| keys.is_near(capacity)))
    }

    /// Sets the [`capacity`](Self::capacity).
    pub fn set_capacity(&self, bytes: u64) {
        *lock(&self.0.capacity) = Some(bytes);
    }

    /// The size of keys that the memory of this node can hold.
    pub fn room(&self) -> u64 {
        self.0.room.load(Ordering::Relaxed)
    }

    /// Sets the [`room`](Self::room).
    pub fn set_room(&self, bytes: u64) {
        self.0.room.store(bytes, Ordering::Relaxed);
    }

    /// How far the keys may grow, and what happens then. Before the first change, that follows from this node alone.
    pub fn limits(&self) -> (KeyLimits, WhenFull) {
        let of = |keys: &Keyspace| (keys.limits_within_capacity(), keys.when_full());
        if !self.is_new() {
            return self.read(of);
        }
        let mut first = Keyspace::new(LIMITS);
        first.set_room(self.room() as usize);
        first.capacity = self.capacity().map(|bytes| bytes as usize);
        of(&first)
    }

    /// Changes whenever a stream gets entries.
    pub fn grown(&self) -> watch::Receiver<u64> {
        self.0.grown.subscribe()
    }

    /// The number of clients that wait for entries.
    pub fn readers(&self) -> usize {
        self.0.grown.receiver_count()
    }

    /// Differs after a change of any stream.
    pub fn revision_of_streams(&self) -> u64 {
        self.read(|keys| keys.sizes.stream_changes)
    }

    /// Applies an entry of the log. Only the runs that are `present` may change keys.
    pub fn apply(&self, batch: &Batch, is_present: impl Fn(Proposer) -> bool) {
        let (me, first, protocols) = self.waiting_for(batch);
        let mut replies = Vec::new();
        let protocol = |proposal: &Proposal| {
            let index = proposal.number.checked_sub(first).filter(|_| proposal.proposer == me)?;
            protocols.get(index as usize).copied()
        };
        let (published, has_grown) = self.change(|replica| {
            (replica.apply(batch, is_present, protocol, &mut replies), replica.take_grown())
        });
        // Readers first: clients of the node that added an entry get it with the reply.
        if has_grown {
            self.0.grown.send_modify(|batches| *batches += 1);
        }
        let mut clients = lock(&self.0.clients);
        if !published.is_empty() {
            let event = if clients.served.is_some() { LogEvent::Published } else { LogEvent::Unserved };
            (self.0.on_event)(event(published));
        }
        if clients.me != me {
            return;
        }
        let answered: Vec<_> = clients.waiting.drain(..replies.len()).collect();
        drop(clients);
        for (waiting, (_, reply)) in answered.into_iter().zip(replies) {
            (waiting.answer)(Some(reply));
        }
    }

    /// This run, its first proposal without a reply, and the protocols of the clients that can get a reply from a batch.
    fn waiting_for(&self, batch: &Batch) -> (Proposer, u64, Vec<Protocol>) {
        let clients = lock(&self.0.clients);
        let is_own = batch.proposals.first().is_some_and(|proposal| proposal.proposer == clients.me);
        let count = if is_own { batch.proposals.len() } else { 0 };
        let first = clients.waiting.front().map_or(0, |waiting| waiting.proposal.number);
        (clients.me, first, clients.waiting.iter().take(count).map(|waiting| waiting.protocol).collect())
    }

    /// Forgets the runs that have left the view.
    pub fn forget(&self, is_present: impl Fn(Proposer) -> bool) {
        if let Some(staged) = self.change(|replica| replica.forget(is_present)) {
            self.retire(staged.into());
        }
    }

    /// Frees keys that share nothing with the present ones.
    fn retire(&self, replica: Replica) {
        let bytes = replica.keys().snapshot_bytes() as usize;
        lock(&self.0.writer).retired.add(Arc::new(replica), bytes);
    }

    /// Whether there was never a key.
    pub fn is_new(&self) -> bool {
        self.readable().is_new()
    }

    /// A copy of all keys for a snapshot; `None` if there was never one. It takes constant time.
    pub fn copy(&self) -> Option<Replica> {
        let replica = self.readable();
        (!replica.is_new()).then(|| Replica::clone(&replica))
    }

    /// Creates keys from the parts of a snapshot.
    pub fn restoration() -> Restoration {
        Restoration::new(LIMITS)
    }

    /// Replaces the keys by those of a snapshot.
    pub fn replace(&self, snapshot: Option<Replica>) {
        let mut replica = snapshot.unwrap_or_else(|| Replica::new(LIMITS));
        // Otherwise the next entry would sort all keys, on the thread that extends leases.
        replica.keys_mut().orders();
        let me = lock(&self.0.clients).me;
        let applied = replica.last_of(me);
        let keys = replica.keys_mut();
        (keys.evicted, keys.refused) = self.read(|present| (present.evicted, present.refused));
        self.retire(self.change(|present| std::mem::replace(present, replica)));
        let mut clients = lock(&self.0.clients);
        if clients.served.is_some() {
            (self.0.on_event)(LogEvent::Snapshot(self.readable().last_message));
        }
        // These requests ran, but their replies are unknown here.
        let unknown = clients.waiting.iter().take_while(|waiting| waiting.proposal.number <= applied).count();
        let unknown: Vec<_> = clients.waiting.drain(..unknown).collect();
        drop(clients);
        self.0.grown.send_modify(|batches| *batches += 1);
        unknown.into_iter().for_each(|waiting| (waiting.answer)(None));
    }
}

#[cfg(test)]
mod tests {
    use std::{sync::mpsc, thread, time::Duration};

    use super::*;

    fn set(numbers: std::ops::Range<u64>) -> Batch {
        let set = |number| Proposal {
            number,
            requests: format!("set k{number} v\r\n").into(),
            ..Proposal::default()
        };
        Batch::new(1, numbers.map(set).collect())
    }

    fn on_another_thread<T: Send + 'static>(keys: &NodeKeys, work: fn(&NodeKeys) -> T) -> T {
        let (keys, (done, result)) = (keys.clone(), mpsc::channel());
        thread::spawn(move || done.send(work(&keys)));
        result.recv_timeout(Duration::from_secs(10)).expect("it waits for no lock")
    }

    #[test]
    fn each_change_of_a_stream_is_noticed_and_no_other() {
        let keys = NodeKeys::default();
        let of_streams = ["xadd s 1 a b", "xadd s 2 a b", "xdel s 1", "rename s t", "expire t 9", "flushall"];
        for (number, request) in (1..).zip(of_streams.into_iter().flat_map(|request| [request, "incr n"])) {
            let before = keys.revision_of_streams();
            let proposal =
                Proposal { number, requests: format!("{request}\r\n").into(), ..Proposal::default() };
            keys.apply(&Batch::new(1, vec![proposal]), |_| true);
            assert_eq!(keys.revision_of_streams() == before, request == "incr n", "{request}");
        }
    }

    /// A thread that read a key stopped delivering messages until an eviction or a script had ended.
    #[test]
    fn readers_and_the_log_do_not_wait_for_each_other() {
        let keys = NodeKeys::default();
        keys.apply(&set(1..4), |_| {
            assert_eq!(on_another_thread(&keys, |keys| keys.read(Keyspace::len)), 0);
            true
        });
        keys.read(|read| {
            on_another_thread(&keys, |keys| keys.apply(&set(4..6), |_| true));
            assert_eq!(read.len(), 3);
        });
        assert_eq!(keys.read(Keyspace::len), 5);
    }
}
