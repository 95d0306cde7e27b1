//! A snapshot between two nodes: first its keys in parts, then the rest.

use bytes::Bytes;
use carillon_keys::{NodeKeys, Replica, Restoration};
use openraft::type_config::alias::SnapshotMetaOf;
use serde::{Deserialize, Serialize};

use crate::{
    long_work,
    types::{TypeConfig, Vote},
};

#[derive(Serialize, Deserialize)]
pub(super) struct SnapshotTransfer {
    pub(super) vote: Vote,
    pub(super) meta: SnapshotMetaOf<TypeConfig>,
    /// The state without the keys, as JSON.
    pub(super) data: Vec<u8>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) keys: Option<SentKeys>,
}

/// The keys of a snapshot, which were sent before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct SentKeys {
    /// A random number.
    pub(super) transfer: u64,
    pub(super) parts: u64,
}

/// A part of the keys of a snapshot. The whole can be tens of megabytes.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct KeysPart {
    #[prost(fixed64, tag = "1")]
    pub(super) transfer: u64,
    #[prost(uint64, tag = "2")]
    pub(super) number: u64,
    #[prost(bytes = "bytes", tag = "3")]
    pub(super) part: Bytes,
}

/// The keys that the leader is sending.
#[derive(Debug)]
pub(super) struct ReceivedKeys {
    sent: SentKeys,
    keys: Restoration,
}

impl ReceivedKeys {
    /// Adds a part. The first one replaces an earlier transfer, which was interrupted.
    pub(super) fn add(received: &mut Option<Self>, part: KeysPart) -> Result<(), String> {
        let KeysPart { transfer, number, part } = part;
        if number == 0 {
            long_work::free(received.take());
            *received = Some(Self { sent: SentKeys { transfer, parts: 0 }, keys: NodeKeys::restoration() });
        }
        let before = SentKeys { transfer, parts: number };
        let current = received.as_mut().filter(|current| current.sent == before);
        let current = current.ok_or("parts of the snapshot are missing; send it again")?;
        current.keys.add(part).map_err(|error| error.to_string())?;
        current.sent.parts += 1;
        Ok(())
    }

    pub(super) fn take(received: &mut Option<Self>, sent: SentKeys) -> Result<Replica, String> {
        let whole = received.take_if(|whole| whole.sent == sent);
        whole
            .map(|whole| whole.keys.finish())
            .ok_or_else(|| "keys of the snapshot are missing; send it again".to_owned())
    }
}
