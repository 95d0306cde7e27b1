//! A setting as a source gives it, before its value is checked.

use super::{ConfigError, Given, Origin, Row};

/// A setting from a source.
#[derive(Clone)]
pub(super) struct Entry {
    pub(super) row: &'static Row,
    pub(super) given: Given,
    pub(super) origin: Origin,
}

/// Where a setting is, with its name.
pub(super) fn place(row: &Row, origin: &Origin) -> String {
    match origin {
        Origin::File { .. } => format!("{}: {}", origin.of(row), row.name),
        _ => origin.of(row).to_string(),
    }
}

/// The error for an invalid value.
pub(super) fn wrong_value(row: &Row, origin: &Origin, given: &Given) -> ConfigError {
    let text = given.text();
    ConfigError::Value { place: place(row, origin), value: row.told_again(&text), allowed: row.advice(&text) }
}
