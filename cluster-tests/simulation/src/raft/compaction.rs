//! Removes old entries as the broker decides it. They stay in the memory of the simulation, but only snapshots can send them.

use carillon_raft::compaction::{Compaction, LogSizes, Positions, next_step};

use super::Raft;

/// A log whose entries have the same size. Indexes count from 1.
struct EvenLog {
    removed: u64,
    last: u64,
    entry_bytes: u64,
}

impl LogSizes for EvenLog {
    fn bytes_after(&self, index: u64) -> u64 {
        self.last.saturating_sub(index.max(self.removed)) * self.entry_bytes
    }

    fn excess(&self, bytes: u64) -> u64 {
        self.last.saturating_sub(bytes / self.entry_bytes)
    }
}

impl<C> Raft<C> {
    /// Size of the applied entries that a node keeps.
    pub fn kept_bytes(&self, id: u64) -> u64 {
        self.applied_log(self.index(id)).bytes_after(0)
    }

    fn applied_log(&self, node: usize) -> EvenLog {
        let of = &self.nodes[node];
        EvenLog { removed: of.removed, last: of.applied, entry_bytes: self.settings.stored_entry_bytes }
    }

    pub(super) fn compact(&mut self, node: usize) {
        loop {
            let of = &self.nodes[node];
            let with_members = of.leader.as_ref().map(|leader| {
                let connected = leader.peers.iter().filter(|progress| self.reaches(node, progress.peer));
                let has = connected.map(|progress| progress.matched.unwrap_or_default());
                has.filter(|has| *has >= of.removed).min().unwrap_or(u64::MAX)
            });
            let at =
                Positions { in_snapshot: of.in_snapshot, removed: of.removed, with_members, key_bytes: 0 };
            match next_step(&self.applied_log(node), at) {
                Compaction::Wait => return,
                Compaction::Snapshot => self.nodes[node].in_snapshot = self.nodes[node].applied,
                Compaction::Remove(last) => self.nodes[node].removed = last,
            }
        }
    }
}
