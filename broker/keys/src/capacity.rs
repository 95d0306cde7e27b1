//! The *capacity*: the size of keys that the volumes can hold. Each batch names it, so that all nodes refuse the same.

use bytes::Bytes;
use carillon_proto::limits::CHANGE_BYTES_MAX;

use crate::{Batch, KeyLimits, Keyspace, item::KEY_BYTES};

/// One change may have this part of the capacity, because the log needs space for it.
const CHANGE_PART: usize = 4;

/// Strings leave this part to the streams, or half of it if they were there before the capacity fell.
pub(crate) const STREAMS_PART: usize = 4;

/// A change, and all streams together, can have this size with any capacity.
pub(crate) const ALWAYS_BYTES: usize = 256 * 1024;

/// More than the reserve of a node leaves for new keys: a volume that other files have filled counts as nearly full.
const NEAR_BYTES: u64 = 8 * 1024 * 1024;

impl Batch {
    /// Names the capacity, and leaves out the requests that are too long for the log.
    #[must_use]
    pub fn within(mut self, capacity: Option<u64>) -> Self {
        let bytes_max = capacity.map_or(usize::MAX, |bytes| (bytes as usize / CHANGE_PART).max(ALWAYS_BYTES));
        for proposal in self.proposals.iter_mut().filter(|proposal| proposal.requests.len() > bytes_max) {
            (proposal.lacks_space, proposal.requests) = (true, Bytes::new());
        }
        Self { capacity, ..self }
    }
}

impl Keyspace {
    /// With this capacity, only the limits restrict the keys.
    pub fn capacity_needed(&self) -> u64 {
        self.limits.bytes_max().max((CHANGE_PART * CHANGE_BYTES_MAX) as u64)
    }

    /// Whether this capacity restricts the keys, or will soon.
    pub(crate) fn is_near(&self, capacity: u64) -> bool {
        capacity < self.limits.bytes_max() && self.bytes() as u64 + NEAR_BYTES > capacity / 3 * 2
    }

    /// About the largest size that a snapshot of these keys can have.
    pub fn snapshot_bytes(&self) -> u64 {
        (self.bytes()
            + self.restores.staged_bytes()
            + self.sessions.bytes()
            + self.sessions.len() * KEY_BYTES) as u64
    }

    /// How far strings and streams may grow now: their limits, or their part of the capacity if that is less.
    pub fn limits_within_capacity(&self) -> KeyLimits {
        let Some(capacity) = self.capacity else { return self.limits };
        let for_streams = (capacity / STREAMS_PART).min(self.least_limits(self.chosen).stream_bytes_max);
        let lasting_streams = self.sizes.stream_bytes - self.sizes.trimmed_bytes;
        let strings = capacity.saturating_sub(for_streams.max(lasting_streams));
        let streams = capacity.saturating_sub(self.sizes.string_bytes).max(for_streams / 2).max(ALWAYS_BYTES);
        KeyLimits {
            string_bytes_max: strings.min(self.limits.string_bytes_max),
            stream_bytes_max: streams.min(self.limits.stream_bytes_max),
            ..self.limits
        }
    }
}

#[cfg(test)]
mod tests {
    use carillon_proto::resp::{OwnedRequest, Protocol};

    use super::*;
    use crate::{Proposal, Proposer, Replica};

    const MIB: usize = 1 << 20;
    const LIMITS: KeyLimits =
        KeyLimits { stream_bytes_max: 32 * MIB, string_bytes_max: 32 * MIB, streams_max: 100 };

    /// Runs a request, or several as a transaction. `V` stands for a value of 100 kB.
    fn ask(replica: &mut Replica, capacity: usize, requests: &str) -> String {
        let word = |word: &str| Bytes::from(word.replace('V', &"x".repeat(100_000)));
        let parse =
            |request: &str| OwnedRequest::from_args(&request.split(' ').map(word).collect::<Vec<_>>());
        let (requests, me): (Vec<_>, _) = (requests.split(';').map(parse).collect(), Proposer::default());
        let number = replica.last_of(me) + 1;
        let proposal = match &requests[..] {
            [request] => Proposal::new(me, number, request.as_request()),
            all => Proposal::transaction(me, number, all.iter().map(OwnedRequest::as_request), Vec::new()),
        };
        let (batch, mut replies) = (Batch::new(1, vec![proposal]).within(Some(capacity as u64)), Vec::new());
        replica.apply(&batch, |_| true, |_| Some(Protocol::Resp2), &mut replies);
        assert!(replica.keys().bytes() <= capacity * 5 / 4, "{} bytes", replica.keys().bytes());
        String::from_utf8_lossy(&replies[0].1.reply).trim_end().to_owned()
    }

    #[test]
    fn only_what_adds_to_the_strings_fails() {
        let replica = &mut Replica::new(LIMITS);
        ask(replica, 64 * MIB, "mset n 1 a VVVVVVVV b V");
        for adds in
            ["set c v", "append n 1", "copy b c", "mset n 2 c v", "incr c", "rename b bb", "del n;set c V"]
        {
            assert!(ask(replica, MIB, adds).contains("OOM"), "{adds}");
        }
        for other in ["set b V ex 9", "incr n", "expire a 9", "xadd s * f V", "del a", "set c V"] {
            assert!(!ask(replica, MIB, other).starts_with('-'), "{other}");
        }
    }

    #[test]
    fn a_short_request_cannot_exceed_the_capacity() {
        let replica = &mut Replica::new(LIMITS);
        assert!(ask(replica, MIB, "setrange k 9000000 v").starts_with("-OOM"));
        let script = "eval for\ti=1,99\tdo\tredis.call('set',i,KEYS[1])end 1 V";
        assert!(ask(replica, MIB, script).contains("OOM"));
    }

    #[test]
    fn only_a_trimmed_stream_loses_entries_and_leaves_room_for_strings() {
        let replica = &mut Replica::new(LIMITS);
        ask(replica, MIB, "xadd kept 1 f V");
        for id in 10..50 {
            assert!(ask(replica, MIB, &format!("xadd s maxlen 99 {id} f V")).ends_with("-0"));
        }
        assert!(ask(replica, MIB, "xadd s maxlen 99 50 f VVVV").starts_with("-OOM"), "too long for the log");
        assert!(ask(replica, MIB, "xrange s - + count 1").contains("41-0"));
        assert_eq!(ask(replica, MIB, "set k VV"), "+OK");
        assert!(replica.keys().bytes() <= MIB);
        let added =
            (2..20).take_while(|id| ask(replica, MIB, &format!("xadd kept {id} f V")).ends_with("-0"));
        assert_eq!((added.count(), ask(replica, MIB, "xlen kept").as_str()), (7, ":8"));
    }

    #[test]
    fn a_fallen_capacity_loses_neither_a_replaced_string_nor_all_streams() {
        let replica = &mut Replica::new(LIMITS);
        ask(replica, 64 * MIB, &format!("mset a {} b V;xadd other 1 f v", "V".repeat(43)));
        assert!(ask(replica, 4 * MIB, "del b;set b V").ends_with("+OK"));
        ask(replica, 4 * MIB, "xadd s 1 f VVVVVVVV");
        assert_eq!(ask(replica, 4 * MIB, "xlen other"), ":1");
    }
}
