//! Lets a request cross only when its answers can cross back. Pure: no sockets and no clock.
//!
//! A server of the sharded adapter receives answers on a shard channel of its own, to which the bridge has to
//! subscribe at the other broker. A new server can send a request before the bridge has found that channel, so
//! the bridge takes its name from the request.

use std::{
    collections::{HashMap, HashSet},
    time::{Duration, Instant},
};

use bytes::Bytes;

use crate::{counts::counts_servers, mirror::Parcel};

/// After this time a request crosses anyway, because later messages wait behind it.
const WAITING_TIME_MAX: Duration = Duration::from_secs(2);

/// How long the bridge stays subscribed after a request, even if a count misses the channel: twice the timeout of
/// the adapter.
const EXPECTED_TIME: Duration = Duration::from_secs(10);

/// Limit for the names of expected channels, which any publisher can invent. It is enough for 30,000 usual ones.
const EXPECTED_BYTES_MAX: usize = 1024 * 1024;

/// What precedes the id of the sender, in JSON and in `MessagePack`.
const UID_KEYS: [&[u8]; 2] = [br#""uid":""#, b"\xa3uid\xb0"];

const UID_BYTES: usize = 16;

/// The id and the namespace are the last fields of a message. Without the namespace's name, they fit into this.
const TAIL_BYTES: usize = 64;

/// The channels for answers at one broker.
#[derive(Debug, Default)]
pub(crate) struct Answers {
    /// The shard channels that the broker has confirmed.
    subscribed: HashSet<Bytes>,
    /// The channels of recent senders, with the time of their last message.
    expected: HashMap<Bytes, Instant>,
    expected_bytes: usize,
}

impl Answers {
    pub(crate) fn set_subscribed(&mut self, channels: HashSet<Bytes>) {
        self.subscribed = channels;
    }

    /// Whether a message, which has waited `since`, needs a subscription to one of the [expected](Self::expected)
    /// channels first. Every message to all servers counts as a request: only the first one of a server waits.
    pub(crate) fn must_wait(&mut self, parcel: &Parcel, since: Instant, now: Instant) -> bool {
        let Some(channel) = channel_of_sender(parcel) else { return false };
        if !self.expected.contains_key(&channel) {
            if self.expected_bytes + channel.len() > EXPECTED_BYTES_MAX {
                return false;
            }
            self.expected_bytes += channel.len();
        }
        let is_subscribed = self.subscribed.contains(&channel);
        self.expected.insert(channel, now);
        !is_subscribed && now - since < WAITING_TIME_MAX
    }

    /// The channels on which answers may arrive.
    pub(crate) fn expected(&mut self, now: Instant) -> impl Iterator<Item = &Bytes> {
        self.expected.retain(|_, last| now - *last < EXPECTED_TIME);
        self.expected_bytes = self.expected.keys().map(Bytes::len).sum();
        self.expected.keys()
    }
}

/// The sender's own channel, if this is a message of the sharded adapter to all servers.
fn channel_of_sender(Parcel { is_shard, channel, payload }: &Parcel) -> Option<Bytes> {
    if !is_shard || !counts_servers(channel) {
        return None;
    }
    let tail = payload.len().saturating_sub(channel.len() + TAIL_BYTES)..payload.len();
    let after_key = |at: usize| UID_KEYS.iter().find_map(|key| payload[at..].strip_prefix(*key));
    let uid = tail.rev().find_map(after_key)?.get(..UID_BYTES)?;
    uid.iter().all(u8::is_ascii_hexdigit).then(|| [channel, uid, b"#"].concat().into())
}

#[cfg(test)]
mod tests {
    use super::*;

    const OWN: Bytes = Bytes::from_static(b"io#/#0123456789abcdef#");
    const JSON: &[u8] = br#"{"data":{"uid":"0000000000000000"},"uid":"0123456789abcdef","nsp":"/"}"#;

    fn parcel(payload: &[u8]) -> Parcel {
        Parcel { is_shard: true, channel: "io#/#".into(), payload: Bytes::copy_from_slice(payload) }
    }

    #[test]
    fn the_sender_is_found_in_both_encodings() {
        for payload in [JSON, b"\x82\xa3uid\xb00123456789abcdef\xa3nsp\xa1/"] {
            assert_eq!(channel_of_sender(&parcel(payload)), Some(OWN));
        }
        for other in ["", r#"{"uid":"0123"#, r#"{"uid":"emitter","nsp":"/chat"}"#] {
            assert_eq!(channel_of_sender(&parcel(other.as_bytes())), None, "{other}");
        }
    }

    #[test]
    fn a_request_waits_for_the_subscription_but_not_for_ever() {
        let (mut answers, request, now) = (Answers::default(), parcel(JSON), Instant::now());
        assert!(answers.must_wait(&request, now, now));
        assert!(answers.expected(now).eq([&OWN]));
        assert!(!answers.must_wait(&request, now, now + WAITING_TIME_MAX));
        answers.set_subscribed([OWN].into());
        assert!(!answers.must_wait(&request, now, now));
        assert_eq!(answers.expected(now + EXPECTED_TIME).count(), 0);
    }

    #[test]
    fn invented_senders_need_limited_memory() {
        let (mut answers, now) = (Answers::default(), Instant::now());
        for uid in 0..50_000 {
            answers.must_wait(&parcel(format!(r#"{{"uid":"{uid:016x}"}}"#).as_bytes()), now, now);
        }
        assert_eq!(answers.expected(now).count(), EXPECTED_BYTES_MAX / OWN.len());
    }
}
