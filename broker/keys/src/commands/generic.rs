//! Commands about keys of any type.

use carillon_hub::{Glob, digest};
use carillon_proto::resp::{Encoder, Request};

use super::{Done, View, integer, is};
use crate::{
    KeyError, Keyspace, Rules, database,
    item::{Item, Value},
};

/// Keys in a reply of SCAN without COUNT.
const SCAN_COUNT: usize = 10;

/// The longest string that Redis stores as `embstr`.
const EMBEDDED_BYTES_MAX: usize = 44;

/// The bits of a cursor: node-redis 4 keeps it in a number of JavaScript, which rounds longer ones.
const CURSOR_BITS: u32 = f64::MANTISSA_DIGITS;

/// [DEL](https://redis.io/docs/latest/commands/del/) and [UNLINK](https://redis.io/docs/latest/commands/unlink/)
pub(super) fn del(keys: &mut Keyspace, request: Request<'_>, reply: &mut Encoder<'_>) -> Done {
    let removed = request.args(1).filter(|key| keys.get(key).is_some() && keys.remove(key).is_some()).count();
    reply.integer(removed);
    Ok(())
}

/// [EXISTS](https://redis.io/docs/latest/commands/exists/)
pub(super) fn exists(view: &View<'_>, request: Request<'_>, reply: &mut Encoder<'_>) -> Done {
    reply.integer(request.args(1).filter(|key| view.get(key).is_some()).count());
    Ok(())
}

/// [TYPE](https://redis.io/docs/latest/commands/type/)
pub(super) fn kind(view: &View<'_>, request: Request<'_>, reply: &mut Encoder<'_>) -> Done {
    reply.simple(view.get(request.arg(1)).map_or("none", Value::kind));
    Ok(())
}

/// [TTL](https://redis.io/docs/latest/commands/ttl/) and [PTTL](https://redis.io/docs/latest/commands/pttl/): the deadline in units since
/// `start_ms`. For EXPIRETIME and PEXPIRETIME, that is 1970.
pub(super) fn ttl(
    view: &View<'_>,
    request: Request<'_>,
    reply: &mut Encoder<'_>,
    unit: u64,
    start_ms: u64,
) -> Done {
    match view.item(request.arg(1)).map(|item| item.deadline) {
        None => reply.integer(-2),
        Some(None) => reply.integer(-1),
        Some(Some(deadline)) => reply.integer((deadline - start_ms + unit / 2) / unit),
    }
    Ok(())
}

/// [RENAME](https://redis.io/docs/latest/commands/rename/)
pub(super) fn rename(keys: &mut Keyspace, request: Request<'_>, reply: &mut Encoder<'_>) -> Done {
    move_key(keys, request.arg(1), request.arg(2))?;
    reply.simple("OK");
    Ok(())
}

/// [RENAMENX](https://redis.io/docs/latest/commands/renamenx/)
pub(super) fn renamenx(keys: &mut Keyspace, request: Request<'_>, reply: &mut Encoder<'_>) -> Done {
    keys.get(request.arg(1)).ok_or(KeyError::NoSuchKey)?;
    let is_free = keys.get(request.arg(2)).is_none();
    if is_free {
        move_key(keys, request.arg(1), request.arg(2))?;
    }
    reply.integer(u8::from(is_free));
    Ok(())
}

fn move_key(keys: &mut Keyspace, from: &[u8], to: &[u8]) -> Done {
    let deadline = keys.get(from).ok_or(KeyError::NoSuchKey)?.deadline;
    if from != to
        && let Some(value) = keys.remove(from)
    {
        keys.put(to, value, deadline);
        keys.note_grown();
    }
    Ok(())
}

/// [COPY](https://redis.io/docs/latest/commands/copy/)
pub(super) fn copy(keys: &mut Keyspace, request: Request<'_>, reply: &mut Encoder<'_>) -> Done {
    let (from, to, selected) = (request.arg(1), request.arg(2), keys.database());
    let (mut destination, mut replaces, mut options) = (selected, false, request.args(3));
    while let Some(option) = options.next() {
        if is(option, "replace") {
            replaces = true;
        } else if is(option, "db")
            && let Some(number) = options.next()
        {
            destination = database(integer(number)?).ok_or(KeyError::NoSuchDatabase)?;
        } else {
            return Err(KeyError::Syntax);
        }
    }
    if (selected, from) == (destination, to) {
        return Err(KeyError::SameKey);
    }
    let is_free = replaces || keys.get_from(destination, to, keys.now_ms()).is_none();
    let source = keys.get(from).filter(|_| is_free).cloned();
    reply.integer(u8::from(source.is_some()));
    if let Some(source) = source {
        keys.note_read(source.string_bytes() + source.stream_bytes());
        keys.select(destination);
        keys.put(to, source.value, source.deadline);
        keys.select(selected);
        keys.note_grown();
    }
    Ok(())
}

/// [RANDOMKEY](https://redis.io/docs/latest/commands/randomkey/): the next key after a random digest.
pub(super) fn randomkey(view: &View<'_>, reply: &mut Encoder<'_>) -> Done {
    let start = digest([view.seed, view.now_ms].map(u64::to_be_bytes).as_flattened());
    let all = view.keys.items_from(start).map(|(_, item)| item).chain(view.keys.items());
    let all = all.take_while(|item| view.visit(item));
    let mut own = all.filter(|item| item.database == view.database).take(view.keys.len_of(view.database));
    match own.find(|item| item.is_live(view.now_ms)) {
        Some(item) => reply.bulk(&item.key),
        None => reply.null(),
    }
    Ok(())
}

/// [OBJECT ENCODING](https://redis.io/docs/latest/commands/object-encoding/): what Redis returns after SET of this value.
pub(super) fn encoding(view: &View<'_>, request: Request<'_>, reply: &mut Encoder<'_>) -> Done {
    match view.get(request.arg(2)) {
        None => reply.null(),
        Some(Value::Stream(_)) => reply.bulk("stream"),
        Some(Value::Text(text)) if text.len() > EMBEDDED_BYTES_MAX => reply.bulk("raw"),
        Some(Value::Text(text)) => reply.bulk(if integer(text.digits()).is_ok() { "int" } else { "embstr" }),
    }
    Ok(())
}

/// [EXPIRE](https://redis.io/docs/latest/commands/expire/) and the similar commands.
pub(super) fn expire(
    keys: &mut Keyspace,
    request: Request<'_>,
    reply: &mut Encoder<'_>,
    command: &'static str,
    unit: i64,
    is_absolute: bool,
) -> Done {
    let (mut nx, mut xx, mut gt, mut lt) = (false, false, false, false);
    for option in request.args(3) {
        match option.to_ascii_lowercase().as_slice() {
            b"nx" => nx = true,
            b"xx" => xx = true,
            b"gt" => gt = true,
            b"lt" => lt = true,
            _ => return Err(KeyError::UnsupportedOption(String::from_utf8_lossy(option).into_owned())),
        }
    }
    if nx && (xx || gt || lt) {
        return Err(KeyError::NxWithOthers);
    }
    if gt && lt {
        return Err(KeyError::GtWithLt);
    }
    let deadline = keys.deadline(integer(request.arg(2))?, unit, is_absolute, command)?.max(0) as u64;
    let key = request.arg(1);
    let applies = keys.get(key).is_some_and(|item| match item.deadline {
        None => !xx && !gt,
        Some(before) => !nx && (!gt || deadline > before) && (!lt || deadline < before),
    });
    if applies {
        keys.set_deadline(key, Some(deadline));
    }
    reply.integer(u8::from(applies));
    Ok(())
}

/// [PERSIST](https://redis.io/docs/latest/commands/persist/)
pub(super) fn persist(keys: &mut Keyspace, request: Request<'_>, reply: &mut Encoder<'_>) -> Done {
    let has_deadline = keys.get(request.arg(1)).is_some_and(|item| item.deadline.is_some());
    if has_deadline {
        keys.set_deadline(request.arg(1), None);
    }
    reply.integer(u8::from(has_deadline));
    Ok(())
}

/// Whether the name of a key matches. The search counts as reading.
fn matches(view: &View<'_>, glob: Option<&Glob>, item: &Item) -> bool {
    let Some(glob) = glob else { return true };
    view.note_read(glob.searched_bytes(item.key.len()));
    view.may_go_on() && glob.matches(&item.key)
}

/// The pattern of KEYS or SCAN. As in Redis, a single star is none: it would not match the empty name.
fn pattern(view: &View<'_>, text: &[u8]) -> Option<Glob> {
    (text != b"*" || view.rules < Rules::Fourth).then(|| Glob::new(text))
}

/// [KEYS](https://redis.io/docs/latest/commands/keys/)
pub(super) fn keys(view: &View<'_>, request: Request<'_>, reply: &mut Encoder<'_>) -> Done {
    let glob = pattern(view, request.arg(1));
    let found = view.items().filter(|item| item.is_live(view.now_ms) && matches(view, glob.as_ref(), item));
    let found: Vec<_> = found.map(|item| &*item.key).collect();
    reply.array(found.len());
    found.into_iter().for_each(|key| reply.bulk(key));
    Ok(())
}

/// [SCAN](https://redis.io/docs/latest/commands/scan/). The cursor is the start of the lowest digest of the remaining keys, so that
/// any node can continue.
pub(super) fn scan(view: &View<'_>, request: Request<'_>, reply: &mut Encoder<'_>) -> Done {
    // Redis also accepts negative numbers.
    let parsed = |cursor: &str| cursor.parse().or_else(|_| cursor.parse::<i64>().map(i64::cast_unsigned));
    let cursor = std::str::from_utf8(request.arg(1)).ok().and_then(|cursor| parsed(cursor).ok());
    let cursor = cursor.ok_or(KeyError::InvalidCursor)?;
    let (mut glob, mut kind, mut count) = (None, None, SCAN_COUNT);
    for at in (2..request.len()).step_by(2) {
        let (option, value) = (request.arg(at), request.get(at + 1).ok_or(KeyError::Syntax)?);
        if is(option, "match") {
            glob = pattern(view, value);
        } else if is(option, "type") {
            kind = Some(value);
        } else if is(option, "count") {
            count =
                usize::try_from(integer(value)?).ok().filter(|count| *count > 0).ok_or(KeyError::Syntax)?;
        } else {
            return Err(KeyError::Syntax);
        }
    }
    let omitted = if view.rules == Rules::First { 0 } else { u64::BITS - CURSOR_BITS };
    // A longer cursor is a whole digest, from the time of the first rules.
    let from = cursor.checked_mul(1 << omitted).unwrap_or(cursor);
    let (mut found, mut last, mut next) = (Vec::new(), 0, 0);
    for (seen, (place, item)) in view.keys.items_from(from).enumerate() {
        let place = place >> omitted;
        // A cursor cannot point between keys that have the same one.
        if seen >= count && place != last {
            next = place;
            break;
        }
        last = place;
        if !view.visit(item) {
            break;
        }
        if item.database == view.database
            && item.is_live(view.now_ms)
            && matches(view, glob.as_ref(), item)
            && kind.is_none_or(|kind| is(kind, item.value.kind()))
        {
            found.push(item);
        }
    }
    reply.array(2);
    reply.bulk_integer(next);
    reply.array(found.len());
    found.into_iter().for_each(|item| reply.bulk(&item.key));
    Ok(())
}

/// [DBSIZE](https://redis.io/docs/latest/commands/dbsize/)
pub(super) fn dbsize(view: &View<'_>, reply: &mut Encoder<'_>) -> Done {
    // Older rules include expired keys. By the first ones, it also counts as reading all keys.
    reply.integer(match view.rules {
        Rules::First => view.items().count(),
        Rules::Second => view.keys.len_of(view.database),
        Rules::Third | Rules::Fourth | Rules::Fifth => {
            view.keys.len_of(view.database) - view.keys.expired_of(view.database, view.now_ms)
        }
    });
    Ok(())
}

/// [SELECT](https://redis.io/docs/latest/commands/select/) in a transaction, for its further commands.
pub(super) fn select(keys: &mut Keyspace, request: Request<'_>, reply: &mut Encoder<'_>) -> Done {
    keys.select(database(integer(request.arg(1))?).ok_or(KeyError::NoSuchDatabase)?);
    reply.simple("OK");
    Ok(())
}

/// [FLUSHALL](https://redis.io/docs/latest/commands/flushall/) and [FLUSHDB](https://redis.io/docs/latest/commands/flushdb/)
pub(super) fn flush(
    keys: &mut Keyspace,
    request: Request<'_>,
    reply: &mut Encoder<'_>,
    clear: impl FnOnce(&mut Keyspace),
) -> Done {
    match request.get(1) {
        None => {}
        Some(option) if request.len() == 2 && (is(option, "sync") || is(option, "async")) => {}
        Some(_) => return Err(KeyError::Syntax),
    }
    clear(keys);
    reply.simple("OK");
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::KeyLimits;

    #[test]
    fn ttl_rounds_to_the_nearest_second() {
        let limits = KeyLimits { stream_bytes_max: 1 << 20, string_bytes_max: 1 << 20, streams_max: 100 };
        let mut keys = Keyspace::new(limits);
        keys.advance(1000);
        for (remaining_ms, seconds) in [(499, 0), (500, 1), (1499, 1), (1500, 2)] {
            keys.ask(&format!("set k v px {remaining_ms}"));
            assert_eq!(keys.ask("ttl k"), format!(":{seconds}\\r\\n"));
        }
    }

    /// Inside a transaction, all nodes built the reply, and again after each restart.
    #[test]
    fn a_short_request_cannot_ask_for_gigabytes() {
        let limits = KeyLimits { stream_bytes_max: 1 << 30, string_bytes_max: 1 << 30, streams_max: 100 };
        let mut keys = Keyspace::new(limits);
        keys.ask(&format!("set k {}", "x".repeat(1 << 20)));
        assert!(keys.ask(&format!("mget{}", " k".repeat(1000))).starts_with("-ERR not executed"));
        keys.take_read();
        assert!(keys.ask("mget k none k").starts_with("*3\\r\\n$1048576\\r\\nxxx"));
        keys.ask(&format!("xadd s 1 f {}", "x".repeat(1 << 20)));
        assert!(keys.ask("xread streams s t s s 0 0 0 0").starts_with("*3"));
        let copies = format!("xread streams{}{}", " s".repeat(1000), " 0".repeat(1000));
        assert!(keys.ask(&copies).starts_with("-ERR not executed"));
    }

    /// node-redis 4 found 946 of 1,000 keys.
    #[test]
    fn scan_finds_every_key_once_with_cursors_of_53_bits() {
        let limits = KeyLimits { stream_bytes_max: 1 << 20, string_bytes_max: 1 << 20, streams_max: 100 };
        let mut keys = Keyspace::new(limits);
        let names: Vec<String> = (1000..2000).map(|number| format!("k{number}")).collect();
        names.iter().for_each(|name| drop(keys.ask(&format!("set {name} v"))));
        for count in 1..20 {
            let (mut cursor, mut found) = (0_u64, Vec::new());
            // The first cursor comes from the time of the first rules.
            keys.rules = Rules::First;
            while cursor != 0 || found.is_empty() {
                let reply = keys.ask(&format!("scan {cursor} count {count}"));
                let parts: Vec<&str> = reply.split("\\r\\n").collect();
                cursor = parts[2].parse().unwrap();
                assert!(cursor < 1 << 53 || keys.rules == Rules::First, "{cursor}");
                found.extend(parts.into_iter().filter(|part| part.starts_with('k')).map(str::to_owned));
                keys.rules = Rules::Second;
            }
            found.sort();
            assert_eq!(found, names);
        }
    }
}
