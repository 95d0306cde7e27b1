//! Reads of keys outside of the log. They see every change that any client knows of, and a long one leaves the shard's thread.

use std::rc::Rc;

use carillon_keys::{Reading, View};
use carillon_proto::resp::{OwnedRequest, Protocol, Request};
use carillon_system::clock::{now_ns, unix_ms};

use crate::{
    Shard,
    command::dispatch::{Call, Flow},
    connection::{Connection, entries},
};

/// Creates the reply to a request.
pub(crate) type Query = fn(&View<'_>, Request<'_>, Protocol) -> Vec<u8>;

/// Answers a request that changes nothing.
pub(crate) fn run(call: &Call<'_>, query: Query) -> Flow {
    let known_ms = time_if_newest(call);
    if let Some(reply) =
        known_ms.and_then(|now_ms| briefly(call.shard, call.connection, call.request, now_ms, query))
    {
        return call.reply_encoded(reply);
    }
    let (shard, connection) = (Rc::clone(call.shard), Rc::clone(call.connection));
    let request = OwnedRequest::from(call.request);
    Flow::defer(async move {
        let reply = async {
            if let Some(now_ms) = known_ms {
                return at_length(&shard, &connection, request, now_ms, query).await;
            }
            let now_ms = catch_up(&shard, &connection).await?;
            match briefly(&shard, &connection, request.as_request(), now_ms, query) {
                None => at_length(&shard, &connection, request, now_ms, query).await,
                reply => reply,
            }
        };
        connection.unless_closing(reply).await.unwrap_or_default()
    })
}

/// The leader's time, if this node is known to have the newest keys.
pub(crate) fn time_if_newest(call: &Call<'_>) -> Option<u64> {
    let is_newest = !call.shard.node.is_member || call.shard.node.keys.newest_index(now_ns()).is_some();
    let ahead_ms = if is_newest { 0 } else { call.connection.inflow.leader_ahead_ms()? };
    Some(unix_ms().wrapping_add_signed(ahead_ms))
}

/// Waits until this node has the newest keys. Returns the leader's time; `None` if the node is fenced.
pub(crate) async fn catch_up(shard: &Shard, connection: &Connection) -> Option<u64> {
    let now_ms = shard.node.keys.newest(connection.generation).await.ok()?;
    connection.inflow.note_newest_keys(now_ms.wrapping_sub(unix_ms()) as i64);
    Some(now_ms)
}

fn briefly(
    shard: &Shard,
    connection: &Connection,
    request: Request<'_>,
    now_ms: u64,
    query: Query,
) -> Option<Vec<u8>> {
    let (protocol, database) = choices(connection);
    shard.node.keys.read(|keys| {
        let view = keys.at(database, now_ms).with_seed(shard.stats().commands.get());
        let reply = view.briefly(|| query(&view, request, protocol))?;
        Some(for_client(shard, connection, (&view, request), reply))
    })
}

async fn at_length(
    shard: &Shard,
    connection: &Connection,
    request: OwnedRequest,
    now_ms: u64,
    query: Query,
) -> Option<Vec<u8>> {
    let ((protocol, database), seed) = (choices(connection), shard.stats().commands.get());
    let reading = shard.node.keys.read_at_length(move |keys| {
        (query(&keys.at(database, now_ms).with_seed(seed), request.as_request(), protocol), request)
    });
    let ((reply, request), keys) = Box::pin(reading).await?;
    Some(for_client(shard, connection, (&keys.at(database, now_ms), request.as_request()), reply))
}

/// The client's protocol and database.
fn choices(connection: &Connection) -> (Protocol, u8) {
    let state = connection.state.borrow();
    (state.protocol, state.database)
}

/// The reply that the client gets for the `present` one. After a move, it may need its first reply instead. A reader with a hole gets none.
fn for_client(
    shard: &Shard,
    connection: &Connection,
    read: (&View<'_>, Request<'_>),
    present: Vec<u8>,
) -> Vec<u8> {
    if read.1.is(0, "XREAD")
        && let Ok(reading) = Reading::parse(read.1)
    {
        entries::check_overtaken(shard, connection, (read.0, &reading), false);
        if connection.is_closing() {
            return Vec::new();
        }
        connection.state.borrow_mut().has_read_streams = true;
    }
    let state = &mut *connection.state.borrow_mut();
    let Some(movable) = &mut state.movable else { return present };
    let reply = movable.numbering.read(read, state.protocol, present);
    movable.account(shard);
    reply
}
