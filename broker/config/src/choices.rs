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
    /// A change that would add to them gets an error.
    Refuse,
    /// As `Evict`, but only strings with a deadline are removed.
    EvictExpiring,
}

impl Typed for StringsWhenFull {
    fn from_value(value: Value) -> Option<Self> {
        match String::from_value(value)?.as_str() {
            "evict" => Some(Self::Evict),
            "evict-expiring" => Some(Self::EvictExpiring),
            "refuse" => Some(Self::Refuse),
            _ => None,
        }
    }

    fn to_value(&self) -> Value {
        let word = match self {
            Self::Evict => "evict",
            Self::EvictExpiring => "evict-expiring",
            Self::Refuse => "refuse",
        };
        Value::Text(word.to_owned())
    }
}

impl StringsWhenFull {
    /// The value of Redis's `maxmemory-policy` with the same effect.
    pub fn policy(self) -> &'static str {
        match self {
            Self::Evict => "allkeys-lrm",
            Self::EvictExpiring => "volatile-lrm",
            Self::Refuse => "noeviction",
        }
    }

    /// The choice that evicts the same kind of strings as this `maxmemory-policy`, perhaps in another order.
    pub fn of_policy(policy: &str) -> Option<Self> {
        match policy.split_once('-') {
            None if policy == "noeviction" => Some(Self::Refuse),
            Some(("allkeys", "lrm" | "lru" | "lfu" | "random")) => Some(Self::Evict),
            Some(("volatile", "lrm" | "lru" | "lfu" | "random" | "ttl")) => Some(Self::EvictExpiring),
            _ => None,
        }
    }
}

impl std::fmt::Display for StringsWhenFull {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str(&String::from_value(self.to_value()).unwrap_or_default())
    }
}
