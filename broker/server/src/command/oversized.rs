//! Requests with an argument above `--payload-bytes-max`. The node replies to them, and skips them without storing them.

use std::rc::Rc;

use carillon_hub::{ChannelKind, Message};
use carillon_proto::{
    command::CommandSpec,
    notice::Notice,
    oversized::{self, OWN_LIBRARY, Substitute},
    resp::{ProtocolError, RequestDecoder},
};
use carillon_status::Trouble;

use crate::{
    Shard, access,
    command::dispatch::{self, Call, Flow, Received},
    connection::Connection,
    observe::{losses::Loss, shown::Shown},
};

/// Replies to such a request as soon as it is recognised, and skips the available part. Returns its length in bytes.
pub(crate) fn pass_over(
    shard: &Rc<Shard>,
    connection: &Rc<Connection>,
    decoder: &mut RequestDecoder,
    input: &[u8],
) -> Result<usize, ProtocolError> {
    if let Some((begun, bytes)) = decoder.oversized(input) {
        let is_plain =
            !access::needs_auth(shard, connection) && connection.state.borrow().transaction.is_none();
        if let Some(substitute) = Substitute::of(begun, bytes).filter(|_| is_plain) {
            // Neither kind defers its reply.
            dispatch::run(Received::new(shard, connection, substitute.request().as_request()));
        } else {
            let call = Received::new(shard, connection, begun);
            let text = oversized::error(bytes, shard.node.settings.argument_bytes_max);
            if is_plain && call.spec.is_some_and(CommandSpec::changes_keys) {
                note_refusal(shard, &text);
            }
            connection.state.borrow_mut().number(call.spec);
            dispatch::refuse(&call, None, text.as_bytes());
            connection.state.borrow_mut().command_done();
        }
    }
    decoder.skip(input)
}

/// A change of keys gets this error, and does not reach the log.
pub(crate) fn note_refusal(shard: &Shard, error: &str) {
    let reason = error.trim_start_matches("ERR ").to_owned();
    shard.node.losses.note(Loss::Refusal, 1, Trouble::ChangesRefused { reason });
}

/// Publishes the notice in place of a message that was too long. Our own clients get an error instead, and no subscriber is closed.
#[cold]
pub(crate) fn publish(
    call: &Call<'_>,
    notice: Message<'_>,
    channel: (ChannelKind, &[u8]),
    bytes: u64,
) -> Flow {
    note_message(call.shard, call.connection, channel, bytes);
    if call.connection.state.borrow().lib_name == OWN_LIBRARY.as_bytes() {
        return call.error(format!(
            "ERR a message of {bytes} bytes is above the limit (payload-bytes-max); send less at once"
        ));
    }
    call.connection.publish(call.shard, notice, call.publication);
    Flow::Continue
}

/// The payload of the notice that replaces a message of a script, if that is too long. A script can build one that is longer than its arguments.
pub(crate) fn notice_for(shard: &Shard, message: Message<'_>) -> Option<Vec<u8>> {
    let bytes = message.channel.len().max(message.payload.len());
    (bytes > shard.node.settings.argument_bytes_max)
        .then(|| Notice::too_long(message.kind, message.channel, bytes).payload())
}

/// Reports a message that was too long.
pub(crate) fn note_message(
    shard: &Shard,
    connection: &Connection,
    (kind, channel): (ChannelKind, &[u8]),
    bytes: u64,
) {
    shard.trails.borrow_mut().too_long(connection, kind.into(), channel, bytes as usize);
    shard.node.losses.note(Loss::Message, 1, Trouble::MessageTooLong { bytes });
    tracing::warn!(
        client = connection.id,
        addr = connection.peer,
        channel = %Shown(channel),
        bytes,
        bytes_max = shard.node.settings.argument_bytes_max,
        "dropped a message that is too long; raise --payload-bytes-max"
    );
}
