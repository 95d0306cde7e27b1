//! What is removed when keys need more memory than the limits allow. All nodes remove the same.

use super::{OldOrders, lengths::kept_bytes_max};
use crate::{Keyspace, Rules, stream::Stream};

impl Keyspace {
    fn old_orders(&mut self) -> &OldOrders {
        self.orders().old.as_ref().expect("keys have them until the fifth rules")
    }

    /// Removes what exceeds the limits, and no more. The time depends on what it removes, not on what stays.
    pub(crate) fn keep_limits(&mut self) {
        if self.rules == Rules::First {
            return self.keep_limits_by_first_rules();
        }
        if self.rules >= Rules::Third {
            self.evict_what_cannot_fit();
        }
        let limits = self.limits;
        while self.sizes.string_bytes > limits.string_bytes_max
            && !self.refuses_strings()
            && let Some(next) = self.old_orders().strings.next()
        {
            self.evicted.strings += self.remove_all(&[next]);
        }
        while self.sizes.streams > limits.streams_max
            && let Some(next) = self.old_orders().streams.oldest()
        {
            self.evicted.streams += self.remove_all(&[next]);
        }
        let stream_bytes_max = self.old_stream_bytes_max();
        if self.capacity.is_some() && self.sizes.stream_bytes > stream_bytes_max {
            self.evict_new_entry_above(kept_bytes_max(stream_bytes_max));
        }
        while self.sizes.stream_bytes > stream_bytes_max {
            let excess = self.sizes.stream_bytes - stream_bytes_max;
            let streams = &self.old_orders().streams;
            if let Some(next) = streams.without_room(stream_bytes_max) {
                self.evicted.streams += self.remove_all(&[next]);
                continue;
            }
            let Some((next, lead)) = streams.next_to_shorten() else { return };
            let removed = self.edit_stream(next, |stream| {
                let (bytes, len) = (stream.bytes(), stream.len());
                while bytes - stream.bytes() < lead.clamp(1, excess) {
                    stream.drop_oldest();
                }
                len - stream.len()
            });
            let Some(removed) = removed else { return };
            self.evicted.entries += removed;
        }
    }

    /// An entry that exceeds what the capacity leaves to the streams would remove all of them, and then itself.
    fn evict_new_entry_above(&mut self, bytes_max: usize) {
        let Some(&changed) = self.old_orders().streams.all.last() else { return };
        let is_evicted = self.edit_stream(changed, |stream| {
            let too_long = stream.last_entry().filter(|(_, fields)| fields.len() > bytes_max);
            too_long.map(|(id, _)| id).is_some_and(|id| stream.delete(id))
        });
        self.evicted.entries += u64::from(is_evicted == Some(true));
    }

    /// With a low limit, one value can exceed it. It would push out all others before it goes itself.
    fn evict_what_cannot_fit(&mut self) {
        while self.sizes.string_bytes > self.limits.string_bytes_max
            && !self.refuses_strings()
            && let Some(next) = self.old_orders().strings.too_long()
        {
            self.evicted.strings += self.remove_all(&[next]);
        }
        while self.sizes.stream_bytes > self.limits.stream_bytes_max
            && let Some(&next) = self.old_orders().streams.too_long.first()
        {
            let delete_newest = |stream: &mut Stream| {
                stream.last_entry().map(|(id, _)| id).is_some_and(|id| stream.delete(id))
            };
            if self.edit_stream(next, delete_newest) == Some(true) {
                self.evicted.entries += 1;
            } else {
                self.evicted.streams += self.remove_all(&[next]);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::{KeyLimits, Keyspace, Rules};

    const LIMITS: KeyLimits =
        KeyLimits { stream_bytes_max: 100_000, string_bytes_max: 10_000, streams_max: 32 };

    fn by_fourth_rules(limits: KeyLimits) -> Keyspace {
        let mut keys = Keyspace::new(limits);
        keys.rules = Rules::Fourth;
        keys
    }

    fn text(len: usize) -> String {
        "x".repeat(len)
    }

    #[test]
    fn a_value_above_the_limit_evicts_only_itself() {
        let mut keys = by_fourth_rules(LIMITS);
        keys.advance(1);
        for number in 0..5 {
            keys.ask(&format!("xadd s{number} * f v"));
            keys.ask(&format!("set k{number} {}", text(1000)));
        }
        keys.ask(&format!("xadd s0 * f {}", text(110_000)));
        keys.ask(&format!("set long {}", text(11_000)));
        assert_eq!((keys.len(), keys.counts().entries), (10, 5));
    }

    #[test]
    fn the_limits_hold() {
        let mut keys = by_fourth_rules(LIMITS);
        for number in 1..500 {
            keys.advance(number);
            keys.ask(&format!("xadd s{} * field {}", number % 40, text(500)));
            keys.ask(&format!("xadd large * field {}", text(2000)));
            keys.ask(&format!("set k{number} {} px 10000", text(100)));
            assert!(keys.bytes() <= 110_000, "{} bytes", keys.bytes());
        }
        let evicted = keys.counts().evicted;
        assert!(evicted.entries > 0 && evicted.streams > 0 && evicted.strings > 0, "{evicted:?}");
        assert_eq!(keys.ask("exists k499 k1"), ":1\\r\\n", "the oldest goes first");
        assert_eq!(keys.ask("exists large"), ":1\\r\\n");
    }

    /// All of the excess once came out of a single stream, which then lost entries that nobody had read.
    #[test]
    fn similar_streams_lose_their_oldest_entries_and_keep_the_newest() {
        let mut keys = by_fourth_rules(LIMITS);
        for number in 1..2000 {
            keys.advance(number);
            let stream = format!("s{}", number % 20);
            let id = keys.ask(&format!("xadd {stream} * f {}", text(500)));
            let newest = keys.ask(&format!("xrevrange {stream} + - count 1"));
            assert!(newest.contains(&id), "{id} is the newest of {newest}");
        }
        for number in 0..20 {
            let len = keys.ask(&format!("xlen s{number}"));
            assert!([":7\\r\\n", ":8\\r\\n", ":9\\r\\n"].contains(&&len[..]), "{len}");
        }
    }

    /// A large entry must reach the readers of its stream although all other streams are small.
    #[test]
    fn a_new_large_entry_stays() {
        let mut keys = by_fourth_rules(LIMITS);
        (0..400).for_each(|number| drop(keys.ask(&format!("xadd s{} * f {}", number % 30, text(300)))));
        keys.ask(&format!("xadd large * f {}", text(40_000)));
        assert_eq!(keys.ask("xlen large"), ":1\\r\\n");
        assert!(keys.bytes() <= LIMITS.stream_bytes_max);
    }

    /// With several streams, two files in a chat removed all other streams.
    #[test]
    fn large_new_entries_do_not_remove_other_streams() {
        let mut keys = by_fourth_rules(LIMITS);
        (0..20).for_each(|number| drop(keys.ask(&format!("xadd s{number} * f v"))));
        for file in ["a", "b", "c"] {
            keys.ask(&format!("xadd {file} * f {}", text(35_000)));
            assert_eq!(keys.ask(&format!("xlen {file}")), ":1\\r\\n");
        }
        assert_eq!(keys.ask("xlen a"), ":0\\r\\n", "there is no room for three");
        (0..20).for_each(|number| assert_eq!(keys.ask(&format!("xlen s{number}")), ":1\\r\\n"));
    }

    /// Names count for the limit, but only entries were removed: then every stream lost all of its entries at once.
    #[test]
    fn long_names_do_not_empty_other_streams() {
        let mut keys = by_fourth_rules(LIMITS);
        (0..5).for_each(|number| drop(keys.ask(&format!("xadd {number}{} maxlen 0 * f v", text(20_000)))));
        keys.ask("xadd s * f v");
        assert_eq!(keys.ask("xlen s"), ":1\\r\\n");
        assert!(keys.bytes() <= LIMITS.stream_bytes_max);
    }

    /// Two clients could get the same lock, because strings with an early deadline went first.
    #[test]
    fn locks_outlive_sessions() {
        let mut keys = by_fourth_rules(LIMITS);
        keys.advance(1);
        keys.ask("set lock a nx px 10000");
        for number in 0..200 {
            keys.ask(&format!("set session{number} {} px 120000", text(500)));
        }
        assert_eq!(keys.ask("set lock b nx px 10000"), "$-1\\r\\n");
        assert!(keys.counts().evicted.strings > 100);
    }

    #[test]
    fn strings_that_stay_and_those_with_a_deadline_do_not_remove_each_other() {
        let mut keys = by_fourth_rules(LIMITS);
        keys.advance(1);
        keys.ask(&format!("set document {}", text(3000)));
        (0..50).for_each(|number| drop(keys.ask(&format!("set session{number} {} px 9000", text(500)))));
        assert_eq!(keys.ask("exists document session49"), ":2\\r\\n");
        (0..50).for_each(|number| drop(keys.ask(&format!("set document{number} {}", text(500)))));
        assert_eq!(keys.ask("exists document49 session49"), ":2\\r\\n");
    }

    #[test]
    fn a_new_string_stays() {
        let mut keys = by_fourth_rules(LIMITS);
        keys.advance(1);
        (0..8).for_each(|number| drop(keys.ask(&format!("set session{number} {} px 9000", text(500)))));
        keys.ask(&format!("set document {}", text(4900)));
        assert_eq!(keys.ask("exists document session7"), ":2\\r\\n");
        keys.ask(&format!("set larger {}", text(50_000)));
        assert_eq!(keys.ask("exists larger session7"), ":1\\r\\n");
    }

    /// Two strings of 4 MB removed the sessions of all other users.
    #[test]
    fn a_few_long_strings_do_not_remove_sessions() {
        let mut keys = by_fourth_rules(KeyLimits { string_bytes_max: 1 << 20, ..LIMITS });
        keys.advance(1);
        (0..1000).for_each(|number| drop(keys.ask(&format!("set session{number} {} px 9000", text(300)))));
        for number in 0..20 {
            keys.ask(&format!("set long{number} {} px 9000", text(20_000 << (number % 5))));
        }
        keys.ask(&format!("set session1000 {} px 9000", text(300)));
        assert!(keys.len() > 1001, "all sessions are there, and the newest long string");
        assert!(keys.counts().evicted.strings >= 10);
    }

    /// A script once wrote gigabytes on all nodes before the limits were checked.
    #[test]
    fn a_script_writes_a_limited_number_of_bytes() {
        let script = "for i=1,9000 do redis.call('xadd',KEYS[1],'*','f',ARGV[1]) end";
        let args = ["eval", script, "1", "s", &text(1_000_000)]
            .map(|arg| bytes::Bytes::copy_from_slice(arg.as_bytes()));
        let mut keys = by_fourth_rules(KeyLimits { stream_bytes_max: 1 << 20, ..LIMITS });
        let reply = keys.ask_with(&args);
        assert!(reply.starts_with("-ERR not executed"), "{reply}");
        assert!(keys.counts().evicted.entries < 60);
    }

    /// For an hour, no key expired after a leader's clock had been an hour ahead.
    #[test]
    fn keys_expire_in_time_after_a_wrong_clock_was_corrected() {
        let mut keys = by_fourth_rules(LIMITS);
        keys.advance(3_600_000);
        keys.ask("xadd s * f v");
        keys.advance(1000);
        keys.ask("set lock a nx px 1000");
        keys.advance(2001);
        assert_eq!(keys.ask("set lock b nx px 1000"), "+OK\\r\\n");
        assert_eq!(keys.ask("xadd t * f v"), "$9\\r\\n3600000-1\\r\\n", "ids do not go back");
        keys.ask("del t");
        assert_eq!(keys.ask("xadd t * f v"), "$9\\r\\n3600000-2\\r\\n", "also if a stream starts anew");
    }

    /// One request removed a sixteenth of all sessions, or 626 of 10,000 streams.
    #[test]
    fn an_eviction_removes_only_the_excess() {
        let mut keys = by_fourth_rules(KeyLimits { string_bytes_max: 1 << 20, ..LIMITS });
        for number in 10_000..15_000 {
            let before = keys.len();
            keys.ask(&format!("set session{number} {} px 9000", text(150)));
            keys.ask(&format!("xadd s{number} * f v"));
            assert!(keys.len() >= before, "{} of {before} keys are left", keys.len());
        }
        let counts = keys.counts();
        assert_eq!((counts.streams, counts.entries), (32, 32));
        let oldest = 10_000 + counts.evicted.strings;
        assert_eq!(keys.ask(&format!("exists session{} s14967", oldest - 1)), ":0\\r\\n");
        assert_eq!(keys.ask(&format!("exists session{oldest} s14968")), ":2\\r\\n");
    }

    /// With equal shares, a busy stream among many would lose entries before its readers are woken.
    #[test]
    fn idle_streams_make_room_for_a_busy_one() {
        let mut keys = by_fourth_rules(KeyLimits { stream_bytes_max: 1 << 20, streams_max: 1000, ..LIMITS });
        (0..5000).for_each(|number| drop(keys.ask(&format!("xadd s{} * f {}", number % 500, text(300)))));
        (0..64).for_each(|_| drop(keys.ask(&format!("xadd busy * f {}", text(300)))));
        assert_eq!(keys.ask("xlen busy"), ":64\\r\\n");
        assert_eq!(keys.counts().streams, 501);
    }
}
