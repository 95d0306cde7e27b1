//! What the sidecar must know about a command: how it changes the connection, and where it runs.

use carillon_client::{SubscriptionKind, relay::encode};
use carillon_proto::{
    command::{self, CommandId as Id, CommandSpec},
    resp::{Fields, Request},
};

use super::identity::Identity;

/// A command without a reply.
#[derive(Debug)]
pub(super) struct Command {
    /// Empty if no server needs to see it.
    pub(super) request: Vec<u8>,
    pub(super) kind: Kind,
    /// The reply that the client gets, whatever a server says.
    pub(super) instead: Option<Vec<u8>>,
    /// Set when a node has got it.
    pub(super) sent: Option<Sent>,
}

/// What identifies a command at every node.
#[derive(Clone, Copy, Debug)]
pub(super) struct Sent {
    pub(super) number: u64,
    pub(super) period: u64,
}

#[derive(Debug)]
pub(super) enum Kind {
    /// It has one reply, and does not change the connection.
    Plain,
    /// The same for a command that reads keys, and for one that may change them. The cluster keeps their replies until they are confirmed.
    Read,
    Change,
    /// It has the text of a script: EVAL in its first argument, SCRIPT LOAD in its second.
    Eval,
    ScriptLoad,
    /// The node counts it, also if it is invalid.
    Publish,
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
    pub(super) fn new(request: Vec<u8>, kind: Kind) -> Self {
        Self { request, kind, instead: None, sent: None }
    }

    pub(super) fn of(request: Request<'_>) -> (Self, Route) {
        let spec = command::find(request.arg(0)).map(|spec| spec.most_specific(request.get(1)));
        let kind = spec.map_or(Kind::Plain, |spec| Kind::of(spec, request));
        let mut bytes = Vec::new();
        match kind {
            Kind::Replies(_) => bytes = encode(&["CLIENT", "REPLY", "ON"]),
            _ => request.encode(&mut bytes),
        }
        (Self::new(bytes, kind), Route::of(spec, request))
    }

    /// A command that the sidecar answers itself.
    pub(super) fn answered(reply: impl Into<Vec<u8>>) -> Self {
        Self { instead: Some(reply.into()), ..Self::new(Vec::new(), Kind::Plain) }
    }

    /// Its name and its arguments.
    pub(super) fn args(&self) -> impl Iterator<Item = &[u8]> {
        let mut fields = Fields(&self.request);
        fields.aggregate();
        std::iter::from_fn(move || fields.bulk())
    }

    pub(super) fn script(&self) -> Option<&[u8]> {
        match self.kind {
            Kind::Eval => self.args().nth(1),
            Kind::ScriptLoad => self.args().nth(2),
            _ => None,
        }
    }

    /// Whether it adds subscriptions.
    pub(super) fn subscribes(&self) -> bool {
        let name = self.args().next().unwrap_or_default();
        matches!(self.kind, Kind::Subscriptions(kind, _) if name.eq_ignore_ascii_case(kind.subscribe().as_bytes()))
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
            _ if !spec.accepts(request.len()) => Self::Plain,
            Id::Subscribe | Id::Unsubscribe => Self::Subscriptions(SubscriptionKind::Channel, names),
            Id::Psubscribe | Id::Punsubscribe => Self::Subscriptions(SubscriptionKind::Pattern, names),
            Id::Ssubscribe | Id::Sunsubscribe => Self::Subscriptions(SubscriptionKind::Shard, names),
            Id::Auth | Id::Hello | Id::Select | Id::ClientSetname | Id::ClientSetinfo => {
                Self::Identity(Identity::of(spec.id, request).into())
            }
            Id::ClientReply if request.is(2, "ON") => Self::Replies(Replies::On),
            Id::ClientReply if request.is(2, "OFF") => Self::Replies(Replies::Off),
            Id::ClientReply if request.is(2, "SKIP") => Self::Replies(Replies::Skip(2)),
            Id::Eval | Id::EvalRo => Self::Eval,
            Id::Evalsha | Id::EvalshaRo => Self::Change,
            Id::ScriptLoad => Self::ScriptLoad,
            Id::MemoryUsage => Self::Read,
            Id::Xread => Self::Xread,
            Id::Multi => Self::Multi,
            Id::Discard => Self::Discard,
            Id::Watch => Self::Watch,
            Id::Unwatch => Self::Unwatch,
            Id::Reset => Self::Reset,
            Id::Monitor => Self::Monitor,
            Id::Shutdown => Self::Shutdown,
            _ if spec.changes_keys() => Self::Change,
            _ if spec.is_about_keys() => Self::Read,
            _ => Self::Plain,
        }
    }

    pub(super) fn may_change_keys(&self) -> bool {
        matches!(self, Self::Change | Self::Eval)
    }

    /// Whether its node must know the period, and which replies have arrived.
    pub(super) fn needs_confirmation(&self) -> bool {
        self.may_change_keys() || matches!(self, Self::Read | Self::Xread | Self::Exec)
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
