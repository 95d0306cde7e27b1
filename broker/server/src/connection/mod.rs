//! The state of a connection that the shard uses, and its pending publishes.

mod ending;
pub(crate) mod entries;
pub(crate) mod error_loop;
mod held;
pub(crate) mod in_flight;
mod inflow;
mod outflow;
mod patience;
pub(crate) mod reader;
pub(crate) mod state;
pub(crate) mod task;
pub(crate) mod waiting;

use std::{
    cell::{Cell, Ref, RefCell},
    future::Future,
    pin::Pin,
    rc::Rc,
    sync::Arc,
    time::Instant,
};

use bytes::Bytes;
use carillon_acl::User;
use carillon_hub::{Message, SHARED_BYTES_MIN, Seat};
use carillon_keys::{Proposal, Proposer};
use carillon_mesh::PublishOptions;
use carillon_proto::{
    limits::CHANGE_BYTES_MAX,
    position::{Publication, Stamp},
    resp::{Encoder, Request},
};
use tokio::sync::oneshot;

use crate::{
    CloseReason, Shard,
    command::oversized,
    connection::{
        ending::Ending,
        held::HeldPublishes,
        in_flight::{InFlight, Kind, Pending, PendingResult},
        inflow::Inflow,
        outflow::Outflow,
        patience::{PROBE_TIME, Patience},
        state::{ClientState, Queued},
        waiting::TaskWait,
    },
    link::Lane,
    listen::per_address::AddressSlot,
    observe::{label::Label, stats::CALLS_PER_TIMED, trail::Fact},
    resume::relay::{self, Relay},
    shard::{
        inbox::Ticket,
        memory_account::{AccountedBytes, MemoryAccount},
    },
    transport::{Caller, Ends, Stream},
};

/// A command that waits for other shards or nodes. Returns its encoded reply.
pub(crate) type Deferred = Pin<Box<dyn Future<Output = DeferredReply>>>;

/// The encoded reply of a deferred command.
pub(crate) enum DeferredReply {
    /// Only for this client.
    Own(Vec<u8>),
    /// A long reply, or one for several clients.
    Shared(Bytes),
}

impl AsRef<[u8]> for DeferredReply {
    fn as_ref(&self) -> &[u8] {
        match self {
            Self::Own(reply) => reply,
            Self::Shared(reply) => reply,
        }
    }
}

impl From<Vec<u8>> for DeferredReply {
    fn from(reply: Vec<u8>) -> Self {
        Self::Own(reply)
    }
}

/// The state of a connection that the shard uses.
#[derive(Debug)]
pub(crate) struct Connection {
    pub(crate) id: u64,
    pub(crate) seat: Seat,
    /// How often the shard had closed all of its connections before this one.
    pub(crate) generation: u64,
    pub(crate) stream: Stream,
    pub(crate) peer: String,
    pub(crate) local: Arc<str>,
    /// The connection came to the address for Sentinel clients, and has its commands only.
    pub(crate) is_sentinel: bool,
    pub(crate) address_slot: RefCell<Option<AddressSlot>>,
    /// A link has taken over its socket.
    pub(crate) has_become_link: Cell<bool>,
    pub(crate) state: RefCell<ClientState>,
    pub(crate) label: Label,
    /// Set by CARILLON RELAY. RESET comes from the relay's client, and does not end it.
    pub(crate) relay: Cell<Option<Relay>>,
    /// With a session: its publisher and its generation.
    pub(crate) publisher: Cell<Option<(u64, u64)>>,
    /// The connection's user has all rights, so that commands need no checks. False before authentication.
    pub(crate) is_unchecked: Cell<bool>,
    pub(crate) waiting: TaskWait,
    pub(crate) inflow: Inflow,
    pub(crate) outflow: Outflow,
    pub(crate) ending: Ending,
    /// Size of incomplete and pending requests.
    pub(crate) unread_input: AccountedBytes,
    in_flight: RefCell<InFlight>,
    held: RefCell<HeldPublishes>,
    patience: RefCell<Patience>,
    /// Size of the changes in flight and of their replies, which wait in this node's memory.
    changes: AccountedBytes,
    /// Receivers of the last completed publish, for a script.
    pub(crate) last_receivers: Cell<u64>,
    /// The reply to the last request of the kind [`Kind::Commit`].
    pub(crate) committed: RefCell<Option<Vec<u8>>>,
    /// A peer may lack its publishes up to this one, although they have their replies.
    pub(crate) lacked_publish: Cell<Option<Stamp>>,
    /// After EXEC, messages for this client are held back until the publishes before this one have their replies.
    held_until: Cell<Option<u64>>,
}

impl Connection {
    pub(crate) fn new(
        id: u64,
        seat: Seat,
        stream: Stream,
        caller: Caller,
        memory_account: &MemoryAccount,
        default: &Arc<User>,
        generation: u64,
    ) -> Self {
        let now = Instant::now();
        let Caller { ends: Ends { peer, local, is_sentinel }, address_slot } = caller;
        Self {
            id,
            seat,
            generation,
            stream,
            peer,
            local,
            is_sentinel,
            address_slot: RefCell::new(address_slot),
            has_become_link: Cell::new(false),
            state: RefCell::new(ClientState::new(now, default)),
            is_unchecked: Cell::new(default.is_open() && default.is_unrestricted()),
            label: Label::default(),
            relay: Cell::new(None),
            publisher: Cell::new(None),
            waiting: TaskWait::default(),
            inflow: Inflow::new(now),
            outflow: Outflow::default(),
            ending: Ending::default(),
            unread_input: memory_account.part(),
            in_flight: RefCell::default(),
            held: RefCell::default(),
            patience: RefCell::default(),
            changes: memory_account.part(),
            last_receivers: Cell::new(0),
            committed: RefCell::default(),
            lacked_publish: Cell::new(None),
            held_until: Cell::new(None),
        }
    }

    /// Closes the connection. Only the first reason counts.
    pub(crate) fn close(&self, reason: CloseReason) {
        self.ending.close(reason);
        self.wake();
    }

    /// Closes the connection without further output.
    pub(crate) fn cut_off(&self, reason: CloseReason) {
        self.ending.cut_off(reason);
        self.wake();
    }

    pub(crate) fn is_closing(&self) -> bool {
        self.ending.reason().is_some()
    }

    pub(crate) fn wake(&self) {
        self.waiting.wake();
    }

    /// Appends a reply, unless the client has disabled it. It follows those of the requests in flight.
    pub(crate) fn reply(&self, shard: &Shard, write: impl FnOnce(&mut Encoder<'_>)) {
        let state = self.state.borrow();
        if !state.wants_reply() {
            return;
        }
        let mut in_flight = self.in_flight.borrow_mut();
        if in_flight.len() == 0 {
            drop((in_flight, state));
            return self.push(shard, write);
        }
        let mut reply = Vec::new();
        write(&mut Encoder::new(&mut reply, state.protocol));
        self.changes.set(self.changes.get() + reply.len());
        in_flight.push(Pending {
            parts_left: 0,
            kind: Kind::Done,
            result: PendingResult::Reply(reply),
            wants_reply: true,
            bytes: 0,
            began: None,
            record: None,
        });
    }

    /// Counts an error and replies with it.
    pub(crate) fn reply_error(&self, shard: &Shard, text: impl AsRef<[u8]>) {
        shard.stats().count_error(text.as_ref());
        self.reply(shard, |reply| reply.error(text));
    }

    /// Appends output that is sent even if replies are disabled: confirmations of subscriptions.
    pub(crate) fn push(&self, shard: &Shard, write: impl FnOnce(&mut Encoder<'_>)) {
        shard.hub.borrow_mut().reply(self.seat, write);
        shard.schedule_flush();
    }

    /// Appends an encoded reply. A long one is not copied.
    pub(crate) fn push_encoded(&self, shard: &Shard, reply: DeferredReply) {
        let len = reply.as_ref().len();
        shard.note_replied(len);
        let mut hub = shard.hub.borrow_mut();
        match reply {
            reply if len < SHARED_BYTES_MIN => hub.append(self.seat, reply.as_ref()),
            DeferredReply::Own(reply) => {
                let reply = hub.sharer().share(reply);
                hub.append_shared(self.seat, reply);
            }
            DeferredReply::Shared(reply) => hub.append_shared(self.seat, reply),
        }
        drop(hub);
        shard.schedule_flush();
        if len >= SHARED_BYTES_MIN {
            // Hundreds of clients may get long replies in the same turn.
            shard.enforce_memory_budget();
        }
    }

    /// Ends a wait of the connection's task when it closes. A fenced node closes its connections, and may not reach the leader for hours.
    pub(crate) async fn unless_closing<T>(&self, wait: impl Future<Output = Option<T>>) -> Option<T> {
        let mut wait = std::pin::pin!(wait);
        std::future::poll_fn(
            |context| if self.is_closing() { None.into() } else { wait.as_mut().poll(context) },
        )
        .await
    }

    /// Runs PUBLISH or SPUBLISH. Its reply follows those of earlier publishes.
    ///
    /// As in Redis 7.2, a client that publishes to itself gets the reply before the message, if the reply is
    /// known at once.
    pub(crate) fn publish(&self, shard: &Shard, message: Message<'_>, publication: Option<Publication>) {
        if self.has_held_publishes() || self.in_flight.borrow().waits_for_log_before(u64::MAX) {
            return self.hold_publish(shard, message, publication);
        }
        let is_held = shard.hub.borrow_mut().hold_messages_of_subscriber(self.seat);
        self.start_publish(shard, message, publication, true);
        if is_held {
            shard.hub.borrow_mut().release_messages(self.seat);
        }
    }

    /// Publishes for a script, which gets the result instead of the client. It has published `index` messages before.
    pub(crate) fn publish_for_script(&self, shard: &Shard, message: Message<'_>, index: u64) {
        let publication =
            self.state.borrow().movable.as_ref().and_then(|movable| movable.script_publication(index));
        self.start_publish(shard, message, publication, false);
    }

    /// Leads the results of a request in flight back to this connection.
    fn ticket(&self, shard: &Shard, number: u64) -> Ticket {
        Ticket::Client { shard: shard.index, seat: self.seat, client: self.id, number }
    }

    fn start_publish(
        &self,
        shard: &Shard,
        message: Message<'_>,
        publication: Option<Publication>,
        is_command: bool,
    ) {
        let mut in_flight = self.in_flight.borrow_mut();
        let number = in_flight.next_number();
        let ticket = self.ticket(shard, number);
        let (wants_reply, came, repeated_by) = {
            let state = self.state.borrow();
            (is_command && state.wants_reply(), state.last_active, state.repeated_by())
        };
        let continues = if wants_reply { self.patience.borrow_mut().publish() } else { is_command };
        // Large messages gain nothing by sharing writes, and their rate depends on quick acknowledgements.
        let is_patient = continues && message.payload.len() < SHARED_BYTES_MIN;
        let (receivers, mut parts_left) =
            shard.publish(message, PublishOptions { publication, is_patient, repeated_by }, ticket);
        self.waiting.delay_for_subscribers(shard.backpressure.take());
        if shard.node.is_member && wants_reply && self.patience.borrow_mut().wants_probe(came) {
            parts_left += 1;
            shard.complete_part_after(ticket, PROBE_TIME);
        }
        let fact = if parts_left == 0 { Fact::Received(receivers as u32) } else { Fact::Sent };
        let at = if is_command { came } else { Instant::now() };
        let record = shard.trails.borrow_mut().published(self, message, (at, repeated_by > 0), fact);
        if parts_left == 0 && in_flight.len() == 0 {
            drop(in_flight);
            self.last_receivers.set(receivers);
            if wants_reply {
                self.push(shard, |reply| reply.count(receivers));
            }
            return;
        }
        in_flight.limit(shard.node.publisher_bytes_max.load(std::sync::atomic::Ordering::Relaxed));
        let began = number.is_multiple_of(CALLS_PER_TIMED).then_some(came);
        in_flight.push(Pending {
            parts_left,
            kind: Kind::Publish,
            result: PendingResult::Receivers { counted: receivers, promised: 0 },
            wants_reply,
            bytes: message.payload.len(),
            began,
            record: Some(record),
        });
    }

    /// The connection's replies so far are being written.
    pub(crate) fn note_written(&self) {
        self.patience.borrow_mut().written(self.requests_in_flight());
    }

    /// Proposes requests about keys, with their size and the expected size of their results. The reply follows those of earlier ones.
    /// Returns false if that reply is an error of this node.
    pub(crate) fn propose(
        &self,
        shard: &Shard,
        kind: Kind,
        (bytes, result_bytes): (usize, usize),
        proposal: impl FnOnce(Proposer, u64) -> Proposal,
    ) -> bool {
        let refusal = match shard.node.ban_on_changes.get() {
            Some(ban) if kind != Kind::Read => Some(format!("ERR {ban}")),
            _ => (bytes > CHANGE_BYTES_MAX).then(|| format!("ERR a change of {bytes} bytes is above the limit of {CHANGE_BYTES_MAX}; write less at once")),
        };
        refusal.iter().for_each(|text| oversized::note_refusal(shard, text));
        let objection = || self.state.borrow().movable.as_ref()?.numbering.objection();
        if let Some(text) = refusal.as_deref().or_else(objection) {
            self.reply_error(shard, text);
            return false;
        }
        self.inflow.outdate_keys();
        let mut in_flight = self.in_flight.borrow_mut();
        let number = in_flight.next_number();
        let state = &mut *self.state.borrow_mut();
        let command = state.movable.as_mut().and_then(|movable| {
            let command = movable.numbering.for_log(state.protocol, kind == Kind::Read);
            movable.account(shard);
            command
        });
        in_flight.push(Pending {
            parts_left: 1,
            kind,
            result: PendingResult::Proposed(bytes),
            wants_reply: state.wants_reply(),
            bytes: bytes + result_bytes,
            began: (kind != Kind::Read).then_some(state.last_active),
            record: None,
        });
        self.changes.set(self.changes.get() + bytes);
        let ticket = self.ticket(shard, number);
        let node = Arc::clone(&shard.node);
        let answer = move |applied| node.answer_proposal(ticket, applied);
        let database = state.database.into();
        let proposal = |me, number| Proposal { database, session: command, ..proposal(me, number) };
        shard.node.keys.propose(self.generation, state.protocol, Box::new(answer), proposal);
        shard.submit_soon();
        true
    }

    /// Runs `propose` for an XADD, and records the entry for traces.
    pub(crate) fn add_entry(&self, shard: &Shard, request: Request<'_>, propose: impl FnOnce()) {
        let number = self.in_flight.borrow().next_number();
        propose();
        let mut trails = shard.trails.borrow_mut();
        match self.in_flight.borrow_mut().just_proposed(number) {
            Some(pending) => pending.record = Some(trails.added(self, request, Fact::Sent)),
            None => _ = trails.added(self, request, Fact::Rejected),
        }
    }

    /// Replies to a count of this size when it ends. It can wait seconds for a hung node, so later publishes start meanwhile.
    pub(crate) fn count(
        &self,
        shard: &Rc<Shard>,
        bytes: usize,
        reply: impl Future<Output = Vec<u8>> + 'static,
    ) {
        let (mut in_flight, (wanted, unwanted)) = (self.in_flight.borrow_mut(), oneshot::channel());
        let (number, seat, id, own) = (in_flight.next_number(), self.seat, self.id, Rc::clone(shard));
        in_flight.push(Pending {
            parts_left: 1,
            kind: Kind::Count,
            result: PendingResult::Counting { bytes, _wanted: wanted },
            wants_reply: self.state.borrow().wants_reply(),
            bytes,
            began: None,
            record: None,
        });
        self.changes.set(self.changes.get() + bytes);
        shard.node.tasks.spawn_local("count of subscribers", async move {
            let reply = tokio::select! {
                reply = reply => reply,
                _ = unwanted => return,
            };
            if let Some(connection) = own.connections.of_client(seat, id) {
                connection.changed(&own, number, reply, 0);
            }
        });
    }

    /// A part of a publish is complete.
    pub(crate) fn delivered(&self, shard: &Shard, number: u64, more: u64) {
        relay::note_published(shard, self);
        self.complete(shard, number, |request| {
            if let PendingResult::Receivers { counted, .. } = &mut request.result {
                *counted += more;
            }
        });
    }

    /// This many further subscribers will get the message of a publish. Its last part must follow.
    pub(crate) fn promise(&self, number: u64, receivers: u64) {
        if let Some(Pending { result: PendingResult::Receivers { promised, .. }, .. }) =
            self.in_flight.borrow_mut().get_mut(number)
        {
            *promised = receivers;
        }
    }

    /// A change of keys or a count has this reply. It waits for this many parts of the publishes of a script.
    pub(crate) fn changed(&self, shard: &Shard, number: u64, reply: Vec<u8>, parts: u32) {
        shard.stats().count_reply(&reply);
        self.complete(shard, number, |request| {
            self.changes.set(self.changes.get() + reply.len());
            if let PendingResult::Proposed(bytes) | PendingResult::Counting { bytes, .. } =
                std::mem::replace(&mut request.result, PendingResult::Reply(reply))
            {
                self.changes.set(self.changes.get().saturating_sub(bytes));
            }
            request.parts_left += parts;
        });
    }

    /// A part of a request in flight is complete. Sends the replies that no longer have to wait.
    fn complete(&self, shard: &Shard, number: u64, add: impl FnOnce(&mut Pending)) {
        self.in_flight.borrow_mut().complete_part(number, add);
        let next = || self.in_flight.borrow_mut().pop_complete();
        while let Some(request) = next() {
            if let Some(began) = request.began {
                let stats = shard.stats();
                let time =
                    if request.kind == Kind::Publish { &stats.publish_time } else { &stats.change_time };
                time.record(began.elapsed(), 1);
            }
            if let Some(record) = request.record {
                let fact = match &request.result {
                    PendingResult::Receivers { counted, .. } if shard.node.lacked.get().is_some() => {
                        Fact::ReceivedAtLeast(*counted as u32)
                    }
                    PendingResult::Receivers { counted, .. } => Fact::Received(*counted as u32),
                    // The reply to XADD is an id, unless it is an error or null.
                    PendingResult::Reply(reply) if matches!(reply[..], [b'$', b'1'..=b'9', ..]) => {
                        Fact::Stored
                    }
                    _ => Fact::Rejected,
                };
                shard.trails.borrow_mut().settle(record, fact);
            }
            match request.result {
                PendingResult::Receivers { counted, promised } => {
                    let receivers = counted + promised;
                    self.last_receivers.set(receivers);
                    self.lacked_publish.set(shard.node.lacked.get());
                    if request.wants_reply {
                        self.push(shard, |reply| reply.count(receivers));
                    }
                }
                PendingResult::Proposed(_) | PendingResult::Counting { .. } => {}
                PendingResult::Reply(encoded) => {
                    self.changes.set(self.changes.get().saturating_sub(encoded.len()));
                    if request.kind == Kind::Commit {
                        self.committed.replace(Some(encoded));
                    } else if request.wants_reply {
                        self.push_encoded(shard, encoded.into());
                    }
                }
            }
        }
        if self.held_until.get().is_some() {
            self.release_if_answered(shard);
        }
        self.wake();
    }

    /// Messages must not interrupt the array of EXEC, also when an earlier transaction gets its last reply.
    pub(crate) fn hold_messages(&self, shard: &Shard) {
        self.held_until.set(None);
        shard.hub.borrow_mut().hold_messages(self.seat);
    }

    /// Whether messages wait for the last reply of a transaction.
    pub(crate) fn holds_messages(&self) -> bool {
        self.held_until.get().is_some()
    }

    /// The next command of EXEC. After the last one, messages can follow the array.
    pub(crate) fn next_executing(&self, shard: &Shard) -> Option<Queued> {
        let mut state = self.state.borrow_mut();
        state.executing.as_ref()?;
        let next = state.next_executing();
        drop(state);
        if next.is_none() {
            self.held_until.set(Some(self.in_flight.borrow().next_number()));
            self.release_if_answered(shard);
        }
        next
    }

    fn release_if_answered(&self, shard: &Shard) {
        if self.held_until.get().is_some_and(|until| self.in_flight.borrow().is_answered_before(until)) {
            self.held_until.set(None);
            shard.hub.borrow_mut().release_messages(self.seat);
            shard.schedule_flush();
        }
    }

    /// Memory of the connection outside of the hub.
    pub(crate) fn held_bytes(&self) -> usize {
        let state = self.state.borrow();
        let queued = state.transaction.as_ref().map_or(0, |transaction| transaction.held.get());
        let executing = state.executing.as_ref().map_or(0, |executing| executing.held.get());
        let held: usize = self.held.borrow().iter().map(|held| held.bytes.get()).sum();
        let in_lane = self.stream.lane().map_or(0, Lane::held_bytes);
        self.unread_input.get() + in_lane + self.changes.get() + held + queued + executing
    }

    /// Drops what it has not executed, and stops counting the rest: the connection is closed.
    pub(crate) fn drop_requests(&self) {
        self.unread_input.set(0);
        self.changes.set(0);
        self.stream.lane().inspect(|lane| lane.close());
        self.drop_held_publishes();
        // The command that needs the memory may be its own.
        if let Ok(mut state) = self.state.try_borrow_mut() {
            (state.transaction, state.executing) = (None, None);
        }
    }

    /// Tells the other end of a pipe that no reply is outstanding, if that is so.
    pub(crate) fn report_answered(&self, shard: &Shard) {
        if let Stream::Pipe(pipe) = &self.stream
            && self.waiting.is_idle()
            && self.requests_in_flight() == 0
            && self.state.borrow().transaction.is_none()
            && shard.hub.borrow().unsent_bytes(self.seat) == 0
        {
            pipe.set_answered();
        }
    }

    /// Number of requests that wait for other shards or nodes.
    pub(crate) fn requests_in_flight(&self) -> usize {
        self.in_flight.borrow().len()
    }

    pub(crate) fn in_flight(&self) -> Ref<'_, InFlight> {
        self.in_flight.borrow()
    }

    /// Whether another publish or change must wait for earlier ones.
    pub(crate) fn has_many_in_flight(&self) -> bool {
        self.in_flight.borrow().is_full()
    }
}
