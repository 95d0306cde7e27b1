//! Gives a new node the state of a session, before it gets the client's commands.

use std::collections::VecDeque;

use carillon_client::relay::{Publication, encode, numbered_commands};

use super::{Session, command::Kind, identity::Setup, stream_events::entries, transaction::Transaction};
use crate::buffer::Buffer;

/// Entries of a stream in one reply, as many as the Streams adapter reads.
const PAGE_ENTRIES: usize = 100;

/// What a reply is for.
#[derive(Debug)]
enum Step {
    Setup {
        is_required: bool,
    },
    /// A page of this stream, in which events without a reply may be.
    Search(Vec<u8>),
}

/// Why a node does not take a session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Refusal {
    /// Another node may have the missed messages.
    Gap,
    /// All nodes have the same users.
    Final,
}

#[derive(Debug)]
pub(crate) struct Restore {
    awaited: VecDeque<Step>,
}

impl Restore {
    pub(crate) fn begin(session: &Session, to_node: &mut Buffer) -> Self {
        let again =
            transaction(session).into_iter().flat_map(Transaction::commands).chain(session.queue.all());
        let Publication { publisher, number } = session.next_publication;
        let first = number - again.filter(|command| matches!(command.kind, Kind::Publish)).count() as i64;
        let (publisher, first) = (publisher.to_string(), first.to_string());
        let mut words = vec![&b"CARILLON"[..], b"RELAY", publisher.as_bytes(), first.as_bytes()];
        words.extend((session.is_watching && !session.has_redis).then_some(&b"WATCHED"[..]));

        let mut restore = Self { awaited: VecDeque::new() };
        for setup in
            [Setup::new(&words, true)].into_iter().chain(session.identity.at_node(!session.has_redis))
        {
            restore.send(&setup.request, setup.is_required, to_node);
        }
        restore.search_or_resume(session, to_node);
        restore
    }

    pub(crate) fn is_done(&self) -> bool {
        self.awaited.is_empty()
    }

    /// Processes the node's next reply.
    pub(crate) fn take(
        &mut self,
        reply: &[u8],
        session: &mut Session,
        to_node: &mut Buffer,
    ) -> Result<(), Refusal> {
        match self.awaited.pop_front() {
            _ if reply.starts_with(b"-GAP") => return Err(Refusal::Gap),
            Some(Step::Setup { is_required: true }) if reply.starts_with(b"-") => return Err(Refusal::Final),
            Some(Step::Search(stream)) => {
                let entries = entries(reply);
                entries.iter().flatten().for_each(|entry| session.queue.note_entry(&stream, entry));
                if let Some(last) = entries.as_ref().and_then(|entries| entries.get(PAGE_ENTRIES - 1)) {
                    self.search(&stream, last.id, to_node);
                } else {
                    session.queue.end_doubts(&stream, entries.is_some());
                    self.search_or_resume(session, to_node);
                }
            }
            Some(Step::Setup { .. }) | None => {}
        }
        Ok(())
    }

    /// The search comes first: subscriptions and MULTI would keep its commands from running.
    fn search_or_resume(&mut self, session: &Session, to_node: &mut Buffer) {
        if let Some(stream) = session.queue.stream_in_doubt() {
            // This removes nothing. It is a change, so it waits for earlier ones that the leader has not committed yet.
            self.send(&encode(&[&b"XTRIM"[..], stream, b"MINID", b"0"]), false, to_node);
            return self.search(stream, session.streams.last_id(stream), to_node);
        }
        for (_, words) in numbered_commands(&session.subscriptions.names(), &session.arrivals.position(true))
        {
            self.send(&encode(&words), true, to_node);
        }
        if let Some((origin, number)) = &session.lacked {
            self.send(
                &encode(&[&b"CARILLON"[..], b"AFTER", origin, number.to_string().as_bytes()]),
                false,
                to_node,
            );
        }
        if let Some(transaction) = transaction(session) {
            self.send(&encode(&["MULTI"]), true, to_node);
            transaction.commands().for_each(|command| self.send(&command.request, false, to_node));
        }
    }

    fn search(&mut self, stream: &[u8], after: &[u8], to_node: &mut Buffer) {
        let (start, count) = ([b"(", after].concat(), PAGE_ENTRIES.to_string());
        to_node.push(&encode(&[&b"XRANGE"[..], stream, &start, b"+", b"COUNT", count.as_bytes()]));
        self.awaited.push_back(Step::Search(stream.to_vec()));
    }

    fn send(&mut self, request: &[u8], is_required: bool, to_node: &mut Buffer) {
        to_node.push(request);
        self.awaited.push_back(Step::Setup { is_required });
    }
}

/// The open transaction, if it is at a node.
fn transaction(session: &Session) -> Option<&Transaction> {
    session.transaction.as_ref().filter(|_| !session.has_redis)
}
