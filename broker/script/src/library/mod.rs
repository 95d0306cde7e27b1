//! The global names of a script. `docs/REDIS.md` lists them.

mod arguments;
mod base;
mod format;
mod math;
mod redis;
mod string;
mod table;

pub(crate) use self::{arguments::Arguments, base::shown, math::scatter};
use crate::{fault::Fault, heap::Heap, value::Value};

/// The functions of Lua's `string` that are missing here. The compiler rejects them as methods, too.
pub(crate) const MISSING_METHODS: [&str; 4] = ["find", "gmatch", "gsub", "match"];

/// Limit for the arguments and results of a function together, as in Lua.
const RESULTS_MAX: i64 = 8000;

/// The functions by their table. Global ones have none.
static TABLES: [(&str, &[Native]); 5] = [
    ("", base::FUNCTIONS),
    ("math", math::FUNCTIONS),
    ("redis", redis::FUNCTIONS),
    ("string", string::FUNCTIONS),
    ("table", table::FUNCTIONS),
];

type One = Result<Value, Fault>;
type Many = Result<Vec<Value>, Fault>;

/// A function that is written in Rust.
#[derive(Debug)]
pub(crate) struct Native {
    pub(crate) name: &'static str,
    pub(crate) body: Body,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Body {
    /// It has exactly one result.
    One(fn(&mut Arguments<'_>) -> One),
    Many(fn(&mut Arguments<'_>) -> Many),
    Pcall,
    /// `redis.call`, or `redis.pcall`.
    Command {
        is_protected: bool,
    },
}

impl PartialEq for Native {
    /// Each one exists once, in a static.
    fn eq(&self, other: &Self) -> bool {
        std::ptr::eq(self, other)
    }
}

const fn one(name: &'static str, body: fn(&mut Arguments<'_>) -> One) -> Native {
    Native { name, body: Body::One(body) }
}

const fn many(name: &'static str, body: fn(&mut Arguments<'_>) -> Many) -> Native {
    Native { name, body: Body::Many(body) }
}

/// A member of a table such as `math`, or a global one if `table` is empty.
pub(crate) fn member(table: &str, name: &[u8]) -> Option<Value> {
    Some(match (table, name) {
        ("", b"KEYS") => Heap::KEYS,
        ("", b"ARGV") => Heap::ARGV,
        ("math", b"huge") => Value::Number(f64::INFINITY),
        ("math", b"pi") => Value::Number(std::f64::consts::PI),
        ("redis", b"LOG_DEBUG") => Value::Number(0.0),
        ("redis", b"LOG_VERBOSE") => Value::Number(1.0),
        ("redis", b"LOG_NOTICE") => Value::Number(2.0),
        ("redis", b"LOG_WARNING") => Value::Number(3.0),
        _ => {
            let (_, functions) = TABLES.iter().find(|(known, _)| *known == table)?;
            Value::Native(functions.iter().find(|function| function.name.as_bytes() == name)?)
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_manual_lists_every_function() {
        let page = include_str!("../../../../docs/REDIS.md");
        for (table, functions) in TABLES {
            let start = if table.is_empty() { "| global |".to_owned() } else { format!("| `{table}` |") };
            let row = page.lines().find_map(|line| line.strip_prefix(&start)).expect("a row for each table");
            let listed: Vec<&str> = row.split('`').skip(1).step_by(2).collect();
            assert!(functions.iter().all(|function| listed.contains(&function.name)), "{row}");
            assert!(listed.iter().all(|name| member(table, name.as_bytes()).is_some()), "{row}");
        }
    }
}
