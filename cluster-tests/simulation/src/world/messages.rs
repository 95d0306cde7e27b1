//! Publishers and subscribers around the broker's [`Exchange`](carillon_mesh::Exchange), and what the judge learns about them.

use bytes::Bytes;
use carillon_cluster::Input;
use carillon_mesh::{
    Ask, CompletionStep, Holdings, Installed, LossReason, NodeIncarnation, PlaneEvent, PublishOptions, View,
    Voters, epoch_of,
};
use carillon_proto::{message::Message, peer::reply};

use super::{NodeEvent, World, calls::Call};
use crate::{MILLISECOND, Nanos, SECOND, trace_line};

/// The content of all simulated messages. Only its length matters.
static CONTENT: [u8; 4096] = [0; 4096];

/// What a node counts for a stored message besides its frame.
const ENTRY_BYTES: usize = 64;

/// Timeout for an answer about a departed node.
const ANSWER_TIME_MAX: Nanos = SECOND;

impl World {
    /// Ends the previous incarnation.
    pub(super) fn begin_exchange(&mut self, host: usize, incarnation: u64) {
        self.hosts[host].full_since = None;
        let (id, local, process) = (self.hosts[host].id, self.local(host), self.hosts[host].running());
        process.targets.clear();
        process.sources.clear();
        (process.holdings, process.begun) = (Holdings::default(), self.now);
        let installed = process.exchange.begin(id, incarnation, local);
        self.change_streams(host, installed);
    }

    pub(super) fn install(&mut self, host: usize, view: View, voters: Voters) {
        self.judge.installed(self.now, &view, &voters);
        let (local, process) = (self.local(host), self.hosts[host].running());
        if voters.index() != process.exchange.voters().index() {
            process.voters_since = self.now;
        }
        let installed = process.exchange.install(view, voters, local);
        self.change_streams(host, installed);
    }

    fn change_streams(&mut self, host: usize, Installed { left, to_open, .. }: Installed) {
        let process = self.hosts[host].running();
        for key in &left {
            process.targets.remove(key);
            process.sources.remove(key);
        }
        to_open.into_iter().for_each(|key| self.open_stream(host, key));
        self.accept_streams(host);
        self.answer_queries(host);
        self.advance(host);
        self.complete(host);
        self.tell_progress(host);
        self.tell_position(host);
    }

    pub(super) fn tell_progress(&mut self, host: usize) {
        let process = self.hosts[host].running();
        process.inbox.push_back(Input::Progress(process.exchange.progress()));
    }

    /// A client of this node publishes.
    pub(super) fn publish(&mut self, host: usize) {
        if self.settings.has_counter {
            return self.use_counter(host);
        }
        let local = self.local(host);
        let size = if self.rng.u32(..8) == 0 { self.rng.usize(..4096) } else { 64 };
        let is_quiet = self.hosts[host].is_quiet;
        let Some(process) = &mut self.hosts[host].process else { return };
        if is_quiet || !process.is_open || local >= process.lease_until {
            return;
        }
        if process.exchange.outbound().is_full() {
            // Publishers wait until there is room. For a slow peer, they wait for the grace period at most.
            let since = *self.hosts[host].full_since.get_or_insert(self.now);
            return self.check_wait(host, since);
        }
        self.hosts[host].full_since = None;
        let Some(process) = &mut self.hosts[host].process else { return };
        let message = Message::new(b"", &CONTENT[..size]);
        let options = PublishOptions { is_patient: size == 64, ..PublishOptions::default() };
        let Some(number) = process.exchange.send(message, options, self.now, local) else { return };
        self.published(host, number);
    }

    /// The exchange has given a message of this node its number.
    pub(super) fn published(&mut self, host: usize, number: u64) {
        let exchange = &self.hosts[host].running().exchange;
        let (origin, bytes) = (exchange.me(), exchange.outbound().frame(number).map_or(0, Bytes::len));
        // The message of a script is also stored for the log.
        let copies = if self.settings.has_counter { 2 } else { 1 };
        self.judge.published(self.now, origin, number, copies * (bytes + ENTRY_BYTES));
        self.deliver(host, origin, number);
        self.acknowledge_all(host);
        self.send_messages(host);
        self.complete(host);
    }

    /// The subscribers of a node get a message.
    pub(super) fn deliver(&mut self, host: usize, origin: NodeIncarnation, number: u64) {
        self.trace.mix(number ^ origin.0 << 40 ^ (host as u64) << 56);
        self.check_lease(host);
        self.judge.delivered(self.now, host, origin, number);
        self.deliver_to_clients(host, origin, number);
    }

    /// Reports complete publishes.
    pub(super) fn complete(&mut self, host: usize) {
        let (local, now) = (self.local(host), self.now);
        let Some(process) = &mut self.hosts[host].process else { return };
        let mut completions = Vec::new();
        process.exchange.complete(local, &mut completions);
        if process.exchange.has_urgent_events(local) {
            process.inbox.extend(process.exchange.events(local).map(Input::Plane));
        }
        // Waiting publishers continue, also between two attempts of this simulated one.
        if process.exchange.outbound().has_room() {
            self.hosts[host].full_since = None;
        }
        let Some(process) = &mut self.hosts[host].process else { return };
        let (origin, may_act) = (process.exchange.me(), local < process.lease_until && process.is_open);
        let given_up: Vec<NodeIncarnation> =
            process.exchange.given_up().filter(|key| process.targets.contains_key(key)).collect();
        for key in given_up {
            process.targets.remove(&key);
            let node = origin.0;
            trace_line!(self.trace, now, node, "gives up {key:?}");
        }
        let deadline = process.exchange.outbound().deadline();
        self.set_timer(host, NodeEvent::Deadline, deadline);
        if completions.is_empty() || !may_act {
            return;
        }
        self.check_lease(host);
        let Some(process) = &self.hosts[host].process else { return };
        let last = process.exchange.outbound().first_unanswered() - 1;
        let first = last + 1 - completions.len() as u64;
        for (number, answered) in (first..).zip(completions) {
            self.judge.answered(now, host, origin, number);
            self.check_wait(host, answered.ticket);
        }
    }

    /// Clients get a message. Their node must have a valid lease, because the others may have continued
    /// without it.
    fn check_lease(&mut self, host: usize) {
        let (id, local) = (self.hosts[host].id, self.local(host));
        let Some(process) = &self.hosts[host].process else { return };
        if process.is_open && local >= process.lease_until {
            self.judge.acted_without_lease(self.now, id, local - process.lease_until);
        }
    }

    /// A publish must not wait for a slow or dead peer for too long.
    fn check_wait(&mut self, host: usize, sent: Nanos) {
        let waited = self.now - sent;
        if waited <= self.settings.exchange.grace + 20 * MILLISECOND + 4 * self.settings.delay {
            return;
        }
        let is_healthy = |of: usize| {
            let host = &self.hosts[of];
            // The node itself, and long enough after earlier faults.
            host.faults == 0 && host.is_alive && host.healthy_since + 20 * SECOND < sent
        };
        let Some(process) = &self.hosts[host].process else { return };
        let (view, voters) = (process.exchange.view(), process.exchange.voters());
        let is_there = |node: u64| {
            view.members.contains_key(&node)
                && self.host_of.get(&node).is_some_and(|of| {
                    let peer = self.hosts[*of].process.as_ref();
                    is_healthy(*of)
                        && peer.is_some_and(|peer| {
                            peer.is_open && peer.open_since < sent && peer.exchange.view() == view
                        })
                })
        };
        let are_same_voters = process.voters_since + SECOND < sent;
        if is_healthy(host) && are_same_voters && voters.have_majority(is_there) {
            let node = self.hosts[host].id;
            self.judge.waited(self.now, node, waited);
        }
    }

    /// Performs regular tasks.
    pub(super) fn tick(&mut self, host: usize) {
        let (local, slow_links) = (self.local(host), self.slow_links(host));
        let Some(process) = &mut self.hosts[host].process else { return };
        process.exchange.tick(local);
        (process.holdings, process.slow_links) = (process.exchange.holdings(local), slow_links);
        process.inbox.extend(process.exchange.events(local).map(Input::Plane));
        self.complete(host);
        self.tell_position(host);
    }

    /// Asks about departed nodes.
    pub(super) fn advance(&mut self, host: usize) {
        let (local, now) = (self.local(host), self.now);
        for step in self.hosts[host].running().exchange.advance(local) {
            let process = self.hosts[host].running();
            let me = process.exchange.me();
            match step {
                CompletionStep::Ask(ask) => {
                    self.call(host, ask.to, ask.request(), ANSWER_TIME_MAX, Call::Departed(ask));
                }
                CompletionStep::Complete(key, taken) => {
                    let last = process.exchange.holds(key).last;
                    trace_line!(
                        self.trace,
                        now,
                        me.0,
                        "completed {key:?} up to {last:?}, {taken} from other nodes"
                    );
                    self.judge.completed(now, (me, self.hosts[host].running().exchange.view()), key, last);
                    self.tell_position(host);
                }
                CompletionStep::Lost(key @ (node, _), reason) => {
                    // Rings are large enough for what any node may lack, except one without clients whose fence is blocked.
                    let must_get_all = process.is_open || !process.is_blocked;
                    if reason == LossReason::Forgotten
                        && must_get_all
                        && !self.has_restarted_witness(host, key)
                    {
                        self.judge.protocol(
                            now,
                            format!("a message of node {node} was dropped before host {host} had it"),
                        );
                    }
                    self.input(host, Input::Plane(PlaneEvent::Hole { by: me.1, node, reason }));
                }
            }
        }
        let next = self.hosts[host].running().exchange.next_ask(local);
        self.set_timer(host, NodeEvent::Advance, next);
    }

    /// Whether a member of a node's view has restarted or was fenced, and so has lost messages of a departed one that the node lacks.
    fn has_restarted_witness(&self, host: usize, departed: NodeIncarnation) -> bool {
        let process = |host: usize| self.hosts[host].process.as_ref();
        let Some(own) = process(host).map(|process| &process.exchange) else { return false };
        let lacked_since = own.holds(departed).last.and_then(|last| self.judge.sent_at(departed, last + 1));
        own.view().members.iter().any(|(node, incarnation)| {
            process(self.host_of[node]).is_some_and(|other| {
                let has_nothing =
                    other.exchange.me().1 != *incarnation && other.exchange.holds(departed).last.is_none();
                has_nothing || lacked_since.is_some_and(|since| since < other.begun)
            })
        })
    }

    /// Answers the questions about messages whose view is installed.
    pub(super) fn answer_queries(&mut self, host: usize) {
        let process = self.hosts[host].running();
        let due =
            process.queries.extract_if(.., |(_, query)| epoch_of(query) <= process.exchange.view().epoch);
        for (asker, reply) in
            due.map(|(asker, query)| (asker, process.exchange.answer(&query))).collect::<Vec<_>>()
        {
            self.reply(host, asker, reply);
        }
    }

    /// Processes the reply about a departed node, or its absence.
    pub(super) fn take_missing(&mut self, host: usize, ask: &Ask, reply: Option<reply::Kind>) {
        let (local, process, mut numbers) = (self.local(host), self.hosts[host].running(), Vec::new());
        process.exchange.take_reply(ask, reply, local < process.lease_until, local, |number, _, label| {
            numbers.push((number, label));
        });
        for (number, label) in numbers {
            self.deliver(host, ask.about, number);
            self.hear(host, label);
        }
        self.advance(host);
    }
}
