//! The keys of a node as a part of a replicated state: requests arrive in batches from a log, and the state can be copied.

use std::collections::BTreeMap;

use bytes::Bytes;
use carillon_proto::{
    command::CommandSpec,
    limits::SKIPPED_BYTES_MAX,
    notice::Notice,
    position::{Origin, Stamp},
    resp::{Encoder, Protocol, Request, RequestDecoder},
};
use carillon_script::Publish;

use crate::{
    ChosenLimits, KeyError, KeyLimits, Keyspace, OpenCounts, Rules, SessionCommand, StreamId,
    backup::RestoreStep,
    sessions::{History, repeat_reply},
};

/// The error of EVALSHA for an unknown script.
pub const NOSCRIPT: &str = "NOSCRIPT No matching script. Please use EVAL.";

/// A run of a node that proposes requests.
#[derive(Clone, Copy, Eq, Hash, Ord, PartialEq, PartialOrd, prost::Message)]
pub struct Proposer {
    /// The id of the node.
    #[prost(uint64, tag = "1")]
    pub node: u64,
    /// The node's incarnation.
    #[prost(fixed64, tag = "2")]
    pub incarnation: u64,
}

/// Requests of a client that run together.
#[derive(Clone, Eq, PartialEq, prost::Message)]
pub struct Proposal {
    /// The node of the client.
    #[prost(message, required, tag = "1")]
    pub proposer: Proposer,
    /// The proposal's number among the proposals of this run, from 1.
    #[prost(uint64, tag = "2")]
    pub number: u64,
    /// The requests, as in RESP.
    #[prost(bytes = "bytes", tag = "3")]
    pub requests: Bytes,
    /// Number of requests in a transaction; 0 for a single request outside of one.
    #[prost(uint32, tag = "4")]
    pub in_transaction: u32,
    /// If one of these keys has changed, the transaction does not run.
    #[prost(message, repeated, tag = "5")]
    pub watched: Vec<Watched>,
    /// The [database](https://redis.io/docs/latest/commands/select/) of the requests.
    #[prost(uint32, tag = "6")]
    pub database: u32,
    /// Only from nodes up to 0.4.0: the request had a value that was too long and is left out.
    #[prost(bool, tag = "7")]
    pub lacks_value: bool,
    /// The request causes no more work than its length shows. Older versions never set it.
    #[prost(bool, tag = "8")]
    pub is_short: bool,
    /// A message with a longer channel or payload reaches nobody.
    #[prost(uint64, optional, tag = "9")]
    pub message_bytes_max: Option<u64>,
    /// Other limits, instead of requests.
    #[prost(message, optional, tag = "10")]
    pub limits: Option<ChosenLimits>,
    /// Set if the client may send these requests to several nodes.
    #[prost(message, optional, tag = "11")]
    pub session: Option<SessionCommand>,
    /// Instead of requests: the node cannot run a repeated script. The client gets NOSCRIPT, unless another node has run it.
    #[prost(bool, tag = "12")]
    pub lacks_script: bool,
    /// Instead of requests that were too long for the [capacity](Batch::capacity).
    #[prost(bool, tag = "14")]
    pub lacks_space: bool,
    /// A step of a restore, instead of requests.
    #[prost(message, optional, boxed, tag = "15")]
    pub restore: Option<Box<RestoreStep>>,
}

/// The result of a proposal, for the node of its client.
#[derive(Debug)]
pub struct Applied {
    /// The encoded reply.
    pub reply: Vec<u8>,
    /// The messages of a script or a transaction. This node must publish them before it replies.
    pub published: Vec<ScriptMessage>,
    /// Has the reply instead, if that contains numbers of receivers.
    pub open_counts: Option<OpenCounts>,
    /// Nothing has run, because the client has moved to another connection.
    pub is_replaced: bool,
}

impl Applied {
    /// The result of a proposal whose reply is OK or ERR.
    pub fn into_result(self) -> Result<(), String> {
        self.reply
            .strip_prefix(b"-ERR ")
            .map_or(Ok(()), |error| Err(String::from_utf8_lossy(error).trim_end().to_owned()))
    }
}

/// A message of a script or a transaction that uses keys.
#[derive(Debug)]
pub struct ScriptMessage {
    /// What the script has called.
    pub publish: Publish,
    /// The message's number in the log. Only older rules leave it out: the message is too long, or only the client's node publishes it.
    pub stamp: Option<Stamp>,
}

/// A key of WATCH.
#[derive(Clone, Eq, PartialEq, prost::Message)]
pub struct Watched {
    /// The key.
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    /// The key's [revision](crate::View::revision_of) at that time.
    #[prost(uint64, tag = "2")]
    pub revision: u64,
    /// The key's database.
    #[prost(uint32, tag = "3")]
    pub database: u32,
    /// If the key was missing, the revision of all keys at that time. Older versions never set it.
    #[prost(uint64, optional, tag = "4")]
    pub missing_at: Option<u64>,
}

impl Watched {
    /// Makes a transaction fail: no key has this revision.
    pub fn changed() -> Self {
        Self { revision: u64::MAX, ..Self::default() }
    }

    /// Whether the key is as it was.
    pub fn is_unchanged(&self, keys: &Keyspace, now_ms: u64) -> bool {
        let view = keys.at(self.database as u8, now_ms);
        view.revision_of(&self.key) == self.revision
            || self.missing_at.is_some_and(|revision| view.is_missing_since(&self.key, revision))
    }
}

/// An entry of the log: proposals that run at the same time.
#[derive(Clone, Eq, PartialEq, prost::Message)]
pub struct Batch {
    /// The time of the node that wrote it, in milliseconds since 1970.
    #[prost(uint64, tag = "1")]
    pub now_ms: u64,
    /// The proposals, in order.
    #[prost(message, repeated, tag = "2")]
    pub proposals: Vec<Proposal>,
    /// The rules that it needs, which all members have. Keys never return to older ones.
    #[prost(enumeration = "Rules", tag = "3")]
    pub rules: i32,
    /// The size of keys that the volumes can hold.
    #[prost(uint64, optional, tag = "4")]
    pub capacity: Option<u64>,
    /// The size of keys that the memory of the nodes can hold. The default limits follow from it, from the fifth rules on.
    #[prost(uint64, tag = "5")]
    pub room: u64,
}

impl Proposal {
    /// A single request.
    pub fn new(proposer: Proposer, number: u64, request: Request<'_>) -> Self {
        Self { proposer, number, requests: encoded([request]), ..Self::default() }
    }

    /// The same for a request whose row is known.
    pub fn of_command(proposer: Proposer, number: u64, spec: &CommandSpec, request: Request<'_>) -> Self {
        Self { is_short: !spec.may_take_long, ..Self::new(proposer, number, request) }
    }

    /// The requests of a transaction.
    pub fn transaction<'a>(
        proposer: Proposer,
        number: u64,
        requests: impl ExactSizeIterator<Item = Request<'a>>,
        watched: Vec<Watched>,
    ) -> Self {
        let in_transaction = requests.len() as u32;
        Self { proposer, number, requests: encoded(requests), in_transaction, watched, ..Self::default() }
    }

    pub(crate) fn for_each_request(&self, mut visit: impl FnMut(Request<'_>)) {
        let (mut decoder, mut rest) = (RequestDecoder::new(SKIPPED_BYTES_MAX), &self.requests[..]);
        // The node that wrote the entry has encoded the requests, so they are complete.
        while let Ok(Some((request, len))) = decoder.decode(rest) {
            visit(request);
            rest = &rest[len..];
        }
    }
}

/// Requests of this size run and evict for about a millisecond.
const SHORT_BATCH_BYTES: usize = 32 * 1024;

impl Batch {
    /// With the rules of this version.
    pub fn new(now_ms: u64, proposals: Vec<Proposal>) -> Self {
        Self { now_ms, rules: Rules::NEWEST.into(), proposals, ..Self::default() }
    }

    /// Whether a thread with other duties must not run it, because nothing interrupts it. By the first rules, any request may sort all keys.
    pub fn may_take_long(&self) -> bool {
        let bytes: usize = self.proposals.iter().map(|proposal| proposal.requests.len()).sum();
        self.rules() == Rules::First
            || self.rules() < Rules::Fifth && self.capacity.is_some()
            || bytes > SHORT_BATCH_BYTES
            || !self.proposals.iter().all(|proposal| proposal.is_short)
    }
}

/// About what RESP adds to an argument.
const HEADER_BYTES: usize = 12;

fn encoded<'a>(requests: impl IntoIterator<Item = Request<'a>>) -> Bytes {
    let mut bytes = Vec::new();
    for request in requests {
        bytes.reserve(request.args(0).map(|arg| arg.len() + HEADER_BYTES).sum());
        request.encode(&mut bytes);
    }
    bytes.into()
}

/// Enough for a number, or the id of an entry.
const SHORT_REPLY_BYTES: usize = 32;

/// No further proposals of a batch run when they have read this many bytes: nodes may run a batch on the thread that extends their
/// leases.
const BATCH_READ_MAX: usize = 8 * 1024 * 1024;

/// The keys, and which proposals they contain.
///
/// A node proposes again what was not applied before the leader changed. Each proposal therefore runs once, and in the order of its
/// node: a number that is not the next one is ignored.
#[derive(Clone, Debug)]
pub struct Replica {
    keys: Keyspace,
    /// The last number of each run.
    applied: BTreeMap<Proposer, u64>,
    pub(crate) last_message: Option<Stamp>,
}

impl From<Keyspace> for Replica {
    /// With these keys, before any proposal.
    fn from(keys: Keyspace) -> Self {
        Self::restored(keys, [])
    }
}

impl Replica {
    /// Without keys, and with the first rules until a batch has others.
    pub fn new(limits: KeyLimits) -> Self {
        let mut keys = Keyspace::new(limits);
        keys.rules = Rules::First;
        keys.into()
    }

    /// With these keys, which contain the proposals up to these numbers.
    pub(crate) fn restored(keys: Keyspace, applied: impl IntoIterator<Item = (Proposer, u64)>) -> Self {
        Self { keys, applied: applied.into_iter().collect(), last_message: None }
    }

    /// Whether nothing was ever applied.
    pub fn is_new(&self) -> bool {
        self.keys.unused_id() == StreamId::MIN
    }

    /// Whether a stream got entries since the last call.
    pub fn take_grown(&mut self) -> bool {
        self.keys.take_grown()
    }

    pub(crate) fn applied(&self) -> impl Iterator<Item = (Proposer, u64)> {
        self.applied.iter().map(|(proposer, last)| (*proposer, *last))
    }

    pub(crate) fn keys_mut(&mut self) -> &mut Keyspace {
        &mut self.keys
    }

    /// The newest rules that an applied batch had.
    pub fn rules(&self) -> Rules {
        self.keys.rules
    }

    /// The keys.
    pub fn keys(&self) -> &Keyspace {
        &self.keys
    }

    /// The last number of a run that was applied.
    pub fn last_of(&self, proposer: Proposer) -> u64 {
        self.applied.get(&proposer).copied().unwrap_or_default()
    }

    /// Forgets the runs that can propose nothing more. Their later proposals are ignored from the first number on, if `is_present`
    /// also excludes them from [`apply`](Self::apply). Returns the keys of a restore that has ended with its run.
    pub fn forget(&mut self, is_present: impl Fn(Proposer) -> bool) -> Option<Keyspace> {
        self.applied.retain(|proposer, _| is_present(*proposer));
        self.keys.restores.forget(is_present)
    }

    /// The same keys as the beginning of another log. That numbers its messages anew, because subscribers may have seen later ones.
    #[must_use]
    pub fn for_new_log(mut self) -> Self {
        self.forget(|_| false);
        Self { last_message: None, ..self }
    }

    /// Applies a batch. `is_present` tells the runs that may propose: it must depend on the same log only. Appends the reply of each
    /// proposal for which `protocol` returns the version of a waiting client. Returns the numbered messages of the others.
    pub fn apply(
        &mut self,
        batch: &Batch,
        is_present: impl Fn(Proposer) -> bool,
        protocol: impl Fn(&Proposal) -> Option<Protocol>,
        replies: &mut Vec<(u64, Applied)>,
    ) -> Vec<ScriptMessage> {
        self.keys.raise_rules(batch.rules());
        if batch.rules() >= Rules::Fifth {
            self.keys.set_room(batch.room as usize);
        }
        self.keys.capacity = batch.capacity.map(|bytes| bytes as usize);
        self.keys.advance(batch.now_ms);
        let (mut unread, mut of_others, mut read) = (Vec::new(), Vec::new(), 0);
        for proposal in &batch.proposals {
            if !is_present(proposal.proposer) || proposal.number != self.last_of(proposal.proposer) + 1 {
                continue;
            }
            // The node proposes the others again.
            if read > BATCH_READ_MAX {
                break;
            }
            self.applied.insert(proposal.proposer, proposal.number);
            self.keys.published.before = self.last_message.map_or(0, |last| last.number);
            if let Some(protocol) = protocol(proposal) {
                let mut reply = Vec::with_capacity(SHORT_REPLY_BYTES);
                let is_replaced = !self.run_once(proposal, protocol, &mut reply);
                let published = self.take_published(proposal).collect();
                // A stored reply can have them, too.
                let may_count = !proposal.is_short && self.last_message.is_some();
                let open_counts = may_count.then(|| OpenCounts::take(&mut reply)).flatten();
                replies.push((proposal.number, Applied { reply, published, open_counts, is_replaced }));
            } else {
                unread.clear();
                self.run_once(proposal, Protocol::Resp2, &mut unread);
                of_others.extend(self.take_published(proposal).filter(|message| message.stamp.is_some()));
            }
            read += self.keys.take_read();
        }
        of_others
    }

    /// Numbers the messages of a proposal. The time of the very first one identifies the log.
    fn take_published(&mut self, proposal: &Proposal) -> impl Iterator<Item = ScriptMessage> {
        self.keys.published.take().into_iter().map(|mut publish| {
            let bytes = publish.channel.len().max(publish.payload.len());
            let mut fits = proposal.message_bytes_max.is_none_or(|max| bytes as u64 <= max);
            if !fits && self.keys.rules >= Rules::Fifth {
                let payload = Notice::too_long(publish.kind, &publish.channel, bytes).payload().into();
                publish = Publish { kind: Notice::KIND, channel: Notice::CHANNEL.into(), payload, ..publish };
                fits = true;
            }
            let stamp = (fits && self.keys.rules >= Rules::Third).then(|| {
                let origin = Origin::of_log(self.keys.now_ms());
                let last = self.last_message.get_or_insert(Stamp { origin, number: 0 });
                last.number += 1;
                *last
            });
            ScriptMessage { publish, stamp }
        })
    }

    /// Runs a proposal, or repeats its reply. Returns false if its connection is replaced.
    fn run_once(&mut self, proposal: &Proposal, protocol: Protocol, reply: &mut Vec<u8>) -> bool {
        let Some(command) = &proposal.session else {
            self.run(proposal, &mut Encoder::new(reply, protocol));
            return true;
        };
        // All nodes store the same reply.
        let protocol = if command.is_resp3 { Protocol::Resp3 } else { Protocol::Resp2 };
        let (encoder, now_ms) = (&mut Encoder::new(reply, protocol), self.keys.now_ms());
        match self.keys.sessions.history(command) {
            History::Replaced => return false,
            History::New => {
                self.run(proposal, encoder);
                self.keys.sessions.record(command, reply, now_ms);
            }
            History::Past(stored) => {
                let mut decoder = RequestDecoder::new(SKIPPED_BYTES_MAX);
                let read = decoder.decode(&proposal.requests).ok().flatten().filter(|_| command.is_read);
                let view = self.keys.at(proposal.database as u8, now_ms);
                if repeat_reply(stored, read.map(|(request, _)| (&view, request)), encoder) {
                    self.keys.note_read(reply.len());
                } else {
                    self.run(proposal, encoder);
                }
            }
        }
        true
    }

    fn run(&mut self, proposal: &Proposal, reply: &mut Encoder<'_>) {
        if proposal.lacks_script {
            return reply.error(NOSCRIPT);
        }
        if proposal.lacks_space {
            self.keys.refused += 1;
            return reply.error(KeyError::VolumesAreFull(self.keys.capacity.unwrap_or_default()).to_string());
        }
        if let Some(step) = &proposal.restore {
            return match self.keys.run_step(proposal.proposer, step) {
                Ok(()) => reply.simple("OK"),
                Err(error) => reply.error(format!("ERR {error}")),
            };
        }
        if let Some(limits) = proposal.limits {
            return match self.keys.change_limits(limits) {
                Ok(()) => reply.simple("OK"),
                Err(error) => reply.error(error.to_string()),
            };
        }
        let now_ms = self.keys.now_ms();
        if !proposal.watched.iter().all(|watched| watched.is_unchanged(&self.keys, now_ms)) {
            return reply.null_array();
        }
        self.keys.run_all(proposal, reply);
    }
}

#[cfg(test)]
mod tests {
    use carillon_proto::{command::find, resp::OwnedRequest};

    use super::*;

    const LIMITS: KeyLimits =
        KeyLimits { stream_bytes_max: 1 << 20, string_bytes_max: 1 << 20, streams_max: 100 };
    const A: Proposer = Proposer { node: 1, incarnation: 10 };
    const B: Proposer = Proposer { node: 2, incarnation: 20 };

    fn proposal(proposer: Proposer, number: u64, requests: &[&str]) -> Proposal {
        let parsed = requests.iter().map(|request| {
            let args: Vec<_> = request.split(' ').map(|arg| Bytes::copy_from_slice(arg.as_bytes())).collect();
            OwnedRequest::from_args(&args)
        });
        let parsed: Vec<OwnedRequest> = parsed.collect();
        match &parsed[..] {
            [request] => {
                let spec = find(request.as_request().arg(0)).unwrap();
                Proposal::of_command(proposer, number, spec, request.as_request())
            }
            _ => Proposal::transaction(
                proposer,
                number,
                parsed.iter().map(OwnedRequest::as_request),
                Vec::new(),
            ),
        }
    }

    /// The replies for the clients of node A.
    fn apply(replica: &mut Replica, now_ms: u64, proposals: Vec<Proposal>) -> Vec<(u64, String)> {
        replies_to(replica, &Batch::new(now_ms, proposals))
    }

    fn replies_to(replica: &mut Replica, batch: &Batch) -> Vec<(u64, String)> {
        let mut replies = Vec::new();
        let of_a = |proposal: &Proposal| (proposal.proposer == A).then_some(Protocol::Resp2);
        replica.apply(batch, |proposer| proposer != B, of_a, &mut replies);
        replies
            .into_iter()
            .map(|(number, applied)| (number, applied.reply.escape_ascii().to_string()))
            .collect()
    }

    #[test]
    fn each_proposal_runs_once_and_in_order() {
        let mut replica = Replica::new(LIMITS);
        let first = proposal(A, 1, &["xadd s * f v"]);
        let replies = apply(&mut replica, 5, vec![first.clone(), first.clone(), proposal(A, 3, &["del s"])]);
        assert_eq!(replies, [(1, "$3\\r\\n5-0\\r\\n".to_owned())]);
        let replies = apply(&mut replica, 4, vec![first, proposal(A, 2, &["xlen s", "xadd s * f v"])]);
        assert_eq!(
            replies,
            [(2, "*2\\r\\n:1\\r\\n$3\\r\\n5-1\\r\\n".to_owned())],
            "the time does not go back"
        );
        assert_eq!(replica.last_of(A), 2);
    }

    /// Nodes propose everything again when they do not know whether the leader has written it.
    #[test]
    fn repeated_proposals_of_several_nodes_change_nothing() {
        let mut random = 12345_u64;
        let mut random = |below: usize| {
            random = random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            (random >> 33) as usize % below
        };
        let nodes: Vec<Proposer> = (1..4).map(|node| Proposer { node, incarnation: 7 }).collect();
        let (mut copies, mut written) = (vec![Replica::new(LIMITS), Replica::new(LIMITS)], 0);
        while written < 600 {
            let node = nodes[random(3)];
            let next = copies[0].last_of(node) + 1;
            // From an earlier one on, or after a gap, as a late request of an old leader can be.
            let first = (next + random(3) as u64).saturating_sub(2 * random(2) as u64).max(1);
            let proposals: Vec<Proposal> = (first..first + 1 + random(4) as u64)
                .map(|number| proposal(node, number, &["xadd s * n 1", "set last x"]))
                .collect();
            let batch = Batch::new(random(50) as u64, proposals);
            for copy in &mut copies {
                copy.apply(&batch, |_| true, |_| None, &mut Vec::new());
            }
            written = nodes.iter().map(|node| copies[0].last_of(*node)).sum();
        }
        let Some(crate::item::Value::Stream(stream)) = copies[0].keys().get(b"s").map(|item| &item.value)
        else {
            panic!("there is a stream");
        };
        assert_eq!(stream.len(), written);
        assert!(copies[0].parts().eq(copies[1].parts()));
    }

    #[test]
    fn an_old_log_evicts_a_value_that_was_too_long() {
        let mut replica = Replica::new(LIMITS);
        let mut ask = |number, request: &str| {
            let proposal = proposal(A, number, &[request]);
            let lacks_value = request.contains("value");
            let batch = Batch::new(1000, vec![Proposal { lacks_value, ..proposal }]);
            replies_to(&mut replica, &Batch { rules: Rules::Fourth.into(), ..batch }).remove(0).1
        };
        assert_eq!(ask(1, "xadd s 1-1 f v"), "$3\\r\\n1-1\\r\\n");
        assert_eq!(ask(2, "xadd s 1-2 f value"), "$3\\r\\n1-2\\r\\n");
        assert_eq!(ask(3, "xadd none nomkstream * f value"), "$-1\\r\\n");
        assert_eq!(
            ask(4, "xadd s 1-2 f value"),
            "-ERR The ID specified in XADD is equal or smaller than the target stream top item\\r\\n"
        );
        assert_eq!(ask(5, "xlen s"), ":1\\r\\n");
        assert_eq!(ask(6, "set k v"), "+OK\\r\\n");
        assert_eq!(ask(7, "set k value nx"), "$-1\\r\\n");
        assert_eq!(ask(8, "exists k"), ":1\\r\\n");
        assert_eq!(ask(9, "set k value px 1000"), "+OK\\r\\n");
        assert_eq!(ask(10, "exists k"), ":0\\r\\n");
        let evicted = replica.keys().counts().evicted;
        assert_eq!((evicted.entries, evicted.strings), (1, 1));
    }

    #[test]
    fn only_a_few_plain_requests_count_as_short() {
        let may_take_long = |requests: &[&str]| Batch::new(1, vec![proposal(A, 1, requests)]).may_take_long();
        assert!(!may_take_long(&["xadd s * f v"]));
        assert!(may_take_long(&["flushall"]));
        assert!(may_take_long(&["set k v", "get k"]));
        assert!(may_take_long(&[&format!("set k {}", "v".repeat(SHORT_BATCH_BYTES))]));
    }

    #[test]
    fn a_node_outside_of_the_view_changes_nothing() {
        let mut replica = Replica::new(LIMITS);
        apply(&mut replica, 5, vec![proposal(B, 1, &["set k v"])]);
        assert_eq!((replica.keys().len(), replica.last_of(B)), (0, 0));
        apply(&mut replica, 5, vec![proposal(A, 1, &["set k v"])]);
        replica.forget(|proposer| proposer != A);
        assert_eq!((replica.keys().len(), replica.last_of(A)), (1, 0));
    }

    const LONG: usize = 1 << 20;

    fn with_long_text() -> Replica {
        let mut replica = Replica::new(KeyLimits { string_bytes_max: 4 * LONG, ..LIMITS });
        apply(&mut replica, 5, vec![proposal(A, 1, &[&format!("set k {}", "x".repeat(LONG))])]);
        replica
    }

    /// One client once kept all nodes busy for seconds, so that their leases expired.
    #[test]
    fn a_transaction_reads_a_limited_number_of_bytes() {
        let mut replica = with_long_text();
        let requests = [&["set other 1"][..], &["getex k"; 100], &["set k short"]].concat();
        let replies = apply(&mut replica, 6, vec![proposal(A, 2, &requests)]);
        assert!(replies[0].1.starts_with("-EXECABORT Transaction discarded because of: ERR not executed"));
        assert_eq!(replica.keys().len(), 1, "none of it has run");
        let replies = apply(&mut replica, 7, vec![proposal(A, 3, &["set k short", "get k"])]);
        assert_eq!(replies[0].1, "*2\\r\\n+OK\\r\\n$5\\r\\nshort\\r\\n");
    }

    #[test]
    fn proposals_after_much_reading_run_in_a_later_batch() {
        let mut replica = with_long_text();
        let mut wanted: Vec<Proposal> = (2..32).map(|number| proposal(A, number, &["getex k"])).collect();
        let mut batches = 0;
        while !wanted.is_empty() {
            let replies = apply(&mut replica, 6, wanted.clone());
            assert_eq!(replies[0].0, wanted[0].number);
            wanted.drain(..replies.len());
            batches += 1;
        }
        assert_eq!(batches, 4);
    }

    #[test]
    fn a_new_command_gets_an_error_until_all_nodes_have_it() {
        let (mut replica, mut replies) = (Replica::new(LIMITS), Vec::new());
        // A new leader can write the first rules again before it has applied the log.
        for (number, rules) in (1..).zip([Rules::First, Rules::Second, Rules::First]) {
            let batch = Batch {
                now_ms: 1,
                proposals: vec![proposal(A, number, &["incr n"])],
                rules: rules.into(),
                ..Batch::default()
            };
            replica.apply(&batch, |_| true, |_| Some(Protocol::Resp2), &mut replies);
            replica = Replica::restore(replica.parts(), LIMITS).unwrap();
        }
        let replies: Vec<_> =
            replies.iter().map(|(_, applied)| applied.reply.escape_ascii().to_string()).collect();
        assert!(replies[0].starts_with("-ERR incr needs a newer version on every node"), "{replies:?}");
        assert_eq!(replies[1..], [":1\\r\\n", ":2\\r\\n"]);
    }
}
