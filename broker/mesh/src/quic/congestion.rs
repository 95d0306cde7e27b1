//! quinn's CUBIC, without its reaction to scattered losses on a link that has no queue.
//!
//! CUBIC takes each loss for congestion, so 1 % of random loss leaves it a window of a few packets. A full link shows in other ways: its round trip
//! grows, or it loses many packets. Without a loss, nothing differs from CUBIC.
//!
//! After a loss, CUBIC takes the present window for the link's capacity, and needs many seconds to grow beyond it. If that window was small only
//! for lack of traffic, the next burst makes a healthy node look slow, and the cluster removes it. So the losses of a quiet link do not count,
//! an interrupted link starts over like a new one, and a few losses after a calm time shrink the window without limiting its growth.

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

/// A queue delays every packet for at least this long. A wait for a processor, at either end, lets some through in time.
const QUEUE_LASTS: Duration = Duration::from_millis(200);

/// A queue lets packets out steadily, and a peer acknowledges within 25 ms. A longer pause is one of the ends.
const PAUSE_MIN: Duration = Duration::from_millis(30);

/// Ten packets. A peer acknowledges fewer than four only after 25 ms, so CUBIC's own minimum of two would stall.
const WINDOW_BYTES_MIN: u64 = 12_000;

/// A link was interrupted or idle if no acknowledgement has come for this long, beyond two round trips.
const SILENCE_MIN: Duration = Duration::from_millis(100);

/// This many losses after a calm time may be accidents. A link that is really full overflows once more for each of them.
const ACCIDENTS_MAX: u8 = 3;
const CALM_MIN: Duration = Duration::from_secs(10);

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

/// Tells a queue from other delays.
#[derive(Clone, Copy)]
struct Queue {
    /// The last acknowledgement that showed no queue.
    last_empty: Instant,
    is_standing: bool,
}

impl Queue {
    /// A packet has taken this long, on a link whose shortest round trip is `shortest`. `pause` is the time since the last acknowledgement.
    fn note(&mut self, took: Duration, shortest: Duration, pause: Duration, now: Instant) {
        if pause > PAUSE_MIN || took <= shortest + (shortest / 2).max(QUEUE_MIN) {
            self.last_empty = now;
        }
        self.is_standing = now - self.last_empty > QUEUE_LASTS;
    }
}

struct TolerantCubic {
    cubic: Box<dyn Controller>,
    queue: Queue,
    arrived_bytes: u64,
    lost_bytes: u64,
    /// The bytes in the acknowledgement that is being read.
    acked_bytes: u64,
    /// Less than the smallest window was in flight, so a smaller window would have prevented no loss.
    is_quiet: bool,
    last_ack: Instant,
    /// The first acknowledgement after the last silence.
    silence_end: Instant,
    /// Losses that were taken for accidents since the last calm time.
    accidents: u8,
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
            queue: Queue { last_empty: now, is_standing: false },
            arrived_bytes: RECENT_BYTES / 2,
            lost_bytes: 0,
            acked_bytes: 0,
            is_quiet: false,
            last_ack: now,
            silence_end: now,
            accidents: 0,
            last_loss: now,
            mtu,
        }
    }
}

impl Controller for TolerantCubic {
    fn on_ack(&mut self, now: Instant, sent: Instant, bytes: u64, app_limited: bool, rtt: &RttEstimator) {
        let pause = now - std::mem::replace(&mut self.last_ack, now);
        if pause > 2 * rtt.get() + SILENCE_MIN {
            self.silence_end = now;
        }
        self.queue.note(now - sent, rtt.min(), pause, now);
        self.acked_bytes += bytes;
        self.arrived_bytes += bytes;
        if self.arrived_bytes > RECENT_BYTES {
            (self.arrived_bytes, self.lost_bytes) = (self.arrived_bytes / 2, self.lost_bytes / 2);
        }
        // Older packets would undo the shrinking.
        if sent > self.last_loss {
            self.cubic.on_ack(now, sent, bytes, app_limited, rtt);
        }
    }

    fn on_end_acks(&mut self, _: Instant, in_flight: u64, _: bool, _: Option<u64>) {
        self.is_quiet = in_flight + std::mem::take(&mut self.acked_bytes) < WINDOW_BYTES_MIN;
    }

    fn on_congestion_event(&mut self, now: Instant, sent: Instant, is_persistent: bool, lost_bytes: u64) {
        self.lost_bytes = (self.lost_bytes + lost_bytes).min(self.arrived_bytes / LOST_PART * 2);
        // Without lost bytes, a router has reported congestion (ECN).
        let counts =
            lost_bytes == 0 || self.queue.is_standing || self.lost_bytes > self.arrived_bytes / LOST_PART;
        let shrinks = counts && !self.is_quiet && sent > self.last_loss;
        let accidents = if now - self.last_loss < CALM_MIN { self.accidents } else { 0 };
        if is_persistent || shrinks && sent < self.silence_end {
            *self = Self { accidents, queue: self.queue, ..Self::new(now, self.mtu, WINDOW_BYTES_MIN) };
        } else if shrinks && accidents < ACCIDENTS_MAX {
            let window = self.window() * KEPT_PERCENT / 100;
            *self = Self { accidents: accidents + 1, queue: self.queue, ..Self::new(now, self.mtu, window) };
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
            let mut link = link();
            link.queue.is_standing = has_queue;
            lose(&mut link, lost_bytes);
            link.window() < WINDOW
        };
        assert!(!shrinks(false, 1200));
        assert!(shrinks(true, 1200) && shrinks(false, 20_000) && shrinks(false, 0));
    }

    /// On a busy machine, the average round trip was long, so each scattered loss shrank the window.
    #[test]
    fn waits_for_a_processor_are_no_queue() {
        let finds_queue = |pause_ms: u64, took_ms: fn(u64) -> u64| {
            let (ms, mut queue) = (Duration::from_millis, link().queue);
            let start = queue.last_empty;
            (0..1000).step_by(pause_ms as usize).any(|at| {
                queue.note(ms(took_ms(at)), ms(30), ms(pause_ms), start + ms(at));
                queue.is_standing
            })
        };
        assert!(!finds_queue(1, |at| if at % 150 < 5 { 32 } else { 90 }));
        assert!(!finds_queue(100, |_| 100), "the node runs once in 100 ms");
        assert!(finds_queue(1, |_| 50) && finds_queue(25, |_| 50));
    }

    #[test]
    fn a_loss_on_a_quiet_link_does_not_limit_the_next_burst() {
        for (in_flight, shrinks) in [(300, false), (30_000, true)] {
            let mut link = link();
            link.queue.is_standing = true;
            link.on_end_acks(link.last_loss, in_flight, true, None);
            lose(&mut link, 200);
            assert_eq!(link.window() < WINDOW, shrinks);
        }
    }

    #[test]
    fn only_repeated_losses_limit_the_next_burst() {
        let mut link = link();
        for expected in [(70_000, false), (49_000, false), (34_300, false), (24_010, true)] {
            lose(&mut link, 20_000);
            // More packets of the same loss.
            link.on_congestion_event(link.last_loss, link.last_loss, false, 20_000);
            assert_eq!((link.window(), knows_capacity(&link)), expected);
        }
        let later = link.last_loss + CALM_MIN;
        link.on_congestion_event(later, later, false, 20_000);
        assert!(!knows_capacity(&link));
    }

    #[test]
    fn an_interrupted_link_starts_over() {
        for is_persistent in [true, false] {
            let mut link = link();
            let (sent, now) = (link.last_loss + SILENCE_MIN, link.last_loss + 2 * SILENCE_MIN);
            link.silence_end = if is_persistent { sent } else { now };
            link.on_congestion_event(now, sent, is_persistent, 20_000);
            assert_eq!((link.window(), knows_capacity(&link)), (WINDOW_BYTES_MIN, false));
        }
    }
}
