//! The data on disk, in sled 0.34 with additional checksums.
//!
//! sled's own checksums cover only its pages, its `flush` does not reach the disk, and there are open reports
//! of unreadable stores after a kill. Therefore each value has a checksum over key and value. A batch is
//! acknowledged when it is synced in the node's own journal. Log entries are in files of their own
//! (`segments.rs`). A file next to the store has the number of the last acknowledged batch: a folder with fewer
//! batches is corrupt, even if sled opens it.

mod aside;
mod disk;
mod history_file;
mod journal;
mod key_log;
mod key_snapshots;
mod layout;
mod log;
mod log_entries;
mod machine;
mod own_data;
mod private;
mod segments;
mod space;
mod sync_times;
mod tree;
mod writer;

pub use aside::{is_in_use, replace_folder, set_aside};
pub use disk::{Disk, DiskError};
pub use history_file::HistoryFile;
pub use key_log::{KeyLog, USERS_KEY};
pub use log::{LogReach, LogStore};
#[cfg(test)]
pub(crate) use log_entries::LogEntries;
pub use machine::{MachineBuilder, StateCopy, StateMachine, StateWatch, Views};
pub use own_data::OwnData;
pub(crate) use space::{SPACE_PAUSE, Space};
pub use sync_times::SyncTimes;
