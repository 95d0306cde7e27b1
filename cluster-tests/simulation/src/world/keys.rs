//! Clients that add entries to a stream and read it.

use std::sync::{Arc, Mutex};

use bytes::Bytes;
use carillon_cluster::Input;
use carillon_keys::{Applied, Batch, NodeKeys, Proposal, Proposer};
use carillon_mesh::View;
use carillon_proto::resp::{Encoder, OwnedRequest, Protocol, Value, ValueDecoder};
use carillon_raft::Command;
use prost::Message as _;

use super::World;
use crate::{Nanos, invariants::LATE};

/// An entry: its id, and the number that its client has given it.
pub(crate) type Entry = (String, u64);

/// The entries that clients add and read.
#[derive(Debug, Default)]
pub(super) struct Entries {
    added: u64,
    /// The replies since the last check.
    replies: Arc<Mutex<Vec<Entry>>>,
    /// The last id of a reader, which changes nodes.
    read: String,
}

pub(super) fn request(args: &[&str]) -> OwnedRequest {
    let args: Vec<Bytes> = args.iter().map(|arg| Bytes::copy_from_slice(arg.as_bytes())).collect();
    OwnedRequest::from_args(&args)
}

/// Only nodes of the view may change keys.
fn is_in(view: &View) -> impl Fn(Proposer) -> bool {
    |proposer| view.has(proposer.node, proposer.incarnation)
}

/// Applies an entry of the log to a node's keys, or to the copy that becomes a snapshot.
pub(super) fn apply(keys: &NodeKeys, command: &Command, view: &View) {
    match command {
        Command::Keys(batch) => {
            let batch = Batch::decode(batch.0.clone()).expect("a leader has encoded it");
            keys.apply(&batch, is_in(view));
        }
        _ => keys.forget(is_in(view)),
    }
}

/// The same keys without the clients of the node.
pub(super) fn copy(keys: &NodeKeys) -> NodeKeys {
    let copy = NodeKeys::default();
    restore(&copy, keys);
    copy
}

/// Replaces the keys of a node by those of a snapshot.
pub(super) fn restore(keys: &NodeKeys, snapshot: &NodeKeys) {
    keys.replace(snapshot.copy());
}

/// The entries of the stream after an id.
fn entries(keys: &NodeKeys, after: &str) -> Vec<Entry> {
    let from = format!("({after}");
    let range = request(&["xrange", "s", if after.is_empty() { "-" } else { &from }, "+"]);
    let mut reply = Vec::new();
    keys.read(|keys| keys.at(0, 0).read(range.as_request(), &mut Encoder::new(&mut reply, Protocol::Resp2)));
    let Ok(Some((Value::Array(entries), _))) = ValueDecoder::new(usize::MAX).decode(&reply) else {
        panic!("{} are not entries", reply.escape_ascii())
    };
    let text = |value: &Value| match value {
        Value::Bulk(text) => String::from_utf8(text.clone()).expect("the simulation writes text"),
        _ => panic!("{value:?} is not a string"),
    };
    let read = |entry: Value| match entry {
        Value::Array(parts) => match &parts[..] {
            [id, Value::Array(fields)] => (text(id), text(&fields[1]).parse().expect("a number")),
            _ => panic!("{parts:?} is not an entry"),
        },
        _ => panic!("{entry:?} is not an entry"),
    };
    entries.into_iter().map(read).collect()
}

impl World {
    /// A client of this node adds an entry, even if the lease has expired: that is checked before the reply.
    pub(super) fn add_entry(&mut self, host: usize) {
        let Some(process) = &self.hosts[host].process else { return };
        if !process.is_open && process.lease_until > 0 {
            return; // It is stopping.
        }
        // The node may not have disconnected a client yet that connected before it was fenced.
        let is_late = !process.is_open || self.rng.u32(..8) == 0;
        let generation = process.open_since - Nanos::from(is_late && process.is_open);
        self.entries.added += 1;
        let number = if is_late { self.entries.added | LATE } else { self.entries.added };
        let replies = Arc::clone(&self.entries.replies);
        let answer = move |applied| {
            if let Some(Applied { reply, .. }) = applied {
                let text = String::from_utf8(reply).expect("ids are text");
                let id = text.lines().nth(1).unwrap_or_else(|| panic!("{text} is not an id"));
                replies.lock().expect("no panic before").push((id.to_owned(), number));
            }
        };
        let add = request(&["xadd", "s", "*", "n", &number.to_string()]);
        process.keys.propose(generation, Protocol::Resp2, Box::new(answer), |me, number| {
            Proposal::new(me, number, add.as_request())
        });
        if process.core.wants_keys() {
            self.input(host, Input::Wake);
        }
    }

    /// Tells the core if the node has applied the entry for which it waits.
    pub(super) fn tell_applied(&mut self, host: usize) {
        let own_delay = self.hosts[host].disk.sync + 2 * self.settings.delay;
        let process = self.hosts[host].running();
        if let Some(index) = process.awaited_index.take_if(|index| *index < process.applied) {
            self.input(host, Input::Applied { index, own_delay });
        }
    }

    /// Reads new entries at a random node, and checks all replies.
    pub(super) fn read_entries(&mut self, host: usize) {
        let Some(process) = &self.hosts[host].process else { return };
        for (id, number) in entries(&process.keys, &self.entries.read) {
            self.entries.read.clone_from(&id);
            self.judge.entry_read(self.now, id, number);
        }
        for (id, number) in self.entries.replies.lock().expect("no panic before").drain(..) {
            self.judge.entry_answered(id, number);
        }
    }

    /// Compares the keys of all nodes at the end.
    pub(super) fn compare_keys(&mut self) {
        let applied = |host: &usize| self.hosts[*host].process.as_ref().map(|process| process.applied);
        let Some(newest) = (0..self.hosts.len()).max_by_key(applied) else { return };
        self.read_entries(newest);
        let Some(process) = &self.hosts[newest].process else { return };
        let snapshot = |keys: &NodeKeys| keys.copy().map(|replica| replica.parts().collect::<Vec<_>>());
        let expected = snapshot(&process.keys);
        let others = self.hosts.iter().filter_map(|host| host.process.as_ref());
        let is_same = others
            .filter(|other| other.applied == process.applied)
            .all(|other| snapshot(&other.keys) == expected);
        let all = entries(&process.keys, "");
        self.judge.entries_at_the_end(self.now, &all, is_same);
    }
}
