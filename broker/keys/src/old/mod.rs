//! How the rules before the fifth keep their limits: they evict by default, and answer OK for a value that they leave out. Only the logs of
//! earlier releases need this, and a cluster until all its nodes are upgraded.

mod eviction;
mod first_eviction;
mod lengths;
mod refusal;
mod stream_order;
mod string_order;

use self::{stream_order::StreamOrder, string_order::StringOrder};
use crate::{
    KeyLimits,
    item::{Item, Value},
};

/// The orders in which these rules evict.
#[derive(Debug)]
pub(crate) struct OldOrders {
    strings: StringOrder,
    streams: StreamOrder,
}

impl OldOrders {
    pub(crate) fn new(limits: KeyLimits) -> Self {
        Self {
            strings: StringOrder::new(limits.string_bytes_max),
            streams: StreamOrder::new(limits.stream_bytes_max),
        }
    }

    pub(crate) fn add(&mut self, item: &Item) {
        match &item.value {
            Value::Text(_) => self.strings.add(item),
            Value::Stream(stream) => self.streams.add(stream, item),
        }
    }

    pub(crate) fn remove(&mut self, item: &Item) {
        match &item.value {
            Value::Text(_) => self.strings.remove(item),
            Value::Stream(stream) => self.streams.remove(stream, item),
        }
    }
}
