//! Warnings about commands and messages that show a missing setting. Each appears once: applications often hide their errors.

use std::sync::{Mutex, Once};

use ahash::HashSet;
use carillon_proto::{command, resp::Request};
use carillon_session::shown;
use carillon_system::lock::lock;

/// Limit for the unknown commands in the log, because clients choose their names. Redis has fewer.
const COMMANDS_MAX: usize = 512;

#[derive(Debug)]
pub(crate) struct Hints {
    commands: Mutex<HashSet<String>>,
    streams_adapter: Once,
    missing_bridge: Once,
}

impl Hints {
    pub(crate) fn new() -> Self {
        Self { commands: Mutex::default(), streams_adapter: Once::new(), missing_bridge: Once::new() }
    }

    /// A command that the nodes lack, at a sidecar without a Redis. Those of modules have a dot.
    pub(crate) fn note_unknown(&self, name: &[u8]) {
        let (command, mut known) = (shown(name).to_ascii_lowercase(), lock(&self.commands));
        let is_of_redis = command::is_absent(command.as_bytes()) || command.contains('.');
        if is_of_redis && known.len() < COMMANDS_MAX && known.insert(command.clone()) {
            tracing::warn!(
                command,
                "the application uses a command that Carillon lacks; name your Redis in --keys-at"
            );
        }
    }

    /// An XADD that goes to the Redis. Returns whether it is an event.
    pub(crate) fn note_entry(&self, request: Request<'_>) -> bool {
        let is_field = |at| request.is(at, "uid") && request.is(at + 2, "nsp") && request.is(at + 4, "type");
        let is_event = (3..request.len()).any(is_field);
        if is_event {
            self.streams_adapter.call_once(|| {
                tracing::warn!(
                    stream = shown(request.arg(1)),
                    "the events of Socket.IO's Streams adapter go through the Redis, and stop when it fails; \
                     name the stream in --node-streams, see docs/KEYS_AT.md"
                );
            });
        }
        is_event
    }

    /// A message from the Redis, which no bridge has carried.
    pub(crate) fn note_message(&self, channel: &[u8]) {
        if is_of_socket_io(channel) {
            self.missing_bridge.call_once(|| {
                tracing::warn!(
                    channel = shown(channel),
                    "a Socket.IO server or emitter publishes directly at the Redis; \
                     servers there get no events and no answers from this one until you start carillon bridge, see docs/KEYS_AT.md"
                );
            });
        }
    }
}

pub(crate) fn is_of_socket_io(channel: &[u8]) -> bool {
    channel.ends_with(b"#") && channel.windows(2).any(|pair| pair == b"#/")
}
