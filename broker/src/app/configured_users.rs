//! The users whose passwords come from the settings.

use std::io;

use carillon_acl::{APP, DEFAULT, Known, User, UserTable, Users};
use carillon_config::Settings;
use carillon_proto::{session::APP_RULES, text};
use carillon_system::Contents;

use super::users::AccessError;

/// The users of the settings. A stored user with the same name replaces each.
#[derive(Clone, Debug)]
pub(super) struct ConfiguredUsers {
    pub(super) default: User,
    pub(super) app: Option<User>,
}

impl ConfiguredUsers {
    /// Reads the password files.
    pub(super) fn read(settings: &Settings) -> Result<Self, AccessError> {
        Ok(Self { default: default_user(settings)?, app: app_user(settings)? })
    }

    /// These users together with the stored ones.
    pub(super) fn with(&self, stored: &UserTable) -> Users {
        self.app.iter().cloned().fold(stored.users(self.default.clone()), Users::with)
    }

    /// The rules of each user, to notice a change.
    pub(super) fn describe(&self) -> (Vec<u8>, Option<Vec<u8>>) {
        (self.default.describe(), self.app.as_ref().map(User::describe))
    }
}

/// With the passwords of the settings, or without one.
fn default_user(settings: &Settings) -> Result<User, AccessError> {
    let default = User::unrestricted(DEFAULT);
    let Some(file) = &settings.password_file else { return Ok(default) };
    let current = required_passwords("--password-file", file)?;
    let previous = previous_passwords("--previous-password-file", settings.previous_password_file.as_ref())?;
    Ok(with_passwords(default, &[current, previous].concat()))
}

/// The file may be missing, because the chart names it also for a Secret of yours that has no such key.
fn app_user(settings: &Settings) -> Result<Option<User>, AccessError> {
    let Some(file) = &settings.app_password_file else { return Ok(None) };
    let Some(current) = unless_missing(required_passwords("--app-password-file", file))? else {
        return Ok(None);
    };
    let previous =
        previous_passwords("--previous-app-password-file", settings.previous_app_password_file.as_ref())?;
    let mut app = User::new(APP);
    for rule in APP_RULES.split(' ').chain(["on"]) {
        app.apply(rule.as_bytes(), Known::Table).expect("the rules are constant and valid");
    }
    Ok(Some(with_passwords(app, &[current, previous].concat())))
}

fn with_passwords(mut user: User, passwords: &[Vec<u8>]) -> User {
    for password in passwords {
        let added = user.apply(&[b">", password.as_slice()].concat(), Known::Table);
        debug_assert_eq!(added, Ok(()), "every password is one");
    }
    user
}

fn required_passwords(setting: &'static str, file: &Contents) -> Result<Vec<Vec<u8>>, AccessError> {
    let found = passwords(setting, file)?;
    if found.is_empty() { Err(AccessError::NoPassword(setting, file.clone())) } else { Ok(found) }
}

/// The file exists only during a change of the password.
fn previous_passwords(setting: &'static str, file: Option<&Contents>) -> Result<Vec<Vec<u8>>, AccessError> {
    let Some(file) = file else { return Ok(Vec::new()) };
    Ok(unless_missing(passwords(setting, file))?.unwrap_or_default())
}

fn unless_missing<T>(read: Result<T, AccessError>) -> Result<Option<T>, AccessError> {
    match read {
        Err(AccessError::Unreadable { source, .. }) if source.kind() == io::ErrorKind::NotFound => Ok(None),
        read => read.map(Some),
    }
}

/// The first line of a file's text, if there is one. An application that reads the same file may send that line with its byte-order mark
/// or its spaces, so that form is valid, too.
fn passwords(setting: &'static str, file: &Contents) -> Result<Vec<Vec<u8>>, AccessError> {
    let saved =
        file.read().map_err(|source| AccessError::Unreadable { setting, file: file.clone(), source })?;
    let clean = |bytes| first_line(text::decode(bytes).trim_ascii()).trim_ascii().to_vec();
    let (password, as_saved) = (clean(&saved), first_line(&saved));
    warn_of_encoding(setting, file, &password);
    Ok(match password {
        password if password.is_empty() => Vec::new(),
        password if file.path().is_none() && saved.trim_ascii().contains(&b'\n') => {
            tracing::warn!(
                "{setting} {file} has several lines; clients can log in with all of them, or with only the first"
            );
            vec![password, saved.trim_ascii().to_vec()]
        }
        password if password != as_saved && password == clean(as_saved) => vec![password, as_saved.to_vec()],
        password => vec![password],
    })
}

fn first_line(text: &[u8]) -> &[u8] {
    let line = text.split(|byte| *byte == b'\n').next().unwrap_or_default();
    line.strip_suffix(b"\r").unwrap_or(line)
}

/// Passwords and names can be any bytes, but most clients send UTF-8.
pub(super) fn warn_of_encoding(setting: &str, file: &Contents, text: &[u8]) {
    if str::from_utf8(text).is_err() {
        tracing::warn!(
            "{setting} {file} is not UTF-8, perhaps Windows-1252: \
             clients must send the same bytes; save it as UTF-8"
        );
    }
}
