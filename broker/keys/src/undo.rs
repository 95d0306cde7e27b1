//! Undoes a proposal that has met a limit. No estimate can tell beforehand what a script or a transaction will read or add.

use std::sync::Arc;

use crate::{KeyError, item::Item, keyspace::Items};

/// How to undo one change of the keys.
#[derive(Debug)]
pub(crate) enum Step {
    /// Removes the key with this database and name.
    Remove(u8, Arc<[u8]>),
    /// Gives a key this value and deadline.
    Put(Arc<Item>),
    /// Replaces all keys.
    PutAll(Box<Items>),
}

/// What the present proposal has changed. It records nothing before [`begin`](Self::begin).
#[derive(Debug, Default)]
pub(crate) struct Undo {
    /// The revision of the keys before the proposal.
    revision: Option<u64>,
    steps: Vec<Step>,
    /// The first limit that the proposal has met.
    cause: Option<KeyError>,
}

impl Undo {
    pub(crate) fn begin(&mut self, revision: u64) {
        self.revision = Some(revision);
    }

    /// Returns the steps, the last one first, and the reason to take them if there is one.
    pub(crate) fn end(&mut self) -> (impl Iterator<Item = Step> + use<>, Option<KeyError>) {
        let Self { steps, cause, .. } = std::mem::take(self);
        (steps.into_iter().rev(), cause)
    }

    pub(crate) fn record(&mut self, step: impl FnOnce() -> Step) {
        if self.revision.is_some() {
            self.steps.push(step());
        }
    }

    /// Records an item before it changes or goes, unless the proposal has written it. Each record of a stream costs a copy of a block.
    pub(crate) fn keep(&mut self, item: &Arc<Item>) {
        if self.revision.is_some_and(|before| item.revision <= before) {
            self.steps.push(Step::Put(Arc::clone(item)));
        }
    }

    /// The proposal has met a limit, and must be undone. Returns the error.
    pub(crate) fn demand(&mut self, limit: KeyError) -> KeyError {
        if self.revision.is_some() {
            self.cause.get_or_insert_with(|| limit.clone());
        }
        limit
    }

    /// Whether the proposal will be undone, so that its further requests need not run.
    pub(crate) fn is_due(&self) -> bool {
        self.cause.is_some()
    }
}
