//! The state that a client sets for its connection.

use std::{
    collections::{BTreeSet, VecDeque},
    sync::Arc,
    time::Instant,
};

use carillon_acl::User;
use carillon_keys::{Reading, Watched};
use carillon_proto::{
    command::{CommandId, CommandSpec},
    position::Publication,
    resp::{OwnedRequest, Protocol},
};
use tokio::sync::oneshot;

use super::entries::Unblock;
use crate::{resume::session::Movable, shard::memory_account::AccountedBytes};

/// The state of a client between its commands.
#[derive(Debug)]
pub(crate) struct ClientState {
    /// The user: initially the default user.
    pub(crate) user: Arc<User>,
    /// The client has authenticated, or did not have to at the start.
    pub(crate) is_authenticated: bool,
    /// The client belongs to the embedding program, which has all rights whatever the users are.
    pub(crate) is_owner: bool,
    pub(crate) name: Vec<u8>,
    pub(crate) lib_name: Vec<u8>,
    pub(crate) lib_ver: Vec<u8>,
    pub(crate) protocol: Protocol,
    pub(crate) database: u8,
    pub(crate) replies: Replies,
    /// The commands queued since MULTI.
    pub(crate) transaction: Option<Transaction>,
    /// The remaining commands of EXEC, which run before anything else.
    pub(crate) executing: Option<Executing>,
    pub(crate) is_monitor: bool,
    pub(crate) sentinel_names: SentinelNames,
    pub(crate) connected: Instant,
    pub(crate) last_active: Instant,
    pub(crate) last_command: &'static str,
    /// The number of the next PUBLISH or SPUBLISH, if the client numbers them: CARILLON PUBLISHER.
    pub(crate) next_publication: Option<Publication>,
    /// Set by CARILLON SESSION.
    pub(crate) movable: Option<Box<Movable>>,
    /// The keys of WATCH.
    pub(crate) watched: Vec<Watched>,
    /// The client has got a reply to XREAD, so it relies on getting each further entry.
    pub(crate) has_read_streams: bool,
    /// The last XREAD, if it has found nothing.
    pub(crate) last_reading: Option<Reading>,
    /// Ends its last XREAD, if that still waits.
    pub(crate) unblock: Option<oneshot::Sender<Unblock>>,
}

/// Subscriptions to events of a Sentinel, each with whether it is a pattern.
pub(crate) type SentinelNames = BTreeSet<(bool, Vec<u8>)>;

/// Whether the client gets replies: CLIENT REPLY.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Replies {
    On,
    Off,
    /// The current command is CLIENT REPLY SKIP: the next one gets no reply.
    SkipNext,
    /// The current command gets no reply.
    Skipping,
}

/// A valid request that runs later.
#[derive(Debug)]
pub(crate) struct Queued {
    pub(crate) spec: &'static CommandSpec,
    pub(crate) request: OwnedRequest,
    /// Boxed: few requests have one.
    pub(crate) publication: Option<Box<Publication>>,
    /// The command's number among the commands of a session; 0 if it needs none.
    pub(crate) number: u64,
    /// The reply, if the command has run in the log, or cannot run.
    pub(crate) reply: Option<Box<[u8]>>,
}

impl Queued {
    /// The command's size in memory.
    pub(crate) fn bytes(&self) -> usize {
        let publication = self.publication.as_deref().map_or(0, size_of_val);
        size_of::<Self>() - size_of::<OwnedRequest>() + self.request.bytes() + publication
    }
}

/// The commands since MULTI.
#[derive(Debug)]
pub(crate) struct Transaction {
    pub(crate) queued: Vec<Queued>,
    pub(crate) held: AccountedBytes,
    /// A command could not be queued, so EXEC will fail.
    pub(crate) has_failed: bool,
}

impl Transaction {
    pub(crate) fn new(held: AccountedBytes) -> Self {
        Self { queued: Vec::new(), held, has_failed: false }
    }
}

/// The commands of EXEC.
#[derive(Debug)]
pub(crate) struct Executing {
    pub(crate) left: VecDeque<Queued>,
    pub(crate) held: AccountedBytes,
}

impl ClientState {
    /// A new client, which has the default user.
    pub(crate) fn new(now: Instant, default: &Arc<User>) -> Self {
        Self {
            user: Arc::clone(default),
            is_authenticated: default.is_open(),
            is_owner: false,
            name: Vec::new(),
            lib_name: Vec::new(),
            lib_ver: Vec::new(),
            protocol: Protocol::Resp2,
            database: 0,
            replies: Replies::On,
            transaction: None,
            executing: None,
            is_monitor: false,
            sentinel_names: SentinelNames::new(),
            connected: now,
            last_active: now,
            last_command: "NULL",
            next_publication: None,
            movable: None,
            watched: Vec::new(),
            has_read_streams: false,
            last_reading: None,
            unblock: None,
        }
    }

    /// Whether the current command gets a reply.
    pub(crate) fn wants_reply(&self) -> bool {
        matches!(self.replies, Replies::On | Replies::SkipNext)
    }

    /// The next command of EXEC.
    pub(crate) fn next_executing(&mut self) -> Option<Queued> {
        let next = self.executing.as_mut()?.left.pop_front();
        match (&next, &mut self.movable) {
            (None, _) => self.executing = None,
            (Some(next), Some(movable)) => movable.numbering.run_queued(next.number),
            (Some(_), None) => {}
        }
        next
    }

    /// Counts a request. Returns its number, if it is a publish and the client numbers them. The client counts all that it sends,
    /// so a rejected one counts, too.
    pub(crate) fn number(&mut self, command: Option<&CommandSpec>) -> Option<Publication> {
        if let Some(movable) = &mut self.movable
            && command.is_none_or(|spec| spec.id != CommandId::Carillon)
        {
            movable.numbering.count();
        }
        let publication = self.next_publication.filter(|_| command.is_some_and(CommandSpec::publishes))?;
        self.next_publication = Some(publication.next());
        Some(publication)
    }

    /// If the client has sent the present command before, the generation of this connection. Otherwise 0.
    pub(crate) fn repeated_by(&self) -> u64 {
        self.movable.as_ref().map_or(0, |movable| movable.numbering.repeated_by())
    }

    /// Updates CLIENT REPLY SKIP after a command.
    pub(crate) fn command_done(&mut self) {
        self.replies = match self.replies {
            Replies::SkipNext => Replies::Skipping,
            Replies::Skipping => Replies::On,
            other => other,
        };
    }
}
