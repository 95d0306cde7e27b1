//! How the space of a volume is divided. Pure.
//!
//! Only a snapshot makes the log shorter, and it is written before the previous one goes. The keys therefore get a third of the space, the next
//! snapshot a third, and the log the rest.

use carillon_proto::limits::CHANGE_BYTES_MAX;

pub(super) const MIB: u64 = 1024 * 1024;

const PARTS: u64 = 3;

/// What keys leave for votes, views, users and the next start.
const FLOOR: u64 = 4 * MIB;

/// The same when nothing else helps.
const LAST_FLOOR: u64 = 5 * MIB / 2;

/// Space for the log, however few keys fit.
const LOG_BYTES_MIN: u64 = 4 * MIB;

/// What a node with keys reserves for changes that it accepts before it notices that the volume is full.
const UNDER_WAY_BYTES: u64 = CHANGE_BYTES_MAX as u64 + 8 * MIB;

/// A snapshot must free at least this much.
const FREED_BYTES_MIN: u64 = MIB / 2;

/// The state of a volume, in bytes.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Budget {
    /// The free space and the reserve.
    pub(super) available: u64,
    /// Log entries and snapshots in their files.
    pub(super) used: u64,
    /// Those on their way there.
    pub(super) waiting: u64,
    /// The number of removals on their way.
    pub(super) removals: u64,
    /// Whether the log still has entries that the latest snapshot replaces.
    pub(super) has_replaced_entries: bool,
    /// The largest change that waits for space.
    pub(super) refused: u64,
    /// A snapshot of the present keys.
    pub(super) keys: u64,
    /// Snapshots that have begun, and how much of them is written.
    pub(super) promised: u64,
    pub(super) written: u64,
}

impl Budget {
    /// The size of keys that the volume can hold.
    pub(super) fn capacity(&self) -> u64 {
        (self.available + self.used).saturating_sub(FLOOR + LOG_BYTES_MIN) / PARTS
    }

    /// The reserve with which the present keys can be changed without any free space.
    pub(super) fn reserve_needed(&self) -> u64 {
        let under_way = if self.keys > 0 { UNDER_WAY_BYTES } else { PARTS * MIB };
        FLOOR + LOG_BYTES_MIN + under_way + (PARTS * self.keys).saturating_sub(self.used).max(self.keys)
    }

    fn has(&self, bytes: u64) -> bool {
        self.available >= self.waiting + bytes
    }

    /// Whether the next snapshot still fits after the log has grown by this size. A short request can add much to the keys, so their
    /// capacity counts. A snapshot that has begun still has the keys that were deleted since.
    fn has_for_log(&self, bytes: u64) -> bool {
        let snapshot = self.keys.max(self.capacity()).max(self.promised);
        self.has(FLOOR + snapshot.saturating_sub(self.written) + bytes)
    }

    /// Whether the log must become as short as possible.
    pub(crate) fn is_short(&self) -> bool {
        !self.has_for_log(self.capacity().midpoint(LOG_BYTES_MIN).max(self.refused))
    }

    /// Whether one more snapshot of this size fits.
    pub(crate) fn has_for_snapshot(&self, bytes: u64) -> bool {
        self.has(LAST_FLOOR + self.promised.saturating_sub(self.written) + bytes)
    }

    /// Whether a snapshot fits, and would free space.
    pub(crate) fn would_snapshot_help(&self) -> bool {
        self.removals == 0 && self.used > self.keys + FREED_BYTES_MIN && self.has_for_snapshot(self.keys)
    }

    /// Whether to look for wasted bytes after a removal. Not between a snapshot and the removal of its entries: most files then go whole.
    pub(crate) fn is_time_to_copy(&self, is_log_shorter: bool) -> bool {
        self.is_short() && (is_log_shorter || self.promised == 0)
    }

    /// Whether to write a file of this size again, without its wasted bytes. If no snapshot fits, nothing else frees space.
    pub(crate) fn is_worth_copying(&self, bytes: u64, wasted: u64) -> bool {
        wasted > bytes / 4 || self.promised == 0 && !self.has_for_snapshot(self.keys)
    }

    /// Whether the log takes changes of this size now. If no snapshot can help, only a deletion can, so changes may use its space.
    pub(super) fn admits(&self, bytes: u64) -> bool {
        let is_help_coming =
            self.promised > 0 || self.has_replaced_entries || self.removals > 0 || self.would_snapshot_help();
        self.has_for_log(bytes) || !is_help_coming && self.has(LAST_FLOOR + bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_reserve_lasts_for_any_number_of_changes() {
        for (keys, used) in [(1, 0), (1, 60), (30, 5), (30, 120), (1000, 1000)] {
            let mut budget = Budget { keys: keys * MIB, used: used * MIB, ..Budget::default() };
            budget.available = budget.reserve_needed();
            let (total, capacity) = (budget.available + budget.used, budget.capacity());
            assert!(capacity > budget.keys);
            for _ in 0..100 {
                if budget.admits(capacity / 4) {
                    (budget.used, budget.keys) = (budget.used + capacity / 4, capacity);
                } else {
                    assert!(budget.is_short() && budget.would_snapshot_help(), "{budget:?}");
                    budget.used = budget.keys;
                }
                budget.available = total - budget.used;
                assert!(budget.available >= FLOOR + budget.keys, "{budget:?}");
            }
        }
    }

    #[test]
    fn keys_that_no_longer_fit_can_be_deleted() {
        let budget = Budget { available: 20 * MIB, used: 100 * MIB, keys: 60 * MIB, ..Budget::default() };
        assert!(budget.admits(100) && !budget.would_snapshot_help());
        assert!(Budget { keys: 0, ..budget }.would_snapshot_help());
    }

    /// Meanwhile no second snapshot fits. That counted as hopeless, so changes took the space that the next one needed.
    #[test]
    fn changes_wait_between_a_snapshot_and_the_removal_of_its_entries() {
        let budget = Budget { available: 6 * MIB, used: 30 * MIB, keys: 7 * MIB, ..Budget::default() };
        assert!(budget.is_short() && budget.admits(200_000));
        assert!(!Budget { has_replaced_entries: true, ..budget }.admits(200_000));
    }

    /// Other files had lowered the capacity below the keys. After a deletion, the log took space that was set aside for the snapshot.
    #[test]
    fn a_deletion_does_not_free_the_space_of_a_snapshot_that_has_begun() {
        let mut budget = Budget { available: 16 * MIB, used: 12 * MIB, keys: 11 * MIB, ..Budget::default() };
        assert!(budget.has_for_snapshot(budget.keys));
        (budget.promised, budget.keys) = (budget.keys, 0);
        while budget.admits(200_000) {
            (budget.available, budget.used) = (budget.available - 200_000, budget.used + 200_000);
        }
        assert!(budget.has_for_snapshot(0), "{budget:?}");
    }

    /// A kill just after the start of a snapshot left parts that were too small to remove, and too large for the next snapshot.
    #[test]
    fn little_waste_goes_if_no_snapshot_fits() {
        let budget = Budget { available: 19 * MIB, used: 43 * MIB, keys: 18 * MIB, ..Budget::default() };
        assert!(budget.is_worth_copying(8 * MIB, 2 * MIB));
        assert!(!Budget { available: 21 * MIB, ..budget }.is_worth_copying(8 * MIB, 2 * MIB));
    }

    /// Nothing else is written meanwhile, and the files of the previous snapshot can have gigabytes.
    #[test]
    fn files_that_go_with_the_entries_of_a_snapshot_are_not_copied() {
        let budget = Budget { available: 6 * MIB, used: 30 * MIB, keys: 7 * MIB, ..Budget::default() };
        let in_snapshot = Budget { promised: 7 * MIB, written: 7 * MIB, ..budget };
        assert!(budget.is_time_to_copy(false) && in_snapshot.is_time_to_copy(true));
        assert!(!in_snapshot.is_time_to_copy(false));
    }

    #[test]
    fn a_refused_change_makes_a_snapshot_due() {
        let budget = Budget { available: 38 * MIB, used: 30 * MIB, keys: 10 * MIB, ..Budget::default() };
        assert!(!budget.admits(15 * MIB) && !budget.is_short());
        assert!(Budget { refused: 15 * MIB, ..budget }.is_short());
    }
}
