//! XREAD that waits for entries.

use std::time::Duration;

use bytes::Bytes;
use carillon_keys::{Reading, StreamId, View};
use carillon_proto::{command, peer::StreamNames, resp::Encoder};
use carillon_status::Trouble;
use carillon_system::clock::unix_ms;
use tokio::{sync::oneshot, time::Instant};

use crate::{
    CloseReason, Shard,
    command::read::catch_up,
    connection::{Connection, reader::Reader},
    observe::losses::Loss,
    resume::relay,
};

/// The metric does not distinguish longer delays.
const READ_DELAY_MAX: Duration = Duration::from_secs(60);

/// The reply with which CLIENT UNBLOCK ends a wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Unblock {
    Timeout,
    Error,
}

/// Waits for entries and replies. Returns a reason if the connection must end.
///
/// Socket.IO's adapter reads again at once after an error or null, thousands of times a second. When the node stops, its clients
/// therefore get no reply but the end of the connection, and continue at another node.
///
/// Two things differ from Redis. A command behind a waiting XREAD ends the wait: older adapters use one connection for both. And a reader
/// that waited at `$` without a result continues there with its next `$`, so that it misses nothing between two requests.
pub(crate) async fn run(reader: &mut Reader<'_>, mut reading: Reading) -> Option<CloseReason> {
    let (shard, connection) = (reader.shard, reader.connection);
    let keys = &shard.node.keys;
    let until = reading.block_ms.filter(|ms| *ms > 0).map(|ms| Instant::now() + Duration::from_millis(ms));
    let (unblock, mut unblocked) = oneshot::channel();
    let (protocol, database, before) = {
        let mut state = connection.state.borrow_mut();
        state.unblock = Some(unblock);
        (state.protocol, state.database, state.last_reading.take())
    };
    // Subscribed before the first look, so that no entry is missed.
    let mut grown = keys.grown();
    let mut reply = Vec::new();
    let has_end = connection.relay.get().is_some() && reading.ids().any(|id| id == "$");
    let open_ends = keys.read(|keys| keys.at(database, unix_ms()).open_ends(&reading, before.as_ref()));
    let mut resolve =
        || keys.read(|keys| keys.at(database, unix_ms()).resolve(&mut reading, before.as_ref()));
    let mut resolved = resolve();
    if resolved.is_err() && shard.node.is_member {
        // A string in the place of a stream may be gone at the leader.
        if Box::pin(connection.unless_closing(catch_up(shard, connection))).await.is_none() {
            return connection.ending.reason().or(Some(CloseReason::Fenced));
        }
        resolved = resolve();
    }
    if let Err(error) = resolved {
        Encoder::new(&mut reply, protocol).error(error.to_string());
        reader.answer(reply.into());
        return None;
    }
    if has_end {
        relay::tell_reading(shard, connection, &reading);
    }
    if skip_earlier_entries(reader, &mut reading, database, &open_ends).await.is_none() {
        return connection.ending.reason();
    }
    let mut has_waited = false;
    let has_reply = loop {
        grown.mark_unchanged();
        let brief = keys.read(|keys| {
            let view = keys.at(database, unix_ms());
            // A later change of the client may have removed the entries that it has read at another node.
            let stored = connection
                .state
                .borrow()
                .movable
                .as_ref()
                .and_then(|movable| movable.numbering.stored_reply(&view));
            if let Some(stored) = stored {
                reply.extend_from_slice(stored);
                return Some(Some(unix_ms()));
            }
            check_overtaken(shard, connection, (&view, &reading), has_waited);
            view.briefly(|| view.read_streams(&reading, &mut Encoder::new(&mut reply, protocol)))
        });
        let found = if let Some(found) = brief {
            found
        } else {
            let own = reading.clone();
            let long = keys.read_at_length(move |keys| {
                let mut reply = Vec::new();
                (
                    keys.at(database, unix_ms()).read_streams(&own, &mut Encoder::new(&mut reply, protocol)),
                    reply,
                )
            });
            let Some(((found, entries), keys)) = Box::pin(connection.unless_closing(long)).await else {
                return connection.ending.reason();
            };
            check_overtaken(shard, connection, (&keys.at(database, unix_ms()), &reading), has_waited);
            reply = entries;
            found
        };
        if connection.is_closing() {
            return connection.ending.reason();
        }
        if let Some(oldest_ms) = found {
            let age = Duration::from_millis(unix_ms().saturating_sub(oldest_ms));
            // Clients can also choose ids that are no times.
            shard.stats().read_delay.record(age.min(READ_DELAY_MAX), 1);
            if has_waited && let Some(text) = denial(connection, &reading) {
                reply.clear();
                Encoder::new(&mut reply, protocol).error(text);
            }
            break true;
        }
        let timeout = async {
            match until {
                Some(until) => tokio::time::sleep_until(until).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            // The sender lives as long as the node.
            _ = grown.changed() => has_waited = true,
            () = timeout => break false,
            how = &mut unblocked => {
                if how == Ok(Unblock::Error) {
                    Encoder::new(&mut reply, protocol).error("UNBLOCKED client unblocked via CLIENT UNBLOCK");
                }
                break how == Ok(Unblock::Error);
            }
            ended = reader.wait_behind_command(until.is_none()) => match ended {
                Some(reason) => return Some(reason),
                None => break false,
            },
        }
    };
    connection.state.borrow_mut().has_read_streams = true;
    if !has_reply {
        connection.state.borrow_mut().last_reading = Some(reading);
        Encoder::new(&mut reply, protocol).null_array();
    } else if let Some(movable) = &mut connection.state.borrow_mut().movable {
        movable.numbering.keep_reply(&reply);
        movable.account(shard);
    }
    reader.answer(reply.into());
    None
}

/// Moves `$` behind the entries that only the leader has applied. `None` if the connection ends.
async fn skip_earlier_entries(
    reader: &Reader<'_>,
    reading: &mut Reading,
    database: u8,
    open: &[(usize, Bytes, Option<StreamId>)],
) -> Option<()> {
    let Some(census) = reader.shard.node.census.get().filter(|_| !open.is_empty()) else { return Some(()) };
    let keys = open.iter().map(|(_, key, _)| key.clone()).collect();
    let ends = census.stream_ends(StreamNames { database: database.into(), keys });
    let ends = reader.connection.unless_closing(async { Some(ends.await) }).await?;
    for ((at, _, earlier), last) in open.iter().zip(ends) {
        reading.skip_to(*at, earlier.map_or(last, |earlier| earlier.min(last)));
    }
    Some(())
}

/// Closes a reader that lacks entries which a limit has removed. Its next connection gets the remaining ones, so the first request of a
/// connection is always answered.
pub(crate) fn check_overtaken(
    shard: &Shard,
    connection: &Connection,
    (view, reading): (&View<'_>, &Reading),
    has_waited: bool,
) {
    let state = connection.state.borrow();
    let has_moved =
        state.movable.as_ref().is_some_and(|movable| movable.numbering.generation() > 1 && movable.has_moved);
    if (has_waited || has_moved || state.has_read_streams)
        && view.has_overtaken(reading, has_waited)
        && !connection.is_closing()
    {
        shard.node.losses.note(Loss::Reader, 1, Trouble::ReaderOvertaken);
        connection.close(CloseReason::EntriesEvicted);
    }
}

/// Why the user may not read these streams. Its rights may have changed while it waited.
fn denial(connection: &Connection, reading: &Reading) -> Option<String> {
    let spec = command::find(b"xread")?;
    let names: Vec<&[u8]> = reading.streams().collect();
    let args = [&[&b"xread"[..], b"streams"], &names[..], &vec![&b"0"[..]; names.len()]].concat();
    let user = &connection.state.borrow().user;
    let denied = user.check(spec, args.len(), |at| args[at]).err()?;
    (!connection.is_unchecked.get()).then(|| denied.text(&user.name, spec))
}
