//! The sidecar's end of its link to a node. `LINK.md` describes the protocol.
//!
//! One task owns the socket. It hands frames to the [`Lane`]s of the clients, and writes all that they have queued in one go.

mod handshake;
mod lane;
mod memory;
mod shared;
mod switch;

use std::{
    future::poll_fn,
    io,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    task::{Context, Poll},
    time::Duration,
};

use carillon_client::{Endpoint, relay::Link};
use carillon_proto::link::NodeState;
use carillon_session::{Intake, SILENCE, Serial, Sight};
use carillon_system::lock::lock;

use self::switch::Switch;
pub(crate) use self::{
    handshake::{connect, is_too_old},
    lane::Lane,
    memory::SharedMemory,
    shared::Shared,
};

/// After this many reads or writes in a row, the clients get their turn.
const PASSES_MAX: usize = 8;

/// A node that has refused a lane gets no new ones for this long.
const FULL_TIME: Duration = Duration::from_millis(100);

/// A link to a node. It ends with its last user.
#[derive(Debug)]
pub(crate) struct Uplink {
    pub(crate) endpoint: Endpoint,
    switch: Arc<Mutex<Switch>>,
    is_given_up: AtomicBool,
}

impl Uplink {
    fn start(socket: Link, endpoint: Endpoint, node: NodeState, shared: Arc<Shared>) -> Self {
        let switch = Arc::new(Mutex::new(Switch::new(node, shared)));
        tokio::spawn(run(socket, Ending(Arc::clone(&switch))));
        Self { endpoint, switch, is_given_up: AtomicBool::new(false) }
    }

    /// What the node has last said about itself.
    pub(crate) fn node<T>(&self, read: impl FnOnce(&NodeState) -> T) -> T {
        read(&lock(&self.switch).node)
    }

    /// Whether it is the right place for a new lane.
    pub(crate) fn is_usable(&self) -> bool {
        let switch = lock(&self.switch);
        let is_silent = switch.signs.heard.elapsed() >= SILENCE || matches!(switch.intake, Intake::Stuck(_));
        let is_full = switch.refused.is_some_and(|at| at.elapsed() < FULL_TIME);
        !(switch.is_closed() || switch.node.is_leaving || is_silent || is_full)
    }

    /// `None` if it has ended.
    pub(crate) fn sight(&self, serial: Serial) -> Option<Sight> {
        let is_usable = self.is_usable();
        let switch = lock(&self.switch);
        let (standing, signs, was_used) = (switch.node.standing, switch.signs, switch.was_used);
        (!switch.is_closed()).then_some(Sight { serial, standing, signs, is_usable, was_used })
    }

    pub(crate) fn has_lanes(&self) -> bool {
        lock(&self.switch).has_lanes()
    }

    /// Notes whether another link leads to the home.
    pub(crate) fn set_left(&self, is_left: bool) {
        lock(&self.switch).set_left(is_left);
    }

    /// Whether its clients should move there.
    pub(crate) fn is_deserted(&self) -> bool {
        lock(&self.switch).is_deserted()
    }

    /// Closes it because it is silent.
    pub(crate) fn give_up(&self) {
        self.is_given_up.store(true, Relaxed);
        self.close();
    }

    pub(crate) fn is_given_up(&self) -> bool {
        self.is_given_up.load(Relaxed)
    }

    /// Resets the connection, and so ends all lanes.
    pub(crate) fn close(&self) {
        lock(&self.switch).close();
    }
}

impl Drop for Uplink {
    fn drop(&mut self) {
        self.close();
    }
}

/// Ends the lanes, however the task ends.
struct Ending(Arc<Mutex<Switch>>);

impl Drop for Ending {
    fn drop(&mut self) {
        lock(&self.0).close();
    }
}

async fn run(mut socket: Link, switch: Ending) {
    loop {
        if let Err(error) = poll_fn(|context| exchange(&mut socket, &mut lock(&switch.0), context)).await {
            return tracing::debug!(%error, "a link has ended");
        }
        tokio::task::yield_now().await;
    }
}

/// Writes and reads. It is ready when it must let other tasks run.
fn exchange(socket: &mut Link, switch: &mut Switch, context: &mut Context<'_>) -> Poll<io::Result<()>> {
    switch.register(context.waker());
    for _ in 0..PASSES_MAX {
        if switch.is_closed() {
            return Poll::Ready(Err(io::ErrorKind::ConnectionAborted.into()));
        }
        // Reading comes first, because it can bring credit.
        let read = socket.poll_read(context)?;
        if !socket.input().is_empty() {
            let used = switch.receive(socket.input(), read.is_ready()).map_err(io::Error::other)?;
            socket.consume(used);
        }
        if socket.is_written() {
            switch.next_round(&mut socket.shared);
        }
        socket.write(context);
        if read.is_pending() && !(socket.is_written() && switch.has_output()) {
            return Poll::Pending;
        }
    }
    Poll::Ready(Ok(()))
}
