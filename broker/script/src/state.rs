//! What a run needs from its caller, and how it ends.

use bytes::Bytes;
use carillon_hub::{ChannelKind, Message};
use carillon_proto::resp::OwnedRequest;

use crate::Reply;

/// The state of a run. After each command, the caller gives the reply to [`Run::answer`](crate::Run::answer).
#[derive(Debug)]
pub enum RunState {
    /// The caller must publish this.
    Publish(Publish),
    /// The caller must run this command about keys.
    Keys(OwnedRequest),
    /// SELECT, for the rest of the script.
    Select(i64),
    /// TIME. The caller answers with [`Run::answer_time`](crate::Run::answer_time).
    Time,
    /// The caller must continue it later, after other work.
    Busy,
    /// The script has returned.
    Done(Reply),
    /// The script has failed.
    Failed(Failure),
}

/// A message that a script publishes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Publish {
    /// PUBLISH or SPUBLISH, as written in the script. Empty for the message of a transaction.
    pub command: Bytes,
    /// The name space of its channel.
    pub kind: ChannelKind,
    /// Its channel.
    pub channel: Bytes,
    /// Its payload.
    pub payload: Bytes,
    /// The script uses the number of receivers.
    pub is_counted: bool,
}

impl Publish {
    /// The message.
    pub fn as_message(&self) -> Message<'_> {
        Message { kind: self.kind, channel: &self.channel, payload: &self.payload }
    }
}

/// Why a run has failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    /// The problem, after an error code.
    pub text: String,
    /// The line, from 1.
    pub line: u32,
    /// The cause is a limit that Redis does not have, and no error of the script.
    pub is_limit: bool,
}

impl Failure {
    /// The error for the client of the script with this digest.
    pub fn text_in(&self, digest: &str) -> String {
        format!("{} script: {digest}, on @user_script:{}.", self.text, self.line)
    }
}
