//! Settings with a fixed set of values.

use super::{Value, typed::Typed};

/// Format of the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum LogFormat {
    /// Readable lines.
    Text,
    /// One JSON object for each line.
    Json,
}

impl Typed for LogFormat {
    fn from_value(value: Value) -> Option<Self> {
        match String::from_value(value)?.as_str() {
            "text" => Some(Self::Text),
            "json" => Some(Self::Json),
            _ => None,
        }
    }

    fn to_value(&self) -> Value {
        let word = match self {
            Self::Text => "text",
            Self::Json => "json",
        };
        Value::Text(word.to_owned())
    }
}

/// Whether clients need a certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum TlsClientAuth {
    /// Clients need none.
    No,
    /// A certificate is checked if present.
    Optional,
    /// Clients need one.
    Required,
}

impl Typed for TlsClientAuth {
    fn from_value(value: Value) -> Option<Self> {
        match String::from_value(value)?.as_str() {
            "no" => Some(Self::No),
            "optional" => Some(Self::Optional),
            "required" => Some(Self::Required),
            _ => None,
        }
    }

    fn to_value(&self) -> Value {
        let word = match self {
            Self::No => "no",
            Self::Optional => "optional",
            Self::Required => "required",
        };
        Value::Text(word.to_owned())
    }
}

/// What happens when the strings exceed their limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum StringsWhenFull {
    /// Those that did not change for the longest time are removed.
    Evict,
    /// Commands that can add to them get an error.
    Refuse,
}

impl Typed for StringsWhenFull {
    fn from_value(value: Value) -> Option<Self> {
        match String::from_value(value)?.as_str() {
            "evict" => Some(Self::Evict),
            "refuse" => Some(Self::Refuse),
            _ => None,
        }
    }

    fn to_value(&self) -> Value {
        Value::Text(if *self == Self::Evict { "evict" } else { "refuse" }.to_owned())
    }
}
