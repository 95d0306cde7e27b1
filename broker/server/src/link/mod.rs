//! The node's end of a sidecar's link. `client/sidecar/LINK.md` describes the protocol.
//!
//! Each lane is an ordinary [`Connection`] of the link's shard, so logins, limits and counts need no rule about links. Only the bytes
//! take another way: the link's task hands out the input, and the end of a turn writes all outboxes together.

mod input;
mod lane;
mod links;
mod lost;
mod order;
mod output;

use std::{
    cell::{Cell, RefCell},
    future::poll_fn,
    io::IoSlice,
    net::SocketAddr,
    rc::{Rc, Weak},
    sync::atomic::Ordering::Relaxed,
    task::{Context, Poll},
    time::{Duration, Instant},
};

use ahash::HashMap;
use carillon_proto::link::{LaneId, NodeState};

pub(crate) use self::{lane::Lane, links::Links};
use self::{order::Order, output::Output};
use crate::{
    CloseReason, Shard, access,
    command::dispatch::{Call, Flow},
    connection::{Connection, task::linger, waiting::TaskWait},
    listen::per_address::AddressSlot,
    shard::memory_account::AccountedBytes,
    transport::{Ends, Stream, tls::HANDSHAKE_TIME_MAX},
};

/// A link in which no client is logged in ends after this time. It needs no login itself, so a stranger could keep it for ever.
const UNUSED_TIME_MAX: Duration = Duration::from_secs(60);

/// The link of one sidecar.
#[derive(Debug)]
pub(crate) struct Link {
    shard: Weak<Shard>,
    stream: Stream,
    ends: Ends,
    /// The addresses of the node and the sidecar; none for a Unix socket.
    addrs: Option<(SocketAddr, SocketAddr)>,
    _address_slot: Option<AddressSlot>,
    lanes: RefCell<HashMap<LaneId, Weak<Connection>>>,
    /// The beginning of a frame.
    unfinished: RefCell<Vec<u8>>,
    received_bytes: Cell<u64>,
    output: RefCell<Output>,
    order: Order,
    /// The last state that the sidecar has got; none during the handshake.
    told: RefCell<Option<NodeState>>,
    /// When it last had a client that is logged in, to the second.
    used: Cell<Instant>,
    end: Cell<Option<CloseReason>>,
    task: TaskWait,
    held: AccountedBytes,
}

/// Runs CARILLON LINK, which turns a new connection into a link.
pub(crate) fn begin(call: &Call<'_>) -> Flow {
    let (shard, connection) = (call.shard, call.connection);
    let is_idle =
        connection.requests_in_flight() == 0 && shard.hub.borrow().is_between_replies(connection.seat);
    if !is_idle || connection.relay.get().is_some() || shard.hub.borrow().counts(connection.seat).any() {
        return call.error("ERR CARILLON LINK must be the first command of a connection");
    }
    if shard.node.links.load(Relaxed) as u64 >= shard.node.settings.live.clients_max.get() {
        return call.error("ERR max number of clients reached");
    }
    let stream = match connection.stream.for_link(&shard.node) {
        Ok(stream) => stream,
        Err(error) => return call.error(format!("ERR cannot begin a link: {error}")),
    };
    // This fits into the buffer of every new connection. Any further input so far is dropped, because it was not encrypted.
    if let Err(error) = connection.stream.try_write(&[IoSlice::new(b"+OK\r\n")]) {
        return Flow::Close(CloseReason::from_io(&error));
    }
    let link = Rc::new(Link {
        shard: Rc::downgrade(shard),
        addrs: stream.addrs(),
        stream,
        ends: Ends { peer: connection.peer.clone(), local: connection.local.clone(), is_sentinel: false },
        _address_slot: connection.address_slot.take(),
        lanes: RefCell::new(HashMap::with_hasher(shard.node.hasher.clone())),
        unfinished: RefCell::default(),
        received_bytes: Cell::new(0),
        output: RefCell::default(),
        order: Order::default(),
        told: RefCell::default(),
        used: Cell::new(Instant::now()),
        end: Cell::new(None),
        task: TaskWait::default(),
        held: shard.memory_account.part(),
    });
    #[expect(clippy::disallowed_methods, reason = "a panic ends only this link")]
    tokio::task::spawn_local(serve(Links::add(shard, link)));
    connection.has_become_link.set(true);
    Flow::Close(CloseReason::Quit)
}

async fn serve(member: links::Member) {
    let (shard, link) = (&member.shard, &member.link);
    loop {
        let worked = poll_fn(|context| link.poll(shard, context)).await;
        if let Err(reason) = worked {
            break link.close(reason);
        }
        tokio::task::yield_now().await;
    }
    if link.end.get() == Some(Link::DRAINED) {
        linger(&link.stream).await;
    }
}

impl Link {
    /// The end of a link whose last lane has left a draining node, with all its replies.
    const DRAINED: CloseReason = CloseReason::Quit;

    /// Reads, and continues blocked output. It is ready when it must let other tasks run, or has ended.
    fn poll(self: &Rc<Self>, shard: &Rc<Shard>, context: &mut Context<'_>) -> Poll<Result<(), CloseReason>> {
        self.task.register(context.waker());
        let mut has_more = false;
        while self.end.get().is_none()
            && !has_more
            && self.output.borrow().is_continued_by_task()
            && self.stream.poll_write_ready(context).is_ready()
        {
            has_more = self.write(shard);
        }
        if let Some(reason) = self.end.get() {
            return Poll::Ready(Err(reason));
        }
        if !self.output.borrow().is_flooded() {
            has_more |= self.read(shard, context)?;
        }
        if self.order.poll(shard, context) {
            self.connections().iter().for_each(|connection| connection.wake());
        }
        if has_more { Poll::Ready(Ok(())) } else { Poll::Pending }
    }

    /// Ends the link with all its lanes. Only the first reason counts.
    pub(crate) fn close(&self, reason: CloseReason) {
        if self.end.get().is_none() {
            self.end.set(Some(reason));
            self.drop_buffers();
            self.task.wake();
        }
    }

    fn drop_buffers(&self) {
        self.output.take();
        self.unfinished.take();
        self.held.set(0);
    }

    fn note_memory(&self) {
        let input = self.unfinished.borrow().len() + self.stream.undecrypted_bytes();
        let lanes = self.lanes.borrow().capacity() * size_of::<(LaneId, Weak<Connection>)>();
        self.held.set(input + lanes + self.output.borrow().held_bytes());
    }

    fn connections(&self) -> Vec<Rc<Connection>> {
        self.lanes.borrow().values().filter_map(Weak::upgrade).collect()
    }

    fn has_login(&self, shard: &Shard) -> bool {
        self.lanes
            .borrow()
            .values()
            .filter_map(Weak::upgrade)
            .any(|one| !access::is_unauthenticated(shard, &one))
    }

    /// Sends the node's state, unless the sidecar knows it and needs no sign of life.
    fn tell_state(self: &Rc<Self>, state: &NodeState, is_sign_of_life: bool) {
        let is_new = self.told.borrow().as_ref() != Some(state);
        if self.stream.is_handshaking() || !(is_new || is_sign_of_life) {
            return;
        }
        let received_bytes = is_sign_of_life.then(|| self.received_bytes.get());
        self.send(|out| NodeState { received_bytes, ..state.clone() }.write(out));
        if is_new {
            self.told.replace(Some(state.clone()));
        }
    }

    /// Called once a second, and when the node begins to drain.
    fn tick(self: &Rc<Self>, shard: &Shard, state: &NodeState, now: Instant) {
        if self.has_login(shard) {
            self.used.set(now);
        }
        if self.end.get().is_some() {
            return;
        }
        let unused = now.saturating_duration_since(self.used.get());
        if self.stream.is_handshaking() && (unused >= HANDSHAKE_TIME_MAX || shard.is_draining.get()) {
            return self.close(CloseReason::TlsTimeout);
        } else if unused >= UNUSED_TIME_MAX {
            return self.close(CloseReason::Idle);
        }
        self.output.borrow_mut().shrink();
        self.lanes.borrow_mut().shrink_to_fit();
        self.tell_state(state, false);
    }
}
