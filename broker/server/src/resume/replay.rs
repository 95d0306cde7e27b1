//! Sends missed messages to a resuming client, no faster than it reads.

use std::time::{Duration, Instant};

use carillon_proto::{
    gap::GapError,
    position::{Cursor, Gap, Origin},
};

use crate::{connection::reader::Reader, subscriptions::change};

/// Unread output above which the replay waits.
const WAITING_BYTES_MAX: usize = 256 * 1024;

/// How long the node waits for a view that the client already knows, and for the messages of other nodes. After that, another node may serve the
/// client better.
const EARLY_TIME_MAX: Duration = Duration::from_secs(5);

/// First and last interval of the checks for them. It doubles each time: thousands of clients may wait.
const EARLY_PAUSE: Duration = Duration::from_millis(5);
const EARLY_PAUSE_MAX: Duration = Duration::from_millis(320);

/// A request of CARILLON SUBSCRIBE.
#[derive(Debug)]
pub(crate) struct Replay {
    /// The position; `None` to start now.
    pub(crate) cursor: Option<Cursor>,
    /// Whether the client wants all missed messages or nothing.
    pub(crate) is_strict: bool,
}

/// The result of a step.
#[derive(Debug)]
pub(crate) enum ReplayProgress {
    /// More messages follow from this cursor.
    More(Cursor),
    /// The node does not have the client's view or messages yet.
    Early(Cursor),
    /// The client has all missed messages, and gets new ones.
    Done,
    /// The client got nothing, because messages of this many origins are no longer available.
    Missing(usize),
}

/// Replays the missed messages. Returns the reply, unless the connection ends.
pub(crate) async fn run(reader: &Reader<'_>, replay: Replay) -> Option<Vec<u8>> {
    let (shard, connection) = (reader.shard, reader.connection);
    let Replay { mut cursor, is_strict } = replay;
    let (mut is_first, began, mut pause) = (true, Instant::now(), EARLY_PAUSE);
    let has_missed_bridged = cursor.is_some() && shard.has_missed_bridged(connection);
    if has_missed_bridged && !is_strict {
        // These messages have never had a number.
        let gap = Gap { origin: Origin::UNKNOWN, first: 1, last: None };
        shard.hub.borrow_mut().tell_gap(connection.seat, &gap);
    }
    let origins = loop {
        if has_missed_bridged && is_strict {
            break Some(1);
        }
        while shard.hub.borrow().unsent_bytes(connection.seat) > WAITING_BYTES_MAX {
            if connection.is_closing() {
                return None;
            }
            reader.wait_for_room().await;
        }
        let mut answer = shard.ask_recent(connection, cursor.take(), is_strict && is_first);
        is_first = false;
        let step = loop {
            tokio::select! {
                step = &mut answer => break step.ok()?,
                () = reader.wait_for_room() => if connection.is_closing() { return None },
            }
        };
        match step {
            ReplayProgress::More(next) => cursor = Some(next),
            ReplayProgress::Early(same) if began.elapsed() < EARLY_TIME_MAX => {
                (cursor, is_first) = (Some(same), true);
                tokio::time::sleep(pause).await;
                pause = (2 * pause).min(EARLY_PAUSE_MAX);
            }
            ReplayProgress::Early(_) => break None,
            ReplayProgress::Done => return Some(b"+OK\r\n".to_vec()),
            ReplayProgress::Missing(origins) => break Some(origins as u64),
        }
    };
    shard.note_sent_away(connection);
    change::unsubscribe_from_everything_in_turns(shard, connection).await;
    Some(format!("-{}\r\n", GapError { origins }.text()).into_bytes())
}
