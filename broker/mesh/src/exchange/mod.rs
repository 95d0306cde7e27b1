//! The exchange of messages between the nodes of a view: publishing, receiving, completing the messages
//! of departed nodes, and the history for resuming clients. Pure: the data plane (`../plane`) and the simulation use the same code.

mod catch_up;
mod completion;
mod events;
mod frames;
mod from_log;
mod history;
mod holdings;
mod recent;
mod repeats;
mod saved;
mod stored;
mod streams;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;
use carillon_proto::position::Position;

use super::{
    Age, Answered, Inbound, Lag, Nanos, Outbound, Place, RecentBounds, View, Voters, ring::held_bytes,
};
use catch_up::CatchUp;
use completion::Departed;
pub use completion::{Ask, AskFor, CompletionStep, Held, LossReason};
pub use events::{PlaneEvent, PlaneProgress};
use frames::Frames;
use from_log::FromLog;
use history::History;
pub use holdings::Holdings;
pub use recent::{NO_NODE, origin};
use repeats::Repeats;
pub use saved::{SavedHistory, Staying};
pub use streams::{PublishOptions, epoch_of};

/// An incarnation of a node: the node's id and the number of the incarnation.
pub type NodeIncarnation = (u64, u64);

/// The ring for another node's messages has this many times the limit for unacknowledged ones, so that
/// missing messages can always be provided.
const RING_EXTRA: usize = 2;

/// After this fraction of the limit for unacknowledged messages, a node reports which of its messages are stable, and drops recent ones
/// above their limit. Doing both for each message would cost more.
const RING_STEPS: usize = 32;

/// The clock of a node begins each view at a multiple of this. A message therefore follows those of earlier views, even if its node has missed them.
const ORDERS_OF_AN_EPOCH: u64 = 1 << 40;

/// Limits and times of the exchange.
#[derive(Clone, Copy, Debug)]
pub struct ExchangeSettings {
    /// How long a publish waits for a silent peer.
    pub grace: Nanos,
    /// Limit for the unacknowledged bytes of a peer, above which publishers wait.
    pub unacked_bytes_max: usize,
    /// The lease time.
    pub lease: Nanos,
    /// The eviction time: a peer that lacks a message for this long is reported to the leader.
    pub eviction: Nanos,
    /// Older messages of other nodes are dropped.
    pub ring_time: Nanos,
    /// Limits for messages that are stored for resuming clients.
    pub recent: RecentBounds,
}

impl ExchangeSettings {
    /// How long messages of other nodes are stored: for nodes that lack them, and for resuming clients.
    fn stored_time(&self) -> Nanos {
        self.ring_time.max(self.recent.time)
    }

    /// See [`RING_STEPS`].
    pub(crate) fn step_bytes(&self) -> usize {
        self.unacked_bytes_max / RING_STEPS
    }

    /// How long a node may lack messages of a departed one that may have a reply. A node that dies when it is asked leaves the view shortly after the
    /// eviction time, and its answer is then not needed.
    fn completion(&self) -> Nanos {
        self.eviction + self.eviction / 2
    }

    /// A majority that needs this long for a message is slow. So is a peer that is far behind for this long: a busy machine pauses for less.
    pub(crate) fn slow(&self) -> Nanos {
        self.eviction / 4
    }

    /// A peer that has been behind for this long is given up without a verdict: there is no leader, or it cannot commit. It is
    /// [about to lose its lease](Holdings) in any case.
    pub(crate) fn behind_max(&self) -> Nanos {
        2 * self.eviction + self.lease
    }
}

/// An incarnation of another node in the view, whose messages arrive here.
#[derive(Debug)]
struct Origin {
    /// `None` until its first number is known.
    inbound: Option<Inbound>,
    /// The nodes that were in a view with it: only they can have its messages.
    companions: BTreeSet<u64>,
    /// Log index of the voters of which a majority must have the following messages; 0 if unknown.
    voters_index: u64,
    /// The number of a message, and the `voters_index` after it. An origin that has stopped publishing would report that in no other way.
    later_voters: Option<(u64, u64)>,
    /// A new stream first repeats the acknowledgements after this number, which may be lost.
    repeats_after: Option<u64>,
    /// The origin's last message whose publisher waits for the reply.
    awaited: u64,
    frames: Frames,
}

impl Origin {
    fn tick(&mut self, now: Nanos) {
        let Some(inbound) = &mut self.inbound else { return };
        inbound.age(now);
        if let Some((_, index)) = self.later_voters.take_if(|(after, _)| inbound.last() >= *after) {
            self.voters_index = index;
        }
    }
}

/// The changes of a new view for the streams between nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Installed {
    /// Departed incarnations. Their streams end.
    pub left: Vec<NodeIncarnation>,
    /// New incarnations. Their streams are expected.
    pub joined: Vec<NodeIncarnation>,
    /// Incarnations that get a new stream. After a change of the voters these are all: a new stream reports them, even without traffic.
    pub to_open: Vec<NodeIncarnation>,
}

/// What an origin reports with a message; zeros if nothing has changed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct OriginReport {
    /// Log index of the voters of which a majority must have this message and the following ones.
    voters: u64,
    /// Every other node of the view has the messages up to this number.
    stable: u64,
}

/// A node's part of the exchange. `T` identifies the publisher that waits for a reply.
#[derive(Debug)]
pub struct Exchange<T> {
    settings: ExchangeSettings,
    node: u64,
    /// 0 while the node does not take part in a view.
    incarnation: u64,
    view: View,
    /// When it was installed.
    view_began: Nanos,
    voters: Voters,
    /// Earlier voters, each with the time of their replacement. A publisher may have learned of the change
    /// later than this node.
    voters_before: VecDeque<(Voters, Nanos)>,
    /// Log index of voters that every node knows which enters the view from now on.
    voters_at_entry: u64,
    /// Index of the voters that were last sent to the other nodes.
    voters_reported: u64,
    /// Bytes published since the last report of stable messages.
    unreported_bytes: usize,
    /// Bytes stored since recent messages were last dropped.
    untrimmed_bytes: usize,
    /// The same for all earlier messages.
    earlier_bytes: u64,
    /// Until this time, another message of this node is likely to follow soon.
    sends_until: Nanos,
    /// Events were urgent since the last tick.
    has_hurried: bool,
    frames: Frames,
    outbound: Outbound<T>,
    /// The first view that contains this incarnation.
    in_since: u64,
    /// The highest [order](carillon_proto::peer::Publish::order) that this node knows.
    clock: u64,
    /// The time at which the latest messages have arrived.
    now: Nanos,
    /// Until when a client is expected to resume.
    clients_until: Nanos,
    /// The same, or a departed node may have had such a client.
    recent_until: Nanos,
    /// The age of the messages, for the time after that.
    unwanted: Age,
    /// What this incarnation had at earlier times, for its [`Holdings`]. The oldest first.
    held_before: VecDeque<(Nanos, Position)>,
    origins: BTreeMap<NodeIncarnation, Origin>,
    /// The completions that have not succeeded yet.
    departed: BTreeMap<NodeIncarnation, Departed>,
    history: History,
    /// `None` while no client needs messages that this node lacks.
    catch_up: Option<CatchUp>,
    /// `None` before the first message of a script.
    from_log: Option<FromLog>,
    /// This incarnation serves, and may skip no such message.
    follows_log: bool,
    repeats: Repeats,
}

impl<T> Exchange<T> {
    /// For a node that is in no view yet.
    pub fn new(settings: ExchangeSettings) -> Self {
        Self {
            settings,
            node: 0,
            incarnation: 0,
            view: View::default(),
            view_began: 0,
            voters: Voters::default(),
            voters_before: VecDeque::new(),
            voters_at_entry: 0,
            voters_reported: 0,
            unreported_bytes: 0,
            untrimmed_bytes: 0,
            earlier_bytes: 0,
            sends_until: 0,
            has_hurried: false,
            frames: Frames::default(),
            outbound: Outbound::new(0, settings),
            in_since: 0,
            clock: 0,
            now: 0,
            clients_until: 0,
            recent_until: 0,
            unwanted: Age::new(1, settings.lease),
            held_before: VecDeque::new(),
            origins: BTreeMap::new(),
            departed: BTreeMap::new(),
            history: History::new(settings.stored_time(), 3 * settings.ring_time),
            catch_up: None,
            from_log: None,
            follows_log: false,
            repeats: Repeats::default(),
        }
    }

    /// This node and its incarnation, which is 0 while it does not take part in a view.
    pub fn me(&self) -> NodeIncarnation {
        (self.node, self.incarnation)
    }

    /// The installed view.
    pub fn view(&self) -> &View {
        &self.view
    }

    /// The voters that belong to it.
    pub fn voters(&self) -> &Voters {
        &self.voters
    }

    /// Whether the installed view contains this incarnation.
    pub fn is_in(&self) -> bool {
        self.in_since != 0 && self.view.has(self.node, self.incarnation)
    }

    /// Whether the first number of every other member of the view is known.
    fn is_complete(&self) -> bool {
        self.is_in() && self.origins.values().all(|origin| origin.inbound.is_some())
    }

    /// The messages of this node.
    pub fn outbound(&self) -> &Outbound<T> {
        &self.outbound
    }

    /// See [`Outbound::set_round_trips`].
    pub fn set_round_trips(&mut self, links: &[(Nanos, Nanos)]) {
        self.outbound.set_round_trips(links);
    }

    /// Starts a new incarnation of this node, or none with 0. The messages of the previous one stay in the history. All streams must end first. The
    /// present view may already contain the new incarnation.
    pub fn begin(&mut self, node: u64, incarnation: u64, now: Nanos) -> Installed {
        let outbound = std::mem::replace(&mut self.outbound, Outbound::new(node, self.settings));
        if self.in_since != 0 {
            self.history.doubt(&self.voters);
            if let Some(own) =
                self.history.keep(origin(self.me()), outbound.into_answered(), Voters::default(), now)
            {
                own.end = own.acked;
            }
        }
        // The new incarnation continues no stream and no completion: it may have missed views and messages in between.
        let present = std::mem::take(&mut self.origins).into_iter();
        let mut rings: Vec<_> = present
            .filter_map(|(key, origin)| Some((key, origin.inbound?, self.voters_since(origin.voters_index))))
            .collect();
        rings.extend(
            std::mem::take(&mut self.departed)
                .into_iter()
                .map(|(key, departed)| (key, departed.inbound, departed.voters)),
        );
        for (key, inbound, voters) in rings {
            self.history.keep(origin(key), inbound.into_ring(), voters, now);
            self.expect_clients(now);
        }
        (self.node, self.incarnation, self.in_since, self.voters_reported) = (node, incarnation, 0, 0);
        self.held_before.clear();
        (self.follows_log, self.catch_up) = (false, None);
        self.repeats = Repeats::default();
        self.install(self.view.clone(), self.voters.clone(), now)
    }

    /// The nodes that enter with the following views know the voters with this log index, or later ones.
    pub fn set_voters_at_entry(&mut self, index: u64) {
        self.voters_at_entry = index;
    }

    /// Installs a view and its voters. After a skipped view, this node cannot complete the origins that have left:
    /// it does not know which nodes have their messages.
    pub fn install(&mut self, view: View, voters: Voters, now: Nanos) -> Installed {
        let mut installed = Installed::default();
        if view.epoch < self.view.epoch {
            return installed;
        }
        let has_new_voters = voters.index() != self.voters.index();
        if voters != self.voters {
            let before = std::mem::replace(&mut self.voters, voters);
            self.voters_before.push_back((before, now));
        }
        let was_in = self.is_in();
        let is_new_view = view.epoch > self.view.epoch;
        let has_skipped_views = view.epoch > self.view.epoch + 1;
        self.view = view;
        self.history.follow(&self.view, &self.voters, self.voters_at_entry);
        self.clock = self.clock.max(self.view.epoch.saturating_mul(ORDERS_OF_AN_EPOCH));
        if is_new_view {
            (self.view_began, self.catch_up) = (now, None);
        }
        if self.incarnation == 0 || !self.view.has(self.node, self.incarnation) {
            return installed;
        }
        // The view may already contain this incarnation: from an earlier request to enter, whose answer was
        // lost. The other members of that view were there before it, too.
        if self.in_since == 0 {
            self.in_since = self.view.epoch;
            self.history.remember_after(self.in_since - 1);
        }
        self.outbound.install(&self.view, self.voters.clone(), now);
        let is_gone = |(node, incarnation): &NodeIncarnation| !self.view.has(*node, *incarnation);
        installed.left = self.origins.keys().copied().filter(is_gone).collect();
        for key in &installed.left {
            let Some(origin) = self.origins.remove(key) else { continue };
            self.depart(*key, origin, has_skipped_views, now);
        }
        if is_new_view {
            self.ask_again(now);
        }
        let (me, companions) = (self.me(), self.view.members.keys().copied().collect::<BTreeSet<u64>>());
        for (node, incarnation) in &self.view.members {
            let key = (*node, *incarnation);
            if key == me {
                continue;
            }
            let origin = self.origins.entry(key).or_insert_with(|| {
                installed.joined.push(key);
                // A node that enters later sends all of its messages. One that was there before must send its
                // first number.
                let inbound = was_in.then(|| inbound(1, &self.settings));
                Origin {
                    inbound,
                    companions: BTreeSet::new(),
                    voters_index: if was_in { self.voters_at_entry } else { 0 },
                    later_voters: None,
                    repeats_after: None,
                    awaited: 0,
                    frames: Frames::default(),
                }
            });
            origin.companions.extend(&companions);
            if has_new_voters || installed.joined.contains(&key) {
                installed.to_open.push(key);
            }
        }
        installed.to_open.retain(|key| !self.given_up().any(|peer| peer == *key));
        installed
    }

    /// Numbers and stores a message of a client of this node. Returns its number, or `None` outside of a
    /// view: other nodes would wait in vain for a number from a view that only this node has.
    fn publish(&mut self, frame: Bytes, ticket: T, now: Nanos) -> Option<u64> {
        if !self.is_in() {
            return None;
        }
        self.voters_reported = self.voters.index();
        if self.is_stable_due() {
            self.unreported_bytes = 0;
        }
        self.unreported_bytes += held_bytes(&frame);
        self.now = now;
        let Place { order, .. } = self.make_room(&frame, 0);
        Some(self.outbound.publish(frame, order, ticket, now))
    }

    /// What to report with the next message.
    fn report(&self) -> OriginReport {
        let voters = if self.voters_reported == self.voters.index() { 0 } else { self.voters.index() };
        OriginReport { voters, stable: if self.is_stable_due() { self.outbound.stable() } else { 0 } }
    }

    /// Whether the next message reports which messages are stable.
    fn is_stable_due(&self) -> bool {
        self.unreported_bytes >= self.settings.step_bytes()
    }

    /// Index of the voters that apply to all messages from `first` on; 0 if earlier voters apply to some.
    fn voters_from(&self, first: u64) -> u64 {
        if first >= self.outbound.first_unanswered() { self.voters.index() } else { 0 }
    }

    /// Appends complete publishes to `answered`, in order.
    pub fn complete(&mut self, now: Nanos, answered: &mut Vec<Answered<T>>) {
        if self.incarnation != 0 {
            self.outbound.complete(now, answered);
        }
    }

    /// The number from which to continue for a peer with this position, and the last one that it has
    /// acknowledged. `None` if that is impossible: the peer is given up.
    pub(crate) fn resume(&mut self, peer: NodeIncarnation, position: Option<u64>) -> Option<(u64, u64)> {
        let resumed = self.outbound.resume(peer.0, peer.1, position);
        if resumed.is_none() {
            self.give_up(peer);
        }
        resumed
    }

    /// Processes an acknowledgement. Returns false if it covers messages that were never sent.
    #[must_use]
    fn ack(&mut self, (node, incarnation): NodeIncarnation, through: u64, receivers: &[u64]) -> bool {
        self.outbound.ack(node, incarnation, through, receivers)
    }

    /// Sends nothing more to a peer that must leave the view, and keeps nothing for it.
    pub fn give_up(&mut self, peer: NodeIncarnation) {
        self.outbound.give_up(peer);
    }

    /// The peers that get nothing more and must leave the view.
    pub fn given_up(&self) -> impl Iterator<Item = NodeIncarnation> {
        self.outbound.given_up()
    }

    /// The lag of each peer.
    pub fn lags(&self, now: Nanos) -> impl Iterator<Item = (u64, Lag)> {
        self.outbound.lags(now)
    }

    /// The other members of the view, each with its last received number.
    pub fn received(&self) -> impl Iterator<Item = (NodeIncarnation, Option<u64>)> {
        self.origins.iter().map(|(key, origin)| (*key, origin.inbound.as_ref().map(Inbound::last)))
    }

    /// Records the report of an origin. Its voters apply from its next message on.
    fn note_report(&mut self, key: NodeIncarnation, report: OriginReport) {
        if report == OriginReport::default() {
            return;
        }
        let Some(origin) = self.origins.get_mut(&key) else { return };
        if report.voters > 0 {
            origin.voters_index = report.voters;
        }
        if let Some(inbound) = &mut origin.inbound {
            inbound.ring_mut().release_before(report.stable.saturating_add(1));
        }
    }

    /// An origin continues from number `first`. Returns false if it violates the protocol or is not in the
    /// view.
    #[must_use]
    fn start(&mut self, key: NodeIncarnation, first: u64) -> bool {
        let Some(origin) = self.origins.get_mut(&key) else { return false };
        match &origin.inbound {
            None if first == 0 => return false,
            None => origin.inbound = Some(inbound(first, &self.settings)),
            Some(inbound) => return first <= inbound.last() + 1,
        }
        true
    }

    /// Stores the next message of an origin. It had `receivers` subscribers so far, and `shards_left` shards have
    /// not reported their number.
    fn keep(&mut self, key: NodeIncarnation, frame: Bytes, order: u64, (receivers, shards_left): (u64, u32)) {
        let place = self.make_room(&frame, order);
        if let Some(inbound) = self.inbound_mut(key) {
            inbound.push(frame, place, receivers, shards_left);
        }
    }

    /// A shard has reported its number of subscribers of message `number`.
    pub fn count(&mut self, key: NodeIncarnation, number: u64, receivers: u64) {
        if let Some(inbound) = self.inbound_mut(key) {
            inbound.count(number, receivers);
        }
    }

    /// Drops old messages. Call it regularly.
    pub fn tick(&mut self, now: Nanos) {
        self.now = now;
        self.origins.values_mut().for_each(|origin| origin.tick(now));
        self.outbound.tick(now);
        self.repeats.tick(now);
        self.note_holdings(now);
        self.has_hurried = false;
        self.trim();
        self.forget_unwanted(now);
        self.forget_idle_catch_up(now);
        let (next_order, ring_time) = (self.is_complete().then_some(self.clock + 1), self.settings.ring_time);
        self.history
            .tick(now, next_order, |origin| self.departed.contains_key(&(origin.node, origin.incarnation)));
        // Earlier voters count until each origin has announced later ones. For an origin that announces none, the time must do.
        let announced =
            self.origins.values().map(|origin| origin.voters_index).filter(|index| *index > 0).min();
        self.voters_before.retain(|(voters, until)| {
            now.saturating_sub(*until) < ring_time || announced.is_some_and(|index| index <= voters.index())
        });
    }

    fn inbound(&self, key: NodeIncarnation) -> Option<&Inbound> {
        self.origins.get(&key)?.inbound.as_ref()
    }

    fn inbound_mut(&mut self, key: NodeIncarnation) -> Option<&mut Inbound> {
        self.origins.get_mut(&key)?.inbound.as_mut()
    }
}

fn inbound(first: u64, settings: &ExchangeSettings) -> Inbound {
    let bytes = (settings.unacked_bytes_max * RING_EXTRA).max(settings.recent.bytes_max);
    Inbound::new(first, bytes, settings.stored_time())
}
