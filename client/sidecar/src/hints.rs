//! The troubles that commands and messages show. Each is logged once, and stays in the status as a note: applications often hide their errors.

use std::{
    collections::BTreeSet,
    sync::{Mutex, OnceLock},
};

use carillon_proto::{command, resp::Request};
use carillon_session::shown;
use carillon_status::{Trouble, log};
use carillon_system::lock::lock;

/// Limit for the unknown commands in the log, because clients choose their names. Redis has fewer.
const COMMANDS_MAX: usize = 512;

/// Limit for those in the status.
const LISTED_MAX: usize = 20;

#[derive(Debug, Default)]
pub(crate) struct Hints {
    commands: Mutex<BTreeSet<String>>,
    streams_adapter: OnceLock<Trouble>,
    missing_bridge: OnceLock<Trouble>,
    /// Only the last one.
    denial: Mutex<Option<Trouble>>,
}

impl Hints {
    pub(crate) fn all(&self) -> impl Iterator<Item = Trouble> {
        let commands: Vec<_> = lock(&self.commands).iter().take(LISTED_MAX).cloned().collect();
        let unknown = (!commands.is_empty()).then_some(Trouble::UnknownCommands { commands });
        let (streams, bridge) = (self.streams_adapter.get().cloned(), self.missing_bridge.get().cloned());
        [unknown, streams, bridge, lock(&self.denial).clone()].into_iter().flatten()
    }

    /// A command that the nodes lack, at a sidecar without a Redis.
    pub(crate) fn note_unknown(&self, name: &[u8]) {
        let Some(command) = command::name_in_redis(name) else { return };
        let mut known = lock(&self.commands);
        if known.len() < COMMANDS_MAX && known.insert(command.clone()) {
            log!(Trouble::UnknownCommands { commands: vec![command] });
        }
    }

    /// An XADD that goes to the Redis. Returns whether it is an event.
    pub(crate) fn note_entry(&self, request: Request<'_>) -> bool {
        let is_field = |at| request.is(at, "uid") && request.is(at + 2, "nsp") && request.is(at + 4, "type");
        let is_event = (3..request.len()).any(is_field);
        if is_event {
            self.streams_adapter
                .get_or_init(|| logged(Trouble::StreamsAtRedis { stream: shown(request.arg(1)) }));
        }
        is_event
    }

    /// A message from the Redis, which no bridge has carried.
    pub(crate) fn note_message(&self, channel: &[u8]) {
        if is_of_socket_io(channel) {
            self.missing_bridge.get_or_init(|| logged(Trouble::NoBridge { channel: shown(channel) }));
        }
    }

    /// The reply with which the Redis has denied a subscription.
    pub(crate) fn note_denial(&self, reply: &[u8]) {
        let (trouble, mut last) = (Trouble::DeniedByRedis { reply: shown(reply) }, lock(&self.denial));
        if last.as_ref() != Some(&trouble) {
            *last = Some(logged(trouble));
        }
    }
}

fn logged(trouble: Trouble) -> Trouble {
    log!(trouble);
    trouble
}

pub(crate) fn is_of_socket_io(channel: &[u8]) -> bool {
    channel.ends_with(b"#") && channel.windows(2).any(|pair| pair == b"#/")
}
