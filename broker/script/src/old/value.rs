//! The values of a script's variables.

use std::{borrow::Cow, sync::Arc};

use bytes::Bytes;
use carillon_proto::resp::Encoder;

use super::number;

/// A value of Lua.
#[derive(Clone, Debug)]
pub enum OldValue {
    /// No value.
    Nil,
    /// True or false.
    Bool(bool),
    /// Every number of Lua 5.1.
    Number(f64),
    /// Any bytes.
    Text(Bytes),
    /// KEYS, ARGV, a reply, or a table such as `{a, b}`. Its elements are no lists.
    List(Arc<[OldValue]>),
    /// An error reply, which starts with its code: a table with the field `err`.
    Error(Bytes),
    /// A status reply: a table with the field `ok`.
    Status(Bytes),
}

impl OldValue {
    /// Writes the value as the reply to a script, as Redis does: numbers lose their fractions, and false becomes null.
    pub fn write(self, reply: &mut Encoder<'_>) {
        match self {
            Self::Nil | Self::Bool(false) => reply.null(),
            Self::Bool(true) => reply.integer(1),
            Self::Number(number) => reply.integer(number as i64),
            Self::Text(text) => reply.bulk(text),
            Self::Error(text) => reply.error(text),
            Self::Status(text) => reply.simple(&String::from_utf8_lossy(&text).replace(['\r', '\n'], " ")),
            Self::List(items) => {
                // Like Redis, without what follows the first nil.
                let len = items.iter().take_while(|item| !matches!(item, Self::Nil)).count();
                reply.array(len);
                items[..len].iter().for_each(|item| item.clone().write(reply));
            }
        }
    }

    /// The name of its type in Lua.
    pub(super) fn type_name(&self) -> &'static str {
        match self {
            Self::Nil => "nil",
            Self::Bool(_) => "boolean",
            Self::Number(_) => "number",
            Self::Text(_) => "string",
            Self::List(_) | Self::Error(_) | Self::Status(_) => "table",
        }
    }

    /// All values except nil and false are true.
    pub(super) fn is_true(&self) -> bool {
        !matches!(self, Self::Nil | Self::Bool(false))
    }

    /// Converts numbers, and strings that contain one.
    pub(super) fn to_number(&self) -> Option<f64> {
        match self {
            Self::Number(number) => Some(*number),
            Self::Text(text) => number::parse(text),
            _ => None,
        }
    }

    /// Converts strings and numbers.
    pub(super) fn to_text(&self) -> Option<Cow<'_, [u8]>> {
        match self {
            Self::Text(text) => Some(Cow::Borrowed(text)),
            Self::Number(number) => Some(Cow::Owned(number::to_text(*number).into_bytes())),
            _ => None,
        }
    }

    /// A table with these strings.
    pub fn of_texts(texts: impl IntoIterator<Item = Bytes>) -> Self {
        Self::List(texts.into_iter().map(Self::Text).collect())
    }

    /// Its size in a list: memory, and the length of its text in a reply.
    pub(super) fn bytes(&self) -> usize {
        let text = match self {
            Self::Text(text) | Self::Error(text) | Self::Status(text) => text.len(),
            _ => 0,
        };
        size_of::<Self>() + text
    }

    /// The element of a table. Other values have none.
    pub(super) fn element(&self, key: &Self) -> Option<Self> {
        let found = match (self, key) {
            (Self::List(list), Self::Number(at)) if *at >= 1.0 && at.fract() == 0.0 => {
                list.get(*at as usize - 1).cloned()
            }
            (Self::Error(text), Self::Text(key)) if key == "err" => Some(Self::Text(text.clone())),
            (Self::Status(text), Self::Text(key)) if key == "ok" => Some(Self::Text(text.clone())),
            (Self::List(_) | Self::Error(_) | Self::Status(_), _) => None,
            _ => return None,
        };
        Some(found.unwrap_or(Self::Nil))
    }
}

impl PartialEq for OldValue {
    /// As in Lua, values of different types are different, and tables are equal only if they are identical.
    fn eq(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Nil, Self::Nil) => true,
            (Self::Bool(one), Self::Bool(other)) => one == other,
            (Self::Number(one), Self::Number(other)) => one == other,
            (Self::Text(one), Self::Text(other)) => one == other,
            (Self::List(one), Self::List(other)) => Arc::ptr_eq(one, other),
            _ => false,
        }
    }
}
