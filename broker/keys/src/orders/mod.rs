//! The orders in which keys expire and are evicted. They follow from the keys alone, so snapshots and readers do without them.

pub(crate) mod lengths;
mod streams;
mod strings;

use std::{collections::BTreeSet, sync::Arc};

use self::{streams::StreamOrder, strings::StringOrder};
use crate::{
    KeyLimits,
    item::{Item, Value},
};

/// The orders of all keys.
#[derive(Debug)]
pub(crate) struct Orders {
    /// With the database and the key.
    pub(crate) deadlines: BTreeSet<(u64, u8, Arc<[u8]>)>,
    pub(crate) strings: StringOrder,
    pub(crate) streams: StreamOrder,
}

impl Orders {
    pub(crate) fn new<'a>(limits: KeyLimits, items: impl Iterator<Item = &'a Item>) -> Self {
        let mut orders = Self {
            deadlines: BTreeSet::new(),
            strings: StringOrder::new(limits.string_bytes_max),
            streams: StreamOrder::new(limits.stream_bytes_max),
        };
        items.for_each(|item| orders.add(item));
        orders
    }

    pub(crate) fn add(&mut self, item: &Item) {
        if let Some(deadline) = item.deadline {
            self.deadlines.insert((deadline, item.database, Arc::clone(&item.key)));
        }
        match &item.value {
            Value::Text(_) => self.strings.add(item),
            Value::Stream(stream) => self.streams.add(stream, item),
        }
    }

    /// The item must be as it was when it was added.
    pub(crate) fn remove(&mut self, item: &Item) {
        if let Some(deadline) = item.deadline {
            self.deadlines.remove(&(deadline, item.database, Arc::clone(&item.key)));
        }
        match &item.value {
            Value::Text(_) => self.strings.remove(item),
            Value::Stream(stream) => self.streams.remove(stream, item),
        }
    }
}
