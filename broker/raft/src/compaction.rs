//! Replaces log entries by snapshots, and limits what the leader keeps for a slow member.
//!
//! openraft postpones each removal of entries while it sends earlier ones to a member. If that member is slow, the log would grow
//! without limit. Above a limit, the leader therefore stops sending entries to it, and openraft sends a snapshot instead.

const MIB: u64 = 1024 * 1024;

/// A shorter entry counts as this size, because each takes memory, and time at the start of a node. A snapshot is then due after 10,000.
pub(crate) const ENTRY_BYTES_MIN: u64 = SNAPSHOT_AFTER / 10_000;

/// A snapshot is due after this many bytes of entries, or after half of the size of the keys. That limits what is written for each entry.
const SNAPSHOT_AFTER: u64 = 24 * MIB;

/// Size of the latest entries, which stay for nodes that were away briefly.
const KEPT: u64 = 8 * MIB;

/// Entries are removed when they exceed what stays by this size, because each removal is a write.
const REMOVED_MIN: u64 = 4 * MIB;

/// Size of the latest entries that stay for a connected member that lacks them, or the size of the keys. A member that is fast
/// enough for the load gets a snapshot, and then still finds the entries that follow.
const KEPT_FOR_MEMBERS: u64 = 48 * MIB;

/// The sizes of the entries that a log has.
pub trait LogSizes {
    /// Size of the entries after this index.
    fn bytes_after(&self, index: u64) -> u64;

    /// The last entry to remove so that the rest has at most this size; 0 for none. The last entry always stays.
    fn excess(&self, bytes: u64) -> u64;
}

/// Positions in the log. 0 is before the first entry.
#[derive(Clone, Copy, Debug, Default)]
pub struct Positions {
    /// The last entry in the latest snapshot.
    pub in_snapshot: u64,
    /// The last removed entry.
    pub removed: u64,
    /// The last entry that all connected members have, as far as the log can still help them. `None` if this node is not the leader.
    pub with_members: Option<u64>,
    /// Size of the keys at the last applied entry.
    pub key_bytes: u64,
}

/// A step that keeps the log short.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Compaction {
    /// Wait for more entries.
    Wait,
    /// Write a snapshot.
    Snapshot,
    /// Remove the entries up to this one.
    Remove(u64),
}

/// Decides the next step. There is no new snapshot before the entries in the last one are removed.
pub fn next_step(log: &impl LogSizes, at: Positions) -> Compaction {
    let Positions { in_snapshot, removed, with_members, key_bytes } = at;
    let is_long = log.bytes_after(0) > KEPT + REMOVED_MIN;
    let unneeded = if is_long { log.excess(KEPT).min(with_members.unwrap_or(u64::MAX)) } else { 0 };
    let unwanted = unneeded.max(log.excess(KEPT_FOR_MEMBERS.max(key_bytes))).min(in_snapshot);
    let is_worth_a_write = unwanted == in_snapshot
        || log.bytes_after(removed) - log.bytes_after(unwanted.max(removed)) >= REMOVED_MIN;
    if unwanted > removed && is_worth_a_write {
        Compaction::Remove(unwanted)
    } else if log.bytes_after(in_snapshot) > SNAPSHOT_AFTER.max(key_bytes / 2) {
        Compaction::Snapshot
    } else {
        Compaction::Wait
    }
}

/// The same while space is short: no entry stays for an absent node, and a snapshot is due whenever it helps.
pub(crate) fn urgent_step(at: Positions, would_snapshot_help: bool) -> Compaction {
    let unwanted = at.in_snapshot.min(at.with_members.unwrap_or(u64::MAX));
    if unwanted > at.removed {
        Compaction::Remove(unwanted)
    } else if at.removed >= at.in_snapshot && would_snapshot_help {
        Compaction::Snapshot
    } else {
        Compaction::Wait
    }
}

#[cfg(test)]
mod tests {
    use std::ops::RangeInclusive;

    use bytes::Bytes;
    use openraft::{EntryPayload, entry::RaftEntry as _, vote::RaftLeaderId as _};

    use super::*;
    use crate::{
        Command, EncodedBatch, TypeConfig,
        store::LogEntries,
        types::{Entry, LogId},
    };

    /// Entries of a MiB with these indexes.
    fn log(indexes: RangeInclusive<u64>) -> LogEntries {
        let content = Bytes::from(vec![0; MIB as usize]);
        let leader = openraft::type_config::alias::LeaderIdOf::<TypeConfig>::new(1, 1).to_committed();
        LogEntries::of(indexes.map(|index| {
            let payload = EntryPayload::Normal(Command::Keys(EncodedBatch(content.clone())));
            Entry::new(LogId::new(leader, index), payload)
        }))
    }

    fn at(in_snapshot: u64, removed: u64, with_members: Option<u64>) -> Positions {
        Positions { in_snapshot, removed, with_members, key_bytes: 0 }
    }

    #[test]
    fn a_snapshot_replaces_all_but_the_latest_entries() {
        assert_eq!(next_step(&log(1..=24), at(0, 0, None)), Compaction::Wait);
        assert_eq!(next_step(&log(1..=25), at(0, 0, None)), Compaction::Snapshot);
        assert_eq!(next_step(&log(1..=26), at(25, 0, None)), Compaction::Remove(18));
        assert_eq!(next_step(&log(19..=26), at(25, 18, None)), Compaction::Wait);
        assert_eq!(next_step(&log(19..=30), at(25, 18, None)), Compaction::Wait, "each removal is a write");
    }

    #[test]
    fn many_keys_get_fewer_snapshots_and_a_longer_log() {
        let at = Positions { key_bytes: 300 * MIB, ..at(100, 10, Some(10)) };
        assert_eq!(next_step(&log(11..=250), at), Compaction::Wait);
        assert_eq!(next_step(&log(11..=251), at), Compaction::Snapshot);
        assert_eq!(next_step(&log(11..=320), at), Compaction::Remove(20));
    }

    #[test]
    fn a_connected_member_finds_the_entries_that_it_lacks() {
        assert_eq!(next_step(&log(1..=40), at(30, 0, Some(10))), Compaction::Remove(10));
        assert_eq!(next_step(&log(11..=40), at(30, 10, Some(10))), Compaction::Wait);
        assert_eq!(next_step(&log(11..=40), at(10, 10, Some(10))), Compaction::Snapshot);
    }

    /// The leader's log once grew as long as a slow member was connected, until its disk was full. It also wrote a snapshot every two seconds.
    #[test]
    fn a_slow_member_gets_a_snapshot_instead_of_a_long_log() {
        let log = log(11..=70);
        assert_eq!(next_step(&log, at(50, 10, Some(10))), Compaction::Remove(22));
        assert_eq!(next_step(&log, at(15, 10, Some(10))), Compaction::Remove(15), "first what is possible");
        assert_eq!(next_step(&log, at(15, 15, Some(15))), Compaction::Snapshot);
    }
}
