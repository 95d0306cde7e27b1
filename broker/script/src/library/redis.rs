//! `redis`.

use super::{Arguments, Body, Native, One, many, one};
use crate::{
    digest,
    fault::Fault,
    reply::is_line_end,
    value::{Value, before_zero},
};

/// As in Redis, this is a result and does not end the script.
const WRONG_ARGUMENTS: &[u8] = b"ERR wrong number or type of arguments";

/// SHA-1 in hexadecimal counts as this many steps, and one more for every four bytes.
const STEPS_OF_A_DIGEST: usize = 50;

pub(super) static FUNCTIONS: &[Native] = &[
    Native { name: "call", body: Body::Command { is_protected: false } },
    Native { name: "pcall", body: Body::Command { is_protected: true } },
    one("error_reply", error_reply),
    // Every node would write the line, and again after each restart.
    many("log", |_| Ok(Vec::new())),
    // Scripts for Redis 4 call it before TIME.
    one("replicate_commands", |_| Ok(Value::Bool(true))),
    one("sha1hex", sha1hex),
    one("status_reply", |args| match args.values {
        [Value::Text(text)] => args.heap.with_field("ok", &[text]),
        _ => args.heap.with_field("err", &[WRONG_ARGUMENTS]),
    }),
];

fn error_reply(args: &mut Arguments<'_>) -> One {
    let [Value::Text(text)] = args.values else { return args.heap.with_field("err", &[WRONG_ARGUMENTS]) };
    args.heap.budget.scan(text.len())?;
    let text = before_zero(text.strip_prefix(b"-").unwrap_or(text));
    // A single word has no error code.
    let (code, text) = memchr::memchr(b' ', text).map_or((&b"ERR "[..], text), |at| text.split_at(at + 1));
    let text = &text[text.iter().take_while(|byte| is_line_end(**byte)).count()..];
    let len = text.len() - text.iter().rev().take_while(|byte| is_line_end(**byte)).count();
    args.heap.with_field("err", &[code, &text[..len]])
}

fn sha1hex(args: &mut Arguments<'_>) -> One {
    let [value] = args.values else {
        return Err(Fault::Raised(args.heap.with_field("err", &[b"ERR wrong number of arguments"])?, 0));
    };
    let text = args.heap.budget.text_of(value)?.unwrap_or_default();
    args.heap.budget.spend(STEPS_OF_A_DIGEST + text.len() / 4)?;
    args.heap.budget.join(&[digest(&text).as_bytes()])
}
