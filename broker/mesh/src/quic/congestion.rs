//! quinn's CUBIC, without its reaction to scattered losses on a link that has no queue.
//!
//! CUBIC takes each loss for congestion, so 1 % of random loss leaves it a window of a few packets. A full link shows in other ways: its round trip
//! grows, or it loses many packets. Without a loss, nothing differs from CUBIC.
//!
//! After a loss, CUBIC takes the present window for the link's capacity, and needs many seconds to grow beyond it. If that window was small only
//! for lack of traffic, the next burst makes a healthy node look slow, and the cluster removes it. So a link that has paused since its last
//! loss shrinks its window, but lets it double again in each round trip. If that link is really full, it loses again without a pause.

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

/// Ten packets. A peer acknowledges fewer than four only after 25 ms, so CUBIC's own minimum of two would stall.
const WINDOW_BYTES_MIN: u64 = 12_000;

/// The part of the window that remains after a loss, as in CUBIC.
const KEPT_PERCENT: u64 = 70;

/// Creates the controller of each link.
#[derive(Debug)]
pub(super) struct Congestion;

impl ControllerFactory for Congestion {
    fn build(self: Arc<Self>, now: Instant, mtu: u16) -> Box<dyn Controller> {
        Box::new(TolerantCubic::new(now, mtu, WINDOW_BYTES_MIN))
    }
}

struct TolerantCubic {
    cubic: Box<dyn Controller>,
    has_queue: bool,
    arrived_bytes: u64,
    lost_bytes: u64,
    /// The link has run out of data since `last_loss`.
    has_paused: bool,
    /// When the window last shrank. Packets from before then belong to the same loss.
    last_loss: Instant,
    mtu: u16,
}

impl TolerantCubic {
    /// Starts with this window, and with no estimate of the capacity.
    fn new(now: Instant, mtu: u16, window: u64) -> Self {
        let mut config = CubicConfig::default();
        config.initial_window(window.max(WINDOW_BYTES_MIN));
        Self {
            cubic: Arc::new(config).build(now, mtu),
            has_queue: false,
            arrived_bytes: RECENT_BYTES / 2,
            lost_bytes: 0,
            has_paused: false,
            last_loss: now,
            mtu,
        }
    }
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

    fn on_end_acks(&mut self, _: Instant, _: u64, app_limited: bool, _: Option<u64>) {
        self.has_paused |= app_limited;
    }

    fn on_congestion_event(&mut self, now: Instant, sent: Instant, is_persistent: bool, lost_bytes: u64) {
        self.lost_bytes = (self.lost_bytes + lost_bytes).min(self.arrived_bytes / LOST_PART * 2);
        // Without lost bytes, a router has reported congestion (ECN).
        let counts = lost_bytes == 0 || self.has_queue || self.lost_bytes > self.arrived_bytes / LOST_PART;
        let shrinks = counts && sent > self.last_loss;
        if is_persistent {
            *self = Self::new(now, self.mtu, WINDOW_BYTES_MIN);
        } else if shrinks && self.has_paused {
            *self = Self::new(now, self.mtu, self.window() * KEPT_PERCENT / 100);
        } else if shrinks {
            self.last_loss = now;
            self.cubic.on_congestion_event(now, sent, false, lost_bytes);
        }
    }

    fn on_mtu_update(&mut self, mtu: u16) {
        self.mtu = mtu;
        self.cubic.on_mtu_update(mtu);
    }

    fn window(&self) -> u64 {
        self.cubic.window().max(WINDOW_BYTES_MIN)
    }

    fn clone_box(&self) -> Box<dyn Controller> {
        Box::new(Self { cubic: self.cubic.clone_box(), ..*self })
    }

    fn initial_window(&self) -> u64 {
        WINDOW_BYTES_MIN
    }

    fn into_any(self: Box<Self>) -> Box<dyn Any> {
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const WINDOW: u64 = 100_000;

    fn link() -> TolerantCubic {
        TolerantCubic::new(Instant::now(), 1200, WINDOW)
    }

    /// Loses packets that were sent after the last loss.
    fn lose(link: &mut TolerantCubic, bytes: u64) {
        let now = link.last_loss + Duration::from_secs(1);
        link.on_congestion_event(now, now, false, bytes);
    }

    fn knows_capacity(link: &TolerantCubic) -> bool {
        link.cubic.metrics().ssthresh != Some(u64::MAX)
    }

    #[test]
    fn only_scattered_losses_without_a_queue_are_ignored() {
        let shrinks = |has_queue, lost_bytes| {
            let mut link = TolerantCubic { has_queue, ..link() };
            lose(&mut link, lost_bytes);
            link.window() < WINDOW
        };
        assert!(!shrinks(false, 1200));
        assert!(shrinks(true, 1200) && shrinks(false, 20_000) && shrinks(false, 0));
    }

    #[test]
    fn only_a_second_loss_without_a_pause_limits_the_next_burst() {
        let mut link = link();
        for (pauses, window) in [(true, 70_000), (false, 49_000), (true, 34_300)] {
            link.on_end_acks(link.last_loss, 0, pauses, None);
            lose(&mut link, 20_000);
            // More packets of the same loss.
            link.on_congestion_event(link.last_loss, link.last_loss, false, 20_000);
            assert_eq!((link.window(), knows_capacity(&link)), (window, !pauses));
        }
    }

    #[test]
    fn an_interrupted_link_starts_over() {
        let mut link = link();
        lose(&mut link, 20_000);
        link.on_congestion_event(link.last_loss, link.last_loss, true, 20_000);
        assert_eq!((link.window(), knows_capacity(&link)), (WINDOW_BYTES_MIN, false));
    }
}
