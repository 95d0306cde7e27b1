//! Commands that change streams.

use carillon_proto::resp::{Encoder, Request};

use super::{Done, id, integer, is};
use crate::{KeyError, Keyspace, Rules, StreamId, id::number, item::Value, stream::Stream};

/// How many entries approximate trimming removes at most, if the request has no LIMIT.
const TRIMMED_MAX: u64 = 10_000;

/// Which entries remain.
#[derive(Clone, Copy)]
enum Strategy {
    Length(u64),
    From(StreamId),
}

/// The options of XADD and XTRIM.
#[derive(Default)]
struct Options {
    strategy: Option<Strategy>,
    /// Redis removes whole nodes of its tree then. Here it only allows a limit.
    is_approximate: bool,
    limit: Option<u64>,
    only_existing: bool,
}

impl Options {
    /// Reads an option at `at`. Returns the position after it, or `None` if there is none.
    fn read(&mut self, request: Request<'_>, at: usize) -> Result<Option<usize>, KeyError> {
        let Some(option) = request.get(at) else { return Ok(None) };
        let has_value = at + 1 < request.len();
        if (is(option, "maxlen") || is(option, "minid")) && has_value {
            if self.strategy.is_some() {
                return Err(KeyError::TwoStrategies);
            }
            let has_sign = matches!(request.arg(at + 1), b"~" | b"=") && at + 2 < request.len();
            self.is_approximate = has_sign && request.arg(at + 1) == b"~";
            let value = at + 1 + usize::from(has_sign);
            self.strategy = Some(if is(option, "minid") {
                Strategy::From(id(request.arg(value), 0)?)
            } else {
                let length = integer(request.arg(value))?;
                Strategy::Length(length.try_into().map_err(|_| KeyError::NegativeLength)?)
            });
            return Ok(Some(value + 1));
        }
        if is(option, "limit") && has_value {
            let limit = integer(request.arg(at + 1))?;
            self.limit = Some(limit.try_into().map_err(|_| KeyError::NegativeLimit)?);
            return Ok(Some(at + 2));
        }
        Ok(None)
    }

    fn check(&self) -> Done {
        match self.limit {
            Some(1..) if self.strategy.is_none() => Err(KeyError::LimitWithoutStrategy),
            Some(_) if self.strategy.is_some() && !self.is_approximate => Err(KeyError::LimitWithoutTilde),
            _ => Ok(()),
        }
    }

    /// Trims a stream. Returns the number of removed entries.
    fn trim(&self, stream: &mut Stream) -> u64 {
        let limit = match self.limit {
            _ if !self.is_approximate => u64::MAX,
            None => TRIMMED_MAX,
            Some(0) => u64::MAX,
            Some(limit) => limit,
        };
        stream.trim(limit, |len, oldest| self.is_due(len, oldest))
    }

    /// Whether a stream of this length loses its oldest entry.
    fn is_due(&self, len: u64, oldest: StreamId) -> bool {
        match self.strategy {
            None => false,
            Some(Strategy::Length(max)) => len > max,
            Some(Strategy::From(min)) => oldest < min,
        }
    }
}

/// The id that a request gives an entry.
enum Wanted {
    /// `*`
    Any,
    /// `ms-*`
    At(u64),
    /// `ms-seq`
    Exactly(StreamId),
}

impl Wanted {
    fn parse(argument: &[u8]) -> Result<Self, KeyError> {
        if argument == b"*" {
            return Ok(Self::Any);
        }
        match argument.strip_suffix(b"-*") {
            Some(ms) => number(ms).map(Self::At).ok_or(KeyError::InvalidId),
            None => id(argument, 0).map(Self::Exactly),
        }
    }

    /// The id after the last one of a stream.
    fn resolve(&self, last: StreamId, next: Option<StreamId>) -> Result<StreamId, KeyError> {
        if last == StreamId::MAX {
            return Err(KeyError::NoMoreIds);
        }
        let id = match self {
            Self::Any => next.ok_or(KeyError::NoMoreIds)?,
            Self::At(ms) if *ms == last.ms => {
                StreamId { ms: *ms, seq: last.seq.checked_add(1).ok_or(KeyError::OldId)? }
            }
            Self::At(ms) => StreamId { ms: *ms, seq: 0 },
            Self::Exactly(id) => *id,
        };
        if id > last { Ok(id) } else { Err(KeyError::OldId) }
    }
}

/// [XADD](https://redis.io/docs/latest/commands/xadd/)
pub(super) fn xadd(keys: &mut Keyspace, request: Request<'_>, reply: &mut Encoder<'_>) -> Done {
    let (mut options, mut at) = (Options::default(), 2);
    let wanted = loop {
        if request.get(at) != Some(b"*") {
            if let Some(next) = options.read(request, at)? {
                at = next;
                continue;
            }
            if request.get(at).is_some_and(|option| is(option, "nomkstream")) {
                (options.only_existing, at) = (true, at + 1);
                continue;
            }
        }
        let Some(argument) = request.get(at) else { return Err(KeyError::WrongArity("xadd")) };
        break Wanted::parse(argument)?;
    };
    options.check()?;
    let fields = request.args(at + 1);
    if fields.len() == 0 || !fields.len().is_multiple_of(2) {
        return Err(KeyError::WrongArity("xadd"));
    }
    if matches!(wanted, Wanted::Exactly(StreamId::MIN)) {
        return Err(KeyError::LowestId);
    }
    let key = request.arg(1);
    let stream = keys.view().stream(key)?;
    let is_new = stream.is_none();
    let (last, next) = match stream {
        Some(stream) => (stream.last, stream.next_id(keys.first_id())),
        None if options.only_existing => {
            reply.null();
            return Ok(());
        }
        None => (StreamId::MIN, Stream::default().next_id(keys.first_id())),
    };
    let id = wanted.resolve(last, next)?;
    keys.note_id(id);
    if is_new {
        keys.put(key, Value::Stream(Stream::default().into()), None);
    }
    let is_trimmed = keys.rules >= Rules::Fifth && matches!(options.strategy, Some(Strategy::Length(_)));
    keys.change_stream(key, |stream| {
        stream.push(id, fields);
        stream.is_trimmed = is_trimmed;
        options.trim(stream)
    });
    keys.note_grown();
    id.reply(reply);
    Ok(())
}

/// [XTRIM](https://redis.io/docs/latest/commands/xtrim/)
pub(super) fn xtrim(keys: &mut Keyspace, request: Request<'_>, reply: &mut Encoder<'_>) -> Done {
    let (mut options, mut at) = (Options::default(), 2);
    while at < request.len() {
        at = options.read(request, at)?.ok_or(KeyError::Syntax)?;
    }
    if options.limit.is_none_or(|limit| limit == 0) && options.strategy.is_none() {
        return Err(KeyError::NoStrategy);
    }
    options.check()?;
    let is_long =
        |stream: &Stream| stream.first_entry().is_some_and(|(id, _)| options.is_due(stream.len(), id));
    if !keys.counts_as_change(keys.view().stream(request.arg(1))?.is_some_and(is_long)) {
        reply.integer(0);
        return Ok(());
    }
    let removed = keys.change_stream(request.arg(1), |stream| options.trim(stream));
    reply.integer(removed.unwrap_or(0));
    Ok(())
}

/// [XDEL](https://redis.io/docs/latest/commands/xdel/)
pub(super) fn xdel(keys: &mut Keyspace, request: Request<'_>, reply: &mut Encoder<'_>) -> Done {
    let Some(stream) = keys.view().stream(request.arg(1))? else {
        reply.integer(0);
        return Ok(());
    };
    let ids = request.args(2).map(|argument| id(argument, 0)).collect::<Result<Vec<_>, _>>()?;
    if !keys.counts_as_change(ids.iter().any(|id| stream.range(*id, *id).next().is_some())) {
        reply.integer(0);
        return Ok(());
    }
    let removed =
        keys.change_stream(request.arg(1), |stream| ids.into_iter().filter(|id| stream.delete(*id)).count());
    reply.integer(removed.unwrap_or(0));
    Ok(())
}

/// [XSETID](https://redis.io/docs/latest/commands/xsetid/)
pub(super) fn xsetid(keys: &mut Keyspace, request: Request<'_>, reply: &mut Encoder<'_>) -> Done {
    let last = id(request.arg(2), 0)?;
    let (mut added, mut deleted) = (None, None);
    for at in (3..request.len()).step_by(2) {
        let (option, value) = (request.arg(at), request.get(at + 1).ok_or(KeyError::Syntax)?);
        if is(option, "entriesadded") {
            added = Some(u64::try_from(integer(value)?).map_err(|_| KeyError::NegativeAdded)?);
        } else if is(option, "maxdeletedid") {
            let value = id(value, 0)?;
            if last < value {
                return Err(KeyError::SmallerThanDeleted);
            }
            // Redis ignores 0-0.
            deleted = Some(value).filter(|value| *value != StreamId::MIN);
        } else {
            return Err(KeyError::Syntax);
        }
    }
    let stream = keys.view().stream(request.arg(1))?.ok_or(KeyError::NoSuchKey)?;
    if keys.rules >= Rules::Third && last < stream.deleted {
        return Err(KeyError::SmallerThanLastDeleted);
    }
    if stream.last_entry().is_some_and(|(top, _)| last < top) {
        return Err(KeyError::SmallerThanTop);
    }
    if stream.len() > 0 && added.is_some_and(|added| added < stream.len()) {
        return Err(KeyError::FewerThanLength);
    }
    keys.change_stream(request.arg(1), |stream| {
        (stream.last, stream.restored, stream.evicted) =
            (last, stream.restored.min(last), stream.evicted.min(last));
        stream.added = added.unwrap_or(stream.added);
        stream.deleted = deleted.unwrap_or(stream.deleted);
    });
    reply.simple("OK");
    Ok(())
}
