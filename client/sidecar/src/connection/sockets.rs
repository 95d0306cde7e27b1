//! The real network, for the session of one client.

use std::{
    io,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use carillon_client::{
    ConnectError,
    relay::{Link, NodeSocket},
};
use carillon_session::{Greeted, NodeNetwork};
use tokio::time::Instant;

use super::router::Router;
use crate::{
    CloseReason, MoveCause, Sidecar,
    attempt::{Dial, is_full},
    nodes::Finding,
    pod::Pod,
};

/// The nodes count as full after this many refusals in a row, or this time. A load balancer may lead the next attempt to one with room.
const REFUSALS_MAX: u32 = 6;
const REFUSED_TIME_MAX: Duration = Duration::from_secs(1);

pub(super) type Turn<'a, 'b> = carillon_session::Turn<'a, Sockets<'a, 'b>>;

pub(super) struct Sockets<'a, 'b> {
    pub(super) sidecar: &'a Sidecar,
    pub(super) pod: &'a Pod,
    pub(super) context: &'a mut Context<'b>,
    pub(super) search: &'a mut Search,
    pub(super) router: &'a mut Router,
}

#[derive(Default)]
pub(super) struct Search {
    /// The client's attempt to reach a node.
    dial: Option<Dial<Greeted<NodeSocket>>>,
    /// The number of rescues when the client last reached one.
    rescues: u64,
    /// The last node has refused the client for a gap, and no message has arrived since.
    is_refused: bool,
    /// Since when the attempts have found only full nodes, and how many have.
    found_full: Option<(Instant, u32)>,
}

/// Fails if a client that has had no node since this time would wait in vain: patience is for outages, not for refusals.
pub(super) fn check_search(since: Instant, turn: &mut Turn<'_, '_>) -> Result<(), CloseReason> {
    let (sidecar, now) = (turn.io.sidecar, turn.now);
    let is_full = |(since, count)| count >= REFUSALS_MAX || now >= since + REFUSED_TIME_MAX;
    // A client that has had a node keeps waiting: the place of its old connection becomes free.
    if turn.io.search.found_full.is_some_and(is_full) && !turn.session.has_moved() {
        turn.output.push(b"-ERR max number of clients reached\r\n");
        return Err(CloseReason::TooManyClients);
    }
    // When the nodes turn TLS on, the successor of this sidecar can serve the client.
    if turn.is_due(since + sidecar.settings.leaving_time())
        && matches!(sidecar.survey.finding(&sidecar.nodes), Finding::Refusal(_))
    {
        return Err(CloseReason::NoNode);
    }
    Ok(())
}

impl NodeNetwork for Sockets<'_, '_> {
    type Link = NodeSocket;

    fn search(&mut self, failures: u32, present: Option<&NodeSocket>) -> Poll<Option<Greeted<NodeSocket>>> {
        let nodes = &self.sidecar.nodes;
        let start = || {
            present.iter().for_each(|node| nodes.avoid(&node.endpoint));
            nodes.dial(failures, Some(Arc::clone(&self.pod.dials)))
        };
        // Read first, so that no rescue is missed. The client that discovers one therefore moves twice.
        let rescues = nodes.rescues();
        let found = std::task::ready!(poll_dial(&mut self.search.dial, start, self.context));
        if found.is_ok() {
            self.search.rescues = rescues;
        }
        self.search.found_full = found.as_ref().is_err_and(is_full).then(|| {
            self.search
                .found_full
                .map_or_else(|| (Instant::now(), 1), |(since, count)| (since, count.saturating_add(1)))
        });
        Poll::Ready(found.inspect_err(|error| tracing::debug!(%error, "no node answers")).ok())
    }

    fn stop_search(&mut self) {
        self.search.dial = None;
    }

    fn read(&mut self, node: &mut NodeSocket) -> Poll<io::Result<()>> {
        if self.search.rescues != self.sidecar.nodes.rescues() {
            return Poll::Ready(Err(io::ErrorKind::ConnectionAborted.into()));
        }
        node.link.poll_read(self.context).map_ok(|()| self.sidecar.nodes.note_heard())
    }

    fn write(&mut self, node: &mut NodeSocket) {
        node.link.write(self.context);
    }

    fn leave(&mut self, node: NodeSocket, cause: MoveCause) {
        self.sidecar.nodes.avoid(&node.endpoint);
        // A client asks node after node for the messages that it has missed. That search is one move.
        if std::mem::replace(&mut self.search.is_refused, cause == MoveCause::Gap) && cause == MoveCause::Gap
        {
            return tracing::debug!(%node, "this node lacks the missed messages, too");
        }
        self.sidecar.stats.moves[cause as usize].add(1);
        tracing::info!(%node, cause = cause.label(), "a client leaves its node: {}", cause.meaning());
    }

    fn is_client_busy_elsewhere(&self) -> bool {
        self.router.uses_redis()
    }

    fn note_messages(&mut self, count: u64) {
        self.search.is_refused &= count == 0;
        self.sidecar.stats.messages.add(count);
    }
}

/// Reads once. Returns whether there is new input.
pub(super) fn read(turn: &mut Turn<'_, '_>, link: &mut Link) -> io::Result<bool> {
    let read = link.poll_read(turn.io.context);
    turn.has_progress |= read.is_ready();
    Ok(read?.is_ready())
}

/// The client's user at the nodes, for an error.
pub(super) fn user_name<'a>(turn: &'a Turn<'_, '_>) -> &'a [u8] {
    turn.io.router.rights().map_or_default(|rights| rights.user(&turn.session.identity).name)
}

/// Starts or continues an attempt to connect.
pub(super) fn poll_dial<T>(
    dial: &mut Option<Dial<T>>,
    start: impl FnOnce() -> Dial<T>,
    context: &mut Context<'_>,
) -> Poll<Result<T, ConnectError>> {
    let result = std::task::ready!(dial.get_or_insert_with(start).as_mut().poll(context));
    *dial = None;
    Poll::Ready(result)
}
