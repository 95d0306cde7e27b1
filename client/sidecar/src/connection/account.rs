//! Limits a client's link to the Redis to the rights that its user has at the nodes. Pure: no sockets and no clock.
//!
//! Only the Redis sees what a script does, and only it knows the keys of all its commands. The sidecar therefore checks nothing itself. It
//! gives the Redis an account with the user's rules, and logs in there. If the Redis refuses that, the user needs an account of its own.

use std::io;

use carillon_hub::digest;
use carillon_session::{Buffer, encode};

use super::rights::NodeUser;
use crate::redis::{LoginOwner, auth, own_words, rejected_login};

/// How far a link is from the rights of its client.
#[derive(Debug, Default)]
pub(super) enum Account {
    /// The link has the sidecar's login, or none.
    #[default]
    Shared,
    /// The client's own password has opened the Redis's default user.
    OwnDefault,
    /// The next reply is that to ACL SETUSER. A client with `is_own` needs no other account if it fails.
    Creating { is_own: bool },
    /// The next reply is that to the login at the new account.
    Entering,
    /// The Redis creates no account, for this reason.
    Refused(String),
    /// The next reply is that to the login at the user's own account.
    TryingOwn(String),
    /// The link has the account that the sidecar has created.
    Created,
    /// The link has an account of the client's own, or the client may do everything.
    Fitting,
}

impl Account {
    /// The account after a successful login.
    pub(super) fn of(owner: LoginOwner) -> Self {
        match owner {
            LoginOwner::Sidecar => Self::Shared,
            LoginOwner::ClientAsDefault => Self::OwnDefault,
            LoginOwner::ClientByName => Self::Fitting,
        }
    }

    /// Appends the next commands. Returns their number, which is 0 when the link is ready for those of the client.
    pub(super) fn proceed(
        &mut self,
        user: NodeUser<'_>,
        password: Option<&[u8]>,
        has_accounts: bool,
        to_redis: &mut Buffer,
    ) -> io::Result<usize> {
        let is_own = matches!(self, Self::OwnDefault);
        *self = match (&*self, user.rules) {
            (Self::Created | Self::Fitting, _) => return Ok(0),
            (_, Some([])) => Self::Fitting,
            (Self::Shared | Self::OwnDefault, Some(rules)) if has_accounts => {
                create(user.name, rules, to_redis);
                *self = Self::Creating { is_own };
                return Ok(2);
            }
            (Self::OwnDefault, _) => Self::Fitting,
            (Self::Refused(why), _) => {
                to_redis.push(&auth(user.name, password.ok_or_else(|| needs_own(why))?, true).request);
                *self = Self::TryingOwn(why.clone());
                return Ok(1);
            }
            _ if has_accounts => {
                Self::Refused("a node with an older version does not tell its rules".to_owned())
            }
            _ => return Err(needs_own("it has no ACL, so only a user with all rights can use it")),
        };
        self.proceed(user, password, has_accounts, to_redis)
    }

    /// Takes the reply to one of these commands.
    pub(super) fn take(&mut self, reply: &[u8]) -> io::Result<()> {
        let is_error = reply.starts_with(b"-");
        *self = match (std::mem::take(self), is_error) {
            (_, true) if reply.starts_with(b"-BUSY") => return Err(io::Error::other(own_words(reply))),
            (Self::Creating { .. }, false) => Self::Entering,
            (Self::Creating { is_own: true }, true) | (Self::TryingOwn(_), false) => Self::Fitting,
            (Self::Creating { .. }, true) => Self::Refused(format!("ACL SETUSER: {}", own_words(reply))),
            (Self::Entering, false) => Self::Created,
            // Another sidecar has replaced the password between the two commands.
            (Self::Entering, true) => return Err(io::Error::other(rejected_login(reply))),
            (Self::TryingOwn(why), true) => {
                return Err(needs_own(&format!("{why}; AUTH: {}", own_words(reply))));
            }
            // The login that has followed a refused ACL SETUSER.
            (account, _) => account,
        };
        Ok(())
    }
}

/// The name depends on the rules, so no other cluster and no later change gives an open link more rights. The password serves only once.
fn create(user: &[u8], rules: &[u8], to_redis: &mut Buffer) {
    let name = [b"carillon:", user, format!(":{:016x}", digest(rules)).as_bytes()].concat();
    let password = format!(">{:032x}", rand::random::<u128>());
    let start = [&b"ACL"[..], b"SETUSER", &name, b"reset", b"on", password.as_bytes()];
    to_redis.push(&encode(&start.into_iter().chain(rules.split(|byte| *byte == b' ')).collect::<Vec<_>>()));
    to_redis.push(&auth(&name, &password.as_bytes()[1..], true).request);
}

fn needs_own(why: &str) -> io::Error {
    io::Error::new(io::ErrorKind::PermissionDenied, format!("cannot apply the user's limits ({why})"))
}
