//! Logs in at a server as a client would, and learns what kind of Redis it is.

use std::io;

use carillon_client::{
    ConnectError, Endpoint, Network,
    relay::{BRIDGE_CHANNEL, Link},
};
use carillon_proto::resp::Fields;
use carillon_session::{Setup, encode, shown};

use crate::{
    attempt::{CONNECT_TIME_MAX, Failure, ask, open, rejects_connection, within},
    connection::{UNKNOWN_CARILLON, encoded},
};

const IS_SENTINEL: &str = "is a Sentinel; use redis+sentinel://:PASSWORD@HOST:PORT,HOST:PORT/NAME, \
    and let the application connect to the sidecar as to a single Redis";

pub(crate) const IS_CLUSTER: &str = "is a Redis Cluster, whose clients connect to its nodes and would bypass Carillon; \
    omit --keys-at, keep the Cluster's address for keys, and give the adapter the sidecar as a second address";

/// The fields of INFO by which libraries choose their commands. They stay true while the Redis is silent.
const LASTING_FIELDS: [&str; 11] = [
    "redis_version",
    "valkey_version",
    "server_name",
    "redis_mode",
    "server_mode",
    "os",
    "arch_bits",
    "maxmemory",
    "maxmemory_policy",
    "role",
    "cluster_enabled",
];

/// What kind of Redis a server is.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent")]
pub(super) struct Traits {
    /// The server asks for a password, and the check had none that works.
    pub(super) needs_login: bool,
    /// The lasting lines of INFO.
    pub(super) info: Option<String>,
    rejects_info: bool,
    /// The server's error for HELLO 3.
    pub(super) hello_error: Option<Vec<u8>>,
    pub(super) has_pubsub: bool,
    /// It knows the command ACL.
    pub(super) has_accounts: bool,
    pub(super) is_replica: bool,
}

impl Traits {
    fn says(&self, line_end: &str) -> bool {
        self.info.iter().flat_map(|info| info.lines()).any(|line| line.ends_with(line_end))
    }
}

pub(super) struct Check<'a> {
    pub(super) network: &'a Network,
    pub(super) endpoint: &'a Endpoint,
    pub(super) login: Option<Setup>,
    pub(super) database: Option<&'a str>,
    /// Sentinels have named the server, and may be wrong. Other servers can be proxies that lack ROLE.
    pub(super) needs_role: bool,
}

impl Check<'_> {
    /// With the traits of the last check, it sends no command that the server is known to lack.
    pub(super) async fn run(&self, known: Option<&Traits>) -> Result<Traits, Failure> {
        let (mut link, pong) = self.connect().await?;
        let needs_login = pong.starts_with(b"-NOAUTH");
        let known = known.filter(|known| known.needs_login == needs_login);
        let mut traits = known.cloned().unwrap_or(Traits { needs_login, ..Traits::default() });
        if known.is_none() {
            // Servers reject unknown commands and wrong arguments before they ask for a password.
            let carillon = Failure::Carillon(self.endpoint.to_string());
            for (command, failure) in [("CARILLON", carillon), ("SENTINEL", self.refusal(IS_SENTINEL))] {
                let reply = self.try_command(&mut link, &[command]).await?.unwrap_or_default();
                if reply.starts_with(b"-ERR wrong number") || reply == UNKNOWN_CARILLON {
                    return Err(failure);
                }
            }
        }
        if !traits.rejects_info {
            let reply = self.try_command(&mut link, &["INFO"]).await?.unwrap_or_default();
            traits.info = Fields(&reply).bulk().map(lasting_lines);
            traits.rejects_info = traits.info.is_none() && !reply.starts_with(b"-BUSY");
        }
        if traits.says("_mode:cluster") {
            return Err(self.refusal(IS_CLUSTER));
        }
        let is_replica = if self.needs_role { self.is_replica(&mut link).await? } else { None };
        traits.is_replica = is_replica.unwrap_or_else(|| traits.says("role:slave"));
        if let Some(database) = self.database {
            let reply = self.try_command(&mut link, &["SELECT", database]).await?;
            // The rights of one client say nothing about those of the others.
            let is_own_login = self.login.as_ref().is_some_and(|login| login.is_required);
            if reply
                .as_ref()
                .is_none_or(|reply| is_lacking(reply) || is_own_login && reply.starts_with(b"-NOPERM"))
            {
                return Err(self.refusal(&format!(
                    "rejects the database {database}: {}",
                    shown(&reply.unwrap_or_default())
                )));
            }
        }
        if known.is_none() {
            let acl = self.try_command(&mut link, &["ACL"]).await?;
            traits.has_accounts =
                acl.is_some_and(|reply| !is_lacking(&reply) || reply.starts_with(b"-ERR wrong number"));
            traits.hello_error = self.hello_error(&mut link).await?;
            // The Redis may have room for only one more connection.
            link.close().await;
            link = self.connect().await?.0;
            traits.has_pubsub = self.has_pubsub(&mut link).await?;
        }
        link.close().await;
        Ok(traits)
    }

    /// Asks with ROLE, as the specification for Sentinel's clients says. `None` if the server does not tell.
    async fn is_replica(&self, link: &mut Link) -> Result<Option<bool>, Failure> {
        let reply = self.try_command(link, &["ROLE"]).await?.unwrap_or_default();
        let mut fields = Fields(&reply);
        if let Some(role) = fields.aggregate().and(fields.bulk()) {
            return Ok(Some(role != b"master"));
        }
        // `-@dangerous` takes ROLE and INFO, but every user may send HELLO.
        let reply = self.try_command(link, &["HELLO", "2"]).await?.unwrap_or_default();
        let reply = String::from_utf8_lossy(&reply);
        Ok(reply.split_once("\nrole\r\n").map(|(_, role)| !role.starts_with("$6\r\nmaster\r")))
    }

    async fn hello_error(&self, link: &mut Link) -> Result<Option<Vec<u8>>, Failure> {
        match self.try_command(link, &["HELLO", "3"]).await? {
            None => Ok(Some(b"-ERR unknown command 'HELLO'\r\n".to_vec())),
            // The user may lack the right to INFO.
            Some(reply) if String::from_utf8_lossy(&reply).contains("\nmode\r\n$7\r\ncluster\r") => {
                Err(self.refusal(IS_CLUSTER))
            }
            reply => Ok(reply.filter(|reply| is_lacking(reply))),
        }
    }

    /// Tries the first commands of a tap, which needs RESP2.
    async fn has_pubsub(&self, link: &mut Link) -> Result<bool, Failure> {
        let counts = self.try_command(link, &[&b"PUBSUB"[..], b"NUMSUB", BRIDGE_CHANNEL]).await?;
        let subscribed = self.try_command(link, &[&b"PSUBSCRIBE"[..], BRIDGE_CHANNEL]).await?;
        Ok(counts.and(subscribed).is_some_and(|reply| !is_lacking(&reply)))
    }

    /// A connection after the login, and its reply to PING.
    async fn connect(&self) -> Result<(Link, Vec<u8>), Failure> {
        let mut link = within(CONNECT_TIME_MAX, self.endpoint, open(self.network, self.endpoint)).await?;
        if let Some(login) = &self.login {
            let reply = ask(&mut link, self.endpoint, &login.request).await?;
            if login.is_required && reply.starts_with(b"-") {
                return Err(self.refusal(&rejected_login(&reply)));
            }
        }
        let pong = ask(&mut link, self.endpoint, &encode(&["PING"])).await?;
        Ok((link, pong))
    }

    /// The reply; `None` if the command ends a working connection twice, as unknown ones do at some proxies.
    async fn try_command(
        &self,
        link: &mut Link,
        words: &[impl AsRef<[u8]>],
    ) -> Result<Option<Vec<u8>>, Failure> {
        for _ in 0..2 {
            match ask(link, self.endpoint, &encode(words)).await {
                Err(ConnectError::Ended { .. }) => *link = self.connect().await?.0,
                reply => return Ok(Some(reply?)),
            }
        }
        Ok(None)
    }

    fn refusal(&self, what: &str) -> Failure {
        Failure::Refusal(format!("{} {what}", self.endpoint))
    }
}

/// The text for an error of AUTH.
pub(crate) fn rejected_login(reply: &[u8]) -> String {
    format!("rejects the login ({}); correct the user or the password", own_words(reply))
}

/// The start of an error. A server that does not know a command repeats its arguments, which can have a password.
pub(crate) fn own_words(reply: &[u8]) -> String {
    shown(reply.split(|byte| b"'`\"".contains(byte)).next().unwrap_or_default())
}

/// The error for the commands of a client whose own login or database the Redis has rejected.
pub(crate) fn rejected_client(user: &[u8], error: &io::Error) -> Vec<u8> {
    let user = shown(user);
    encoded(&format!(
        "NOPERM for the user '{user}', the Redis of --keys-at {error}. Give that user an account of its own there, with the same password, \
         or see docs/KEYS_AT.md#rights"
    ))
}

/// Whether the error is about the command itself, and not about this user or this moment.
pub(crate) fn is_lacking(reply: &[u8]) -> bool {
    const PASSING: [&[u8]; 4] = [b"-NOAUTH", b"-NOPERM", b"-BUSY", b"-MASTERDOWN"];
    reply.starts_with(b"-")
        && !rejects_connection(reply)
        && !PASSING.iter().any(|code| reply.starts_with(code))
}

fn lasting_lines(info: &[u8]) -> String {
    let is_lasting =
        |line: &&str| line.split_once(':').is_some_and(|(name, _)| LASTING_FIELDS.contains(&name));
    String::from_utf8_lossy(info).split_inclusive('\n').filter(is_lasting).collect()
}
