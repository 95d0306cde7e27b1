//! The source of a setting's value.

use std::{fmt, path::Path, sync::Arc};

use super::Row;

/// The source of a value, in ascending order of precedence.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Origin {
    /// The default.
    Default,
    /// Another source, by its name: a variable with the contents of a file, or a setting of Redis. The precedence varies.
    Other(String),
    /// A configuration file.
    File {
        /// Its path, as given.
        path: Arc<Path>,
        /// The line of the key, from 1.
        line: usize,
    },
    /// Its environment variable.
    Variable,
    /// Its flag.
    Flag,
}

impl Origin {
    /// The source with the setting's name there.
    pub fn of(&self, row: &Row) -> impl fmt::Display + use<> {
        match self {
            Self::Default => "default".to_owned(),
            Self::File { path, line } => format!("{}:{line}", path.display()),
            Self::Other(place) => place.clone(),
            Self::Variable => row.variable.to_owned(),
            Self::Flag => format!("--{}", row.name),
        }
    }
}
