//! The journal: a file of fixed size with the batches that the store does not have yet. One sync makes a
//! batch durable.
//!
//! It has two halves. One receives records while the store takes over those of the other. Each record starts
//! at its own block, so that a write that is torn by a power failure cannot damage earlier records.
//! Consecutive numbers distinguish new records from those of an earlier use of the half.

use std::{
    collections::BTreeMap,
    fs::File,
    io::{self, Read as _},
    os::unix::fs::FileExt as _,
    path::Path,
};

use carillon_system::os;

use super::private;

/// The start of a record.
const MAGIC: [u8; 8] = *b"\xffcrln\x02\r\n";
/// The start of a record in format 3 of the data folder, which has no mask.
const MAGIC_WITHOUT_MASK: [u8; 8] = *b"\xffcrln\x01\r\n";
/// Magic bytes, number, length, checksum and mask.
const HEADER_BYTES: usize = 8 + 8 + 4 + 4 + 8;

/// Random bytes with which the payload of a record is combined (XOR). Clients choose the values of keys, and could otherwise write one that looks
/// like a record.
type Mask = [u8; 8];

/// The size that a disk writes at once, or a page of the kernel.
const BLOCK_BYTES: usize = 4096;

/// Large enough for a hundred batches at a time, small enough for a disk of some megabytes.
const HALF_BLOCKS: usize = 128;
const HALF_BYTES: usize = HALF_BLOCKS * BLOCK_BYTES;

/// Size of the whole file.
pub(super) const JOURNAL_BYTES: usize = 2 * HALF_BYTES;

/// Marks a removed value in a record.
const REMOVED: u32 = u32::MAX;

/// A key with its new value, or without one if it is removed.
pub(super) type Change = (Vec<u8>, Option<Vec<u8>>);

/// The open journal.
#[derive(Debug)]
pub(super) struct Journal {
    file: File,
    half: usize,
    next_block: usize,
}

impl Journal {
    /// Opens the journal in `path`, and creates it if it is missing or incomplete. Returns the changes of
    /// each readable record, by number. The next record overwrites the oldest.
    pub(super) fn open(path: &Path) -> io::Result<(Self, BTreeMap<u64, Vec<Change>>)> {
        let mut file = private::options().open(path)?;
        let mut bytes = Vec::new();
        file.by_ref().take(JOURNAL_BYTES as u64).read_to_end(&mut bytes)?;
        if bytes.len() < JOURNAL_BYTES {
            // Written instead of only allocated: later records always have space, and a sync has no metadata
            // to write.
            file.write_all_at(&vec![0; JOURNAL_BYTES - bytes.len()], bytes.len() as u64)?;
            file.sync_all()?;
            if let Some(folder) = path.parent() {
                File::open(folder)?.sync_all()?;
            }
        }
        // The kernel caches a file that is read or written at once in large pieces, and walks a whole piece for each block that it syncs.
        os::drop_cached_pages(&file);
        Ok((Self { file, half: 0, next_block: 0 }, records(&bytes)))
    }

    /// Whether a record with these changes fits into an empty half.
    pub(super) fn can_take(changes: &[Change]) -> bool {
        HEADER_BYTES + encoded_len(changes) <= HALF_BYTES
    }

    /// Whether it fits into the rest of this half.
    pub(super) fn has_room(&self, payload: &[u8]) -> bool {
        self.next_block + blocks(payload) <= HALF_BLOCKS
    }

    /// Continues at the start of the other half, whose content the store must have.
    pub(super) fn switch(&mut self) {
        self.half = 1 - self.half;
        self.next_block = 0;
    }

    /// Writes a record and waits until it is on disk.
    pub(super) fn append(&mut self, number: u64, payload: &[u8]) -> io::Result<()> {
        let len = u32::try_from(payload.len()).map_err(io::Error::other)?;
        let mut record = Vec::with_capacity(blocks(payload) * BLOCK_BYTES);
        record.extend_from_slice(&MAGIC);
        record.extend_from_slice(&number.to_be_bytes());
        record.extend_from_slice(&len.to_be_bytes());
        record.extend_from_slice(&checksum(number, payload).to_be_bytes());
        let mask: Mask = rand::random();
        record.extend_from_slice(&mask);
        record.extend_from_slice(payload);
        combine(&mut record[HEADER_BYTES..], mask);
        record.resize(blocks(payload) * BLOCK_BYTES, 0);
        let at = self.half * HALF_BYTES + self.next_block * BLOCK_BYTES;
        self.file.write_all_at(&record, at as u64)?;
        self.file.sync_data()?;
        self.next_block += blocks(payload);
        Ok(())
    }
}

fn blocks(payload: &[u8]) -> usize {
    (HEADER_BYTES + payload.len()).div_ceil(BLOCK_BYTES)
}

/// Adds or removes a mask.
fn combine(payload: &mut [u8], mask: Mask) {
    let (words, rest) = payload.as_chunks_mut();
    for word in words {
        *word = (u64::from_ne_bytes(*word) ^ u64::from_ne_bytes(mask)).to_ne_bytes();
    }
    rest.iter_mut().zip(mask).for_each(|(byte, of_mask)| *byte ^= of_mask);
}

fn checksum(number: u64, payload: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&number.to_be_bytes());
    hasher.update(payload);
    hasher.finalize()
}

/// All readable records, including those after a damaged one: they show that one is missing.
fn records(bytes: &[u8]) -> BTreeMap<u64, Vec<Change>> {
    let halves = bytes.chunks(HALF_BYTES);
    halves
        .flat_map(|half| (0..half.len()).step_by(BLOCK_BYTES).filter_map(|at| record(&half[at..])))
        .collect()
}

fn record(bytes: &[u8]) -> Option<(u64, Vec<Change>)> {
    let (magic, bytes) = bytes.split_first_chunk()?;
    let (number, bytes) = bytes.split_first_chunk()?;
    let (len, bytes) = bytes.split_first_chunk()?;
    let (sum, bytes) = bytes.split_first_chunk()?;
    let (mask, bytes) = match *magic {
        MAGIC => bytes.split_first_chunk()?,
        MAGIC_WITHOUT_MASK => (&Mask::default(), bytes),
        _ => return None,
    };
    let number = u64::from_be_bytes(*number);
    let mut payload = bytes.get(..u32::from_be_bytes(*len) as usize)?.to_vec();
    combine(&mut payload, *mask);
    if u32::from_be_bytes(*sum) != checksum(number, &payload) {
        return None;
    }
    Some((number, decode(&payload)?))
}

fn encoded_len(changes: &[Change]) -> usize {
    changes.iter().map(|(key, value)| 4 + key.len() + 4 + value.as_ref().map_or(0, Vec::len)).sum()
}

/// Encodes changes for a record.
pub(super) fn encode(changes: &[Change]) -> Vec<u8> {
    encode_after(0, changes)
}

/// The same after this many zeros, which are room for a header.
pub(super) fn encode_after(header_bytes: usize, changes: &[Change]) -> Vec<u8> {
    let mut payload = Vec::with_capacity(header_bytes + encoded_len(changes));
    payload.resize(header_bytes, 0);
    for (key, value) in changes {
        payload.extend_from_slice(&(key.len() as u32).to_be_bytes());
        payload.extend_from_slice(key);
        let value = value.as_deref();
        payload.extend_from_slice(&value.map_or(REMOVED, |value| value.len() as u32).to_be_bytes());
        payload.extend_from_slice(value.unwrap_or_default());
    }
    payload
}

/// Where the value of each change starts, if the encoded changes start there.
pub(super) fn value_starts(changes: &[Change], mut start: u64) -> impl Iterator<Item = u64> {
    changes.iter().map(move |(key, value)| {
        let of_value = start + (4 + key.len() + 4) as u64;
        start = of_value + value.as_ref().map_or(0, Vec::len) as u64;
        of_value
    })
}

/// The changes of a record.
pub(super) fn decode(mut payload: &[u8]) -> Option<Vec<Change>> {
    let mut changes = Vec::new();
    while !payload.is_empty() {
        let (len, rest) = payload.split_first_chunk()?;
        let (key, rest) = rest.split_at_checked(u32::from_be_bytes(*len) as usize)?;
        let (len, rest) = rest.split_first_chunk()?;
        let len = u32::from_be_bytes(*len);
        let (value, rest) = if len == REMOVED {
            (None, rest)
        } else {
            rest.split_at_checked(len as usize).map(|(value, rest)| (Some(value.to_vec()), rest))?
        };
        changes.push((key.to_vec(), value));
        payload = rest;
    }
    Some(changes)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn change(value: usize) -> Vec<Change> {
        vec![
            (b"key".to_vec(), Some(vec![b'v'; value])),
            (b"gone".to_vec(), None),
            (Vec::new(), Some(Vec::new())),
        ]
    }

    #[test]
    fn records_of_both_halves_are_recovered() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("journal");
        let (mut journal, found) = Journal::open(&path).unwrap();
        assert!(found.is_empty());
        // One of a single block, one of several, and one whose payload ends exactly with a block.
        for (number, len) in [(7, 1), (8, 3 * BLOCK_BYTES), (9, BLOCK_BYTES - HEADER_BYTES - 31)] {
            journal.append(number, &encode(&change(len))).unwrap();
        }
        assert_eq!(journal.next_block, 1 + 4 + 1);
        journal.switch();
        journal.append(10, &encode(&change(2))).unwrap();
        let (_, found) = Journal::open(&path).unwrap();
        assert_eq!(found.keys().copied().collect::<Vec<_>>(), [7, 8, 9, 10]);
        assert_eq!(found[&8], change(3 * BLOCK_BYTES));
    }

    #[test]
    fn a_journal_half_accepts_only_what_fits() {
        let folder = tempfile::tempdir().unwrap();
        let (mut journal, _) = Journal::open(&folder.path().join("journal")).unwrap();
        let fitting = HALF_BYTES - HEADER_BYTES - encode(&change(0)).len();
        assert!(Journal::can_take(&change(fitting)));
        assert!(!Journal::can_take(&change(fitting + 1)));
        journal.append(1, &[]).unwrap();
        assert!(journal.has_room(&vec![0; HALF_BYTES - BLOCK_BYTES - HEADER_BYTES]));
        assert!(!journal.has_room(&vec![0; HALF_BYTES - BLOCK_BYTES]));
    }

    #[test]
    fn records_after_a_damaged_one_are_recovered() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("journal");
        let (mut journal, _) = Journal::open(&path).unwrap();
        for number in 1..=3 {
            journal.append(number, &encode(&change(10))).unwrap();
        }
        for at in 0..HEADER_BYTES + encode(&change(10)).len() {
            let file = File::options().read(true).write(true).open(&path).unwrap();
            let (mut byte, at) = ([0], (BLOCK_BYTES + at) as u64);
            file.read_exact_at(&mut byte, at).unwrap();
            file.write_all_at(&[!byte[0]], at).unwrap();
            let (_, found) = Journal::open(&path).unwrap();
            assert_eq!(found.keys().copied().collect::<Vec<_>>(), [1, 3], "byte {at}");
            file.write_all_at(&byte, at).unwrap();
        }
    }

    /// A client with such a value could make all nodes discard their data.
    #[test]
    fn a_value_that_looks_like_a_record_is_none() {
        let folder = tempfile::tempdir().unwrap();
        let header = |magic: &[u8]| {
            let (number, sum) = (u64::MAX, checksum(u64::MAX, &[]));
            [magic, &number.to_be_bytes(), &[0; 4], &sum.to_be_bytes(), &[0; 8]].concat()
        };
        for forged in [header(&MAGIC), header(&MAGIC_WITHOUT_MASK)] {
            assert!(record(&forged).is_some_and(|(number, _)| number == u64::MAX), "it looks like one");
            // One of them is at the start of a block.
            for shift in 0..forged.len() {
                let path = folder.path().join("journal");
                let (mut journal, _) = Journal::open(&path).unwrap();
                let value = [&vec![0; shift][..], &forged.repeat(3 * BLOCK_BYTES / forged.len())].concat();
                journal.append(1, &encode(&[(Vec::new(), Some(value))])).unwrap();
                let (_, found) = Journal::open(&path).unwrap();
                assert_eq!(found.into_keys().collect::<Vec<_>>(), [1], "shifted by {shift}");
            }
        }
    }

    #[test]
    fn an_incompletely_created_journal_is_completed() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("journal");
        std::fs::write(&path, [0; 100]).unwrap();
        let (_, found) = Journal::open(&path).unwrap();
        assert!(found.is_empty());
        assert_eq!(std::fs::metadata(&path).unwrap().len(), JOURNAL_BYTES as u64);
    }
}
