//! The sidecar's end of its link to a node. `LINK.md` describes the protocol.
//!
//! One task owns the socket. It hands frames to the [`Lane`]s of the clients, and writes all that they have queued in one go.

mod handshake;
mod lane;
mod memory;
mod switch;

use std::{
    future::poll_fn,
    io,
    sync::{Arc, Mutex},
    task::{Context, Poll},
};

use carillon_client::{Endpoint, relay::Link};
use carillon_proto::link::NodeState;
use carillon_session::SILENCE;
use carillon_system::lock::lock;

use self::switch::Switch;
pub(crate) use self::{
    handshake::{connect, is_too_old},
    lane::Lane,
    memory::SharedMemory,
};

/// After this many reads or writes in a row, the clients get their turn.
const PASSES_MAX: usize = 8;

/// A link to a node. It ends with its last user.
#[derive(Debug)]
pub(crate) struct Uplink {
    pub(crate) endpoint: Endpoint,
    switch: Arc<Mutex<Switch>>,
}

impl Uplink {
    fn start(socket: Link, endpoint: Endpoint, node: NodeState, memory: Arc<SharedMemory>) -> Self {
        let switch = Arc::new(Mutex::new(Switch::new(node, memory)));
        tokio::spawn(run(socket, Ending(Arc::clone(&switch))));
        Self { endpoint, switch }
    }

    /// What the node has last said about itself.
    pub(crate) fn node<T>(&self, read: impl FnOnce(&NodeState) -> T) -> T {
        read(&lock(&self.switch).node)
    }

    /// Whether it is the right place for a new lane.
    pub(crate) fn is_usable(&self) -> bool {
        let switch = lock(&self.switch);
        !switch.is_closed() && !switch.node.is_leaving && switch.heard.elapsed() < SILENCE
    }

    pub(crate) fn is_closed(&self) -> bool {
        lock(&self.switch).is_closed()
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
