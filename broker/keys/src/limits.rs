//! Limits for the memory of keys. All nodes must remove the same, so the limits are a part of the replicated state.

use crate::{KeyError, Keyspace, Rules};

/// The highest limit for strings, and for streams.
pub(crate) const BYTES_MAX: usize = 1 << 30;

/// Limits for the memory of keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeyLimits {
    /// Bytes of all streams.
    pub stream_bytes_max: usize,
    /// Bytes of all strings.
    pub string_bytes_max: usize,
    /// Number of streams, before the fifth rules.
    pub streams_max: usize,
}

impl KeyLimits {
    /// Bytes of all keys.
    pub fn bytes_max(&self) -> u64 {
        (self.string_bytes_max + self.stream_bytes_max) as u64
    }
}

/// Which strings make room for a new one. The stored sessions of the Streams adapter always do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
pub enum WhenFull {
    /// None, so the change is refused.
    Refuse = 0,
    /// Those that did not change for the longest time.
    Evict = 1,
    /// The same, but only those with a deadline.
    EvictExpiring = 2,
}

/// What an operator has chosen. Missing values stay as they are. From the fifth rules on, a size of 0 ends an earlier choice.
#[derive(Clone, Copy, Eq, PartialEq, prost::Message)]
pub struct ChosenLimits {
    /// Bytes of all strings.
    #[prost(uint64, optional, tag = "1")]
    pub string_bytes_max: Option<u64>,
    /// Bytes of all streams.
    #[prost(uint64, optional, tag = "2")]
    pub stream_bytes_max: Option<u64>,
    /// Only the rules before the fifth read it. A restore has set it although nobody had asked for evictions.
    #[prost(bool, optional, tag = "3")]
    pub refuses_strings: Option<bool>,
    /// Only the later rules read it.
    #[prost(enumeration = "WhenFull", optional, tag = "4")]
    pub when_full: Option<i32>,
}

impl ChosenLimits {
    /// With this choice, for all rules.
    #[must_use]
    pub fn with_when_full(self, choice: Option<WhenFull>) -> Self {
        let refuses_strings = choice.map(|choice| choice != WhenFull::Evict);
        Self { refuses_strings, when_full: choice.map(Into::into), ..self }
    }

    /// These values, and the earlier ones where they are missing.
    #[must_use]
    pub fn or(self, earlier: Self) -> Self {
        Self {
            string_bytes_max: self.string_bytes_max.or(earlier.string_bytes_max).filter(|bytes| *bytes > 0),
            stream_bytes_max: self.stream_bytes_max.or(earlier.stream_bytes_max).filter(|bytes| *bytes > 0),
            refuses_strings: self.refuses_strings.or(earlier.refuses_strings),
            when_full: self.when_full.or(earlier.when_full),
        }
    }

    /// Without sizes of 0.
    #[must_use]
    pub fn without_resets(self) -> Self {
        self.or(Self::default())
    }

    /// Without what these rules lack. Older nodes drop it, so no other may store it.
    pub(crate) fn known_to(self, rules: Rules) -> Self {
        Self { when_full: self.when_full.filter(|_| rules >= Rules::Fifth), ..self }
    }

    /// The limits of nodes with this [room](crate::Batch::room). Without a choice, strings get two thirds of it and streams one third, unless
    /// the choice for the other type leaves less. Neither gets less than in `least`.
    pub(crate) fn limits(self, room: usize, least: KeyLimits) -> KeyLimits {
        let limit = |chosen: Option<u64>, thirds: usize, other: Option<u64>, least: usize| {
            let left = room.saturating_sub(other.unwrap_or_default() as usize);
            chosen.map_or((room / 3 * thirds).min(left).min(BYTES_MAX).max(least), |bytes| bytes as usize)
        };
        KeyLimits {
            string_bytes_max: limit(self.string_bytes_max, 2, self.stream_bytes_max, least.string_bytes_max),
            stream_bytes_max: limit(self.stream_bytes_max, 1, self.string_bytes_max, least.stream_bytes_max),
            ..least
        }
    }
}

impl Keyspace {
    /// The limits that hold.
    pub fn limits(&self) -> KeyLimits {
        self.limits
    }

    /// Whether an operator has ever chosen a limit.
    pub fn has_chosen_limits(&self) -> bool {
        self.chosen != ChosenLimits::default()
    }

    /// What operators have chosen.
    pub fn chosen_limits(&self) -> ChosenLimits {
        self.chosen
    }

    /// The limits after a change, on nodes with the least memory. The volumes should hold that much.
    pub fn least_limits(&self, change: ChosenLimits) -> KeyLimits {
        change.or(self.chosen).limits(0, self.least)
    }

    /// What happens above the limit for strings.
    pub fn when_full(&self) -> WhenFull {
        match self.chosen.refuses_strings {
            _ if self.rules >= Rules::Fifth => self.chosen.when_full(),
            Some(true) => WhenFull::Refuse,
            None | Some(false) => WhenFull::Evict,
        }
    }

    /// Approximate memory of all strings, and of all streams.
    pub fn bytes_by_type(&self) -> (usize, usize) {
        (self.sizes.string_bytes, self.sizes.stream_bytes)
    }

    /// Changes the limits. Only a policy that evicts then removes keys.
    pub(crate) fn change_limits(&mut self, change: ChosenLimits) -> Result<(), KeyError> {
        if self.rules < Rules::Third {
            return Err(KeyError::NeedsUpgrade("another limit for keys"));
        }
        self.choose(change.known_to(self.rules));
        self.shrink_to_limits();
        Ok(())
    }

    pub(crate) fn choose(&mut self, change: ChosenLimits) {
        let (limits, when_full) = (self.limits, self.when_full());
        self.chosen = change.or(self.chosen);
        self.set_room(self.room);
        if self.rules < Rules::Fifth && self.limits != limits || self.when_full() != when_full {
            self.drop_orders();
        }
    }

    pub(crate) fn set_room(&mut self, room: usize) {
        (self.room, self.limits) = (room, self.chosen.limits(room, self.least));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::LIMITS;

    #[test]
    fn the_default_limits_follow_the_room() {
        let mebibytes = |room: usize, strings: Option<u64>| {
            let chosen =
                ChosenLimits { string_bytes_max: strings.map(|mib| mib << 20), ..ChosenLimits::default() };
            let limits = chosen.limits(room << 20, LIMITS);
            [limits.string_bytes_max >> 20, limits.stream_bytes_max >> 20]
        };
        assert_eq!(mebibytes(256, None), [170, 85]);
        assert_eq!(mebibytes(16, None), [32, 32]);
        assert_eq!(mebibytes(64_000, None), [1024, 1024]);
        assert_eq!(mebibytes(256, Some(8)), [8, 85]);
        assert_eq!(mebibytes(256, Some(200)), [200, 56]);
        assert_eq!(mebibytes(256, Some(900)), [900, 32]);
    }
}
