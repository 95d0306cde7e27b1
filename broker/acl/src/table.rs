//! Stored users. The format is the same on disk, in Raft's log and snapshots, and in an ACL file.

use std::{collections::BTreeMap, fmt};

use serde::{Deserialize, Serialize};

use super::{
    User, Users,
    rule::{Known, RuleError},
};

/// Limit for users: each node checks all of them when one changes.
const USERS_MAX: usize = 10_000;

/// Limit for the rules of a user, in bytes. Every node gets them, and checks them for every command of the
/// user.
pub const USER_BYTES_MAX: usize = 64 * 1024;

/// Number of remembered change numbers. There are never that many changes in progress, because each lasts a
/// few seconds at most.
const RECENT_MAX: usize = 64;

/// A change of users. Names and rules are bytes, encoded with [`to_text`].
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Change {
    /// ACL SETUSER. Rules contain hashes instead of passwords.
    Set {
        /// The user.
        name: String,
        /// The user's current rules, used if the table does not contain the user: those of the default user.
        base: String,
        /// The rules to apply.
        rules: Vec<String>,
    },
    /// ACL DELUSER.
    Delete {
        /// The users.
        names: Vec<String>,
    },
}

/// Hides hashes of passwords, because log entries appear in logs.
impl fmt::Debug for Change {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Set { name, rules, .. } => {
                write!(formatter, "Set({name:?}, {} rules)", rules.len())
            }
            Self::Delete { names } => write!(formatter, "Delete({names:?})"),
        }
    }
}

/// The result of a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Changed {
    /// The table's revision after the change.
    pub revision: u64,
    /// The number of removed users.
    pub removed: u64,
}

/// Why a change is rejected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ChangeError {
    /// A rule is invalid.
    #[error("Error in ACL SETUSER modifier '{rule}': {error}")]
    Rule {
        /// The rule, encoded with [`to_text`].
        rule: String,
        /// The rule's error.
        error: RuleError,
    },
    /// The limit of users is reached.
    #[error("the limit of {USERS_MAX} users is reached")]
    TooManyUsers,
    /// The rules of a user exceed the limit.
    #[error("the rules of user '{0}' exceed {USER_BYTES_MAX} bytes")]
    TooManyRules(String),
}

/// A stored user.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct StoredUser {
    /// The table's revision at which the user was created.
    created: u64,
    rules: String,
}

/// Users as text. Every node has the same table after the same changes, even if it does not know some
/// commands in the rules.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct UserTable {
    /// The number of changes.
    pub revision: u64,
    users: BTreeMap<String, StoredUser>,
    /// The latest numbered changes with their results.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    recent: Vec<(u64, Changed)>,
    /// The number of the last restore.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    restored: Option<u64>,
}

impl UserTable {
    /// Replaces the users. Users that exist in both tables keep their identity.
    #[must_use]
    pub fn replaced(&self, users: impl IntoIterator<Item = User>) -> Self {
        self.with_rules(users.into_iter().map(|user| (to_text(&user.name), to_text(&user.describe()))))
    }

    /// The same with the [rules](Self::rules) of each user.
    #[must_use]
    pub fn with_rules(&self, rules: impl IntoIterator<Item = (String, String)>) -> Self {
        let revision = self.revision + 1;
        let kept = rules.into_iter().map(|(name, rules)| {
            let created = self.users.get(&name).map_or(revision, |kept| kept.created);
            (name, StoredUser { created, rules })
        });
        Self { revision, users: kept.collect(), recent: self.recent.clone(), restored: self.restored }
    }

    /// The rules of each user, for a backup.
    pub fn rules(&self) -> BTreeMap<String, String> {
        self.users.iter().map(|(name, user)| (name.clone(), user.rules.clone())).collect()
    }

    /// The table after the restore with this number and these [rules](Self::rules); `None` if it has followed that restore already.
    pub fn after_restore(&self, number: u64, rules: &BTreeMap<String, String>) -> Option<Self> {
        (self.restored < Some(number))
            .then(|| Self { restored: Some(number), ..self.with_rules(rules.clone()) })
    }

    /// Applies a change once. A repeated request has the same number and gets the same result.
    pub fn apply_once(&mut self, number: u64, change: &Change) -> Result<Changed, ChangeError> {
        if let Some((_, changed)) = self.recent.iter().find(|(known, _)| *known == number) {
            return Ok(*changed);
        }
        let changed = self.apply(change)?;
        if self.recent.len() >= RECENT_MAX {
            self.recent.remove(0);
        }
        self.recent.push((number, changed));
        Ok(changed)
    }

    /// Applies a change. If a part of it is invalid, nothing changes.
    pub fn apply(&mut self, change: &Change) -> Result<Changed, ChangeError> {
        let mut removed = 0;
        match change {
            Change::Set { name, base, rules } => {
                let kept = self.users.get(name);
                if kept.is_none() && self.users.len() >= USERS_MAX {
                    return Err(ChangeError::TooManyUsers);
                }
                let created = kept.map_or(self.revision + 1, |kept| kept.created);
                let mut user = rebuilt(name, kept.map_or(base, |kept| &kept.rules), created);
                for rule in rules {
                    user.apply(&from_text(rule), Known::Any)
                        .map_err(|error| ChangeError::Rule { rule: rule.clone(), error })?;
                }
                let rules = to_text(&user.describe());
                if rules.len() > USER_BYTES_MAX {
                    return Err(ChangeError::TooManyRules(name.clone()));
                }
                self.users.insert(name.clone(), StoredUser { created, rules });
            }
            Change::Delete { names } => {
                removed = names.iter().filter(|name| self.users.remove(*name).is_some()).count() as u64;
            }
        }
        self.revision += 1;
        Ok(Changed { revision: self.revision, removed })
    }

    /// The users. `default` is used if the table has no default user.
    pub fn users(&self, default: User) -> Users {
        let kept = self.users.iter();
        Users::new(default, kept.map(|(name, kept)| rebuilt(name, &kept.rules, kept.created)))
    }
}

/// Creates a user from stored rules. If this version cannot parse a rule, the user has no rights: the rule
/// may forbid something.
fn rebuilt(name: &str, rules: &str, created: u64) -> User {
    let new = || {
        let mut user = User::new(&from_text(name));
        user.created = created;
        user
    };
    let mut user = new();
    let rules = from_text(rules);
    let words = rules.split(|byte| *byte == b' ').filter(|word| !word.is_empty());
    let is_readable = super::merge_selectors(words)
        .is_ok_and(|rules| rules.iter().all(|rule| user.apply(rule, Known::Any).is_ok()));
    if is_readable { user } else { new() }
}

/// Encodes bytes as text for JSON: each byte becomes the character with its number.
pub fn to_text(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| char::from(*byte)).collect()
}

/// Decodes the result of [`to_text`]. Other characters become question marks.
pub fn from_text(text: &str) -> Vec<u8> {
    text.chars().map(|character| u8::try_from(u32::from(character)).unwrap_or(b'?')).collect()
}
