//! `string`, without patterns.

use std::ops::Range;

use super::{Arguments, Many, Native, One, RESULTS_MAX, format::format, many, one};
use crate::{fault::Fault, value::Value};

pub(super) static FUNCTIONS: &[Native] = &[
    many("byte", byte),
    one("char", |args| {
        args.heap.budget.make(args.values.len())?;
        let bytes = (0..args.values.len())
            .map(|at| u8::try_from(args.int(at)?).map_err(|_| args.bad(at, "invalid value")));
        bytes.collect::<Result<Vec<u8>, _>>().map(Value::from)
    }),
    one("format", format),
    one("len", |args| Ok(args.text(0)?.len().into())),
    one("lower", |args| changed(args, <[u8]>::make_ascii_lowercase)),
    one("rep", |args| {
        let (text, times) = (args.text(0)?, args.int(1)?.max(0) as usize);
        args.heap.budget.make(text.len().saturating_mul(times))?;
        Ok(text.repeat(times).into())
    }),
    one("reverse", |args| changed(args, <[u8]>::reverse)),
    one("sub", |args| {
        let text = args.text(0)?;
        Ok(Value::Text(text.slice(range(text.len(), args.long(1)?, args.optional(2, Arguments::long, -1)?))))
    }),
    one("upper", |args| changed(args, <[u8]>::make_ascii_uppercase)),
];

/// Positions start at 1, and negative ones count from the end.
fn range(len: usize, first: i64, last: i64) -> Range<usize> {
    let from_start = |at: i64| if at < 0 { at + len as i64 + 1 } else { at };
    let end = from_start(last).clamp(0, len as i64);
    (from_start(first) - 1).clamp(0, end) as usize..end as usize
}

fn byte(args: &mut Arguments<'_>) -> Many {
    let (text, first) = (args.text(0)?, args.optional(1, Arguments::long, 1)?);
    let bytes = &text[range(text.len(), first, args.optional(2, Arguments::long, first)?)];
    if (bytes.len() + args.values.len()) as i64 > RESULTS_MAX {
        return Err(Fault::Here("stack overflow (string slice too long)".into()));
    }
    Ok(bytes.iter().map(|byte| usize::from(*byte).into()).collect())
}

fn changed(args: &mut Arguments<'_>, change: fn(&mut [u8])) -> One {
    let text = args.text(0)?;
    args.heap.budget.make(text.len())?;
    let mut text = text.to_vec();
    change(&mut text);
    Ok(text.into())
}
