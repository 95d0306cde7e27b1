//! What a node or a sidecar does with a request that has an argument above `--payload-bytes-max`.

use bytes::Bytes;

use crate::{
    command::{self, CommandId},
    message::ChannelKind,
    notice::Notice,
    resp::{OwnedRequest, Request},
};

/// The name that our own client libraries give with CLIENT SETINFO. They get an error for a message that is too long, because they survive it.
pub const OWN_LIBRARY: &str = "carillon";

/// Whether a key has the name under which Socket.IO's Streams adapter stores the session of a user who has left. Without that session, the user
/// only starts anew.
pub fn is_adapter_session(key: &[u8]) -> bool {
    key.starts_with(b"sio:session:")
}

/// The reply to such a request, unless it has a [`Substitute`].
pub fn error(bytes: usize, bytes_max: usize) -> String {
    format!("ERR argument of {bytes} bytes, above the limit of {bytes_max} (payload-bytes-max)")
}

/// What runs in place of a request for which an error would end a Socket.IO server. After a disconnect, ioredis would send the request again and
/// again. A browser can cause both kinds: a session contains the names of its rooms.
#[derive(Clone, Copy, Debug)]
pub enum Substitute<'a> {
    /// For PUBLISH and SPUBLISH.
    Notice(Notice<'a>),
    /// For the SET of this [session](is_adapter_session). It goes at once, as in a full store.
    Session(&'a [u8]),
}

impl<'a> Substitute<'a> {
    /// For a request of which `begun` has the arguments before the one of this length.
    pub fn of(begun: Request<'a>, bytes: usize) -> Option<Self> {
        let (id, name) = (command::find(begun.get(0)?)?.id, begun.get(1).unwrap_or_default());
        match id {
            CommandId::Publish | CommandId::Spublish => {
                Some(Self::Notice(Notice::too_long(ChannelKind::of(id == CommandId::Spublish), name, bytes)))
            }
            CommandId::Set if is_adapter_session(name) => Some(Self::Session(name)),
            _ => None,
        }
    }

    /// The request, whose reply has the form of the original one.
    pub fn request(self) -> OwnedRequest {
        match self {
            Self::Notice(notice) => OwnedRequest::from_args(&[
                Bytes::from("SPUBLISH"),
                Notice::CHANNEL.into(),
                notice.payload().into(),
            ]),
            Self::Session(key) => OwnedRequest::from_args(&[
                "SET".into(),
                Bytes::copy_from_slice(key),
                "".into(),
                "PXAT".into(),
                "1".into(),
            ]),
        }
    }
}
