//! What a session must know about a command: how it changes the connection, and what the cluster records of it.

use carillon_proto::{
    command::{self, CommandId as Id, CommandSpec},
    resp::{Encoder, Fields, Protocol, Request, RequestDecoder},
};
use tokio::time::Instant;

use crate::{Buffer, Identity, SubscriptionKind};

/// Upper limit for the header of a string in a command: a sign, a length and two line ends.
const HEADER_BYTES_MAX: usize = 16;

/// A command without a reply.
#[derive(Debug)]
pub struct Command {
    /// Empty if no server needs to see it.
    pub request: Vec<u8>,
    /// The command's effect.
    pub kind: Kind,
    /// When the client has sent it, if it subscribes. Without it, a move can bring earlier messages of its names.
    pub came: Option<Instant>,
    /// The reply that the client gets, whatever a server says.
    pub(crate) instead: Option<Vec<u8>>,
    /// The client has not sent it in this form, and does not get its reply.
    pub(crate) is_hidden: bool,
    /// Set when a node has got it.
    pub(crate) sent: Option<Sent>,
}

/// What identifies a command at every node.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Sent {
    pub(crate) number: u64,
    pub(crate) period: u64,
}

/// The effect of a command.
#[derive(Debug)]
#[expect(missing_docs, reason = "most have the name of their command")]
pub enum Kind {
    /// The command has one reply, and does not change the connection.
    Plain,
    /// The same for a command that reads keys, and for one that may change them. The cluster keeps their replies until they are confirmed.
    Read,
    Change,
    /// The command has the text of a script: EVAL in its first argument, SCRIPT LOAD in its second.
    Eval,
    ScriptLoad,
    /// The node counts it, also if it is invalid.
    Publish,
    Xread,
    /// The command subscribes or unsubscribes, with a confirmation for each name. 0 names stand for all of the kind.
    Subscriptions(SubscriptionKind, usize),
    Identity(Box<Identity>),
    /// The command of [`Session::select`](crate::Session::select).
    HiddenSelect,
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

/// Whether the client gets replies.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Replies {
    /// The client gets all.
    #[default]
    On,
    /// The client gets none.
    Off,
    /// This many replies are dropped.
    Skip(u8),
}

impl Replies {
    pub(crate) fn pass_on(&mut self, reply: &[u8], output: &mut Buffer) {
        match *self {
            Self::On => output.push(reply),
            Self::Off => {}
            Self::Skip(1) => *self = Self::On,
            Self::Skip(count) => *self = Self::Skip(count - 1),
        }
    }
}

impl Command {
    /// An encoded request with a known effect.
    pub fn new(request: Vec<u8>, kind: Kind) -> Self {
        Self { request, kind, came: None, instead: None, is_hidden: false, sent: None }
    }

    /// A request, and its row in the table of commands.
    pub fn of(request: Request<'_>) -> (Self, Option<&'static CommandSpec>) {
        let (kind, spec) = Kind::find(request);
        let mut bytes = Vec::new();
        match kind {
            Kind::Replies(_) => bytes = encode(&["CLIENT", "REPLY", "ON"]),
            _ => request.encode(&mut bytes),
        }
        (Self::new(bytes, kind), spec)
    }

    /// One encoded request other than CLIENT REPLY. The node rejects it if it is invalid.
    pub fn encoded(request: Vec<u8>, decoder: &mut RequestDecoder) -> Self {
        let kind = if let Ok(Some((request, _))) = decoder.decode(&request) {
            Kind::find(request).0
        } else {
            *decoder = RequestDecoder::new(usize::MAX);
            Kind::Plain
        };
        Self::new(request, kind)
    }

    /// A command that gets this reply without a server.
    pub fn answered(reply: impl Into<Vec<u8>>) -> Self {
        Self { instead: Some(reply.into()), ..Self::new(Vec::new(), Kind::Plain) }
    }

    /// The command's name and its arguments.
    pub fn args(&self) -> impl Iterator<Item = &[u8]> {
        let mut fields = Fields(&self.request);
        fields.aggregate();
        std::iter::from_fn(move || fields.bulk())
    }

    pub(crate) fn script(&self) -> Option<&[u8]> {
        match self.kind {
            Kind::Eval => self.args().nth(1),
            Kind::ScriptLoad => self.args().nth(2),
            _ => None,
        }
    }

    /// Whether it has this name.
    pub fn is(&self, name: &str) -> bool {
        self.args().next().is_some_and(|own| own.eq_ignore_ascii_case(name.as_bytes()))
    }

    /// Whether it adds subscriptions.
    pub fn subscribes(&self) -> bool {
        matches!(self.kind, Kind::Subscriptions(kind, _) if self.is(kind.subscribe()))
    }

    /// The command's approximate memory.
    pub fn bytes(&self) -> usize {
        size_of::<Self>() + self.request.len()
    }
}

impl Kind {
    fn find(request: Request<'_>) -> (Self, Option<&'static CommandSpec>) {
        let spec = request.get(0).and_then(command::find).map(|spec| spec.most_specific(request.get(1)));
        (spec.map_or(Self::Plain, |spec| Self::of(spec, request)), spec)
    }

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

    pub(crate) fn may_change_keys(&self) -> bool {
        matches!(self, Self::Change | Self::Eval)
    }

    /// Whether its node must know the period, and which replies have arrived.
    pub(crate) fn needs_confirmation(&self) -> bool {
        self.may_change_keys() || matches!(self, Self::Read | Self::Xread | Self::Exec)
    }
}

/// Encodes a command as an array of bulk strings.
pub fn encode<A: AsRef<[u8]>>(args: &[A]) -> Vec<u8> {
    let len: usize = args.iter().map(|arg| HEADER_BYTES_MAX + arg.as_ref().len()).sum();
    let mut bytes = Vec::with_capacity(HEADER_BYTES_MAX + len);
    let mut encoder = Encoder::new(&mut bytes, Protocol::Resp2);
    encoder.array(args.len());
    args.iter().for_each(|arg| encoder.bulk(arg));
    bytes
}

#[cfg(test)]
mod tests {
    use super::encode;

    #[test]
    fn commands_are_arrays_of_bulk_strings() {
        assert_eq!(encode(&["ping", ""]), b"*2\r\n$4\r\nping\r\n$0\r\n\r\n");
    }
}
