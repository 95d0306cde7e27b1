//! The orders in which keys expire and make room. They follow from the keys alone, so snapshots and readers do without them.

use std::{cmp::Reverse, collections::BTreeSet, sync::Arc};

use crate::{
    WhenFull,
    item::{Handle, Item, Value},
    old::OldOrders,
};

/// A longer session of the Streams adapter goes before all other strings. A few browsers can cause such sessions, by joining rooms.
const LONG_SESSION_BYTES: usize = 32 * 1024;

/// The orders of all keys.
#[derive(Debug)]
pub(crate) struct Orders {
    /// With the database and the key.
    pub(crate) deadlines: BTreeSet<(u64, u8, Arc<[u8]>)>,
    when_full: WhenFull,
    /// The strings that may go: long sessions, and then by their last change.
    strings: BTreeSet<(Reverse<bool>, Handle)>,
    /// The streams that may lose entries: by the size of the entries before the newest one, and then by the size of that.
    streams: BTreeSet<(Reverse<(usize, usize)>, Handle)>,
    /// Until the fifth rules.
    pub(crate) old: Option<OldOrders>,
}

impl Orders {
    pub(crate) fn new<'a>(
        when_full: WhenFull,
        old: Option<OldOrders>,
        items: impl Iterator<Item = &'a Item>,
    ) -> Self {
        let (deadlines, strings, streams) = Default::default();
        let mut orders = Self { deadlines, when_full, strings, streams, old };
        items.for_each(|item| orders.change(item, true));
        orders
    }

    /// Adds an item, or removes one that is as it was when it was added.
    pub(crate) fn change(&mut self, item: &Item, adds: bool) {
        fn change<T: Ord>(order: &mut BTreeSet<T>, place: T, adds: bool) {
            _ = if adds { order.insert(place) } else { order.remove(&place) };
        }
        if let Some(deadline) = item.deadline {
            change(&mut self.deadlines, (deadline, item.database, Arc::clone(&item.key)), adds);
        }
        match (&mut self.old, &item.value) {
            (Some(old), _) if adds => old.add(item),
            (Some(old), _) => old.remove(item),
            (None, Value::Text(text)) => {
                let is_session = item.is_adapter_session();
                let may_go = match self.when_full {
                    WhenFull::Refuse => is_session,
                    WhenFull::Evict => true,
                    WhenFull::EvictExpiring => item.deadline.is_some(),
                };
                if may_go {
                    let is_long = is_session && text.len() > LONG_SESSION_BYTES;
                    change(&mut self.strings, (Reverse(is_long), item.handle()), adds);
                }
            }
            (None, Value::Stream(stream)) if stream.trimmed_bytes() > 0 => {
                let sizes = (stream.history_bytes(), stream.bytes());
                change(&mut self.streams, (Reverse(sizes), item.handle()), adds);
            }
            (None, Value::Stream(_)) => {}
        }
    }

    pub(crate) fn next_string(&self) -> Option<Handle> {
        self.strings.first().map(|(_, string)| *string)
    }

    /// The stream that loses the next entry, and for how many bytes it stays the next one at least. A stream that has changed after `revision`
    /// keeps its newest entry.
    pub(crate) fn next_stream(&self, revision: u64) -> Option<(Handle, usize)> {
        let streams = self.streams.iter().map(|(Reverse((history, _)), stream)| (*stream, *history));
        let mut streams = streams.filter(|(stream, history)| *history > 0 || stream.revision <= revision);
        let (first, history) = streams.next()?;
        Some((first, history - streams.next().map_or(0, |(_, history)| history)))
    }
}
