//! What a member reports about its links to the other members of the view. Pure.

use std::collections::BTreeMap;

use carillon_mesh::{Nanos, NodeIncarnation, View};

use super::Facts;

/// A link that was missing or slow counts as poor for this many eviction times. The lag that it has caused ends earlier.
const UNSTEADY: u64 = 3;

#[derive(Clone, Copy, Debug, Default)]
struct Record {
    missing_since: Option<Nanos>,
    last_poor: Option<Nanos>,
}

/// The links of a member. A link has a clean record when either end has entered the view again.
#[derive(Debug, Default)]
pub(super) struct LinkWatch {
    /// The member's own incarnation in the view.
    own: Option<u64>,
    records: BTreeMap<NodeIncarnation, Record>,
}

impl LinkWatch {
    /// Called when the view or the links of node `me` change, and before each report.
    pub(super) fn note(&mut self, me: u64, view: &View, facts: &Facts<'_>) {
        let own = view.members.get(&me).copied();
        self.records.retain(|(node, incarnation), _| own == self.own && view.has(*node, *incarnation));
        self.own = own;
        for (&node, &incarnation) in view.members.iter().filter(|(node, _)| **node != me) {
            let record = self.records.entry((node, incarnation)).or_default();
            let is_missing = !facts.links.contains_key(&node);
            record.missing_since = is_missing.then(|| record.missing_since.unwrap_or(facts.now));
            if is_missing || facts.slow_links.contains(&node) {
                record.last_poor = Some(facts.now);
            }
        }
    }

    /// The members without a link for the eviction time.
    pub(super) fn unlinked(&self, eviction: Nanos, now: Nanos) -> Vec<u64> {
        self.nodes(|record| record.missing_since.is_some_and(|since| now >= since + eviction))
    }

    /// The members whose link was lately missing or slow.
    pub(super) fn poor(&self, eviction: Nanos, now: Nanos) -> Vec<u64> {
        self.nodes(|record| record.last_poor.is_some_and(|last| now < last + UNSTEADY * eviction))
    }

    fn nodes(&self, is_wanted: impl Fn(&Record) -> bool) -> Vec<u64> {
        self.records.iter().filter(|(_, record)| is_wanted(record)).map(|((node, _), _)| *node).collect()
    }
}
