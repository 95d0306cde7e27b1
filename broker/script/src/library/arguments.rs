//! The arguments of a function, with Lua's conversions and errors. Positions start at 0.

use bytes::Bytes;

use super::Native;
use crate::{fault::Fault, heap::Heap, number, value::Value};

pub(crate) struct Arguments<'a> {
    function: &'static str,
    pub(super) values: &'a [Value],
    pub(super) heap: &'a mut Heap,
}

impl<'a> Arguments<'a> {
    pub(crate) fn new(function: &Native, values: &'a [Value], heap: &'a mut Heap) -> Self {
        Self { function: function.name, values, heap }
    }

    pub(super) fn bad(&self, at: usize, problem: &str) -> Fault {
        Fault::Here(format!("bad argument #{} to '{}' ({problem})", at + 1, self.function))
    }

    fn expected(&self, at: usize, wanted: &str) -> Fault {
        self.bad(
            at,
            &format!("{wanted} expected, got {}", self.values.get(at).map_or("no value", Value::type_name)),
        )
    }

    /// Nil if it is missing.
    pub(super) fn get(&self, at: usize) -> &'a Value {
        self.values.get(at).unwrap_or(&Value::Nil)
    }

    pub(crate) fn any(&self, at: usize) -> Result<&'a Value, Fault> {
        self.values.get(at).ok_or_else(|| self.bad(at, "value expected"))
    }

    pub(super) fn number(&mut self, at: usize) -> Result<f64, Fault> {
        self.heap.budget.number_of(self.get(at))?.ok_or_else(|| self.expected(at, "number"))
    }

    /// A whole number of 64 bits.
    pub(super) fn long(&mut self, at: usize) -> Result<i64, Fault> {
        self.number(at).map(number::to_integer)
    }

    /// A whole number of which Lua keeps the lower 32 bits.
    pub(super) fn int(&mut self, at: usize) -> Result<i64, Fault> {
        Ok((self.long(at)? as i32).into())
    }

    pub(super) fn text(&mut self, at: usize) -> Result<Bytes, Fault> {
        self.heap.budget.text_of(self.get(at))?.ok_or_else(|| self.expected(at, "string"))
    }

    pub(super) fn table(&self, at: usize) -> Result<usize, Fault> {
        if let Value::Table(table) = self.get(at) { Ok(*table) } else { Err(self.expected(at, "table")) }
    }

    /// An argument that may be nil.
    pub(super) fn optional<T>(
        &mut self,
        at: usize,
        read: fn(&mut Self, usize) -> Result<T, Fault>,
        default: T,
    ) -> Result<T, Fault> {
        if self.get(at).is_nil() { Ok(default) } else { read(self, at) }
    }
}
