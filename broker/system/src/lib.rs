//! What the layers of the broker need from the operating system.

pub mod bind;
mod block_on;
pub mod chores;
pub mod clock;
mod contents;
pub mod host;
pub mod lending;
pub mod lock;
pub mod open_files;
pub mod os;
pub mod rest;
mod tasks;
mod watched_files;

pub use block_on::block_on;
pub use contents::Contents;
pub use tasks::Tasks;
pub use watched_files::{FileChange, WatchedFiles};
