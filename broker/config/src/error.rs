//! Errors in a configuration. Each is one line with the setting, its source, its value, and the valid values.

use std::{io, path::PathBuf};

use carillon_proto::secret;
use carillon_system::Contents;

use super::SettingsError;

/// Why a configuration is invalid.
#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    /// The file is unreadable.
    #[error("the configuration file {} cannot be read: {source}", Contents::from(path))]
    Unreadable {
        /// The file's path.
        path: PathBuf,
        /// The system's error.
        source: io::Error,
    },
    /// The file is not valid TOML.
    #[error("{}:{line}: {what}", path.display())]
    Syntax {
        /// The file.
        path: PathBuf,
        /// The line.
        line: usize,
        /// The parser's error.
        what: String,
    },
    /// An unknown key.
    #[error("{}:{line}: there is no setting '{key}'{advice}", path.display())]
    Unknown {
        /// The file.
        path: PathBuf,
        /// The line.
        line: usize,
        /// The key.
        key: String,
        /// A suggestion, or an empty text.
        advice: String,
    },
    /// An invalid value.
    #[error("{place} '{value}' is invalid; use {allowed}")]
    Value {
        /// The setting and its source: `--lease-ms`, `CARILLON_LEASE_MS`, `carillon.toml:3: lease-ms`.
        place: String,
        /// The value.
        value: String,
        /// The valid values.
        allowed: String,
    },
    /// A setting of Redis that a node cannot follow.
    #[error("{place}: {what}")]
    Redis {
        /// The setting and its source, without the value, which may be secret.
        place: String,
        /// The reason, and what to use instead.
        what: String,
    },
    /// Contradictory settings.
    #[error("{error}{}", listed(origins))]
    Together {
        /// The error.
        error: SettingsError,
        /// The sources of the settings, except flags.
        origins: Vec<String>,
    },
}

/// The end of an error about several settings.
fn listed(origins: &[String]) -> String {
    if origins.is_empty() { String::new() } else { format!(" ({})", origins.join(", ")) }
}

/// Limit for the length of a repeated key or value.
const TOLD_CHARS_MAX: usize = 200;

/// Formats an unknown text as part of a line, unless it looks like a secret.
pub(super) fn told_again(text: &str) -> String {
    let text = secret::or_hidden(text);
    let shortened: String = text.chars().take(TOLD_CHARS_MAX).collect();
    let more = if shortened.len() < text.len() { "..." } else { "" };
    format!("{}{more}", shortened.escape_debug())
}
