//! The broker as a library. `in_process.rs` is a binary of its own, because it replaces the global logger.

mod embedded;
mod examples;
mod peer_versions;
