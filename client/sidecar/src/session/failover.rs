//! Moves a client from node to node.
//!
//! A client leaves a silent or draining node only when another one has answered. If all nodes stall, nothing is sent twice.

use std::time::Duration;

use tokio::time::Instant;

use super::{
    node::{End, Node, SILENCE},
    turn::Turn,
};
use crate::{
    CloseReason, MoveCause,
    link::Link,
    servers::{Dial, Greeted},
    session::Place,
};

/// By this time after its last word, a paused node has run the changes that it had, or has lost its lease.
const SETTLING_TIME: Duration = Duration::from_secs(4);

/// How often a client asks for its missed messages. A node that has just entered lacks them, and a load balancer may lead to it several times.
const GAPS_MAX: u32 = 20;

/// If the attempts take this long, fewer are enough: the client gets no new messages meanwhile.
const GAP_TIME: Duration = Duration::from_secs(3);
const GAPS_MIN: u32 = 3;

/// A shorter connection counts as a failure: a server may accept connections and close them again.
const LASTING_TIME: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(super) struct Failover {
    node: Option<Node>,
    dial: Option<Dial<Greeted>>,
    /// The next node, while the present one sends its last replies.
    next: Option<Greeted>,
    failures: u32,
    /// Since when no node has served the client.
    unserved_since: Option<Instant>,
    /// When a node first lacked the missed messages, and how many have.
    gaps: Option<(Instant, u32)>,
    /// Until then, new commands could overtake changes that the last node has got.
    held_until: Option<Instant>,
    /// A node has failed, and no other one has got the client's commands yet.
    is_interrupted: bool,
}

impl Failover {
    pub(super) fn poll(&mut self, turn: &mut Turn<'_, '_>) -> Result<(), CloseReason> {
        if !turn.session.needs_node {
            return Ok(());
        }
        // Reading comes first: a command that is sent to a closed connection may have run, as far as anyone knows.
        match self.node.as_mut().map(|node| node.receive(turn)) {
            Some(Err(End::Close(reason))) => return Err(reason),
            Some(Err(End::Move(cause))) => self.leave(cause, turn)?,
            Some(Ok(())) | None => {}
        }
        let is_silent = self.node.as_ref().is_none_or(|node| node.is_silent(turn));
        if is_silent {
            self.check_patience(turn)?;
        } else if self.node.as_ref().is_some_and(|node| node.has_served(turn)) {
            (self.unserved_since, self.gaps) = (None, None);
        }
        if is_silent || self.node.as_ref().is_some_and(|node| node.is_leaving) {
            self.find_next(turn);
        } else {
            self.dial = None;
            if self.failures > 0
                && self.node.as_ref().is_some_and(|node| node.heard >= node.opened + LASTING_TIME)
            {
                self.failures = 0;
            }
        }
        if turn.has_client_left && turn.session.waits_for(Place::Nodes) && self.is_delayed(turn) {
            // It may have timed out, and sent newer commands on another connection. These would undo them.
            self.node = None;
            return Err(CloseReason::Abandoned);
        }
        if let Some(next) = self.next.take_if(|_| is_silent) {
            self.leave(MoveCause::Silent, turn)?;
            turn.session.needs_login = Some(next.needs_login);
            (self.node, turn.has_progress) = (Some(Node::new(next, turn.now)), true);
        } else if let Some(node) = &mut self.node {
            if self.next.is_some() {
                // The subscriptions end here before they begin there: a server that is counted twice would be asked for two answers.
                node.link.finish();
            }
            self.held_until.take_if(|until| turn.is_due(*until));
            node.send(turn, is_silent || self.held_until.is_some());
            self.is_interrupted &= !node.is_restored() || self.held_until.is_some();
        }
        Ok(())
    }

    /// Whether a failure keeps the client's commands from a node.
    fn is_delayed(&self, turn: &mut Turn<'_, '_>) -> bool {
        self.is_interrupted
            || self.node.is_none() && self.unserved_since.is_some_and(|since| turn.is_due(since + SILENCE))
    }

    fn find_next(&mut self, turn: &mut Turn<'_, '_>) {
        if self.next.is_some() {
            return;
        }
        let nodes = &turn.sidecar.nodes;
        let start = || {
            self.node.iter().for_each(|node| nodes.avoid(&node.endpoint));
            nodes.dial(self.failures)
        };
        match turn.dial(&mut self.dial, start) {
            Some(Ok(next)) => self.next = Some(next),
            Some(Err(error)) => {
                tracing::debug!(%error, "no node answers");
                self.failures = self.failures.saturating_add(1);
            }
            None => {}
        }
    }

    fn check_patience(&mut self, turn: &mut Turn<'_, '_>) -> Result<(), CloseReason> {
        let session = &turn.session;
        if session.uses_redis && session.subscriptions.is_empty() && !session.waits_for(Place::Nodes) {
            self.unserved_since = None;
            return Ok(());
        }
        // Not since the node's last word: this process may have been paused, and not have read the later ones yet.
        let since = *self.unserved_since.get_or_insert(turn.now);
        if turn.is_due(since + turn.sidecar.settings.patience) { Err(CloseReason::NoNode) } else { Ok(()) }
    }

    fn leave(&mut self, cause: MoveCause, turn: &mut Turn<'_, '_>) -> Result<(), CloseReason> {
        let Some(node) = self.node.take() else { return Ok(()) };
        turn.has_progress = true;
        turn.sidecar.nodes.avoid(&node.endpoint);
        turn.sidecar.stats.moves[cause as usize].add(1);
        tracing::info!(node = %node.endpoint, cause = cause.label(), "a client leaves its node: {}", cause.meaning());
        self.failures = self.failures.saturating_add(u32::from(turn.now < node.opened + LASTING_TIME));

        self.is_interrupted |= cause != MoveCause::Drained;
        let may_change_keys = turn.session.leave_node(cause == MoveCause::Drained)?;
        if may_change_keys && cause == MoveCause::Silent {
            self.held_until = Some(node.heard + SETTLING_TIME);
        }
        if cause == MoveCause::Gap {
            let (since, count) = self.gaps.get_or_insert((turn.now, 0));
            (*count, self.failures) = (*count + 1, 1);
            if *count >= GAPS_MAX || *count >= GAPS_MIN && turn.now >= *since + GAP_TIME {
                return Err(CloseReason::Gap);
            }
        }
        Ok(())
    }

    pub(super) fn held_bytes(&self) -> usize {
        self.node.as_ref().map_or(0, |node| node.link.held_bytes())
    }

    pub(super) fn into_link(self) -> Option<Link> {
        self.node.map(|node| node.link)
    }
}
