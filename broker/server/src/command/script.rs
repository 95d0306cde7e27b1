//! Runs scripts. Each publish of a script is a publish of its client.

use std::sync::Arc;

use bytes::Bytes;
use carillon_keys::{KeyError, NOSCRIPT, Proposal, database};
use carillon_proto::{command, notice::Notice, resp::Value};
use carillon_script::{Failure, Publish, Reply, Run, RunOptions, RunState, Script};
use carillon_system::clock::unix_time;

use crate::{
    CloseReason, Shard, access,
    command::{handlers::keys, oversized},
    connection::{Connection, in_flight::Kind, reader::Reader},
    observe::monitor,
    resume::{relay::until_everywhere, session::tell_script},
};

/// Limit for the steps of a script without keys. Other clients are served while it runs.
const STEPS_MAX: usize = 40_000_000;

/// A script that a client wants to run.
#[derive(Debug)]
pub(crate) struct Wanted {
    pub(crate) source: Source,
    pub(crate) keys: Vec<Bytes>,
    pub(crate) args: Vec<Bytes>,
    pub(crate) is_read_only: bool,
}

/// Where a script is.
#[derive(Debug)]
pub(crate) enum Source {
    /// This node has it.
    Known(Arc<Script>),
    /// Another node may have the script with this digest.
    Unknown(String),
}

/// Runs a script and replies. Returns a reason if the connection must end.
///
/// The reply waits until all its publishes are complete, as for a client's PUBLISH. A script that uses the
/// number of receivers waits after each message. Other scripts continue at once, like a pipelining client.
pub(crate) async fn run(reader: &Reader<'_>, wanted: Wanted) -> Option<CloseReason> {
    let (shard, connection) = (reader.shard, reader.connection);
    let Wanted { source, keys, args, is_read_only } = wanted;
    let Some(script) = find(reader, source).await else {
        refuse_unknown(shard, connection);
        return None;
    };
    if script.uses_keys() {
        if script.publishes() {
            let held = shard.memory_account.part();
            held.set(keys.iter().chain(&args).map(Bytes::len).sum());
            wait_before_messages_in_log(reader).await;
        }
        if !connection.is_closing() {
            keys::run_script(shard, connection, &script, (&keys, &args), is_read_only);
        }
        return None;
    }
    let options = RunOptions { is_read_only, steps_max: STEPS_MAX, seed: rand::random() };
    let run = Run::new(script, keys, args, options);
    let is_held = shard.hub.borrow_mut().hold_messages_of_subscriber(connection.seat);
    let reason = run_to_its_end(reader, run).await;
    if is_held {
        shard.hub.borrow_mut().release_messages(connection.seat);
        shard.schedule_flush();
    }
    reason
}

/// The script, if any node has it.
pub(crate) async fn find(reader: &Reader<'_>, source: Source) -> Option<Arc<Script>> {
    match source {
        Source::Known(script) => Some(script),
        Source::Unknown(digest) => {
            // Another shard may have flushed the script since it joined the requests in flight.
            wait_until_answered(reader).await;
            let fetched = reader.shard.node.scripts.fetch(&reader.shard.node, digest).await;
            fetched.inspect(|script| tell_script(reader.shard, reader.connection, script))
        }
    }
}

/// Replies with NOSCRIPT. The client then sends the text as a new command, so a repeated script must not have run at another node.
fn refuse_unknown(shard: &Shard, connection: &Connection) {
    if connection.state.borrow().repeated_by() > 0 {
        connection.propose(shard, Kind::Change, (0, 0), |proposer, number| Proposal {
            proposer,
            number,
            lacks_script: true,
            is_short: true,
            ..Proposal::default()
        });
        return;
    }
    if let Some(movable) = &mut connection.state.borrow_mut().movable {
        movable.numbering.keep_reply(format!("-{NOSCRIPT}\r\n").as_bytes());
        movable.account(shard);
    }
    connection.reply_error(shard, NOSCRIPT);
}

async fn run_to_its_end(reader: &Reader<'_>, mut run: Run) -> Option<CloseReason> {
    let (shard, connection) = (reader.shard, reader.connection);
    let held = shard.memory_account.part();
    let mut published = 0;
    let outcome = loop {
        if let Some(reason) = connection.ending.reason() {
            return Some(reason);
        }
        match run.go_on() {
            RunState::Publish(publish) => {
                if let Err(text) =
                    objection(shard, connection, &[&publish.command, &publish.channel, &publish.payload])
                {
                    run.answer(Err(text));
                    continue;
                }
                let notice = oversized::notice_for(shard, publish.as_message());
                if notice.is_some() {
                    oversized::note_message(
                        shard,
                        connection,
                        (publish.kind, &publish.channel),
                        publish.payload.len() as u64,
                    );
                }
                connection.publish_for_script(
                    shard,
                    notice.as_deref().map_or(publish.as_message(), Notice::message),
                    published,
                );
                published += 1;
                note_published(shard, connection, &publish);
                held.set(run.held_bytes());
                if publish.is_counted {
                    wait_until_answered(reader).await;
                } else {
                    wait_until_next_may_go(reader).await;
                }
                if let Some(until) = connection.waiting.take_delay() {
                    reader.wait_for_subscribers(until).await;
                }
                run.answer(Ok(Value::Integer(connection.last_receivers.get() as i64)));
                shard.wait_for_a_turn().await;
            }
            // Channels belong to no database.
            RunState::Select(number) => run.answer(match database(number) {
                Some(_) => Ok(Value::Simple("OK".into())),
                None => Err(KeyError::NoSuchDatabase.to_string()),
            }),
            RunState::Time => match objection(shard, connection, &[b"time"]) {
                Ok(()) => run.answer_time(unix_time()),
                Err(text) => run.answer(Err(text)),
            },
            // Such scripts run in the log.
            RunState::Keys(_) => run.answer(Err("ERR this script uses keys".to_owned())),
            RunState::Busy => {
                held.set(run.held_bytes());
                tokio::task::yield_now().await;
            }
            RunState::Done(value) => break Ok(value),
            RunState::Failed(failure) => break Err(failure),
        }
    };
    wait_until_answered(reader).await;
    if connection.ending.reason().is_none() {
        answer(shard, connection, run.digest(), outcome);
    }
    connection.ending.reason()
}

/// Waits until all publishes of the connection have their replies.
pub(crate) async fn wait_until_answered(reader: &Reader<'_>) {
    while !reader.connection.is_closing() && reader.connection.requests_in_flight() > 0 {
        reader.wait_for_room().await;
    }
}

/// The messages of the log reach a node on every way, and would overtake a PUBLISH that has not reached that node. After the commit, they
/// cannot wait for other nodes that are behind.
pub(crate) async fn wait_before_messages_in_log(reader: &Reader<'_>) {
    if reader.connection.in_flight().has_publish() {
        wait_until_answered(reader).await;
    }
    let node = &reader.shard.node;
    if let Some(stamp) = node.lacked.get().and(reader.connection.lacked_publish.take()) {
        let everywhere = until_everywhere(reader.shard, stamp, node.census.get().cloned());
        reader.hold_back_for_others(async { drop(everywhere.await) }).await;
    }
    wait_until_next_may_go(reader).await;
}

/// Waits until the connection may publish again: too many messages may be in flight, or other nodes behind.
async fn wait_until_next_may_go(reader: &Reader<'_>) {
    let connection = reader.connection;
    while !connection.is_closing()
        && (connection.has_many_in_flight() || connection.waits_for_peers(reader.shard))
    {
        reader.wait_for_room().await;
    }
}

/// Why the client's user may not run this command of a script.
fn objection(shard: &Shard, connection: &Connection, args: &[&[u8]]) -> Result<(), String> {
    if connection.is_unchecked.get() {
        return Ok(());
    }
    let Some(spec) = command::find(args[0]) else { return Ok(()) };
    let user = Arc::clone(&connection.state.borrow().user);
    user.check(spec, args.len(), |at| args[at]).map_err(|denied| {
        access::note_denied_in_script(
            shard,
            connection,
            spec,
            denied,
            args.get(1).copied().unwrap_or_default(),
        );
        let text = denied.text(&user.name, spec);
        format!("ERR ACL failure in script: {}", text.strip_prefix("NOPERM ").unwrap_or(&text))
    })
}

/// Counts a publish of a script, and shows it to MONITOR.
pub(crate) fn note_published(shard: &Shard, connection: &Connection, publish: &Publish) {
    let Publish { command, channel, payload, .. } = publish;
    let stats = shard.stats();
    stats.commands.add(1);
    if let Some(spec) = command::find(command) {
        stats.by_command.of(spec.id).calls.add(1);
    }
    monitor::show_from_script(shard, connection, [command, channel, payload]);
}

fn answer(shard: &Shard, connection: &Connection, digest: &str, outcome: Result<Reply, Failure>) {
    let result = outcome.unwrap_or_else(|failure| Reply::Error(failure.text_in(digest).into()));
    if let Reply::Error(text) = &result {
        shard.stats().count_error(text);
    }
    connection.reply(shard, |reply| result.write(reply));
}
