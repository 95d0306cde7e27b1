//! Carries the recent messages of a node that stops in order to its next start.

use std::time::Duration;

use carillon_mesh::{SavedHistory, Staying, quic::FileCipher};
use carillon_raft::store::{Disk, HistoryFile};
use carillon_server::Node;
use tokio::sync::oneshot;

/// How long a stopping node waits for the file. A hung disk may never take it.
const WRITE_TIME_MAX: Duration = Duration::from_secs(3);

/// The history that the last run has left in the data folder.
pub(super) fn load(disk: &Disk, cipher: &FileCipher) -> Option<SavedHistory> {
    let Some(content) = cipher.decrypt(disk.take_history()?) else {
        tracing::warn!(
            "ignoring the recent messages of the last run, which had another cluster secret; \
             subscribers get a gap unless another node has them"
        );
        return None;
    };
    let history = SavedHistory::from_bytes(content)?;
    tracing::info!(messages = history.message_count(), "continuing with the recent messages of the last run");
    Some(history)
}

/// Ends the data plane of a node without clients, and writes its history if a client may want it.
pub(super) async fn save(node: &Node, file: HistoryFile, staying: Staying, cipher: FileCipher) {
    let Some(history) = node.end_plane(staying).await else { return };
    let (messages, (done, written)) = (history.message_count(), oneshot::channel());
    // The runtime would wait for one of its own threads when it ends.
    let write = move || {
        let result = cipher.encrypt(history.into_parts()).and_then(|content| file.write(content));
        drop(file);
        done.send(result)
    };
    let result = match std::thread::Builder::new().name("history".to_owned()).spawn(write) {
        Ok(_) => match tokio::time::timeout(WRITE_TIME_MAX, written).await {
            Ok(Ok(result)) => result,
            Ok(Err(_)) | Err(_) => Err(std::io::ErrorKind::TimedOut.into()),
        },
        Err(error) => Err(error),
    };
    match result {
        Ok(()) => tracing::info!(messages, "left the recent messages in the data folder for the next start"),
        Err(error) => tracing::warn!(
            messages,
            %error,
            "cannot leave the recent messages in the data folder; subscribers get a gap unless another node has them"
        ),
    }
}
