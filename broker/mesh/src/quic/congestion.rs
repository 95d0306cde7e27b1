//! quinn's CUBIC, without its reaction to scattered losses on a link that has no queue.
//!
//! CUBIC takes each loss for congestion, so 1 % of random loss leaves it a window of a few packets. A full link shows in other ways: its round trip
//! grows, or it loses many packets. Without a loss, nothing differs from CUBIC.
//!
//! After a loss, CUBIC takes the present window for the link's capacity, and needs many seconds to grow beyond it. If that window was small only
//! for lack of traffic, the next burst makes a healthy node look slow, and the cluster removes it. So the losses of a quiet link do not count,
//! and an interrupted link starts over like a new one.

use std::{
    any::Any,
    sync::Arc,
    time::{Duration, Instant},
};

use quinn::congestion::{Controller, ControllerFactory, CubicConfig};
use quinn_proto::RttEstimator;

/// Losses count if they exceed this part of the recent bytes, as behind a policer or a small buffer.
const LOST_PART: u64 = 25;

/// The recent bytes: 200 to 400 full packets.
const RECENT_BYTES: u64 = 512 * 1024;

/// A link has a queue if its round trip has grown by half, and by more than a node's rest between two turns.
const QUEUE_MIN: Duration = Duration::from_millis(2);

/// A link was interrupted or idle if no acknowledgement has come for this long, beyond two round trips.
const SILENCE_MIN: Duration = Duration::from_millis(100);

/// Creates the controller of each link.
#[derive(Debug)]
pub(super) struct Congestion;

impl ControllerFactory for Congestion {
    fn build(self: Arc<Self>, now: Instant, mtu: u16) -> Box<dyn Controller> {
        Box::new(TolerantCubic::new(now, mtu))
    }
}

struct TolerantCubic {
    cubic: Box<dyn Controller>,
    has_queue: bool,
    arrived_bytes: u64,
    lost_bytes: u64,
    /// The bytes in the acknowledgement that is being read.
    acked_bytes: u64,
    /// Less than the smallest window was in flight, so a smaller window would have prevented no loss.
    is_quiet: bool,
    mtu: u16,
    last_ack: Instant,
    /// The first acknowledgement after the last silence.
    silence_end: Instant,
}

impl TolerantCubic {
    fn new(now: Instant, mtu: u16) -> Self {
        let cubic = Arc::new(CubicConfig::default()).build(now, mtu);
        Self {
            cubic,
            has_queue: false,
            arrived_bytes: RECENT_BYTES / 2,
            lost_bytes: 0,
            acked_bytes: 0,
            is_quiet: false,
            mtu,
            last_ack: now,
            silence_end: now,
        }
    }
}

impl Controller for TolerantCubic {
    fn on_ack(&mut self, now: Instant, sent: Instant, bytes: u64, app_limited: bool, rtt: &RttEstimator) {
        if now - std::mem::replace(&mut self.last_ack, now) > 2 * rtt.get() + SILENCE_MIN {
            self.silence_end = now;
        }
        self.has_queue = rtt.get() > rtt.min() + (rtt.min() / 2).max(QUEUE_MIN);
        self.acked_bytes += bytes;
        self.arrived_bytes += bytes;
        if self.arrived_bytes > RECENT_BYTES {
            (self.arrived_bytes, self.lost_bytes) = (self.arrived_bytes / 2, self.lost_bytes / 2);
        }
        self.cubic.on_ack(now, sent, bytes, app_limited, rtt);
    }

    fn on_end_acks(&mut self, _: Instant, in_flight: u64, _: bool, _: Option<u64>) {
        self.is_quiet = in_flight + std::mem::take(&mut self.acked_bytes) < self.initial_window();
    }

    fn on_congestion_event(&mut self, now: Instant, sent: Instant, is_persistent: bool, lost_bytes: u64) {
        self.lost_bytes = (self.lost_bytes + lost_bytes).min(self.arrived_bytes / LOST_PART * 2);
        // Without lost bytes, a router has reported congestion (ECN).
        let counts = lost_bytes == 0 || self.has_queue || self.lost_bytes > self.arrived_bytes / LOST_PART;
        if is_persistent || counts && sent < self.silence_end {
            *self = Self::new(now, self.mtu);
        } else if counts && !self.is_quiet {
            self.cubic.on_congestion_event(now, sent, is_persistent, lost_bytes);
        }
    }

    fn on_mtu_update(&mut self, mtu: u16) {
        self.mtu = mtu;
        self.cubic.on_mtu_update(mtu);
    }

    /// A peer acknowledges fewer than four packets only after 25 ms, so a smaller window than the first one would stall.
    fn window(&self) -> u64 {
        self.cubic.window().max(self.initial_window())
    }

    fn clone_box(&self) -> Box<dyn Controller> {
        Box::new(Self { cubic: self.cubic.clone_box(), ..*self })
    }

    fn initial_window(&self) -> u64 {
        self.cubic.initial_window()
    }

    fn into_any(self: Box<Self>) -> Box<dyn Any> {
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_scattered_losses_without_a_queue_are_ignored() {
        let shrinks = |has_queue, lost_bytes| {
            let now = Instant::now();
            let mut link = TolerantCubic::new(now, 1200);
            link.has_queue = has_queue;
            link.on_congestion_event(now, now, false, lost_bytes);
            link.cubic.window() < link.initial_window()
        };
        assert!(!shrinks(false, 1200));
        assert!(shrinks(true, 1200) && shrinks(false, 20_000) && shrinks(false, 0));
    }

    #[test]
    fn a_loss_on_a_quiet_link_does_not_limit_the_next_burst() {
        for (in_flight, shrinks) in [(300, false), (30_000, true)] {
            let now = Instant::now();
            let mut link = TolerantCubic { has_queue: true, ..TolerantCubic::new(now, 1200) };
            link.on_end_acks(now, in_flight, true, None);
            link.on_congestion_event(now, now, false, 200);
            assert_eq!(link.cubic.window() < link.initial_window(), shrinks);
        }
    }

    #[test]
    fn an_interrupted_link_starts_over() {
        for is_persistent in [true, false] {
            let (sent, mut config) = (Instant::now(), CubicConfig::default());
            let (now, new) = (sent + SILENCE_MIN, TolerantCubic::new(sent, 1200));
            config.initial_window(1 << 20);
            let cubic = Arc::new(config).build(sent, 1200);
            let mut link =
                TolerantCubic { cubic, silence_end: if is_persistent { sent } else { now }, ..new };
            link.on_congestion_event(now, sent, is_persistent, 20_000);
            assert_eq!(link.cubic.window(), new.cubic.window());
        }
    }
}
