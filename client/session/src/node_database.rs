//! The database at the nodes of a client whose SELECT goes to a Redis. It follows only when the client uses a key there, because a Redis may
//! have more databases.

use crate::Command;

#[derive(Debug, Default)]
pub(crate) struct NodeDatabase {
    /// `None` for database 0.
    pub(crate) selected: Option<Vec<u8>>,
    /// A command without a reply may change it.
    pub(crate) is_changing: bool,
    /// The node's error for the last SELECT, until a command has got it.
    pub(crate) rejection: Option<Vec<u8>>,
}

impl NodeDatabase {
    pub(crate) fn is(&self, wanted: &[u8]) -> bool {
        self.selected.as_deref().unwrap_or(b"0") == wanted
    }

    pub(crate) fn note_reply(&mut self, select: &Command, reply: &[u8]) {
        if reply.starts_with(b"-") {
            self.rejection = Some(reply.to_vec());
        } else {
            self.selected = select.args().nth(1).map(<[u8]>::to_vec);
        }
    }
}
