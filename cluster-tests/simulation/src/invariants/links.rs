//! Two serving nodes can reach each other, with or without traffic, or one of them disconnects its clients in
//! time, if the cluster can commit its eviction.

use crate::{Nanos, SECOND, world::WorldSettings};

#[derive(Debug)]
pub(super) struct Links {
    hosts: usize,
    bound: Nanos,
    /// For each pair, since when both have served without a link between them.
    since: Vec<Option<Nanos>>,
}

impl Links {
    pub(super) fn new(settings: &WorldSettings) -> Self {
        let times = settings.times;
        // The leader learns of it after the eviction time, and other members may have to leave first.
        let bound = 3 * times.eviction + times.lease + 2 * SECOND;
        Self { hosts: settings.hosts, bound, since: vec![None; settings.hosts * settings.hosts] }
    }

    pub(super) fn closed(&mut self, host: usize) {
        for other in 0..self.hosts {
            self.since[host * self.hosts + other] = None;
            self.since[other * self.hosts + host] = None;
        }
    }

    pub(super) fn seen(
        &mut self,
        at: Nanos,
        (one, other): (usize, usize),
        is_linked: bool,
    ) -> Result<(), String> {
        let since = &mut self.since[one * self.hosts + other];
        if is_linked {
            *since = None;
            return Ok(());
        }
        let began = *since.get_or_insert(at);
        if at - began <= self.bound {
            return Ok(());
        }
        Err(format!(
            "hosts {one} and {other} have both served for {} s without a link",
            (at - began) / SECOND
        ))
    }
}
