//! `table` and `unpack`: functions for a table whose keys are 1, 2, 3 and so on.

use bytes::Bytes;

use super::{Arguments, Many, Native, One, RESULTS_MAX, many, one};
use crate::{fault::Fault, heap::Heap, value::Value};

pub(super) static FUNCTIONS: &[Native] = &[
    one("concat", concat),
    one("getn", |args| Ok(Value::Number(list(args)?.1 as f64))),
    many("insert", insert),
    many("remove", remove),
];

/// The first argument and its length.
fn list(args: &mut Arguments<'_>) -> Result<(usize, i64), Fault> {
    let table = args.table(0)?;
    Ok((table, args.heap.tables[table].len(&mut args.heap.budget)? as i64))
}

fn get(heap: &Heap, table: usize, key: i64) -> Value {
    heap.tables[table].get(&Value::Number(key as f64)).clone()
}

fn set(heap: &mut Heap, table: usize, key: i64, value: Value) -> Result<(), Fault> {
    heap.budget.spend(2)?;
    heap.tables[table].set(Value::Number(key as f64), value, &mut heap.budget)
}

fn copy(heap: &mut Heap, table: usize, from: i64, to: i64) -> Result<(), Fault> {
    set(heap, table, to, get(heap, table, from))
}

pub(super) fn unpack(args: &mut Arguments<'_>) -> Many {
    let (table, len) = list(args)?;
    let (first, last) = (args.optional(1, Arguments::int, 1)?, args.optional(2, Arguments::int, len)?);
    if last - first + 1 + args.values.len() as i64 > RESULTS_MAX {
        return Err(Fault::Here("too many results to unpack".into()));
    }
    Ok((first..=last).map(|key| get(args.heap, table, key)).collect())
}

fn concat(args: &mut Arguments<'_>) -> One {
    let separator = args.optional(1, Arguments::text, Bytes::new())?;
    let (table, len) = list(args)?;
    let (first, last) = (args.optional(2, Arguments::int, 1)?, args.optional(3, Arguments::int, len)?);
    let mut text = Vec::new();
    for key in first..=last {
        let (item, budget) = (get(args.heap, table, key), &mut args.heap.budget);
        let Some(part) = budget.text_of(&item)? else {
            let found = item.type_name();
            return Err(Fault::Here(format!("invalid value ({found}) at index {key} in table for 'concat'")));
        };
        budget.append(&mut text, &part)?;
        if key < last {
            budget.append(&mut text, &separator)?;
        }
    }
    Ok(text.into())
}

fn insert(args: &mut Arguments<'_>) -> Many {
    let (table, len) = list(args)?;
    let (key, value) = match args.values {
        [_, value] => (len + 1, value),
        [_, _, value] => (args.int(1)?, value),
        _ => return Err(Fault::Here("wrong number of arguments to 'insert'".into())),
    };
    (key..=len).rev().try_for_each(|from| copy(args.heap, table, from, from + 1))?;
    set(args.heap, table, key, value.clone())?;
    Ok(Vec::new())
}

fn remove(args: &mut Arguments<'_>) -> Many {
    let (table, len) = list(args)?;
    let key = args.optional(1, Arguments::int, len)?;
    if !(1..=len).contains(&key) {
        return Ok(Vec::new());
    }
    let removed = get(args.heap, table, key);
    (key..len).try_for_each(|to| copy(args.heap, table, to + 1, to))?;
    set(args.heap, table, len, Value::Nil)?;
    Ok(vec![removed])
}
