//! The commands of a client that have no reply yet.

use std::collections::VecDeque;

use crate::command::{Command, Sent};

/// From this many commands or bytes on, the client waits. Subscribers recognise the copies of several times as many messages.
const COMMANDS_MAX: usize = 1024;
const BYTES_MAX: usize = 1024 * 1024;

/// The capacity that an empty queue keeps.
const KEPT_COMMANDS: usize = 32;

#[derive(Debug, Default)]
pub(crate) struct Queue {
    commands: VecDeque<Command>,
    /// How many of them the present server has got.
    sent: usize,
    bytes: usize,
    /// The number of the next command that a node gets for the first time.
    next: u64,
    /// Commands before this number may have run at a node that has failed.
    first_new: u64,
    /// The period that the present node has named last.
    pub(crate) period: u64,
}

impl Queue {
    pub(crate) fn starting_at(next: u64) -> Self {
        Self { next, first_new: next, ..Self::default() }
    }

    pub(crate) fn next_number(&self) -> u64 {
        self.next
    }

    pub(crate) fn first_new(&self) -> u64 {
        self.first_new
    }

    /// The number of the first command without a reply.
    pub(crate) fn first_number(&self) -> u64 {
        self.commands
            .iter()
            .find(|command| !command.request.is_empty())
            .and_then(|first| first.sent)
            .map_or(self.next, |sent| sent.number)
    }

    pub(crate) fn push(&mut self, command: Command) {
        self.bytes += command.bytes();
        self.commands.push_back(command);
    }

    /// The command that gets the server's next reply.
    pub(crate) fn awaited(&self) -> Option<&Command> {
        self.sent().next()
    }

    /// Takes the first command if it has this property.
    pub(crate) fn pop_if(&mut self, is_done: impl FnOnce(&Command) -> bool) -> Option<Command> {
        self.commands.front().filter(|first| is_done(first))?;
        let command = self.commands.pop_front()?;
        self.bytes -= command.bytes();
        self.sent = self.sent.saturating_sub(1);
        if self.commands.is_empty() {
            self.commands.shrink_to(KEPT_COMMANDS);
        }
        Some(command)
    }

    pub(crate) fn all(&self) -> impl Iterator<Item = &Command> {
        self.commands.iter()
    }

    pub(crate) fn sent(&self) -> impl Iterator<Item = &Command> {
        self.commands.iter().take(self.sent)
    }

    /// The commands that the server has not got. They count as sent from now on.
    pub(crate) fn take_unsent(&mut self) -> impl Iterator<Item = &Command> {
        self.commands.range(std::mem::replace(&mut self.sent, self.commands.len())..)
    }

    /// The same for a node, up to a count. A command keeps the number and the period that it gets the first time.
    pub(crate) fn take_for_node(&mut self, count_max: usize) -> impl Iterator<Item = (&Command, Sent)> {
        let end = self.commands.len().min(self.sent.saturating_add(count_max));
        let unsent = self.commands.range_mut(std::mem::replace(&mut self.sent, end)..end);
        unsent.filter(|command| !command.request.is_empty()).map(|command| {
            let sent = *command.sent.get_or_insert(Sent { number: self.next, period: self.period });
            debug_assert!(sent.number <= self.next, "the node counts the commands, so no number is left out");
            self.next = self.next.max(sent.number + 1);
            (&*command, sent)
        })
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.commands.is_empty()
    }

    pub(crate) fn is_full(&self) -> bool {
        self.commands.len() >= COMMANDS_MAX || self.bytes >= BYTES_MAX
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Another server gets all commands, after `change` has seen each.
    pub(crate) fn rewind(&mut self, change: impl FnMut(&mut Command)) {
        self.commands.iter_mut().for_each(change);
        (self.sent, self.bytes) = (0, self.commands.iter().map(Command::bytes).sum());
    }

    /// The node has failed, and may have run the commands that it has got.
    pub(crate) fn doubt(&mut self) {
        let last = self.sent().filter_map(|command| command.sent).last();
        self.first_new = self.first_new.max(last.map_or(0, |sent| sent.number + 1));
    }
}
