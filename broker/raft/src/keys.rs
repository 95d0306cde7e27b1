//! Requests about keys in Raft's log.

use bytes::Bytes;
use openraft::EntryPayload;

use crate::{Command, types::Entry};

/// The batch of an entry about keys.
pub(crate) fn batch_of(entry: &Entry) -> Option<&Bytes> {
    match &entry.payload {
        EntryPayload::Normal(Command::Keys(batch)) => Some(&batch.0),
        _ => None,
    }
}

/// Where an entry about keys has its batch.
pub(crate) fn batch_in(entry: &mut Entry) -> Option<&mut Bytes> {
    match &mut entry.payload {
        EntryPayload::Normal(Command::Keys(batch)) => Some(&mut batch.0),
        _ => None,
    }
}

/// An entry as it is on disk.
pub(crate) fn encode(entry: &Entry) -> serde_json::Result<Vec<u8>> {
    let mut encoded = serde_json::to_vec(entry)?;
    encoded.extend_from_slice(batch_of(entry).map_or(&[], |batch| batch));
    Ok(encoded)
}

/// The opposite of [`encode`].
pub(crate) fn decode(encoded: &Bytes) -> serde_json::Result<Entry> {
    let mut values = serde_json::Deserializer::from_slice(encoded).into_iter::<Entry>();
    let mut entry = values.next().ok_or_else(|| serde::de::Error::custom("the entry is empty"))??;
    let after = encoded.slice(values.byte_offset()..);
    if !after.is_empty() {
        *batch_in(&mut entry).ok_or_else(|| serde::de::Error::custom("bytes follow the entry"))? = after;
    }
    Ok(entry)
}

#[cfg(test)]
mod tests {
    use openraft::{LogId, entry::RaftEntry as _, vote::RaftLeaderId as _};

    use super::*;
    use crate::{EncodedBatch, TypeConfig};

    #[test]
    fn values_of_keys_are_not_logged() {
        let command = Command::Keys(EncodedBatch(Bytes::from_static(b"secret")));
        assert_eq!(format!("{command:?}"), "Keys(6 bytes)");
    }

    #[test]
    fn entries_of_earlier_builds_are_readable() {
        let leader = openraft::type_config::alias::LeaderIdOf::<TypeConfig>::new(3, 1).to_committed();
        let batch = Bytes::from_static(b"\0\"}\xff");
        let entry = Entry::new(
            LogId::new(leader, 7),
            EntryPayload::Normal(Command::Keys(EncodedBatch(batch.clone()))),
        );
        let encoded = encode(&entry).unwrap();
        assert!(encoded.ends_with(&batch));
        assert_eq!(batch_of(&decode(&encoded.into()).unwrap()), Some(&batch));
        let old = serde_json::to_string(&entry).unwrap().replace(r#""Keys":"""#, r#""Keys":"ACJ9/w==""#);
        assert_eq!(batch_of(&decode(&old.into()).unwrap()), Some(&batch));
    }
}
