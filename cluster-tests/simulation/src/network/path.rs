//! A path: one direction between two hosts.

use std::collections::VecDeque;

use fastrand::Rng;

use crate::{MICROSECOND, MILLISECOND, Nanos, SECOND, below};

/// Highest number of consecutive lost attempts in the simulation.
const LOSSES_MAX: u32 = 10;

/// The size of a packet that every path carries.
const PACKET_BYTES: u64 = 1200;

/// The properties of a path.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Path {
    /// Whether packets pass. A broken path keeps its other properties.
    pub is_open: bool,
    /// The delay of every packet.
    pub delay: Nanos,
    /// An additional random delay.
    pub jitter: Nanos,
    /// The fraction of lost packets, from 0 to 1. For a path without any packets, use `is_open`.
    pub loss: f64,
    /// The fraction of datagrams that arrive twice. Links hide duplicates.
    pub duplication: f64,
    /// Bandwidth in bytes a second; 0 for no limit.
    pub bytes_per_second: u64,
    /// Limit for waiting bytes. Further datagrams are dropped; streams wait at their sender.
    pub queue_bytes: u64,
}

impl Default for Path {
    /// A switched local network.
    fn default() -> Self {
        Self {
            is_open: true,
            delay: 50 * MICROSECOND,
            jitter: 50 * MICROSECOND,
            loss: 0.0,
            duplication: 0.0,
            bytes_per_second: 0,
            queue_bytes: 256 * 1024,
        }
    }
}

impl Path {
    /// The same path, broken.
    #[must_use]
    pub fn cut(self) -> Self {
        Self { is_open: false, ..self }
    }

    /// The same path, repaired.
    #[must_use]
    pub fn open(self) -> Self {
        Self { is_open: true, ..self }
    }

    /// How long a full packet occupies the path.
    pub fn packet_time(&self) -> Nanos {
        (PACKET_BYTES * SECOND).checked_div(self.bytes_per_second).unwrap_or_default()
    }

    pub(super) fn is_lost(&self, rng: &mut Rng) -> bool {
        self.loss > 0.0 && rng.f64() < self.loss
    }
}

/// The order of messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stream {
    /// A request or an answer on its own stream, which can overtake others.
    Single,
    /// A message on the stream with this number, after all earlier ones on the same stream and link.
    Ordered(u64),
    /// The same for a stream that can fill the path. Messages of the other kinds overtake its backlog: QUIC serves its streams in turn.
    Bulk(u64),
}

/// A message that waits at its sender until the path is repaired.
#[derive(Debug)]
pub(super) struct WaitingMessage<M> {
    pub(super) stream: Stream,
    pub(super) bytes: u64,
    pub(super) generation: u32,
    pub(super) message: M,
}

/// A path and its messages.
#[derive(Debug)]
pub(super) struct Lane<M> {
    pub(super) path: Path,
    /// When all messages so far have passed the bottleneck.
    free_at: Nanos,
    /// When those have passed that overtake [`Stream::Bulk`].
    urgent_free_at: Nanos,
    /// For each ordered stream, the arrival of its last message.
    streams: Vec<(u64, Nanos)>,
    /// Messages that were sent on a broken path before the link noticed.
    pub(super) held: VecDeque<WaitingMessage<M>>,
    /// When the path last broke.
    pub(super) cut_at: Nanos,
}

impl<M> Lane<M> {
    pub(super) fn new() -> Self {
        Self {
            path: Path::default(),
            free_at: 0,
            urgent_free_at: 0,
            streams: Vec::new(),
            held: VecDeque::new(),
            cut_at: 0,
        }
    }

    /// Bytes that wait to pass.
    pub(super) fn backlog(&self, now: Nanos) -> u64 {
        let wait = u128::from(self.free_at.saturating_sub(now));
        (wait * u128::from(self.path.bytes_per_second) / u128::from(SECOND)) as u64
    }

    /// The arrival of the last byte of a message that is sent now, without packet loss.
    pub(super) fn transit(&mut self, now: Nanos, stream: Stream, bytes: u64, rng: &mut Rng) -> Nanos {
        let mut at = now;
        if self.path.bytes_per_second > 0 {
            let takes = u128::from(bytes) * u128::from(SECOND) / u128::from(self.path.bytes_per_second);
            self.free_at = self.free_at.max(now) + takes as Nanos;
            at = self.free_at;
            if !matches!(stream, Stream::Bulk(_)) {
                self.urgent_free_at = self.urgent_free_at.max(now) + takes as Nanos;
                at = self.urgent_free_at;
            }
        }
        at + self.path.delay + below(rng, self.path.jitter)
    }

    /// The same for a stream of a link: lost packets are repeated with doubling pauses, and streams keep
    /// their order.
    pub(super) fn deliver(
        &mut self,
        now: Nanos,
        stream: Stream,
        bytes: u64,
        retry: Nanos,
        rng: &mut Rng,
    ) -> Nanos {
        let mut at = self.transit(now, stream, bytes, rng);
        let mut losses = 0;
        while losses < LOSSES_MAX && self.path.is_lost(rng) {
            at += retry << losses;
            losses += 1;
        }
        let (Stream::Ordered(number) | Stream::Bulk(number)) = stream else { return at };
        if let Some((_, last)) = self.streams.iter_mut().find(|(stream, _)| *stream == number) {
            at = at.max(*last);
            *last = at;
        } else {
            self.streams.push((number, at));
        }
        at
    }

    /// The link is lost, with its waiting messages.
    pub(super) fn reset(&mut self) {
        (self.free_at, self.urgent_free_at) = (0, 0);
        self.streams.clear();
        self.held.clear();
    }
}

/// The time of the first attempt from `elapsed` on, for a sender that repeats after `first`, then after twice
/// that, and so on.
pub(super) fn next_attempt(elapsed: Nanos, first: Nanos) -> Nanos {
    let first = first.max(MILLISECOND);
    let (mut at, mut pause) = (0, first);
    while at < elapsed {
        at += pause;
        pause *= 2;
    }
    at
}
