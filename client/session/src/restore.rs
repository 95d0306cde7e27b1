//! Gives a new node the state of a session, before it gets the client's commands.

use std::collections::VecDeque;

use bytes::Bytes;
use carillon_proto::gap::GapError;
use tokio::time::Instant;

use crate::{
    Buffer, CloseReason, Kind, MoveCause, NAMES_MAX, NodeNetwork, Notice, Seen, Session, Turn, encode,
    gaps::Gaps, stay::End,
};

/// What the node gets next, when it has answered everything before. A client without subscriptions needs one round trip.
#[derive(Clone, Copy, Debug, Default)]
enum Step {
    /// The login, the session, the scripts and the confirmed subscriptions. Unless `Join` follows, also the request of `Replay`.
    #[default]
    Introduce,
    /// The client's own commands up to its last SUBSCRIBE, so that the replay includes those names.
    Join,
    /// The times at which the client has sent these commands, and the request for all missed messages.
    Replay,
    /// After a gap that the client may pass: the subscriptions again, with the messages that the node has.
    ReplayRest,
    /// If the node lacks messages after an inherited position: the subscriptions again, from the client's own position.
    ReplayOwn,
    /// The wait for the client's last message, and its open transaction.
    Complete,
    /// For an inherited position: the requests for a position of its own, and to hold messages back until `Replay`.
    Hold,
    Done,
}

#[derive(Debug, Default)]
pub(crate) struct Restore {
    next: Step,
    /// For each command of its own without a reply, whether it must succeed.
    awaited: VecDeque<bool>,
    /// Until `Replay`, the position of a client that was closed.
    inherited: Option<Seen>,
    /// From then on, the heir's own position, from before its confirmations. It need not be told of a gap before that.
    own: Option<Seen>,
    /// The time of `Join`. The node has begun the session just before.
    joined: Option<Instant>,
}

impl Restore {
    /// For a node that has the session already, before the first subscriptions of one that has [inherited](Session::inherit) a position.
    pub(crate) fn of_heir(position: Seen) -> Self {
        Self { next: Step::Hold, inherited: Some(position), ..Self::default() }
    }

    /// Sends what is due. Returns whether the node is ready for the client's commands.
    pub(crate) fn proceed(&mut self, session: &mut Session, now: Instant, to_node: &mut Buffer) -> bool {
        while !self.awaits_reply() && !session.has_commands_at_node() {
            self.next = match self.next {
                Step::Introduce if session.subscriptions.is_empty() => {
                    self.introduce(session, to_node);
                    self.complete(session, to_node);
                    Step::Done
                }
                Step::Introduce if joining_commands(session) == 0 => {
                    self.introduce(session, to_node);
                    self.subscribe(session, &session.arrivals.position(true), to_node);
                    Step::Complete
                }
                Step::Introduce => {
                    self.introduce(session, to_node);
                    self.subscribe(session, &["MORE".into()], to_node);
                    Step::Join
                }
                Step::Hold => {
                    // The second request ends the first one, and gets a position. Each needs three arguments.
                    let (hold, end) = (["MORE", "CHANNELS", "0"], ["CHANNELS", "0", "PATTERNS", "0"]);
                    for words in [&hold[..], &end, &hold] {
                        self.extension("SUBSCRIBE", words, true, to_node);
                    }
                    Step::Join
                }
                Step::Join => {
                    (self.joined, session.joins) = (Some(now), self.inherited.is_none().then(Vec::new));
                    session.send_to_node(joining_commands(session), to_node);
                    Step::Replay
                }
                Step::Replay => {
                    self.tell_joins(session, to_node);
                    self.own = self
                        .inherited
                        .take()
                        .map(|position| std::mem::replace(&mut session.arrivals.seen, position));
                    self.extension("SUBSCRIBE", &session.arrivals.position(true), true, to_node);
                    Step::Complete
                }
                Step::ReplayRest => {
                    self.subscribe(session, &session.arrivals.position(false), to_node);
                    Step::Complete
                }
                Step::ReplayOwn => {
                    self.subscribe(session, &session.arrivals.position(true), to_node);
                    Step::Complete
                }
                Step::Complete => {
                    self.complete(session, to_node);
                    Step::Done
                }
                Step::Done => return true,
            };
        }
        false
    }

    /// Whether the node's next reply is not for the client.
    pub(crate) fn awaits_reply(&self) -> bool {
        !self.awaited.is_empty()
    }

    /// Processes that reply.
    pub(crate) fn take<Io: NodeNetwork>(
        &mut self,
        reply: &[u8],
        gaps: &mut Gaps,
        turn: &mut Turn<'_, Io>,
    ) -> Result<(), End> {
        let is_required = self.awaited.pop_front() == Some(true);
        if let Some(GapError { origins }) = GapError::of_reply(reply) {
            self.next = if let Some(own) = self.own.take() {
                turn.session.arrivals.seen = own;
                Step::ReplayOwn
            } else {
                gaps.pass::<Io>(origins.unwrap_or(u64::MAX), turn.now)?;
                // Without a number, the node cannot send the rest either.
                origins.map(|_| Step::ReplayRest).ok_or(End::Move(MoveCause::Gap))?
            };
        } else if is_required && reply.starts_with(b"-") {
            // All nodes have the same users.
            return Err(End::Close(CloseReason::NotRestored));
        } else if matches!(self.next, Step::Complete) && self.awaited.is_empty() {
            turn.io.notify(Notice::Resumed, turn.output);
        }
        Ok(())
    }

    fn introduce(&mut self, session: &mut Session, to_node: &mut Buffer) {
        self.send(&session.relay_request(), true, to_node);
        for setup in session.identity.at_node() {
            self.send(&setup.request, setup.is_required, to_node);
        }
        if session.generation.is_at_old_node() {
            return;
        }
        // The node counts the commands from here on, except those of the extension.
        self.send(&session.begin_generation(), true, to_node);
        session.extensions.iter().for_each(|request| self.send(request, false, to_node));
        session.scripts.texts().for_each(|text| self.extension("SCRIPT", &[text], false, to_node));
    }

    fn subscribe(&mut self, session: &Session, last: &[Bytes], to_node: &mut Buffer) {
        session.subscriptions.commands(last).iter().for_each(|command| self.send(command, true, to_node));
    }

    /// The replay begins before the names of `Join` were asked for. A node of 0.4.0 rejects this, and sends the earlier messages, too.
    fn tell_joins(&mut self, session: &mut Session, to_node: &mut Buffer) {
        let Some((joins, joined)) = session.joins.take().zip(self.joined) else { return };
        for some in joins.chunks(NAMES_MAX) {
            let words = some.iter().flat_map(|((kind, name), came)| {
                let micros = joined.saturating_duration_since(*came).as_micros();
                [kind.word().into(), name.clone(), micros.to_string().into()]
            });
            self.extension("JOINED", &words.collect::<Vec<Bytes>>(), false, to_node);
        }
    }

    fn complete(&mut self, session: &Session, to_node: &mut Buffer) {
        if let Some((origin, number)) = &session.lacked {
            self.extension("AFTER", &[&origin[..], number.to_string().as_bytes()], false, to_node);
        }
        if let Some(transaction) = session.dialogue.transaction() {
            self.send(&encode(&["MULTI"]), true, to_node);
            transaction.commands().for_each(|command| self.send(&command.request, false, to_node));
        }
    }

    fn extension(&mut self, name: &str, args: &[impl AsRef<[u8]>], is_required: bool, to_node: &mut Buffer) {
        let words: Vec<_> =
            [b"CARILLON", name.as_bytes()].into_iter().chain(args.iter().map(AsRef::as_ref)).collect();
        self.send(&encode(&words), is_required, to_node);
    }

    fn send(&mut self, request: &[u8], is_required: bool, to_node: &mut Buffer) {
        to_node.push(request);
        self.awaited.push_back(is_required);
    }
}

/// The number of commands for [`Step::Join`]. They must not block, publish or change how the node treats the next ones.
fn joining_commands(session: &Session) -> usize {
    if session.dialogue.is_in_transaction() || session.generation.is_at_old_node() {
        return 0;
    }
    let harmless = session.dialogue.commands().take_while(|command| {
        matches!(command.kind, Kind::Subscriptions(..) | Kind::Plain | Kind::HiddenSelect)
    });
    (1..).zip(harmless).filter(|(_, command)| command.subscribes()).last().map_or(0, |(count, _)| count)
}
