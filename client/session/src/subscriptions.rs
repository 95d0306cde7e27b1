//! The confirmed subscriptions of a client, and its messages.

use ahash::HashSet;
use bytes::Bytes;
use carillon_proto::{position::Publication, resp::Fields};

use crate::{Buffer, encode};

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
    /// The names that were added (true) or removed, while a Redis must follow.
    pub changes: Option<Vec<(bool, Name)>>,
}

impl Subscriptions {
    pub(crate) fn set(&mut self, kind: SubscriptionKind, name: &[u8], is_subscribed: bool) {
        let (names, name) = (&mut self.by_kind[kind as usize], Bytes::copy_from_slice(name));
        match is_subscribed {
            true if names.insert(name.clone()) => self.bytes += NAME_BYTES + name.len(),
            false if names.remove(&name) => self.bytes -= NAME_BYTES + name.len(),
            _ => return,
        }
        if let Some(changes) = &mut self.changes {
            changes.push((is_subscribed, (kind, name)));
        }
    }

    pub(crate) fn clear(&mut self) {
        self.names().iter().for_each(|(kind, name)| self.set(*kind, name, false));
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
                let kind = ["CHANNELS", "PATTERNS", "SHARDCHANNELS"][of_kind[0].0 as usize];
                words.extend([kind.into(), of_kind.len().to_string().into()]);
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

/// A `carillon-message` or `carillon-smessage` in the input.
pub(crate) struct Numbered<'a> {
    /// Its length there.
    pub(crate) len: usize,
    pub(crate) origin: &'a [u8],
    pub(crate) number: i64,
    pub(crate) publication: Option<Publication>,
    is_shard: bool,
    /// The number of matching subscriptions, and the first of them.
    by: (usize, Fields<'a>),
    /// Channel and payload, as they are encoded.
    content: &'a [u8],
}

impl<'a> Numbered<'a> {
    /// The message at the front, if there is one and it is complete.
    #[inline]
    pub(crate) fn read(input: &'a [u8]) -> Option<Self> {
        let mut fields = Fields(input);
        let is_numbered_by_publisher = fields.literal(b">8\r\n").is_some();
        if !is_numbered_by_publisher {
            fields.literal(b">6\r\n")?;
        }
        let is_shard = fields.literal(b"$16\r\ncarillon-message\r\n").is_none();
        if is_shard {
            fields.literal(b"$17\r\ncarillon-smessage\r\n")?;
        }
        let (origin, number) = (fields.bulk()?, fields.integer()?);
        let by = (fields.aggregate()?, fields);
        for _ in 0..by.0 {
            fields.literal(b"_\r\n").or_else(|| fields.bulk().map(drop))?;
        }
        let publication = if is_numbered_by_publisher {
            Some(Publication { publisher: fields.integer()? as u64, number: fields.integer()? as u64 })
        } else {
            None
        };
        let start = input.len() - fields.0.len();
        fields.bulk().and(fields.bulk())?;
        let len = input.len() - fields.0.len();
        Some(Self { len, origin, number, publication, is_shard, by, content: &input[start..len] })
    }

    /// About the bytes that the client gets.
    pub(crate) fn written_bytes(&self) -> usize {
        self.by.0.saturating_mul(self.content.len())
    }

    /// Appends the messages that Redis would send: one for each matching subscription. Each begins with `push`.
    #[inline]
    pub(crate) fn write(&self, push: u8, output: &mut Buffer) {
        let (count, mut by) = self.by;
        for _ in 0..count {
            output.push(&[push]);
            let pattern = by.0;
            match by.literal(b"_\r\n") {
                Some(()) if self.is_shard => output.push(b"3\r\n$8\r\nsmessage\r\n"),
                Some(()) => output.push(b"3\r\n$7\r\nmessage\r\n"),
                None => {
                    by.bulk();
                    output.push(b"4\r\n$8\r\npmessage\r\n");
                    output.push(&pattern[..pattern.len() - by.0.len()]);
                }
            }
            output.push(self.content);
        }
    }
}
