//! The result of a script, converted [as in Redis](https://redis.io/docs/latest/develop/programmability/lua-api/#data-type-conversion).

use bytes::Bytes;
use carillon_proto::resp::{Encoder, Protocol};

use crate::{
    budget::{MADE_BYTES_MAX, VALUE_BYTES},
    fault::Fault,
    heap::Heap,
    number,
    value::{Value, before_zero},
};

/// Deepest nesting of tables, which can contain themselves. Our clients decode 32 levels, and EXEC adds one.
const DEPTH_MAX: usize = 30;

/// The reply to a script.
#[derive(Clone, Debug, PartialEq)]
pub enum Reply {
    /// Nil, false, or a function.
    Null,
    /// A number without its fraction, or 1 for true.
    Integer(i64),
    /// The number of receivers of the message with this number, as [`Run::answer_receivers`](crate::Run::answer_receivers) has named it.
    Receivers(u64),
    /// A string.
    Text(Bytes),
    /// `{err = …}`
    Error(Bytes),
    /// `{ok = …}`
    Status(Bytes),
    /// `{double = …}`
    Double(f64),
    /// `{map = …}`: keys and values in turn.
    Map(Vec<Reply>),
    /// `{set = …}`
    Set(Vec<Reply>),
    /// Another table, up to its first nil.
    Array(Vec<Reply>),
}

impl Reply {
    pub(crate) fn of(value: &Value, heap: &mut Heap) -> Result<Self, Fault> {
        Conversion { heap, bytes: 0 }.convert(value, 0)
    }

    /// Encodes it.
    pub fn write(&self, reply: &mut Encoder<'_>) {
        match self {
            Self::Null => reply.null(),
            Self::Integer(number) => reply.integer(*number),
            Self::Receivers(message) => reply.big_number(*message),
            Self::Text(text) => reply.bulk(text),
            Self::Error(text) => {
                let text = before_zero(text);
                reply
                    .error(&text[..text.iter().rposition(|byte| !is_line_end(*byte)).map_or(0, |at| at + 1)]);
            }
            Self::Status(text) => line(reply, b'+', before_zero(text)),
            Self::Double(number) => match reply.protocol() {
                Protocol::Resp2 => reply.bulk(number::to_argument(*number)),
                Protocol::Resp3 => line(reply, b',', number::to_argument(*number).as_bytes()),
            },
            Self::Map(items) => reply.map(items.len() / 2),
            Self::Set(items) => reply.set(items.len()),
            Self::Array(items) => reply.array(items.len()),
        }
        if let Self::Map(items) | Self::Set(items) | Self::Array(items) = self {
            items.iter().for_each(|item| item.write(reply));
        }
    }
}

pub(crate) fn is_line_end(byte: u8) -> bool {
    matches!(byte, b'\r' | b'\n')
}

fn line(reply: &mut Encoder<'_>, kind: u8, text: &[u8]) {
    let text = text.iter().map(|byte| if is_line_end(*byte) { b' ' } else { *byte });
    reply.encoded(&[kind].into_iter().chain(text).chain(*b"\r\n").collect::<Vec<u8>>());
}

struct Conversion<'a> {
    heap: &'a mut Heap,
    /// Tables can share their strings and inner tables, but the reply has a copy for each use.
    bytes: usize,
}

impl Conversion<'_> {
    fn count(&mut self, bytes: usize) -> Result<(), Fault> {
        self.bytes += bytes;
        if self.bytes > MADE_BYTES_MAX {
            return Err(Fault::Limit(format!("the script returns more than {MADE_BYTES_MAX} bytes")));
        }
        self.heap.budget.spend(1)?;
        self.heap.budget.copy(bytes)
    }

    fn convert(&mut self, value: &Value, depth: usize) -> Result<Reply, Fault> {
        self.count(value.text_bytes() + if depth > 0 { VALUE_BYTES } else { 0 })?;
        match value {
            Value::Bool(true) => Ok(Reply::Integer(1)),
            Value::Number(number) => Ok(Reply::Integer(number::to_integer(*number))),
            Value::Receivers(message) => Ok(Reply::Receivers(*message)),
            Value::Text(text) => Ok(Reply::Text(text.clone())),
            Value::Table(_) if depth == DEPTH_MAX => {
                Err(Fault::Limit(format!("the script returns more than {DEPTH_MAX} levels of tables")))
            }
            Value::Table(table) => self.table(*table, depth + 1),
            _ => Ok(Reply::Null),
        }
    }

    fn table(&mut self, table: usize, depth: usize) -> Result<Reply, Fault> {
        let fields = ["err", "ok", "double", "map", "set"]
            .map(|name| self.heap.tables[table].get(&name.into()).clone());
        self.heap.budget.spend(fields.len())?;
        match fields {
            [Value::Text(text), ..] => self.count(text.len()).map(|()| Reply::Error(text)),
            [_, Value::Text(text), ..] => self.count(text.len()).map(|()| Reply::Status(text)),
            [_, _, Value::Number(number), ..] => Ok(Reply::Double(number)),
            [_, _, Value::Receivers(_), ..] => Err(Fault::UnknownCount),
            [.., Value::Table(map), _] => self.entries(map, true, depth).map(Reply::Map),
            [.., Value::Table(set)] => self.entries(set, false, depth).map(Reply::Set),
            _ => {
                let mut items = Vec::new();
                loop {
                    match self.heap.tables[table].get(&(items.len() + 1).into()).clone() {
                        Value::Nil => return Ok(Reply::Array(items)),
                        item => items.push(self.convert(&item, depth)?),
                    }
                }
            }
        }
    }

    fn entries(&mut self, table: usize, has_values: bool, depth: usize) -> Result<Vec<Reply>, Fault> {
        let (mut items, mut last) = (Vec::new(), Value::Nil);
        while let Some([key, value]) = self.heap.tables[table].next(&last, &mut self.heap.budget)? {
            items.push(self.convert(&key, depth)?);
            if has_values {
                items.push(self.convert(&value, depth)?);
            }
            last = key;
        }
        Ok(items)
    }
}
