//! EVAL with commands about keys.

use std::sync::Arc;

use bytes::Bytes;
use carillon_proto::resp::{Encoder, OwnedRequest, Protocol, Request, Value, ValueDecoder, parse_integer};
use carillon_script::{Publish, Run, RunState, Script, Value as LuaValue, digest};

use super::{Done, is};
use crate::{KeyError, Keyspace, Rules, database, keyspace::KEY_BYTES};

/// How long a script may run, in slices of some 10,000 steps. All nodes run it, and nothing else meanwhile.
const SLICES_MAX: usize = 20;

/// Limits for the messages of a script. They are sent together, without waiting for slow subscribers in between.
const MESSAGES_MAX: usize = 1024;
const PUBLISHED_BYTES_MAX: usize = 16 * 1024 * 1024;

/// Runs a script as a whole.
pub(super) fn eval(keys: &mut Keyspace, request: Request<'_>, reply: &mut Encoder<'_>) -> Done {
    let selected = keys.database();
    let done = run(keys, request, reply);
    // SELECT in a script has no effect on its client.
    keys.select(selected);
    done
}

fn run(keys: &mut Keyspace, request: Request<'_>, reply: &mut Encoder<'_>) -> Done {
    let source = Bytes::copy_from_slice(request.arg(1));
    let digest = digest(&source);
    let script =
        Script::compile(source, digest.clone()).map_err(|error| KeyError::Script(error.to_string()))?;
    // Older versions reject such a script before it runs.
    if script.publishes() && keys.rules < Rules::Second {
        return Err(KeyError::NeedsUpgrade("a script that uses keys and publishes"));
    }
    for spec in script.commands.iter().filter(|spec| spec.is_about_keys()) {
        keys.rules.admit(spec)?;
    }
    let count = parse_integer(request.arg(2)).and_then(|count| usize::try_from(count).ok());
    let count = count.filter(|count| *count <= request.len() - 3).ok_or(KeyError::Syntax)?;
    let copied = |from: usize| request.args(from).map(Bytes::copy_from_slice);
    let listed: Vec<Bytes> = copied(3).take(count).collect();
    let is_read_only = is(request.arg(0), "eval_ro");
    let mut run = Run::new(Arc::new(script), listed, copied(3 + count).collect(), is_read_only);
    let (mut slices, mut published_bytes) = (0, 0);
    loop {
        match run.go_on() {
            RunState::Keys(args) => run.answer(call(keys, &args)),
            RunState::Publish(message) => run.answer(publish(keys, message, &mut published_bytes)),
            RunState::Busy if slices < SLICES_MAX => slices += 1,
            RunState::Busy => {
                return Err(KeyError::Script("the script runs too long, and stopped".to_owned()));
            }
            RunState::Done(value) => {
                value.write(reply);
                return Ok(());
            }
            RunState::Failed(failure) => {
                reply.error(failure.text_in(&digest));
                return Ok(());
            }
        }
    }
}

/// Keeps a message for the node of the client. The script gets 0 receivers: it must run in the same way on all nodes, and after a restart.
fn publish(keys: &mut Keyspace, message: Publish, published_bytes: &mut usize) -> Result<LuaValue, String> {
    let bytes = message.channel.len() + message.payload.len();
    if keys.published.len() >= MESSAGES_MAX || *published_bytes + bytes > PUBLISHED_BYTES_MAX {
        return Err(format!(
            "ERR a script that uses keys may publish {MESSAGES_MAX} messages with {PUBLISHED_BYTES_MAX} bytes in all"
        ));
    }
    *published_bytes += bytes;
    keys.note_read(KEY_BYTES + bytes);
    keys.published.push(message);
    Ok(LuaValue::Number(0.0))
}

/// Runs a command of a script, and converts its reply.
fn call(keys: &mut Keyspace, args: &[Bytes]) -> Result<LuaValue, String> {
    if keys.has_read_enough() {
        return Err(KeyError::TooMuchAtOnce.to_string());
    }
    if is(&args[0], "select") {
        let wanted = args.get(1).and_then(|number| parse_integer(number)).and_then(database);
        keys.select(wanted.ok_or("ERR DB index is out of range")?);
        return Ok(LuaValue::Status("OK".into()));
    }
    // The limits for the memory apply after the script. Until then, it may write as much as it may read.
    keys.note_read(KEY_BYTES + args.iter().map(Bytes::len).sum::<usize>());
    let (request, mut reply) = (OwnedRequest::from_args(args), Vec::new());
    let done = keys.try_run(request.as_request(), &mut Encoder::new(&mut reply, Protocol::Resp2));
    done.map_err(|error| error.to_string())?;
    let decoded = ValueDecoder::new(usize::MAX).decode(&reply);
    let (value, _) = decoded.ok().flatten().ok_or("ERR the reply cannot be read")?;
    Ok(match value {
        Value::Error(text) => return Err(text),
        Value::Integer(number) => LuaValue::Number(number as f64),
        Value::Bulk(text) => LuaValue::Text(text.into()),
        Value::Simple(text) => LuaValue::Status(text.into()),
        Value::Null => LuaValue::Bool(false),
        Value::Array(values) => {
            let texts = values.into_iter().map(|value| match value {
                Value::Bulk(text) => Ok(LuaValue::Text(text.into())),
                Value::Null => Ok(LuaValue::Bool(false)),
                _ => Err("ERR scripts cannot read entries of streams here".to_owned()),
            });
            LuaValue::List(texts.collect::<Result<_, _>>()?)
        }
        _ => return Err("ERR scripts cannot read this reply here".to_owned()),
    })
}
