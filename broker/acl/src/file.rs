//! Redis's ACL file: one user for each line, in the format of ACL LIST.

use std::collections::BTreeSet;

use carillon_proto::text::invisible;

use super::{
    User, merge_selectors,
    rule::{Known, RuleError},
    user::is_valid_name,
};

/// An error in a file.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("line {line}: {what}")]
pub struct FileError {
    /// The line, from 1.
    pub line: usize,
    /// The error.
    pub what: LineError,
}

/// An error in a line.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LineError {
    /// The line does not start with a user.
    #[error("a line must start with 'user' and a name")]
    NoUser,
    /// An invalid name.
    #[error("user names can't contain spaces or null characters")]
    Name,
    /// The user appears twice.
    #[error("Duplicate user found. A user can only be defined once in config files")]
    Duplicate,
    /// A selector without a closing parenthesis.
    #[error("Unmatched parenthesis in selector definition.")]
    Parenthesis,
    /// An invalid line has a character that joins its words, of which one may be a password.
    #[error("{0}")]
    Invisible(String),
    /// An invalid rule.
    #[error("rule {number}, '{rule}': {error}")]
    Rule {
        /// Its place after the user's name, from 1.
        number: usize,
        /// The rule.
        rule: String,
        /// Its error.
        error: RuleError,
    },
}

/// Parses the users of a file. Ignores empty lines and those that start with `#`.
pub fn parse_file(text: &[u8]) -> Result<Vec<User>, FileError> {
    let (mut users, mut names) = (Vec::new(), BTreeSet::new());
    for (at, saved) in text.split(|byte| *byte == b'\n').enumerate() {
        let line = saved.trim_ascii();
        if line.is_empty() || line.starts_with(b"#") {
            continue;
        }
        let user = parse_line(line)
            .map_err(|what| invisible(&String::from_utf8_lossy(saved)).map_or(what, LineError::Invisible))
            .and_then(|user| names.insert(user.name.clone()).then_some(user).ok_or(LineError::Duplicate))
            .map_err(|what| FileError { line: at + 1, what })?;
        users.push(user);
    }
    Ok(users)
}

fn parse_line(line: &[u8]) -> Result<User, LineError> {
    let mut words = line.split(u8::is_ascii_whitespace).filter(|word| !word.is_empty());
    let (Some(b"user"), Some(name)) = (words.next(), words.next()) else { return Err(LineError::NoUser) };
    if !is_valid_name(name) {
        return Err(LineError::Name);
    }
    let mut user = User::new(name);
    for (number, rule) in (1..).zip(merge_selectors(words).map_err(|_| LineError::Parenthesis)?) {
        user.apply(&rule, Known::Table)
            // The error must not contain a possible password.
            .map_err(|error| LineError::Rule { number, rule: shown(&rule), error })?;
    }
    Ok(user)
}

/// The rule without passwords, for an error.
fn shown(rule: &[u8]) -> String {
    match rule {
        [sign @ (b'>' | b'<' | b'#' | b'!'), ..] => format!("{}(redacted)", char::from(*sign)),
        [b'+' | b'-' | b'~' | b'%' | b'&', ..] => String::from_utf8_lossy(rule).into_owned(),
        // A password without its `>`, perhaps within a selector.
        _ => "(redacted)".to_owned(),
    }
}

/// Writes a file with these users.
pub fn write_file<'a>(users: impl IntoIterator<Item = &'a User>) -> Vec<u8> {
    let lines = users.into_iter().map(|user| [b"user ", &*user.name, b" ", &user.describe(), b"\n"].concat());
    lines.flatten().collect()
}
