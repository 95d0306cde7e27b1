//! The clients of a sidecar: their memory, and the numbers by which the cluster knows them.

use std::{
    sync::{
        Arc, Mutex, OnceLock,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    task::Waker,
};

use ahash::HashMap;
use carillon_session::Numbers;
use carillon_system::lock::lock;
use tokio::sync::Notify;

/// Memory is counted in these steps, so that small messages need no accounting.
const STEP_BYTES: usize = 4 * 1024;

#[derive(Debug)]
pub(crate) struct Clients {
    bytes_max: usize,
    seats: Mutex<Seats>,
    left: Notify,
}

#[derive(Debug, Default)]
struct Seats {
    /// By their publishers. A client that is evicted has no seat.
    taken: HashMap<i64, Arc<Seat>>,
    bytes: usize,
    /// The numbers of clients that have left. Subscribers remember each publisher for minutes, and nodes each session, and a PHP
    /// application connects once for each request.
    free: Vec<Numbers>,
}

/// The place of one client.
#[derive(Debug)]
pub(crate) struct Seat {
    /// The numbers with which it begins.
    pub(crate) first: Numbers,
    /// The client must go, because the others need its memory.
    pub(crate) evicted: Notify,
    /// Of its task.
    pub(crate) waker: OnceLock<Waker>,
    bytes: AtomicUsize,
}

impl Clients {
    pub(crate) fn new(bytes_max: usize) -> Self {
        Self { bytes_max, seats: Mutex::default(), left: Notify::new() }
    }

    pub(crate) fn enter(&self) -> Arc<Seat> {
        let mut seats = lock(&self.seats);
        let new = || Numbers::new(rand::random_range(1..i64::MAX), rand::random_range(1..i64::MAX));
        let first = seats.free.pop().unwrap_or_else(new);
        let seat = Arc::new(Seat {
            first,
            evicted: Notify::new(),
            waker: OnceLock::new(),
            bytes: AtomicUsize::new(0),
        });
        seats.taken.insert(first.publisher(), Arc::clone(&seat));
        seat
    }

    /// A client has left. It has not used the numbers from `next` on.
    pub(crate) fn leave(&self, next: Numbers) {
        let mut seats = lock(&self.seats);
        seats.remove(next.publisher());
        seats.free.push(next);
        self.left.notify_one();
    }

    /// Sets the memory of a client, and evicts the largest ones while all need too much. Returns false if it finds this one evicted.
    pub(crate) fn hold(&self, seat: &Seat, bytes: usize) -> bool {
        let bytes = bytes - bytes % STEP_BYTES;
        if bytes == seat.bytes.load(Relaxed) {
            return true;
        }
        let mut seats = lock(&self.seats);
        if seats.taken.contains_key(&seat.first.publisher()) {
            seats.bytes = seats.bytes + bytes - seat.bytes.swap(bytes, Relaxed);
        }
        while seats.bytes > self.bytes_max
            && let Some(largest) = seats.taken.values().max_by_key(|seat| seat.bytes.load(Relaxed)).cloned()
        {
            largest.evicted.notify_one();
            seats.remove(largest.first.publisher());
        }
        seats.taken.contains_key(&seat.first.publisher())
    }

    /// Gives each client a turn, because something that they share has changed.
    pub(crate) fn wake(&self) {
        lock(&self.seats).taken.values().filter_map(|seat| seat.waker.get()).for_each(Waker::wake_by_ref);
    }

    pub(crate) fn len(&self) -> usize {
        lock(&self.seats).taken.len()
    }

    pub(crate) fn bytes(&self) -> usize {
        lock(&self.seats).bytes
    }

    pub(crate) async fn emptied(&self) {
        while self.len() > 0 {
            self.left.notified().await;
        }
    }
}

impl Seats {
    fn remove(&mut self, publisher: i64) {
        self.bytes -= self.taken.remove(&publisher).map_or(0, |seat| seat.bytes.load(Relaxed));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_largest_client_is_evicted_when_another_one_grows() {
        let clients = Clients::new(10 * STEP_BYTES);
        let (large, small) = (clients.enter(), clients.enter());
        assert!(clients.hold(&large, 9 * STEP_BYTES) && clients.hold(&small, 2 * STEP_BYTES));
        assert!(!clients.hold(&large, STEP_BYTES));
        clients.leave(large.first);
        assert_eq!((clients.len(), clients.bytes()), (1, 2 * STEP_BYTES));
    }

    #[test]
    fn a_new_client_continues_the_numbers_of_one_that_has_left() {
        let clients = Clients::new(0);
        let mut next = clients.enter().first;
        next.next_publication.number = 7;
        clients.leave(next);
        assert_eq!(clients.enter().first, next);
        assert_ne!(clients.enter().first.publisher(), next.publisher());
    }
}
