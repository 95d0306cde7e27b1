//! Parsing that all rules have in common.

use super::PasswordHash;

/// How a rule is checked against the table of commands. Rules that allow unknown commands or categories, or deny those of modules, are stored
/// without effect, so that operators can copy the users of any Redis.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Known {
    /// For rules from operators: a form that no Redis accepts is an error, such as `-select|0` or `-flushal`.
    Table,
    /// For stored rules: such a rule has no effect. A version with another table has accepted it, and all must store the same.
    Any,
}

/// Why a rule is rejected, with Redis's texts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RuleError {
    /// Not a valid rule.
    #[error("Syntax error")]
    Syntax,
    /// Not the name of a command or a category.
    #[error("Unknown command or category name in ACL")]
    UnknownName,
    /// A key pattern after `~*`.
    #[error(
        "Adding a pattern after the * pattern (or the 'allkeys' flag) is not valid and does not have any effect. \
         Try 'resetkeys' to start with an empty list of patterns"
    )]
    KeysAfterAll,
    /// A channel pattern after `&*`.
    #[error(
        "Adding a pattern after the * pattern (or the 'allchannels' flag) is not valid and does not have any effect. \
         Try 'resetchannels' to start with an empty list of channels"
    )]
    ChannelsAfterAll,
    /// The user does not have the password to remove.
    #[error("The password you are trying to remove from the user does not exist")]
    NoSuchPassword,
    /// Not a valid hash.
    #[error(
        "The password hash must be exactly 64 characters and contain only lowercase hexadecimal characters"
    )]
    BadHash,
    /// `+client|id|x`.
    #[error("Allowing first-arg of a subcommand is not supported")]
    FirstArgOfSubcommand,
    /// Valkey's `db=` and `resetdbs`. Ignoring them would give the user more rights.
    #[error(
        "Carillon cannot limit a user to some databases; remove the rule, and limit its keys with ~pattern"
    )]
    Databases,
}

/// C's `isspace` and the zero byte, which names and patterns must not contain.
pub(super) fn has_spaces(bytes: &[u8]) -> bool {
    bytes.iter().any(|byte| matches!(byte, b' ' | b'\t'..=b'\r' | 0))
}

/// Joins the arguments of a selector: `(+ping`, `&a)` becomes `(+ping &a)`. The error is the argument with an
/// opening parenthesis that is never closed.
pub fn merge_selectors<'a>(args: impl IntoIterator<Item = &'a [u8]>) -> Result<Vec<Vec<u8>>, Vec<u8>> {
    let (mut rules, mut open) = (Vec::new(), None::<(&[u8], Vec<u8>)>);
    for arg in args {
        match &mut open {
            Some((_, selector)) => {
                selector.push(b' ');
                selector.extend_from_slice(arg);
                if arg.ends_with(b")") {
                    rules.extend(open.take().map(|(_, selector)| selector));
                }
            }
            None if arg.starts_with(b"(") && !arg.ends_with(b")") => open = Some((arg, arg.to_vec())),
            None => rules.push(arg.to_vec()),
        }
    }
    open.map_or(Ok(rules), |(start, _)| Err(start.to_vec()))
}

/// Replaces a password in a rule by its hash, so that passwords are neither stored nor sent to other nodes.
pub fn without_plain_passwords(rule: Vec<u8>) -> Vec<u8> {
    match rule.split_first() {
        Some((b'>', password)) => format!("#{}", PasswordHash::of(password)).into_bytes(),
        Some((b'<', password)) => format!("!{}", PasswordHash::of(password)).into_bytes(),
        _ => rule,
    }
}

/// Valkey's rule that allows all databases, which every user has here.
pub(super) const ALL_DATABASES: &[u8] = b"alldbs";
