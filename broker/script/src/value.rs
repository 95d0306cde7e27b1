//! The values of a script's variables.

use std::hash::{Hash, Hasher};

use bytes::Bytes;

use crate::{fault::Fault, library::Native};

/// A value of Lua. Tables, functions and cells are positions in the run's [`Heap`](crate::heap::Heap).
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) enum Value {
    #[default]
    Nil,
    Bool(bool),
    Number(f64),
    /// The number of receivers of the message with this number. A script can only pass it on, because it is not known yet.
    Receivers(u64),
    Text(Bytes),
    Table(usize),
    Closure(usize),
    Native(&'static Native),
    /// Replaces a local variable that an inner function uses. A script never sees it.
    Cell(usize),
}

impl Value {
    /// The name of its type in Lua.
    pub(crate) fn type_name(&self) -> &'static str {
        match self {
            Self::Nil | Self::Cell(_) => "nil",
            Self::Bool(_) => "boolean",
            Self::Number(_) | Self::Receivers(_) => "number",
            Self::Text(_) => "string",
            Self::Table(_) => "table",
            Self::Closure(_) | Self::Native(_) => "function",
        }
    }

    pub(crate) fn is_nil(&self) -> bool {
        matches!(self, Self::Nil)
    }

    /// All values except nil and false are true.
    pub(crate) fn is_true(&self) -> bool {
        !matches!(self, Self::Nil | Self::Bool(false))
    }

    /// Fails if an operation needs the value of a number that is not known yet.
    pub(crate) fn check_known(&self) -> Result<(), Fault> {
        if matches!(self, Self::Receivers(_)) { Err(Fault::UnknownCount) } else { Ok(()) }
    }

    /// The length of a string, and otherwise 0.
    pub(crate) fn text_bytes(&self) -> usize {
        if let Self::Text(text) = self { text.len() } else { 0 }
    }
}

/// For the keys of a table, which are never NaN.
impl Eq for Value {}

impl Hash for Value {
    fn hash<H: Hasher>(&self, state: &mut H) {
        match self {
            // The addition turns -0 into 0.
            Self::Number(number) => (number + 0.0).to_bits().hash(state),
            Self::Text(text) => text.hash(state),
            Self::Table(at) | Self::Closure(at) | Self::Cell(at) => at.hash(state),
            Self::Native(native) => native.name.hash(state),
            Self::Nil | Self::Bool(_) | Self::Receivers(_) => {}
        }
    }
}

impl From<usize> for Value {
    fn from(number: usize) -> Self {
        Self::Number(number as f64)
    }
}

impl From<&'static str> for Value {
    fn from(text: &'static str) -> Self {
        Self::Text(text.into())
    }
}

impl From<Vec<u8>> for Value {
    fn from(text: Vec<u8>) -> Self {
        Self::Text(text.into())
    }
}

/// The part before the first zero byte. Lua and Redis pass some strings to functions of C, which end there.
pub(crate) fn before_zero(text: &[u8]) -> &[u8] {
    &text[..memchr::memchr(0, text).unwrap_or(text.len())]
}
