//! Scripts that publish or use keys, for EVAL. Pure: no sockets, no clock, no runtime.
//!
//! Laravel's broadcaster, Litestar's channels and `ShareDB` use Redis only for pub/sub, but publish to several
//! channels with a Lua script. Such scripts need only a small part of Lua: local variables, `if`, `for`,
//! arithmetic, comparisons, `..` and `#`, KEYS and ARGV, and `redis.call` of PUBLISH and SPUBLISH. The real
//! Lua would be a C library, with unsafe code, its own allocator, and many functions to disable.
//!
//! A script is [compiled](Script::compile) as a whole before it runs, so that one with `redis.call('hget', …)`
//! publishes nothing. A [`Run`] stops at each publish; the caller publishes and returns the number of
//! receivers. Steps and memory of a run are limited, and neither the compiler nor a run recurses deeper than
//! `NESTED_MAX`.

mod compile;
mod machine;
mod number;
mod token;
mod value;

pub use self::{
    compile::{CompileError, SOURCE_BYTES_MAX, Script, digest},
    machine::{Failure, Publish, Run, RunState},
    value::Value,
};

#[cfg(test)]
mod tests;
