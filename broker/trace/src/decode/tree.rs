//! Reads JSON or `MessagePack` into one kind of tree, and keeps what it has read when the input breaks off.

use std::fmt;

use serde::de::{DeserializeSeed, Deserializer, Error, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde_json::{Map, Value};

/// Limit for the nesting, and therefore for the stack. The memory is proportional to the input, whatever lengths that declares.
const DEPTH_MAX: usize = 48;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Format {
    Json,
    MessagePack,
}

impl Format {
    /// The format of an object or an array.
    pub(crate) fn of(bytes: &[u8]) -> Option<Self> {
        match bytes.first()? {
            b'{' | b'[' => Some(Self::Json),
            0x81..=0x9f => Some(Self::MessagePack),
            _ => None,
        }
    }

    /// The value at the start of `bytes`, and whether it is complete.
    pub(super) fn read(self, bytes: &[u8]) -> (Value, bool) {
        let mut value = Value::Null;
        let slot = Slot { value: &mut value, depth: 0 };
        let is_complete = match self {
            Self::Json => slot.deserialize(&mut serde_json::Deserializer::from_slice(bytes)).is_ok(),
            Self::MessagePack => slot.deserialize(&mut rmp_serde::Deserializer::from_read_ref(bytes)).is_ok(),
        };
        (value, is_complete)
    }

    /// The value of the last field with this short key, in a piece of a document.
    pub(super) fn last_field(self, bytes: &[u8], key: &str) -> Option<Value> {
        let key = match self {
            Self::Json => format!("\"{key}\":").into_bytes(),
            Self::MessagePack => [&[0xa0 + key.len() as u8], key.as_bytes()].concat(),
        };
        let at = bytes.windows(key.len()).rposition(|window| window == key)?;
        let (value, is_complete) = self.read(&bytes[at + key.len()..]);
        is_complete.then_some(value)
    }
}

/// The place for the next value.
struct Slot<'a> {
    value: &'a mut Value,
    depth: usize,
}

impl Slot<'_> {
    #[expect(clippy::unnecessary_wraps, reason = "it is the result of each visit")]
    fn set<E>(self, value: impl Into<Value>) -> Result<(), E> {
        *self.value = value.into();
        Ok(())
    }

    fn inner<'a>(&self, value: &'a mut Value) -> Slot<'a> {
        Slot { value, depth: self.depth + 1 }
    }
}

impl<'de> DeserializeSeed<'de> for Slot<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, input: D) -> Result<(), D::Error> {
        if self.depth > DEPTH_MAX { Err(Error::custom("too deep")) } else { input.deserialize_any(self) }
    }
}

impl<'de> Visitor<'de> for Slot<'_> {
    type Value = ();

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("any value")
    }

    fn visit_unit<E>(self) -> Result<(), E> {
        Ok(())
    }

    fn visit_bool<E>(self, value: bool) -> Result<(), E> {
        self.set(value)
    }

    fn visit_i64<E>(self, value: i64) -> Result<(), E> {
        self.set(value)
    }

    fn visit_u64<E>(self, value: u64) -> Result<(), E> {
        self.set(value)
    }

    fn visit_f64<E>(self, value: f64) -> Result<(), E> {
        self.set(value)
    }

    fn visit_str<E>(self, value: &str) -> Result<(), E> {
        self.set(value)
    }

    fn visit_bytes<E>(self, bytes: &[u8]) -> Result<(), E> {
        self.set(format!("<{} bytes>", bytes.len()))
    }

    /// An extension of `MessagePack`, such as a date.
    fn visit_newtype_struct<D: Deserializer<'de>>(self, input: D) -> Result<(), D::Error> {
        input.deserialize_any(IgnoredAny)?;
        self.set("<extension>")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut input: A) -> Result<(), A::Error> {
        let mut items = Vec::new();
        loop {
            let mut item = Value::Null;
            let read = input.next_element_seed(self.inner(&mut item));
            if matches!(read, Ok(None)) {
                return self.set(items);
            }
            items.push(item);
            if let Err(error) = read {
                return self.set(items).and(Err(error));
            }
        }
    }

    fn visit_map<A: MapAccess<'de>>(self, mut input: A) -> Result<(), A::Error> {
        let mut fields = Map::new();
        let mut read = || {
            while let Some(key) = input.next_key::<String>()? {
                input.next_value_seed(self.inner(fields.entry(key).or_insert(Value::Null)))?;
            }
            Ok(())
        };
        let result = read();
        self.set(fields).and(result)
    }
}
