//! XREAD.

use bytes::Bytes;
use carillon_proto::resp::{Encoder, Protocol, Request};

use super::{Done, View, id, integer, is, write_entry};
use crate::{KeyError, Rules, StreamId, keyspace::READ_BYTES_MAX, stream::Entry};

/// The entries that a reader wants from a stream.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Start {
    /// Those after this id.
    After(StreamId),
    /// `$`: those that are added from now on.
    End,
    /// `+`: the last one.
    Last,
    /// An invalid id. Like Redis, the broker first checks the types of the streams before it.
    Invalid(KeyError),
}

/// How often a request can name the same stream, whatever its length.
const COPIES_MAX: usize = 2;

/// The arguments of [XREAD](https://redis.io/docs/latest/commands/xread/).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reading {
    /// How long to wait for entries, in milliseconds; 0 for ever, `None` not at all.
    pub block_ms: Option<u64>,
    count: usize,
    /// A stream is named more than [`COPIES_MAX`] times. A short request could ask for gigabytes in this way.
    has_many_copies: bool,
    streams: Vec<(Box<[u8]>, Start)>,
    /// The revision of the last restore before the reader began to wait. The entries of a later one are not new.
    restore: u64,
}

impl Reading {
    /// The names of the streams.
    pub fn streams(&self) -> impl ExactSizeIterator<Item = &[u8]> {
        self.streams.iter().map(|(name, _)| &name[..])
    }

    /// The id for each stream, as an argument of XREAD.
    pub fn ids(&self) -> impl ExactSizeIterator<Item = String> {
        self.streams.iter().map(|(_, start)| match start {
            Start::After(id) => id.to_string(),
            Start::Last => "+".to_owned(),
            Start::End | Start::Invalid(_) => "$".to_owned(),
        })
    }

    /// Reads the arguments.
    pub fn parse(request: Request<'_>) -> Result<Self, KeyError> {
        let (mut block_ms, mut count, mut at) = (None, usize::MAX, 1);
        let first = loop {
            let Some(option) = request.get(at) else { return Err(KeyError::Syntax) };
            let value = request.get(at + 1);
            match value {
                Some(value) if is(option, "block") => {
                    let ms = integer(value).map_err(|_| KeyError::InvalidTimeout)?;
                    block_ms = Some(ms.try_into().map_err(|_| KeyError::NegativeTimeout)?);
                }
                Some(value) if is(option, "count") => {
                    count = usize::try_from(integer(value)?)
                        .ok()
                        .filter(|count| *count > 0)
                        .unwrap_or(usize::MAX);
                }
                Some(_) if is(option, "streams") => break at + 1,
                Some(_) if is(option, "group") => return Err(KeyError::GroupOption),
                _ if is(option, "noack") => return Err(KeyError::NoackOption),
                _ => return Err(KeyError::Syntax),
            }
            at += 2;
        };
        let named = request.len() - first;
        if !named.is_multiple_of(2) {
            return Err(KeyError::Unbalanced);
        }
        let pairs = request.args(first).take(named / 2).zip(request.args(first + named / 2));
        let streams = pairs.map(|(key, from)| {
            let start = match from {
                b"$" => Start::End,
                b"+" => Start::Last,
                b">" => Start::Invalid(KeyError::GroupId),
                _ => id(from, 0).map_or_else(Start::Invalid, Start::After),
            };
            (key.into(), start)
        });
        let streams: Vec<(Box<[u8]>, Start)> = streams.collect();
        let mut names: Vec<&[u8]> = streams.iter().map(|(name, _)| &name[..]).collect();
        names.sort_unstable();
        let has_many_copies = names.windows(COPIES_MAX + 1).any(|names| names[0] == names[COPIES_MAX]);
        Ok(Self { block_ms, count, has_many_copies, streams, restore: 0 })
    }

    /// Leaves out the entries up to this id from the stream at this place, after [`View::resolve`].
    pub fn skip_to(&mut self, at: usize, last: StreamId) {
        if let (_, Start::After(id)) = &mut self.streams[at] {
            *id = last.max(*id);
        }
    }

    /// The id after which it continues to read a stream.
    fn position(&self, key: &[u8]) -> Option<StreamId> {
        let (_, start) = self.streams.iter().find(|(other, _)| **other == *key)?;
        if let Start::After(id) = start { Some(*id) } else { None }
    }
}

impl View<'_> {
    /// What `$` means for a stream now.
    pub fn end_of(&self, key: &[u8]) -> StreamId {
        self.stream(key).ok().flatten().map_or(StreamId::MIN, |stream| stream.last)
    }

    /// The streams whose `$` may lie beyond what this node has: their places, their names, and where an earlier reading has waited.
    pub fn open_ends(
        &self,
        reading: &Reading,
        before: Option<&Reading>,
    ) -> Vec<(usize, Bytes, Option<StreamId>)> {
        let ends = reading.streams.iter().enumerate().filter(|(_, (_, start))| *start == Start::End);
        let open = ends.filter_map(|(at, (key, _))| {
            let earlier = before.and_then(|before| before.position(key));
            earlier.is_none_or(|id| id > self.end_of(key)).then(|| (at, Bytes::copy_from_slice(key), earlier))
        });
        open.collect()
    }

    /// Checks the ids and the types of the keys, and replaces `$`: by the position of an earlier reading of the stream, or by the last id.
    /// Do it once, before the first [`read_streams`](Self::read_streams).
    pub fn resolve(&self, reading: &mut Reading, before: Option<&Reading>) -> Result<(), KeyError> {
        if reading.has_many_copies && self.rules < Rules::Fourth {
            return Err(KeyError::TooMuchAtOnce);
        }
        reading.restore = self.keys.restores.revision;
        for (key, start) in &mut reading.streams {
            let stream = self.stream(key)?;
            match start {
                Start::End => {
                    let (restored, last) = stream
                        .map_or((StreamId::MIN, StreamId::MIN), |stream| (stream.restored, stream.last));
                    let earlier = before.and_then(|before| before.position(key));
                    *start = Start::After(earlier.map_or(last, |earlier| earlier.max(restored).min(last)));
                }
                Start::Invalid(error) => return Err(error.clone()),
                // The reader goes on waiting after a timeout. With 0, it wants all entries.
                Start::After(id) if *id > StreamId::MIN => {
                    if let Some(before) = before.filter(|before| before.position(key) == Some(*id)) {
                        reading.restore = before.restore;
                    }
                }
                Start::After(_) | Start::Last => {}
            }
        }
        Ok(())
    }

    /// Whether a limit has removed entries that the reader has not got. One that begins at 0 wants those that exist, unless it
    /// `has_waited` there.
    pub fn has_overtaken(&self, reading: &Reading, has_waited: bool) -> bool {
        let is_behind = |key: &[u8], id: StreamId| {
            (has_waited || id > StreamId::MIN)
                && self.stream(key).ok().flatten().is_some_and(|stream| id < stream.evicted)
        };
        reading.streams.iter().any(|(key, start)| matches!(start, Start::After(id) if is_behind(key, *id)))
    }

    /// The streams that have wanted entries, with these.
    fn wanted<'a>(&'a self, reading: &'a Reading) -> Vec<(&'a [u8], Vec<Entry<'a>>)> {
        let mut found = Vec::new();
        for (key, start) in &reading.streams {
            // Like Redis, a reader goes on waiting if the key gets a value of another type.
            let Ok(Some(stream)) = self.stream(key) else { continue };
            let old =
                if reading.restore == self.keys.restores.revision { StreamId::MIN } else { stream.restored };
            let entries: Vec<_> = match start {
                Start::End | Start::Invalid(_) => Vec::new(),
                Start::Last => self.entries(stream.last_entry().filter(|(id, _)| *id > old)),
                Start::After(id) => match old.max(*id).next().filter(|from| *from <= stream.last) {
                    None => Vec::new(),
                    Some(from) => self.entries(stream.range(from, StreamId::MAX).take(reading.count)),
                },
            };
            if !entries.is_empty() {
                found.push((&key[..], entries));
            }
        }
        found
    }

    /// Replies with the wanted entries, and returns the time of the oldest, in milliseconds since 1970. `None`, without a reply, if there are
    /// none.
    pub fn read_streams(&self, reading: &Reading, reply: &mut Encoder<'_>) -> Option<u64> {
        let bytes_max = if reading.has_many_copies { READ_BYTES_MAX } else { usize::MAX };
        let Some(found) = self.within(bytes_max, || self.wanted(reading)) else {
            reply.error(KeyError::TooMuchAtOnce.to_string());
            return Some(self.now_ms);
        };
        let oldest_ms = found.iter().map(|(_, entries)| entries[0].0.ms).min()?;
        let in_pairs = reply.protocol() == Protocol::Resp2;
        if in_pairs {
            reply.array(found.len());
        } else {
            reply.map(found.len());
        }
        for (key, entries) in found {
            if in_pairs {
                reply.array(2);
            }
            reply.bulk(key);
            reply.array(entries.len());
            entries.into_iter().for_each(|found| write_entry(reply, found));
        }
        Some(oldest_ms)
    }
}

/// XREAD without waiting.
pub(super) fn xread(view: &View<'_>, request: Request<'_>, reply: &mut Encoder<'_>) -> Done {
    let mut reading = Reading::parse(request)?;
    view.resolve(&mut reading, None)?;
    if view.read_streams(&reading, reply).is_none() {
        reply.null_array();
    }
    Ok(())
}
