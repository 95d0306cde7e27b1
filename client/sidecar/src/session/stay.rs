//! The connection of one client to one node.

use std::{io, time::Duration};

use carillon_client::Endpoint;
use carillon_proto::resp::Fields;
use tokio::time::Instant;

use super::turn::Turn;
use crate::{
    CloseReason, MoveCause,
    link::{Link, shown},
    servers::Greeted,
    session::{Numbered, Place, Refusal, Restore},
};

/// A node speaks once a second, also while it runs a blocking command.
pub(super) const SILENCE: Duration = Duration::from_secs(2);

/// Why the connection ends.
pub(super) enum End {
    Move(MoveCause),
    Close(CloseReason),
}

impl From<io::Error> for End {
    fn from(error: io::Error) -> Self {
        tracing::debug!(%error, "lost a node");
        Self::Move(MoveCause::Lost)
    }
}

pub(super) struct Node {
    pub(super) link: Link,
    pub(super) endpoint: Endpoint,
    pub(super) opened: Instant,
    pub(super) heard: Instant,
    /// It has announced that it drains.
    pub(super) is_leaving: bool,
    /// `None` before it has begun.
    restore: Option<Restore>,
    has_replied: bool,
    /// It has got the client's last command, and the end of the stream.
    has_all: bool,
}

impl Node {
    pub(super) fn new(Greeted { link, endpoint, .. }: Greeted, now: Instant) -> Self {
        Self {
            link,
            endpoint,
            opened: now,
            heard: now,
            is_leaving: false,
            restore: None,
            has_replied: false,
            has_all: false,
        }
    }

    pub(super) fn is_silent(&self, turn: &mut Turn<'_, '_>) -> bool {
        turn.is_due(self.heard + SILENCE)
    }

    pub(super) fn is_restored(&self) -> bool {
        self.restore.as_ref().is_some_and(Restore::is_done)
    }

    /// Whether it has done something for the client. Each node may close the connection at the same command.
    pub(super) fn has_served(&self, turn: &Turn<'_, '_>) -> bool {
        self.is_restored()
            && (self.has_replied
                || !turn.session.waits_for(Place::Nodes)
                || self.heard >= self.opened + SILENCE)
    }

    /// Restores the session, and sends the client's commands unless they are held.
    pub(super) fn send(&mut self, turn: &mut Turn<'_, '_>, is_held: bool) {
        if self.restore.is_none() && !(is_held && turn.session.has_events_in_doubt()) {
            self.restore = Some(Restore::begin(turn.session, &mut self.link.output));
        }
        if turn.session.waits_for(Place::Nodes) && self.is_restored() && !is_held && self.link.is_open() {
            turn.session.send(&mut self.link.output);
            if turn.is_last {
                // This ends a blocking command.
                self.link.finish();
                self.has_all = true;
            }
        }
        self.link.write(turn.context);
    }

    /// Reads once, and processes all complete values.
    pub(super) fn receive(&mut self, turn: &mut Turn<'_, '_>) -> Result<(), End> {
        let is_client_slow = turn.is_client_slow();
        if !is_client_slow && !turn.read(&mut self.link)? {
            return Ok(());
        }
        // A node that is not read is not silent.
        self.heard = turn.now;
        while !self.link.input().is_empty() {
            let len = match messages(self.link.input(), turn).map_err(End::Close)? {
                0 => match self.link.frame()?.map(<[u8]>::len) {
                    Some(len) => self.take(len, turn)?,
                    None => break,
                },
                len => len,
            };
            self.link.consume(len);
        }
        Ok(())
    }

    /// Processes the value of this length. Returns how much of it is done.
    fn take(&mut self, len: usize, turn: &mut Turn<'_, '_>) -> Result<usize, End> {
        let value = &self.link.input()[..len];
        let done = if value.starts_with(b">") {
            self.take_push(len, turn)?.map(|()| len)
        } else if let Some(restore) = self.restore.as_mut().filter(|restore| !restore.is_done()) {
            let reply = value.to_vec();
            match restore.take(&reply, turn.session, &mut self.link.output) {
                Ok(()) => Some(len),
                Err(Refusal::Gap) => return Err(End::Move(MoveCause::Gap)),
                Err(Refusal::Final) => {
                    tracing::warn!(node = %self.endpoint, reply = shown(&reply), "the next node rejects a client");
                    return Err(End::Close(CloseReason::NotRestored));
                }
            }
        } else if turn.session.monitored(value, turn.output) {
            Some(len)
        } else if turn.session.waits_for(Place::Nodes) {
            self.has_replied = true;
            turn.session.reply(value, turn.output)
        } else {
            None
        };
        done.ok_or_else(|| {
            tracing::warn!(node = %self.endpoint, bytes = len, "a node has sent a value that the protocol does not allow");
            End::Move(MoveCause::Lost)
        })
    }

    fn take_push(&mut self, len: usize, turn: &mut Turn<'_, '_>) -> Result<Option<()>, End> {
        let push = &self.link.input()[..len];
        let mut fields = Fields(push);
        let mut note_lacked = |mut stamp: Fields<'_>| {
            // Until then, that of the previous node counts.
            if self.is_restored() {
                turn.session.lacked = stamp.bulk().map(<[u8]>::to_vec).zip(stamp.integer());
            }
        };
        match fields.aggregate().and(fields.bulk()).unwrap_or_default() {
            b"carillon-alive" => {
                note_lacked(fields);
                turn.sidecar.nodes.note_heard();
            }
            b"carillon-leaving" => self.is_leaving = true,
            b"carillon-gap" => return Err(End::Move(MoveCause::Gap)),
            b"carillon-closed" => {
                let reason = fields.bulk().unwrap_or_default();
                note_lacked(fields);
                return Err(match reason {
                    b"client_closed" if self.has_all => End::Close(CloseReason::ClientClosed),
                    b"client_closed" | b"shutdown" => End::Move(MoveCause::Drained),
                    // This connection has waited while a slow client read the last output of the previous one.
                    b"auth_timeout" | b"idle" if !self.is_restored() => End::Move(MoveCause::Lost),
                    // The node does not see the commands for the Redis.
                    b"idle" if turn.session.uses_redis => End::Move(MoveCause::Lost),
                    reason => {
                        tracing::info!(node = %self.endpoint, reason = shown(reason), "a node closes a connection");
                        End::Close(CloseReason::ClosedByNode)
                    }
                });
            }
            _ => return Ok(turn.session.notice(push, turn.output)),
        }
        Ok(Some(()))
    }
}

/// Passes on the messages with which the input begins. Returns their length.
fn messages(input: &[u8], turn: &mut Turn<'_, '_>) -> Result<usize, CloseReason> {
    let (mut len, mut count, bytes_max) = (0, 0, turn.sidecar.settings.clients_bytes_max);
    while let Some(message) = Numbered::read(&input[len..]) {
        if len == 0 {
            turn.output.reserve(input.len());
        }
        count += u64::from(turn.session.message(&message, turn.now, (turn.output, bytes_max))?);
        len += message.len;
    }
    if count > 0 {
        turn.sidecar.stats.messages.add(count);
    }
    Ok(len)
}
