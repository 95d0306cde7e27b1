//! Moves a client between the nodes of a cluster, so that each command runs once and each message arrives once.
//!
//! Commands go into a [`Session`], and the replies and messages of a Redis that never fails come out. A [`Failover`] chooses the node. Both
//! are pure: the sidecar, the Rust client and the simulation each provide a [`NodeNetwork`] and the time. `DESIGN.md` explains a move.
//!
//! This crate has no stable interface.

mod arrivals;
mod buffer;
#[cfg(test)]
mod cases;
mod command;
mod dialogue;
mod failover;
mod gaps;
mod generation;
mod home;
mod identity;
mod intake;
mod network;
mod numbered;
mod position;
mod publications;
mod queue;
mod reading;
mod reason;
mod restore;
mod scripts;
mod session;
mod stay;
mod subscriptions;
mod transaction;
mod turn;

pub use crate::{
    buffer::{Buffer, shown},
    command::{Command, Kind, Replies, encode},
    dialogue::Dialogue,
    failover::Failover,
    home::{Homing, Placement, Search, Serial, Sight, Signs},
    identity::{Identity, Setup},
    intake::Intake,
    network::{Greeted, NodeLink, NodeNetwork, Notice, Pulse},
    position::Seen,
    publications::Publications,
    reason::{CloseReason, MoveCause},
    session::{Numbers, Session},
    stay::SILENCE,
    subscriptions::{NAMES_MAX, Name, SubscriptionKind, Subscriptions},
    turn::{Event, Turn},
};
