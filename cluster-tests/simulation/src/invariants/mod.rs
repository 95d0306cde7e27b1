//! The invariants, one in each file. The judge sees all events, but no decisions of the nodes.

mod bounds;
mod completion;
mod delivery;
mod disks;
mod entries;
mod fencing;
mod flapping;
mod gaps;
mod home;
mod keeping_up;
mod leases;
mod links;
mod positions;
mod recovery;
mod service;
mod voters;
mod waits;

use std::fmt;

use carillon_mesh::{NodeIncarnation, View, Voters};
use carillon_proto::position::{Gap, Origin, Position, Stamp};

use crate::{
    Nanos,
    trace::Moment,
    world::{Entry, FaultKind, WorldSettings},
};
use completion::Completions;
use delivery::Deliveries;
use disks::OlderDisks;
use entries::Entries;
pub(crate) use entries::LATE;
use flapping::Fences;
use gaps::Gaps;
pub(crate) use gaps::ReportedGap;
use home::Home;
pub(crate) use home::SIDECARS;
use keeping_up::KeepingUp;
use leases::Leases;
use links::Links;
use positions::Positions;
use recovery::Recovery;
use service::Service;

/// A violated invariant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// The invariant.
    pub invariant: &'static str,
    /// The time.
    pub at: Nanos,
    /// The description.
    pub what: String,
}

impl fmt::Display for Violation {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{} at {}: {}", self.invariant, Moment(self.at), self.what)
    }
}

/// Statistics of a run.
#[derive(Clone, Copy, Debug, Default)]
pub struct Tally {
    /// Started faults.
    pub faults: u64,
    /// Messages published.
    pub published: u64,
    /// Messages with a reply.
    pub answered: u64,
    /// Messages delivered to the subscribers of nodes, and to resuming clients.
    pub delivered: u64,
    /// Completed messages of departed nodes.
    pub completions: u64,
    /// Entries of the stream with a reply.
    pub entries: u64,
    /// Messages of scripts delivered to the subscribers of nodes.
    pub from_scripts: u64,
    /// Replies and messages that applications have got from the sidecar.
    pub through_sidecar: u64,
    /// Counts that have found their subscriber.
    pub counts: u64,
    /// Gaps that nodes have reported to resuming clients.
    pub gaps: u64,
    /// Times that a sidecar has changed its node.
    pub moves: u64,
}

/// Checks all invariants. Stops with the first violation.
#[derive(Debug)]
pub struct Judge {
    violation: Option<Violation>,
    /// After an older disk was used, some promises do not apply.
    is_excused: bool,
    is_void: bool,
    /// The statistics.
    pub tally: Tally,
    deliveries: Deliveries,
    positions: Positions,
    gaps: Gaps,
    leases: Leases,
    completions: Completions,
    links: Links,
    fences: Fences,
    recovery: Recovery,
    older_disks: OlderDisks,
    entries: Entries,
    keeping_up: KeepingUp,
    service: Service,
    home: Home,
}

impl Judge {
    pub(crate) fn new(settings: &WorldSettings) -> Self {
        Self {
            violation: None,
            is_excused: false,
            is_void: false,
            tally: Tally::default(),
            deliveries: Deliveries::new(settings),
            positions: Positions::new(settings.hosts),
            gaps: Gaps::new(settings),
            leases: Leases::new(settings),
            completions: Completions::default(),
            links: Links::new(settings),
            fences: Fences::new(settings.hosts),
            recovery: Recovery::new(settings),
            older_disks: OlderDisks::default(),
            entries: Entries::default(),
            keeping_up: KeepingUp::new(settings),
            service: Service::new(settings),
            home: Home::default(),
        }
    }

    /// The violation, if there is one.
    pub fn violation(&self) -> Option<&Violation> {
        self.violation.as_ref()
    }

    pub(crate) fn is_over(&self) -> bool {
        self.violation.is_some() || self.is_void
    }

    pub(crate) fn recovery_time(&self) -> Nanos {
        self.recovery.time()
    }

    fn verdict(&mut self, at: Nanos, invariant: &'static str, result: Result<(), String>) {
        if let Err(what) = result
            && self.violation.is_none()
            && !self.is_void
        {
            self.violation = Some(Violation { invariant, at, what });
        }
    }

    pub(crate) fn fault(&mut self, _: &FaultKind) {
        self.tally.faults += 1;
    }

    /// A node got an older disk whose log ends here. The cluster knows that it had entries up to `durable`.
    pub(crate) fn disk_was_put_back(&mut self, node: u64, log_end: u64, durable: u64) {
        self.is_excused = true;
        self.older_disks.put_back(node, log_end, durable);
    }

    /// Raft has violated its own guarantees.
    pub(crate) fn raft_broke(&mut self, at: Nanos, what: String) {
        if self.is_excused {
            self.is_void = true;
        }
        self.verdict(at, "raft", Err(what));
    }

    /// What an application behind the sidecar has noticed.
    pub(crate) fn sessions(&mut self, at: Nanos, result: Result<(), String>) {
        self.verdict(at, "sessions", result);
    }

    /// A node has violated the peer protocol.
    pub(crate) fn protocol(&mut self, at: Nanos, what: String) {
        self.verdict(at, "protocol", Err(what));
    }

    pub(crate) fn opened(&mut self, at: Nanos, host: usize, node: u64) {
        self.deliveries.opened(at, host, node);
        self.gaps.opened(at, node);
        let result = self.older_disks.opened(node);
        self.verdict(at, "disks", result);
    }

    pub(crate) fn unwanted(&mut self, at: Nanos, host: usize, node: u64) {
        let result = self.fences.fenced(at, host, node);
        self.verdict(at, "flapping", result);
    }

    pub(crate) fn closed(&mut self, at: Nanos, host: usize) {
        self.deliveries.closed(host);
        self.links.closed(host);
        self.verdict(at, "service", self.service.closed(at, host));
    }

    /// A message needs this much memory at each node.
    pub(crate) fn published(&mut self, at: Nanos, origin: NodeIncarnation, number: u64, bytes: usize) {
        self.tally.published += 1;
        self.deliveries.published(at, origin, number);
        self.gaps.published(at, bytes);
    }

    /// The subscribers of a node get this message of a script.
    pub(crate) fn heard_from_log(&mut self, at: Nanos, number: u64) {
        self.tally.from_scripts += 1;
        self.gaps.heard_from_log(at, number);
    }

    pub(crate) fn installed(&mut self, at: Nanos, view: &View, voters: &Voters) {
        self.gaps.installed(at, view, voters);
    }

    /// Called once a second for each running node.
    pub(crate) fn runs(&mut self, at: Nanos, voters: &Voters, is_in_view: bool) {
        self.gaps.runs(at, voters, is_in_view);
    }

    /// A node has lost its memory.
    pub(crate) fn crashed(&mut self, node: u64) {
        self.gaps.crashed(node);
    }

    /// A node has a fault, or does not run.
    pub(crate) fn troubled(&mut self, at: Nanos, node: u64) {
        self.gaps.troubled(at, node);
        self.home.troubled(at);
    }

    /// A sidecar has a fault of its own, until this time.
    pub(crate) fn sidecar_troubled(&mut self, until: Nanos) {
        self.home.troubled(until);
    }

    /// Returns whether the sidecar has used another host before.
    pub(crate) fn sidecar_uses(&mut self, at: Nanos, sidecar: usize, host: Option<usize>) -> bool {
        let is_move = self.home.uses(at, sidecar, host);
        self.tally.moves += u64::from(is_move && host.is_some());
        is_move
    }

    pub(crate) fn reported_gap(&mut self, at: Nanos, reported: ReportedGap) {
        self.tally.gaps += 1;
        let Gap { origin, first, .. } = reported.gap;
        let result = self.gaps.reported(at, reported, self.sent_at((origin.node, origin.incarnation), first));
        if !self.is_excused {
            self.verdict(at, "gaps", result);
        }
    }

    /// When a message was published, if it was.
    pub(crate) fn sent_at(&self, origin: NodeIncarnation, number: u64) -> Option<Nanos> {
        self.deliveries.sent_at(origin, number)
    }

    pub(crate) fn answered(&mut self, at: Nanos, host: usize, origin: NodeIncarnation, number: u64) {
        self.tally.answered += 1;
        self.service.answered(at, host);
        let result = self.deliveries.answered(at, origin, number);
        self.verdict(at, "delivery", result);
    }

    pub(crate) fn delivered(&mut self, at: Nanos, host: usize, origin: NodeIncarnation, number: u64) {
        self.tally.delivered += 1;
        let result = self.deliveries.delivered(host, origin, number);
        self.verdict(at, "order", result);
        let result = self.home.delivered(at, host, (origin, number));
        self.verdict(at, "home", result);
    }

    pub(crate) fn waited(&mut self, at: Nanos, node: u64, time: Nanos) {
        self.verdict(at, "waits", waits::too_long(node, time));
    }

    pub(crate) fn completed(
        &mut self,
        at: Nanos,
        by: (NodeIncarnation, &View),
        origin: NodeIncarnation,
        last: Option<u64>,
    ) {
        self.tally.completions += 1;
        let result = self.completions.completed(by, origin, last);
        self.verdict(at, "completion", result);
    }

    pub(crate) fn took_office(&mut self, at: Nanos, term: u64, node: u64) {
        self.leases.took_office(at, (term, node));
        self.keeping_up.restart();
    }

    pub(crate) fn granted(&mut self, at: Nanos, leader_term: (u64, u64), until: Nanos) {
        let result = self.leases.granted(leader_term, until);
        self.verdict(at, "leases", result);
    }

    pub(crate) fn evicted_with_a_lease(&mut self, at: Nanos, node: u64, left: Nanos) {
        self.verdict(at, "leases", Err(leases::evicted(node, left)));
    }

    pub(crate) fn acted_without_lease(&mut self, at: Nanos, node: u64, late: Nanos) {
        self.verdict(at, "leases", Err(leases::acted_without(node, late)));
    }

    pub(crate) fn let_unreachable_vote(&mut self, at: Nanos, leader: u64, node: u64) {
        self.verdict(at, "voters", Err(voters::unreachable(leader, node)));
    }

    pub(crate) fn stands_still(&mut self, at: Nanos, host: usize) {
        self.deliveries.stands_still(at, host);
    }

    pub(crate) fn linked(&mut self, at: Nanos, pair: (usize, usize), is_linked: bool) {
        let result = self.links.seen(at, pair, is_linked);
        self.verdict(at, "links", result);
    }

    pub(crate) fn client_began(&mut self, client: usize, position: &Position) {
        self.positions.began(client, position);
    }

    pub(crate) fn client_got(&mut self, at: Nanos, client: usize, stamp: Stamp) {
        self.tally.delivered += 1;
        let result = self.positions.got(client, stamp);
        self.verdict(at, "positions", result);
    }

    pub(crate) fn client_told_gap(&mut self, client: usize, gap: &Gap) {
        self.positions.told_gap(client, gap);
    }

    pub(crate) fn client_told_position(&mut self, at: Nanos, client: usize, position: &Position) {
        let last_answered =
            |origin: &Origin| self.deliveries.last_answered((origin.node, origin.incarnation));
        let result = self.positions.told_position(client, position, last_answered);
        self.verdict(at, "positions", result);
    }

    pub(crate) fn entry_answered(&mut self, id: String, number: u64) {
        self.tally.entries += 1;
        self.entries.answered(id, number);
    }

    pub(crate) fn entry_read(&mut self, at: Nanos, id: String, number: u64) {
        let result = self.entries.read(id, number);
        self.verdict(at, "entries", result);
    }

    /// The entries of the node that has applied most, and whether the nodes that have applied as much have the same keys.
    pub(crate) fn entries_at_the_end(&mut self, at: Nanos, all: &[Entry], is_same: bool) {
        let result = self.entries.at_the_end(all);
        self.verdict(at, "entries", result);
        let same = if is_same { Ok(()) } else { Err("nodes have different keys".to_owned()) };
        self.verdict(at, "entries", same);
    }

    /// Called once a second with the number of committed entries; `None` without keys, or unless a majority serves without faults.
    pub(crate) fn committed(&mut self, at: Nanos, entries: Option<u64>) {
        self.keeping_up.committed(at, entries);
    }

    /// A node that serves has applied so many entries, and has them on disk.
    pub(crate) fn serves_with(&mut self, at: Nanos, node: u64, entries: u64) {
        let result = self.keeping_up.serves(at, node, entries);
        self.verdict(at, "keeping up", result);
    }

    pub(crate) fn keeps_log(&mut self, at: Nanos, node: u64, bytes: u64) {
        self.verdict(at, "bounds", bounds::log(node, bytes));
    }

    pub(crate) fn has_clients(&mut self, at: Nanos, node: u64, late: Nanos, tick: Nanos) {
        self.verdict(at, "fencing", fencing::has_clients(node, late, tick));
    }

    pub(crate) fn healed(&mut self, at: Nanos) {
        self.recovery.healed(at);
    }

    pub(crate) fn recovery(&mut self, at: Nanos, all_serve: bool) {
        let result = self.recovery.seen(at, all_serve);
        self.verdict(at, "recovery", result);
        if !all_serve {
            self.home.troubled(at);
        }
        let result = self.home.look(at);
        self.verdict(at, "home", result);
    }

    /// Called once a second.
    pub(crate) fn look(&mut self, at: Nanos) {
        let result = self.deliveries.look(at);
        self.verdict(at, "delivery", result);
        self.verdict(at, "service", self.service.look(at));
    }

    /// Called after a long time without faults: every message with a reply must be everywhere.
    pub(crate) fn at_the_end(&mut self, at: Nanos) {
        let result = self.deliveries.at_the_end(at);
        self.verdict(at, "delivery", result);
    }
}
