//! The handshake: negotiates the protocol and authenticates.

use std::io;

use bytes::{Buf as _, BytesMut};
use carillon_proto::{
    oversized::OWN_LIBRARY,
    resp::{Protocol, Value, ValueDecoder},
};
use carillon_session::encode;

use crate::{Address, ConnectError, ConnectionSettings, Endpoint, Socket, Transport, home::Place};

/// Limit for the server's answer, in bytes. Real ones have a few hundred.
const ANSWER_BYTES_MAX: usize = 64 * 1024;

/// A stream after its handshake.
pub(crate) struct Opened {
    pub(crate) endpoint: Endpoint,
    pub(crate) socket: Socket,
    /// What has arrived behind the last reply.
    pub(crate) input: BytesMut,
    pub(crate) sent_bytes: u64,
    pub(crate) protocol: Protocol,
    /// Why the database of the address is not selected.
    pub(crate) select_error: Option<String>,
    pub(crate) server: Server,
    /// Set if the client has asked a node for it.
    pub(crate) place: Option<Place>,
}

/// What a client asks a server, besides its protocol.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Inquiry {
    Nothing,
    /// Whether it is a node.
    Session,
    /// That, and its [`Place`].
    Home,
}

/// What a server can do for a client that loses it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Server {
    /// Nothing, or it was not asked.
    Plain,
    /// Another node continues. One of 0.2.0 has no period.
    Node { period: Option<u64> },
}

/// Connects, negotiates the protocol and authenticates.
pub(crate) async fn open(
    transport: &dyn Transport,
    address: &Address,
    settings: ConnectionSettings,
    inquiry: Inquiry,
) -> Result<Opened, ConnectError> {
    let endpoint = || address.endpoint.clone();
    let opening = async {
        let opened = transport.open(&address.endpoint).await;
        let socket = opened.map_err(|error| ConnectError::of_opening(endpoint(), error))?;
        let mut greeting = Greeting { socket, input: BytesMut::new(), sent_bytes: 0, address };
        let protocol = if greeting.hello(settings.name).await? {
            // Redis before 7.2 replies with an error, which does not matter.
            greeting.ask(&["client", "setinfo", "lib-name", OWN_LIBRARY]).await?;
            Protocol::Resp3
        } else {
            greeting.authenticate_in_resp2().await?;
            if let Some(name) = settings.name {
                // A server may refuse that, and still serve the client.
                greeting.ask(&["client", "setname", name]).await?;
            }
            Protocol::Resp2
        };
        let select_error = greeting.select().await?;
        let server = if inquiry >= Inquiry::Session && protocol == Protocol::Resp3 {
            greeting.ask_for_session().await?
        } else {
            Server::Plain
        };
        let has_place = inquiry == Inquiry::Home && server != Server::Plain;
        let place = if has_place { greeting.ask_for_place().await? } else { None };
        let Greeting { socket, input, sent_bytes, .. } = greeting;
        Ok(Opened { endpoint: endpoint(), socket, input, sent_bytes, protocol, select_error, server, place })
    };
    let after = settings.connect_time_max;
    tokio::time::timeout(after, opening)
        .await
        .map_err(|_| ConnectError::TimedOut { endpoint: endpoint(), after })?
}

struct Greeting<'a> {
    socket: Socket,
    input: BytesMut,
    sent_bytes: u64,
    address: &'a Address,
}

impl Greeting<'_> {
    /// Sends `HELLO 3` with the credentials and the name. Returns false if the server does not support it.
    async fn hello(&mut self, name: Option<&str>) -> Result<bool, ConnectError> {
        let mut words = vec!["hello", "3"];
        if let Some(credentials) = &self.address.credentials {
            words.extend(["auth", username(self.address), &credentials.password]);
        }
        words.extend(name.into_iter().flat_map(|name| ["setname", name]));
        match self.ask(&words).await? {
            Value::Error(reply) if is_hello_missing(&reply) => Ok(false),
            Value::Error(reply) => Err(self.refusal(reply)),
            // A server that does not reply with a map uses RESP2.
            value => Ok(matches!(value, Value::Map(_))),
        }
    }

    /// Sends AUTH, or a PING to find out whether the server requires a password.
    async fn authenticate_in_resp2(&mut self) -> Result<(), ConnectError> {
        let words = match &self.address.credentials {
            None => vec!["ping"],
            Some(credentials) => match &credentials.username {
                Some(username) => vec!["auth", username, &credentials.password],
                // Servers before Redis 6 accept only a password.
                None => vec!["auth", &credentials.password],
            },
        };
        match self.ask(&words).await? {
            // A user without the right to use PING may have other rights.
            Value::Error(reply) if reply.starts_with("NOPERM") => Ok(()),
            Value::Error(reply) => Err(self.refusal(reply)),
            _ => Ok(()),
        }
    }

    /// Selects the database of the address. Returns the reason if the server does not allow that.
    async fn select(&mut self) -> Result<Option<String>, ConnectError> {
        let Some(database @ 1..) = self.address.database else { return Ok(None) };
        match self.ask(&["select", &database.to_string()]).await? {
            Value::Error(reply) if reply.starts_with("ERR") || reply.starts_with("NOPERM") => {
                Ok(Some(format!("{reply} (for SELECT {database}; allow it, or change the address)")))
            }
            Value::Error(reply) => Err(self.refusal(reply)),
            _ => Ok(None),
        }
    }

    async fn ask_for_session(&mut self) -> Result<Server, ConnectError> {
        Ok(match self.ask(&["carillon", "session"]).await? {
            Value::Integer(period) => Server::Node { period: Some(period as u64) },
            Value::Error(reply) if reply.starts_with("ERR unknown subcommand") => {
                match self.ask(&["carillon", "relay"]).await? {
                    Value::Integer(_) => Server::Node { period: None },
                    _ => Server::Plain,
                }
            }
            _ => Server::Plain,
        })
    }

    /// `None` at a node of 0.4.0.
    async fn ask_for_place(&mut self) -> Result<Option<Place>, ConnectError> {
        let Value::Array(items) = self.ask(&["carillon", "home"]).await? else { return Ok(None) };
        let Ok([Value::Integer(rank), Value::Integer(nodes), Value::Bulk(name)]) =
            <[Value; 3]>::try_from(items)
        else {
            return Ok(None);
        };
        Ok(Some(Place { rank, nodes: nodes.unsigned_abs() as usize, name }))
    }

    async fn say(&mut self, words: &[&str]) -> io::Result<()> {
        let mut output = BytesMut::from(&encode(words)[..]);
        self.sent_bytes += output.len() as u64;
        while !output.is_empty() {
            self.socket.writer.write(&mut output).await?;
        }
        Ok(())
    }

    async fn ask(&mut self, words: &[&str]) -> Result<Value, ConnectError> {
        let endpoint = || self.address.endpoint.clone();
        // A full or protected server sends an error and closes: that error matters more than the failed
        // write.
        let written = self.say(words).await;
        let mut decoder = ValueDecoder::new(ANSWER_BYTES_MAX);
        loop {
            match decoder.decode(&self.input) {
                Ok(Some((value, used))) => {
                    self.input.advance(used);
                    // After CARILLON SESSION, a node's signs of life can come at any time.
                    if matches!(value, Value::Push(_)) {
                        continue;
                    }
                    return Ok(value);
                }
                Ok(None) if self.input.len() <= ANSWER_BYTES_MAX => {}
                Ok(None) => {
                    let error = io::Error::other("the server sends an endless reply");
                    return Err(ConnectError::Ended { endpoint: endpoint(), error });
                }
                Err(error) => return Err(ConnectError::NotRedis { endpoint: endpoint(), error }),
            }
            let ended = match self.socket.reader.read(&mut self.input).await {
                Ok(0) => written.as_ref().err().map_or(io::ErrorKind::UnexpectedEof, io::Error::kind).into(),
                Ok(_) => continue,
                Err(error) => error,
            };
            return Err(ConnectError::Ended { endpoint: endpoint(), error: ended });
        }
    }

    fn refusal(&self, reply: String) -> ConnectError {
        let endpoint = self.address.endpoint.clone();
        // Before Redis 6, the error for a wrong password is "ERR invalid password".
        if reply.starts_with("WRONGPASS") || reply == "ERR invalid password" {
            return ConnectError::WrongPassword {
                endpoint,
                username: username(self.address).to_owned(),
                reply,
            };
        }
        if reply.starts_with("NOAUTH") {
            return ConnectError::PasswordNeeded { endpoint, reply };
        }
        ConnectError::Refused { endpoint, reply }
    }
}

fn username(address: &Address) -> &str {
    let credentials = address.credentials.as_ref();
    credentials.and_then(|credentials| credentials.username.as_deref()).unwrap_or("default")
}

/// The server is older than Redis 6, does not support RESP3, or the user may not use HELLO.
fn is_hello_missing(reply: &str) -> bool {
    reply.starts_with("NOPROTO")
        || reply.starts_with("NOPERM")
        || reply.to_ascii_lowercase().starts_with("err unknown command")
}

#[cfg(test)]
mod tests {
    use super::is_hello_missing;

    #[test]
    fn servers_without_hello_are_recognised_by_their_errors() {
        for reply in [
            "ERR unknown command `HELLO`, with args beginning with: `3`, ",
            "ERR unknown command 'hello'",
            "NOPROTO unsupported protocol version",
            "NOPERM this user has no permissions to run the 'hello' command",
        ] {
            assert!(is_hello_missing(reply), "{reply}");
        }
        for reply in ["NOAUTH HELLO must be called …", "WRONGPASS …", "LOADING …", "ERR max clients"] {
            assert!(!is_hello_missing(reply), "{reply}");
        }
    }
}
