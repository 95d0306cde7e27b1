//! The clients of a sidecar, by pod: their memory, and the numbers by which the cluster knows them.

use std::{
    net::IpAddr,
    sync::{
        Arc, Mutex, OnceLock,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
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

use crate::{CloseReason, pod::Pod, silent_pods::Acknowledgements};

/// Memory is counted in these steps, so that small messages need no accounting.
const STEP_BYTES: usize = 4 * 1024;

/// How long a pod without clients is remembered: as long as the nodes remember its sessions.
const POD_KEPT_TIME: Duration = Duration::from_secs(120);

#[derive(Debug)]
pub(crate) struct Clients {
    bytes_max: usize,
    seats: Mutex<Seats>,
    left: Notify,
}

#[derive(Debug, Default)]
struct Seats {
    by_pod: HashMap<Option<IpAddr>, Share>,
    len: usize,
    bytes: usize,
}

/// The seats of one pod.
#[derive(Debug)]
struct Share {
    pod: Arc<Pod>,
    /// By their publishers. A client that is evicted has no seat.
    taken: HashMap<i64, Arc<Seat>>,
    bytes: usize,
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
    bytes: AtomicUsize,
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
        Self { bytes_max, seats: Mutex::default(), left: Notify::new() }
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
            bytes: 0,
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
            bytes: AtomicUsize::new(0),
        });
        share.taken.insert(seat.first.publisher(), Arc::clone(&seat));
        seat
    }

    /// A client has left. It has not used the numbers from `next` on.
    pub(crate) fn leave(&self, seat: &Seat, next: Numbers) {
        let mut seats = lock(&self.seats);
        seats.remove(seat);
        if let Some(share) = seats.by_pod.get_mut(&seat.pod.ip) {
            share.free.push(next);
        }
        self.left.notify_one();
    }

    /// Sets the memory of a client, and evicts clients while all need too much. Returns false if it finds this one evicted.
    pub(crate) fn hold(&self, seat: &Seat, bytes: usize) -> bool {
        let bytes = bytes - bytes % STEP_BYTES;
        if bytes == seat.bytes.load(Relaxed) {
            return true;
        }
        let mut seats = lock(&self.seats);
        let Some(share) = seats.share_of(seat) else { return false };
        let before = seat.bytes.swap(bytes, Relaxed);
        share.bytes = share.bytes + bytes - before;
        seats.bytes = seats.bytes + bytes - before;
        while seats.bytes > self.bytes_max
            && let Some(victim) = seats.victim()
        {
            victim.end(CloseReason::MemoryBudget);
            seats.remove(&victim);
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
        lock(&self.seats).bytes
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
        let share = self.by_pod.values().max_by_key(|share| share.bytes)?;
        share.taken.values().max_by_key(|seat| seat.bytes.load(Relaxed)).cloned()
    }

    fn remove(&mut self, seat: &Seat) {
        let Some(share) = self.share_of(seat) else { return };
        let bytes = seat.bytes.load(Relaxed);
        share.taken.remove(&seat.first.publisher());
        (share.bytes, share.left_at) = (share.bytes - bytes, Instant::now());
        (self.bytes, self.len) = (self.bytes - bytes, self.len - 1);
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;

    const NEIGHBOUR: Option<IpAddr> = Some(IpAddr::V4(Ipv4Addr::LOCALHOST));

    #[test]
    fn the_largest_client_is_evicted_when_another_one_grows() {
        let clients = Clients::new(10 * STEP_BYTES);
        let (large, small) = (clients.enter(None), clients.enter(None));
        assert!(clients.hold(&large, 9 * STEP_BYTES) && clients.hold(&small, 2 * STEP_BYTES));
        assert!(!clients.hold(&large, STEP_BYTES));
        clients.leave(&large, large.first);
        assert_eq!((clients.len(), clients.bytes()), (1, 2 * STEP_BYTES));
    }

    #[test]
    fn small_clients_of_one_pod_do_not_evict_a_larger_neighbour() {
        let clients = Clients::new(10 * STEP_BYTES);
        let neighbour = clients.enter(NEIGHBOUR);
        assert!(clients.hold(&neighbour, 4 * STEP_BYTES));
        for _ in 0..20 {
            clients.hold(&clients.enter(None), STEP_BYTES);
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
