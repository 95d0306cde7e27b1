//! A node's disk.

use fastrand::Rng;

use crate::{MILLISECOND, Nanos, below};

/// Times of a disk.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct DiskTimes {
    /// Time of every durable write, including all syncs.
    pub sync: Nanos,
    /// An additional random time.
    pub jitter: Nanos,
    /// The fraction of writes that take as long as a spike.
    pub spike_chance: f64,
    /// The length of a spike.
    pub spike: Nanos,
    /// When the disk is fast again: syncs that hang then end.
    pub until: Nanos,
}

impl Default for DiskTimes {
    fn default() -> Self {
        Self {
            sync: MILLISECOND / 2,
            jitter: MILLISECOND / 2,
            spike_chance: 0.0,
            spike: 0,
            until: Nanos::MAX,
        }
    }
}

impl DiskTimes {
    /// A disk with a constant time for writes.
    pub fn constant(sync: Nanos) -> Self {
        Self { sync, jitter: 0, ..Self::default() }
    }

    /// When a sync ends that begins at `from`.
    fn end(&self, from: Nanos, rng: &mut Rng) -> Nanos {
        let more = if self.spike_chance > 0.0 && rng.f64() < self.spike_chance {
            self.spike
        } else {
            below(rng, self.jitter)
        };
        (from + self.sync + more).min(self.until.max(from))
    }
}

/// The writer: one sync at a time. Writes during a sync wait for the next one, and share it.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Disk {
    pub(super) times: DiskTimes,
    /// The start and the end of the last planned sync.
    begin: Nanos,
    end: Nanos,
}

impl Disk {
    /// When a write that is issued at `from` is durable: after earlier ones.
    pub(super) fn write(&mut self, from: Nanos, rng: &mut Rng) -> Nanos {
        if from >= self.end {
            self.begin = from;
            self.end = self.times.end(from, rng);
        } else if from >= self.begin {
            self.begin = self.end;
            self.end = self.times.end(self.end, rng);
        }
        self.end
    }

    /// The process is dead, and loses writes that it had not issued.
    pub(super) fn reset(&mut self) {
        (self.begin, self.end) = (0, 0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn writes_during_a_sync_share_the_next_one() {
        let mut rng = Rng::with_seed(1);
        let mut disk = Disk { times: DiskTimes::constant(10), ..Disk::default() };
        assert_eq!(disk.write(100, &mut rng), 110);
        assert_eq!(disk.write(104, &mut rng), 120, "it waits for the sync that is under way");
        assert_eq!(disk.write(109, &mut rng), 120, "and shares the next one");
        assert_eq!(disk.write(115, &mut rng), 130);
        assert_eq!(disk.write(150, &mut rng), 160);
        disk.reset();
        assert_eq!(disk.write(141, &mut rng), 151);
    }

    #[test]
    fn a_latency_spike_delays_a_sync() {
        let mut rng = Rng::with_seed(1);
        let times = DiskTimes { spike_chance: 1.0, spike: 1000, ..DiskTimes::constant(10) };
        let mut disk = Disk { times, ..Disk::default() };
        assert_eq!(disk.write(0, &mut rng), 1010);
    }
}
