//! The data stream: the messages that were published at one node, for delivery at another.
//!
//! The origin sends [`DataOpen`], and the receiver answers with its [`DataPosition`]. The origin continues from
//! there with [`DataStart`] and one [`Publish`] for each sequence number, without gaps. The receiver sends
//! [`Ack`]s in the other direction.

use bytes::{Buf as _, Bytes, BytesMut};
use prost::encoding::{
    DecodeContext, WireType, decode_key, decode_varint, encode_key, encode_varint, encoded_len_varint,
    skip_field,
};

use crate::{
    message::{ChannelKind, Message},
    peer::FrameError,
    position::Publication,
};

/// Opens a data stream. The receiver accepts it when its own view contains both incarnations.
#[derive(Clone, PartialEq, prost::Message)]
pub struct DataOpen {
    /// The epoch of the origin's view.
    #[prost(uint64, tag = "1")]
    pub epoch: u64,
    /// The origin.
    #[prost(uint64, tag = "2")]
    pub origin: u64,
    /// The origin's incarnation.
    #[prost(uint64, tag = "3")]
    pub incarnation: u64,
    /// The incarnation to which the origin sends.
    #[prost(uint64, tag = "4")]
    pub receiver_incarnation: u64,
}

/// The messages of this incarnation of the origin that the receiver has.
#[derive(Clone, PartialEq, prost::Message)]
pub struct DataPosition {
    /// Whether the receiver knows the first sequence number.
    #[prost(bool, tag = "1")]
    pub has_started: bool,
    /// The origin's last sequence number.
    #[prost(uint64, tag = "2")]
    pub last: u64,
}

/// The position from which the origin continues.
#[derive(Clone, PartialEq, prost::Message)]
pub struct DataStart {
    /// The sequence number of the first [`Publish`] that follows.
    #[prost(uint64, tag = "1")]
    pub first: u64,
    /// The last acknowledgement that arrived. The receiver repeats its counts from there on: later
    /// acknowledgements were lost with the previous stream.
    #[prost(uint64, optional, tag = "2")]
    pub acked: Option<u64>,
    /// As in [`Publish`], if it applies to all messages from `first` on. Otherwise 0.
    #[prost(uint64, tag = "3")]
    pub voters: u64,
    /// The origin's last message so far.
    #[prost(uint64, tag = "4")]
    pub last: u64,
    /// As `voters`, for the messages after `last`.
    #[prost(uint64, tag = "5")]
    pub voters_after_last: u64,
    /// The highest [`Publish::order`] that the origin knows.
    #[prost(uint64, tag = "6")]
    pub clock: u64,
}

/// One message.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Publish {
    /// Whether the channel is a shard channel.
    #[prost(bool, tag = "1")]
    pub is_shard: bool,
    /// The channel's name.
    #[prost(bytes = "bytes", tag = "2")]
    pub channel: Bytes,
    /// The payload.
    #[prost(bytes = "bytes", tag = "3")]
    pub payload: Bytes,
    /// Log index of the voters of which a majority must have this message, and the following ones, before
    /// publishers get their replies. Sent with the first message after a change; otherwise 0.
    #[prost(uint64, tag = "4")]
    pub voters: u64,
    /// The publisher's number for itself, and for this message. 0 if it has none.
    #[prost(uint64, tag = "5")]
    pub publisher: u64,
    /// See `publisher`.
    #[prost(uint64, tag = "6")]
    pub publication: u64,
    /// Every other node has acknowledged all messages up to this number. Sent now and then; otherwise 0.
    #[prost(uint64, tag = "7")]
    pub stable: u64,
    /// The publisher continues without its reply, so the acknowledgement may wait for other frames.
    #[prost(bool, tag = "8")]
    pub is_patient: bool,
    /// If the publisher has sent this message before, the generation of its present connection. Otherwise 0.
    #[prost(uint64, tag = "9")]
    pub repeated_by: u64,
    /// The message's place in a replay: higher than that of every message which its origin knew (a Lamport clock). 0 from version 0.3.0.
    #[prost(fixed64, tag = "10")]
    pub order: u64,
}

/// A [`Publish`] whose bytes stay in the frame. Nodes decode one for each message.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PublishRef<'a> {
    /// The message.
    pub message: Message<'a>,
    /// See [`Publish::voters`].
    pub voters: u64,
    /// How the publisher numbers this message.
    pub publication: Option<Publication>,
    /// See [`Publish::stable`].
    pub stable: u64,
    /// See [`Publish::is_patient`].
    pub is_patient: bool,
    /// See [`Publish::repeated_by`].
    pub repeated_by: u64,
    /// See [`Publish::order`].
    pub order: u64,
}

impl<'a> PublishRef<'a> {
    /// Decodes a frame of [`encode_publish`].
    pub fn of_frame(mut frame: &'a [u8]) -> Result<Self, FrameError> {
        prost::decode_length_delimiter(&mut frame)?;
        Self::decode(frame)
    }

    /// Decodes the content of a frame, without its length. Skips fields of later versions.
    pub fn decode(mut content: &'a [u8]) -> Result<Self, FrameError> {
        let (mut message, mut voters, mut stable, mut order) = (Message::default(), 0, 0, 0);
        let (mut publisher, mut number, mut is_patient, mut repeated_by) = (0, 0, false, 0);
        while !content.is_empty() {
            match decode_key(&mut content)? {
                (1, WireType::Varint) => message.kind = ChannelKind::of(decode_varint(&mut content)? != 0),
                (2, WireType::LengthDelimited) => message.channel = take_bytes(&mut content)?,
                (3, WireType::LengthDelimited) => message.payload = take_bytes(&mut content)?,
                (4, WireType::Varint) => voters = decode_varint(&mut content)?,
                (5, WireType::Varint) => publisher = decode_varint(&mut content)?,
                (6, WireType::Varint) => number = decode_varint(&mut content)?,
                (7, WireType::Varint) => stable = decode_varint(&mut content)?,
                (8, WireType::Varint) => is_patient = decode_varint(&mut content)? != 0,
                (9, WireType::Varint) => repeated_by = decode_varint(&mut content)?,
                (10, WireType::SixtyFourBit) => {
                    order = content.try_get_u64_le().map_err(|_| FrameError::LongField)?;
                }
                (tag, wire_type) => skip_field(wire_type, tag, &mut content, DecodeContext::default())?,
            }
        }
        let publication = (publisher != 0).then_some(Publication { publisher, number });
        Ok(Self { message, voters, publication, stable, is_patient, repeated_by, order })
    }
}

fn take_bytes<'a>(content: &mut &'a [u8]) -> Result<&'a [u8], FrameError> {
    let len = prost::decode_length_delimiter(&mut *content)?;
    let (field, rest) = content.split_at_checked(len).ok_or(FrameError::LongField)?;
    *content = rest;
    Ok(field)
}

/// Acknowledges everything up to a sequence number.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Ack {
    /// The last acknowledged sequence number.
    #[prost(uint64, tag = "1")]
    pub through: u64,
    /// The number of receivers of each of the last messages, the newest last.
    #[prost(uint64, repeated, tag = "2")]
    pub receivers: Vec<u64>,
    /// Subscribers of these messages are far behind: their publishers should wait for this time. 0 means no
    /// wait.
    #[prost(uint32, tag = "3")]
    pub wait_ms: u32,
}

/// Appends the frame of a [`Publish`].
pub fn encode_publish(publish: &PublishRef<'_>, buffer: &mut BytesMut) {
    let PublishRef {
        message: Message { kind, channel, payload },
        voters,
        publication,
        stable,
        is_patient,
        repeated_by,
        order,
    } = *publish;
    let is_shard = kind == ChannelKind::Shard;
    let flag_len = if is_shard { 2 } else { 0 };
    let (publisher, number) = publication.map_or((0, 0), |known| (known.publisher, known.number));
    let numbers =
        [(4, voters), (5, publisher), (6, number), (7, stable), (8, is_patient.into()), (9, repeated_by)];
    let numbers = numbers.into_iter().filter(|(_, number)| *number != 0);
    let numbers_len: usize = numbers.clone().map(|(_, number)| 1 + encoded_len_varint(number)).sum();
    // Protobuf omits empty fields.
    let field_len = |field: &[u8]| match field.len() {
        0 => 0,
        len => 1 + encoded_len_varint(len as u64) + len,
    };
    let order_len = if order == 0 { 0 } else { 9 };
    let len = flag_len + field_len(channel) + field_len(payload) + numbers_len + order_len;
    buffer.reserve(len + encoded_len_varint(len as u64));
    put_len(len, buffer);
    if is_shard {
        encode_key(1, WireType::Varint, buffer);
        encode_varint(1, buffer);
    }
    for (tag, field) in [(2, channel), (3, payload)] {
        if !field.is_empty() {
            buffer.extend_from_slice(&[short_key(tag, WireType::LengthDelimited)]);
            put_len(field.len(), buffer);
            buffer.extend_from_slice(field);
        }
    }
    numbers.for_each(|(tag, number)| {
        encode_key(tag, WireType::Varint, buffer);
        encode_varint(number, buffer);
    });
    if order != 0 {
        let mut field = [short_key(10, WireType::SixtyFourBit); 9];
        field[1..].copy_from_slice(&order.to_le_bytes());
        buffer.extend_from_slice(&field);
    }
}

/// The key of a field with a tag below 16.
const fn short_key(tag: u8, wire_type: WireType) -> u8 {
    tag << 3 | wire_type as u8
}

/// Appends a varint. A write of a constant size is inlined, which those of `BufMut` are not.
#[inline]
fn put_len(mut len: usize, buffer: &mut BytesMut) {
    while len >= 0x80 {
        buffer.extend_from_slice(&[len as u8 | 0x80]);
        len >>= 7;
    }
    buffer.extend_from_slice(&[len as u8]);
}

#[cfg(test)]
mod tests {
    use prost::Message as _;

    use super::*;
    use crate::peer::encode_frame;

    #[test]
    fn a_publish_is_encoded_like_with_prost() {
        for (is_shard, channel, payload, voters, publisher, stable) in [
            (false, "news", "hello", 0, 0, 0),
            (true, "", "", 9, 1, 7),
            (true, "a", "", 300, u64::MAX, 0),
            (false, "", "b", u64::MAX, 0, u64::MAX),
        ] {
            let (publication, is_patient, repeated_by) = (publisher / 2, stable > 0, publisher % 7);
            let (channel, payload) = (Bytes::from(channel), Bytes::from(payload.repeat(200)));
            let mut buffer = BytesMut::new();
            let known = (publisher != 0).then_some(Publication { publisher, number: publication });
            let borrowed = PublishRef {
                message: Message { kind: ChannelKind::of(is_shard), channel: &channel, payload: &payload },
                voters,
                publication: known,
                stable,
                is_patient,
                repeated_by,
                order: voters,
            };
            encode_publish(&borrowed, &mut buffer);
            assert_eq!(PublishRef::of_frame(&buffer), Ok(borrowed));
            let (channel, payload) = (channel.clone(), payload.clone());
            let message = Publish {
                is_shard,
                channel,
                payload,
                voters,
                publisher,
                publication,
                stable,
                is_patient,
                repeated_by,
                order: voters,
            };
            assert_eq!(buffer, encode_frame(&message));
        }
    }

    #[test]
    fn a_publish_of_a_later_version_can_be_decoded() {
        let mut buffer = BytesMut::new();
        encode_key(15, WireType::LengthDelimited, &mut buffer);
        buffer.extend_from_slice(b"\x03new");
        Publish { channel: "c".into(), ..Publish::default() }.encode(&mut buffer).expect("it grows");
        let message = PublishRef { message: Message::new(b"c", b""), ..PublishRef::default() };
        assert_eq!(PublishRef::decode(&buffer), Ok(message));
    }

    proptest::proptest! {
        /// Any bytes give the same message as with prost, or an error. Prost also rejects a field whose type differs from the
        /// schema.
        #[test]
        fn a_publish_is_decoded_like_with_prost(bytes in proptest::collection::vec(0_u8..84, 0..24)) {
            if let Ok(Publish { is_shard, channel, payload, voters, publisher, publication, stable, is_patient, repeated_by, order }) = Publish::decode(&*bytes) {
                let publication = (publisher != 0).then_some(Publication { publisher, number: publication });
                let message = PublishRef { message: Message { kind: ChannelKind::of(is_shard), channel: &channel, payload: &payload }, voters, publication, stable, is_patient, repeated_by, order };
                proptest::prop_assert_eq!(PublishRef::decode(&bytes), Ok(message));
            }
        }
    }
}
