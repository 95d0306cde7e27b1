//! Holds the links of a sidecar, and does with them what [`Homing`] decides.

use std::sync::{Arc, Weak};

use carillon_session::{Homing, Placement, Serial, Sight};
use tokio::time::Instant;

use crate::uplink::Uplink;

#[derive(Debug, Default)]
pub(super) struct Uplinks {
    homing: Homing,
    /// The main link, and then the spare one.
    kept: Vec<(Serial, Arc<Uplink>)>,
    /// All links, the newest last. Those that are not kept last only as long as their lanes.
    all: Vec<(Serial, Weak<Uplink>)>,
    made: Serial,
}

impl Uplinks {
    /// Looks at the news of all links.
    pub(super) fn place(&mut self) -> Placement {
        let open: Vec<_> = self.open().collect();
        let sights: Vec<Sight> = open.iter().filter_map(|(serial, link)| link.sight(*serial)).collect();
        let placement = self.homing.place(&sights, Instant::now());
        for (serial, link) in &open {
            if placement.hung.contains(serial) {
                link.give_up();
            }
            link.set_left(placement.left.contains(serial));
        }
        let find = |wanted| open.iter().find(|(serial, _)| Some(*serial) == wanted).cloned();
        self.kept = [placement.main, placement.spare].into_iter().filter_map(find).collect();
        placement
    }

    fn open(&self) -> impl DoubleEndedIterator<Item = (Serial, Arc<Uplink>)> {
        self.all.iter().filter_map(|(serial, link)| Some((*serial, link.upgrade()?)))
    }

    /// The main link, and then the spare one.
    pub(super) fn kept(&self) -> impl Iterator<Item = &Arc<Uplink>> {
        self.kept.iter().map(|(_, link)| link)
    }

    /// A link that works, and is newer than `after`. A client that asks node after node for missed messages therefore never returns to an
    /// earlier one.
    pub(super) fn usable(&mut self, after: Serial) -> Option<(Serial, Arc<Uplink>)> {
        self.place();
        let mut links = self.kept.first().cloned().into_iter().chain(self.open().rev());
        links.find(|(serial, link)| *serial > after && link.is_usable())
    }

    pub(super) fn add(&mut self, link: &Arc<Uplink>) -> Serial {
        self.made += 1;
        self.all.retain(|(_, link)| link.strong_count() > 0);
        self.all.push((self.made, Arc::downgrade(link)));
        self.place();
        self.made
    }

    pub(super) fn close_all(&self) {
        self.open().for_each(|(_, link)| link.close());
    }
}
