//! Commands about strings.

use carillon_proto::{
    limits::CHANGE_BYTES_MAX,
    resp::{Encoder, Request},
};

use super::{Done, View, integer, is};
use crate::{
    KeyError, Keyspace, Rules,
    item::Value,
    keyspace::READ_BYTES_MAX,
    text::{BLOCK_BYTES, Text},
};

/// Limit for a string that grows, before the fifth rules. From then on, it is the longest that SET stores.
const OLD_TEXT_BYTES_MAX: usize = 16 * 1024 * 1024;

/// When a key expires after a command.
#[derive(Clone, Copy)]
enum Expiry<'a> {
    Never,
    /// As before.
    Kept,
    /// After this number of units, or at this time in them.
    Given {
        value: &'a [u8],
        unit: i64,
        is_absolute: bool,
    },
}

impl<'a> Expiry<'a> {
    /// An option such as `EX 10`.
    fn read(option: &[u8], value: Option<&'a [u8]>) -> Option<Self> {
        let value = value?;
        let (unit, is_absolute) = match option.to_ascii_lowercase().as_slice() {
            b"ex" => (1000, false),
            b"px" => (1, false),
            b"exat" => (1000, true),
            b"pxat" => (1, true),
            _ => return None,
        };
        Some(Self::Given { value, unit, is_absolute })
    }

    /// The deadline in milliseconds since 1970. `before` is the present one.
    fn deadline(
        self,
        keys: &Keyspace,
        before: Option<u64>,
        command: &'static str,
    ) -> Result<Option<u64>, KeyError> {
        match self {
            Self::Never => Ok(None),
            Self::Kept => Ok(before),
            Self::Given { value, unit, is_absolute } => {
                after(keys, integer(value)?, unit, is_absolute, command).map(Some)
            }
        }
    }
}

/// [GET](https://redis.io/docs/latest/commands/get/)
pub(super) fn get(view: &View<'_>, request: Request<'_>, reply: &mut Encoder<'_>) -> Done {
    match view.text(request.arg(1))? {
        Some(text) => text.reply(0..text.len(), reply),
        None => reply.null(),
    }
    Ok(())
}

/// [MGET](https://redis.io/docs/latest/commands/mget/)
pub(super) fn mget(view: &View<'_>, request: Request<'_>, reply: &mut Encoder<'_>) -> Done {
    // A request can name the same key thousands of times.
    let len = |key| view.text(key).ok().flatten().map_or(0, Text::len);
    if request.args(1).map(len).sum::<usize>() > READ_BYTES_MAX || !view.may_go_on() {
        return Err(KeyError::TooMuchAtOnce);
    }
    reply.array(request.len() - 1);
    for key in request.args(1) {
        match view.text(key) {
            Ok(Some(text)) => text.reply(0..text.len(), reply),
            Ok(None) | Err(_) => reply.null(),
        }
    }
    Ok(())
}

/// [SET](https://redis.io/docs/latest/commands/set/)
pub(super) fn set(keys: &mut Keyspace, request: Request<'_>, reply: &mut Encoder<'_>) -> Done {
    let (mut if_exists, mut returns_old, mut expiry) = (None, false, Expiry::Never);
    let mut at = 3;
    while let Some(option) = request.get(at) {
        if is(option, "nx") && if_exists != Some(true) {
            if_exists = Some(false);
        } else if is(option, "xx") && if_exists != Some(false) {
            if_exists = Some(true);
        } else if is(option, "get") {
            returns_old = true;
        } else if is(option, "keepttl") && !matches!(expiry, Expiry::Given { .. }) {
            expiry = Expiry::Kept;
        } else if matches!(expiry, Expiry::Never)
            && let Some(given) = Expiry::read(option, request.get(at + 1))
        {
            (expiry, at) = (given, at + 1);
        } else {
            return Err(KeyError::Syntax);
        }
        at += 1;
    }
    let key = request.arg(1);
    let present = keys.get(key);
    let deadline = expiry.deadline(keys, present.and_then(|item| item.deadline), "set")?;
    let before = if returns_old { keys.view().text(key)?.cloned() } else { None };
    let applies = if_exists.is_none_or(|wanted| wanted == present.is_some());
    if applies {
        keys.put(key, Value::Text(request.arg(2).into()), deadline);
    }
    match before {
        Some(before) => {
            keys.note_read(before.len());
            before.reply(0..before.len(), reply);
        }
        None if applies && !returns_old => reply.simple("OK"),
        None => reply.null(),
    }
    Ok(())
}

/// The deadline after a positive number of units.
fn after(
    keys: &Keyspace,
    value: i64,
    unit: i64,
    is_absolute: bool,
    command: &'static str,
) -> Result<u64, KeyError> {
    if value <= 0 {
        return Err(KeyError::InvalidExpire(command));
    }
    keys.deadline(value, unit, is_absolute, command).map(|deadline| deadline as u64)
}

/// [SETNX](https://redis.io/docs/latest/commands/setnx/)
pub(super) fn setnx(keys: &mut Keyspace, request: Request<'_>, reply: &mut Encoder<'_>) -> Done {
    let is_new = keys.get(request.arg(1)).is_none();
    if is_new {
        keys.put(request.arg(1), Value::Text(request.arg(2).into()), None);
    }
    reply.integer(u8::from(is_new));
    Ok(())
}

/// [SETEX](https://redis.io/docs/latest/commands/setex/) and [PSETEX](https://redis.io/docs/latest/commands/psetex/)
pub(super) fn setex(
    keys: &mut Keyspace,
    request: Request<'_>,
    reply: &mut Encoder<'_>,
    command: &'static str,
    unit: i64,
) -> Done {
    let deadline = after(keys, integer(request.arg(2))?, unit, false, command)?;
    keys.put(request.arg(1), Value::Text(request.arg(3).into()), Some(deadline));
    reply.simple("OK");
    Ok(())
}

/// [GETDEL](https://redis.io/docs/latest/commands/getdel/)
pub(super) fn getdel(keys: &mut Keyspace, request: Request<'_>, reply: &mut Encoder<'_>) -> Done {
    get(&keys.view(), request, reply)?;
    if let Some(Value::Text(text)) = keys.remove(request.arg(1)) {
        keys.note_read(text.len());
    }
    Ok(())
}

/// [GETEX](https://redis.io/docs/latest/commands/getex/)
pub(super) fn getex(keys: &mut Keyspace, request: Request<'_>, reply: &mut Encoder<'_>) -> Done {
    let expiry = match request.len() {
        2 => Expiry::Kept,
        3 if is(request.arg(2), "persist") => Expiry::Never,
        4 => Expiry::read(request.arg(2), request.get(3)).ok_or(KeyError::Syntax)?,
        _ => return Err(KeyError::Syntax),
    };
    let key = request.arg(1);
    let Some(text) = keys.view().text(key)? else {
        reply.null();
        return Ok(());
    };
    let before = keys.get(key).and_then(|item| item.deadline);
    let is_given = matches!(expiry, Expiry::Given { .. });
    let deadline = expiry.deadline(keys, before, "getex")?;
    let read = text.len();
    text.reply(0..read, reply);
    keys.note_read(read);
    if keys.counts_as_change(is_given || deadline != before) {
        keys.set_deadline(key, deadline);
    }
    Ok(())
}

/// [GETSET](https://redis.io/docs/latest/commands/getset/)
pub(super) fn getset(keys: &mut Keyspace, request: Request<'_>, reply: &mut Encoder<'_>) -> Done {
    let view = keys.view();
    get(&view, request, reply)?;
    keys.note_read(view.read_bytes.get());
    keys.put(request.arg(1), Value::Text(request.arg(2).into()), None);
    Ok(())
}

/// [MSET](https://redis.io/docs/latest/commands/mset/)
pub(super) fn mset(keys: &mut Keyspace, request: Request<'_>, reply: &mut Encoder<'_>) -> Done {
    pairs(request, "mset")?.for_each(|(key, text)| keys.put(key, Value::Text(text.into()), None));
    reply.simple("OK");
    Ok(())
}

/// [MSETNX](https://redis.io/docs/latest/commands/msetnx/)
pub(super) fn msetnx(keys: &mut Keyspace, request: Request<'_>, reply: &mut Encoder<'_>) -> Done {
    let pairs = pairs(request, "msetnx")?;
    let are_new = pairs.clone().all(|(key, _)| keys.get(key).is_none());
    if are_new {
        pairs.for_each(|(key, text)| keys.put(key, Value::Text(text.into()), None));
    }
    reply.integer(u8::from(are_new));
    Ok(())
}

/// The keys of a request with their strings.
fn pairs<'a>(
    request: Request<'a>,
    command: &'static str,
) -> Result<impl Iterator<Item = (&'a [u8], &'a [u8])> + Clone, KeyError> {
    if request.len().is_multiple_of(2) {
        return Err(KeyError::WrongArity(command));
    }
    Ok((1..request.len()).step_by(2).map(move |at| (request.arg(at), request.arg(at + 1))))
}

/// [STRLEN](https://redis.io/docs/latest/commands/strlen/)
pub(super) fn strlen(view: &View<'_>, request: Request<'_>, reply: &mut Encoder<'_>) -> Done {
    reply.integer(view.text_for(request.arg(1), |_| 0)?.map_or(0, Text::len));
    Ok(())
}

/// [GETRANGE](https://redis.io/docs/latest/commands/getrange/) and SUBSTR
pub(super) fn getrange(view: &View<'_>, request: Request<'_>, reply: &mut Encoder<'_>) -> Done {
    let (first, last) = (integer(request.arg(2))?, integer(request.arg(3))?);
    let part_of = |text: &Text| {
        let len = text.len();
        let position = |at: i64| (if at < 0 { at + len as i64 } else { at }).clamp(0, len as i64) as usize;
        let part = position(first)..len.min(position(last) + 1);
        if part.is_empty() || last < first && first < 0 { 0..0 } else { part }
    };
    let text = view.text_for(request.arg(1), |text| part_of(text).len())?.cloned().unwrap_or_default();
    text.reply(part_of(&text), reply);
    Ok(())
}

/// [APPEND](https://redis.io/docs/latest/commands/append/)
pub(super) fn append(keys: &mut Keyspace, request: Request<'_>, reply: &mut Encoder<'_>) -> Done {
    let end = keys.view().text(request.arg(1))?.map_or(0, Text::len);
    reply.integer(overwrite(keys, request.arg(1), end, request.arg(2))?);
    Ok(())
}

/// [SETRANGE](https://redis.io/docs/latest/commands/setrange/)
pub(super) fn setrange(keys: &mut Keyspace, request: Request<'_>, reply: &mut Encoder<'_>) -> Done {
    let start = usize::try_from(integer(request.arg(2))?).map_err(|_| KeyError::NegativeOffset)?;
    if request.arg(3).is_empty() {
        return strlen(&keys.view(), request, reply);
    }
    reply.integer(overwrite(keys, request.arg(1), start, request.arg(3))?);
    Ok(())
}

/// Writes a part of a string, after zeros if the string is shorter. Returns the new length.
fn overwrite(keys: &mut Keyspace, key: &[u8], start: usize, part: &[u8]) -> Result<usize, KeyError> {
    let before = keys.view().text(key)?.cloned().unwrap_or_default();
    let bytes_max = if keys.rules < Rules::Fifth { OLD_TEXT_BYTES_MAX } else { CHANGE_BYTES_MAX };
    if start.saturating_add(part.len()) > bytes_max {
        return Err(KeyError::TooLong(bytes_max));
    }
    let text = before.overwritten(start, part);
    let len = text.len();
    // A short request can write megabytes of zeros. Older rules count the whole string.
    let written = start + part.len() - start.min(before.len()) + before.len().min(BLOCK_BYTES);
    keys.note_read(if keys.rules < Rules::Fifth { len } else { written.min(len) });
    keys.change_text(key, text);
    Ok(len)
}

#[cfg(test)]
mod tests {
    use crate::{KeyLimits, Keyspace, Rules};

    /// Each counted as the whole string. A transaction with 14 of them was refused, and a pipeline ran a few in each entry of the log.
    #[test]
    fn a_short_part_of_a_long_string_counts_as_short() {
        let limits = KeyLimits { stream_bytes_max: 1 << 30, string_bytes_max: 1 << 30, streams_max: 100 };
        let requests =
            ["strlen k", "getrange k -4 -1", "setrange k 7 x", "append k x", "setrange k 4000100 x", "get k"];
        for (rules, counted) in [
            (Rules::Fourth, [4_000_000, 4_000_000, 4_000_000, 4_000_001, 4_000_101, 4_000_101]),
            (Rules::Fifth, [0, 4, 8177, 8177, 8276, 4_000_101]),
        ] {
            let mut keys = Keyspace::new(limits);
            keys.rules = rules;
            keys.ask("setrange k 3999999 x");
            assert_eq!(keys.take_read(), 4_000_000);
            let read_by = |request| {
                assert!(!keys.ask(request).starts_with('-'));
                keys.take_read()
            };
            assert_eq!(requests.map(read_by), counted);
        }
    }

    #[test]
    fn short_requests_cannot_write_gigabytes() {
        let limits = KeyLimits { stream_bytes_max: 1 << 30, string_bytes_max: 1 << 30, streams_max: 100 };
        let mut keys = Keyspace::new(limits);
        assert!(keys.ask("setrange k 9223372036854775807 x").starts_with("-ERR string exceeds"));
        assert!(keys.ask("setrange k 34603007 x").starts_with(":34603008"));
        assert!(keys.ask("append k x").starts_with("-ERR string exceeds"));
        (0..100).for_each(|number| drop(keys.ask(&format!("copy k k{number}"))));
        assert_eq!(keys.len(), 2, "the limit of a transaction applies");
    }
}
