//! Backups of keys, users and limits, and their way back through the log.

mod file;
mod restore;
mod staging;

use std::{collections::BTreeMap, iter};

use carillon_hub::digest;
use prost::Message as _;

pub use self::{
    file::{BackupDecoder, BackupError, Record, SIGNATURE, encode},
    restore::{RestoreAction, RestoreStep, RestoredUsers},
    staging::RestoreError,
};
pub(crate) use self::{
    restore::Restores,
    staging::{Staging, StagingState},
};
use crate::{
    ChosenLimits, Keyspace,
    snapshot::{StoredKey, pieces, take_part},
};

/// What a backup has beside the keys.
#[derive(Clone, Eq, PartialEq, prost::Message)]
pub struct BackupHead {
    /// The backup's time, in milliseconds since 1970.
    #[prost(uint64, tag = "1")]
    pub now_ms: u64,
    /// The number of keys that had not expired.
    #[prost(uint64, tag = "2")]
    pub keys: u64,
    /// The approximate memory of the keys.
    #[prost(uint64, tag = "3")]
    pub bytes: u64,
    /// The limits that operators had chosen. Until 0.4.0 it had all, also the defaults, and always `refuses_strings`.
    #[prost(message, required, tag = "4")]
    pub limits: ChosenLimits,
    /// Missing if the users are in an ACL file.
    #[prost(message, optional, tag = "5")]
    pub users: Option<UserRules>,
    /// The part of `bytes` that streams need.
    #[prost(uint64, tag = "6")]
    pub stream_bytes: u64,
}

/// The stored users.
#[derive(Clone, Eq, PartialEq, prost::Message)]
pub struct UserRules {
    /// The rules of each one, with hashes instead of passwords.
    #[prost(btree_map = "string, string", tag = "1")]
    pub by_name: BTreeMap<String, String>,
}

/// Some keys of a backup.
#[derive(Clone, PartialEq, prost::Message)]
struct BackupPart {
    #[prost(message, repeated, tag = "1")]
    keys: Vec<StoredKey>,
}

impl BackupHead {
    /// For a backup of these keys and users.
    pub fn new(keys: &Keyspace, users: Option<BTreeMap<String, String>>, now_ms: u64) -> Self {
        Self {
            now_ms,
            keys: keys.databases(now_ms).values().map(|(count, _)| *count as u64).sum(),
            bytes: keys.bytes() as u64,
            stream_bytes: keys.sizes.stream_bytes as u64,
            limits: ChosenLimits { refuses_strings: None, ..keys.chosen },
            users: users.map(|by_name| UserRules { by_name }),
        }
    }

    /// The rules of a user, if they are stored.
    pub fn rules_of(&self, name: &str) -> Option<&String> {
        self.users.as_ref()?.by_name.get(name)
    }

    /// The number of stored users, unless they are in an ACL file.
    pub fn user_count(&self) -> Option<usize> {
        self.users.as_ref().map(|users| users.by_name.len())
    }
}

impl Keyspace {
    /// The keys that have not expired at this time, in parts for a backup.
    pub fn backup_parts(&self, now_ms: u64) -> impl Iterator<Item = Vec<u8>> {
        let live = self.items().filter(move |item| item.is_live(now_ms));
        let mut pieces = live.flat_map(pieces).map(|piece| piece.with_restored(false));
        iter::from_fn(move || {
            let (keys, _) = take_part(&mut pieces);
            (!keys.is_empty()).then(|| BackupPart { keys }.encode_to_vec())
        })
    }

    /// A number that tells these keys and users from others; `None` if there are none at this time.
    pub fn digest_with(&self, users: BTreeMap<String, String>, now_ms: u64) -> Option<u64> {
        let has_data = !users.is_empty() || !self.databases(now_ms).is_empty();
        // With the expired keys, so that two copies have the same digest at different times.
        let parts = self.backup_parts(0).chain([UserRules { by_name: users }.encode_to_vec()]);
        has_data.then(|| digest(&parts.flat_map(|part| digest(&part).to_be_bytes()).collect::<Vec<_>>()))
    }
}

#[cfg(test)]
mod tests;
