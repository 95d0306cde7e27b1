//! Limits the changes of keys that wait for a disk. Pure.

use std::collections::VecDeque;

/// The leader accepts no further change while this many bytes wait.
const WAITING_BYTES_MAX: usize = 32 << 20;

/// The memory of a waiting entry, beside its requests.
const ENTRY_BYTES: usize = 512;

/// The changes that this node has accepted as a leader, until they are committed and on its own disk.
#[derive(Debug, Default)]
pub(super) struct Admission {
    waiting_bytes: usize,
    /// The committed ones: index and size.
    committed: VecDeque<(u64, usize)>,
}

impl Admission {
    /// Charges a change of this size, if there is room. The own disk has the log up to `stored`. Size does not matter for the decision:
    /// otherwise small changes could keep a large one out for ever.
    pub(super) fn admit(&mut self, bytes: usize, stored: u64) -> Result<(), String> {
        let done = self.committed.iter().take_while(|(index, _)| *index <= stored).count();
        self.waiting_bytes -=
            self.committed.drain(..done).map(|(_, bytes)| ENTRY_BYTES + bytes).sum::<usize>();
        if self.waiting_bytes >= WAITING_BYTES_MAX {
            return Err(format!("{} MiB of earlier changes wait for the disks", self.waiting_bytes >> 20));
        }
        self.waiting_bytes += ENTRY_BYTES + bytes;
        Ok(())
    }

    /// The write of an admitted change has ended, at this index of the log; 0 if it has failed.
    pub(super) fn end(&mut self, bytes: usize, index: u64) {
        self.committed.push_back((index, bytes));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Five changes of 15 MB filled the queue of a stalled disk, and the leader exited.
    #[test]
    fn changes_wait_until_earlier_ones_are_on_the_own_disk() {
        let (mut admission, bytes) = (Admission::default(), 15_000_000);
        assert_eq!([0; 4].map(|_| admission.admit(bytes, 6).is_ok()), [true, true, true, false]);
        admission.end(bytes, 7);
        assert!(admission.admit(1, 6).is_err(), "only the other disks have it");
        assert_eq!(admission.admit(bytes, 7), Ok(()));
    }
}
