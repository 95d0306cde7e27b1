//! Errors during a run.

use crate::value::Value;

/// Why a step has failed.
#[derive(Debug)]
pub(crate) enum Fault {
    /// An error of Lua. It gets the line of the running function in front.
    Here(String),
    /// A value for `pcall`. A text gets the line of the function at this level in front: 1 is the running one, and 0 is none.
    Raised(Value, usize),
    /// The run has exceeded a limit. `pcall` does not catch it.
    Limit(String),
    /// The script computes with a [number of receivers](Value::Receivers). `pcall` does not catch that either.
    UnknownCount,
}

impl Fault {
    /// An operation does not exist for the type of this value.
    pub(crate) fn attempt(operation: &str, value: &Value) -> Self {
        Self::Here(format!("attempt to {operation} a {} value", value.type_name()))
    }
}
