//! A resuming client gets each message once, in the order of its origin, and is informed of every gap.

use std::collections::BTreeMap;

use carillon_proto::position::{Gap, Origin, Position, Stamp};

#[derive(Debug)]
pub(super) struct Positions {
    clients: Vec<Heard>,
}

/// The messages of a client.
#[derive(Debug, Default)]
struct Heard {
    /// The highest number of each origin.
    last: BTreeMap<Origin, u64>,
    /// Origins with an unknown number of missing messages, as reported to the client, each with the first of them.
    unknown: BTreeMap<Origin, u64>,
}

impl Positions {
    pub(super) fn new(clients: usize) -> Self {
        Self { clients: (0..clients).map(|_| Heard::default()).collect() }
    }

    pub(super) fn began(&mut self, client: usize, position: &Position) {
        self.clients[client].last.extend(position.seen.iter().map(|stamp| (stamp.origin, stamp.number)));
    }

    pub(super) fn got(&mut self, client: usize, stamp: Stamp) -> Result<(), String> {
        let heard = &mut self.clients[client];
        let last = heard.last.insert(stamp.origin, stamp.number).unwrap_or_default();
        let Stamp { origin, number } = stamp;
        let is_unknown = heard.unknown.get(&origin).is_some_and(|first| *first <= number)
            && heard.unknown.remove(&origin).is_some();
        if number <= last {
            return Err(format!("client {client} got message {number} of {origin} twice; it had {last}"));
        }
        if number > last + 1 && !is_unknown {
            return Err(format!("client {client} got message {number} of {origin} after {last}"));
        }
        Ok(())
    }

    pub(super) fn told_gap(&mut self, client: usize, gap: &Gap) {
        let heard = &mut self.clients[client];
        match gap.last {
            Some(last) => {
                let known = heard.last.entry(gap.origin).or_default();
                *known = last.max(*known);
            }
            None => {
                heard.unknown.insert(gap.origin, gap.first);
            }
        }
    }

    /// In the simulation, every client gets every message. If a node's position is ahead of its client, a
    /// message is missing. An origin that the position does not list has ended, and the client must have all
    /// its messages with a reply.
    pub(super) fn told_position(
        &mut self,
        client: usize,
        position: &Position,
        last_answered: impl Fn(&Origin) -> u64,
    ) -> Result<(), String> {
        let heard = &mut self.clients[client];
        let is_over = |origin: &Origin| !position.seen.iter().any(|stamp| stamp.origin == *origin);
        let over: Vec<Origin> = heard.last.keys().filter(|origin| is_over(origin)).copied().collect();
        for origin in over {
            let Some(last) = heard.last.remove(&origin) else { continue };
            let answered = last_answered(&origin);
            if last < answered && heard.unknown.remove(&origin).is_none_or(|first| first > last + 1) {
                return Err(format!(
                    "client {client} received {origin} up to {last}, messages up to {answered} were answered, but its node says that there are no more"
                ));
            }
        }
        for Stamp { origin, number } in &position.seen {
            let last = heard.last.get(origin).copied().unwrap_or_default();
            if *number > last {
                if !heard.unknown.contains_key(origin) {
                    return Err(format!(
                        "client {client} received {origin} up to {last}, but its node says {number}"
                    ));
                }
                heard.last.insert(*origin, *number);
            }
        }
        Ok(())
    }
}
