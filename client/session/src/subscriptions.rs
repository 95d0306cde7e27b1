//! The confirmed subscriptions of a client.

use ahash::HashSet;
use bytes::Bytes;

use crate::{Command, Kind, encode};

/// Memory of a name besides its text.
const NAME_BYTES: usize = 64;

/// Names in one command. A node takes 4,096 arguments, a position among them.
pub const NAMES_MAX: usize = 1_000;

/// The kinds of subscriptions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum SubscriptionKind {
    /// Channels, by name.
    Channel,
    /// Channels, by pattern.
    Pattern,
    /// Shard channels, by name.
    Shard,
}

impl SubscriptionKind {
    /// All kinds.
    pub const ALL: [Self; 3] = [Self::Channel, Self::Pattern, Self::Shard];

    /// The word for it in the commands of the resume protocol.
    pub(crate) fn word(self) -> &'static str {
        ["CHANNELS", "PATTERNS", "SHARDCHANNELS"][self as usize]
    }

    /// The command that subscribes.
    pub fn subscribe(self) -> &'static str {
        match self {
            Self::Channel => "subscribe",
            Self::Pattern => "psubscribe",
            Self::Shard => "ssubscribe",
        }
    }

    /// The command that unsubscribes.
    pub fn unsubscribe(self) -> &'static str {
        match self {
            Self::Channel => "unsubscribe",
            Self::Pattern => "punsubscribe",
            Self::Shard => "sunsubscribe",
        }
    }
}

/// A name and its kind.
pub type Name = (SubscriptionKind, Bytes);

/// The names that a node has confirmed.
#[derive(Debug, Default)]
pub struct Subscriptions {
    by_kind: [HashSet<Bytes>; SubscriptionKind::ALL.len()],
    bytes: usize,
}

impl Subscriptions {
    /// Adds or removes a name. Returns it if this changes anything.
    pub fn set(&mut self, kind: SubscriptionKind, name: &[u8], is_subscribed: bool) -> Option<Name> {
        let (names, name) = (&mut self.by_kind[kind as usize], Bytes::copy_from_slice(name));
        match is_subscribed {
            true if names.insert(name.clone()) => self.bytes += NAME_BYTES + name.len(),
            false if names.remove(&name) => self.bytes -= NAME_BYTES + name.len(),
            _ => return None,
        }
        Some((kind, name))
    }

    /// Adds the names of a command, if it subscribes.
    pub fn add_those_of(&mut self, command: &Command) {
        if let Kind::Subscriptions(kind, _) = command.kind
            && command.subscribes()
        {
            command.args().skip(1).for_each(|name| drop(self.set(kind, name, true)));
        }
    }

    /// Whether it has all names of the other.
    pub fn includes(&self, other: &Self) -> bool {
        self.by_kind.iter().zip(&other.by_kind).all(|(own, other)| own.is_superset(other))
    }

    /// Whether it has this name.
    pub fn has(&self, (kind, name): &Name) -> bool {
        self.of_kind(*kind).contains(name)
    }

    /// The names of one kind.
    pub fn of_kind(&self, kind: SubscriptionKind) -> &HashSet<Bytes> {
        &self.by_kind[kind as usize]
    }

    /// All names.
    pub fn names(&self) -> Vec<Name> {
        let of_kind = |kind| self.of_kind(kind).iter().map(move |name| (kind, name.clone()));
        SubscriptionKind::ALL.into_iter().flat_map(of_kind).collect()
    }

    /// Whether there is none.
    pub fn is_empty(&self) -> bool {
        self.bytes == 0
    }

    /// The commands that restore them. `last` goes with the last one, before which the node delivers nothing.
    pub(crate) fn commands(&self, last: &[Bytes]) -> Vec<Vec<u8>> {
        let names = self.names();
        let command = |(count, part): (usize, &[Name])| {
            let mut words = vec![Bytes::from("CARILLON"), "SUBSCRIBE".into()];
            if count * NAMES_MAX < names.len() {
                words.push("MORE".into());
            } else {
                words.extend_from_slice(last);
            }
            for of_kind in part.chunk_by(|one, next| one.0 == next.0) {
                words.extend([of_kind[0].0.word().into(), of_kind.len().to_string().into()]);
                words.extend(of_kind.iter().map(|(_, name)| name.clone()));
            }
            encode(&words)
        };
        (1..).zip(names.chunks(NAMES_MAX)).map(command).collect()
    }

    /// Their approximate memory.
    pub fn bytes(&self) -> usize {
        self.bytes
    }
}
