//! A change runs first. If it has grown the keys above a limit, what may go makes room, and if that is not enough, the change is undone.
//!
//! A change that adds nothing therefore always runs, also above a limit that was lowered, and none removes more than it adds.

use carillon_proto::resp::{Encoder, Request};

use crate::{
    KeyError, Keyspace, Rules, WhenFull,
    item::{Item, KEY_BYTES},
    stream::ENTRY_BYTES,
};

/// The sizes that the keys may keep whatever their limits are, and the revision after which a key belongs to the present proposal.
#[derive(Clone, Copy)]
struct Before {
    string_bytes: usize,
    stream_bytes: usize,
    revision: u64,
}

impl Keyspace {
    /// Runs requests as a whole. After an error they have changed nothing, published nothing, and written no reply.
    pub(crate) fn atomically(
        &mut self,
        reply: &mut Encoder<'_>,
        run: impl FnOnce(&mut Self, &mut Encoder<'_>),
    ) -> Result<(), KeyError> {
        let (string_bytes, stream_bytes) = self.bytes_by_type();
        let before = Before { string_bytes, stream_bytes, revision: self.revision };
        let (reply_start, evicted) = (reply.written(), self.evicted);
        self.undo.begin(self.revision);
        run(self, reply);
        let has_grown = self.sizes.string_bytes > string_bytes || self.sizes.stream_bytes > stream_bytes;
        if has_grown
            && !self.undo.is_due()
            && let Err(full) =
                self.make_room_for_strings(before).and_then(|()| self.make_room_for_streams(before))
        {
            self.refused += 1;
            self.undo.demand(full);
        }
        let (steps, Some(error)) = self.undo.end() else { return Ok(()) };
        steps.for_each(|step| self.take_step(step));
        self.evicted = evicted;
        self.published.clear();
        reply.truncate(reply_start);
        Err(error)
    }

    /// Whether a request is an XADD that certainly fits. It then needs no record, which would copy a block of the stream.
    pub(crate) fn has_room_for_entry(&self, request: Request<'_>) -> bool {
        // The name counts twice, and a field has a header.
        let bytes = || KEY_BYTES + request.args(0).map(|arg| 2 * arg.len() + ENTRY_BYTES).sum::<usize>();
        request.is(0, "XADD")
            && self.sizes.stream_bytes + bytes() <= self.limits_within_capacity().stream_bytes_max
    }

    /// Evicts the strings above their limit, if the policy asks for that. All other keys stay, and cannot grow.
    pub(crate) fn shrink_to_limits(&mut self) {
        // Otherwise the next entry would sort all keys, perhaps on the thread that extends leases.
        self.orders();
        if self.rules < Rules::Fifth {
            return self.keep_limits();
        }
        if self.when_full() != WhenFull::Refuse {
            let _ = self.make_room_for_strings(Before {
                string_bytes: 0,
                stream_bytes: 0,
                revision: self.revision,
            });
        }
    }

    fn make_room_for_strings(&mut self, before: Before) -> Result<(), KeyError> {
        while let bytes_max = self.limits_within_capacity().string_bytes_max
            && self.sizes.string_bytes > bytes_max.max(before.string_bytes)
        {
            if self.remove_next_expired() {
                continue;
            }
            // The Streams adapter cannot survive an error, so its session goes instead. No other string is acknowledged and then evicted at once.
            let next = self.orders().next_string().filter(|next| {
                next.revision <= before.revision || self.item_of(*next).is_some_and(Item::is_adapter_session)
            });
            let Some(next) = next else {
                return Err(self.lack_of_room(
                    bytes_max,
                    self.limits.string_bytes_max,
                    KeyError::StringsAreFull,
                ));
            };
            self.evicted.strings += self.remove_all(&[next]);
        }
        Ok(())
    }

    fn make_room_for_streams(&mut self, before: Before) -> Result<(), KeyError> {
        // On small volumes, new strings take their space from the streams.
        let kept =
            before.stream_bytes.saturating_sub(self.sizes.string_bytes.saturating_sub(before.string_bytes));
        while let bytes_max = self.limits_within_capacity().stream_bytes_max
            && let excess @ 1.. = self.sizes.stream_bytes.saturating_sub(bytes_max.max(kept))
        {
            if self.remove_next_expired() {
                continue;
            }
            let next = self.orders().next_stream(before.revision);
            match next
                .and_then(|(next, lead)| self.edit_stream(next, |stream| stream.evict(lead.min(excess))))
            {
                Some(entries) => self.evicted.entries += entries,
                None if self.sizes.stream_bytes <= before.stream_bytes => break,
                None => {
                    return Err(self.lack_of_room(
                        bytes_max,
                        self.limits.stream_bytes_max,
                        KeyError::StreamsAreFull,
                    ));
                }
            }
        }
        Ok(())
    }

    /// The error above `bytes_max`, which is the limit unless the capacity allows less.
    fn lack_of_room(&self, bytes_max: usize, limit: usize, of_limit: fn(usize) -> KeyError) -> KeyError {
        self.capacity.filter(|_| bytes_max < limit).map_or_else(|| of_limit(limit), KeyError::VolumesAreFull)
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use crate::{ChosenLimits, KeyLimits, Keyspace, WhenFull};

    const LIMITS: KeyLimits =
        KeyLimits { stream_bytes_max: 100_000, string_bytes_max: 100_000, streams_max: 4 };

    fn keys_that(when_full: WhenFull) -> Keyspace {
        let mut keys = Keyspace::new(LIMITS);
        keys.advance(1);
        keys.change_limits(ChosenLimits::default().with_when_full(Some(when_full))).unwrap();
        keys
    }

    /// Sends a request with the numbers from 0 on in place of `#`, and 1,000 bytes in place of `V`. Returns how many succeed.
    fn repeat(keys: &mut Keyspace, request: &str, times: usize) -> usize {
        let request = request.replace('V', &"x".repeat(1000));
        (0..times)
            .filter(|number| !keys.ask(&request.replace('#', &number.to_string())).starts_with('-'))
            .count()
    }

    /// A digest of all keys with their values, deadlines and revisions, and their sizes.
    fn contents(keys: &Keyspace) -> (u64, (usize, usize)) {
        (carillon_hub::digest(&keys.backup_parts(0).flatten().collect::<Vec<_>>()), keys.bytes_by_type())
    }

    #[test]
    fn a_full_store_refuses_and_keeps_all_that_it_has_acknowledged() {
        let keys = &mut keys_that(WhenFull::Refuse);
        keys.ask("set lock a nx px 9000");
        let acknowledged = repeat(keys, "set k# V px 9000", 200) + repeat(keys, "xadd s# * f V", 200);
        assert!((160..200).contains(&acknowledged), "{acknowledged}");
        assert_eq!((keys.len(), keys.counts().refused), (acknowledged + 1, 400 - acknowledged as u64));
        let before = contents(keys);
        for adds in ["set k0 VVV", "append k0 VV", "xadd s0 * f VV", "mset k0 1 a VV b V", "copy s0 VV"] {
            assert_eq!(repeat(keys, adds, 1), 0, "{adds}");
            assert_eq!(contents(keys), before, "{adds}");
        }
        assert_eq!(repeat(keys, "set k# V", 50), 50, "a replacement adds nothing");
    }

    #[test]
    fn expired_keys_make_room_although_no_batch_has_removed_them() {
        let keys = &mut keys_that(WhenFull::Refuse);
        let stored = repeat(keys, "set k# V", 100);
        repeat(keys, "pexpireat k# 1", stored);
        assert_eq!(repeat(keys, "set other# V", 80), 80);
    }

    #[test]
    fn a_lower_limit_removes_nothing() {
        let keys = &mut keys_that(WhenFull::Refuse);
        assert_eq!(repeat(keys, "set k# V", 50) + repeat(keys, "xadd s * f V", 50), 100);
        assert_eq!(
            repeat(keys, "set sio:session:# V px 9000", 9) + repeat(keys, "xadd t maxlen 99 * f V", 9),
            18
        );
        let (before, bytes) = (contents(keys), Some(1000));
        let lower =
            ChosenLimits { string_bytes_max: bytes, stream_bytes_max: bytes, ..ChosenLimits::default() };
        keys.change_limits(lower).unwrap();
        assert_eq!(contents(keys), before);
        let too_long = "V".repeat(11);
        assert_eq!(
            repeat(keys, &format!("set new {too_long}"), 1)
                + repeat(keys, &format!("xadd s * f {too_long}"), 1),
            0
        );
        assert_eq!(contents(keys), before);
        assert_eq!(keys.ask("del k0"), ":1\\r\\n");
    }

    #[test]
    fn a_policy_evicts_the_oldest_of_what_it_names() {
        for (when_full, left) in [(WhenFull::Evict, ":0"), (WhenFull::EvictExpiring, ":1")] {
            let keys = &mut keys_that(when_full);
            keys.ask("set lasting 1");
            assert_eq!(repeat(keys, "set k# V px 9000", 200), 200);
            assert!(
                keys.ask("exists lasting k0").starts_with(left) && keys.ask("exists k199").starts_with(":1")
            );
            let before = contents(keys);
            assert_eq!(repeat(keys, &format!("set k199 {} px 9000", "V".repeat(101)), 1), 0);
            assert_eq!(contents(keys), before, "a value that cannot fit evicts nothing");
            assert_eq!(repeat(keys, "set other# V", 200) == 200, when_full == WhenFull::Evict);
        }
    }

    #[test]
    fn the_sessions_of_the_streams_adapter_make_room_and_never_fail() {
        let keys = &mut keys_that(WhenFull::Refuse);
        assert_eq!(repeat(keys, "set sio:session:# V px 9000", 200), 200);
        let len = keys.len();
        assert_eq!(repeat(keys, &format!("set sio:session:long# {} px 9000", "V".repeat(40)), 9), 9);
        assert_eq!(keys.len(), len, "long ones go first");
        let stored = repeat(keys, "set k# V", 200);
        assert_eq!(repeat(keys, "set sio:session:# V px 9000", 9), 9);
        assert_eq!((stored, keys.len()), (85, 85));
    }

    #[test]
    fn the_longest_trimmed_stream_loses_its_oldest_entries() {
        let keys = &mut keys_that(WhenFull::Refuse);
        assert_eq!(
            repeat(keys, "xadd short maxlen 99 1-#1 f V", 9) + repeat(keys, "xadd kept * f V", 30),
            39
        );
        assert_eq!(repeat(keys, "xadd long maxlen ~ 999 * f V", 500), 500);
        assert_eq!(
            ["short", "kept", "long"].map(|key| keys.ask(&format!("xlen {key}"))[1..3].to_owned()),
            ["9\\", "30", "56"]
        );
        assert_eq!(repeat(keys, &format!("xadd file maxlen 9 * f {}", "V".repeat(66)), 1), 1);
        assert_eq!(
            repeat(keys, "xadd long maxlen ~ 999 * f VVVV", 1),
            1,
            "another stream loses its newest entry"
        );
        let before = contents(keys);
        assert_eq!(repeat(keys, &format!("xadd long maxlen 9 * f {}", "V".repeat(70)), 1), 0);
        assert_eq!(contents(keys), before, "an entry that cannot fit removes none");
    }

    #[test]
    fn a_script_that_meets_a_limit_changes_and_publishes_nothing() {
        let changes = "redis.call('set', 'k0', 1) redis.call('xadd', 's', '*', 'f', 1) redis.call('rename', 'k1', 'k0') \
            redis.call('pexpire', 'k2', 9) redis.call('publish', 'a', 'b') redis.call('flushall') redis.call('set', 'k2', 1)";
        for (limit, error) in [
            ("redis.call('setrange', 'k', 200000, 1)", "-OOM"),
            ("while true do end", "-ERR the script takes more than"),
            ("redis.pcall('setrange', 'k', 1e9, 1)", "-ERR string exceeds"),
            ("for i = 1, 9 do redis.pcall('setrange', 'k' .. i, 9e6, 1) end", "-ERR not executed"),
            ("pcall(tostring, redis.call('publish', 'a', 'b'))", "-ERR a script with keys can only return"),
        ] {
            let keys = &mut keys_that(WhenFull::Refuse);
            assert_eq!(repeat(keys, "set k# V", 3) + repeat(keys, "xadd s * f V", 20), 23);
            let before = contents(keys);
            let reply =
                keys.ask_with(&["eval".into(), Bytes::from(format!("{changes} {limit}")), "0".into()]);
            assert!(reply.starts_with(error), "{reply}");
            assert_eq!((contents(keys), keys.published.messages.len()), (before, 0), "{limit}");
            keys.take_read();
            assert_eq!(repeat(keys, "set k# V px 9", 3), 3, "the orders are as before, too");
        }
    }
}
