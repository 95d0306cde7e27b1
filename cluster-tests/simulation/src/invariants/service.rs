//! A node that the faults spare never disconnects its clients, and its publishers get replies.

use std::collections::BTreeMap;

use crate::{
    Nanos, SECOND,
    world::{SPARED_SINCE, WorldSettings},
};

#[derive(Debug)]
pub(super) struct Service {
    bound: Nanos,
    /// The spared hosts, each with the time of its last reply.
    spared: BTreeMap<usize, Nanos>,
}

impl Service {
    pub(super) fn new(settings: &WorldSettings) -> Self {
        let times = settings.times;
        let spared =
            (0..settings.hosts).filter(|host| settings.is_spared(*host)).map(|host| (host, SPARED_SINCE));
        // While nothing can be committed, a full backlog waits this long for a dead peer. `waits.rs` has the limit for other times.
        Self { bound: 2 * times.eviction + times.lease, spared: spared.collect() }
    }

    pub(super) fn closed(&self, at: Nanos, host: usize) -> Result<(), String> {
        if at < SPARED_SINCE || !self.spared.contains_key(&host) {
            return Ok(());
        }
        Err(format!("host {host} has no fault of its own, and has disconnected its clients"))
    }

    pub(super) fn answered(&mut self, at: Nanos, host: usize) {
        self.spared.entry(host).and_modify(|last| *last = at.max(*last));
    }

    pub(super) fn look(&self, at: Nanos) -> Result<(), String> {
        let silent = self.spared.iter().find(|(_, last)| at > **last + self.bound);
        silent.map_or(Ok(()), |(host, last)| {
            Err(format!("the publishers of host {host} have had no reply for {} s", (at - last) / SECOND))
        })
    }
}
