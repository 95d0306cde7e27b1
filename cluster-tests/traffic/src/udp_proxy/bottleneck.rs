//! A link with limited bandwidth: datagrams leave one after another at its rate, and its queue is bounded.

use std::time::{Duration, Instant};

/// Bytes in the queue, like that of a small router; when it is full, datagrams are dropped. At 10 Mbit/s it
/// causes a delay of 52 ms, at 2 Mbit/s of a quarter of a second, like the queues of real slow links.
pub(super) const QUEUE_BYTES: u64 = 64 * 1024;

/// Bytes of the IP and UDP headers, which also use bandwidth.
const HEADER_BYTES: u64 = 28;

/// When the last accepted datagram will have left. Pure: the time is an argument.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Bottleneck {
    free_at: Option<Instant>,
}

impl Bottleneck {
    /// Accepts a datagram of `len` bytes that arrives at `now`, at a rate of `bits_per_s`. Returns when it
    /// leaves; `None` when the queue is full and it is dropped.
    pub(super) fn take(&mut self, now: Instant, len: usize, bits_per_s: u64) -> Option<Instant> {
        let start = self.free_at.map_or(now, |free_at| free_at.max(now));
        if (start - now) > time_of(QUEUE_BYTES, bits_per_s) {
            return None;
        }
        let leaves = start + time_of(len as u64 + HEADER_BYTES, bits_per_s);
        self.free_at = Some(leaves);
        Some(leaves)
    }
}

fn time_of(bytes: u64, bits_per_s: u64) -> Duration {
    Duration::from_nanos(bytes * 8 * 1_000_000_000 / bits_per_s.max(1))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn datagrams_leave_at_the_configured_rate_and_a_full_queue_drops() {
        let (mut bottleneck, start) = (Bottleneck::default(), Instant::now());
        let len = 1222;
        // 1,250 bytes with headers: 1 ms each at 10 Mbit/s.
        let left: Vec<Instant> =
            std::iter::from_fn(|| bottleneck.take(start, len, 10_000_000)).take(1000).collect();
        assert_eq!(left[0] - start, Duration::from_millis(1));
        assert_eq!(left[9] - start, Duration::from_millis(10));
        let in_queue = left.len() as u64 * 1250;
        assert!(
            (QUEUE_BYTES..QUEUE_BYTES + 2 * 1250).contains(&in_queue),
            "{in_queue} bytes were taken at once"
        );
        let later = start + Duration::from_millis(20);
        assert!(bottleneck.take(later, len, 10_000_000).is_some(), "there is room again");
    }
}
