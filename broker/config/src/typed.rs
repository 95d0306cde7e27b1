//! The types of settings in the struct.

use std::{
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    path::PathBuf,
};

use carillon_system::Contents;

use super::{LogFormat, StringsWhenFull, TlsClientAuth, Value};

/// An address that only this machine can reach.
pub(super) fn loopback(port: u16) -> SocketAddr {
    SocketAddr::from((Ipv4Addr::LOCALHOST, port))
}

/// Both loopback addresses: `localhost` can be either, depending on the system and the client.
pub(super) fn loopbacks(port: u16) -> Vec<SocketAddr> {
    vec![loopback(port), SocketAddr::from((Ipv6Addr::LOCALHOST, port))]
}

/// A value for a setting of type `T`: a number, also without a suffix; an address as `([127, 0, 0, 1], 6379)`
/// or parsed from a text; any kind of text or path; for a list, anything iterable; for an `Option`, its
/// content.
#[diagnostic::on_unimplemented(
    message = "a setting of type `{T}` cannot be made of `{Self}`",
    note = "an address is ([127, 0, 0, 1], 6379) or \"127.0.0.1:6379\".parse()?, and a number has the type of the setting's field"
)]
pub trait IntoSetting<T> {
    /// Converts it.
    fn into_setting(self) -> T;
}

/// Only their own type, so that a number without a suffix gets the type of the setting.
macro_rules! as_they_are {
    ($($value:ty),+) => {
        $(impl IntoSetting<$value> for $value {
            fn into_setting(self) -> $value {
                self
            }
        })+
    };
}

as_they_are!(u8, u16, u32, u64, usize, bool, LogFormat, StringsWhenFull, TlsClientAuth);

/// Anything that converts to this type.
macro_rules! as_others {
    ($($value:ty),+) => {
        $(impl<V: Into<$value>> IntoSetting<$value> for V {
            fn into_setting(self) -> $value {
                self.into()
            }
        })+
    };
}

as_others!(String, PathBuf, SocketAddr, Contents);

impl<I: IntoIterator<Item: Into<String>>> IntoSetting<Vec<String>> for I {
    fn into_setting(self) -> Vec<String> {
        self.into_iter().map(Into::into).collect()
    }
}

/// A list of addresses can also be a single one.
macro_rules! as_one_of_several {
    ($($addr:ty),+) => {
        $(impl IntoSetting<Vec<SocketAddr>> for $addr {
            fn into_setting(self) -> Vec<SocketAddr> {
                vec![self.into()]
            }
        })+
    };
}

as_one_of_several!(SocketAddr, ([u8; 4], u16), (Ipv4Addr, u16), (Ipv6Addr, u16), (IpAddr, u16));

impl IntoSetting<Self> for Vec<SocketAddr> {
    fn into_setting(self) -> Self {
        self
    }
}

impl<T, V: IntoSetting<T>> IntoSetting<Option<T>> for V {
    fn into_setting(self) -> Option<T> {
        Some(self.into_setting())
    }
}

/// The type of a setting's field.
pub(super) trait Typed: Sized {
    /// Returns `None` if the value has another type, which the setting's kind excludes.
    fn from_value(value: Value) -> Option<Self>;
    fn to_value(&self) -> Value;
}

macro_rules! numbers {
    ($($number:ty),+) => {
        $(impl Typed for $number {
            fn from_value(value: Value) -> Option<Self> {
                let Value::Number(number) = value else { return None };
                number.try_into().ok()
            }

            fn to_value(&self) -> Value {
                // All ranges of settings fit into 64 bits.
                Value::Number(u64::try_from(*self).unwrap_or(u64::MAX))
            }
        })+
    };
}

numbers!(u8, u16, u32, u64, usize);

impl Typed for bool {
    fn from_value(value: Value) -> Option<Self> {
        let Value::Bool(is_on) = value else { return None };
        Some(is_on)
    }

    fn to_value(&self) -> Value {
        Value::Bool(*self)
    }
}

impl Typed for String {
    fn from_value(value: Value) -> Option<Self> {
        let Value::Text(text) = value else { return None };
        Some(text)
    }

    fn to_value(&self) -> Value {
        Value::Text(self.clone())
    }
}

impl Typed for PathBuf {
    fn from_value(value: Value) -> Option<Self> {
        String::from_value(value).map(Self::from)
    }

    fn to_value(&self) -> Value {
        Value::Text(self.display().to_string())
    }
}

impl Typed for Contents {
    fn from_value(value: Value) -> Option<Self> {
        match value {
            Value::Hidden(contents) => Some(contents),
            value => PathBuf::from_value(value).map(Self::from),
        }
    }

    fn to_value(&self) -> Value {
        match self.path() {
            Some(path) => Value::Text(path.display().to_string()),
            None => Value::Hidden(self.clone()),
        }
    }
}

impl Typed for SocketAddr {
    fn from_value(value: Value) -> Option<Self> {
        String::from_value(value)?.parse().ok()
    }

    fn to_value(&self) -> Value {
        Value::Text(self.to_string())
    }
}

impl Typed for Vec<SocketAddr> {
    fn from_value(value: Value) -> Option<Self> {
        Vec::<String>::from_value(value)?.iter().map(|text| text.parse().ok()).collect()
    }

    fn to_value(&self) -> Value {
        Value::List(self.iter().map(SocketAddr::to_string).collect())
    }
}

impl Typed for Vec<String> {
    fn from_value(value: Value) -> Option<Self> {
        let Value::List(texts) = value else { return None };
        Some(texts)
    }

    fn to_value(&self) -> Value {
        Value::List(self.clone())
    }
}

impl<T: Typed> Typed for Option<T> {
    fn from_value(value: Value) -> Option<Self> {
        if value == Value::Unset { Some(None) } else { T::from_value(value).map(Some) }
    }

    fn to_value(&self) -> Value {
        self.as_ref().map_or(Value::Unset, T::to_value)
    }
}
