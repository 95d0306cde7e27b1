//! Lua 5.1 for EVAL, with the functions that `docs/REDIS.md` lists. Pure: no sockets, no clock, no runtime.
//!
//! The real Lua is a C library with unsafe code, and its results depend on addresses, the locale and the processor. Here all nodes run a
//! script that uses keys, and must get the same result. Any change of a result, an error text or the cost of a step therefore needs new
//! rules in `carillon-keys`.
//!
//! A script is [compiled](Script::compile) as a whole before it runs, so that one with `redis.call('hget', …)` changes nothing. A [`Run`]
//! stops at each command, and its caller supplies the reply. Steps, memory and recursion are limited.

mod budget;
mod commands;
mod compile;
mod fault;
mod heap;
mod library;
mod machine;
mod number;
mod operators;
mod program;
mod reply;
mod scope;
mod script;
mod state;
mod table;
mod token;
mod value;

pub use self::{
    machine::{Run, RunOptions},
    reply::Reply,
    script::{CompileError, SOURCE_BYTES_MAX, Script, digest},
    state::{Failure, Publish, RunState},
};

pub mod old;

#[cfg(test)]
mod tests;
