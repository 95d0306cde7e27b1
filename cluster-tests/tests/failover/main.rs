//! The client crate while servers crash, pause, forget messages and refuse connections: nothing is lost,
//! duplicated or reordered as long as the nodes still keep the messages; after that, a gap covers every loss.

#![allow(clippy::missing_panics_doc, reason = "a failed expectation is a failed test")]

mod carillon;
mod gaps;
mod redis;
mod refusals;
mod rejected_subscriptions;
mod resume_cases;
mod rooms;
mod sessions;
mod wire;
