//! All users of a node.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use super::{APP, Selector, User};

/// The initial user of a connection.
pub const DEFAULT: &[u8] = b"default";

/// Users by name. There is always a default user.
#[derive(Clone, Debug)]
pub struct Users {
    by_name: BTreeMap<Box<[u8]>, Arc<User>>,
    default: Arc<User>,
}

impl Users {
    /// These users, with `default` if they include no default user.
    pub fn new(mut default: User, users: impl IntoIterator<Item = User>) -> Self {
        default.name = DEFAULT.into();
        let mut by_name: BTreeMap<Box<[u8]>, Arc<User>> =
            users.into_iter().map(|user| (user.name.clone(), Arc::new(user))).collect();
        let default = Arc::clone(by_name.entry(DEFAULT.into()).or_insert_with(|| Arc::new(default)));
        Self { by_name, default }
    }

    /// Adds a user, unless there is one with its name.
    #[must_use]
    pub fn with(mut self, user: User) -> Self {
        self.by_name.entry(user.name.clone()).or_insert_with(|| Arc::new(user));
        self
    }

    /// Only a default user with all rights.
    pub fn open() -> Self {
        Self::new(User::unrestricted(DEFAULT), [])
    }

    /// The user with this name.
    pub fn get(&self, name: &[u8]) -> Option<&Arc<User>> {
        self.by_name.get(name)
    }

    /// The default user.
    pub fn default_user(&self) -> &Arc<User> {
        &self.default
    }

    /// All users, sorted by name.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = &Arc<User>> {
        self.by_name.values()
    }

    /// The rules about unknown commands and categories. They may be misspelled.
    pub fn unknown_rules(&self) -> BTreeSet<&[u8]> {
        self.iter().flat_map(|user| &user.selectors).flat_map(Selector::unknown_rules).collect()
    }

    /// The user with this name, if the password is correct.
    ///
    /// Libraries that have only a password send it for the default user. If it is that of the user for applications, they get that user.
    pub fn authenticate(&self, name: &[u8], password: &[u8]) -> Option<&Arc<User>> {
        let named = self.get(name).filter(|user| user.accepts(password));
        if name != DEFAULT || named.is_some_and(|default| !default.is_nopass()) {
            return named;
        }
        self.get(APP).filter(|app| !app.is_nopass() && app.accepts(password)).or(named)
    }
}
