//! A restore is a series of entries in the log. Only the last one changes what clients see.

use std::{ops::RangeInclusive, sync::Arc};

use bytes::Bytes;

use super::{BackupHead, RestoreError, Staging, StagingState, UserRules};
use crate::{ChosenLimits, Keyspace, Proposer, Rules, limits::BYTES_MAX};

/// What the settings allow as a limit.
const LIMIT_BYTES: RangeInclusive<u64> = 1 << 20..=BYTES_MAX as u64;

/// A step of a restore. After an error, the restore has ended.
#[derive(Clone, Eq, PartialEq, prost::Message)]
pub struct RestoreStep {
    /// A random number for the whole restore.
    #[prost(fixed64, tag = "1")]
    pub id: u64,
    /// The [size](BackupHead::bytes) of the whole backup.
    #[prost(uint64, tag = "2")]
    pub bytes: u64,
    /// Without one, the restore is cancelled.
    #[prost(oneof = "RestoreAction", tags = "3, 4, 5")]
    pub action: Option<RestoreAction>,
}

/// What a step does.
#[derive(Clone, Eq, PartialEq, prost::Oneof)]
pub enum RestoreAction {
    /// Begins with the limits that the backup names, and ends any other restore.
    #[prost(message, tag = "3")]
    Begin(ChosenLimits),
    /// Adds the next part.
    #[prost(bytes, tag = "4")]
    Add(Bytes),
    /// Replaces keys and limits, and the users if the head has them.
    #[prost(message, tag = "5")]
    Commit(BackupHead),
}

/// The users of the last restore. They are stored with the keys so that one entry changes both; the table of users follows them.
#[derive(Clone, Eq, PartialEq, prost::Message)]
pub struct RestoredUsers {
    /// Identifies that restore.
    #[prost(uint64, tag = "1")]
    pub revision: u64,
    /// The users.
    #[prost(message, required, tag = "2")]
    pub rules: UserRules,
}

/// What the keys know of past restores and of the present one.
#[derive(Clone, Debug, Default)]
pub(crate) struct Restores {
    /// For WATCH, the last one has changed every key at this revision.
    pub(crate) revision: u64,
    pub(crate) users: Option<Arc<RestoredUsers>>,
    pub(crate) staging: Option<Box<Staging>>,
}

impl Restores {
    pub(crate) fn staged_bytes(&self) -> usize {
        self.staging.as_ref().map_or(0, |staging| staging.keys.bytes())
    }

    /// Ends a restore whose node has gone, and returns its keys.
    pub(crate) fn forget(&mut self, is_present: impl Fn(Proposer) -> bool) -> Option<Keyspace> {
        self.staging.take_if(|staging| !is_present(staging.state.proposer)).map(|staging| staging.keys)
    }
}

impl Keyspace {
    /// The users of the last restore that had any.
    pub fn restored_users(&self) -> Option<&RestoredUsers> {
        self.restores.users.as_deref()
    }

    /// The capacity that a step needs.
    fn bytes_with(&self, step: &RestoreStep) -> u64 {
        step.bytes.saturating_add(self.bytes() as u64)
    }

    pub(crate) fn run_step(&mut self, proposer: Proposer, step: &RestoreStep) -> Result<(), RestoreError> {
        let own = self
            .restores
            .staging
            .take_if(|staging| staging.state.id == step.id)
            .ok_or(RestoreError::Replaced);
        let staging = match &step.action {
            None => return Ok(()),
            Some(RestoreAction::Commit(head)) => {
                return own.map(|staging| self.commit(*staging, head.users.clone()));
            }
            Some(RestoreAction::Add(part)) => {
                let mut staging = own?;
                staging.add(part.clone())?;
                staging
            }
            Some(RestoreAction::Begin(limits)) => {
                let sizes = [limits.string_bytes_max, limits.stream_bytes_max];
                let is_valid = |bytes: &Option<u64>| {
                    bytes.map_or(self.rules >= Rules::Fifth, |bytes| LIMIT_BYTES.contains(&bytes))
                };
                if !sizes.iter().all(is_valid) {
                    return Err(RestoreError::Invalid("limit"));
                }
                let limits = limits.known_to(self.rules);
                let state = StagingState { proposer, id: step.id, limits, ..StagingState::default() };
                Box::new(Staging::new(state, self))
            }
        };
        if staging.keys.bytes() as u64 > step.bytes {
            return Err(RestoreError::Invalid("size"));
        }
        let needed = self.bytes_with(step);
        if let Some(capacity) = self.capacity.map(|bytes| bytes as u64).filter(|capacity| *capacity < needed)
        {
            return Err(RestoreError::NoSpace { needed, capacity });
        }
        self.restores.staging = Some(staging);
        Ok(())
    }

    /// Sessions, the time and the numbers of messages stay: they belong to the running cluster.
    fn commit(&mut self, Staging { state, keys }: Staging, users: Option<UserRules>) {
        // The keys keep their revisions, which are the order of their eviction.
        let revision = self.revision.max(state.revision) + 1;
        (self.restores.revision, self.revision) = (revision, revision + 1);
        self.choose(state.limits);
        self.replace_items(keys);
        self.shrink_to_limits();
        if let Some(rules) = users {
            self.restores.users = Some(Arc::new(RestoredUsers { revision, rules }));
        }
    }
}
