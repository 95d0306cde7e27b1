//! [EVAL](https://redis.io/docs/latest/commands/eval/) and SCRIPT, for scripts that publish or use keys.

use std::sync::Arc;

use bytes::Bytes;
use carillon_keys::NOSCRIPT;
use carillon_proto::{command::CommandId as Id, resp::parse_integer};
use carillon_script::Script;

use crate::{
    command::{
        dispatch::{Call, Flow},
        script::{Source, Wanted},
        unknown,
    },
    resume::session::tell_script,
};

/// Length of a script's digest.
const DIGEST_LEN: usize = 40;

/// EVAL, EVALSHA, and their forms that only read.
pub(super) fn eval(call: &Call<'_>) -> Flow {
    wanted(call).map_or_else(|text| call.error(text), Flow::Script)
}

/// The script of such a command with its arguments, or the error.
pub(crate) fn wanted(call: &Call<'_>) -> Result<Wanted, String> {
    let digest = match (call.spec.id, std::str::from_utf8(call.arg(1))) {
        (Id::Eval | Id::EvalRo, _) => None,
        (_, Ok(digest)) if digest.len() == DIGEST_LEN => Some(digest),
        _ => return Err(NOSCRIPT.to_owned()),
    };
    let (keys, args) = arguments(call)?;
    let is_alone =
        || call.shard.node.census.get().is_none() && call.connection.state.borrow().movable.is_none();
    let source = match digest.map(|digest| (digest, find(call, digest))) {
        None => Source::Known(load(call, 1)?),
        Some((_, Some(script))) => Source::Known(script),
        Some((_, None)) if is_alone() => return Err(NOSCRIPT.to_owned()),
        Some((digest, None)) => Source::Unknown(digest.to_owned()),
    };
    Ok(Wanted { source, keys, args, is_read_only: matches!(call.spec.id, Id::EvalRo | Id::EvalshaRo) })
}

pub(super) fn script_load(call: &Call<'_>) -> Flow {
    match load(call, 2) {
        Ok(script) => call.reply(|reply| reply.bulk(&script.digest)),
        Err(text) => call.error(text),
    }
}

pub(super) fn script_exists(call: &Call<'_>) -> Flow {
    let is_known = |digest| std::str::from_utf8(digest).is_ok_and(|digest| find(call, digest).is_some());
    let known: Vec<bool> = call.request.args(2).map(is_known).collect();
    call.reply(|reply| {
        reply.array(known.len());
        known.into_iter().for_each(|is_known| reply.integer(u8::from(is_known)));
    })
}

/// The script with this digest. The client relies on it from now on.
fn find(call: &Call<'_>, digest: &str) -> Option<Arc<Script>> {
    call.shard.node.scripts.get(digest).inspect(|script| tell_script(call.shard, call.connection, script))
}

pub(super) fn script_flush(call: &Call<'_>) -> Flow {
    let is_known = call.len() == 2 || call.len() == 3 && (call.is(2, "SYNC") || call.is(2, "ASYNC"));
    if !is_known {
        return call.error("ERR SCRIPT FLUSH only support SYNC|ASYNC option");
    }
    call.shard.node.scripts.flush();
    call.ok()
}

/// The script at `at`, or its error. A command that scripts may not call counts as an unknown command.
fn load(call: &Call<'_>, at: usize) -> Result<Arc<Script>, String> {
    call.shard.node.scripts.load(call.arg(at)).map_err(|error| {
        let wanted =
            error.command.as_ref().and_then(|name| carillon_proto::command::name_in_redis(name.as_bytes()));
        unknown::note(call, &format!("eval|{}", wanted.as_deref().unwrap_or("other")));
        format!("ERR {error}")
    })
}

/// KEYS and ARGV, after the number of keys.
fn arguments(call: &Call<'_>) -> Result<(Vec<Bytes>, Vec<Bytes>), &'static str> {
    let keys = parse_integer(call.arg(2)).ok_or("ERR value is not an integer or out of range")?;
    let keys = usize::try_from(keys).map_err(|_| "ERR Number of keys can't be negative")?;
    if keys > call.len() - 3 {
        return Err("ERR Number of keys can't be greater than number of args");
    }
    let all = || call.request.args(3).map(Bytes::copy_from_slice);
    Ok((all().take(keys).collect(), all().skip(keys).collect()))
}
