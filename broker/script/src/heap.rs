//! The tables and functions of a run. They live until it ends, so cycles need no collector.

use carillon_proto::resp;

use crate::{
    budget::{Budget, VALUE_BYTES},
    fault::Fault,
    table::Table,
    value::Value,
};

/// Memory for an empty table, with the spare room of the list that it is in.
const TABLE_BYTES: usize = 4 * VALUE_BYTES;

/// A function of the script with the outer variables that it uses.
#[derive(Debug)]
pub(crate) struct Closure {
    pub(crate) function: usize,
    pub(crate) cells: Vec<usize>,
}

#[derive(Debug)]
pub(crate) struct Heap {
    pub(crate) tables: Vec<Table>,
    pub(crate) closures: Vec<Closure>,
    /// Variables that several functions share.
    pub(crate) cells: Vec<Value>,
    /// The state of `math.random`.
    pub(crate) random: u64,
    pub(crate) budget: Budget,
}

impl Heap {
    pub(crate) const KEYS: Value = Value::Table(0);
    pub(crate) const ARGV: Value = Value::Table(1);

    pub(crate) fn new(keys: Vec<Value>, args: Vec<Value>, random: u64, budget: Budget) -> Self {
        Self {
            tables: vec![keys.into(), args.into()],
            closures: Vec::new(),
            cells: Vec::new(),
            random,
            budget,
        }
    }

    pub(crate) fn add(&mut self, table: Table) -> Result<Value, Fault> {
        self.budget.make(TABLE_BYTES)?;
        self.tables.push(table);
        Ok(Value::Table(self.tables.len() - 1))
    }

    /// A status or an error: a table with the field `ok` or `err`.
    pub(crate) fn with_field(&mut self, name: &'static str, text: &[&[u8]]) -> Result<Value, Fault> {
        let mut table = Table::default();
        table.resize(0, 1, &mut self.budget)?;
        table.set(name.into(), self.budget.join(text)?, &mut self.budget)?;
        self.add(table)
    }

    /// A field of a table, and nil for other values.
    pub(crate) fn field(&self, table: &Value, name: &'static str) -> &Value {
        if let Value::Table(table) = table { self.tables[*table].get(&name.into()) } else { &Value::Nil }
    }

    /// Converts the reply of a command. Its strings do not count: the caller limits what a script reads.
    pub(crate) fn of_reply(&mut self, reply: resp::Value) -> Result<Value, Fault> {
        match reply {
            resp::Value::Integer(number) => Ok(Value::Number(number as f64)),
            resp::Value::Bulk(text) => Ok(text.into()),
            resp::Value::Simple(text) => self.with_field("ok", &[text.as_bytes()]),
            resp::Value::Error(text) => self.with_field("err", &[text.as_bytes()]),
            resp::Value::Array(items) => {
                self.budget.make(items.len() * VALUE_BYTES)?;
                let items: Result<Vec<_>, _> = items.into_iter().map(|item| self.of_reply(item)).collect();
                self.add(items?.into())
            }
            // Null is the only other type of RESP2.
            _ => Ok(Value::Bool(false)),
        }
    }
}
