//! Counts the keys that have expired at any time, without reading them. Only an entry of the log removes such keys, and there may be
//! none for hours.

use crate::{item::Item, tree::Tree};

/// Enough for the milliseconds until the year 2500. Later deadlines never count as passed.
const TIME_BITS: u32 = 44;
const TIME_MAX: u64 = (1 << TIME_BITS) - 1;

/// Bits of a key's digest. They spread keys with the same deadline over many leaves.
const PLACE_BITS: u32 = 16;

/// A number for each key with a deadline, in the order of database and deadline. A copy takes constant time.
#[derive(Clone, Debug, Default)]
pub(crate) struct Deadlines(Tree<()>);

/// The lowest number with this deadline.
fn first_at(database: u8, deadline: u64) -> u64 {
    (u64::from(database) << TIME_BITS | deadline.min(TIME_MAX)) << PLACE_BITS
}

fn number(item: &Item) -> Option<u64> {
    Some(first_at(item.database, item.deadline?) + item.place % (1 << PLACE_BITS))
}

impl Deadlines {
    pub(crate) fn add(&mut self, item: &Item) {
        if let Some(number) = number(item) {
            self.0.insert(number, ());
        }
    }

    pub(crate) fn remove(&mut self, item: &Item) {
        if let Some(number) = number(item) {
            self.0.remove(number, |()| true);
        }
    }

    pub(crate) fn passed(&self, database: u8, now_ms: u64) -> usize {
        self.0.count_below(first_at(database, now_ms.saturating_add(1)))
            - self.0.count_below(first_at(database, 0))
    }
}

#[cfg(test)]
mod tests {
    use crate::{KeyLimits, Keyspace};

    #[test]
    fn the_count_of_expired_keys_is_exact_at_any_time() {
        const START_MS: u64 = 1_800_000_000_000;
        let mut keys = Keyspace::new(KeyLimits {
            stream_bytes_max: 1 << 20,
            string_bytes_max: 1 << 20,
            streams_max: 100,
        });
        let requests = [
            "set K 1 px N",
            "set K 1 px N",
            "set K 1 px 300",
            "set K 1 ex 99999999999999",
            "incr K",
            "pexpire K N",
            "persist K",
            "del K",
        ];
        for step in 0..6000_u64 {
            let [database, request, key, ms, ..] = carillon_hub::digest(&step.to_be_bytes()).to_be_bytes();
            keys.advance(START_MS + step / 20);
            keys.select(database % 2 * 15);
            keys.ask(
                &requests[usize::from(request) % requests.len()]
                    .replace('K', &key.to_string())
                    .replace('N', &ms.to_string()),
            );
            if step % 10 == 0 {
                let (database, now_ms) = (keys.database(), keys.now_ms() + 2 * u64::from(ms));
                let expired = keys.items().filter(|item| item.database == database && !item.is_live(now_ms));
                assert_eq!(keys.clone().expired_of(database, now_ms), expired.count());
            }
        }
    }
}
