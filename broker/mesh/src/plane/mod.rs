//! The running data plane: sends and receives messages on the streams of the links.
//!
//! It runs on the thread of the first shard, and needs no locks. Other threads send it [`PlaneCommand`]s.

mod command;
mod everywhere;
mod questions;
mod receive;
mod send;
mod single_node;
mod streams;
#[cfg(test)]
mod tests;
mod timers;
mod views;

use std::{
    cell::{Cell, RefCell, RefMut},
    collections::HashMap,
    fmt::Debug,
    rc::Rc,
    sync::Arc,
    time::{Duration, Instant},
};

use carillon_proto::{
    message::Message,
    position::{Cursor, Label, Position, Publication, Recent, Stamp},
};
use carillon_system::{Tasks, clock};
use tokio::sync::{Notify, mpsc};

pub use self::command::{PlaneCommand, PlaneInlet, PlaneOutlet, PlaneReport};
use self::streams::Streams;
use super::{
    Answered, Exchange, ExchangeSettings, Links, Nanos, NodeIncarnation, PublishOptions, SavedHistory,
    Staying, origin,
};

/// The shard on whose thread the data plane runs. It reaches all clients of the node. A delivery must not call the data plane.
pub trait FirstShard: Debug + 'static {
    /// Identifies the publisher that waits for a reply.
    type Ticket: Debug;

    /// Delivers message `number` of the origin at index `slot`; `stamp` names the log instead for a copy of its messages. Returns the
    /// number of subscribers so far, and the number of shards that will report theirs with [`Plane::counted`].
    fn deliver(&self, message: Message<'_>, stamp: Stamp, slot: u64, number: u64) -> (u64, u32);

    /// Delivers a message of a node that left the view at `by`, to subscribers that existed then. They are
    /// not counted.
    fn deliver_missing(&self, message: Message<'_>, by: Instant);

    /// Closes the connections of a publisher before this generation.
    fn close_replaced(self: &Rc<Self>, publisher: u64, generation: u64);

    /// Whether clients want message numbers.
    fn wants_numbers(&self) -> bool;

    /// Delivers a message to those clients. [`deliver`](Self::deliver), or the publishing node, has counted
    /// them.
    fn deliver_numbered(&self, label: Label, message: Message<'_>);

    /// Whether such clients were at any node since the last call.
    fn take_demand_for_recent(&self) -> bool;

    /// Sends the node's position to those clients.
    fn tell_position(self: &Rc<Self>, position: Position);

    /// A majority has a message, and so has every node that keeps up.
    fn complete(self: &Rc<Self>, answered: Answered<Self::Ticket>);

    /// Calls [`Plane::flush`] soon, together with other output of this thread.
    fn schedule_flush(&self);

    /// A publisher waits for the reply to a message that has just arrived.
    fn note_awaited(&self);

    /// Whether this node's lease is valid now.
    fn has_lease(&self) -> bool;

    /// Ends when the subscriptions that have arrived before the messages just read have taken effect.
    fn take_subscriptions(&self) -> impl Future<Output = ()>;

    /// Sets whether publishers must wait.
    fn set_full(&self, is_full: bool);

    /// Names the last complete message, if a peer lacks it. Called before [`complete`](Self::complete).
    fn set_lacked(&self, last: Option<Stamp>);

    /// How long publishers should wait for subscribers of this node that are far behind, since the last call.
    fn take_backpressure(&self) -> Option<Duration>;

    /// The tasks of the node.
    fn tasks(&self) -> &Tasks;

    /// Subscribers of another node are far behind: publishers of messages that are complete now should wait
    /// for this time.
    fn extend_backpressure(&self, time: Duration);
}

#[derive(Debug)]
struct State<T> {
    exchange: Exchange<T>,
    /// The last position that clients got.
    last_position: Position,
    streams: Streams,
    /// When incarnations with incomplete messages left, on the clock for the start of connections.
    left: HashMap<NodeIncarnation, Instant>,
    has_published: bool,
}

/// The data plane.
#[derive(Debug)]
pub struct Plane<S: FirstShard> {
    shard: Rc<S>,
    links: Arc<Links>,
    settings: ExchangeSettings,
    state: RefCell<State<S::Ticket>>,
    answered: RefCell<Vec<Answered<S::Ticket>>>,
    deadline: Notify,
    deadline_sleeps: Cell<bool>,
    is_full: Cell<bool>,
    /// Acknowledgements wait for a message of this node.
    holds_acks: Cell<bool>,
    /// When they leave without one.
    release: Cell<Option<Nanos>>,
    release_changed: Notify,
    /// Signals that there may be questions for other nodes.
    asks: Notify,
    outlet: PlaneOutlet,
}

impl<S: FirstShard> Plane<S> {
    /// Starts the data plane on the current thread, which must have a local runtime.
    pub fn start(
        shard: Rc<S>,
        links: Arc<Links>,
        settings: ExchangeSettings,
        commands: mpsc::UnboundedReceiver<PlaneCommand>,
        outlet: PlaneOutlet,
    ) -> Rc<Self> {
        let plane = Self::new(shard, links, settings, outlet);
        let tasks = plane.shard.tasks();
        let endless = [
            tasks.spawn_local_endless("deadlines of messages", Rc::clone(&plane).keep_deadlines()),
            tasks.spawn_local_endless("held acknowledgements", Rc::clone(&plane).release_acks()),
            tasks.spawn_local_endless("tick of the data plane", Rc::clone(&plane).tick()),
            tasks.spawn_local_endless("missing messages", Rc::clone(&plane).ask_peers()),
        ];
        let executing = Rc::clone(&plane);
        tasks.spawn_local("data plane", async move {
            executing.execute(commands).await;
            // The sender of commands was dropped: the membership has ended.
            endless.iter().for_each(tokio::task::JoinHandle::abort);
        });
        plane
    }

    fn new(shard: Rc<S>, links: Arc<Links>, settings: ExchangeSettings, outlet: PlaneOutlet) -> Rc<Self> {
        let state = State {
            exchange: Exchange::new(settings),
            last_position: Position::default(),
            streams: Streams::default(),
            left: HashMap::new(),
            has_published: false,
        };
        Rc::new(Self {
            shard,
            links,
            settings,
            state: RefCell::new(state),
            answered: RefCell::default(),
            deadline: Notify::new(),
            deadline_sleeps: Cell::new(false),
            is_full: Cell::new(false),
            holds_acks: Cell::new(false),
            release: Cell::new(None),
            release_changed: Notify::new(),
            asks: Notify::new(),
            outlet,
        })
    }

    /// Accepts a message of a client of this node.
    pub fn publish(&self, message: Message<'_>, options: PublishOptions, ticket: S::Ticket) {
        let mut state = self.state.borrow_mut();
        let Some(number) = state.exchange.send(message, options, ticket, clock::now_ns()) else {
            // The connection is from before the fence, and is being closed.
            return;
        };
        let label = state.exchange.label_own(number, options);
        self.note_published(state);
        self.close_replaced(options.publication, options.repeated_by);
        if let Some(label) = label {
            self.deliver_numbered(label, message);
        }
    }

    /// If a message is repeated, this node's subscribers must not get it once more from an earlier connection of its publisher.
    #[inline]
    fn close_replaced(&self, publication: Option<Publication>, repeated_by: u64) {
        if repeated_by > 0
            && let Some(publication) = publication
        {
            self.shard.close_replaced(publication.publisher, repeated_by);
        }
    }

    /// Accepts a message of this node's log, of one of its own clients or not. Returns whether subscribers still need it.
    pub fn publish_from_log(
        &self,
        message: Message<'_>,
        stamp: Stamp,
        is_own: bool,
        ticket: S::Ticket,
    ) -> bool {
        let mut state = self.state.borrow_mut();
        let Some(is_first) = state.exchange.send_from_log(message, stamp, is_own, ticket, clock::now_ns())
        else {
            return false;
        };
        self.note_published(state);
        if is_first {
            self.deliver_numbered(stamp.into(), message);
        }
        is_first
    }

    /// See [`Exchange::keep_from_log`].
    pub fn keep_from_log(&self, message: Message<'_>, stamp: Stamp) {
        self.state.borrow_mut().exchange.keep_from_log(message, stamp);
    }

    /// See [`Exchange::continue_log_after`].
    pub fn continue_log_after(&self, last: Option<Stamp>) -> bool {
        self.state.borrow_mut().exchange.continue_log_after(last)
    }

    #[inline]
    fn note_published(&self, mut state: RefMut<'_, State<S::Ticket>>) {
        state.has_published = true;
        let is_full = state.exchange.outbound().is_full();
        drop(state);
        if !self.is_full.get() && is_full {
            self.is_full.set(true);
            self.shard.set_full(true);
        }
    }

    /// Delivers a message to the clients that want numbers.
    fn deliver_numbered(&self, label: Label, message: Message<'_>) {
        if self.shard.wants_numbers() {
            self.shard.deliver_numbered(label, message);
        }
    }

    /// Sends the messages that were published in this turn, and acknowledges those that have arrived, unless that can wait.
    pub fn flush(&self) {
        {
            let mut state = self.state.borrow_mut();
            if state.has_published || state.streams.has_unacknowledged() {
                self.hold_or_acknowledge(&state);
            }
            if !std::mem::take(&mut state.has_published) {
                return;
            }
            state.streams.send();
        }
        if !self.deadline_sleeps.get() {
            self.deadline.notify_one();
        }
        self.complete();
    }

    fn hold_or_acknowledge(&self, state: &State<S::Ticket>) {
        let until = state.exchange.holds_acks_until(clock::now_ns());
        let holds = !state.has_published && until.is_some();
        if !holds {
            state.streams.acknowledge();
        }
        // If a message has taken acknowledgements along, more are likely, and the timer is only postponed. Starting one costs tokio two
        // system calls.
        let held = self.holds_acks.replace(holds);
        let release = until.filter(|_| holds || held);
        if self.release.replace(release) != release {
            self.release_changed.notify_one();
        }
    }

    /// A shard has delivered message `number` of the origin at index `slot`.
    pub fn counted(&self, slot: u64, number: u64, receivers: u64) {
        let mut state = self.state.borrow_mut();
        let state = &mut *state;
        let Some(key) = state.streams.origin(slot) else { return };
        state.exchange.count(key, number, receivers);
        state.streams.note_unacknowledged(key);
    }

    /// See [`Exchange::total_bytes`].
    pub fn total_bytes(&self) -> Option<u64> {
        self.state.borrow().exchange.total_bytes(clock::now_ns())
    }

    /// The node's position.
    pub fn position(&self) -> Position {
        self.state.borrow().exchange.position()
    }

    /// The next recent messages after `cursor`, which is advanced. Repeat the call until the result has an
    /// end.
    pub fn recent(&self, cursor: &mut Cursor) -> Recent {
        let recent = self.state.borrow_mut().exchange.recent(cursor, clock::now_ns());
        if recent.is_early {
            self.asks.notify_one();
        }
        recent
    }

    /// Ends the data plane. See [`Exchange::save`].
    pub fn save(self: &Rc<Self>, staying: &Staying) -> Option<SavedHistory> {
        self.fence();
        let exchange = &mut self.state.borrow_mut().exchange;
        if self.shard.take_demand_for_recent() {
            exchange.keep_recent(clock::now_ns());
        }
        exchange.save(staying, clock::now_ns())
    }

    /// Sends a changed position to the clients that want message numbers.
    fn tell_position(&self) {
        if !self.shard.wants_numbers() {
            return;
        }
        let position = {
            let mut state = self.state.borrow_mut();
            let position = state.exchange.position();
            if !state.exchange.is_in() || position == state.last_position {
                return;
            }
            state.last_position = position.clone();
            position
        };
        self.shard.tell_position(position);
    }

    /// Reports publishes that are complete.
    fn complete(&self) {
        let mut answered = self.answered.take();
        {
            let mut state = self.state.borrow_mut();
            let now = clock::now_ns();
            state.exchange.complete(now, &mut answered);
            let lacked = state.exchange.outbound().lacked();
            self.shard.set_lacked(lacked.map(|number| Stamp { origin: origin(state.exchange.me()), number }));
            if state.exchange.has_urgent_events(now) {
                state.exchange.events(now).for_each(|event| self.outlet.tell(event));
            }
            if self.is_full.get() && state.exchange.outbound().has_room() {
                self.is_full.set(false);
                self.shard.set_full(false);
            }
        }
        answered.drain(..).for_each(|one| self.shard.complete(one));
        *self.answered.borrow_mut() = answered;
    }

    /// For the log: the name of a peer, or its id without a link.
    fn name_of(&self, node: u64) -> String {
        self.links.get(node).map_or_else(|| node.to_string(), |link| link.peer.name.clone())
    }

    /// Stops writing to the peers that are given up. Publishers no longer wait for them.
    fn end_streams_to_given_up(&self) {
        {
            let State { exchange, streams, .. } = &mut *self.state.borrow_mut();
            for (peer, _) in exchange.given_up().filter(|key| streams.stop_writing(*key)) {
                tracing::warn!(
                    peer = self.name_of(peer),
                    "gave up a peer: it gets no more messages, and must leave the view"
                );
            }
        }
        self.complete();
    }

    async fn execute(self: &Rc<Self>, mut commands: mpsc::UnboundedReceiver<PlaneCommand>) {
        while let Some(command) = commands.recv().await {
            match command {
                PlaneCommand::Restore { node, history } => {
                    self.state.borrow_mut().exchange.restore(node, *history, clock::now_ns());
                }
                PlaneCommand::Begin { node, incarnation } => self.begin(node, incarnation),
                PlaneCommand::Install { view, voters, voters_at_entry } => {
                    self.state.borrow_mut().exchange.set_voters_at_entry(voters_at_entry);
                    self.install(view, voters);
                }
                PlaneCommand::GiveUp(peer) => {
                    self.state.borrow_mut().exchange.give_up(peer);
                    self.end_streams_to_given_up();
                }
                PlaneCommand::Fence => self.fence(),
                PlaneCommand::Data { open, channel } => {
                    let receive = Rc::clone(self).receive_from(open, channel);
                    self.shard.tasks().spawn_local("messages of a peer", receive);
                }
                PlaneCommand::Question(request, answer) => {
                    let _ = answer.send(self.state.borrow().exchange.answer(&request));
                }
                PlaneCommand::Report(answer) => {
                    let _ = answer.send(self.report());
                }
            }
        }
        self.fence();
    }

    fn report(&self) -> PlaneReport {
        let state = self.state.borrow();
        let outbound = state.exchange.outbound();
        let last = outbound.last();
        let received = state.exchange.received().map(|((node, _), last)| (node, last.unwrap_or_default()));
        PlaneReport {
            published: last,
            unanswered: last + 1 - outbound.first_unanswered(),
            received: received.collect(),
        }
    }
}
