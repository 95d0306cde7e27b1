//! The names that a client has asked for while it had no node. Its replay begins earlier, and must not bring their earlier messages.

use std::collections::HashMap;

use carillon_hub::SubscriptionKind;

/// When the client has asked for each of these names, on the clock of the history.
#[derive(Debug, Default)]
pub(crate) struct Joins([HashMap<Box<[u8]>, u64>; SubscriptionKind::ALL.len()]);

impl Joins {
    pub(crate) fn add(&mut self, kind: SubscriptionKind, name: &[u8], time_ns: u64) {
        self.0[kind as usize].insert(name.into(), time_ns);
    }

    /// Whether the client had asked for a name when a message arrived.
    pub(crate) fn is_due(&self, kind: SubscriptionKind, name: &[u8], arrived_ns: u64) -> bool {
        self.0[kind as usize].get(name).is_none_or(|joined| *joined <= arrived_ns)
    }
}
