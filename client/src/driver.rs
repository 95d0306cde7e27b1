//! The future that owns a connection's socket. It writes requests, reads replies and messages, sends PING to
//! a silent server, and reports the end of the connection.

use std::{
    pin::pin,
    sync::Arc,
    time::{Duration, SystemTime},
};

use bytes::{Buf as _, Bytes, BytesMut};
use carillon_proto::resp::ValueDecoder;
use carillon_session::encode;
use tokio::{
    sync::mpsc,
    time::{Instant, sleep_until},
};

use crate::{
    ConnectionLost, LossCause, RequestError, SubscriptionKind,
    completeness::Completeness,
    connection::Shared,
    line::{Line, give_back},
    message::Pushed,
    order::Order,
    pending_replies::PendingReplies,
    queue::{QueueSender, Room},
    roaming::Arrival,
};

/// Longest silence that can be set: an infinite duration would overflow the clock.
const SILENCE_CEILING: Duration = Duration::from_hours(8760);

/// Drives a connection. Nothing happens on it unless [`run`](Self::run) is polled.
pub(crate) struct Driver {
    line: Line,
    /// Whether the first server is a node in this process.
    pub(crate) is_in_process: bool,
    input: BytesMut,
    /// Has decoded the start of the input, if that is an incomplete value.
    decoder: ValueDecoder,
    orders: mpsc::Receiver<Order>,
    has_users: bool,
    pending_replies: PendingReplies,
    queue: Option<QueueSender>,
    /// A message that does not fit into the queue, and the time since when. Reading stops meanwhile.
    parked: Option<(Pushed, Instant)>,
    last_heard: SystemTime,
    completeness: Completeness,
    /// When data last arrived, a PING was sent, or reading was paused.
    last_sign: Instant,
    shared: Arc<Shared>,
}

impl Driver {
    pub(crate) fn new(
        line: Line,
        input: BytesMut,
        is_in_process: bool,
        shared: Arc<Shared>,
        orders: mpsc::Receiver<Order>,
    ) -> Self {
        let decoder = ValueDecoder::new(shared.settings.value_bytes_max());
        Self {
            line,
            is_in_process,
            input,
            decoder,
            orders,
            has_users: true,
            pending_replies: PendingReplies::new(shared.protocol, shared.endpoint.clone()),
            queue: None,
            parked: None,
            last_heard: SystemTime::now(),
            completeness: Completeness::default(),
            last_sign: Instant::now(),
            shared,
        }
    }

    /// Runs until the connection is lost, or until it is unused and all requests have their replies.
    pub(crate) async fn run(mut self) {
        let Err(cause) = self.serve().await else { return };
        let lost = ConnectionLost {
            endpoint: self.pending_replies.endpoint.clone(),
            cause,
            last_heard: self.last_heard,
            complete_until: self.completeness.complete_until(),
        };
        // Set before anyone can notice that the task has ended.
        let _ = self.shared.lost.set(lost.clone());
        self.pending_replies.fail(&lost);
        self.orders.close();
        while let Some(order) = self.orders.recv().await {
            order.refuse(lost.clone().into());
        }
    }

    async fn serve(&mut self) -> Result<(), LossCause> {
        self.receive()?;
        let mut timer = pin!(sleep_until(self.deadline()));
        while self.has_users || self.pending_replies.waiting() > 0 {
            // Every message extends this deadline. The timer is only updated when it expires: setting it
            // costs more than processing a message.
            let deadline = self.deadline();
            if deadline < timer.deadline() {
                timer.as_mut().reset(deadline);
            }
            // The order matters. Limited work comes first, so that nothing starves. The clock comes last, so
            // that a delayed task does not treat the server as silent.
            tokio::select! {
                biased;
                room = wait_for_room(self.queue.as_ref(), self.parked.as_ref()), if self.parked.is_some() => {
                    self.unpark(room);
                    self.receive()?;
                }
                order = self.orders.recv(), if self.takes_orders() => match order {
                    Some(order) => self.carry_out_all(order),
                    None => self.has_users = false,
                },
                () = wait_for_end(self.queue.as_ref()), if self.queue.is_some() => {
                    self.farewell();
                    self.receive()?;
                }
                exchanged = self.line.exchange(self.parked.is_none().then_some(&mut self.input), self.has_users) => {
                    if exchanged? {
                        (self.last_heard, self.last_sign) = (SystemTime::now(), Instant::now());
                        self.completeness.heard();
                        self.receive()?;
                    }
                }
                () = &mut timer => {
                    if self.deadline() <= Instant::now() {
                        self.check_silence()?;
                    }
                    timer.as_mut().reset(self.deadline());
                }
            }
            give_back(&mut self.input);
        }
        Ok(())
    }

    fn takes_orders(&self) -> bool {
        self.has_users
            && self.line.has_room()
            && self.pending_replies.waiting() < self.shared.settings.requests_in_flight_max.max(1)
    }

    /// Executes this request, and those that wait behind it, with one write.
    fn carry_out_all(&mut self, first: Order) {
        self.carry_out(first);
        while self.takes_orders()
            && let Ok(order) = self.orders.try_recv()
        {
            self.carry_out(order);
        }
    }

    /// Processes all complete values, as long as there is room for messages.
    fn receive(&mut self) -> Result<(), LossCause> {
        while self.parked.is_none() {
            let Some((value, used)) = self.decoder.decode(&self.input)? else {
                if self.receive_arrival() {
                    continue;
                }
                break;
            };
            self.input.advance(used);
            let had_ping = self.pending_replies.has_ping();
            let pushed = self.pending_replies.receive(value)?;
            if had_ping && !self.pending_replies.has_ping() {
                self.completeness.answered();
            }
            self.hand_on(pushed.map(Pushed::Message));
        }
        Ok(())
    }

    /// Processes what follows the input on a roaming connection. Returns false if there is nothing.
    fn receive_arrival(&mut self) -> bool {
        let Line::Roaming(roaming) = &mut self.line else { return false };
        match roaming.next_arrival() {
            None => return false,
            Some(Arrival::Bytes(bytes)) => self.input.extend_from_slice(&bytes),
            Some(Arrival::Node(endpoint)) => self.pending_replies.endpoint = endpoint,
            Some(Arrival::Pushed(mut pushed)) => {
                if let Pushed::Interrupted(lost) = &mut pushed {
                    lost.complete_until = self.completeness.complete_until();
                }
                self.hand_on(self.pending_replies.takes_messages().then_some(pushed));
            }
        }
        true
    }

    /// Queues a message for the subscriber, or stores it until there is room.
    fn hand_on(&mut self, pushed: Option<Pushed>) {
        if let (Some(message), Some(queue)) = (pushed, &self.queue) {
            match queue.room_now(&message) {
                Some(room) => queue.push(message, room),
                None => self.parked = Some((message, Instant::now())),
            }
        }
    }

    fn unpark(&mut self, room: Option<Room>) {
        if let (Some((message, _)), Some(queue), Some(room)) = (self.parked.take(), &self.queue, room) {
            queue.push(message, room);
        }
        // Reading was paused: the server's silence starts now.
        self.last_sign = Instant::now();
    }

    fn carry_out(&mut self, order: Order) {
        let endpoint = || self.shared.endpoint.clone();
        match order {
            Order::Request { reply, .. } if !self.pending_replies.takes_requests() => {
                let _ = reply.send(Err(RequestError::OnlySubscriptions { endpoint: endpoint() }));
            }
            Order::Request { bytes, reply } => {
                self.line.put(bytes);
                self.pending_replies.sent_request(reply);
            }
            Order::Subscribe { done, queue: Some(_), .. }
                if self.queue.as_ref().is_some_and(|queue| !queue.is_closed()) =>
            {
                let _ = done.send(Err(RequestError::AlreadySubscribed { endpoint: endpoint() }));
            }
            Order::Subscribe { bytes, kind, names, done, queue } => {
                if queue.is_some() {
                    self.farewell();
                    self.queue = queue;
                }
                self.line.put(bytes);
                self.pending_replies.sent_subscribe(kind, names, done);
            }
            Order::Unsubscribe { bytes, kind, names, done } => {
                self.line.put(bytes);
                self.pending_replies.sent_unsubscribe(kind, &names, done);
            }
        }
    }

    /// Unsubscribes after the subscriber was dropped.
    fn farewell(&mut self) {
        self.queue = None;
        self.parked = None;
        for kind in SubscriptionKind::ALL {
            let names = self.pending_replies.take_farewell(kind);
            if !names.is_empty() {
                let mut words = vec![Bytes::from_static(kind.unsubscribe().as_bytes())];
                words.extend(names);
                self.line.put(encode(&words));
            }
        }
    }

    fn silence_max(&self) -> Duration {
        self.shared.settings.silence_time_max.min(SILENCE_CEILING)
    }

    fn deadline(&self) -> Instant {
        if let Some((_, since)) = &self.parked {
            return *since + self.silence_max();
        }
        let silent = self.last_sign + self.silence_max() / 2;
        self.proof_due().map_or(silent, |due| due.min(silent))
    }

    /// When to send the next PING, which shows that no message is missing.
    fn proof_due(&self) -> Option<Instant> {
        let is_wanted = self.queue.is_some() && !self.pending_replies.has_ping();
        self.completeness.due().filter(|_| is_wanted)
    }

    fn check_silence(&mut self) -> Result<(), LossCause> {
        let silence_max = self.silence_max();
        if let Some((_, since)) = &mut self.parked {
            // The subscriptions of a `Client` have their own time limits.
            if self.pending_replies.waiting() > 0 && matches!(self.line, Line::Direct(_)) {
                return Err(LossCause::SubscriberTooSlow(silence_max));
            }
            // Only the subscriber itself waits: the server has its own limits.
            *since = Instant::now();
            return Ok(());
        }
        if self.pending_replies.has_ping() {
            self.last_sign = Instant::now();
            return self.line.leave_server(LossCause::Silent(silence_max), self.completeness.waited());
        }
        self.completeness.asked();
        self.line.put(encode(&["ping"]));
        self.pending_replies.sent_ping();
        self.last_sign = Instant::now();
        Ok(())
    }
}

async fn wait_for_room(queue: Option<&QueueSender>, parked: Option<&(Pushed, Instant)>) -> Option<Room> {
    match (queue, parked) {
        (Some(queue), Some((message, _))) => queue.room(message).await,
        _ => None,
    }
}

async fn wait_for_end(queue: Option<&QueueSender>) {
    match queue {
        Some(queue) => queue.closed().await,
        None => std::future::pending().await,
    }
}
