//! How fast an application reads. Its events wait at its node meanwhile, and then in the history, until they are too old.

use fastrand::Rng;

use crate::{Nanos, SECOND};

/// The longest phase. The history of the simulation lasts for less.
const PHASE_MAX: Nanos = 70 * SECOND;

/// A reader that changes its speed now and then.
#[derive(Debug, Default)]
pub(super) struct Pace {
    speed: Speed,
    until: Nanos,
}

#[derive(Clone, Copy, Debug, Default)]
enum Speed {
    #[default]
    Full,
    Frozen,
    /// This many bytes in a step. The events of a step have about ten.
    Slow(usize),
    /// All that waits, once in about so many steps.
    Bursty(u32),
}

impl Pace {
    /// How many bytes it reads in this step.
    pub(super) fn bytes(&mut self, now: Nanos, rng: &mut Rng) -> usize {
        if now >= self.until {
            self.until = now + rng.u64(..PHASE_MAX);
            self.speed = match rng.u32(..5) {
                0 => Speed::Full,
                1 => Speed::Frozen,
                2 => Speed::Bursty(rng.u32(50..1000)),
                _ => Speed::Slow(rng.usize(2..12)),
            };
        }
        match self.speed {
            Speed::Slow(bytes) => bytes,
            Speed::Frozen => 0,
            Speed::Bursty(steps) if rng.u32(..steps) > 0 => 0,
            Speed::Full | Speed::Bursty(_) => usize::MAX,
        }
    }
}
