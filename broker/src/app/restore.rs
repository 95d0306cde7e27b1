//! Writes a backup to the log, one part at a time, between the changes of clients.

use axum::body::BodyDataStream;
use carillon_keys::{
    Proposal,
    backup::{BackupDecoder, BackupError, BackupHead, Record, RestoreAction, RestoreStep},
};
use carillon_system::os;
use futures_util::StreamExt as _;

use super::{admin_api::AdminApi, restore_settings};
use crate::admin::DataError;

/// The notes of a restore of the backup with this start, or the reason against it. No start has no notes.
pub(super) fn plan(api: &AdminApi, present: &BackupHead, start: &[u8]) -> Result<Vec<String>, String> {
    if start.is_empty() {
        return Ok(Vec::new());
    }
    let mut decoder = BackupDecoder::default();
    decoder.push(start);
    match decoder.next_record().map_err(|error| error.to_string())? {
        Some(Record::Head(mut head)) => restore_settings::adapt(&mut head, present, api),
        _ => Err(BackupError::Foreign.to_string()),
    }
}

/// Returns what was restored, and notes for the operator.
pub(super) async fn run(
    api: &AdminApi,
    file: &mut BodyDataStream,
) -> Result<(BackupHead, Vec<String>), DataError> {
    let (node, mut decoder) = (&api.node, BackupDecoder::default());
    let (_, present) = api.newest_data().await?;
    let Some(Record::Head(mut head)) = next_record(&mut decoder, file).await? else {
        return Err(BackupError::Foreign.to_string().into());
    };
    let notes = restore_settings::adapt(&mut head, &present, api)?;
    check_memory(present.bytes.saturating_add(head.bytes))?;
    let (id, bytes, generation) = (rand::random(), head.bytes, node.gate.fences());
    let propose = |action| {
        let restore = Some(RestoreStep { id, bytes, action }.into());
        node.keys.run(generation, Proposal { restore, ..Proposal::default() })
    };
    let staged: Result<(), String> = async {
        let mut action = RestoreAction::Begin(head.limits);
        loop {
            propose(Some(action))
                .await
                .ok_or("the node has lost contact with its cluster; try again")?
                .into_result()?;
            let Some(Record::Part(part)) = next_record(&mut decoder, file).await? else { return Ok(()) };
            action = RestoreAction::Add(part);
        }
    }
    .await;
    // A cancellation only frees memory, so nobody waits for it.
    staged.inspect_err(|_| drop(propose(None)))?;
    propose(Some(RestoreAction::Commit(head.clone()))).await.ok_or_else(unknown)?.into_result()?;
    api.users.follow_restore(&node.keys).await;
    Ok((head, notes))
}

pub(super) fn unknown() -> DataError {
    DataError::Unknown("the node has stopped serving".to_owned())
}

/// `None` at the end of a complete backup.
async fn next_record(
    decoder: &mut BackupDecoder,
    file: &mut BodyDataStream,
) -> Result<Option<Record>, String> {
    loop {
        if let Some(record) = decoder.next_record().map_err(|error| error.to_string())? {
            return Ok(Some(record));
        }
        match file.next().await {
            Some(bytes) => {
                decoder.push(&bytes.map_err(|error| format!("the backup has not arrived: {error}"))?);
            }
            None => return decoder.finish().map(|()| None).map_err(|error| error.to_string()),
        }
    }
}

/// All nodes would be killed at the same entry of the log, also at their next start.
fn check_memory(key_bytes: u64) -> Result<(), String> {
    let (needed, available) = ((key_bytes >> 20) * 3 / 2, os::memory_bytes() >> 20);
    if needed <= available {
        return Ok(());
    }
    Err(format!(
        "the present keys and the backup need {needed} MiB of memory together, and the node has {available} MiB; add memory, or run FLUSHALL first"
    ))
}
