//! The keys that were created lately. With them, WATCH tells a key that stayed missing from one that was created and removed.

use crate::tree::Tree;

/// Keys in a generation. Two are kept, with about 0.6 MiB together.
const GENERATION_LEN: usize = 16 * 1024;

/// The older generation and the newer one. A copy takes constant time.
#[derive(Clone, Debug, Default)]
pub(crate) struct Creations(Vec<Generation>);

#[derive(Clone, Debug)]
struct Generation {
    /// The revision of the last creation before it.
    start: u64,
    /// The last creation of each key, by the digest of its name.
    revisions: Tree<u64>,
}

/// A generation in a snapshot.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct StoredCreations {
    #[prost(uint64, tag = "1")]
    start: u64,
    #[prost(fixed64, repeated, tag = "2")]
    places: Vec<u64>,
    #[prost(uint64, repeated, tag = "3")]
    revisions: Vec<u64>,
}

impl Creations {
    /// `of_groups` has the last creation of each group of keys before this one, also by older rules.
    pub(crate) fn add(&mut self, place: u64, revision: u64, of_groups: &[u64]) {
        if self.0.last().is_none_or(|newer| newer.revisions.len() >= GENERATION_LEN) {
            let start = of_groups.iter().copied().max().unwrap_or_default();
            let next = Generation { start, revisions: Tree::default() };
            self.0 = self.0.pop().into_iter().chain([next]).collect();
        }
        if let Some(Generation { revisions, .. }) = self.0.last_mut() {
            match revisions.get_mut(place, |_| true) {
                Some(last) => *last = revision,
                None => revisions.insert(place, revision),
            }
        }
    }

    /// Whether they prove that a key was not created after this revision.
    pub(crate) fn exclude(&self, place: u64, revision: u64) -> bool {
        self.0.first().is_some_and(|older| older.start <= revision)
            && self
                .0
                .iter()
                .all(|generation| generation.revisions.get(place, |created| *created > revision).is_none())
    }

    pub(crate) fn stored(&self) -> Vec<StoredCreations> {
        let stored = self.0.iter().map(|generation| {
            let (places, revisions) = generation.revisions.starting_at(0).copied().unzip();
            StoredCreations { start: generation.start, places, revisions }
        });
        stored.collect()
    }
}

impl From<&[StoredCreations]> for Creations {
    fn from(stored: &[StoredCreations]) -> Self {
        let generations = stored.iter().map(|stored| {
            let mut revisions = Tree::default();
            stored
                .places
                .iter()
                .zip(&stored.revisions)
                .for_each(|(place, revision)| revisions.insert(*place, *revision));
            Generation { start: stored.start, revisions }
        });
        Self(generations.collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{KeyLimits, Keyspace, Replica, Rules};

    const LIMITS: KeyLimits =
        KeyLimits { stream_bytes_max: 1 << 20, string_bytes_max: 1 << 20, streams_max: 100 };

    fn create_others(keys: &mut Keyspace, count: usize) {
        (0..count).for_each(|_| drop(keys.ask(&format!("set other{} v", keys.revision))));
    }

    /// It aborted 32 of 100 transactions. Older rules must keep doing so.
    #[test]
    fn watch_of_a_missing_key_ignores_other_keys() {
        for rules in [Rules::Second, Rules::Third] {
            let mut keys = Keyspace::new(LIMITS);
            keys.rules = rules;
            keys.ask("set k v px 5");
            let watched = keys.at(0, 10).watch(b"k");
            keys.advance(10);
            create_others(&mut keys, 2000);
            keys.select(1);
            keys.ask("set k v");
            keys.ask("flushall");
            let restored = Replica::restore(Replica::from(keys).parts(), LIMITS).unwrap();
            assert_eq!(watched.is_unchanged(restored.keys(), 10), rules == Rules::Third);
        }
    }

    #[test]
    fn watch_notices_a_key_that_was_created_and_removed() {
        let mut keys = Keyspace::new(LIMITS);
        let mut changed = Vec::new();
        for (key, removal) in [("a", "del a"), ("b", "pexpire b 0"), ("c", "rename c e"), ("d", "flushall")] {
            changed.push(keys.at(0, 0).watch(key.as_bytes()));
            keys.ask(&format!("set {key} v"));
            keys.ask(removal);
        }
        // Also after their generation is forgotten.
        for others in [0, GENERATION_LEN, GENERATION_LEN] {
            let unchanged = keys.at(0, 0).watch(b"a");
            create_others(&mut keys, others);
            assert!(unchanged.is_unchanged(&keys, 0));
            assert!(!changed.iter().any(|watched| watched.is_unchanged(&keys, 0)));
        }
        assert!(
            keys.creations.stored().iter().map(|stored| stored.places.len()).sum::<usize>()
                <= 2 * GENERATION_LEN
        );
    }
}
