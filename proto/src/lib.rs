//! Internal to Carillon. Programs use `carillon-client`, which exports the public types of this crate.
//!
//! Contains the protocols: the Redis serialization protocol (RESP) and the table of commands for clients, the
//! messages between nodes, a pipe that replaces the socket inside a process, and the limits of all of them.
//!
//! Everything here is pure: no sockets, no clock, no runtime. Tests can therefore fuzz the code, compare it
//! with a real Redis byte by byte, and run it in a simulation.

pub mod bridge;
pub mod certificate;
pub mod cluster_id;
pub mod command;
pub mod gap;
pub mod incident;
mod labelled;
pub mod limits;
pub mod link;
pub mod message;
pub mod notice;
pub mod oversized;
pub mod peer;
pub mod pipe;
pub mod position;
pub mod resp;
pub mod secret;
pub mod session;
pub mod text;
pub mod trail;
