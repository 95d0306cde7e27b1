//! What the sidecar must know about a command: what it changes, whether it can be repeated, and where it runs.

use carillon_client::{SubscriptionKind, relay::encode};
use carillon_proto::{
    command::{self, CommandId as Id, CommandSpec, Flags},
    resp::{Fields, Request, parse_integer},
};

use super::{identity::Identity, stream_events::StreamEvent};

/// A command without a reply.
#[derive(Debug)]
pub(super) struct Command {
    /// Empty if no server needs to see it.
    pub(super) request: Vec<u8>,
    pub(super) kind: Kind,
    /// The reply that the client gets, whatever a server says.
    pub(super) instead: Option<Vec<u8>>,
}

#[derive(Debug)]
pub(super) enum Kind {
    /// It has one reply, and does not change the connection.
    Plain(Effect),
    /// The node counts it, also if it is invalid.
    Publish,
    /// An XADD of Socket.IO's Streams adapter.
    Event(Box<StreamEvent>),
    Xread,
    /// It subscribes or unsubscribes, with a confirmation for each name. 0 names stand for all of the kind.
    Subscriptions(SubscriptionKind, usize),
    Identity(Box<Identity>),
    /// CLIENT REPLY. Servers always reply, because only a reply shows that a command need not be repeated.
    Replies(Replies),
    Multi,
    Exec,
    Discard,
    Watch,
    Unwatch,
    Reset,
    Monitor,
    Shutdown,
}

/// What a second run of a command does. The client for Node.js has the same table (`repeats.ts`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Effect {
    /// It has nothing to do with keys, or subscribers drop the copy.
    Nothing,
    Read,
    /// It has the same effect and reply as the first one.
    Repeatable,
    Once,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Replies {
    #[default]
    On,
    Off,
    /// This many replies are dropped.
    Skip(u8),
}

/// Where a command belongs if there is a Redis.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Route {
    Nodes,
    Redis,
    /// It tests the connection: to the Redis if the client uses that, otherwise to the nodes.
    Ping,
    /// Libraries send it when they connect: to the Redis, or to the nodes if that does not answer.
    Handshake,
}

impl Command {
    pub(super) fn of(request: Request<'_>) -> (Self, Route) {
        let spec = command::find(request.arg(0)).map(|spec| match request.get(1) {
            Some(name) if !spec.subcommands.is_empty() => spec.subcommand(name).unwrap_or(spec),
            _ => spec,
        });
        let kind = spec.map_or(Kind::Plain(Effect::Once), |spec| Kind::of(spec, request));
        let mut bytes = Vec::new();
        match kind {
            Kind::Replies(_) => bytes = encode(&["CLIENT", "REPLY", "ON"]),
            _ => request.encode(&mut bytes),
        }
        (Self { request: bytes, kind, instead: None }, Route::of(spec, request))
    }

    /// A command that the sidecar answers itself.
    pub(super) fn answered(reply: impl Into<Vec<u8>>) -> Self {
        Self { request: Vec::new(), kind: Kind::Plain(Effect::Nothing), instead: Some(reply.into()) }
    }

    /// Its name and its arguments.
    pub(super) fn args(&self) -> impl Iterator<Item = &[u8]> {
        let mut fields = Fields(&self.request);
        fields.aggregate();
        std::iter::from_fn(move || fields.bulk())
    }

    pub(super) fn bytes(&self) -> usize {
        size_of::<Self>() + self.request.len()
    }
}

impl Kind {
    fn of(spec: &CommandSpec, request: Request<'_>) -> Self {
        let names = request.len() - 1;
        match spec.id {
            Id::Publish | Id::Spublish => Self::Publish,
            Id::Exec => Self::Exec,
            _ if !spec.accepts(request.len()) => Self::Plain(Effect::Nothing),
            Id::Subscribe | Id::Unsubscribe => Self::Subscriptions(SubscriptionKind::Channel, names),
            Id::Psubscribe | Id::Punsubscribe => Self::Subscriptions(SubscriptionKind::Pattern, names),
            Id::Ssubscribe | Id::Sunsubscribe => Self::Subscriptions(SubscriptionKind::Shard, names),
            Id::Auth | Id::Hello | Id::Select | Id::ClientSetname | Id::ClientSetinfo => {
                Self::Identity(Identity::of(spec.id, request).into())
            }
            Id::ClientReply if request.is(2, "ON") => Self::Replies(Replies::On),
            Id::ClientReply if request.is(2, "OFF") => Self::Replies(Replies::Off),
            Id::ClientReply if request.is(2, "SKIP") => Self::Replies(Replies::Skip(2)),
            Id::Xadd => {
                StreamEvent::of(request).map_or(Self::Plain(Effect::Once), |one| Self::Event(one.into()))
            }
            Id::Xread => Self::Xread,
            Id::Multi => Self::Multi,
            Id::Discard => Self::Discard,
            Id::Watch => Self::Watch,
            Id::Unwatch => Self::Unwatch,
            Id::Reset => Self::Reset,
            Id::Monitor => Self::Monitor,
            Id::Shutdown => Self::Shutdown,
            _ => Self::Plain(Effect::of(spec, request)),
        }
    }

    pub(super) fn effect(&self) -> Effect {
        match self {
            Self::Plain(effect) => *effect,
            Self::Xread => Effect::Read,
            Self::Event(_) => Effect::Once,
            _ => Effect::Nothing,
        }
    }
}

impl Effect {
    fn of(spec: &CommandSpec, request: Request<'_>) -> Self {
        let has_any = |from, words: &[&str]| {
            (from..request.len()).any(|at| words.iter().any(|word| request.is(at, word)))
        };
        match spec.id {
            Id::Mset | Id::Psetex | Id::Setex | Id::Setrange => Self::Repeatable,
            Id::Set if !has_any(3, &["NX", "GET", "IFEQ", "IFNE", "IFDEQ", "IFDNE"]) => Self::Repeatable,
            // A deadline in the past deletes the key, which changes the second reply.
            Id::Expire | Id::Pexpire if request.len() == 3 && parse_integer(request.arg(2)) > Some(0) => {
                Self::Repeatable
            }
            Id::Getex if !has_any(2, &["EXAT", "PXAT"]) => Self::Repeatable,
            Id::ConfigGet | Id::EvalRo | Id::EvalshaRo => Self::Read,
            Id::Eval | Id::Evalsha => Self::Once,
            _ if spec.flags.contains(Flags::WRITE) || spec.flags.contains(Flags::ADMIN) => Self::Once,
            _ if spec.is_about_keys() => Self::Read,
            _ => Self::Nothing,
        }
    }

    /// The effect of both in one transaction. The second time, a read would see the changes of its own transaction.
    pub(super) fn and(self, other: Self) -> Self {
        match (self, other) {
            (Self::Nothing, one) | (one, Self::Nothing) => one,
            _ if self == other => self,
            _ => Self::Once,
        }
    }
}

impl Route {
    fn of(spec: Option<&CommandSpec>, request: Request<'_>) -> Self {
        let Some(spec) = spec else {
            return if request.is(0, "SENTINEL") { Self::Handshake } else { Self::Redis };
        };
        match spec.id {
            _ if spec.group == "pubsub" => Self::Nodes,
            Id::Auth
            | Id::Hello
            | Id::Reset
            | Id::ClientReply
            | Id::ClientSetname
            | Id::ClientGetname
            | Id::ClientSetinfo => Self::Nodes,
            // A Redis that accepts it could send the client to another address.
            Id::Client if request.is(1, "MAINT_NOTIFICATIONS") => Self::Nodes,
            Id::Ping | Id::Echo => Self::Ping,
            Id::Info | Id::Select | Id::ClientId | Id::ClientInfo | Id::Time | Id::ConfigGet | Id::Role => {
                Self::Handshake
            }
            Id::Command
            | Id::CommandCount
            | Id::CommandDocs
            | Id::CommandInfo
            | Id::ClusterInfo
            | Id::ClusterNodes
            | Id::ClusterSlots => Self::Handshake,
            _ => Self::Redis,
        }
    }
}
