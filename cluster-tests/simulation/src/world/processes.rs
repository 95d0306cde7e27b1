//! Starts and stops processes, and tells them of their links and timers.

use std::time::Duration;

use carillon_cluster::{Input, is_removed};
use carillon_mesh::Staying;
use carillon_proto::peer::{JoinRequest, VERSION, reply, request};
use carillon_raft::RaftTimes;

use super::{Happening, NodeEvent, World, calls::Call, host::Process};
use crate::{MILLISECOND, Nanos, SECOND, trace_line};

/// Pause between a new node's attempts to join, and the time in which a stopping node disconnects its clients.
const PAUSE: Nanos = 200 * MILLISECOND;

/// Timeout for joining.
const JOIN_TIME_MAX: Nanos = 5 * SECOND;

impl World {
    /// Starts the process on a host.
    pub(super) fn start(&mut self, host: usize) {
        let of = &mut self.hosts[host];
        if of.is_alive {
            return;
        }
        (of.is_alive, of.is_wanted) = (true, true);
        of.run += 1;
        self.network.set_alive(self.now, host, true, &mut self.net);
        if self.hosts[host].id == 0 && self.host_of.is_empty() {
            self.adopt(host, 1);
            self.raft.initialize(self.now, 1);
        } else if self.hosts[host].id == 0 {
            self.plan(host, self.now + PAUSE, NodeEvent::Join);
        } else {
            let id = self.hosts[host].id;
            self.raft.restart(self.now, id);
            self.begin_process(host);
            self.role_changed(id);
        }
        let (tick, publish) =
            (self.rng.u64(..self.settings.tick), self.rng.u64(..self.settings.publish_every));
        self.plan(host, self.now + tick, NodeEvent::Tick);
        self.plan(host, self.now + publish, NodeEvent::Publish);
    }

    /// Gives a host the identity of a new node.
    fn adopt(&mut self, host: usize, id: u64) {
        self.hosts[host].id = id;
        if self.host_of.insert(id, host).is_none() {
            self.raft.add(self.now, id, host);
        } else {
            self.raft.restart(self.now, id);
        }
        self.raft.set_disk(id, self.hosts[host].disk);
        self.begin_process(host);
        // Only members have links: until now the others had none to this one.
        for peer in (0..self.hosts.len()).filter(|peer| *peer != host) {
            if self.network.link(peer, host).is_some() {
                self.link_changed(peer, host, true);
            }
        }
    }

    fn begin_process(&mut self, host: usize) {
        let id = self.hosts[host].id;
        trace_line!(self.trace, self.now, id, "starts on host {host}");
        let log_end = self.raft.log_len(id).saturating_sub(1);
        let mut process = Process::new(id, host, log_end, &self.settings);
        if let Some(saved) = self.hosts[host].saved.take() {
            process.exchange.restore(id, saved, self.local(host));
        }
        self.hosts[host].process = Some(process);
        self.pass_unserved(host);
        self.update_links(host);
    }

    /// A new node asks a reachable one to join. The leader admits it.
    fn ask_to_join(&mut self, host: usize) {
        let peers = self.linked(host);
        let peer = self.rng.choice(peers).unwrap_or_default();
        let request = request::Kind::Join(JoinRequest { name: host.to_string(), addr: String::new() });
        self.call(host, peer, request, JOIN_TIME_MAX, Call::Join);
    }

    pub(super) fn end_join(&mut self, host: usize, reply: Option<&reply::Kind>) {
        match reply {
            Some(reply::Kind::Join(joined)) => self.adopt(host, joined.node),
            _ => self.plan(host, self.now + PAUSE, NodeEvent::Join),
        }
    }

    /// Asks a process to stop.
    pub(super) fn terminate(&mut self, host: usize, is_final: bool) {
        self.hosts[host].is_wanted = false;
        if let Some(process) = &mut self.hosts[host].process
            && process.leaves_for_good.is_none()
        {
            process.leaves_for_good = Some(is_final);
            self.input(host, Input::Drain);
            self.plan(host, self.now + PAUSE, NodeEvent::Leave(is_final));
        }
    }

    /// Ends a process that has tried to leave the view. If the leader has agreed to a final departure, the cluster must not need its disk.
    pub(super) fn stop(&mut self, host: usize, is_confirmed: bool) {
        let is_final = self.hosts[host].running().leaves_for_good == Some(true);
        let local = self.local(host);
        let staying = self.staying(host);
        self.hosts[host].saved = self.hosts[host].running().exchange.save(&staying, local);
        if self.settings.exchange.recent.bytes_max == 0 {
            // The operator has turned the history off, so a stop loses as much as a crash.
            self.judge.crashed(self.hosts[host].id);
        }
        self.end_process(host);
        if is_final && is_confirmed {
            self.forget_disk(host);
        }
        if self.hosts[host].is_wanted {
            self.queue.push(self.now, (Some(host), Happening::Start));
        }
    }

    /// Kills the process on a host.
    pub(super) fn kill(&mut self, host: usize) {
        if self.hosts[host].is_alive {
            self.judge.crashed(self.hosts[host].id);
            self.end_process(host);
        }
    }

    fn end_process(&mut self, host: usize) {
        let id = self.hosts[host].id;
        trace_line!(self.trace, self.now, id, "dies");
        self.close_clients(host);
        let of = &mut self.hosts[host];
        (of.is_alive, of.process) = (false, None);
        of.run += 1;
        of.pause.clear();
        of.calls.clear();
        if id != 0 {
            self.raft.crash(self.now, id);
        }
        self.network.set_alive(self.now, host, false, &mut self.net);
    }

    /// The histories of the nodes that answer a stopping one, and do not stop themselves.
    fn staying(&self, host: usize) -> Staying {
        let linked = self.linked(host);
        let peers = self.hosts.iter().filter(|peer| linked.contains(&peer.id));
        let running = peers.filter_map(|peer| Some((peer.id, peer.process.as_ref()?)));
        let staying = running.filter(|(_, process)| process.leaves_for_good.is_none());
        staying.map(|(id, process)| (id, process.exchange.answer_history())).collect()
    }

    /// Erases the disk of a dead process.
    pub(super) fn forget_disk(&mut self, host: usize) {
        self.hosts[host].saved = None;
        self.judge.crashed(std::mem::take(&mut self.hosts[host].id));
    }

    /// The nodes with links to a host.
    pub(super) fn linked(&self, host: usize) -> Vec<u64> {
        let peers = (0..self.hosts.len()).filter(|peer| *peer != host);
        let linked = peers.filter(|peer| self.network.link(host, *peer).is_some());
        linked.map(|peer| self.hosts[peer].id).filter(|id| *id != 0).collect()
    }

    /// The nodes whose links a real node would measure as slow or lossy.
    pub(super) fn slow_links(&self, host: usize) -> Vec<u64> {
        let times = RaftTimes {
            heartbeat_ms: self.settings.raft.heartbeat / MILLISECOND,
            election_min_ms: 0,
            election_max_ms: 0,
        };
        let is_slow = |node: &u64| {
            let peer = self.host_of[node];
            let (out, back) = (self.network.path(host, peer), self.network.path(peer, host));
            let round_trip = self.network.round_trip(host, peer) + out.packet_time() + back.packet_time();
            out.loss >= 0.1 || times.is_too_far(Duration::from_nanos(round_trip))
        };
        self.linked(host).into_iter().filter(is_slow).collect()
    }

    pub(super) fn link_changed(&mut self, host: usize, peer: usize, is_up: bool) {
        let (id, peer_id) = (self.hosts[host].id, self.hosts[peer].id);
        trace_line!(self.trace, self.now, id, "link to {peer_id} {}", if is_up { "up" } else { "lost" });
        if self.hosts[host].process.is_none() {
            return;
        }
        if is_up && self.knows_as_removed(peer, id) {
            return self.input(host, Input::Removed);
        }
        if is_up {
            self.note_run(host, peer);
        }
        self.streams_of_link(host, peer_id, is_up);
        self.update_links(host);
    }

    fn update_links(&mut self, host: usize) {
        let (id, linked, process) = (self.hosts[host].id, self.linked(host), self.hosts[host].running());
        process.links = linked.iter().map(|node| (*node, VERSION)).collect();
        process.role.reachable = linked.into_iter().chain([id]).collect();
        process.inbox.push_back(Input::Links);
    }

    /// After a restart, earlier acknowledgements of the node do not count: it has only the log on its disk.
    fn note_run(&mut self, host: usize, peer: usize) {
        let (id, peer_id, run) = (self.hosts[host].id, self.hosts[peer].id, self.hosts[peer].run);
        let (matched, term) = (self.raft.matched(id, peer_id).unwrap_or_default(), self.raft.term(id));
        let Some(process) = &mut self.hosts[host].process else { return };
        if process.runs.insert(peer_id, run) != Some(run) && process.role.is_leader {
            let applied = process.applied.saturating_sub(1);
            process.logs.note_restart(peer_id, term, matched.saturating_sub(1), applied);
        }
    }

    fn knows_as_removed(&self, host: usize, id: u64) -> bool {
        let process = self.hosts[host].process.as_ref();
        process.is_some_and(|process| is_removed(id, &process.state, process.applied.saturating_sub(1)))
    }

    /// A removed node opens its link again, and learns from the answer that it was removed.
    fn close_links_of_removed(&mut self, host: usize) {
        let peers =
            (0..self.hosts.len()).filter(|peer| *peer != host && self.network.link(host, *peer).is_some());
        let removed: Vec<usize> = peers
            .filter(|peer| self.hosts[*peer].id != 0 && self.knows_as_removed(host, self.hosts[*peer].id))
            .collect();
        removed.into_iter().for_each(|peer| self.input(peer, Input::Removed));
    }

    /// Plans an event for a time of the host's clock, unless it is planned earlier.
    pub(super) fn set_timer(&mut self, host: usize, event: NodeEvent, time: Option<Nanos>) {
        let Some(time) = time else { return };
        let at = self.hosts[host].clock.when(time.max(self.local(host) + MILLISECOND), self.now);
        let planned = self.hosts[host].running().timers.entry(event).or_insert(Nanos::MAX);
        if at < *planned {
            *planned = at;
            self.plan(host, at, event);
        }
    }

    /// Whether a timer is due. It is not if an earlier one has replaced it.
    fn take_timer(&mut self, host: usize, event: NodeEvent) -> bool {
        let timers = &mut self.hosts[host].running().timers;
        timers.get(&event).is_some_and(|at| *at <= self.now) && timers.remove(&event).is_some()
    }

    pub(super) fn node_event(&mut self, host: usize, event: NodeEvent) {
        match event {
            NodeEvent::Join => self.ask_to_join(host),
            NodeEvent::Tick => {
                self.plan(host, self.now + self.settings.tick, NodeEvent::Tick);
                self.check_gate(host);
                self.tick(host);
                self.close_links_of_removed(host);
                if self.settings.has_streams && self.rng.u32(..4) == 0 {
                    self.add_entry(host);
                }
            }
            NodeEvent::Publish => {
                let every = self.settings.publish_every / self.hosts[host].load;
                let next = self.rng.u64(..2 * every);
                self.plan(host, self.now + next, NodeEvent::Publish);
                self.publish(host);
            }
            NodeEvent::Wake | NodeEvent::Deadline | NodeEvent::ReleaseAcks | NodeEvent::Advance
                if !self.take_timer(host, event) => {}
            NodeEvent::Wake => self.input(host, Input::Wake),
            NodeEvent::Deadline => self.complete(host),
            NodeEvent::ReleaseAcks => self.acknowledge_all(host),
            NodeEvent::Advance => self.advance(host),
            NodeEvent::Timeout(number) => self.end_call(host, number, None),
            NodeEvent::Leave(is_final) => {
                self.close_clients(host);
                self.input(host, Input::Leave { is_final });
            }
            NodeEvent::Reopen(key) => self.reopen_stream(host, key),
        }
    }
}
