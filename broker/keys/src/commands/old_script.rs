//! EVAL by the first and second rules, with the [old interpreter](carillon_script::old).

use std::sync::Arc;

use bytes::Bytes;
use carillon_proto::resp::{Encoder, OwnedRequest, Request, Value, parse_integer};
use carillon_script::{
    digest,
    old::{OldRun, OldRunState, OldScript, OldValue},
};

use super::{
    Done, is,
    script::{self, number_of_keys, publish},
};
use crate::{KeyError, Keyspace, Rules, database};

/// How long a script may run, in slices of some 10,000 steps. All nodes run it, and nothing else meanwhile.
const SLICES_MAX: usize = 20;

pub(super) fn run(keys: &mut Keyspace, request: Request<'_>, reply: &mut Encoder<'_>) -> Done {
    // The node of the client has compiled it with its own version.
    let script = OldScript::compile(request.arg(1)).map_err(|_| KeyError::NeedsUpgrade("this script"))?;
    // Older versions reject such a script before it runs.
    if script.publishes() && keys.rules < Rules::Second {
        return Err(KeyError::NeedsUpgrade("a script that uses keys and publishes"));
    }
    for spec in script.commands.iter().filter(|spec| spec.is_about_keys()) {
        keys.rules.admit(spec)?;
    }
    let count = number_of_keys(request)?;
    let copied = |from: usize| request.args(from).map(Bytes::copy_from_slice);
    let listed: Vec<Bytes> = copied(3).take(count).collect();
    let is_read_only = is(request.arg(0), "eval_ro");
    let mut run = OldRun::new(Arc::new(script), listed, copied(3 + count).collect(), is_read_only);
    let (mut slices, mut published_bytes) = (0, 0);
    loop {
        match run.go_on() {
            OldRunState::Keys(args) => run.answer(call(keys, &args)),
            OldRunState::Publish(message) => {
                run.answer(publish(keys, message, &mut published_bytes).map(|_| OldValue::Number(0.0)));
            }
            OldRunState::Busy if slices < SLICES_MAX => slices += 1,
            OldRunState::Busy => {
                return Err(KeyError::Script("the script runs too long, and stopped".to_owned()));
            }
            OldRunState::Done(value) => {
                value.write(reply);
                return Ok(());
            }
            OldRunState::Failed(failure) => {
                reply.error(failure.text_in(&digest(request.arg(1))));
                return Ok(());
            }
        }
    }
}

/// Runs a command of a script, and converts its reply.
fn call(keys: &mut Keyspace, args: &[Bytes]) -> Result<OldValue, String> {
    if keys.has_read_enough() {
        return Err(KeyError::TooMuchAtOnce.to_string());
    }
    if is(&args[0], "select") {
        let wanted = args.get(1).and_then(|number| parse_integer(number)).and_then(database);
        keys.select(wanted.ok_or("ERR DB index is out of range")?);
        return Ok(OldValue::Status("OK".into()));
    }
    Ok(match script::call(keys, OwnedRequest::from_args(args).as_request())? {
        Value::Error(text) => return Err(text),
        Value::Integer(number) => OldValue::Number(number as f64),
        Value::Bulk(text) => OldValue::Text(text.into()),
        Value::Simple(text) => OldValue::Status(text.into()),
        Value::Null => OldValue::Bool(false),
        Value::Array(values) => {
            let texts = values.into_iter().map(|value| match value {
                Value::Bulk(text) => Ok(OldValue::Text(text.into())),
                Value::Null => Ok(OldValue::Bool(false)),
                _ => Err("ERR scripts cannot read entries of streams here".to_owned()),
            });
            OldValue::List(texts.collect::<Result<_, _>>()?)
        }
        _ => return Err("ERR scripts cannot read this reply here".to_owned()),
    })
}
