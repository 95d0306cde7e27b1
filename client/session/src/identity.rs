//! What a client has told a server about itself.

use carillon_proto::{
    command::CommandId as Id,
    resp::{Protocol, Request},
};

use crate::encode;

/// The identity of a connection, or the part of it that one command sets.
#[derive(Clone, Default)]
pub struct Identity {
    /// User and password.
    pub login: Option<(Vec<u8>, Vec<u8>)>,
    /// The protocol of HELLO.
    pub protocol: Option<Protocol>,
    /// The argument of SELECT.
    pub database: Option<Vec<u8>>,
    name: Option<Vec<u8>>,
    /// The name of its library.
    pub lib_name: Option<Vec<u8>>,
    lib_ver: Option<Vec<u8>>,
}

/// A command that prepares a connection. The client does not see its reply.
pub struct Setup {
    /// The encoded command.
    pub request: Vec<u8>,
    /// After an error, the client's commands would run with other rights or another meaning.
    pub is_required: bool,
}

impl Setup {
    /// Encodes a command.
    pub fn new(words: &[&[u8]], is_required: bool) -> Self {
        Self { request: encode(words), is_required }
    }
}

impl Identity {
    /// What a command sets if the server accepts it.
    pub(crate) fn of(id: Id, request: Request<'_>) -> Self {
        let arg = |at| request.get(at).map(<[u8]>::to_vec);
        let mut part = Self::default();
        match id {
            Id::Auth if request.len() == 2 => part.login = Some(b"default".to_vec()).zip(arg(1)),
            Id::Auth => part.login = arg(1).zip(arg(2)),
            Id::Select => part.database = arg(1),
            Id::ClientSetname => part.name = arg(2),
            Id::ClientSetinfo if request.is(2, "LIB-NAME") => part.lib_name = arg(3),
            Id::ClientSetinfo => part.lib_ver = arg(3),
            _ => {
                part.protocol =
                    arg(1).map(|version| if version == b"3" { Protocol::Resp3 } else { Protocol::Resp2 });
                let mut at = 2;
                while at < request.len() {
                    if request.is(at, "AUTH") {
                        (part.login, at) = (arg(at + 1).zip(arg(at + 2)), at + 3);
                    } else {
                        (part.name, at) = (arg(at + 1), at + 2);
                    }
                }
            }
        }
        part
    }

    /// Takes over what a command has set.
    pub fn apply(&mut self, part: Self) {
        self.login = part.login.or(self.login.take());
        self.protocol = part.protocol.or(self.protocol);
        self.database = part.database.or(self.database.take());
        self.name = part.name.or(self.name.take());
        self.lib_name = part.lib_name.or(self.lib_name.take());
        self.lib_ver = part.lib_ver.or(self.lib_ver.take());
    }

    /// Whether messages are pushes.
    pub fn is_resp3(&self) -> bool {
        self.protocol == Some(Protocol::Resp3)
    }

    /// The name of the connection.
    pub fn name(&self) -> &[u8] {
        self.name.as_deref().unwrap_or_default()
    }

    pub(crate) fn bytes(&self) -> usize {
        let texts = [&self.name, &self.lib_name, &self.lib_ver].into_iter().flatten();
        texts.chain(self.login.iter().map(|(_, password)| password)).map(Vec::len).sum()
    }

    /// The command that logs in at a node.
    pub fn login(&self) -> Option<Setup> {
        self.login.as_ref().map(|(user, password)| Setup::new(&[b"AUTH", user, password], true))
    }

    /// The commands that give it to a node.
    pub(crate) fn at_node(&self) -> Vec<Setup> {
        self.login().into_iter().chain(self.after_login(self.database.as_deref(), true)).collect()
    }

    /// The commands that follow the login, with this database, for a server with or without HELLO.
    pub fn after_login(&self, database: Option<&[u8]>, has_hello: bool) -> impl Iterator<Item = Setup> {
        // Every user may send HELLO, but not CLIENT SETNAME.
        let version = if self.is_resp3() { b"3" } else { b"2" };
        let hello = (self.protocol.is_some() || self.name.is_some()).then(|| {
            if has_hello || self.is_resp3() {
                Setup::new(&[b"HELLO", version, b"SETNAME", self.name()], self.is_resp3())
            } else {
                Setup::new(&[b"CLIENT", b"SETNAME", self.name()], false)
            }
        });
        let select = database.map(|number| Setup::new(&[b"SELECT", number], true));
        let info = |key, value: Option<&[u8]>| Some(Setup::new(&[b"CLIENT", b"SETINFO", key, value?], false));
        let library =
            [info(b"LIB-NAME", self.lib_name.as_deref()), info(b"LIB-VER", self.lib_ver.as_deref())];
        [hello, select].into_iter().chain(library).flatten()
    }
}

/// Omits the password.
impl std::fmt::Debug for Identity {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("Identity").field("name", &self.name).finish_non_exhaustive()
    }
}
