//! quinn's CUBIC, without its reaction to scattered losses on a link that has no queue.
//!
//! CUBIC takes each loss for congestion, so 1 % of random loss leaves it a window of a few packets. A full link shows in other ways: its round trip
//! grows, or it loses many packets. Without a loss, nothing differs from CUBIC.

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

/// Creates the controller of each link.
#[derive(Debug)]
pub(super) struct Congestion;

impl ControllerFactory for Congestion {
    fn build(self: Arc<Self>, now: Instant, mtu: u16) -> Box<dyn Controller> {
        let cubic = Arc::new(CubicConfig::default()).build(now, mtu);
        Box::new(TolerantCubic { cubic, has_queue: false, arrived_bytes: RECENT_BYTES / 2, lost_bytes: 0 })
    }
}

struct TolerantCubic {
    cubic: Box<dyn Controller>,
    has_queue: bool,
    arrived_bytes: u64,
    lost_bytes: u64,
}

impl Controller for TolerantCubic {
    fn on_ack(&mut self, now: Instant, sent: Instant, bytes: u64, app_limited: bool, rtt: &RttEstimator) {
        self.has_queue = rtt.get() > rtt.min() + (rtt.min() / 2).max(QUEUE_MIN);
        self.arrived_bytes += bytes;
        if self.arrived_bytes > RECENT_BYTES {
            (self.arrived_bytes, self.lost_bytes) = (self.arrived_bytes / 2, self.lost_bytes / 2);
        }
        self.cubic.on_ack(now, sent, bytes, app_limited, rtt);
    }

    fn on_congestion_event(&mut self, now: Instant, sent: Instant, is_persistent: bool, lost_bytes: u64) {
        self.lost_bytes = (self.lost_bytes + lost_bytes).min(self.arrived_bytes / LOST_PART * 2);
        // Without lost bytes, a router has reported congestion (ECN).
        if is_persistent
            || lost_bytes == 0
            || self.has_queue
            || self.lost_bytes > self.arrived_bytes / LOST_PART
        {
            self.cubic.on_congestion_event(now, sent, is_persistent, lost_bytes);
        }
    }

    fn on_mtu_update(&mut self, mtu: u16) {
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
        let shrinks = |has_queue, is_persistent, lost_bytes| {
            let now = Instant::now();
            let mut link =
                Arc::new(Congestion).build(now, 1200).into_any().downcast::<TolerantCubic>().unwrap();
            link.has_queue = has_queue;
            link.on_congestion_event(now, now, is_persistent, lost_bytes);
            link.cubic.window() < link.initial_window()
        };
        assert!(!shrinks(false, false, 1200));
        assert!(shrinks(true, false, 1200) && shrinks(false, true, 1200));
        assert!(shrinks(false, false, 20_000) && shrinks(false, false, 0));
    }
}
