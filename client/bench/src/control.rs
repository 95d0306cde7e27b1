//! The state that a run shares with its threads.

use std::sync::{
    Mutex, OnceLock, PoisonError, RwLock,
    atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering::Relaxed},
};

use super::{
    clock::{Clock, Times},
    link::ServerAddress,
};

/// Shared by the threads of a run.
#[derive(Debug)]
pub(super) struct Control {
    pub(super) clock: Clock,
    /// Set when all clients are connected.
    pub(super) times: OnceLock<Times>,
    /// Everything has arrived, or the wait is over.
    pub(super) stop: AtomicBool,
    /// The servers' addresses. The primary behind Sentinels can change.
    pub(super) addresses: RwLock<Vec<ServerAddress>>,
    failure: Mutex<Option<String>>,
    pub(super) gauges: Vec<Gauge>,
}

/// The progress of a thread.
#[derive(Debug, Default)]
pub(super) struct Gauge {
    /// Connected and subscribed clients.
    pub(super) ready: AtomicU32,
    /// Clients without a connection.
    pub(super) down: AtomicU32,
    pub(super) received: AtomicU64,
    /// Deliveries that the published messages should cause.
    pub(super) expected: AtomicU64,
    /// There is nothing left to publish, and no reply is pending.
    pub(super) is_idle: AtomicBool,
}

impl Control {
    pub(super) fn new(clock: Clock, addresses: Vec<ServerAddress>, threads: usize) -> Self {
        Self {
            clock,
            times: OnceLock::new(),
            stop: AtomicBool::new(false),
            addresses: RwLock::new(addresses),
            failure: Mutex::new(None),
            gauges: (0..threads).map(|_| Gauge::default()).collect(),
        }
    }

    /// Ends the run with an error. The first one counts.
    pub(super) fn fail(&self, reason: String) {
        self.failure.lock().unwrap_or_else(PoisonError::into_inner).get_or_insert(reason);
        self.stop.store(true, Relaxed);
    }

    pub(super) fn failure(&self) -> Option<String> {
        self.failure.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// The server for the next attempt of a client whose own server is number `home`.
    pub(super) fn address(&self, home: usize, attempt: usize) -> ServerAddress {
        let addresses = self.addresses.read().unwrap_or_else(PoisonError::into_inner);
        addresses[(home + attempt) % addresses.len()].clone()
    }

    pub(super) fn ready(&self) -> u32 {
        self.gauges.iter().map(|gauge| gauge.ready.load(Relaxed)).sum()
    }

    pub(super) fn down(&self) -> u32 {
        self.gauges.iter().map(|gauge| gauge.down.load(Relaxed)).sum()
    }

    /// The numbers of actual and expected deliveries.
    pub(super) fn deliveries(&self) -> (u64, u64) {
        let sum = |value: fn(&Gauge) -> &AtomicU64| {
            self.gauges.iter().map(|gauge| value(gauge).load(Relaxed)).sum()
        };
        (sum(|gauge| &gauge.received), sum(|gauge| &gauge.expected))
    }

    pub(super) fn is_idle(&self) -> bool {
        self.gauges.iter().all(|gauge| gauge.is_idle.load(Relaxed))
    }
}
