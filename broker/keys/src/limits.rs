//! Limits for the memory of keys. All nodes must remove the same, so the limits are a part of the replicated state.

use carillon_proto::{
    command::{Categories, CommandId as Id, Flags, find},
    resp::Request,
};

use crate::{KeyError, Keyspace, Rules};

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

    /// Decides whether the next proposal may add to the strings. As in Redis, a transaction or a script may exceed the limit once it has begun.
    pub(crate) fn note_room(&mut self) {
        self.is_full = self.refuses_strings() && self.sizes.string_bytes > self.limits.string_bytes_max;
    }

    /// Fails if the strings are full, and the request can add to them.
    pub(crate) fn check_room(&self, request: Request<'_>) -> Result<(), KeyError> {
        if self.is_full && adds_to_strings(request) {
            return Err(KeyError::StringsAreFull(self.limits.string_bytes_max));
        }
        Ok(())
    }
}

pub(crate) fn adds_to_strings(request: Request<'_>) -> bool {
    request.get(0).and_then(find).is_some_and(|spec| match spec.id {
        Id::Rename | Id::Renamenx => request.get(2).map(<[u8]>::len) > request.get(1).map(<[u8]>::len),
        _ => spec.flags.contains(Flags::DENYOOM) && !spec.categories.contains(Categories::STREAM),
    })
}
