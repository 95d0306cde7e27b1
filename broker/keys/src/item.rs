//! A key with its value.

use std::sync::Arc;

use carillon_hub::digest;
use carillon_proto::oversized::is_adapter_session;

use crate::{stream::Stream, text::Text};

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Value {
    Text(Text),
    Stream(Arc<Stream>),
}

impl Value {
    pub(crate) fn stream_mut(&mut self) -> Option<&mut Stream> {
        match self {
            Self::Text(_) => None,
            Self::Stream(stream) => Some(Arc::make_mut(stream)),
        }
    }

    /// Its [type](https://redis.io/docs/latest/commands/type/).
    pub(crate) fn kind(&self) -> &'static str {
        match self {
            Self::Text(_) => "string",
            Self::Stream(_) => "stream",
        }
    }
}

/// Finds a key until its next change. The key that changed first has the lowest one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Handle {
    pub(crate) revision: u64,
    pub(crate) place: u64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Item {
    pub(crate) database: u8,
    pub(crate) key: Arc<[u8]>,
    /// The [`place`] of both.
    pub(crate) place: u64,
    pub(crate) value: Value,
    /// When it expires, in milliseconds since 1970.
    pub(crate) deadline: Option<u64>,
    /// The number of its last change.
    pub(crate) revision: u64,
}

/// Memory for a key besides its name and its value.
pub(crate) const KEY_BYTES: usize = 160;

impl Item {
    pub(crate) fn new(database: u8, key: &[u8], value: Value, deadline: Option<u64>, revision: u64) -> Self {
        Self { database, key: key.into(), place: place(database, key), value, deadline, revision }
    }

    pub(crate) fn is(&self, database: u8, key: &[u8]) -> bool {
        self.database == database && *self.key == *key
    }

    pub(crate) fn handle(&self) -> Handle {
        Handle { revision: self.revision, place: self.place }
    }

    /// Whether it has not expired.
    pub(crate) fn is_live(&self, now_ms: u64) -> bool {
        self.deadline.is_none_or(|deadline| deadline > now_ms)
    }

    /// See [`is_adapter_session`].
    pub(crate) fn is_adapter_session(&self) -> bool {
        self.deadline.is_some() && is_adapter_session(&self.key)
    }

    pub(crate) fn string_bytes(&self) -> usize {
        match &self.value {
            Value::Text(text) => KEY_BYTES + 2 * self.key.len() + text.len(),
            Value::Stream(_) => 0,
        }
    }

    pub(crate) fn stream_bytes(&self) -> usize {
        match &self.value {
            Value::Text(_) => 0,
            Value::Stream(stream) => KEY_BYTES + 2 * self.key.len() + stream.bytes(),
        }
    }
}

/// The order of SCAN: by the digests of the names.
pub(crate) fn place(database: u8, key: &[u8]) -> u64 {
    digest(key) ^ (u64::from(database) << 56)
}
