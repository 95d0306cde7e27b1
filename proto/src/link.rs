//! The frames of the link between a sidecar and a node. Each client of the sidecar has a *lane* in it, which carries the bytes of a
//! connection. `client/sidecar/LINK.md` describes the protocol.

use std::time::Duration;

use crate::position::{Origin, Stamp};

/// A node sends its [`NodeState`] this often, as a sign of life.
pub const BEAT: Duration = Duration::from_millis(100);

/// Limit for the content of a frame. Longer data is split, so that other lanes can come in between.
pub const CONTENT_BYTES_MAX: usize = 32 * 1024;

/// Limit for the lanes of a frame.
pub const LANES_MAX: usize = 4096;

/// The bytes that a sidecar may send on a new lane.
pub const FIRST_WINDOW_BYTES: u32 = 32 * 1024;

/// What one lane may send in a *round*, in which all lanes with data get their turn.
pub const LANE_ROUND_BYTES: usize = 64 * 1024;

/// The same for all lanes of one pod.
pub const POD_ROUND_BYTES: usize = 256 * 1024;

/// What the kernel may hold of a link's output before it sends it. A backlog must wait in the lanes, where other lanes can pass it.
pub const UNSENT_BYTES_MAX: u32 = 64 * 1024;

/// The kind, the number of lanes, and the length of the content.
const HEADER_BYTES: usize = 5;

/// The number of a lane. The sidecar chooses it.
pub type LaneId = u32;

/// What a frame means.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// From the sidecar: a new lane. The content is two numbers: its pod, and its first credit.
    Open,
    /// The next bytes of the lanes.
    Data,
    /// From a node: a part of a long payload, whose message has begun in `Data`.
    Payload,
    /// The last such part, with the line end.
    PayloadEnd,
    /// The other end may send more bytes. The content is their number.
    Credit,
    /// From the sidecar: the lane has no more data, but reads on.
    Finish,
    /// The lane has ended in both directions.
    Close,
    /// From a node: it has no room for the lane.
    Refuse,
    /// From a node, without a lane: its [`NodeState`].
    State,
    /// From a node, without a lane: it reads nothing for some microseconds, because it is busy and no client waits.
    Rest,
    /// From a node, without a lane: a peer lacks messages of the lanes up to a [stamp](write_stamp), although they have their replies. Without content,
    /// that is over.
    Lacked,
    /// From the sidecar, without a lane: such a stamp of its previous node. The lanes publish nothing until all nodes have that message.
    After,
}

impl Kind {
    /// All kinds, in the order of their numbers.
    pub const ALL: [Self; 12] = [
        Self::Open,
        Self::Data,
        Self::Payload,
        Self::PayloadEnd,
        Self::Credit,
        Self::Finish,
        Self::Close,
        Self::Refuse,
        Self::State,
        Self::Rest,
        Self::Lacked,
        Self::After,
    ];
}

/// Why a link must end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LinkError {
    /// The header is invalid.
    #[error("a frame has the kind {kind}, {lanes} lanes and {len} bytes, which the link does not allow")]
    Header {
        /// The number of its kind.
        kind: u8,
        /// The number of its lanes.
        lanes: usize,
        /// The length of its content.
        len: usize,
    },
    /// The frame is not allowed here, or has the wrong content.
    #[error("a frame of the kind {0:?} violates the protocol of the link")]
    Unexpected(Kind),
}

/// A frame in the input.
#[derive(Clone, Copy, Debug)]
pub struct Frame<'a> {
    /// What it means.
    pub kind: Kind,
    lanes: &'a [[u8; 4]],
    /// What follows the lanes.
    pub content: &'a [u8],
}

impl<'a> Frame<'a> {
    /// Takes the first frame from the input, if it is complete.
    pub fn take(input: &mut &'a [u8]) -> Result<Option<Self>, LinkError> {
        let Some((&[kind, a, b, c, d], rest)) = input.split_first_chunk::<HEADER_BYTES>() else {
            return Ok(None);
        };
        let (lanes, len) = (usize::from(u16::from_le_bytes([a, b])), usize::from(u16::from_le_bytes([c, d])));
        let is_valid = lanes <= LANES_MAX && len <= CONTENT_BYTES_MAX;
        let known = Kind::ALL.get(usize::from(kind)).filter(|_| is_valid);
        let kind = *known.ok_or(LinkError::Header { kind, lanes, len })?;
        let Some((body, rest)) = rest.split_at_checked(lanes * size_of::<LaneId>() + len) else {
            return Ok(None);
        };
        *input = rest;
        let (lanes, content) = body.split_at(body.len() - len);
        Ok(Some(Self { kind, lanes: lanes.as_chunks().0, content }))
    }

    /// The lanes that it is for.
    pub fn lanes(&self) -> impl ExactSizeIterator<Item = LaneId> + use<'a> {
        self.lanes.iter().copied().map(LaneId::from_le_bytes)
    }

    /// The lane of a frame that must have exactly one.
    pub fn lane(&self) -> Result<LaneId, LinkError> {
        match self.lanes {
            [lane] => Ok(LaneId::from_le_bytes(*lane)),
            _ => Err(LinkError::Unexpected(self.kind)),
        }
    }

    /// The content, which must be this many numbers.
    pub fn numbers<const N: usize>(&self) -> Result<[u32; N], LinkError> {
        let numbers = match self.content.as_chunks() {
            (numbers, []) => <[[u8; 4]; N]>::try_from(numbers).ok(),
            _ => None,
        };
        numbers.map(|numbers| numbers.map(u32::from_le_bytes)).ok_or(LinkError::Unexpected(self.kind))
    }

    /// The content, which must be a stamp or nothing.
    pub fn stamp(&self) -> Result<Option<Stamp>, LinkError> {
        match self.content.as_chunks() {
            ([], []) => Ok(None),
            (&[node, incarnation, number], []) => {
                let [node, incarnation, number] = [node, incarnation, number].map(u64::from_le_bytes);
                Ok(Some(Stamp { origin: Origin { node, incarnation }, number }))
            }
            _ => Err(LinkError::Unexpected(self.kind)),
        }
    }
}

/// Appends a frame. It becomes several if it has more than [`LANES_MAX`] lanes.
///
/// # Panics
///
/// If the content is above [`CONTENT_BYTES_MAX`].
pub fn write(out: &mut Vec<u8>, kind: Kind, lanes: &[LaneId], content: &[u8]) {
    assert!(content.len() <= CONTENT_BYTES_MAX, "the caller splits long data");
    let (lanes, others) = lanes.split_at(lanes.len().min(LANES_MAX));
    out.reserve(HEADER_BYTES + size_of_val(lanes) + content.len());
    out.push(kind as u8);
    out.extend([lanes.len(), content.len()].into_iter().flat_map(|len| (len as u16).to_le_bytes()));
    out.extend(lanes.iter().flat_map(|lane| lane.to_le_bytes()));
    out.extend_from_slice(content);
    if !others.is_empty() {
        write(out, kind, others, content);
    }
}

/// Appends a frame for one lane, whose content is numbers.
pub fn write_numbers<const N: usize>(out: &mut Vec<u8>, kind: Kind, lane: LaneId, numbers: [u32; N]) {
    write(out, kind, &[lane], numbers.map(u32::to_le_bytes).as_flattened());
}

/// Appends a frame without a lane, whose content is a stamp or nothing.
pub fn write_stamp(out: &mut Vec<u8>, kind: Kind, stamp: Option<Stamp>) {
    let numbers =
        stamp.map(|Stamp { origin, number }| [origin.node, origin.incarnation, number].map(u64::to_le_bytes));
    write(out, kind, &[], numbers.as_slice().as_flattened().as_flattened());
}

/// The place of a node in its cluster, by which sidecars find their *home*: the node at which they all meet.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Standing {
    /// The node's id.
    #[prost(uint64, tag = "1")]
    pub node: u64,
    /// The term of the last leader that it has known. That leader is the home.
    #[prost(uint64, tag = "2")]
    pub term: u64,
    /// The id of that leader. Of two leaders in one term, the later one has the higher id.
    #[prost(uint64, tag = "3")]
    pub leader: u64,
    /// 0 for the home, 1 for its successor, and so on.
    #[prost(uint32, tag = "4")]
    pub rank: u32,
    /// The number of other nodes in its view.
    #[prost(uint32, tag = "5")]
    pub peers: u32,
    /// A peer is out of reach or lacks messages. Publishers that left this node now would wait for that peer.
    #[prost(bool, tag = "6")]
    pub misses_peer: bool,
    /// Only at the home: for how long the signs of life of a majority are overdue.
    #[prost(uint32, tag = "7")]
    pub overdue_ms: u32,
    /// Its history is off, so subscribers miss messages in each move.
    #[prost(bool, tag = "8")]
    pub lacks_history: bool,
    /// It has little room for further clients.
    #[prost(bool, tag = "9")]
    pub is_crowded: bool,
}

impl Standing {
    /// Whether clients should leave only if they must.
    pub fn keeps_clients(&self) -> bool {
        self.misses_peer || self.lacks_history
    }
}

/// How long a node keeps a bookmark: enough for the start of a sidecar, and for the longest pause of a library between two attempts to connect.
pub const BOOKMARK_TIME: Duration = Duration::from_secs(30);

/// The command that begins a link.
pub const REQUEST: &[u8] = b"*2\r\n$8\r\nCARILLON\r\n$4\r\nLINK\r\n";

/// What a node says first, at each [`BEAT`], and before it answers a new lane if that has changed.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct NodeState {
    /// The id of its cluster.
    #[prost(string, tag = "1")]
    pub cluster: String,
    /// The cluster's period, for sessions.
    #[prost(uint64, tag = "2")]
    pub period: u64,
    /// Whether clients must log in.
    #[prost(bool, tag = "3")]
    pub needs_login: bool,
    /// The node drains, so new lanes belong elsewhere.
    #[prost(bool, tag = "4")]
    pub is_leaving: bool,
    /// In a sign of life: the bytes that the node has read from the link, if it waits for more.
    #[prost(uint64, optional, tag = "5")]
    pub received_bytes: Option<u64>,
    /// Its place in the cluster.
    #[prost(message, required, tag = "6")]
    pub standing: Standing,
    /// Whether it keeps bookmarks for any sidecar.
    #[prost(bool, tag = "7")]
    pub has_bookmarks: bool,
}

impl NodeState {
    /// Appends its frame.
    pub fn write(&self, out: &mut Vec<u8>) {
        write(out, Kind::State, &[], &prost::Message::encode_to_vec(self));
    }

    /// The content of such a frame.
    pub fn read(content: &[u8]) -> Result<Self, LinkError> {
        prost::Message::decode(content).map_err(|_| LinkError::Unexpected(Kind::State))
    }
}

/// The receiver's account of one direction of a lane: the bytes that it has allowed, and has not processed yet.
#[derive(Clone, Copy, Debug)]
pub struct Window {
    /// Negative if a node has sent more than its credit, as it does to complete a message.
    open: i64,
}

impl Window {
    /// The sender begins with this credit.
    pub fn new(credit: u32) -> Self {
        Self { open: credit.into() }
    }

    /// The most that can be waiting, if the sender keeps to its credit.
    pub fn open(self) -> usize {
        self.open.max(0) as usize
    }

    /// The receiver has processed some bytes. Returns the credit that opens the window to `size` again, once half of that is used.
    pub fn consume(&mut self, bytes: usize, size: u32) -> Option<u32> {
        self.open -= bytes as i64;
        (self.open < i64::from(size / 2)).then(|| {
            let credit = u32::try_from(i64::from(size) - self.open).unwrap_or(u32::MAX);
            self.open += i64::from(credit);
            credit
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_frame_is_taken_only_when_it_is_complete() {
        let mut bytes = Vec::new();
        write(&mut bytes, Kind::Data, &[7, 9], b"hello");
        for len in 0..bytes.len() {
            assert!(Frame::take(&mut &bytes[..len]).unwrap().is_none());
        }
        write_numbers(&mut bytes, Kind::Open, 3, [4, 5]);
        let input = &mut &bytes[..];
        let data = Frame::take(input).unwrap().unwrap();
        assert_eq!((data.lanes().collect(), data.content), (vec![7, 9], &b"hello"[..]));
        assert!(data.lane().is_err() && data.numbers::<1>().is_err());
        let open = Frame::take(input).unwrap().unwrap();
        assert_eq!((open.kind, open.lane(), open.numbers()), (Kind::Open, Ok(3), Ok([4, 5])));
        assert!(input.is_empty());
    }

    #[test]
    fn a_header_above_the_limits_is_rejected_before_its_content() {
        for header in [[99, 0, 0, 0, 0], [1, 255, 255, 0, 0], [1, 1, 0, 255, 255]] {
            assert!(Frame::take(&mut &header[..]).is_err(), "{header:?}");
        }
    }

    #[test]
    fn credit_returns_in_large_steps_and_covers_an_overdraft() {
        let mut window = Window::new(100);
        assert_eq!([50, 1, 1000].map(|bytes| window.consume(bytes, 100)), [None, Some(51), Some(1000)]);
        assert_eq!(window.open(), 100);
    }
}
