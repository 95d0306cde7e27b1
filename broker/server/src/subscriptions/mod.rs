//! The subscriptions of all shards and of other nodes.

pub(crate) mod census;
pub(crate) mod change;
mod counts;
pub(crate) mod directory;
pub(crate) mod lists;
pub(crate) mod roster;
pub(crate) mod rounds;
