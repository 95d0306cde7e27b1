//! The reasons for closing connections.

use std::io;

/// Creates the enum, its list and its texts from one table.
macro_rules! reasons {
    ($($variant:ident $label:literal [$($setting:literal)*] $meaning:literal)*) => {
        /// Why a connection was closed. The log, the statistics and the documentation use the same words.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum CloseReason {
            $(#[doc = $meaning] $variant,)*
        }

        impl CloseReason {
            /// Every reason, in the order of [`index`](Self::index).
            pub const ALL: [Self; [$($label),*].len()] = [$(Self::$variant),*];

            /// The reason in one word.
            pub fn label(self) -> &'static str {
                match self { $(Self::$variant => $label,)* }
            }

            /// What happened to the client.
            pub fn meaning(self) -> &'static str {
                match self { $(Self::$variant => $meaning,)* }
            }

            /// The settings that affect it.
            pub fn settings(self) -> &'static [&'static str] {
                match self { $(Self::$variant => &[$($setting),*],)* }
            }
        }
    };
}

reasons! {
    Quit "quit" []
        "The client sent QUIT."
    ClientClosed "client_closed" []
        "The client closed the connection."
    ClientReset "client_reset" []
        "The client's host reset the connection, or the network reported an error."
    ClientSilent "client_silent" ["tcp-keepalive-s" "tcp-user-timeout-ms"]
        "The client's host answered no probe, or acknowledged no data. Slow reading alone is not a reason."
    ProtocolError "protocol_error" []
        "The client sent data that is not RESP, or declared an argument of more than 512 MiB. It received the error."
    HttpRequest "http_request" []
        "The client sent an HTTP request, for instance a browser that a web page misused. The node executed no command."
    Killed "killed" []
        "CLIENT KILL named the client."
    OutboxHardLimit "outbox_hard_limit" ["outbox-bytes-max"]
        "The client reads too slowly: more data waited for it than the limit allows, not counting its largest message. The data is lost for it."
    OutboxSoftLimit "outbox_soft_limit" ["outbox-soft-bytes" "outbox-soft-s"]
        "The client reads too slowly: too much data waited for it for too long. The data is lost for it."
    MessageTooLong "message_too_long" ["payload-bytes-max"]
        "The client has subscribed to a channel on which a message above the limit was published. That message is lost for it."
    EntriesEvicted "entries_evicted" ["streams-bytes-max"]
        "The client reads a stream with XREAD, and the limit for streams has removed entries that it had not read yet. They are lost for it."
    Idle "idle" ["client-idle-s"]
        "The client was silent for the whole idle time and has no subscriptions."
    MemoryBudget "memory_budget" ["clients-bytes-max"]
        "All clients together exceeded the memory budget. The node first disconnects clients that have not authenticated or have stopped in the middle of a request. If that is not enough, it looks at what takes more memory, unread data or requests, and disconnects the client that has the most of that."
    TooManyClients "too_many_clients" ["clients-max"]
        "Rejected: `clients-max` reached."
    AddressLimit "address_limit" ["clients-per-address-max"]
        "Rejected: `clients-per-address-max` reached for the client's address."
    NoDescriptors "no_descriptors" []
        "Rejected: the process has as many open files as the system allows."
    Panic "panic" []
        "A command of this client caused a bug in Carillon. The log has the details. Other clients are not affected."
    Shutdown "shutdown" ["drain-ms"]
        "The node stops or drains."
    Fenced "fenced" ["lease-ms"]
        "The node could no longer guarantee delivery: its lease expired, it lacks messages, or the leader removed it."
    ReplyLost "reply_lost" []
        "The client's change of keys has run at the other nodes, so check the key before you repeat it. The reply is lost because this node was far behind, and has caught up by copying the keys from another node."
    Replaced "replaced" []
        "The client has moved to another connection. The commands that were still on this one did not run here."
    UserRemoved "user_removed" ["acl-file"]
        "The client's user was deleted, by ACL DELUSER or in the ACL file."
    AccessRevoked "access_revoked" ["acl-file"]
        "The client was subscribed to a channel that its user may no longer access."
    BridgeLost "bridge_lost" []
        "The subscriber may have missed messages of another broker: their bridge has died, or has lost them."
    AuthTimeout "auth_timeout" ["auth-timeout-s"]
        "The client did not authenticate in time."
    UnauthenticatedInput "unauthenticated_input" ["unauthenticated-input-bytes-max"]
        "The client sent too much data before it authenticated."
    UnauthenticatedOutput "unauthenticated_output" ["unauthenticated-output-bytes-max"]
        "The client did not read the replies that it received before it authenticated."
    TlsError "tls_error" ["tls-ca-file" "tls-client-auth"]
        "The TLS handshake failed: wrong certificate or version, or the client does not use TLS."
    TlsTimeout "tls_timeout" []
        "The client did not complete the TLS handshake within ten seconds."
}

impl CloseReason {
    /// The index in [`ALL`](Self::ALL).
    pub fn index(self) -> usize {
        self as usize
    }

    /// The reason for an error of the socket.
    pub fn from_io(error: &io::Error) -> Self {
        match error.kind() {
            io::ErrorKind::TimedOut | io::ErrorKind::HostUnreachable => Self::ClientSilent,
            // Only TLS returns this error.
            io::ErrorKind::InvalidData => Self::TlsError,
            _ => Self::ClientReset,
        }
    }

    /// Whether the client still gets its replies before the connection ends.
    pub fn answers_first(self) -> bool {
        matches!(
            self,
            Self::Quit
                | Self::ClientClosed
                | Self::ProtocolError
                | Self::Shutdown
                | Self::Killed
                | Self::UserRemoved
                | Self::AccessRevoked
                | Self::MessageTooLong
                | Self::EntriesEvicted
                | Self::BridgeLost
        )
    }

    /// Whether the cause is the node or the network, so that another node would serve the client.
    pub(crate) fn lets_relay_move(self) -> bool {
        matches!(
            self,
            Self::Fenced
                | Self::Shutdown
                | Self::ReplyLost
                | Self::Replaced
                | Self::ClientReset
                | Self::ClientSilent
                | Self::TlsError
        )
    }

    /// Whether it deserves an operator's attention.
    pub fn is_notable(self) -> bool {
        !matches!(self, Self::Quit | Self::ClientClosed | Self::Shutdown)
    }
}

#[cfg(test)]
mod tests {
    use std::fmt::Write as _;

    use super::CloseReason;

    /// The documentation of all reasons, in Markdown.
    fn reference() -> String {
        let mut page = "| at a node | meaning | settings |\n|---|---|---|\n".to_owned();
        for reason in CloseReason::ALL {
            let settings: Vec<_> = reason.settings().iter().map(|name| format!("`--{name}`")).collect();
            // Writing to a string cannot fail.
            let _ =
                writeln!(page, "| `{}` | {} | {} |", reason.label(), reason.meaning(), settings.join(", "));
        }
        page
    }

    #[test]
    fn what_is_written_about_close_reasons_matches_their_table() {
        carillon_pages::assert_section_is("docs/REFERENCE.md", "close-reasons", &reference());
    }

    #[test]
    fn close_reasons_name_existing_settings() {
        for reason in CloseReason::ALL {
            for name in reason.settings() {
                assert!(carillon_config::row(name).is_some(), "{}: {name}", reason.label());
            }
        }
    }
}
