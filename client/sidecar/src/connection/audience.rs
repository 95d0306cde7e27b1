//! Recognises the connections of libraries whose channels belong to the nodes alone, because they publish with a plain PUBLISH.
//!
//! Any other subscriber may expect messages that arise in the Redis of `--keys-at`: Bull and Laravel publish in scripts.

/// Action Cable subscribes to this channel first, on a connection that has only its broadcasts.
const OF_ACTION_CABLE: &[u8] = b"_action_cable_internal";

/// The default channels of python-socketio and Flask-SocketIO.
const OF_PYTHON: [&[u8]; 2] = [b"socketio", b"flask-socketio"];

/// The length of a server's id in Socket.IO's adapters.
const UID_DIGITS: usize = 16;

/// What a connection's subscriptions so far say about it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Audience {
    /// All names have the form of Socket.IO's, which an application's own can have, too. An adapter begins here, and gets no error.
    #[default]
    LikeSocketIo,
    /// One of them is also a name that only an adapter has. A name of another form leads from both to `Unknown`, for good.
    SocketIo,
    ActionCable,
    Unknown,
}

impl Audience {
    /// The audience after a subscription to this name.
    pub(super) fn with(self, name: &[u8]) -> Self {
        match self {
            Self::ActionCable | Self::Unknown => self,
            Self::LikeSocketIo if name == OF_ACTION_CABLE => Self::ActionCable,
            _ if !is_like_socket_io(name) => Self::Unknown,
            _ if is_only_of_adapter(name) => Self::SocketIo,
            _ => self,
        }
    }

    pub(super) fn is_of_nodes(self) -> bool {
        matches!(self, Self::SocketIo | Self::ActionCable)
    }
}

/// Channels and patterns begin with `KEY#/NAMESPACE#`.
fn is_like_socket_io(name: &[u8]) -> bool {
    let namespace = name.windows(2).position(|pair| pair == b"#/");
    namespace.is_some_and(|at| name[at + 2..].contains(&b'#')) || name.ends_with(b"socketio")
}

/// The classic adapter subscribes to `KEY-request#/NAMESPACE#`, and the others to a channel that ends with the id of their server.
fn is_only_of_adapter(name: &[u8]) -> bool {
    const REQUESTS: &[u8] = b"-request#/";
    let last = name.rsplit(|byte| *byte == b'#').find(|part| !part.is_empty()).unwrap_or_default();
    last.len() == UID_DIGITS && last.iter().all(u8::is_ascii_hexdigit)
        || name.windows(REQUESTS.len()).any(|part| part == REQUESTS)
        || OF_PYTHON.contains(&name)
}
