//! The simulated network and Raft, and the protocol of the cluster on top of them.

mod cluster;
mod faults;
mod network;
mod raft;
mod raft_under_faults;
mod seeds;
mod service;
