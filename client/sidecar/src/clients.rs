//! The clients of a sidecar, by pod: their memory, and the numbers by which the cluster knows them.

use std::{
    net::IpAddr,
    sync::{Arc, Mutex, OnceLock},
    task::Waker,
    time::{Duration, Instant},
};

use ahash::HashMap;
use carillon_session::Numbers;
use carillon_system::lock::lock;
use tokio::{
    sync::{Notify, SetOnce},
    time::timeout,
};

use crate::{CloseReason, pod::Pod, silent_pods::Acknowledgements, uplink::SharedMemory};

/// Memory is counted in these steps, so that small messages need no accounting.
const STEP_BYTES: usize = 4 * 1024;

/// How long a pod without clients is remembered: as long as the nodes remember its sessions.
const POD_KEPT_TIME: Duration = Duration::from_secs(120);

#[derive(Debug)]
pub(crate) struct Clients {
    bytes_max: usize,
    pub(crate) shared: Arc<SharedMemory>,
    seats: Mutex<Seats>,
    left: Notify,
}

#[derive(Debug, Default)]
struct Seats {
    by_pod: HashMap<Option<IpAddr>, Share>,
    len: usize,
    /// The memory that clients have for themselves.
    bytes: usize,
    /// The shared memory of evicted clients whose tasks have not ended yet.
    evicted_bytes: usize,
}

/// The memory of one client.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Held {
    pub(crate) own: usize,
    /// What has come over a link, and waits for this client.
    pub(crate) shared: usize,
    /// The number of clients that have got the last of it.
    pub(crate) sharers: usize,
}

/// The seats of one pod.
#[derive(Debug)]
struct Share {
    pod: Arc<Pod>,
    /// By their publishers. A client that is evicted has no seat.
    taken: HashMap<i64, Arc<Seat>>,
    /// The numbers of clients that have left. Subscribers remember each publisher for minutes, and nodes each session, and a PHP
    /// application connects once for each request. Another pod never gets them, because traces would take both for one client.
    free: Vec<Numbers>,
    /// When its last client left.
    left_at: Instant,
}

/// The place of one client.
#[derive(Debug)]
pub(crate) struct Seat {
    pub(crate) pod: Arc<Pod>,
    /// The numbers with which it begins.
    pub(crate) first: Numbers,
    /// Why the client must go, if another task has decided that.
    end: SetOnce<CloseReason>,
    /// Of its task.
    pub(crate) waker: OnceLock<Waker>,
    pub(crate) acknowledgements: Acknowledgements,
    held: Mutex<Held>,
}

impl Seat {
    /// Makes the client's task close it. The first reason stays.
    pub(crate) fn end(&self, reason: CloseReason) {
        let _ = self.end.set(reason);
    }

    pub(crate) async fn ended(&self) -> CloseReason {
        *self.end.wait().await
    }
}

impl Clients {
    pub(crate) fn new(bytes_max: usize) -> Self {
        Self {
            bytes_max,
            shared: Arc::new(SharedMemory::new(bytes_max)),
            seats: Mutex::default(),
            left: Notify::new(),
        }
    }

    pub(crate) fn enter(&self, ip: Option<IpAddr>) -> Arc<Seat> {
        let mut seats = lock(&self.seats);
        if !seats.by_pod.contains_key(&ip) {
            seats
                .by_pod
                .retain(|_, share| !share.taken.is_empty() || share.left_at.elapsed() < POD_KEPT_TIME);
        }
        seats.len += 1;
        let share = seats.by_pod.entry(ip).or_insert_with(|| Share {
            pod: Arc::new(Pod::new(ip)),
            taken: HashMap::default(),
            free: Vec::new(),
            left_at: Instant::now(),
        });
        let new = || Numbers::new(rand::random_range(1..i64::MAX), rand::random_range(1..i64::MAX));
        let seat = Arc::new(Seat {
            pod: Arc::clone(&share.pod),
            first: share.free.pop().unwrap_or_else(new),
            end: SetOnce::new(),
            acknowledgements: Acknowledgements::default(),
            waker: OnceLock::new(),
            held: Mutex::default(),
        });
        share.taken.insert(seat.first.publisher(), Arc::clone(&seat));
        seat
    }

    /// A client has left. It has not used the numbers from `next` on.
    pub(crate) fn leave(&self, seat: &Seat, next: Numbers) {
        let mut seats = lock(&self.seats);
        if !seats.remove(seat) {
            seats.evicted_bytes -= lock(&seat.held).shared;
        }
        if let Some(share) = seats.by_pod.get_mut(&seat.pod.ip) {
            share.free.push(next);
        }
        self.left.notify_one();
    }

    /// Sets the memory of a client, and evicts clients while all need too much. Returns false if it finds this one evicted.
    pub(crate) fn hold(&self, seat: &Seat, held: Held) -> bool {
        let [own, shared] = [held.own, held.shared].map(|bytes| bytes - bytes % STEP_BYTES);
        let before = *lock(&seat.held);
        if (own, shared) == (before.own, before.shared) {
            return true;
        }
        let mut seats = lock(&self.seats);
        if seats.share_of(seat).is_none() {
            return false;
        }
        *lock(&seat.held) = Held { own, shared, ..held };
        seats.bytes = seats.bytes + own - before.own;
        while seats.bytes + self.shared.bytes().saturating_sub(seats.evicted_bytes) > self.bytes_max
            && let Some(victim) = seats.victim()
        {
            victim.end(CloseReason::MemoryBudget);
            seats.remove(&victim);
            seats.evicted_bytes += lock(&victim.held).shared;
        }
        seats.share_of(seat).is_some()
    }

    /// Gives each client a turn, because something that they share has changed.
    pub(crate) fn wake(&self) {
        self.seats().iter().filter_map(|seat| seat.waker.get()).for_each(Waker::wake_by_ref);
    }

    pub(crate) fn seats(&self) -> Vec<Arc<Seat>> {
        lock(&self.seats).by_pod.values().flat_map(|share| share.taken.values()).cloned().collect()
    }

    pub(crate) fn len(&self) -> usize {
        lock(&self.seats).len
    }

    /// The number of one pod's clients.
    pub(crate) fn len_of(&self, ip: Option<IpAddr>) -> usize {
        lock(&self.seats).by_pod.get(&ip).map_or(0, |share| share.taken.len())
    }

    pub(crate) fn bytes(&self) -> usize {
        lock(&self.seats).bytes + self.shared.bytes()
    }

    /// Waits until there is no client.
    pub(crate) async fn none_left(&self) {
        while self.len() > 0 {
            self.left.notified().await;
        }
    }

    /// Waits until there has been no client for this long.
    pub(crate) async fn quiet_for(&self, time: Duration) {
        while timeout(time, self.left.notified()).await.is_ok() || self.len() > 0 {}
    }
}

impl Seats {
    /// `None` if the client is evicted.
    fn share_of(&mut self, seat: &Seat) -> Option<&mut Share> {
        self.by_pod.get_mut(&seat.pod.ip).filter(|share| share.taken.contains_key(&seat.first.publisher()))
    }

    /// The largest client of the largest pod. Many small clients of one pod therefore cannot push out a neighbour.
    fn victim(&self) -> Option<Arc<Seat>> {
        let bytes = |seat: &Seat| lock(&seat.held).bytes();
        let share = self.by_pod.values().max_by_key(|share| share.bytes())?;
        share.taken.values().max_by_key(|seat| bytes(seat)).filter(|seat| bytes(seat) > 0).cloned()
    }

    /// Returns false if the client is evicted already.
    fn remove(&mut self, seat: &Seat) -> bool {
        let Some(share) = self.share_of(seat) else { return false };
        share.taken.remove(&seat.first.publisher());
        share.left_at = Instant::now();
        (self.bytes, self.len) = (self.bytes - lock(&seat.held).own, self.len - 1);
        true
    }
}

impl Share {
    /// The pod's memory. Shared bytes are divided among their receivers, but a client that is behind all others has its own alone.
    fn bytes(&self) -> usize {
        let all = || self.taken.values().map(|seat| *lock(&seat.held));
        let divided: usize = all().map(|held| held.shared / held.sharers.max(1)).sum();
        all().map(|held| held.own).sum::<usize>() + all().map(|held| held.shared).fold(divided, usize::max)
    }
}

impl Held {
    fn bytes(self) -> usize {
        self.own + self.shared
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;

    const NEIGHBOUR: Option<IpAddr> = Some(IpAddr::V4(Ipv4Addr::LOCALHOST));

    fn own(own: usize) -> Held {
        Held { own, ..Held::default() }
    }

    #[test]
    fn shared_bytes_count_once_and_cost_the_client_that_is_behind() {
        let clients = Clients::new(10 * STEP_BYTES);
        let _recent = clients.shared.keep(&[0; 2 * STEP_BYTES]);
        for _ in 0..100 {
            assert!(
                clients.hold(&clients.enter(None), Held { own: 0, shared: 2 * STEP_BYTES, sharers: 100 })
            );
        }
        let _old = clients.shared.keep(&vec![0; 9 * STEP_BYTES]);
        assert!(
            !clients.hold(&clients.enter(NEIGHBOUR), Held { own: 0, shared: 9 * STEP_BYTES, sharers: 100 })
        );
        assert_eq!(clients.len(), 100);
    }

    #[test]
    fn the_largest_client_is_evicted_when_another_one_grows() {
        let clients = Clients::new(10 * STEP_BYTES);
        let (large, small) = (clients.enter(None), clients.enter(None));
        assert!(clients.hold(&large, own(9 * STEP_BYTES)) && clients.hold(&small, own(2 * STEP_BYTES)));
        assert!(!clients.hold(&large, own(STEP_BYTES)));
        clients.leave(&large, large.first);
        assert_eq!((clients.len(), clients.bytes()), (1, 2 * STEP_BYTES));
    }

    #[test]
    fn small_clients_of_one_pod_do_not_evict_a_larger_neighbour() {
        let clients = Clients::new(10 * STEP_BYTES);
        let neighbour = clients.enter(NEIGHBOUR);
        assert!(clients.hold(&neighbour, own(4 * STEP_BYTES)));
        for _ in 0..20 {
            clients.hold(&clients.enter(None), own(STEP_BYTES));
        }
        assert_eq!((clients.len_of(NEIGHBOUR), clients.len_of(None)), (1, 6));
    }

    #[test]
    fn only_a_client_of_the_same_pod_continues_the_numbers() {
        let clients = Clients::new(0);
        let seat = clients.enter(None);
        let mut next = seat.first;
        next.next_publication.number = 7;
        clients.leave(&seat, next);
        assert_ne!(clients.enter(NEIGHBOUR).first.publisher(), next.publisher());
        assert_eq!(clients.enter(None).first, next);
        assert_ne!(clients.enter(None).first.publisher(), next.publisher());
    }
}
