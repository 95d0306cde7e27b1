//! Clients that add entries to a stream at a steady rate, as the Streams adapter does for large events.

use std::{
    net::SocketAddr,
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicBool, Ordering},
    },
    thread::{self, JoinHandle},
    time::{Duration, Instant},
};

use carillon_proto::resp::Value;

use crate::Wire;

/// Clients that share the load.
const WRITERS: u64 = 16;

/// Bytes of an entry.
const ENTRY_BYTES: usize = 20_000;

/// Pause before a client connects to the next node.
const PAUSE: Duration = Duration::from_millis(20);

/// A client makes up for delays up to this one. After longer ones, the load would far exceed its rate.
const CATCH_UP_MAX: Duration = Duration::from_millis(500);

/// The replies so far.
#[derive(Clone, Copy, Debug, Default)]
pub struct Replies {
    /// Entries with a reply.
    pub count: u64,
    /// The longest time without a reply of one client.
    pub longest_wait: Duration,
}

/// The running clients.
#[derive(Debug)]
pub struct EntryLoad {
    is_over: Arc<AtomicBool>,
    replies: Arc<Mutex<Replies>>,
    writers: Vec<JoinHandle<()>>,
}

impl EntryLoad {
    /// Adds `bytes_per_s` at these nodes. A client that is disconnected continues at the next one.
    pub fn start(addrs: &[SocketAddr], bytes_per_s: u64) -> Self {
        let (is_over, replies) = (Arc::new(AtomicBool::new(false)), Arc::default());
        let every = Duration::from_micros(ENTRY_BYTES as u64 * WRITERS * 1_000_000 / bytes_per_s);
        let writer = |number: u64| {
            let (addrs, is_over, replies) = (addrs.to_vec(), Arc::clone(&is_over), Arc::clone(&replies));
            thread::spawn(move || write(&addrs, number as usize, every, &is_over, &replies))
        };
        let writers = (0..WRITERS).map(writer).collect();
        Self { is_over, replies, writers }
    }

    /// The replies since the last call.
    pub fn take(&self) -> Replies {
        std::mem::take(&mut *self.replies.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

impl Drop for EntryLoad {
    fn drop(&mut self) {
        self.is_over.store(true, Ordering::Relaxed);
        self.writers.drain(..).for_each(|writer| drop(writer.join()));
    }
}

fn write(
    addrs: &[SocketAddr],
    number: usize,
    every: Duration,
    is_over: &AtomicBool,
    replies: &Mutex<Replies>,
) {
    let text = "x".repeat(ENTRY_BYTES);
    let (mut at, mut wire, mut next, mut last) = (number, None, Instant::now(), Instant::now());
    while !is_over.load(Ordering::Relaxed) {
        thread::sleep(next.saturating_duration_since(Instant::now()));
        if wire.is_none() {
            wire = Wire::try_connect(addrs[at % addrs.len()]).ok();
        }
        let reply = wire
            .as_mut()
            .and_then(|wire| wire.try_ask(&["xadd", "load", "maxlen", "~", "10000", "*", "f", &text]).ok());
        if matches!(reply, Some(Value::Bulk(_))) {
            let mut replies = replies.lock().unwrap_or_else(PoisonError::into_inner);
            replies.count += 1;
            replies.longest_wait = replies.longest_wait.max(last.elapsed().saturating_sub(every));
            last = Instant::now();
            next = if next.elapsed() < CATCH_UP_MAX { next + every } else { last };
        } else {
            (wire, at) = (None, at + 1);
            thread::sleep(PAUSE);
        }
    }
}
