//! Tells by its names whether a subscriber may expect messages that arise in the Redis of `--keys-at`.
//!
//! Celery, Bull and Laravel publish in transactions and scripts, and any application can. So every subscriber may, except those of
//! libraries that are known to use plain PUBLISH.

use carillon_session::Command;

/// Action Cable subscribes to this channel first, on a connection that has only its broadcasts.
const OF_ACTION_CABLE: &[u8] = b"_action_cable_internal";

/// What a connection's subscriptions so far say about it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Audience {
    /// All names are those of Socket.IO's adapters. Any other name leads to one of the other two, for good.
    #[default]
    SocketIo,
    ActionCable,
    Unknown,
}

impl Audience {
    /// Takes the names of a command that subscribes.
    pub(super) fn note(&mut self, command: &Command) {
        if *self == Self::SocketIo
            && let Some(name) = command.args().skip(1).find(|name| !is_of_adapter(name))
        {
            *self = if name == OF_ACTION_CABLE { Self::ActionCable } else { Self::Unknown };
        }
    }

    pub(super) fn may_need_redis(self) -> bool {
        self == Self::Unknown
    }
}

/// Channels and patterns begin with `KEY#/NAMESPACE#`. The default channels in Python are `socketio` and `flask-socketio`.
fn is_of_adapter(name: &[u8]) -> bool {
    let namespace = name.windows(2).position(|pair| pair == b"#/");
    namespace.is_some_and(|at| name[at + 2..].contains(&b'#')) || name.ends_with(b"socketio")
}
