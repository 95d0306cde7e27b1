//! A shard: a thread and its connections.

pub(crate) mod backpressure;
pub(crate) mod client_limits;
mod connections;
pub(crate) mod drain;
mod from_log;
pub(crate) mod gate;
mod gathering;
pub(crate) mod hosts;
pub(crate) mod inbox;
pub(crate) mod large_requests;
pub(crate) mod memory_account;
pub(crate) mod pause;
pub(crate) mod publish;
mod receivers;
mod rest;
pub(crate) mod subscriptions_first;
pub(crate) mod turn;
pub(crate) mod write;

use std::{
    cell::{Cell, RefCell},
    pin::pin,
    rc::Rc,
    sync::Arc,
    task::{Poll, Waker},
    time::Duration,
};

use carillon_acl::Users;
use carillon_hub::{Hub, Seat};
use carillon_mesh::Plane;
use carillon_proto::pipe::Form;
use carillon_system::chores;
use tokio::{runtime::LocalOptions, time::Instant};

use crate::{
    CloseReason, Node, ShardStats, access,
    connection::{self, Connection},
    link::Links,
    observe::{
        monitor::{self, Monitors},
        trails::Trails,
    },
    resume::relay,
    shard::{
        backpressure::Backpressure,
        connections::Connections,
        drain::DrainPlan,
        gathering::Gathered,
        inbox::Envelope,
        large_requests::LargeRequests,
        memory_account::MemoryAccount,
        receivers::Receivers,
        rest::Pace,
        turn::{COPIED_IN_A_TURN_MAX, READ_BYTES, Turn, Waiting},
        write::Written,
    },
    subscriptions::{
        roster,
        rounds::{self, Rounds},
    },
    transport::{Caller, Socket, Stream},
};

/// The state of a shard, used only on its thread.
#[derive(Debug)]
pub struct Shard {
    pub(crate) index: usize,
    pub(crate) node: Arc<Node>,
    pub(crate) hub: RefCell<Hub>,
    /// The shard's copy of the node's users.
    pub(crate) users: RefCell<Arc<Users>>,
    /// The read buffer of connections without incomplete input.
    pub(crate) scratch: RefCell<Vec<u8>>,
    pub(crate) is_draining: Cell<bool>,
    has_ended: Cell<bool>,
    /// Only on the first shard: the node has accepted clients since its start.
    has_served: Cell<bool>,
    /// Some proposals are not submitted yet.
    has_proposed: Cell<bool>,
    pub(crate) connections: Connections,
    pub(crate) links: Links,
    pub(crate) rounds: Rounds,
    /// The seats and ids of the clients that counts leave out, because their hosts are silent.
    pub(crate) given_up: RefCell<Vec<(Seat, u64)>>,
    pub(crate) monitors: Monitors,
    pub(crate) trails: RefCell<Trails>,
    receivers: RefCell<Receivers>,
    /// Memory of connections outside of the hub.
    pub(crate) memory_account: MemoryAccount,
    pub(crate) large_requests: LargeRequests,
    /// Entries for the other shards, sent at the end of the turn.
    pub(crate) outgoing: RefCell<Vec<Vec<Envelope>>>,
    flusher: RefCell<Option<Waker>>,
    /// The data plane, on the first shard of a node that has one.
    pub(crate) plane: RefCell<Option<Rc<Plane<Self>>>>,
    /// Number of connections that get messages with numbers.
    pub(crate) numbered: Cell<usize>,
    /// How often this shard has closed its connections because of fencing.
    fences: Cell<u64>,
    has_work: Cell<bool>,
    /// The kernel does not support the queries of `hosts`: use `TCP_USER_TIMEOUT` instead.
    pub(crate) leaves_hosts_to_kernel: Cell<bool>,
    pub(crate) turn: Cell<Turn>,
    pace: RefCell<Pace>,
    gathered: Cell<Option<Gathered>>,
    pub(crate) waiting: Waiting,
    pub(crate) backpressure: Backpressure,
    /// The other shards that had no recent [look](subscriptions_first) when this one last read messages.
    unsure: Cell<u64>,
}

/// The end of a shard's thread. After a panic, the node cannot continue: some of its clients would get nothing.
struct End {
    node: Arc<Node>,
    index: usize,
}

impl Drop for End {
    fn drop(&mut self) {
        self.node.inboxes[self.index].close();
        if std::thread::panicking() {
            tracing::error!(shard = self.index, "a shard panicked; stopping the node");
            self.node.stop();
        }
    }
}

impl Shard {
    /// Runs until the node stops.
    pub(crate) fn run(index: usize, node: Arc<Node>) {
        let _end = End { node: Arc::clone(&node), index };
        let resting = Arc::clone(&node);
        chores::start();
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .on_thread_park(move || rest::take(&resting.stats[index]))
            .build_local(LocalOptions::default())
            .expect("a shard needs an epoll descriptor; raise the limit on open files");
        let shard = Rc::new(Self {
            index,
            hub: RefCell::new(Hub::new(node.hasher.clone())),
            scratch: RefCell::new(Vec::with_capacity(READ_BYTES + READ_BYTES / 4)),
            users: RefCell::new(node.access.users()),
            is_draining: Cell::new(false),
            has_ended: Cell::new(false),
            has_served: Cell::new(false),
            has_proposed: Cell::new(false),
            connections: Connections::default(),
            links: Links::default(),
            rounds: Rounds::default(),
            given_up: RefCell::default(),
            monitors: Monitors::default(),
            trails: RefCell::new(Trails::new(&node.settings)),
            receivers: RefCell::default(),
            memory_account: MemoryAccount::default(),
            large_requests: LargeRequests::default(),
            outgoing: RefCell::new((0..node.settings.shards).map(|_| Vec::new()).collect()),
            flusher: RefCell::default(),
            plane: RefCell::default(),
            numbered: Cell::new(0),
            unsure: Cell::new(0),
            fences: Cell::new(0),
            has_work: Cell::new(false),
            leaves_hosts_to_kernel: Cell::new(false),
            turn: Cell::default(),
            pace: RefCell::new(Pace::new(node.is_member, std::time::Instant::now())),
            gathered: Cell::new(None),
            waiting: Waiting::default(),
            backpressure: Backpressure::default(),
            node,
        });
        runtime.block_on(async {
            let tasks = &shard.node.tasks;
            tasks.spawn_local_endless("output", flush_turns(Rc::clone(&shard)));
            tasks.spawn_local_endless("client limits", client_limits::tick(Rc::clone(&shard)));
            if shard.index == 0 {
                tasks.spawn_local_endless("bridges", crate::bridges::watch(Rc::clone(&shard)));
            }
            if shard.node.is_member {
                tasks.spawn_local_endless("rounds of rosters", rounds::run(Rc::clone(&shard)));
            }
            if shard.node.is_member && shard.index == 0 {
                tasks.spawn_local_endless("absent subscribers", roster::expire(Rc::clone(&shard)));
            }
            tasks.spawn_local("hosts of clients", hosts::watch(Rc::clone(&shard)));
            receive(&shard).await;
        });
        // Breaks a reference cycle.
        shard.plane.take();
    }

    /// Counters of this shard.
    pub(crate) fn stats(&self) -> &ShardStats {
        &self.node.stats[self.index]
    }

    /// Schedules the writing of outboxes and batches for the end of this turn.
    pub fn schedule_flush(&self) {
        if !self.has_work.replace(true)
            && let Some(waker) = &*self.flusher.borrow()
        {
            waker.wake_by_ref();
        }
    }

    /// The numbers of connections with and without subscriptions, except those of relays.
    pub(crate) fn count_subscribers(&self) -> (usize, usize) {
        let (subscribers, others) = self.by_subscribing();
        (subscribers.len(), others.len())
    }

    fn by_subscribing(&self) -> (Vec<Rc<Connection>>, Vec<Rc<Connection>>) {
        let hub = self.hub.borrow();
        let direct = self.connections.all().into_iter().filter(|one| !relay::is_on_socket(one));
        direct.partition(|connection| hub.counts(connection.seat).any())
    }

    /// Lets all connections finish their commands and end, at the times of the plan. Relays leave by themselves before its end.
    pub(crate) fn drain(&self, plan: DrainPlan) {
        self.is_draining.set(true);
        self.links.tick(self, std::time::Instant::now());
        let (subscribers, others) = self.by_subscribing();
        let counts = (subscribers.len(), others.len());
        let planned = subscribers
            .into_iter()
            .enumerate()
            .map(move |(place, one)| (plan.subscriber(place, counts.0), one));
        let later =
            others.into_iter().enumerate().map(move |(place, one)| (plan.other(place, counts.1), one));
        let mut leaving: Vec<_> = planned.chain(later).map(|(at, one)| (at, Rc::downgrade(&one))).collect();
        for connection in self.connections.all().iter().filter(|one| relay::is_on_socket(one)) {
            relay::tell_leaving(self, connection);
            leaving.push((plan.end(), Rc::downgrade(connection)));
        }
        self.node.tasks.spawn_local("drain", async move {
            let start = tokio::time::Instant::now();
            for (at, connection) in leaving {
                if start.elapsed() < at {
                    tokio::time::sleep_until(start + at).await;
                }
                let Some(connection) = connection.upgrade() else { continue };
                connection.ending.ask_to_leave();
                connection.wake();
            }
        });
    }

    /// Ends the shard's thread.
    pub(crate) fn end(&self) {
        self.has_ended.set(true);
    }

    /// Frees the seat of a connection that has ended.
    pub(crate) fn leave(&self, seat: Seat) {
        self.connections.remove(seat);
        self.hub.borrow_mut().disconnect(seat);
        self.node.release();
    }

    /// Whether the node has not been fenced since a connection began.
    pub(crate) fn serves(&self, connection: &Connection) -> bool {
        connection.generation == self.node.gate.fences()
    }

    /// Closes every connection if the lease has expired. Returns whether it is valid.
    pub(crate) fn check_gate(&self) -> bool {
        let gate = &self.node.gate;
        let fences = gate.fences();
        if fences == self.fences.get() && gate.is_open() {
            return true;
        }
        self.fences.set(fences);
        // A stopping node gives up its lease itself.
        let reason = if self.is_draining.get() { CloseReason::Shutdown } else { CloseReason::Fenced };
        self.links.close_all(reason);
        for connection in self.connections.all() {
            self.cut_off(&connection, reason);
        }
        false
    }

    /// Ends a turn.
    fn flush(&self, seats: &mut Vec<Seat>) {
        let turn = self.turn.take();
        if self.waiting.let_continue() {
            self.schedule_flush();
        }
        if let Some(plane) = &*self.plane.borrow() {
            plane.flush();
        }
        // The other shards come first: they can work while this one writes.
        for (shard, batch) in self.outgoing.borrow_mut().iter_mut().enumerate() {
            if !batch.is_empty() {
                self.node.inboxes[shard].push_batch(batch);
            }
        }
        let due = self.take_due(&turn, seats);
        if !self.check_gate() {
            return;
        }
        // Writes in reverse order, as Redis does. The publisher is usually the last: it gets its reply and
        // sends the next message while the subscribers get theirs. In the other order, a client that reads
        // everything sleeps again and must be woken for each write: a delivery to ten subscribers, one
        // message at a time, cost 7.1 µs instead of 4.4. With a single subscriber there is nothing to wake in
        // between, and it gets its message a sixth sooner if it comes first.
        if seats.len() > 2 {
            seats.reverse();
        }
        for &seat in &*seats {
            if let Some(connection) = self.connections.get(seat) {
                connection.note_written();
                // The task of a blocked connection waits for the socket. A subscriber that is far behind has no time for that.
                if let Some(lane) = connection.stream.lane() {
                    lane.write(self, &connection);
                } else if !connection.outflow.is_blocked() || self.is_far_behind(seat) {
                    connection.outflow.unblock();
                    if self.write(&connection) == Written::Part {
                        connection.wake();
                    }
                }
            }
        }
        self.stats().turns.add(1);
        self.plan_rest(&turn);
        self.links.write_due(self);
        if let Some(deliveries) = due {
            deliveries.note_written(self);
        }
        self.enforce_memory_budget();
    }

    fn open(self: &Rc<Self>, envelope: Envelope) {
        match envelope {
            Envelope::Deliver(message, in_log, ticket) => {
                let receivers = self.deliver_here(message.as_message(), in_log);
                let answer = Envelope::Delivered(ticket, receivers, self.backpressure.take());
                self.outgoing.borrow_mut()[ticket.shard()].push(answer);
            }
            Envelope::DeliverMissing(message, by) => {
                self.deliver_missing_here(message.as_message(), by);
            }
            Envelope::DeliverNumbered(message, label) => {
                self.deliver_numbered_here(&label, message.as_message());
            }
            Envelope::ToPeers(message, options, ticket) => {
                if let Some(plane) = &*self.plane.borrow() {
                    plane.publish(message.as_message(), options, ticket);
                }
            }
            Envelope::Delivered(ticket, receivers, until) => self.complete_part(ticket, receivers, until),
            Envelope::Changed(ticket, applied, parts) => self.changed(ticket, applied, parts),
            Envelope::Adopt(socket) => self.adopt(socket),
            Envelope::Monitor(line) => monitor::append(self, &line),
            Envelope::Run(action) => action(self),
        }
    }

    /// The id of a new connection. Each shard has its own sequence, so that ids are unique.
    pub(crate) fn next_client(&self) -> u64 {
        self.stats().connections.add(1);
        self.connections.adopt() * self.node.settings.shards as u64 + self.index as u64 + 1
    }

    fn adopt(self: &Rc<Self>, socket: Socket) {
        let id = self.next_client();
        let stream = match Stream::new(socket.kind, self.liveness().spread(id), self.node.tls.get()) {
            Ok(stream) => stream,
            Err(error) => {
                tracing::warn!(client = id, addr = socket.caller.ends.peer, %error, "cannot set up a connection");
                self.node.release();
                return;
            }
        };
        stream.admit_link(&self.node);
        let pipe = if let Stream::Pipe(end) = &stream { Some(end.form()) } else { None };
        let seat = {
            let mut hub = self.hub.borrow_mut();
            if pipe == Some(Form::Values) { hub.connect_for_values() } else { hub.connect() }
        };
        self.serve(id, seat, stream, socket.caller);
    }

    /// Starts the task of a new connection.
    pub(crate) fn serve(
        self: &Rc<Self>,
        id: u64,
        seat: Seat,
        stream: Stream,
        caller: Caller,
    ) -> Rc<Connection> {
        let users = Arc::clone(&self.users.borrow());
        let (default, generation) = (users.default_user(), self.fences.get());
        let connection = Connection::new(id, seat, stream, caller, &self.memory_account, default, generation);
        if matches!(connection.stream, Stream::Pipe(_)) {
            access::make_owner(&connection);
        }
        let connection = Rc::new(connection);
        if self.is_draining.get() {
            connection.ending.ask_to_leave();
        }
        self.connections.insert(Rc::clone(&connection));
        #[expect(
            clippy::disallowed_methods,
            reason = "a panic ends only this connection, and is reported there"
        )]
        tokio::task::spawn_local(connection::task::serve(Rc::clone(self), Rc::clone(&connection)));
        connection
    }
}

/// How often all other ready tasks run between the batches for other nodes and the outboxes. The streams to the peers need one
/// turn to write messages and acknowledgements, and the connections below them another one to send the datagrams.
const TURNS_FOR_PEERS: u32 = 2;

/// Runs after an outbox or a batch was filled. The first change wakes it, so it runs after all tasks that
/// were ready in the same turn, and writes the output of all. Datagrams go first: a peer can work while this node writes.
async fn flush_turns(shard: Rc<Shard>) {
    let (mut seats, mut last) = (Vec::new(), Instant::now());
    let mut gathering = pin!(tokio::time::sleep_until(last));
    loop {
        std::future::poll_fn(|context| {
            if shard.flusher.borrow().is_none() {
                *shard.flusher.borrow_mut() = Some(context.waker().clone());
            }
            if shard.has_work.get() {
                return Poll::Ready(());
            }
            let Some(gathered) = shard.gathered.get() else { return Poll::Pending };
            gathering.as_mut().reset(gathered.due().into());
            gathering.as_mut().poll(context)
        })
        .await;
        let interval = shard.node.settings.live.flush_interval_ms.get();
        if interval > 0 {
            gather_until(&shard, last + Duration::from_millis(interval)).await;
            last = Instant::now();
        }
        let plane = shard.plane.borrow().clone();
        if let Some(plane) = plane {
            for _ in 0..TURNS_FOR_PEERS {
                plane.flush();
                run_after_ready_tasks().await;
            }
        }
        if shard.turn.get().is_over() && shard.waiting.are_few() {
            // The runtime checks the sockets only after 61 tasks. With a few busy connections that takes many turns: others waited
            // 50 ms while a client subscribed to a million channels. This makes it check them now.
            tokio::task::yield_now().await;
        }
        shard.has_work.set(false);
        shard.flush(&mut seats);
    }
}

/// Waits until this time, or until the turn must end. The outboxes and batches fill meanwhile.
async fn gather_until(shard: &Shard, end: Instant) {
    let mut end = pin!(tokio::time::sleep_until(end));
    std::future::poll_fn(|context| {
        if shard.turn.get().is_over() {
            return Poll::Ready(());
        }
        // The next change wakes this task, because it can be the last one of the turn.
        shard.has_work.set(false);
        end.as_mut().poll(context)
    })
    .await;
}

/// Lets all tasks run that are ready. In contrast to `yield_now`, it does not check the sockets.
pub(crate) async fn run_after_ready_tasks() {
    let mut has_waited = false;
    std::future::poll_fn(|context| {
        if std::mem::replace(&mut has_waited, true) {
            return Poll::Ready(());
        }
        context.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}

/// Number of entries from other threads that a shard processes before it lets others run, even if the turn is over: its own clients may use
/// up each turn.
const OPENED_TOGETHER: usize = 32;

/// Processes entries from other threads until the shard ends.
async fn receive(shard: &Rc<Shard>) {
    let (mut batch, mut opened, mut copied) = (Vec::new(), 0, 0);
    while !shard.has_ended.get() {
        shard.node.inboxes[shard.index].receive(&mut batch).await;
        if shard.is_look_due() {
            let own = Rc::clone(shard);
            let _ =
                shard.node.tasks.spawn_local("look for subscriptions", async move { own.look().await }).await;
        }
        for envelope in batch.drain(..) {
            let before = shard.turn.get().copied;
            shard.open(envelope);
            (opened, copied) = (opened + 1, copied + shard.turn.get().copied - before);
            if (opened >= OPENED_TOGETHER || copied >= COPIED_IN_A_TURN_MAX) && shard.turn.get().is_over() {
                // Other shards can publish faster than this one writes.
                (opened, copied) = (0, 0);
                shard.schedule_flush();
                tokio::task::yield_now().await;
            }
        }
        shard.schedule_flush();
    }
}
