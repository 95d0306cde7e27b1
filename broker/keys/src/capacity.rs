//! Keeps the keys within their *capacity*: the size that the volumes can hold. A batch names it if it is below the limits, so that all
//! nodes refuse and remove the same.

use carillon_proto::{
    command::{CommandId as Id, find},
    limits::CHANGE_BYTES_MAX,
    resp::{Request, parse_integer},
};

use crate::{
    Batch, KeyError, Keyspace, Proposal,
    item::{Item, KEY_BYTES},
    limits::adds_to_strings,
};

/// One change may have this part of the capacity, because the log needs space for it.
const CHANGE_PART: usize = 4;

/// Strings leave this part to the streams, or half of it if they were there before the capacity fell.
const STREAMS_PART: usize = 4;

/// A change, and all streams together, can have this size with any capacity.
const ALWAYS_BYTES: usize = 256 * 1024;

/// More than the reserve of a node leaves for new keys: a volume that other files have filled counts as nearly full.
const NEAR_BYTES: u64 = 8 * 1024 * 1024;

impl Batch {
    /// Names the capacity, if `keys` could exceed it, and leaves out what is too long for the log.
    #[must_use]
    pub fn within(mut self, capacity: u64, keys: &Keyspace) -> Self {
        let steps = self.proposals.iter().filter_map(|proposal| proposal.restore.as_ref());
        if capacity < steps.map(|step| keys.bytes_with(step)).fold(keys.capacity_needed(), u64::max) {
            self.capacity = Some(capacity);
            let bytes_max = (capacity as usize / CHANGE_PART).max(ALWAYS_BYTES);
            for proposal in self.proposals.iter_mut().filter(|proposal| proposal.requests.len() > bytes_max) {
                proposal.shorten(bytes_max);
            }
        }
        self
    }
}

impl Proposal {
    /// XADD gets its usual reply, because an error would end a Socket.IO server. Other requests fail.
    fn shorten(&mut self, bytes_max: usize) {
        let mut shorter = None;
        self.for_each_request(|request| {
            let is_entry = self.in_transaction == 0 && request.is(0, "XADD");
            shorter = is_entry.then(|| Self::without_value(request).requests);
        });
        let shorter = shorter.filter(|requests| requests.len() <= bytes_max);
        (self.lacks_value, self.lacks_space) = (shorter.is_some(), shorter.is_none());
        self.requests = shorter.unwrap_or_default();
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

    /// Whether the last batch has named a capacity.
    pub fn is_restricted(&self) -> bool {
        self.capacity.is_some()
    }

    /// About the largest size that a snapshot of these keys can have.
    pub fn snapshot_bytes(&self) -> u64 {
        (self.bytes()
            + self.restores.staged_bytes()
            + self.sessions.bytes()
            + self.sessions.len() * KEY_BYTES) as u64
    }

    /// The size above which streams lose entries.
    pub(crate) fn stream_bytes_max(&self) -> usize {
        let left = self.capacity.map_or(usize::MAX, |capacity| {
            capacity
                .saturating_sub(self.sizes.string_bytes)
                .max(capacity / STREAMS_PART / 2)
                .max(ALWAYS_BYTES)
        });
        left.min(self.limits.stream_bytes_max)
    }

    /// Fails unless the strings may grow by this size. A script or transaction that has changed something may use the part of the
    /// streams, and what it has deleted, so that it can finish.
    pub(crate) fn check_capacity(&self, growth: impl FnOnce() -> usize) -> Result<(), KeyError> {
        let Some(capacity) = self.capacity else { return Ok(()) };
        let for_streams = (capacity / STREAMS_PART).min(self.limits.stream_bytes_max);
        let bytes_max = self.strings_before.map_or(capacity - for_streams, |before| before.max(capacity));
        let growth = growth();
        let is_evicted_before = !self.refuses_strings() && self.limits.string_bytes_max <= bytes_max;
        let fits =
            growth == 0 || is_evicted_before || self.sizes.string_bytes.saturating_add(growth) <= bytes_max;
        if fits { Ok(()) } else { Err(KeyError::VolumesAreFull(capacity)) }
    }

    /// About how much a request adds to the strings. A replacement counts only with the bytes by which it is longer.
    pub(crate) fn growth(&self, request: Request<'_>) -> usize {
        let Some(spec) = request.get(0).and_then(find) else { return 0 };
        let arg = |at| request.get(at).unwrap_or_default();
        let present = |key| self.get(key).map_or(0, Item::string_bytes);
        let set = |key, len: usize| (KEY_BYTES + 2 * <[u8]>::len(key) + len).saturating_sub(present(key));
        let (key, second) = (arg(1), arg(2).len());
        match spec.id {
            Id::Rename | Id::Renamenx => 2 * second.saturating_sub(key.len()),
            _ if !adds_to_strings(request) => 0,
            Id::Set | Id::Setnx | Id::Getset => set(key, second),
            Id::Setex | Id::Psetex => set(key, arg(3).len()),
            Id::Mset | Id::Msetnx => {
                (1..request.len()).step_by(2).map(|at| set(arg(at), arg(at + 1).len())).sum()
            }
            Id::Incr | Id::Incrby | Id::Decr | Id::Decrby => set(key, 0),
            Id::Setrange => {
                let offset = parse_integer(arg(2)).and_then(|offset| u32::try_from(offset).ok());
                set(key, offset.unwrap_or_default() as usize + arg(3).len())
            }
            Id::Copy => present(key) + 2 * second,
            _ => set(key, 0) + second,
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use carillon_proto::resp::{OwnedRequest, Protocol};

    use super::*;
    use crate::{KeyLimits, Proposer, Replica};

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
        let (batch, mut replies) =
            (Batch::new(1, vec![proposal]).within(capacity as u64, replica.keys()), Vec::new());
        replica.apply(&batch, |_| true, |_| Some(Protocol::Resp2), &mut replies);
        assert!(replica.keys().bytes() <= capacity * 5 / 4, "{} bytes", replica.keys().bytes());
        String::from_utf8_lossy(&replies[0].1.reply).trim_end().to_owned()
    }

    #[test]
    fn only_what_adds_to_the_strings_fails() {
        let replica = &mut Replica::new(LIMITS);
        ask(replica, 64 * MIB, "mset n 1 a VVVVVVVV b V");
        for adds in
            ["set c v", "append n 1", "copy b c", "mset n 2 c v", "incr c", "rename b bb", "del b;set c v"]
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
    fn streams_lose_their_oldest_entries_and_never_fail() {
        let replica = &mut Replica::new(LIMITS);
        for id in 10..50 {
            assert!(ask(replica, MIB, &format!("xadd s {id} f V")).ends_with("-0"));
        }
        assert!(ask(replica, MIB, "xadd s 50 f VVVV").ends_with("50-0"), "too long for the log");
        assert!(ask(replica, MIB, "xrange s - + count 1").contains("40-0"));
        for stream in 0..20 {
            assert!(ask(replica, MIB, &format!("xadd s{stream} 1 f V")).ends_with("1-0"));
        }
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
