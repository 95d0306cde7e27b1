//! Everything that can be wrong with a node, a cluster or a sidecar, and its words.

use std::fmt::{self, Display, Formatter};

use carillon_proto::incident::Incident;
use serde::Serialize;
use serde_json::{Value, json};

use crate::{Diagnosis, RedisTrouble, Severity};

/// Something that is wrong, or may be. A `node` is the name of one, and `nodes` are the ends of a link in alphabetical order, so that both
/// report the same.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(tag = "trouble", rename_all = "snake_case")]
#[expect(missing_docs, reason = "the words of each variant explain its fields")]
pub enum Trouble {
    /// A node runs, but is not in the view.
    NotServing { node: String, reason: String },
    /// A node stops in order.
    Draining { node: String },
    /// A node reaches no majority of the voters.
    LostMajority { node: String, voters: usize, missing: Vec<String> },
    /// Peers speak no protocol of this node.
    PeersTooOld { addrs: Vec<String>, advice: String },
    /// A rescue has replaced the cluster of this node.
    Replaced { successor: String },
    /// A member does not answer.
    Silent { node: String },
    /// A member is missing, and that is expected.
    Away { node: String },
    /// The node that reports on the others does not serve.
    Outdated { node: String },
    /// The voters that serve are the smallest majority.
    NoSpareNode { serving: usize, voters: usize },
    /// The cluster is smaller than `--expect`.
    MissingMembers { members: usize, expect: u32 },
    /// A majority depends on one host.
    CriticalHost { host: String },
    /// An address of `--peers` leads to another cluster.
    TwoClusters { node: String, addr: String, cluster_id: String },
    /// It leads to the cluster that a rescue has replaced by this one.
    BeforeRescue { node: String, addr: String },
    /// Two nodes have different cluster secrets.
    SecretsDiffer { nodes: [String; 2] },
    /// The clocks of two nodes differ.
    ClocksDiffer { nodes: [String; 2], seconds: u64 },
    /// The round trip between two nodes is too long for the lease.
    LongLink { nodes: [String; 2], ms: u64, ms_max: u64 },
    /// A link loses packets.
    LossyLink { nodes: [String; 2], percent: u64 },
    /// A warning about peers from a version that has only its text.
    OfOlderNode { text: String },
    /// A node gets the keys from the leader.
    Snapshot { node: String, bytes: u64, total_bytes: u64 },
    /// The keys nearly fill a volume.
    VolumeNearlyFull { node: String, bytes: u64, capacity: u64 },
    /// The `strings` or the `streams` are near their limit.
    KeysNearlyFull { what: &'static str, percent: u64, bytes_max: u64 },
    /// Changes of keys have lately got an error for a limit, or for the lack of a data folder.
    ChangesRefused { reason: String },
    /// A limit has lately removed strings or entries.
    KeysEvicted { what: &'static str },
    /// A reader was lately closed, because such entries were still unread.
    ReaderOvertaken,
    /// A message has lately exceeded the limit for payloads.
    MessageTooLong { bytes: u64 },
    /// A sidecar has lately ended without handing its subscribers over.
    SidecarLost { addr: String, subscribers: usize },
    /// A node runs with earlier files, and could not start with the present ones.
    RejectedFiles { node: String, error: String },
    /// Most syncs of a disk are too slow for an election.
    SlowDisk { node: String, ms: u64, ms_max: u64 },
    /// Only some of them were.
    SlowSync { node: String, ms: u64, ms_max: u64 },
    /// The leader's changes reach the disks of no majority.
    NoCommit { node: String, waits_ms: u64 },
    /// The recent messages fill their memory long before their time ends.
    ShortHistory { nodes: Vec<String>, ms: u64, ms_max: u64 },
    /// Clients or sidecars have had an incident, whose label is the `kind`.
    OfClients {
        #[serde(skip)]
        incident: Incident,
        details: Option<String>,
        seconds_ago: u64,
    },
    /// A sidecar has a mistake in `--to`.
    WrongTo { error: String },
    /// No node answers a sidecar. It has an error for each address, or none before the first attempt has ended.
    NoNode { errors: Vec<String>, delays_start: bool },
    /// Only one address answers a sidecar. Unless that lasts, it can be a rolling update.
    OneNode { node: String, errors: Vec<String>, has_lasted: bool },
    /// A sidecar has used another node than the home for long.
    AwayFromHome { node: String, seconds: u64 },
    /// Some addresses of `--to` lead to a server that a sidecar cannot use.
    WrongAddresses { errors: Vec<String> },
    /// Something is wrong with the Redis of `--keys-at`.
    Redis(RedisTrouble),
    /// That Redis has refused to let a subscriber have its messages.
    DeniedByRedis { reply: String },
    /// An application has sent commands that only a Redis has, to a sidecar without one.
    UnknownCommands { commands: Vec<String> },
    /// The Streams adapter uses the Redis.
    StreamsAtRedis { stream: String },
    /// Socket.IO publishes at the Redis, and no bridge runs.
    NoBridge { channel: String },
}

/// What is said about a trouble. The texts are clauses, because the log and `/readyz` continue a sentence with them.
struct Words {
    kind: &'static str,
    severity: Severity,
    seen: String,
    advice: String,
    runbook: Option<&'static str>,
    at: Vec<String>,
}

impl Words {
    fn new(kind: &'static str, severity: Severity, seen: String) -> Self {
        Self { kind, severity, seen, advice: String::new(), runbook: None, at: Vec::new() }
    }

    fn advice(self, advice: impl Into<String>) -> Self {
        Self { advice: advice.into(), ..self }
    }

    fn see(self, runbook: &'static str) -> Self {
        Self { runbook: Some(runbook), ..self }
    }

    fn at<'a>(self, nodes: impl IntoIterator<Item = &'a String>) -> Self {
        Self { at: nodes.into_iter().cloned().collect(), ..self }
    }
}

impl Trouble {
    /// How much it matters.
    pub fn severity(&self) -> Severity {
        self.words().severity
    }

    /// The form for a status.
    pub fn diagnosis(&self) -> Diagnosis {
        let Words { kind, severity, seen, advice, runbook, at } = self.words();
        let sentence = |clause: String| {
            let is_name = at.iter().any(|node| clause.starts_with(&format!("{node} ")));
            match clause.split_at_checked(1) {
                _ if clause.is_empty() => clause,
                Some((first, rest)) if !is_name => format!("{}{rest}.", first.to_uppercase()),
                _ => format!("{clause}."),
            }
        };
        let Value::Object(data) = json!(self) else { unreachable!("the enum has an internal tag") };
        let (seen, advice, runbook) = (sentence(seen), sentence(advice), runbook.map(str::to_owned));
        Diagnosis { kind: kind.to_owned(), severity, seen, advice, runbook, at, data }
    }

    #[rustfmt::skip]
    fn words(&self) -> Words {
        use Severity::{Error, Note, Warning};
        let words = Words::new;
        match self {
            Self::NotServing { node, reason } =>
                words("node_down", Warning, format!("{node} does not serve: {reason}"))
                    .advice("if that lasts, read its log")
                    .see("docs/RUNBOOKS.md#a-node-is-out-of-the-view").at([node]),
            Self::Draining { node } =>
                words("node_down", Note, format!("{node} is stopping"))
                    .advice("that is normal during an update or after scaling").at([node]),
            Self::LostMajority { node, voters, missing } =>
                words("node_down", Error, format!(
                    "no majority of the voters is reachable: {} of {voters} cannot be reached from '{node}': '{}'",
                    missing.len(), missing.join("', '")))
                    .advice(format!("if they run, check the network, because they may serve without '{node}'; otherwise start them"))
                    .see("docs/RUNBOOKS.md#lost-majority").at([node]),
            Self::PeersTooOld { addrs, advice } =>
                words("node_down", Error, format!("there is no link to {}", addrs.join(" and "))).advice(advice),
            Self::Replaced { successor } =>
                words("node_down", Error, format!("'carillon rescue' has replaced the cluster of this node by {successor}"))
                    .advice("to join that one, stop this node, run 'carillon set-aside' on its data folder, and start it again; \
                        a further rescue goes back to this node's data")
                    .see("docs/RUNBOOKS.md#lost-majority"),
            Self::Silent { node } =>
                words("node_down", Warning, format!("{node} does not answer"))
                    .advice("start it, or read its log")
                    .see("docs/RUNBOOKS.md#a-node-does-not-answer").at([node]),
            Self::Away { node } =>
                words("node_down", Note, format!("{node} does not serve"))
                    .advice("that is normal during an update or after scaling").at([node]),
            Self::Outdated { node } =>
                words("node_down", Note, format!("what {node} knows of other nodes can be outdated"))
                    .advice("ask another node, too"),
            Self::NoSpareNode { serving, voters } =>
                words("no_spare_node", Warning, format!("one more lost node stops the cluster: {serving} of {voters} voters serve"))
                    .advice(if serving < voters { "stop none now" } else { "run three nodes" })
                    .see("docs/RUNBOOKS.md#no-spare-node"),
            Self::MissingMembers { members, expect } =>
                words("missing_nodes", Warning, format!("the cluster has only {members} of the {expect} nodes of --expect"))
                    .advice("start the others, or lower --expect if it is meant to be smaller")
                    .see("docs/RUNBOOKS.md#members-are-missing"),
            Self::CriticalHost { host } =>
                words("critical_host", Warning, format!("the cluster stops if one host fails: a majority depends on the host {host}"))
                    .advice("move voters to other hosts, one at a time")
                    .see("docs/RUNBOOKS.md#a-majority-depends-on-one-host"),
            Self::TwoClusters { node, addr, cluster_id } =>
                words("two_clusters", Error, format!("there are two clusters: {node} at {addr} belongs to {cluster_id}"))
                    .advice("clients of one miss the events of the other, and clusters never merge, so choose one")
                    .see("docs/RUNBOOKS.md#two-clusters").at([node]),
            Self::BeforeRescue { node, addr } =>
                words("two_clusters", Warning, format!("{node} at {addr} is a node from before the rescue"))
                    .advice("stop it, run 'carillon set-aside' on its data folder, and start it again")
                    .see("docs/RUNBOOKS.md#lost-majority").at([node]),
            Self::SecretsDiffer { nodes: nodes @ [one, other] } =>
                words("peers", Warning, format!("{one} and {other} have different cluster secrets, so a restart can lock one of them out"))
                    .advice("give all nodes the same secret before you remove the previous one")
                    .see("docs/RUNBOOKS.md#secrets-differ").at(nodes),
            Self::ClocksDiffer { nodes: nodes @ [one, other], seconds } =>
                words("peers", Warning, format!(
                    "the clocks of {one} and {other} are {seconds} s apart, so keys and locks can expire that much too early \
                     after a change of the leader"))
                    .advice("synchronise the clocks of their hosts")
                    .see("docs/RUNBOOKS.md#clocks-differ").at(nodes),
            Self::LongLink { nodes: nodes @ [one, other], ms, ms_max } =>
                words("peers", Warning, format!("{one} and {other} have a round trip of {ms} ms, and the lease supports {ms_max} ms"))
                    .advice("move them closer together, or raise --lease-ms and --eviction-ms")
                    .see("docs/RUNBOOKS.md#a-link-is-poor").at(nodes),
            Self::LossyLink { nodes: nodes @ [one, other], percent } =>
                words("peers", Warning, format!("the link between {one} and {other} loses {percent} % of its packets, so messages can be slow"))
                    .advice("check the network, and whether the link is full")
                    .see("docs/RUNBOOKS.md#a-link-is-poor").at(nodes),
            Self::OfOlderNode { text } =>
                words("peers", Warning, format!("a node warns: {text}")).advice("its log has the same warning"),
            Self::Snapshot { node, bytes, total_bytes } =>
                words("snapshot", Note, format!("{node} receives a snapshot of the keys: {} of {} MiB", bytes >> 20, total_bytes >> 20))
                    .advice("wait for its end").at([node]),
            Self::VolumeNearlyFull { node, bytes, capacity } =>
                words("full_disk", Warning, format!(
                    "the volume of {node} is nearly full: it has {} MiB of keys, and can hold {}", bytes >> 20, capacity >> 20))
                    .advice("enlarge it or delete keys, because new strings get an error when most volumes are full")
                    .see("docs/RUNBOOKS.md#full-disk").at([node]),
            Self::KeysNearlyFull { what, percent, bytes_max } =>
                words("full_keys", Warning, format!("the {what} fill {percent} % of their limit of {} MiB", bytes_max >> 20))
                    .advice(format!("delete some, or give the nodes more memory, or raise --{what}-bytes-max"))
                    .see("docs/RUNBOOKS.md#the-keys-are-full"),
            Self::ChangesRefused { reason } =>
                words("full_keys", Warning, format!("changes of keys were refused in the last minutes: {reason}"))
                    .see("docs/RUNBOOKS.md#the-keys-are-full"),
            Self::KeysEvicted { what } =>
                words("full_keys", Warning, format!("the limit for {what} has removed data in the last minutes"))
                    .advice(format!("give the nodes more memory and larger volumes, or raise --{what}-bytes-max"))
                    .see("docs/RUNBOOKS.md#the-keys-are-full"),
            Self::ReaderOvertaken =>
                words("full_keys", Warning,
                    "a reader was closed in the last minutes, because the limit for streams had removed entries before it read them".to_owned())
                    .advice("raise --streams-bytes-max to hold your bursts, or look for a blocked event loop there")
                    .see("docs/RUNBOOKS.md#the-keys-are-full"),
            Self::MessageTooLong { bytes } =>
                words("too_long", Warning, format!("a message of {bytes} bytes was too long in the last minutes, and has reached nobody"))
                    .advice("send less at once, or raise --payload-bytes-max. The log of its node names the channel")
                    .see("docs/RUNBOOKS.md#a-message-is-too-long"),
            Self::SidecarLost { addr, subscribers } =>
                words("sidecar_lost", Warning, format!(
                    "the sidecar at {addr} has ended abruptly in the last minutes, so its subscribers ({subscribers}) may have missed events"))
                    .advice("find out what has killed it")
                    .see("docs/RUNBOOKS.md#a-sidecar-is-missing-or-has-restarted"),
            Self::RejectedFiles { node, error } =>
                words("rejected_files", Error, format!("{node} could not start with its present files: {error}"))
                    .advice("correct that before the node restarts")
                    .see("docs/RUNBOOKS.md#a-file-is-rejected").at([node]),
            Self::SlowDisk { node, ms, ms_max } =>
                words("slow_disk", Warning, format!(
                    "the disk of {node} is too slow for the lease: it needs {ms} ms for a sync, and an election allows {ms_max} ms"))
                    .advice("use a faster volume, or raise --lease-ms and --eviction-ms on every node")
                    .see("docs/RUNBOOKS.md#the-disk-is-slow").at([node]),
            Self::SlowSync { node, ms, ms_max } =>
                words("slow_disk", Note, format!(
                    "a recent sync of {node} was too slow for the lease: it needed {ms} ms, and an election allows {ms_max} ms"))
                    .advice("that is harmless, unless it happens often")
                    .see("docs/RUNBOOKS.md#the-disk-is-slow").at([node]),
            Self::NoCommit { node, waits_ms } =>
                words("no_commit", Warning, format!(
                    "Raft cannot commit: changes have waited at {node} for {} s, and no node can join, leave or be evicted", waits_ms / 1000))
                    .advice("check disks and links of the other voters")
                    .see("docs/RUNBOOKS.md#raft-cannot-commit").at([node]),
            Self::ShortHistory { nodes, ms, ms_max } =>
                words("short_history", Warning, format!(
                    "at this traffic, a client that is away for more than {ms} ms misses events. It should have {ms_max} ms"))
                    .advice(format!("multiply --recent-bytes-max by {}, and give the nodes that memory", ms_max.div_ceil(*ms.max(&1))))
                    .see("docs/RUNBOOKS.md#the-history-is-too-short").at(nodes),
            Self::OfClients { incident, details, seconds_ago } => {
                let (what, advice, runbook) = of_incident(*incident);
                let details = details.as_ref().map_or_default(|details| format!(": {details}"));
                let severity = if *incident == Incident::Replaced { Note } else { Warning };
                let seen = format!("{what}{details}. Last seen {seconds_ago} s ago");
                Words { runbook, ..words(incident.label(), severity, seen).advice(advice) }
            }
            Self::WrongTo { error } =>
                words("sidecar_to", Error, error.clone()).see("docs/CONNECTING.md#mistakes-and-outages"),
            Self::NoNode { errors, .. } if errors.is_empty() =>
                words("sidecar", Warning, "no node has answered yet".to_owned()).advice("wait a moment"),
            Self::NoNode { errors, .. } =>
                words("sidecar", Warning, format!("no node answers: {}", errors.join("; ")))
                    .advice("check --to, and run 'carillon nodes' at a node, because a node closes its port while it has no majority")
                    .see("docs/RUNBOOKS.md#a-sidecar-has-no-node-or-no-redis"),
            Self::OneNode { node, errors, has_lasted } =>
                words("lonely_sidecar", if *has_lasted { Warning } else { Note }, format!(
                    "only one address of --to answers, {node}, so clients cannot move: {}", errors.join("; ")))
                    .advice("start the other nodes, or correct their addresses"),
            Self::AwayFromHome { node, seconds } =>
                words("sidecar_away", Warning, format!(
                    "for {seconds} s, the sidecar has used a node at {node} that is not the home, so its clients may see events in another order than others"))
                    .advice("let --to lead to all nodes, without session affinity; 'carillon status' at a node shows whether the leader is full or unstable")
                    .see("docs/CONNECTING.md#the-home"),
            Self::WrongAddresses { errors } =>
                words("sidecar_to", Warning, format!("some addresses of --to are of no use: {}", errors.join("; ")))
                    .see("docs/CONNECTING.md#mistakes-and-outages"),
            Self::Redis(redis) => {
                let severity = match redis {
                    RedisTrouble::Unchecked { .. } => Note,
                    RedisTrouble::Silent { .. } | RedisTrouble::Unnamed { .. } => Warning,
                    RedisTrouble::Refuses { .. } | RedisTrouble::NeverAnswered { .. } | RedisTrouble::NeedsPassword { .. } => Error,
                };
                words("sidecar_redis", severity, format!("--keys-at: {redis}")).see("docs/CONNECTING.md#mistakes-and-outages")
            }
            Self::DeniedByRedis { reply } =>
                words("denied", Note, format!("the Redis has rejected a command for a subscriber: {reply}"))
                    .advice("allow its channels there, if it needs messages of scripts or keyspace events")
                    .see("docs/KEYS_AT.md#login"),
            Self::UnknownCommands { commands } =>
                words("unknown_command", Note, format!("the application has used commands that Carillon lacks: {}", commands.join(", ")))
                    .advice("name your Redis in --keys-at").see("docs/KEYS_AT.md"),
            Self::StreamsAtRedis { stream } =>
                words("streams_at_redis", Note, format!(
                    "the events of Socket.IO's Streams adapter go through the Redis, and stop when it fails: the stream is {stream}"))
                    .advice("name the stream in --node-streams").see("docs/KEYS_AT.md"),
            Self::NoBridge { channel } =>
                words("no_bridge", Note, format!("a Socket.IO server or emitter has published directly at the Redis, on {channel}"))
                    .advice("start carillon bridge, because servers there get no events and no answers from this one without it")
                    .see("docs/KEYS_AT.md"),
        }
    }
}

/// What has happened, the advice, and the runbook.
#[rustfmt::skip]
fn of_incident(incident: Incident) -> (&'static str, &'static str, Option<&'static str>) {
    match incident {
        Incident::UnknownCommand => ("clients send commands that Carillon lacks",
            "keep a Redis for them: name it in the sidecar's --keys-at", Some("docs/KEYS_AT.md")),
        Incident::Login => ("clients cannot log in",
            "give them the password for applications, which the chart calls app-password. A sidecar passes on the login of its application", Some("SECURITY.md#users")),
        Incident::Denied => ("clients lack the right to a command or to its channel",
            "ACL LOG names the user and the channel; allow them", Some("SECURITY.md#users")),
        Incident::Refused => ("nodes or sidecars refuse connections",
            "raise that limit, or correct the certificates and the scheme, rediss://", Some("docs/RUNBOOKS.md#clients-are-rejected")),
        Incident::Blocked | Incident::Stalled => ("subscribers read too slowly or not at all, so their events wait",
            "restart a server that hangs. Give a busy one more processor time or fewer events", Some("docs/RUNBOOKS.md#clients-do-not-keep-up")),
        Incident::TooSlow => ("clients were disconnected for their unread data, and have lost events",
            "look for a blocked event loop there. For bursts, raise the limit", Some("docs/RUNBOOKS.md#clients-do-not-keep-up")),
        Incident::Gap => ("clients have missed events while they had no node",
            "if the nodes ran all the time, raise --recent-bytes-max", Some("docs/RUNBOOKS.md#events-were-lost")),
        Incident::LongArgument => ("sidecars have refused changes of keys for the size of a value",
            "write less at once. The sidecar's log names the key", Some("docs/RUNBOOKS.md#the-keys-are-full")),
        Incident::BridgeLost => ("subscribers were disconnected, because a bridge has died or lost events",
            "keep a bridge running until all servers have moved; its log has the cause", Some("docs/RUNBOOKS.md#events-were-lost")),
        Incident::Lonely => ("sidecars reach only one address of --to, so their clients cannot move",
            "correct the other addresses; 'carillon status' at the sidecar has their errors", None),
        Incident::Away => ("sidecars use another node than the home, so their clients may see events in another order than others",
            "let --to lead to all nodes, without session affinity", Some("docs/CONNECTING.md#the-home")),
        Incident::WrongTo => ("sidecars have a mistake in --to, such as nodes of two clusters",
            "'carillon status' at the sidecar names it", Some("docs/CONNECTING.md#mistakes-and-outages")),
        Incident::NoRedis => ("sidecars cannot use the Redis of --keys-at",
            "'carillon status' at the sidecar says why", Some("docs/CONNECTING.md#mistakes-and-outages")),
        Incident::RedisDenied => ("the Redis of --keys-at rejects the login, the database or a subscription of clients",
            "their errors and the Redis's ACL LOG name the cause; create their user there, and allow its channels", Some("docs/KEYS_AT.md#login")),
        Incident::SharedPublisher => (
            "one connection carries events and commands for the Redis of --keys-at, so the events stop when that Redis fails",
            "give the adapter or the emitter its own connection, with duplicate()", Some("docs/KEYS_AT.md#when-the-redis-fails")),
        Incident::StreamsAtRedis => ("the events of the Streams adapter go through the Redis of --keys-at, and stop when it fails",
            "name the stream in the sidecar's --node-streams", Some("docs/KEYS_AT.md")),
        Incident::Replaced => ("these hosts still run an old sidecar, which keeps its connections until they end",
            "if a new sidecar runs there, restart the applications when it suits you. They then get its version and settings", None),
    }
}

/// One line, for the log and for `/readyz`.
impl Display for Trouble {
    fn fmt(&self, formatter: &mut Formatter<'_>) -> fmt::Result {
        let Words { seen, advice, runbook, .. } = self.words();
        let see = runbook.map_or_default(|runbook| format!("see {runbook}"));
        let clauses: Vec<_> = [seen, advice, see].into_iter().filter(|clause| !clause.is_empty()).collect();
        formatter.write_str(&clauses.join("; "))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_trouble_has_its_data_beside_its_words() {
        let trouble = Trouble::Silent { node: "c".to_owned() };
        let runbook = "docs/RUNBOOKS.md#a-node-does-not-answer";
        assert_eq!(
            trouble.to_string(),
            format!("c does not answer; start it, or read its log; see {runbook}")
        );
        assert_eq!(
            json!(trouble.diagnosis()),
            json!({
                "trouble": "silent", "node": "c", "kind": "node_down", "severity": "warning", "at": ["c"],
                "seen": "c does not answer.", "advice": "Start it, or read its log.", "runbook": runbook,
            })
        );
    }

    #[test]
    fn a_trouble_of_a_later_version_passes_unchanged() {
        let later = json!({
            "trouble": "new", "count": 3, "kind": "new", "severity": "error", "at": [], "seen": "It is new.", "advice": "Read.", "runbook": null,
        });
        let diagnosis: Diagnosis = serde_json::from_value(later.clone()).expect("a diagnosis");
        assert_eq!((diagnosis.to_string().as_str(), json!(diagnosis)), ("It is new. Read.", later));
    }
}
