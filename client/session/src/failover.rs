//! Moves a client from node to node.
//!
//! A client leaves a silent or draining node only when another one has answered. If all nodes stall, nothing is sent twice.

use std::{task::Poll, time::Duration};

use tokio::time::Instant;

use crate::{
    CloseReason, Greeted, MoveCause, NodeLink, NodeNetwork, Notice, Turn,
    gaps::Gaps,
    session::Journey,
    stay::{End, SILENCE, Stay},
};

/// If this many short connections in a row end at the same command, it is the cause. A client with notices then continues without it.
const REJECTIONS_MAX: u32 = 3;

/// Where a client is.
enum State<L> {
    /// The client has no node. The next one that answers leads to `At`.
    Searching,
    /// The client has a node. The end of that connection leads to `Searching`. If the node is silent, drains or is not the home, the answer of another one leads to
    /// `HandingOver`.
    At(Stay<L>),
    /// The client reads the last replies of its node, and sends nothing. The end of that connection, or silence, leads to `At` the next node.
    HandingOver(Stay<L>, Greeted<L>),
}

/// The side of a session that faces the nodes.
pub struct Failover<L> {
    state: State<L>,
    patience: Duration,
    /// Failed attempts and short connections in a row.
    failures: u32,
    /// Since when no node has served the client.
    unserved_since: Option<Instant>,
    gaps: Gaps,
    /// The number of the command at which the last short connections have ended, and how many have.
    rejections: (u64, u32),
    /// A node has failed, and no other one has got the client's commands yet.
    is_interrupted: bool,
}

impl<L: NodeLink> Failover<L> {
    /// For a new client, which waits this long for a node.
    pub fn new(patience: Duration) -> Self {
        Self {
            state: State::Searching,
            patience,
            failures: 0,
            unserved_since: None,
            gaps: Gaps::None,
            rejections: (0, 0),
            is_interrupted: false,
        }
    }

    /// Does what is possible without waiting. After an error, the client must be disconnected.
    pub fn poll(&mut self, turn: &mut Turn<'_, impl NodeNetwork<Link = L>>) -> Result<(), CloseReason> {
        if turn.session.journey == Journey::NotBegun {
            return Ok(());
        }
        // Reading comes first: a command that is sent to a closed connection would count as repeated.
        match self.state.stay().map(|stay| stay.receive(&mut self.gaps, turn)) {
            Some(Err(End::Close(reason))) => return Err(reason),
            Some(Err(End::Move(cause))) => self.leave(cause, turn)?,
            Some(Ok(())) | None => {}
        }
        let is_silent = self.state.stay().is_none_or(|stay| stay.is_silent(turn));
        self.check_service(is_silent, turn)?;
        self.search(is_silent, turn);
        match &mut self.state {
            State::Searching => {}
            State::At(stay) => {
                stay.send(turn, is_silent);
                self.is_interrupted &= !stay.is_restored();
            }
            State::HandingOver(..) if is_silent => self.leave(MoveCause::Silent, turn)?,
            State::HandingOver(stay, _) => {
                stay.link.finish();
                turn.io.write(&mut stay.link);
            }
        }
        debug_assert!(
            self.state.stay().is_some() || !turn.session.has_commands_at_node(),
            "the next node gets every command without a reply"
        );
        Ok(())
    }

    /// Fails if the client must not wait any longer.
    fn check_service<Io: NodeNetwork>(
        &mut self,
        is_silent: bool,
        turn: &mut Turn<'_, Io>,
    ) -> Result<(), CloseReason> {
        let session = &*turn.session;
        let has_commands = !session.is_answered();
        if !is_silent && self.state.stay().is_some_and(|stay| stay.has_served(has_commands)) {
            (self.unserved_since, self.gaps) = (None, Gaps::None);
        } else if turn.io.is_client_busy_elsewhere() && session.subscriptions.is_empty() && !has_commands {
            self.unserved_since = None;
        } else if is_silent {
            // Not since the node's last word: this process may have been paused, and not have read the later ones yet.
            let since = *self.unserved_since.get_or_insert(turn.now);
            if turn.is_due(since + self.patience) {
                return Err(CloseReason::NoNode);
            }
        }
        if turn.has_client_left && has_commands && self.is_delayed(turn) {
            // The client may have timed out, and sent newer commands on another connection. These would undo them.
            self.state = State::Searching;
            return Err(CloseReason::Abandoned);
        }
        Ok(())
    }

    /// Whether a failure keeps the client's commands from a node.
    fn is_delayed<Io>(&self, turn: &mut Turn<'_, Io>) -> bool {
        self.is_interrupted
            || matches!(self.state, State::Searching)
                && self.unserved_since.is_some_and(|since| turn.is_due(since + SILENCE))
    }

    /// Looks for a node if the client needs one.
    fn search(&mut self, is_silent: bool, turn: &mut Turn<'_, impl NodeNetwork<Link = L>>) {
        let found = match &mut self.state {
            State::Searching => turn.io.search(self.failures, None),
            State::At(stay) if is_silent || stay.should_end(turn) => {
                turn.io.search(self.failures, Some(&stay.link))
            }
            State::At(stay) if stay.is_away && stay.is_free(turn) => {
                let found = turn.io.search_home(&stay.link);
                stay.is_away = found.is_pending();
                found
            }
            State::At(stay) => {
                if self.failures > 0 && stay.has_lasted() {
                    self.failures = 0;
                }
                return turn.io.stop_search();
            }
            State::HandingOver(..) => return,
        };
        let Poll::Ready(found) = found else { return };
        turn.has_progress = true;
        let Some(next) = found else {
            self.failures = self.failures.saturating_add(1);
            return;
        };
        self.state = match std::mem::replace(&mut self.state, State::Searching) {
            State::Searching => State::At(Stay::new(next, turn)),
            State::At(stay) | State::HandingOver(stay, _) => State::HandingOver(stay, next),
        };
    }

    fn leave<Io: NodeNetwork<Link = L>>(
        &mut self,
        cause: MoveCause,
        turn: &mut Turn<'_, Io>,
    ) -> Result<(), CloseReason> {
        let (stay, next) = match std::mem::replace(&mut self.state, State::Searching) {
            State::Searching => unreachable!("only a client with a node can leave it"),
            State::At(stay) => (stay, None),
            State::HandingOver(stay, next) => (stay, Some(next)),
        };
        // After a gap the next attempt comes soon: the nodes work.
        self.failures = if cause == MoveCause::Gap {
            1
        } else {
            self.failures.saturating_add(u32::from(!stay.has_lasted()))
        };
        // A node that has not restored the session has got none of its commands, like one that refuses the connection.
        self.is_interrupted |= cause != MoveCause::Drained && stay.is_restored();
        turn.has_progress = true;
        if let Some(number) =
            turn.session.suspect().filter(|_| cause == MoveCause::Lost && !stay.has_lasted())
        {
            self.rejections = (number, if number == self.rejections.0 { self.rejections.1 + 1 } else { 1 });
        }
        turn.io.leave(stay.link, cause);
        if cause != MoveCause::Gap && !turn.session.subscriptions.is_empty() {
            turn.io.notify(Notice::Interrupted, turn.output);
        }
        turn.session.leave_node(cause == MoveCause::Drained)?;
        if Io::HAS_NOTICES && self.rejections.1 == REJECTIONS_MAX {
            (self.rejections, self.failures) = ((0, 0), 0);
            turn.session.drop_suspect(turn.output, &mut turn.events);
        }
        if self.gaps == Gaps::Accepted && cause == MoveCause::Gap {
            return Err(CloseReason::Gap);
        }
        if let Some(next) = next {
            self.state = State::At(Stay::new(next, turn));
        }
        Ok(())
    }

    /// Whether the client is at a node that has its session, and a move could not harm it.
    pub fn is_free<Io>(&self, turn: &mut Turn<'_, Io>) -> bool {
        matches!(&self.state, State::At(stay) if !stay.is_silent(turn) && stay.is_free(turn))
    }

    /// Since when the client has looked for a node, if it has none.
    pub fn searching_since(&self) -> Option<Instant> {
        self.unserved_since.filter(|_| matches!(self.state, State::Searching))
    }

    /// The memory of its buffers.
    pub fn held_bytes(&mut self) -> usize {
        let buffers = self.state.stay().map(|stay| stay.link.buffers());
        buffers.map_or(0, |(input, output)| input.held_bytes() + output.held_bytes())
    }

    /// The connection to the present node.
    pub fn link(&mut self) -> Option<&mut L> {
        self.state.stay().map(|stay| &mut stay.link)
    }

    /// The same when the client has ended, if that node has its session.
    pub fn take_link(&mut self) -> Option<L> {
        match std::mem::replace(&mut self.state, State::Searching) {
            State::Searching => None,
            State::At(stay) | State::HandingOver(stay, _) => stay.is_restored().then_some(stay.link),
        }
    }
}

impl<L> State<L> {
    fn stay(&mut self) -> Option<&mut Stay<L>> {
        match self {
            Self::Searching => None,
            Self::At(stay) | Self::HandingOver(stay, _) => Some(stay),
        }
    }
}
