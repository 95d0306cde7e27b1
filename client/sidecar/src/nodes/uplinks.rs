//! Chooses the link for a new lane.
//!
//! All clients use one link while it works. A second one is made if the node is full, or lacks the messages that a client has missed.

use std::sync::{Arc, Weak};

use crate::uplink::Uplink;

/// Links are numbered from 1, in the order in which they were made.
pub(crate) type Serial = u64;

#[derive(Debug, Default)]
pub(super) struct Uplinks {
    main: Option<(Serial, Arc<Uplink>)>,
    /// All links, the newest last. Those beside the main one last only as long as their lanes.
    all: Vec<(Serial, Weak<Uplink>)>,
    made: Serial,
}

impl Uplinks {
    /// A link that works, and is newer than `after`. A client that asks node after node therefore never returns to an earlier one.
    pub(super) fn usable(&mut self, after: Serial) -> Option<(Serial, Arc<Uplink>)> {
        let is_wanted = |after, (serial, link): &(Serial, Arc<Uplink>)| *serial > after && link.is_usable();
        let newest = |after| {
            let all = self.all.iter().rev().filter_map(|(serial, link)| Some((*serial, link.upgrade()?)));
            all.into_iter().find(|found| is_wanted(after, found))
        };
        if !self.main.as_ref().is_some_and(|main| is_wanted(0, main)) {
            // A silent link stays until another one works, because its node may only be stalled.
            self.main = Some(newest(0)?);
        }
        self.main.clone().filter(|(serial, _)| *serial > after).or_else(|| newest(after))
    }

    pub(super) fn add(&mut self, link: &Arc<Uplink>) -> Serial {
        self.made += 1;
        self.all.retain(|(_, link)| link.strong_count() > 0);
        self.all.push((self.made, Arc::downgrade(link)));
        self.usable(0);
        self.made
    }

    pub(super) fn close_all(&self) {
        self.all.iter().filter_map(|(_, link)| link.upgrade()).for_each(|link| link.close());
    }
}
