//! A connection, as people know it.

use carillon_proto::peer::TraceClient;
use serde::Serialize;

#[derive(Debug, PartialEq, Eq, Hash, Serialize)]
pub(crate) struct Client {
    /// `name@pod`, `name@ip`, `pod/ip:port` or `ip:port`. All instances of a program often choose the same name.
    pub(crate) label: String,
    pub(crate) addr: String,
    node: String,
    id: u64,
    #[serde(skip)]
    pub(crate) source: SourceId,
    #[serde(skip)]
    session: Option<u64>,
}

/// Identifies a shard in one run of its node.
pub(crate) type SourceId = u32;

/// Is the same for the connections of a session.
#[derive(Debug, PartialEq, Eq, Hash)]
pub(crate) enum Identity {
    Session(u64),
    Connection((SourceId, u64)),
}

impl Client {
    pub(crate) fn new(
        TraceClient { id, addr, name, host, session }: TraceClient,
        node: &str,
        source: SourceId,
    ) -> Self {
        let host = if host.is_empty() && addr.starts_with("in-process") { node } else { &host };
        let label = match (&*name, host) {
            ("", "") => addr.clone(),
            ("", host) => format!("{host}/{addr}"),
            (name, "") => format!("{name}@{}", addr.rsplit_once(':').map_or(&*addr, |(ip, _)| ip)),
            (name, host) => format!("{name}@{host}"),
        };
        Self { label, addr, node: node.to_owned(), id, source, session }
    }

    pub(crate) fn connection(&self) -> (SourceId, u64) {
        (self.source, self.id)
    }

    pub(crate) fn identity(&self) -> Identity {
        self.session.map_or(Identity::Connection(self.connection()), Identity::Session)
    }
}
