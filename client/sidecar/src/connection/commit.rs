//! The messages of a transaction that runs at the Redis of `--keys-at`.
//!
//! The Redis never sees them. They go to the nodes when it has committed the rest, like any other PUBLISH of the connection, and so keep
//! their order and reach every subscriber. The client gets the reply to EXEC when it has their counts, too.

use carillon_proto::resp::{Fields, FrameScanner};
use carillon_session::{Buffer, Command, Kind, Session};

#[derive(Debug, Default)]
pub(super) struct Commit {
    stage: Stage,
    /// The elements that the reply to EXEC will have, for the commands so far.
    elements: usize,
    /// The index of each message among them.
    places: Vec<usize>,
    messages: Vec<Command>,
    bytes: usize,
}

#[derive(Debug, Default)]
enum Stage {
    /// EXEC leads to `Executing` if there are messages.
    #[default]
    Queuing,
    /// EXEC is the last command for the Redis. Its reply leads to `Publishing` if the Redis has committed, and otherwise to `Queuing`.
    Executing,
    /// The nodes have the messages. The last count leads to `Queuing`.
    Publishing { reply: Buffer, counts: Vec<Vec<u8>> },
}

impl Commit {
    /// Takes a command of a transaction at the Redis. Returns the one that the Redis's dialogue gets for it.
    pub(super) fn queue(&mut self, command: Command) -> Command {
        match command.kind {
            // With other arguments, the Redis aborts the transaction.
            Kind::Publish if command.args().count() == 3 => {
                self.places.push(self.elements);
                (self.elements, self.bytes) = (self.elements + 1, self.bytes + command.bytes());
                self.messages.push(command);
                return Command::answered("+QUEUED\r\n");
            }
            Kind::Exec if !self.messages.is_empty() => self.stage = Stage::Executing,
            Kind::Exec | Kind::Discard | Kind::Reset => *self = Self::default(),
            // The Redis rejects these two, but keeps the transaction.
            Kind::Multi | Kind::Watch => {}
            _ => self.elements += 1,
        }
        command
    }

    /// Whether later commands must wait, because they would overtake the messages.
    pub(super) fn is_running(&self) -> bool {
        !matches!(self.stage, Stage::Queuing)
    }

    pub(super) fn is_executing(&self) -> bool {
        matches!(self.stage, Stage::Executing)
    }

    pub(super) fn is_publishing(&self) -> bool {
        matches!(self.stage, Stage::Publishing { .. })
    }

    /// The Redis has committed. `reply` is what the client would get without the messages: nothing after CLIENT REPLY OFF.
    pub(super) fn publish(&mut self, reply: Buffer, session: &mut Session) {
        std::mem::take(&mut self.messages).into_iter().for_each(|message| session.push_hidden(message));
        self.bytes = 0;
        self.stage = Stage::Publishing { reply, counts: Vec::new() };
    }

    /// Takes a node's reply to a message. After the last one, the client gets the reply to EXEC.
    pub(super) fn count(&mut self, count: Vec<u8>, output: &mut Buffer) {
        let Stage::Publishing { reply, counts } = &mut self.stage else { return };
        counts.push(count);
        if counts.len() < self.places.len() {
            return;
        }
        let mut rest = Fields(reply);
        if let Some(len) = rest.aggregate() {
            output.push(format!("*{}\r\n", len + counts.len()).as_bytes());
            let mut written = 0;
            for (place, count) in self.places.iter().zip(counts) {
                (written..*place).for_each(|_| output.push(take_value(&mut rest.0)));
                output.push(count);
                written = place + 1;
            }
        }
        output.push(rest.0);
        *self = Self::default();
    }

    pub(super) fn held_bytes(&self) -> usize {
        self.bytes + if let Stage::Publishing { reply, .. } = &self.stage { reply.len() } else { 0 }
    }
}

/// Takes the first value of complete ones.
pub(super) fn take_value<'a>(values: &mut &'a [u8]) -> &'a [u8] {
    let len = FrameScanner::default().scan(values).ok().flatten().unwrap_or(values.len());
    values.split_off(..len).unwrap_or_default()
}
