//! The stay of one client at one node.

use std::{io, time::Duration};

use bytes::Bytes;
use carillon_proto::resp::{Fields, FrameScanner};
use tokio::time::Instant;

use crate::{
    CloseReason, Event, Greeted, MoveCause, NodeLink, NodeNetwork, Notice, Pulse, Turn, gaps::Gaps,
    intake::Intake, numbered::Numbered, restore::Restore, shown,
};

/// A node speaks once a second, also while it runs a blocking command.
pub const SILENCE: Duration = Duration::from_secs(2);

/// A shorter connection counts as a failure: a server may accept connections and close them again.
const LASTING_TIME: Duration = Duration::from_secs(1);

/// A client that was slow within this time may have a backlog at its node. That is safer there than in the history, which all channels share.
const BACKLOG_TIME: Duration = Duration::from_secs(1);

/// Why a stay ends.
pub(crate) enum End {
    Move(MoveCause),
    Close(CloseReason),
}

impl From<io::Error> for End {
    fn from(error: io::Error) -> Self {
        tracing::debug!(%error, "lost a node");
        Self::Move(MoveCause::Lost)
    }
}

/// The stages of a stay, in their order.
#[derive(Debug)]
enum Stage {
    /// The node gets the state of the session.
    Restoring(Box<Restore>),
    /// The node gets the client's commands, and has answered none.
    Restored,
    Replying,
    /// The node has got the client's last command, and the end of the stream.
    Finishing,
}

pub(crate) struct Stay<L> {
    pub(crate) link: L,
    /// The node has announced that it drains.
    is_leaving: bool,
    /// The node has said that another one is the home, and the client has not looked for that yet.
    pub(crate) is_away: bool,
    stage: Stage,
    scanner: FrameScanner,
    opened: Instant,
    heard: Instant,
    was_slow: Option<Instant>,
    sent_bytes: u64,
    intake: Intake,
}

impl<L: NodeLink> Stay<L> {
    pub(crate) fn new<Io>(Greeted { link, period, sent_bytes }: Greeted<L>, turn: &mut Turn<'_, Io>) -> Self {
        turn.session.arrive(period);
        Self {
            link,
            is_leaving: false,
            is_away: false,
            stage: Stage::Restoring(Box::default()),
            scanner: FrameScanner::default(),
            opened: turn.now,
            heard: turn.now,
            was_slow: None,
            sent_bytes,
            intake: Intake::Fine,
        }
    }

    /// Whether one of the two directions has stopped.
    pub(crate) fn is_silent<Io>(&self, turn: &mut Turn<'_, Io>) -> bool {
        let shared = self.link.pulse().filter(|_| !turn.is_client_slow());
        let Pulse { heard, intake } = shared.unwrap_or(Pulse { heard: self.heard, intake: self.intake });
        turn.is_due(heard.max(self.heard) + SILENCE) || matches!(intake, Intake::Stuck(_))
    }

    /// Whether the client should move although its node works.
    pub(crate) fn should_end<Io>(&self, turn: &mut Turn<'_, Io>) -> bool {
        self.is_leaving || self.link.is_deserted() && self.is_free(turn)
    }

    /// Whether a move cannot harm the client.
    pub(crate) fn is_free<Io>(&self, turn: &mut Turn<'_, Io>) -> bool {
        let dialogue = &turn.session.dialogue;
        self.is_restored()
            && dialogue.can_move()
            && !dialogue.is_watching()
            && self.was_slow.is_none_or(|at| turn.is_due(at + BACKLOG_TIME))
    }

    pub(crate) fn is_restored(&self) -> bool {
        !matches!(self.stage, Stage::Restoring(_))
    }

    pub(crate) fn has_lasted(&self) -> bool {
        self.has_spoken_after(LASTING_TIME)
    }

    fn has_spoken_after(&self, time: Duration) -> bool {
        let then = self.opened + time;
        self.heard >= then || self.link.pulse().is_some_and(|pulse| pulse.heard >= then)
    }

    /// Whether the node has done something for the client. Each node may close the connection at the same command.
    pub(crate) fn has_served(&self, has_commands: bool) -> bool {
        match self.stage {
            Stage::Restoring(_) => false,
            Stage::Restored | Stage::Finishing => {
                !has_commands || self.has_spoken_after(SILENCE) && self.intake == Intake::Fine
            }
            Stage::Replying => true,
        }
    }

    /// Restores the session, and sends the client's commands unless they are held.
    pub(crate) fn send(&mut self, turn: &mut Turn<'_, impl NodeNetwork<Link = L>>, is_held: bool) {
        if self.link.is_open() && !is_held {
            let (_, to_node) = self.link.buffers();
            let before = to_node.len();
            if let Stage::Restoring(restore) = &mut self.stage
                && restore.proceed(turn.session, turn.now, to_node)
            {
                (self.stage, turn.has_progress) = (Stage::Restored, true);
                turn.session.arrivals.after_gap = None;
                turn.events.push(Event::Restored);
            }
            if !matches!(self.stage, Stage::Restoring(_))
                && let Some(position) = turn.session.arrivals.inherited.take()
            {
                (self.stage, turn.has_progress) = (Stage::Restoring(Restore::of_heir(position).into()), true);
            }
            let has_commands = !matches!(self.stage, Stage::Restoring(_)) && !turn.session.is_answered();
            let count = if has_commands { turn.session.send_to_node(usize::MAX, to_node) } else { 0 };
            self.sent_bytes += (to_node.len() - before) as u64;
            if count > 0 {
                self.link.note_commands(count);
            }
            if has_commands && turn.is_last {
                // This ends a blocking command.
                self.link.finish();
                self.stage = Stage::Finishing;
            }
        }
        turn.io.write(&mut self.link);
    }

    /// Reads once, and processes all complete values.
    pub(crate) fn receive(
        &mut self,
        gaps: &mut Gaps,
        turn: &mut Turn<'_, impl NodeNetwork<Link = L>>,
    ) -> Result<(), End> {
        if turn.is_client_slow() {
            // A node that is not read is not silent, and its reports are old.
            (self.heard, self.was_slow, self.intake) = (turn.now, Some(turn.now), Intake::Fine);
            return Ok(());
        }
        if turn.io.read(&mut self.link)?.is_pending() {
            return Ok(());
        }
        self.heard = turn.now;
        // Messages need no further pass, unless more input may wait. For any other value, `take` asks for one.
        turn.has_progress |= !self.link.is_drained();
        let mut input = std::mem::take(self.link.buffers().0);
        while !input.is_empty() {
            let len = match messages(&input, turn).map_err(End::Close)? {
                0 => match self.scanner.scan(&input).map_err(io::Error::other)? {
                    Some(len) => self.take(&input[..len], gaps, turn)?,
                    None => break,
                },
                len => len,
            };
            self.scanner = FrameScanner::default();
            input.advance(len);
        }
        if let Some(payload) = self.link.take_payload() {
            long_message(&input, &payload, turn)?;
            (input, self.scanner) = Default::default();
        }
        *self.link.buffers().0 = input;
        Ok(())
    }

    /// Processes a value. Returns how much of it is done.
    fn take<Io: NodeNetwork>(
        &mut self,
        value: &[u8],
        gaps: &mut Gaps,
        turn: &mut Turn<'_, Io>,
    ) -> Result<usize, End> {
        turn.has_progress = true;
        let done = match &mut self.stage {
            _ if value.starts_with(b">") => self.take_push(value, gaps, turn)?.map(|()| value.len()),
            Stage::Restoring(restore) if restore.awaits_reply() => {
                let taken = restore.take(value, gaps, turn);
                if let Err(End::Close(CloseReason::NotRestored)) = taken {
                    tracing::warn!(node = %self.link, reply = shown(value), "the next node rejects a client");
                }
                taken.map(|()| Some(value.len()))?
            }
            _ if turn.session.dialogue.monitored(value, turn.output) => Some(value.len()),
            stage if !turn.session.is_answered() => {
                if matches!(stage, Stage::Restored) {
                    *stage = Stage::Replying;
                }
                self.intake = Intake::Fine;
                turn.session.reply(value, turn.output, &mut turn.events)
            }
            _ => None,
        };
        done.ok_or_else(|| {
            tracing::warn!(node = %self.link, bytes = value.len(), "a node has sent a value that the protocol does not allow");
            End::Move(MoveCause::Lost)
        })
    }

    /// `None` if the push violates the protocol.
    fn take_push<Io: NodeNetwork>(
        &mut self,
        push: &[u8],
        gaps: &mut Gaps,
        turn: &mut Turn<'_, Io>,
    ) -> Result<Option<()>, End> {
        let mut fields = Fields(push);
        let mut note_lacked = |mut stamp: Fields<'_>| {
            // Until then, that of the previous node counts.
            if self.is_restored() {
                turn.session.lacked = stamp.bulk().map(<[u8]>::to_vec).zip(stamp.integer());
            }
        };
        match fields.aggregate().and(fields.bulk()).unwrap_or_default() {
            b"carillon-alive" => note_lacked(fields),
            b"carillon-session" => {
                let Some(period) = fields.integer() else { return Ok(None) };
                turn.session.dialogue.queue.period = period as u64;
                self.intake =
                    self.intake.after(fields.integer().map(|bytes| bytes as u64), self.sent_bytes, turn.now);
            }
            b"carillon-leaving" => self.is_leaving = true,
            b"carillon-away" => self.is_away = true,
            b"carillon-gap" => {
                gaps.pass::<Io>(1, turn.now)?;
                turn.io.notify(Notice::Gap, turn.output);
                return Ok(turn.session.arrivals.seen.take_gap(fields));
            }
            b"carillon-closed" => {
                let reason = fields.bulk().unwrap_or_default();
                note_lacked(fields);
                return Err(match reason {
                    b"client_closed" if matches!(self.stage, Stage::Finishing) => {
                        End::Close(CloseReason::ClientClosed)
                    }
                    b"client_closed" | b"shutdown" => End::Move(MoveCause::Drained),
                    _ if Io::HAS_NOTICES => End::Move(MoveCause::Lost),
                    b"bridge_lost" => {
                        // The nodes have all their own messages from here on.
                        turn.session.arrivals.after_gap = Some(turn.session.position().clone());
                        End::Close(CloseReason::Gap)
                    }
                    // This connection has waited while a slow client read the last output of the previous one.
                    b"auth_timeout" | b"idle" if !self.is_restored() => End::Move(MoveCause::Lost),
                    b"idle" if turn.io.is_client_busy_elsewhere() => End::Move(MoveCause::Lost),
                    reason => {
                        tracing::info!(node = %self.link, reason = shown(reason), "a node closes a connection");
                        End::Close(CloseReason::ClosedByNode)
                    }
                });
            }
            _ => return Ok(turn.session.notice(push, turn.output, &mut turn.events)),
        }
        Ok(Some(()))
    }
}

/// Passes on the messages with which the input begins. Returns their length.
fn messages(input: &[u8], turn: &mut Turn<'_, impl NodeNetwork>) -> Result<usize, CloseReason> {
    let (len, count) = turn.session.messages(input, turn.now, turn.output)?;
    if count > 0 {
        turn.io.note_messages(count);
    }
    Ok(len)
}

/// Passes on a message whose payload is apart from its head.
fn long_message(head: &[u8], payload: &[Bytes], turn: &mut Turn<'_, impl NodeNetwork>) -> Result<(), End> {
    let message = Numbered::read_head(head, payload.iter().map(Bytes::len).sum());
    let message = message.ok_or_else(|| io::Error::other("a payload does not fit its message"))?;
    let Turn { io, session, output, now, .. } = turn;
    if session
        .long_message(&message, *now, output, |output| io.pass_on(payload, output))
        .map_err(End::Close)?
    {
        io.note_messages(1);
    }
    Ok(())
}
