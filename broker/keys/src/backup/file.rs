//! The file of a backup: a signature, a version, and records. The first record is the head, and an empty one is the end.
//!
//! A record has a length, a content and a checksum. That covers the earlier records, too, so that none can be lost or moved.

use std::iter;

use bytes::{Buf as _, Bytes, BytesMut};
use carillon_proto::limits::CHANGE_BYTES_MAX;
use crc32fast::Hasher;
use prost::Message as _;

use super::BackupHead;

/// The first bytes of every backup.
pub const SIGNATURE: &[u8; 16] = b"CARILLON BACKUP\n";

/// The version must grow with anything that an older version would restore wrongly, also with a new field.
const VERSION: u32 = 1;

/// Enough for the longest name with the longest value that a script can write, and less than a frame between nodes.
const RECORD_BYTES_MAX: usize = 6 * CHANGE_BYTES_MAX;

/// Size of a version, a length or a checksum.
const NUMBER_BYTES: usize = 4;

/// Why bytes are not a complete backup.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BackupError {
    /// The bytes lack the signature.
    #[error("this is not a file of 'carillon backup'; if it is compressed, unpack it first")]
    Foreign,
    /// The bytes have this unknown version.
    #[error(
        "the backup has format {0}, and this version of Carillon reads format {VERSION}; use a newer one"
    )]
    Version(u32),
    /// The bytes are right only up to this position.
    #[error("the backup is damaged after byte {0}; use another copy")]
    Damaged(u64),
    /// The bytes end at this position.
    #[error("the backup is incomplete: it ends after {0} bytes")]
    Truncated(u64),
}

/// The content of a record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Record {
    /// The first one.
    Head(BackupHead),
    /// One of the [parts](crate::Keyspace::backup_parts).
    Part(Bytes),
}

/// The bytes of a file, one record at a time.
pub fn encode<P: Iterator<Item = Vec<u8>>>(
    head: &BackupHead,
    parts: P,
) -> impl Iterator<Item = Vec<u8>> + use<P> {
    let mut checksum = Hasher::new();
    let records = iter::once(head.encode_to_vec()).chain(parts).chain([Vec::new()]).map(move |content| {
        let len = (content.len() as u32).to_be_bytes();
        checksum.update(&len);
        checksum.update(&content);
        [&len, &content[..], &checksum.clone().finalize().to_be_bytes()].concat()
    });
    iter::once([&SIGNATURE[..], &VERSION.to_be_bytes()].concat()).chain(records)
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Expected {
    #[default]
    Signature,
    Head,
    Part,
    Nothing,
}

/// Reads a file that arrives in pieces.
#[derive(Debug, Default)]
pub struct BackupDecoder {
    expected: Expected,
    /// The bytes from `position` on.
    unread: BytesMut,
    position: u64,
    checksum: Hasher,
}

impl BackupDecoder {
    /// Adds the next bytes.
    pub fn push(&mut self, bytes: &[u8]) {
        self.unread.extend_from_slice(bytes);
    }

    /// The next record, if it has arrived.
    pub fn next_record(&mut self) -> Result<Option<Record>, BackupError> {
        if self.expected == Expected::Signature {
            if self.unread.iter().zip(SIGNATURE).any(|(found, expected)| found != expected) {
                return Err(BackupError::Foreign);
            }
            match self.number_at(SIGNATURE.len()) {
                None => return Ok(None),
                Some(VERSION) => self.take(SIGNATURE.len() + NUMBER_BYTES),
                Some(other) => return Err(BackupError::Version(other)),
            };
            self.expected = Expected::Head;
        }
        let damaged = BackupError::Damaged(self.position);
        if self.expected == Expected::Nothing && !self.unread.is_empty() {
            return Err(damaged);
        }
        let Some(len) = self.number_at(0).map(|len| len as usize) else { return Ok(None) };
        if len > RECORD_BYTES_MAX {
            return Err(damaged);
        }
        let end = NUMBER_BYTES + len;
        let Some(checksum) = self.number_at(end) else { return Ok(None) };
        self.checksum.update(&self.unread[..end]);
        if self.checksum.clone().finalize() != checksum {
            return Err(damaged);
        }
        let content = self.take(end + NUMBER_BYTES).slice(NUMBER_BYTES..end);
        if self.expected == Expected::Head {
            self.expected = Expected::Part;
            Ok(Some(Record::Head(BackupHead::decode(content).map_err(|_| damaged)?)))
        } else if content.is_empty() {
            self.expected = Expected::Nothing;
            self.next_record()
        } else {
            Ok(Some(Record::Part(content)))
        }
    }

    /// Fails unless the file may end after the records that were read.
    pub fn finish(&self) -> Result<(), BackupError> {
        let len = self.position + self.unread.len() as u64;
        if self.expected == Expected::Nothing { Ok(()) } else { Err(BackupError::Truncated(len)) }
    }

    fn number_at(&self, start: usize) -> Option<u32> {
        self.unread.get(start..)?.try_get_u32().ok()
    }

    fn take(&mut self, len: usize) -> Bytes {
        self.position += len as u64;
        self.unread.split_to(len).freeze()
    }
}
