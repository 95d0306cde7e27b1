//! What a sidecar leaves for its successor. The node does not read it: `client/sidecar/DESIGN.md` explains the content.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::{Mutex, MutexGuard},
    time::Instant,
};

use carillon_hub::digest;
use carillon_proto::link::BOOKMARK_TIME;
use carillon_system::lock::lock;

use crate::command::dispatch::{Call, Flow};

/// Limit for all together: about half a million names.
const BYTES_MAX: usize = 32 * 1024 * 1024;

/// Memory of a bookmark besides its content.
const ENTRY_BYTES: usize = 128;

/// The digest of a user and a place, and a number that tells the bookmarks of one place apart.
type Key = (u64, u64);

#[derive(Debug, Default)]
pub(crate) struct KeptBookmarks(Mutex<Shelf>);

#[derive(Debug, Default)]
struct Shelf {
    contents: BTreeMap<Key, Vec<u8>>,
    /// When each one ends, also those that are taken.
    ends: VecDeque<(Instant, Key)>,
    bytes: usize,
    added: u64,
}

/// Runs CARILLON BOOKMARK.
pub(crate) fn run(call: &Call<'_>) -> Flow {
    let (bookmarks, now) = (&call.shard.node.bookmarks, Instant::now());
    let user = digest(call.connection.state.borrow().user.name.as_ref()).to_be_bytes();
    let place = digest(&[&user, call.arg(2)].concat());
    match call.len() {
        3 => {
            let taken = bookmarks.take(place, now);
            call.reply(|reply| {
                reply.array(taken.len());
                taken.iter().for_each(|content| reply.bulk(content));
            })
        }
        4 if bookmarks.keep(place, call.arg(3), now) => call.ok(),
        4 => {
            call.error(format!("ERR this node keeps {BYTES_MAX} bytes of bookmarks already; try again later"))
        }
        _ => call.error("ERR syntax error; use CARILLON BOOKMARK place [content]"),
    }
}

impl KeptBookmarks {
    pub(crate) fn has_any(&self, now: Instant) -> bool {
        !self.at(now).contents.is_empty()
    }

    /// Returns false if there is no room.
    fn keep(&self, place: u64, content: &[u8], now: Instant) -> bool {
        let mut shelf = self.at(now);
        let (bytes, key) = (shelf.bytes + ENTRY_BYTES + content.len(), (place, shelf.added));
        if bytes <= BYTES_MAX {
            (shelf.bytes, shelf.added) = (bytes, shelf.added + 1);
            shelf.contents.insert(key, content.to_vec());
            shelf.ends.push_back((now + BOOKMARK_TIME, key));
        }
        bytes <= BYTES_MAX
    }

    /// Removes those of a place. The oldest comes first.
    fn take(&self, place: u64, now: Instant) -> Vec<Vec<u8>> {
        let mut shelf = self.at(now);
        let taken = shelf.contents.extract_if((place, 0)..=(place, u64::MAX), |_, _| true);
        let taken: Vec<_> = taken.map(|(_, content)| content).collect();
        shelf.bytes -= taken.iter().map(Vec::len).sum::<usize>();
        taken
    }

    /// The shelf without those that have ended.
    fn at(&self, now: Instant) -> MutexGuard<'_, Shelf> {
        let mut shelf = lock(&self.0);
        while let Some((_, key)) = shelf.ends.pop_front_if(|(end, _)| *end <= now) {
            shelf.bytes -= ENTRY_BYTES + shelf.contents.remove(&key).map_or(0, |content| content.len());
        }
        shelf
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bookmark_is_taken_once_and_only_at_its_place() {
        let (bookmarks, now) = (KeptBookmarks::default(), Instant::now());
        assert!(
            [(1, b"a"), (2, b"b"), (1, b"c")].iter().all(|(place, one)| bookmarks.keep(*place, *one, now))
        );
        assert_eq!(bookmarks.take(1, now), [b"a", b"c"]);
        assert!(bookmarks.take(1, now).is_empty() && bookmarks.has_any(now));
        assert!(!bookmarks.has_any(now + BOOKMARK_TIME));
        assert_eq!(bookmarks.at(now).bytes, 0);
    }

    #[test]
    fn a_full_shelf_refuses_and_loses_nothing() {
        let (bookmarks, now, half) = (KeptBookmarks::default(), Instant::now(), vec![0; BYTES_MAX / 2]);
        assert!(bookmarks.keep(1, &half, now) && !bookmarks.keep(2, &half, now));
        assert_eq!(bookmarks.take(1, now).len(), 1);
        assert!(bookmarks.keep(2, &half, now));
    }
}
