//! The global functions.

use bytes::Bytes;

use super::{Arguments, Body, Many, Native, One, many, one, table};
use crate::{
    budget::Budget,
    fault::Fault,
    number,
    value::{Value, before_zero},
};

pub(super) static FUNCTIONS: &[Native] = &[
    many("assert", assert),
    one("error", |args| {
        let level = args.optional(1, Arguments::int, 1)?;
        Err(Fault::Raised(args.get(0).clone(), level.max(0) as usize))
    }),
    many("ipairs", |args| {
        Ok(vec![Value::Native(&NEXT_ITEM), Value::Table(args.table(0)?), Value::Number(0.0)])
    }),
    many("next", next),
    many("pairs", |args| Ok(vec![Value::Native(&NEXT_ENTRY), Value::Table(args.table(0)?), Value::Nil])),
    Native { name: "pcall", body: Body::Pcall },
    many("select", select),
    one("tonumber", tonumber),
    one("tostring", |args| shown(args.any(0)?, &mut args.heap.budget).map(Value::Text)),
    one("type", |args| Ok(args.any(0)?.type_name().into())),
    many("unpack", table::unpack),
];

static NEXT_ENTRY: Native = many("(for generator)", next);
static NEXT_ITEM: Native = many("(for generator)", |args| {
    let key = Value::Number((args.int(1)? + 1) as f64);
    let item = args.heap.tables[args.table(0)?].get(&key);
    Ok(if item.is_nil() { Vec::new() } else { vec![key, item.clone()] })
});

/// `tostring`. A table or a function shows its number in the run, because an address would differ between nodes.
pub(crate) fn shown(value: &Value, budget: &mut Budget) -> Result<Bytes, Fault> {
    Ok(match value {
        Value::Bool(truth) => if *truth { "true" } else { "false" }.into(),
        Value::Table(at) | Value::Closure(at) => format!("{}: {at:#014x}", value.type_name()).into(),
        Value::Native(native) => format!("function: {}", native.name).into(),
        _ => budget.text_of(value)?.unwrap_or("nil".into()),
    })
}

fn assert(args: &mut Arguments<'_>) -> Many {
    if args.any(0)?.is_true() {
        return Ok(args.values.to_vec());
    }
    let text = args.optional(1, Arguments::text, "assertion failed!".into())?;
    Err(Fault::Raised(Value::Text(text.slice_ref(before_zero(&text))), 1))
}

fn next(args: &mut Arguments<'_>) -> Many {
    args.get(1).check_known()?;
    let entry = args.heap.tables[args.table(0)?].next(args.get(1), &mut args.heap.budget)?;
    Ok(entry.map_or_else(|| vec![Value::Nil], Vec::from))
}

fn select(args: &mut Arguments<'_>) -> Many {
    if matches!(args.get(0), Value::Text(text) if text.starts_with(b"#")) {
        return Ok(vec![(args.values.len() - 1).into()]);
    }
    let (first, len) = (args.int(0)?, args.values.len() as i64);
    match if first < 0 { len + first } else { first.min(len) } {
        first @ 1.. => Ok(args.values[first as usize..].to_vec()),
        _ => Err(args.bad(0, "index out of range")),
    }
}

fn tonumber(args: &mut Arguments<'_>) -> One {
    let number = match args.optional(1, Arguments::int, 10)? {
        10 => args.heap.budget.number_of(args.any(0)?)?,
        base => {
            let text = args.text(0)?;
            if !(2..=36).contains(&base) {
                return Err(args.bad(1, "base out of range"));
            }
            args.heap.budget.scan(text.len())?;
            number::parse_in_base(&text, base as u32)
        }
    };
    Ok(number.map_or(Value::Nil, Value::Number))
}
