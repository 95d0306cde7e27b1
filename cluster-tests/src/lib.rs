//! Shared by the tests of the real binary: servers and clusters as processes, raw connections, a network in
//! which faults can be injected, and a check of what clients saw.

#![allow(clippy::missing_panics_doc, reason = "a failed expectation is a failed test")]

mod authority;
mod burst;
mod cable;
mod canary;
pub mod chaos;
mod cli;
mod cluster;
mod conda_forge;
mod entry_load;
mod eventually;
pub mod failover;
mod flood;
pub mod history;
pub mod http;
mod ioredis;
mod names;
mod numsub;
mod ports;
mod preload;
mod processor_wait;
pub mod render;
pub mod scenario;
mod server;
mod slow_disk;
mod small_disk;
mod stalls;
mod throttle;
pub mod transcript;
mod udp_proxy;
mod wall_clock;
mod wire;
mod workload;

pub use authority::Authority;
pub use burst::burst;
pub use cable::Cable;
pub use canary::{Canary, Seen};
pub use carillon_not_checked::not_checked;
pub use cli::{Ended, Running, run};
pub use cluster::{Cluster, ClusterSettings, MemberStatus, Node, PATIENCE, Status, seed};
pub use conda_forge::conda_forge;
pub use entry_load::{EntryLoad, Replies};
pub use eventually::eventually;
pub use flood::Flood;
pub use ioredis::IoredisClients;
pub use names::NameServer;
pub use numsub::numsub;
pub use ports::{Ports, free_addr};
pub use processor_wait::ProcessorWait;
pub use server::{Server, carillon_binary, raise_open_files_limit};
pub use slow_disk::SlowDisk;
pub use small_disk::SmallDisk;
pub use stalls::StallWatch;
use throttle::Throttle;
pub use udp_proxy::{GateSwitch, Path, PathCounts, UdpProxy};
pub use wall_clock::WallClock;
pub use wire::{Wire, command};
pub use workload::{NodeChoice, Progress, PublisherPlan, SubscriberPlan, Workload};
