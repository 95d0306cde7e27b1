//! Says for each message of a cluster what it is, and who got it. Pure: pages of the shards come in, and lines go out. See `DESIGN.md`.

mod client;
mod decode;
mod line;
mod name;
mod nearest;
mod receivers;
mod source;
mod subscriptions;
#[cfg(test)]
mod tests;
mod trace;
mod wanted;

use std::time::Duration;

pub use self::{
    decode::entry_payload,
    name::Space,
    source::{Answer, Question},
    trace::Trace,
    wanted::Wanted,
};

/// A trace begins this long before its start.
pub const HISTORY: Duration = Duration::from_secs(15);

/// Microseconds since the start of a trace; negative in its history.
type Micros = i64;

const fn micros(time: Duration) -> Micros {
    time.as_micros() as Micros
}
