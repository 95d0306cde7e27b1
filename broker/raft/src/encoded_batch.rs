//! The changes of keys in one entry of the log.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use bytes::Bytes;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// An encoded [`Batch`](carillon_keys::Batch). An entry in JSON does not contain it: base64 would need a third more bytes, and several copies.
/// On disk it follows the JSON; a request between nodes has it in a field of its own.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct EncodedBatch(pub Bytes);

/// Only the size: openraft logs entries, and they contain the sessions of users.
impl std::fmt::Debug for EncodedBatch {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "{} bytes", self.0.len())
    }
}

impl Serialize for EncodedBatch {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str("")
    }
}

impl<'de> Deserialize<'de> for EncodedBatch {
    /// Earlier builds stored it in the JSON, as base64.
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = std::borrow::Cow::<'de, str>::deserialize(deserializer)?;
        Ok(Self(STANDARD.decode(text.as_bytes()).map_err(serde::de::Error::custom)?.into()))
    }
}
