//! The parts of the tests that touch every message: clients that record what they see, a network in which faults can be injected, and the
//! judge. They are a crate of their own, so that the debug build optimises them, and not the tests.

#![allow(clippy::missing_panics_doc, reason = "a failed expectation is a failed test")]

mod command;
mod eventually;
pub mod history;
mod ports;
mod tally;
mod udp_proxy;
mod workload;

pub use command::command;
pub use eventually::eventually;
pub use ports::{Ports, free_addr};
pub use tally::{Flaw, Tally};
pub use udp_proxy::{GateSwitch, Path, PathCounts, UdpProxy};
pub use workload::{NodeChoice, Progress, PublisherPlan, SubscriberPlan, Workload};
