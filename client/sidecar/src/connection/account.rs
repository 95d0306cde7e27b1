//! Limits a client's link to the Redis to the rights that its user has at the nodes.
//!
//! Only the Redis sees what a script does, and only it knows the keys of all its commands. The sidecar therefore checks nothing itself. It
//! gives the Redis an account with the user's rules, and logs in there. If that is not possible, the user needs an account of its own.

use std::io;

use carillon_hub::digest;
use carillon_session::{Buffer, encode, shown};

use super::rights::NodeUser;
use crate::redis::{LoginOwner, Redis, auth, own_words};

/// How far a link is from the rights of its client. The stages follow each other in this order, and most can lead to `Refused`.
#[derive(Debug, Default)]
pub(super) struct Account {
    stage: Stage,
    /// The login that has succeeded on the link.
    owner: Option<LoginOwner>,
}

#[derive(Debug, Default)]
enum Stage {
    /// The link may have more rights than the client.
    #[default]
    Shared,
    /// The next reply has the rights of the link's login.
    Asking,
    /// That login may do everything, so a new account cannot get around its limits.
    Unlimited,
    /// The next replies are those to ACL SETUSER, to the login at that account, and to a PING.
    Creating,
    Entering,
    Pinging,
    /// The link has the account that the sidecar has created.
    Created,
    /// ACL SETUSER has failed, for this reason. The reply to the PING is still to come.
    Failing(String),
    /// The sidecar creates no account, for this reason.
    Refused(String),
    /// The next reply is that to the login at the user's own account.
    TryingOwn(String),
    /// The link has an account of the client's own, or the client may do everything.
    Fitting,
}

impl Account {
    /// The account after a successful login.
    pub(super) fn of(owner: LoginOwner) -> Self {
        let stage = if owner == LoginOwner::ClientByName { Stage::Fitting } else { Stage::Shared };
        Self { stage, owner: Some(owner) }
    }

    /// Whether the link has a created account at a Redis without a password. No client's login leaves that one.
    pub(super) fn needs_logout(&self) -> bool {
        matches!(self.stage, Stage::Created) && self.owner.is_none()
    }

    /// Returns whether the link is ready for the client's commands. Otherwise it appends commands, whose replies go to [`take`](Self::take).
    pub(super) fn proceed(
        &mut self,
        user: NodeUser<'_>,
        password: Option<&[u8]>,
        redis: &Redis,
        to_redis: &mut Buffer,
    ) -> io::Result<bool> {
        // Such a client has the password of the Redis.
        let is_own = self.owner == Some(LoginOwner::ClientAsDefault);
        self.stage = match (&self.stage, user.rules) {
            (Stage::Created | Stage::Fitting, _) | (_, Some([])) => return Ok(true),
            (Stage::Shared, Some(_)) if redis.has_accounts() => {
                let login = redis.own_user().filter(|_| self.owner == Some(LoginOwner::Sidecar));
                to_redis.push(&encode(&["ACL", "GETUSER", login.as_deref().unwrap_or("default")]));
                Stage::Asking
            }
            (Stage::Unlimited, Some(rules)) => {
                create(user.name, rules, to_redis);
                Stage::Creating
            }
            _ if is_own => return Ok(true),
            _ if !redis.has_accounts() => {
                return Err(needs_own("it has no ACL, so only a user with all rights can use it"));
            }
            (stage, _) => {
                let why = if let Stage::Refused(why) = stage {
                    why
                } else {
                    "a node with an older version does not tell them"
                };
                to_redis.push(&auth(user.name, password.ok_or_else(|| needs_own(why))?, true).request);
                Stage::TryingOwn(why.to_owned())
            }
        };
        Ok(false)
    }

    /// Takes a reply. Returns whether another one follows.
    pub(super) fn take(&mut self, reply: &[u8]) -> io::Result<bool> {
        let is_error = reply.starts_with(b"-");
        self.stage = match std::mem::take(&mut self.stage) {
            _ if reply.starts_with(b"-BUSY") => return Err(io::Error::other(own_words(reply))),
            Stage::Asking if is_error => Stage::Refused(format!("ACL GETUSER: {}", own_words(reply))),
            Stage::Asking if is_unlimited(reply) => Stage::Unlimited,
            Stage::Asking => Stage::Refused("the sidecar's login has limits there, too".to_owned()),
            // This error names the rule, and no other argument.
            Stage::Creating if reply.starts_with(b"-ERR Error in ACL SETUSER") => {
                Stage::Failing(shown(reply))
            }
            Stage::Creating if is_error => Stage::Failing(format!("ACL SETUSER: {}", own_words(reply))),
            Stage::Creating => Stage::Entering,
            Stage::Entering if reply.starts_with(b"+OK") => Stage::Pinging,
            Stage::Entering => {
                return Err(io::Error::other("another sidecar has replaced the password of an account"));
            }
            Stage::Pinging => Stage::Created,
            Stage::Failing(why) if reply.starts_with(b"-WRONGPASS") => Stage::Failing(why),
            Stage::Failing(why) => Stage::Refused(why),
            Stage::TryingOwn(why) if is_error => {
                return Err(needs_own(&format!("{why}; AUTH: {}", own_words(reply))));
            }
            Stage::TryingOwn(_) => Stage::Fitting,
            Stage::Shared | Stage::Unlimited | Stage::Created | Stage::Refused(_) | Stage::Fitting => {
                return Err(io::Error::other("it has sent a reply without a command"));
            }
        };
        Ok(matches!(self.stage, Stage::Entering | Stage::Pinging | Stage::Failing(_)))
    }
}

/// Whether a reply to ACL GETUSER shows all commands, keys, channels and databases. Redis 6.2 has flags for them.
fn is_unlimited(user: &[u8]) -> bool {
    let text = String::from_utf8_lossy(user);
    let values: Vec<_> = text.lines().take_while(|value| *value != "selectors").collect();
    let all = [["+@all", "allcommands"], ["~*", "allkeys"], ["&*", "allchannels"]];
    all.iter().all(|forms| forms.iter().any(|form| values.contains(form)))
        && !values.iter().any(|value| value.starts_with("db="))
}

/// The name depends on the rules, so no other cluster and no later change gives an open link more rights.
///
/// The password serves only once, so the login must follow in the same write. Redis 8 does not answer a failed login that follows
/// another command. The reply to the PING shows that no further reply will come.
fn create(user: &[u8], rules: &[u8], to_redis: &mut Buffer) {
    let name = [b"carillon:", user, format!(":{:016x}", digest(rules)).as_bytes()].concat();
    let password = format!(">{:032x}", rand::random::<u128>());
    let start = [&b"ACL"[..], b"SETUSER", &name, b"reset", b"on", password.as_bytes()];
    to_redis.push(&encode(&start.into_iter().chain(rules.split(|byte| *byte == b' ')).collect::<Vec<_>>()));
    to_redis.push(&auth(&name, &password.as_bytes()[1..], true).request);
    to_redis.push(&encode(&["PING"]));
}

fn needs_own(why: &str) -> io::Error {
    io::Error::new(io::ErrorKind::PermissionDenied, format!("cannot apply the user's limits ({why})"))
}
