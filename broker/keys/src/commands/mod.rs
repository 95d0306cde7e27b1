//! The commands, with the replies of redis-server.

#![expect(clippy::unnecessary_wraps, reason = "all commands have the same signature")]

mod add;
mod counters;
mod eval;
mod generic;
mod inspect;
mod old_script;
mod publish;
mod range;
mod read;
mod script;
mod strings;

use std::cell::Cell;

use carillon_proto::{
    command::{CommandId as Id, find},
    message::ChannelKind,
    resp::{Encoder, Protocol, Request},
};

pub(crate) use self::publish::Published;
pub use self::read::Reading;
use crate::{
    KeyError, Keyspace, Proposal, Rules, StreamId, Watched,
    item::{Item, KEY_BYTES, Value, place},
    sessions::Sessions,
    stream::{ENTRY_BYTES, Entry, Stream},
    text::Text,
};

/// Reading this many bytes takes about a millisecond, also in the shortest keys or entries.
const BRIEF_READ_BYTES: usize = 512 * 1024;

type Done = Result<(), KeyError>;

/// The row of a request, if it can run by these rules.
fn command(request: Request<'_>, rules: Rules) -> Result<Id, KeyError> {
    let row = request.get(0).and_then(find).ok_or(KeyError::UnknownCommand)?.most_specific(request.get(1));
    rules.admit(row)?;
    if row.accepts(request.len()) { Ok(row.id) } else { Err(KeyError::WrongArity(row.name)) }
}

impl Keyspace {
    /// Runs a request. All nodes must run the same ones in the same order, each after [`advance`](Self::advance) with the same time.
    pub fn run(&mut self, request: Request<'_>, reply: &mut Encoder<'_>) {
        if self.rules < Rules::Fifth {
            self.run_without_limits(request, reply);
            self.keep_limits();
        } else if self.has_room_for_entry(request) {
            self.run_without_limits(request, reply);
        } else if let Err(error) =
            self.atomically(reply, |keys, reply| keys.run_without_limits(request, reply))
        {
            reply.error(error.to_string());
        }
    }

    /// Runs the requests of a proposal.
    pub(crate) fn run_all(&mut self, proposal: &Proposal, reply: &mut Encoder<'_>) {
        self.select(proposal.database as u8);
        if self.rules < Rules::Fifth {
            return self.run_by_old_rules(proposal, reply);
        }
        if proposal.lacks_value {
            // An older node has proposed it just before its upgrade.
            return reply.error(KeyError::ValueIsLeftOut.to_string());
        }
        if proposal.in_transaction == 0 {
            return proposal.for_each_request(|request| self.run(request, reply));
        }
        let done = self.atomically(reply, |keys, reply| {
            reply.array(proposal.in_transaction as usize);
            proposal.for_each_request(|request| keys.run_without_limits(request, reply));
        });
        if let Err(error) = done {
            reply.error(error.text_at_exec());
        }
    }

    /// Runs a request, and leaves the limits for the memory to the caller.
    fn run_without_limits(&mut self, request: Request<'_>, reply: &mut Encoder<'_>) {
        if !self.undo.is_due()
            && let Err(error) = self.check_reading().and_then(|()| self.try_run(request, reply))
        {
            reply.error(error.to_string());
        }
    }

    /// Fails if the present proposal has read too much for another request.
    fn check_reading(&mut self) -> Done {
        if self.has_read_enough() { Err(self.undo.demand(KeyError::TooMuchAtOnce)) } else { Ok(()) }
    }

    fn try_run(&mut self, request: Request<'_>, reply: &mut Encoder<'_>) -> Done {
        if self.rules < Rules::Fifth {
            self.check_room(request)?;
        }
        match self.dispatch(request, reply) {
            // Redis would have run the request.
            Err(limit @ (KeyError::TooMuchAtOnce | KeyError::TooLong(_))) => Err(self.undo.demand(limit)),
            done => done,
        }
    }

    fn dispatch(&mut self, request: Request<'_>, reply: &mut Encoder<'_>) -> Done {
        match command(request, self.rules)? {
            Id::Xadd => add::xadd(self, request, reply),
            Id::Xtrim => add::xtrim(self, request, reply),
            Id::Xdel => add::xdel(self, request, reply),
            Id::Xsetid => add::xsetid(self, request, reply),
            Id::Set => strings::set(self, request, reply),
            Id::Setnx => strings::setnx(self, request, reply),
            Id::Setex => strings::setex(self, request, reply, "setex", 1000),
            Id::Psetex => strings::setex(self, request, reply, "psetex", 1),
            Id::Getdel => strings::getdel(self, request, reply),
            Id::Getex => strings::getex(self, request, reply),
            Id::Getset => strings::getset(self, request, reply),
            Id::Mset => strings::mset(self, request, reply),
            Id::Msetnx => strings::msetnx(self, request, reply),
            Id::Append => strings::append(self, request, reply),
            Id::Setrange => strings::setrange(self, request, reply),
            Id::Incr | Id::Incrby => counters::incr(self, request, reply, 1),
            Id::Decr | Id::Decrby => counters::incr(self, request, reply, -1),
            Id::Incrbyfloat => counters::incrbyfloat(self, request, reply),
            Id::Del | Id::Unlink => generic::del(self, request, reply),
            Id::Expire => generic::expire(self, request, reply, "expire", 1000, false),
            Id::Pexpire => generic::expire(self, request, reply, "pexpire", 1, false),
            Id::Expireat => generic::expire(self, request, reply, "expireat", 1000, true),
            Id::Pexpireat => generic::expire(self, request, reply, "pexpireat", 1, true),
            Id::Persist => generic::persist(self, request, reply),
            Id::Rename => generic::rename(self, request, reply),
            Id::Renamenx => generic::renamenx(self, request, reply),
            Id::Copy => generic::copy(self, request, reply),
            Id::Eval | Id::EvalRo => eval::eval(self, request, reply),
            Id::Publish => publish::publish(self, request, reply, ChannelKind::Channel),
            Id::Spublish => publish::publish(self, request, reply, ChannelKind::Shard),
            Id::Select => generic::select(self, request, reply),
            Id::Flushall => generic::flush(self, request, reply, Keyspace::clear),
            Id::Flushdb => generic::flush(self, request, reply, Keyspace::clear_database),
            other => {
                let view = self.view();
                let done = query(&view, other, request, reply);
                let read = view.read_bytes.get();
                self.note_read(read);
                done
            }
        }
    }

    /// The keys of a database at this time, in milliseconds since 1970.
    pub fn at(&self, database: u8, now_ms: u64) -> View<'_> {
        View {
            keys: self,
            database,
            now_ms,
            rules: Rules::NEWEST,
            seed: self.progress(),
            read_bytes: Cell::new(0),
            read_bytes_max: Cell::new(usize::MAX),
        }
    }

    /// The keys for the present request.
    pub(crate) fn view(&self) -> View<'_> {
        View { rules: self.rules, ..self.at(self.database(), self.now_ms()) }
    }
}

fn query(view: &View<'_>, command: Id, request: Request<'_>, reply: &mut Encoder<'_>) -> Done {
    match command {
        Id::Get => strings::get(view, request, reply),
        Id::Mget => strings::mget(view, request, reply),
        Id::Strlen => strings::strlen(view, request, reply),
        Id::Getrange | Id::Substr => strings::getrange(view, request, reply),
        Id::Exists | Id::Touch => generic::exists(view, request, reply),
        Id::Type => generic::kind(view, request, reply),
        Id::Ttl => generic::ttl(view, request, reply, 1000, view.now_ms),
        Id::Pttl => generic::ttl(view, request, reply, 1, view.now_ms),
        Id::Expiretime => generic::ttl(view, request, reply, 1000, 0),
        Id::Pexpiretime => generic::ttl(view, request, reply, 1, 0),
        Id::Randomkey => generic::randomkey(view, reply),
        Id::ObjectEncoding => generic::encoding(view, request, reply),
        Id::Keys => generic::keys(view, request, reply),
        Id::Scan => generic::scan(view, request, reply),
        Id::Dbsize => generic::dbsize(view, reply),
        Id::Xlen => range::xlen(view, request, reply),
        Id::Xrange => range::xrange(view, request, reply, false),
        Id::Xrevrange => range::xrange(view, request, reply, true),
        Id::Xread => read::xread(view, request, reply),
        Id::XinfoStream => inspect::stream(view, request, reply),
        Id::XinfoGroups => inspect::groups(view, request, reply),
        _ => Err(KeyError::UnknownCommand),
    }
}

/// The keys of a database at a time. Those whose deadline is earlier count as removed.
#[derive(Debug)]
pub struct View<'a> {
    keys: &'a Keyspace,
    database: u8,
    now_ms: u64,
    /// Reads outside of the log have the newest rules, because no other node repeats them.
    rules: Rules,
    /// Chooses the key of RANDOMKEY, together with the time.
    seed: u64,
    /// Bytes that were read.
    read_bytes: Cell<usize>,
    /// Above this, commands stop early, and their reply is incomplete.
    read_bytes_max: Cell<usize>,
}

impl<'a> View<'a> {
    /// Lets RANDOMKEY choose another key although nothing has changed.
    #[must_use]
    pub fn with_seed(self, seed: u64) -> Self {
        Self { seed, ..self }
    }

    /// Runs a request that changes nothing.
    pub fn read(&self, request: Request<'_>, reply: &mut Encoder<'_>) {
        if let Err(error) =
            command(request, self.rules).and_then(|command| query(self, command, request, reply))
        {
            reply.error(error.to_string());
        }
    }

    /// The same, with the reply as the result.
    pub fn reply_to(&self, request: Request<'_>, protocol: Protocol) -> Vec<u8> {
        let mut reply = Vec::new();
        self.read(request, &mut Encoder::new(&mut reply, protocol));
        reply
    }

    /// The result of `read`; `None` if it takes too long for a thread that delivers messages.
    pub fn briefly<T>(&self, read: impl FnOnce() -> T) -> Option<T> {
        self.within(BRIEF_READ_BYTES, read)
    }

    /// The result of `read`, unless it reads more than this.
    fn within<T>(&self, bytes: usize, read: impl FnOnce() -> T) -> Option<T> {
        let outer = self.read_bytes_max.get();
        self.read_bytes_max.set(outer.min(self.read_bytes.get().saturating_add(bytes)));
        let value = read();
        let result = self.may_go_on().then_some(value);
        self.read_bytes_max.set(outer);
        result
    }

    fn may_go_on(&self) -> bool {
        self.read_bytes.get() <= self.read_bytes_max.get()
    }

    /// The number of a key's last change, or one that stands for its absence. It never repeats, so that
    /// [WATCH](https://redis.io/docs/latest/commands/watch/) recognises any change.
    pub fn revision_of(&self, key: &[u8]) -> u64 {
        self.item(key).map_or_else(
            || self.keys.creation_of(self.database, key),
            |item| item.revision.max(self.keys.restores.revision),
        )
    }

    /// The state of a key for WATCH.
    pub fn watch(&self, key: &[u8]) -> Watched {
        Watched {
            key: key.to_vec().into(),
            revision: self.revision_of(key),
            database: self.database.into(),
            missing_at: self.item(key).is_none().then_some(self.keys.revision),
        }
    }

    /// Whether a key that was missing at this revision has certainly been missing ever since.
    pub(crate) fn is_missing_since(&self, key: &[u8], revision: u64) -> bool {
        self.item(key).is_none() && self.keys.creations.exclude(place(self.database, key), revision)
    }

    /// Approximate memory of a key.
    pub fn bytes_of(&self, key: &[u8]) -> Option<usize> {
        self.item(key).map(|item| item.string_bytes() + item.stream_bytes())
    }

    /// Approximate memory of a key that has a string; 0 for any other.
    pub fn string_bytes_of(&self, key: &[u8]) -> usize {
        self.item(key).map_or(0, Item::string_bytes)
    }

    pub(crate) fn sessions(&self) -> &'a Sessions {
        &self.keys.sessions
    }

    fn item(&self, key: &[u8]) -> Option<&'a Item> {
        self.keys.get_from(self.database, key, self.now_ms)
    }

    fn note_read(&self, bytes: usize) {
        self.read_bytes.set(self.read_bytes.get() + bytes);
    }

    /// Counts a key as read. Returns whether the command may go on.
    fn visit(&self, item: &Item) -> bool {
        self.note_read(KEY_BYTES + item.key.len());
        self.may_go_on()
    }

    /// All keys.
    fn items(&self) -> impl Iterator<Item = &'a Item> {
        self.keys.items().take_while(|item| self.visit(item)).filter(|item| item.database == self.database)
    }

    /// Counts entries of a stream as read, and collects them.
    fn entries<'s>(&self, entries: impl IntoIterator<Item = Entry<'s>>) -> Vec<Entry<'s>> {
        let counted = entries.into_iter().inspect(|(_, fields)| self.note_read(ENTRY_BYTES + fields.len()));
        counted.take_while(|_| self.may_go_on()).collect()
    }

    /// Reads an entry of a stream, and replies with it.
    fn entry(&self, reply: &mut Encoder<'_>, entry: Entry<'_>) {
        self.note_read(ENTRY_BYTES + entry.1.len());
        write_entry(reply, entry);
    }

    fn get(&self, key: &[u8]) -> Option<&'a Value> {
        self.item(key).map(|item| &item.value)
    }

    /// The stream of a key, if the key exists.
    pub(crate) fn stream(&self, key: &[u8]) -> Result<Option<&'a Stream>, KeyError> {
        match self.get(key) {
            None => Ok(None),
            Some(Value::Stream(stream)) => Ok(Some(stream)),
            Some(Value::Text(_)) => Err(KeyError::WrongType),
        }
    }

    /// The string of a key, if the key exists.
    fn text(&self, key: &[u8]) -> Result<Option<&'a Text>, KeyError> {
        self.text_for(key, Text::len)
    }

    /// The same for a command that copies only so many of its bytes. Older rules count all of them. It fails if the read will begin again
    /// on another thread, so that nothing is copied in vain.
    fn text_for(&self, key: &[u8], copied: impl Fn(&Text) -> usize) -> Result<Option<&'a Text>, KeyError> {
        match self.get(key) {
            None => Ok(None),
            Some(Value::Text(text)) => {
                self.note_read(if self.rules < Rules::Fifth { text.len() } else { copied(text) });
                if self.may_go_on() { Ok(Some(text)) } else { Err(KeyError::TooMuchAtOnce) }
            }
            Some(Value::Stream(_)) => Err(KeyError::WrongType),
        }
    }
}

impl Keyspace {
    /// Replaces the string of a key, which keeps its deadline.
    fn change_text(&mut self, key: &[u8], text: Text) {
        self.put(key, Value::Text(text), self.get(key).and_then(|item| item.deadline));
    }

    /// The time after this many units of some milliseconds, or at their end since 1970.
    fn deadline(
        &self,
        value: i64,
        unit: i64,
        is_absolute: bool,
        command: &'static str,
    ) -> Result<i64, KeyError> {
        let start = if is_absolute { 0 } else { self.now_ms() as i64 };
        let ms = value.checked_mul(unit).and_then(|ms| ms.checked_add(start));
        ms.ok_or(KeyError::InvalidExpire(command))
    }
}

fn write_entry(reply: &mut Encoder<'_>, (id, fields): Entry<'_>) {
    reply.array(2);
    id.reply(reply);
    reply.encoded(fields);
}

fn is(argument: &[u8], word: &str) -> bool {
    argument.eq_ignore_ascii_case(word.as_bytes())
}

fn integer(argument: &[u8]) -> Result<i64, KeyError> {
    carillon_proto::resp::parse_integer(argument).ok_or(KeyError::NotAnInteger)
}

fn id(argument: &[u8], seq: u64) -> Result<StreamId, KeyError> {
    StreamId::parse(argument, seq).ok_or(KeyError::InvalidId)
}

#[cfg(test)]
impl Keyspace {
    /// Runs a request that consists of words, and returns the escaped reply.
    pub(crate) fn ask(&mut self, request: &str) -> String {
        let args: Vec<_> =
            request.split(' ').map(|arg| bytes::Bytes::copy_from_slice(arg.as_bytes())).collect();
        self.ask_with(&args)
    }

    pub(crate) fn ask_with(&mut self, args: &[bytes::Bytes]) -> String {
        let (request, mut reply) = (carillon_proto::resp::OwnedRequest::from_args(args), Vec::new());
        self.run(request.as_request(), &mut Encoder::new(&mut reply, Protocol::Resp2));
        reply.escape_ascii().to_string()
    }
}
