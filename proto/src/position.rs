//! Positions: the last messages that a subscriber has seen, so that it can resume at another node.
//!
//! Each incarnation of a node is an *origin*, and numbers the messages published there from 1.
//! `docs/RESUME.md` describes the protocol.

use std::{collections::BTreeMap, fmt, str::FromStr};

use bytes::Bytes;

/// An incarnation of a node. It numbers the messages published there.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Origin {
    /// The node.
    pub node: u64,
    /// The node's incarnation.
    pub incarnation: u64,
}

impl Origin {
    /// Stands for origins that a node may not know. No incarnation has the number 0.
    pub const UNKNOWN: Self = Self { node: 0, incarnation: 0 };

    /// The log of a cluster, which numbers the messages of scripts. `id` distinguishes it from that of another cluster. No node has its number.
    pub fn of_log(id: u64) -> Self {
        Self { node: u64::MAX, incarnation: id & !OF_LOG }
    }

    /// Whether it is a log.
    pub fn is_log(self) -> bool {
        self == Self::of_log(self.incarnation)
    }
}

/// The number of one message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Stamp {
    /// The origin.
    pub origin: Origin,
    /// The number within that origin.
    pub number: u64,
}

/// How a publisher numbers its message. It sends the message again, at another node, if it got no reply. Subscribers
/// recognise the copy by this number: the two have different stamps.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Publication {
    /// The publisher, by the random number that it has chosen.
    pub publisher: u64,
    /// The number of the message.
    pub number: u64,
}

/// The bit of a publisher that is a log. Clients have 53 bits.
const OF_LOG: u64 = 1 << 63;

impl Publication {
    /// The publisher's next message.
    #[must_use]
    pub fn next(self) -> Self {
        Self { number: self.number.wrapping_add(1), ..self }
    }

    /// How a node marks its copy of a message of the log.
    pub fn of_log(Stamp { origin, number }: Stamp) -> Self {
        Self { publisher: OF_LOG | origin.incarnation, number }
    }

    /// The opposite of [`of_log`](Self::of_log); `None` for the message of a client.
    pub fn in_log(self) -> Option<Stamp> {
        (self.publisher & OF_LOG != 0)
            .then(|| Stamp { origin: Origin::of_log(self.publisher), number: self.number })
    }
}

/// What identifies a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Label {
    /// The node's number.
    pub stamp: Stamp,
    /// The publisher's number, if it has one.
    pub publication: Option<Publication>,
}

impl Label {
    /// That of the next message in a *batch*: it has the same origin and publisher, and the next number of each.
    #[must_use]
    pub fn next(self) -> Self {
        let stamp = Stamp { number: self.stamp.number.wrapping_add(1), ..self.stamp };
        Self { stamp, publication: self.publication.map(Publication::next) }
    }

    /// For one of the [`Recent`] messages; `None` for a node's copy of a message of the log.
    pub fn of_recent(stamp: Stamp, publication: Option<Publication>) -> Option<Self> {
        match publication.and_then(Publication::in_log) {
            None => Some(Self { stamp, publication }),
            Some(in_log) => (in_log == stamp).then(|| stamp.into()),
        }
    }
}

/// A message without a publisher's number.
impl From<Stamp> for Label {
    fn from(stamp: Stamp) -> Self {
        Self { stamp, publication: None }
    }
}

/// The progress of a node or a subscriber.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Position {
    /// The epoch of the view. Origins of that view, or of earlier ones, that are not listed have ended.
    pub epoch: u64,
    /// The last message of each origin.
    pub seen: Vec<Stamp>,
}

/// Messages that are no longer available.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Gap {
    /// The origin.
    pub origin: Origin,
    /// The first of them.
    pub first: u64,
    /// The last of them; `None` if it is unknown.
    pub last: Option<u64>,
}

/// The progress of a replay of recent messages.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Cursor {
    /// As in [`Position`].
    pub epoch: u64,
    /// The next message of each origin.
    pub next: BTreeMap<Origin, u64>,
    /// The replay has begun: the node has fetched what it can, and has reported the gaps of unknown size.
    pub has_begun: bool,
}

/// Some recent messages, in the order of a replay.
#[derive(Clone, Debug, Default)]
pub struct Recent {
    /// Missing messages before them.
    pub gaps: Vec<Gap>,
    /// With gaps: the earliest position after them from which no message is missing.
    pub after_gaps: Option<Position>,
    /// The messages.
    pub frames: Vec<RecentFrame>,
    /// The node's position, if no messages follow.
    pub end: Option<Position>,
    /// The node does not have the cursor's view yet, or asks other nodes for messages that it lacks. All other fields are empty.
    pub is_early: bool,
}

/// One of these messages.
#[derive(Clone, Debug)]
pub struct RecentFrame {
    /// The message's number.
    pub stamp: Stamp,
    /// The message, as a frame between nodes.
    pub frame: Bytes,
    /// When it has reached this node, on the node's clock.
    pub arrived_ns: u64,
}

impl From<Position> for Cursor {
    fn from(position: Position) -> Self {
        let next = position.seen.iter().map(|stamp| (stamp.origin, stamp.number.saturating_add(1)));
        Self { epoch: position.epoch, next: next.collect(), has_begun: false }
    }
}

/// An opaque word for clients.
impl fmt::Display for Origin {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}-{:016x}", self.node, self.incarnation)
    }
}

/// Text that is not an origin.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("not an origin; it is written as it was received")]
pub struct OriginError;

impl FromStr for Origin {
    type Err = OriginError;

    fn from_str(text: &str) -> Result<Self, OriginError> {
        let (node, incarnation) = text.split_once('-').ok_or(OriginError)?;
        let origin = Self {
            node: node.parse().map_err(|_| OriginError)?,
            incarnation: u64::from_str_radix(incarnation, 16).map_err(|_| OriginError)?,
        };
        // Rejects other spellings of the same origin.
        if origin.to_string() == text { Ok(origin) } else { Err(OriginError) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_origin_has_exactly_one_text_form() {
        let origin = Origin { node: 12, incarnation: u64::MAX - 1 };
        assert_eq!(origin.to_string().parse(), Ok(origin));
        for text in ["", "-", "12", "12-", "12-ffff", "+12-000000000000ffff", "x-0000000000000001"] {
            assert_eq!(text.parse::<Origin>(), Err(OriginError), "{text}");
        }
    }
}
