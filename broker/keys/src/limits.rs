//! Limits for the memory of keys. All nodes must remove the same, so the limits are a part of the replicated state.

use carillon_proto::{
    command::{Categories, CommandId as Id, CommandSpec, Flags, find},
    resp::Request,
};

use crate::{KeyError, Keyspace, Rules};

/// Strings that are never evicted can exceed their limit by this much, through longer names and scripts that have begun.
const EXCESS_BYTES_MAX: usize = 16 * 1024 * 1024;

/// Limits for the memory of keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeyLimits {
    /// Bytes of all streams. Above it, the longest streams lose their oldest entries.
    pub stream_bytes_max: usize,
    /// Bytes of all strings. Above it, those that did not change for the longest time go first, except for short ones.
    pub string_bytes_max: usize,
    /// Number of streams. Above it, the one that did not change for the longest time goes first.
    pub streams_max: usize,
}

impl KeyLimits {
    /// Bytes of all keys.
    pub fn bytes_max(&self) -> u64 {
        (self.string_bytes_max + self.stream_bytes_max) as u64
    }
}

/// What an operator has chosen. Missing values stay as they are.
#[derive(Clone, Copy, Eq, PartialEq, prost::Message)]
pub struct ChosenLimits {
    /// Bytes of all strings.
    #[prost(uint64, optional, tag = "1")]
    pub string_bytes_max: Option<u64>,
    /// Bytes of all streams.
    #[prost(uint64, optional, tag = "2")]
    pub stream_bytes_max: Option<u64>,
    /// Above their limit, no string is evicted, and commands that can add to them fail.
    #[prost(bool, optional, tag = "3")]
    pub refuses_strings: Option<bool>,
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

    /// See [`ChosenLimits::refuses_strings`].
    pub fn refuses_strings(&self) -> bool {
        self.chosen.refuses_strings == Some(true)
    }

    /// Approximate memory of all strings, and of all streams.
    pub fn bytes_by_type(&self) -> (usize, usize) {
        (self.sizes.string_bytes, self.sizes.stream_bytes)
    }

    /// Changes the limits, and removes what exceeds them.
    pub(crate) fn change_limits(&mut self, change: ChosenLimits) -> Result<(), KeyError> {
        if self.rules < Rules::Third {
            return Err(KeyError::NeedsUpgrade("another limit for keys"));
        }
        let before = self.limits;
        self.choose(change);
        if self.limits != before {
            self.fit_orders_to_limits();
        }
        self.keep_limits();
        Ok(())
    }

    pub(crate) fn choose(&mut self, change: ChosenLimits) {
        let Self { chosen, limits, .. } = self;
        chosen.refuses_strings = change.refuses_strings.or(chosen.refuses_strings);
        if let Some(bytes) = change.string_bytes_max {
            (chosen.string_bytes_max, limits.string_bytes_max) = (Some(bytes), bytes as usize);
        }
        if let Some(bytes) = change.stream_bytes_max {
            (chosen.stream_bytes_max, limits.stream_bytes_max) = (Some(bytes), bytes as usize);
        }
    }

    fn refuses_above(&self, excess: usize) -> bool {
        self.refuses_strings() && self.sizes.string_bytes > self.limits.string_bytes_max + excess
    }

    /// Decides whether the next proposal may add to the strings.
    pub(crate) fn note_room(&mut self) {
        (self.is_full, self.strings_before) = (self.refuses_above(0), None);
    }

    /// Why a transaction with this request cannot begin.
    pub fn refusal(&self, request: Request<'_>) -> Option<KeyError> {
        let is_refused = self.refuses_above(0) && adds_to_strings(request);
        is_refused.then_some(KeyError::StringsAreFull(self.limits.string_bytes_max))
    }

    /// Fails if the present proposal may not run this request. As in Redis, a script that has changed something may continue.
    pub(crate) fn check_room(&mut self, request: Request<'_>) -> Result<(), KeyError> {
        self.check_capacity(|| self.growth(request))?;
        if self.is_restricted() && request.get(0).and_then(find).is_some_and(CommandSpec::changes_keys) {
            self.strings_before.get_or_insert(self.sizes.string_bytes);
        }
        let Some(spec) = self.is_full.then(|| find(request.get(0)?)).flatten() else { return Ok(()) };
        let is_overfull = self.refuses_above(EXCESS_BYTES_MAX);
        if adds_to_strings(request) || is_overfull && matches!(spec.id, Id::Rename | Id::Renamenx) {
            return Err(KeyError::StringsAreFull(self.limits.string_bytes_max));
        }
        self.is_full = is_overfull || !spec.changes_keys();
        Ok(())
    }
}

pub(crate) fn adds_to_strings(request: Request<'_>) -> bool {
    let spec = request.get(0).and_then(find);
    spec.is_some_and(|spec| {
        spec.flags.contains(Flags::DENYOOM) && !spec.categories.contains(Categories::STREAM)
    })
}
