//! Resuming clients, which continue at another node.

use std::collections::BTreeMap;

use carillon_mesh::{NodeIncarnation, origin};
use carillon_proto::position::{Cursor, Gap, Origin, Position, Recent, Stamp};

use super::{NodeEvent, World};
use crate::invariants::ReportedGap;

/// A client that is subscribed to everything, with the state of `docs/RESUME.md`.
#[derive(Debug)]
pub(super) struct Client {
    number: usize,
    host: Option<usize>,
    /// The position from which it still needs recent messages.
    replays: Option<Cursor>,
    epoch: u64,
    next: BTreeMap<Origin, u64>,
    is_new: bool,
}

impl Client {
    pub(super) fn new(number: usize) -> Self {
        Self { number, host: None, replays: None, epoch: 0, next: BTreeMap::new(), is_new: true }
    }

    fn cursor(&self) -> Cursor {
        let next = self.next.iter().map(|(origin, last)| (*origin, last + 1));
        Cursor { epoch: self.epoch, next: next.collect(), has_begun: false }
    }
}

impl World {
    /// Disconnects all clients of a node.
    pub(super) fn close_clients(&mut self, host: usize) {
        if let Some(process) = &mut self.hosts[host].process {
            process.is_open = false;
        }
        self.judge.closed(self.now, host);
        for client in &mut self.clients {
            if client.host == Some(host) {
                (client.host, client.replays) = (None, None);
            }
        }
    }

    pub(super) fn has_resuming_clients(&self, host: usize) -> bool {
        self.settings.has_sessions || self.clients.iter().any(|client| client.host == Some(host))
    }

    /// The shards check the lease themselves, with or without output.
    pub(super) fn check_gate(&mut self, host: usize) {
        let (local, process) = (self.local(host), self.hosts[host].process.as_ref());
        if process.is_some_and(|process| process.is_open && local >= process.lease_until) {
            self.close_clients(host);
        }
    }

    /// Moves the clients of these hosts to others at once.
    pub(super) fn leave_clients(&mut self, hosts: &[usize]) {
        for client in &mut self.clients {
            if client.host.is_some_and(|host| hosts.contains(&host)) {
                (client.host, client.replays) = (None, None);
            }
        }
        self.move_clients();
    }

    /// Connects clients without a node, and moves some others at random.
    pub(super) fn move_clients(&mut self) {
        let open: Vec<usize> = (0..self.hosts.len())
            .filter(|host| self.hosts[*host].process.as_ref().is_some_and(|process| process.is_open))
            .filter(|host| self.hosts[*host].pause.since().is_none())
            .collect();
        for index in 0..self.clients.len() {
            if self.clients[index].host.is_some() && self.rng.u32(..20) == 0 {
                (self.clients[index].host, self.clients[index].replays) = (None, None);
            }
            if self.clients[index].host.is_none() && !open.is_empty() {
                let host = open[self.rng.usize(..open.len())];
                self.attach(index, host);
            }
        }
    }

    fn attach(&mut self, index: usize, host: usize) {
        let local = self.local(host);
        let Some(process) = &self.hosts[host].process else { return };
        if local >= process.lease_until {
            return;
        }
        if std::mem::take(&mut self.clients[index].is_new) {
            let position = process.exchange.position();
            let client = &mut self.clients[index];
            client.host = Some(host);
            client.epoch = position.epoch;
            client.next = position.seen.iter().map(|stamp| (stamp.origin, stamp.number)).collect();
            self.judge.client_began(client.number, &position);
            return;
        }
        let cursor = self.clients[index].cursor();
        (self.clients[index].host, self.clients[index].replays) = (Some(host), Some(cursor));
        self.replay(index);
    }

    /// Sends recent messages to a client, as far as available.
    fn replay(&mut self, index: usize) {
        let Some(host) = self.clients[index].host else { return };
        let Some(mut cursor) = self.clients[index].replays.take() else { return };
        loop {
            let Recent { gaps, frames, end, is_early, .. } = self.recent(host, &mut cursor);
            if is_early {
                self.clients[index].replays = Some(cursor);
                return;
            }
            for gap in gaps {
                self.gap(index, &gap);
            }
            for recent in frames {
                self.give(index, recent.stamp);
            }
            if let Some(position) = end {
                return self.take_position(index, &position);
            }
        }
    }

    /// The next step of a replay.
    pub(super) fn recent(&mut self, host: usize, cursor: &mut Cursor) -> Recent {
        let (by, epoch, local) = (self.hosts[host].id, cursor.epoch, self.local(host));
        let exchange = &mut self.hosts[host].running().exchange;
        // The data plane knows of its node's own clients before each tick, without the leader.
        exchange.keep_recent(local);
        let recent = exchange.recent(cursor, local);
        if recent.is_early {
            self.set_timer(host, NodeEvent::Advance, Some(local));
        }
        for &gap in &recent.gaps {
            self.judge.reported_gap(self.now, ReportedGap { by, gap, epoch });
        }
        recent
    }

    pub(super) fn deliver_to_clients(&mut self, host: usize, key: NodeIncarnation, number: u64) {
        for index in 0..self.clients.len() {
            if self.clients[index].host == Some(host) && self.clients[index].replays.is_none() {
                self.give(index, Stamp { origin: origin(key), number });
            }
        }
    }

    fn give(&mut self, index: usize, stamp: Stamp) {
        let client = &mut self.clients[index];
        let last = client.next.entry(stamp.origin).or_default();
        if stamp.number <= *last {
            // A duplicate from another node.
            return;
        }
        *last = stamp.number;
        self.judge.client_got(self.now, client.number, stamp);
    }

    fn gap(&mut self, index: usize, gap: &Gap) {
        let client = &mut self.clients[index];
        if let Some(last) = gap.last {
            let entry = client.next.entry(gap.origin).or_default();
            *entry = last.max(*entry);
        }
        self.judge.client_told_gap(client.number, gap);
    }

    fn take_position(&mut self, index: usize, position: &Position) {
        let client = &mut self.clients[index];
        client.epoch = position.epoch;
        let known = std::mem::take(&mut client.next);
        for stamp in &position.seen {
            let last = known.get(&stamp.origin).copied().unwrap_or_default().max(stamp.number);
            client.next.insert(stamp.origin, last);
        }
        self.judge.client_told_position(self.now, client.number, position);
    }

    /// Sends a node's position to its clients, and continues waiting replays.
    pub(super) fn tell_position(&mut self, host: usize) {
        let Some(process) = &self.hosts[host].process else { return };
        if !process.exchange.is_in() || !self.clients.iter().any(|client| client.host == Some(host)) {
            return;
        }
        let position = process.exchange.position();
        for index in 0..self.clients.len() {
            if self.clients[index].host != Some(host) {
                continue;
            }
            if self.clients[index].replays.is_some() {
                self.replay(index);
            } else {
                self.take_position(index, &position);
            }
        }
    }
}
