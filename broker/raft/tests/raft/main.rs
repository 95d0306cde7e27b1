//! Raft with its real storage.

mod single_node;
mod storage_suite;
mod succession;
