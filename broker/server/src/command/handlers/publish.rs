//! [PUBLISH](https://redis.io/docs/latest/commands/publish/) and
//! [SPUBLISH](https://redis.io/docs/latest/commands/spublish/). The handlers never return an error, because it
//! would end a Socket.IO server.

use carillon_hub::{ChannelKind, Message};

use crate::command::dispatch::{Call, Flow};

/// Publishes and replies with the number of receivers.
pub(super) fn publish(call: &Call<'_>, kind: ChannelKind) -> Flow {
    let message = Message { kind, channel: call.arg(1), payload: call.arg(2) };
    call.connection.publish(call.shard, message, call.publication);
    Flow::Continue
}
