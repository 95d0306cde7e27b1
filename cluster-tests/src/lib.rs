//! Shared by the tests of the real binary: servers and clusters as processes, raw connections, faults of
//! machines, and scenarios with the clients, the network and the judge of `carillon_traffic`.

#![allow(clippy::missing_panics_doc, reason = "a failed expectation is a failed test")]

pub mod applications;
mod authority;
mod burst;
mod cable;
mod canary;
pub mod chaos;
mod cli;
mod cluster;
mod conda_forge;
mod decrypt;
mod entry_load;
pub mod failover;
mod flood;
pub mod http;
mod ioredis;
mod names;
mod numsub;
mod preload;
mod process;
mod processor_wait;
pub mod render;
pub mod scenario;
mod server;
mod slow_disk;
mod small_disk;
mod stalls;
mod throttle;
pub mod transcript;
mod wall_clock;
mod wire;

pub use authority::Authority;
pub use burst::burst;
pub use cable::Cable;
pub use canary::{Canary, Seen};
pub use carillon_not_checked::not_checked;
pub use carillon_traffic::{
    GateSwitch, NodeChoice, Path, PathCounts, Ports, Progress, PublisherPlan, SubscriberPlan, UdpProxy,
    Workload, command, eventually, free_addr, history,
};
pub use cli::{Ended, Running, run};
pub use cluster::{Cluster, ClusterSettings, MemberStatus, Node, PATIENCE, Status, seed};
pub use conda_forge::conda_forge;
pub use entry_load::{EntryLoad, Replies};
pub use flood::Flood;
pub use ioredis::IoredisClients;
pub use names::NameServer;
pub use numsub::numsub;
pub use process::{Process, START_TIME_MAX};
pub use processor_wait::ProcessorWait;
pub use rustix::process::Signal;
pub use server::{Server, carillon_binary, raise_open_files_limit};
pub use slow_disk::SlowDisk;
pub use small_disk::SmallDisk;
pub use stalls::StallWatch;
use throttle::Throttle;
pub use wall_clock::WallClock;
pub use wire::Wire;
