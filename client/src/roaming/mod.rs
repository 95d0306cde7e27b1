//! A connection that moves between nodes. It drives the same [`Session`] as the sidecar, and looks like one server to its driver.

mod nodes;

use std::{
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, Waker, ready},
    time::Duration,
};

use carillon_proto::{
    pipe::Piece,
    position::Origin,
    resp::{Protocol, RequestDecoder},
};
use carillon_session::{Buffer, Command, Failover, Numbers, Publications, Session, Turn, encode};
use tokio::time::{Instant, Sleep, sleep_until};

use self::nodes::{Nodes, Polled};
use crate::{
    ConnectError, ConnectionLost, Endpoint, LossCause, connection::Shared, dialer::Dialer, handshake::Opened,
    link::NodeSocket, message::Pushed, pushes,
};

/// What the driver gets.
pub(crate) enum Arrival {
    /// Whole replies and messages.
    Bytes(Buffer),
    Pushed(Pushed),
    /// What follows is from this node.
    Node(Endpoint),
}

/// The last time that a connection had no node.
#[derive(Debug, Default)]
pub(crate) struct Outage {
    /// The connection still has none.
    pub(crate) is_searching: bool,
    pub(crate) lost: Option<ConnectionLost>,
    /// The result of the last attempt to find another.
    pub(crate) error: Option<Arc<ConnectError>>,
}

pub(crate) struct Roaming {
    session: Session,
    failover: Failover<NodeSocket>,
    nodes: Nodes,
    /// How long its commands wait for a node.
    pub(crate) patience: Duration,
    decoder: RequestDecoder,
    /// The last origin of a node in this process, as positions spell it.
    origin: Option<(Origin, String)>,
    timer: Pin<Box<Sleep>>,
}

impl Roaming {
    pub(crate) fn new(first: Opened, dialer: &Arc<Dialer>, shared: &Arc<Shared>, patience: Duration) -> Self {
        let random = || rand::random_range(1..i64::MAX);
        let mut session = Session::new(Numbers::new(random(), random()), usize::MAX, Publications::of_one());
        session.identity.protocol = Some(Protocol::Resp3);
        Self {
            session,
            failover: Failover::new(patience),
            nodes: Nodes::new(first, Arc::clone(dialer), Arc::clone(shared)),
            patience,
            decoder: RequestDecoder::new(usize::MAX),
            origin: None,
            timer: Box::pin(sleep_until(Instant::now())),
        }
    }

    pub(crate) fn has_room(&self) -> bool {
        self.session.has_room()
    }

    pub(crate) fn put(&mut self, command: Vec<u8>) {
        let mut command = Command::encoded(command, &mut self.decoder);
        command.came = command.subscribes().then(Instant::now);
        self.session.push(command);
    }

    /// Closes the connection to the present node, even if no other one answers.
    pub(crate) fn leave_node(&mut self, cause: LossCause) {
        self.nodes.failure = Some(cause);
    }

    pub(crate) fn next_arrival(&mut self) -> Option<Arrival> {
        self.nodes.arrivals.pop_front()
    }

    /// Works until something has arrived. The end is reported after all that has.
    pub(crate) fn poll(
        &mut self,
        context: &mut Context<'_>,
        may_read: bool,
        has_users: bool,
    ) -> Poll<Result<(), LossCause>> {
        loop {
            if may_read && !self.nodes.arrivals.is_empty() {
                return Poll::Ready(Ok(()));
            }
            if self.nodes.is_over {
                return if may_read { Poll::Ready(Err(self.nodes.last_cause())) } else { Poll::Pending };
            }
            let (now, mut output) = (Instant::now(), Buffer::default());
            let mut turn = Turn {
                io: Polled { nodes: &mut self.nodes, context },
                session: &mut self.session,
                output: &mut output,
                output_bytes_max: if may_read { usize::MAX } else { 0 },
                has_client_left: !has_users,
                is_last: false,
                now,
                wake_at: None,
                has_progress: false,
                events: Vec::new(),
            };
            let result = self.failover.poll(&mut turn);
            let Turn { wake_at, has_progress, .. } = turn;
            self.nodes.is_over |= result.is_err();
            self.nodes.pass_on(&mut output);
            self.take_values(now);
            if !has_progress && !self.nodes.is_over {
                let Some(next) = wake_at else { return Poll::Pending };
                // Each message postpones a deadline. Setting the timer would cost more than the message.
                if next < self.timer.deadline() || self.timer.deadline() <= now {
                    self.timer.as_mut().reset(next);
                }
                ready!(self.timer.as_mut().poll(context));
            }
        }
    }

    /// Passes on the messages of a node in this process, up to its next bytes.
    fn take_values(&mut self, now: Instant) {
        let Some(node) = self.failover.link() else { return };
        while let Some(Piece::Message(delivery)) = node.link.pieces.front() {
            let origin = delivery.label.stamp.origin;
            self.origin.take_if(|(last, _)| *last != origin);
            let (_, text) = self.origin.get_or_insert_with(|| (origin, origin.to_string()));
            if self.session.is_new(text.as_bytes(), delivery.label, now) {
                self.nodes
                    .arrivals
                    .extend(pushes::delivered(delivery).map(Pushed::Message).map(Arrival::Pushed));
            }
            node.link.pieces.pop_front();
        }
    }
}

/// Without QUIT, counts would wait for a subscriber whose program has ended.
impl Drop for Roaming {
    fn drop(&mut self) {
        if let Some(node) = self.failover.link().filter(|_| !self.session.subscriptions.is_empty()) {
            node.link.output.push(&encode(&["quit"]));
            node.link.write(&mut Context::from_waker(Waker::noop()));
        }
    }
}
