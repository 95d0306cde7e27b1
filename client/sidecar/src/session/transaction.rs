//! The commands since MULTI. They have their replies, but another node would have to queue them again.

use super::command::{Command, Effect, Kind};

#[derive(Debug, Default)]
pub(super) struct Transaction {
    /// Each with whether the server has queued it. A rejected one makes EXEC fail, also at the next node.
    commands: Vec<(Command, bool)>,
    bytes: usize,
}

impl Transaction {
    pub(super) fn push(&mut self, command: Command, is_queued: bool) {
        if !command.request.is_empty() {
            self.bytes += command.bytes();
            self.commands.push((command, is_queued));
        }
    }

    pub(super) fn commands(&self) -> impl Iterator<Item = &Command> {
        self.commands.iter().map(|(command, _)| command)
    }

    pub(super) fn effect(&self) -> Effect {
        self.commands().map(|command| command.kind.effect()).fold(Effect::Nothing, Effect::and)
    }

    /// Whether the sidecar must read the elements of the reply to EXEC.
    pub(super) fn changes_connection(&self) -> bool {
        self.commands().any(|command| {
            matches!(command.kind, Kind::Subscriptions(..) | Kind::Identity(_) | Kind::Replies(_))
        })
    }

    /// The commands of these elements.
    pub(super) fn into_queued(self) -> impl Iterator<Item = Command> {
        self.commands.into_iter().filter_map(|(command, is_queued)| is_queued.then_some(command))
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }
}
