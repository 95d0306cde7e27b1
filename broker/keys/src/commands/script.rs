//! EVAL with commands about keys.

use std::time::Duration;

use bytes::Bytes;
use carillon_proto::resp::{Encoder, Protocol, Request, Value, ValueDecoder, parse_integer};
use carillon_script::{Publish, Run, RunOptions, RunState};

use super::{Done, is, publish::keep};
use crate::{KeyError, Keyspace, Rules, database, item::KEY_BYTES};

/// Limit for the steps of a script. All nodes run it, and nothing else meanwhile.
const STEPS_MAX: usize = 500_000;

/// A step counts as reading this many bytes, so that a batch of many long scripts is divided.
const BYTES_OF_A_STEP: usize = 4;

/// Limits for the messages of a script, before the fifth rules.
const MESSAGES_MAX: usize = 1024;
const PUBLISHED_BYTES_MAX: usize = 16 * 1024 * 1024;

/// A counter or the token of a lock fits into this.
const SHORT_REPLY_BYTES: usize = 64;

pub(super) fn number_of_keys(request: Request<'_>) -> Result<usize, KeyError> {
    let count = parse_integer(request.arg(2)).and_then(|count| usize::try_from(count).ok());
    count.filter(|count| *count <= request.len() - 3).ok_or(KeyError::Syntax)
}

pub(super) fn run(keys: &mut Keyspace, request: Request<'_>, reply: &mut Encoder<'_>) -> Done {
    let script = keys.scripts.get(request.arg(1)).map_err(|error| KeyError::Script(error.to_string()))?;
    let count = number_of_keys(request)?;
    let copied = |from: usize| request.args(from).map(Bytes::copy_from_slice);
    // The scripts of a batch get different seeds, also if they change nothing.
    keys.revision += 1;
    let seed = (keys.now_ms() << 24) ^ keys.revision;
    let options = RunOptions { is_read_only: is(request.arg(0), "eval_ro"), steps_max: STEPS_MAX, seed };
    let mut run = Run::new(script, copied(3).take(count), copied(3 + count), options);
    let mut published_bytes = 0;
    while !keys.undo.is_due() {
        match run.go_on() {
            RunState::Keys(request) => run.answer(call(keys, request.as_request())),
            RunState::Publish(message) if keys.rules < Rules::Fifth => {
                run.answer(publish(keys, message, &mut published_bytes));
            }
            RunState::Publish(message) => {
                keys.note_read(KEY_BYTES + message.channel.len() + message.payload.len());
                run.answer_receivers(keep(keys, message)?);
            }
            RunState::Select(number) => run.answer(select(keys, number)),
            RunState::Time => run.answer_time(Duration::from_millis(keys.now_ms())),
            RunState::Busy => {}
            RunState::Done(result) => {
                result.write(reply);
                break;
            }
            RunState::Failed(failure) => {
                let text = failure.text_in(run.digest());
                reply.error(&text);
                // An error of the script itself keeps the earlier changes, as in Redis.
                if failure.is_limit {
                    keys.undo.demand(KeyError::Stopped(text));
                }
                break;
            }
        }
    }
    keys.note_read(run.steps() * BYTES_OF_A_STEP);
    Ok(())
}

fn select(keys: &mut Keyspace, number: i64) -> Result<Value, String> {
    keys.select(database(number).ok_or_else(|| KeyError::NoSuchDatabase.to_string())?);
    Ok(Value::Simple("OK".into()))
}

/// Keeps a message by the rules before the fifth, which give the script 0 receivers.
pub(super) fn publish(
    keys: &mut Keyspace,
    message: Publish,
    published_bytes: &mut usize,
) -> Result<Value, String> {
    let bytes = message.channel.len() + message.payload.len();
    if keys.published.messages.len() >= MESSAGES_MAX || *published_bytes + bytes > PUBLISHED_BYTES_MAX {
        return Err(format!(
            "ERR a script that uses keys may publish {MESSAGES_MAX} messages with {PUBLISHED_BYTES_MAX} bytes in all"
        ));
    }
    *published_bytes += bytes;
    keys.note_read(KEY_BYTES + bytes);
    keys.published.messages.push(message);
    Ok(Value::Integer(0))
}

/// Runs a command of a script.
pub(super) fn call(keys: &mut Keyspace, request: Request<'_>) -> Result<Value, String> {
    keys.check_reading().map_err(|error| error.to_string())?;
    // The limits for the memory apply after the script. Until then, it may write as much as it may read.
    keys.note_read(KEY_BYTES + request.args(0).map(<[u8]>::len).sum::<usize>());
    let mut reply = Vec::with_capacity(SHORT_REPLY_BYTES);
    let done = keys.try_run(request, &mut Encoder::new(&mut reply, Protocol::Resp2));
    done.map_err(|error| error.to_string())?;
    let decoded = ValueDecoder::new(usize::MAX).decode(&reply);
    Ok(decoded.ok().flatten().ok_or("ERR the reply cannot be read")?.0)
}
