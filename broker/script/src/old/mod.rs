//! The interpreter of version 0.1.0, for entries of the log with the first or second rules.
//!
//! Do not repair it. Those entries must lead to the same keys as ever, and the keys depend on its faults, its error texts and its count of
//! steps. For that reason it shares no part of the language with the present interpreter.

mod compile;
mod machine;
mod number;
mod token;
mod value;

pub use self::{
    compile::OldScript,
    machine::{OldRun, OldRunState},
    value::OldValue,
};
