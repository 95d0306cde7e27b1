//! The commands of a client that have no reply yet.

use std::collections::VecDeque;

use ahash::HashSet;
use carillon_client::relay::encode;
use carillon_proto::resp::{Encoder, Protocol};

use super::{
    command::{Command, Effect, Kind},
    stream_events::Entry,
};

/// From this many commands or bytes on, the client waits. Subscribers recognise the copies of several times as many messages.
const COMMANDS_MAX: usize = 1024;
const BYTES_MAX: usize = 1024 * 1024;

/// The capacity that an empty queue keeps.
const KEPT_COMMANDS: usize = 32;

/// An error, because a library may send the command again after a disconnect.
const UNKNOWN_OUTCOME: &str =
    "-ERR the node failed before it replied; the command may or may not have run\r\n";

#[derive(Debug, Default)]
pub(super) struct Queue {
    commands: VecDeque<Command>,
    /// How many of them the present server has got.
    sent: usize,
    bytes: usize,
    /// Commands that have got [`UNKNOWN_OUTCOME`], and are not in the metric yet.
    pub(super) unknown_outcomes: u64,
}

impl Queue {
    pub(super) fn push(&mut self, command: Command) {
        self.bytes += command.bytes();
        self.commands.push_back(command);
    }

    /// The command that gets the server's next reply.
    pub(super) fn awaited(&self) -> Option<&Command> {
        self.sent().next()
    }

    /// Takes the first command if it has this property.
    pub(super) fn pop_if(&mut self, is_done: impl FnOnce(&Command) -> bool) -> Option<Command> {
        self.commands.front().filter(|first| is_done(first))?;
        let command = self.commands.pop_front()?;
        self.bytes -= command.bytes();
        self.sent = self.sent.saturating_sub(1);
        if self.commands.is_empty() {
            self.commands.shrink_to(KEPT_COMMANDS);
        }
        Some(command)
    }

    pub(super) fn all(&self) -> impl Iterator<Item = &Command> {
        self.commands.iter()
    }

    pub(super) fn sent(&self) -> impl Iterator<Item = &Command> {
        self.commands.iter().take(self.sent)
    }

    /// The commands that the server has not got. They count as sent from now on.
    pub(super) fn take_unsent(&mut self) -> impl Iterator<Item = &Command> {
        self.commands.range(std::mem::replace(&mut self.sent, self.commands.len())..)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.commands.is_empty()
    }

    pub(super) fn is_full(&self) -> bool {
        self.commands.len() >= COMMANDS_MAX || self.bytes >= BYTES_MAX
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Another server gets all commands, after `change` has seen each.
    pub(super) fn rewind(&mut self, change: impl FnMut(&mut Command)) {
        self.commands.iter_mut().for_each(change);
        (self.sent, self.bytes) = (0, self.commands.iter().map(Command::bytes).sum());
    }

    /// The same if the sent commands may have run: those that must not run twice get an error. The arguments are the state before the
    /// first one. Returns whether any of them changes keys.
    pub(super) fn doubt(&mut self, mut transaction: Option<Effect>, mut is_watching: bool) -> bool {
        for at in self.overtaken_reads() {
            self.commands[at].kind = Kind::Plain(Effect::Once);
        }
        let mut has_changes = false;
        for command in self.commands.iter_mut().take(self.sent) {
            let effect = match (&command.kind, transaction) {
                (Kind::Exec, Some(_)) if is_watching => Effect::Once,
                (Kind::Exec, Some(together)) => together,
                (_, Some(_)) => Effect::Nothing,
                (kind, None) => kind.effect(),
            };
            (transaction, is_watching) = match (&command.kind, transaction) {
                (Kind::Reset, _) | (Kind::Exec | Kind::Discard, Some(_)) | (Kind::Unwatch, None) => {
                    (None, false)
                }
                (Kind::Multi, None) => (Some(Effect::Nothing), is_watching),
                (Kind::Watch, None) => (None, true),
                (kind, _) => (transaction.map(|together| together.and(kind.effect())), is_watching),
            };
            has_changes |= matches!(effect, Effect::Repeatable | Effect::Once);
            if effect != Effect::Once || command.instead.is_some() {
                continue;
            }
            match &mut command.kind {
                Kind::Event(event) => event.is_in_doubt = true,
                // The next node gets the transaction, too, because it counts the publishes in it.
                Kind::Exec => {
                    (command.request, command.instead) = (encode(&["DISCARD"]), Some(UNKNOWN_OUTCOME.into()));
                }
                _ => *command = Command::answered(UNKNOWN_OUTCOME),
            }
            self.unknown_outcomes += u64::from(command.instead.is_some());
        }
        self.rewind(|_| {});
        has_changes
    }

    /// The sent reads that share an argument with a later change. The second time, they could see that change.
    fn overtaken_reads(&self) -> Vec<usize> {
        let (mut changed, mut reads) = (HashSet::default(), Vec::new());
        for (at, command) in self.commands.range(..self.sent).enumerate().rev() {
            let mut args = command.args().skip(1);
            match command.kind {
                Kind::Plain(Effect::Repeatable | Effect::Once) => changed.extend(args),
                Kind::Plain(Effect::Read) if args.any(|arg| changed.contains(arg)) => reads.push(at),
                _ => {}
            }
        }
        reads
    }

    /// A stream that may or may not have events of this queue.
    pub(super) fn stream_in_doubt(&self) -> Option<&[u8]> {
        self.commands.iter().find_map(|command| match &command.kind {
            Kind::Event(event) if event.is_in_doubt => Some(&event.stream[..]),
            _ => None,
        })
    }

    /// Answers the first event in doubt that is equal to this entry of the stream.
    pub(super) fn note_entry(&mut self, stream: &[u8], entry: &Entry<'_>) {
        for Command { request, kind, instead } in &mut self.commands {
            if let Kind::Event(event) = kind
                && event.is_in_doubt
                && (event.stream == stream
                    && event.fields == entry.fields
                    && request.ends_with(entry.content))
            {
                event.is_in_doubt = false;
                self.bytes -= std::mem::take(request).len();
                return Encoder::new(instead.insert(Vec::new()), Protocol::Resp2).bulk(entry.id);
            }
        }
    }

    /// The search in a stream has ended. If it was complete, the other events have not run.
    pub(super) fn end_doubts(&mut self, stream: &[u8], is_complete: bool) {
        let mut failed = 0;
        self.rewind(|command| {
            if let Kind::Event(event) = &mut command.kind
                && event.stream == stream
                && std::mem::take(&mut event.is_in_doubt)
                && !is_complete
            {
                *command = Command::answered(UNKNOWN_OUTCOME);
                failed += 1;
            }
        });
        self.unknown_outcomes += failed;
    }
}
