//! [CLIENT](https://redis.io/docs/latest/commands/client/): the connections of this node.

use std::{rc::Rc, time::Duration};

use bytes::Bytes;
use carillon_proto::resp::{Encoder, Protocol, parse_integer};
use futures_util::future::{OptionFuture, join_all};

use crate::{
    CloseReason, Node, Shard,
    command::dispatch::{Call, Flow},
    connection::{Connection, entries::Unblock, state::Replies},
    shard::pause::Paused,
};

/// Longest CLIENT PAUSE, in milliseconds: a year, which does not overflow any clock.
const PAUSE_MS_MAX: u64 = 365 * 24 * 3600 * 1000;

/// Limit for the name of a client or its library, in bytes. Redis has none, but the node stores names as long
/// as the connection exists, and repeats them in CLIENT LIST.
const NAME_BYTES_MAX: usize = 1024;

/// The name that CLIENT SETNAME and HELLO set, for errors.
pub(super) const CLIENT_NAMES: &str = "Client names";

/// The error for an invalid name. Names are printable ASCII without spaces, so that they cannot break the
/// format of CLIENT LIST.
pub(super) fn name_error(what: &str, name: &[u8]) -> Option<String> {
    if name.len() > NAME_BYTES_MAX {
        let len = name.len();
        return Some(format!("ERR {what} cannot have more than {NAME_BYTES_MAX} bytes; this one has {len}"));
    }
    let is_valid = name.iter().all(|byte| (b'!'..=b'~').contains(byte));
    (!is_valid).then(|| format!("ERR {what} cannot contain spaces, newlines or special characters."))
}

pub(super) fn getname(call: &Call<'_>) -> Flow {
    let name = call.connection.state.borrow().name.clone();
    call.reply(|reply| if name.is_empty() { reply.null() } else { reply.bulk(name) })
}

pub(super) fn setname(call: &Call<'_>) -> Flow {
    if let Some(error) = name_error(CLIENT_NAMES, call.arg(2)) {
        return call.error(error);
    }
    call.connection.state.borrow_mut().name = call.arg(2).to_vec();
    call.connection.label.outdate();
    call.ok()
}

pub(super) fn setinfo(call: &Call<'_>) -> Flow {
    let (is_name, value) = (call.is(2, "LIB-NAME"), call.arg(3));
    if !is_name && !call.is(2, "LIB-VER") {
        return call.error([b"ERR Unrecognized option '", call.arg(2), b"'"].concat());
    }
    if let Some(error) = name_error(if is_name { "lib-name" } else { "lib-ver" }, value) {
        return call.error(error);
    }
    let mut state = call.connection.state.borrow_mut();
    if is_name {
        state.lib_name = value.to_vec();
    } else {
        state.lib_ver = value.to_vec();
    }
    drop(state);
    call.ok()
}

/// NO-EVICT and NO-TOUCH.
pub(super) fn on_or_off(call: &Call<'_>) -> Flow {
    if call.is(2, "ON") || call.is(2, "OFF") { call.ok() } else { call.error("ERR syntax error") }
}

pub(super) fn reply(call: &Call<'_>) -> Flow {
    let replies = if call.is(2, "ON") {
        Replies::On
    } else if call.is(2, "OFF") {
        Replies::Off
    } else if call.is(2, "SKIP") {
        let mut state = call.connection.state.borrow_mut();
        if state.replies != Replies::Off {
            state.replies = Replies::SkipNext;
        }
        return Flow::Continue;
    } else {
        return call.error("ERR syntax error");
    };
    call.connection.state.borrow_mut().replies = replies;
    if replies == Replies::On { call.ok() } else { Flow::Continue }
}

pub(super) fn pause(call: &Call<'_>) -> Flow {
    let what = match call.len() {
        3 => Paused::Everything,
        4 if call.is(3, "ALL") => Paused::Everything,
        4 if call.is(3, "WRITE") => Paused::Publishing,
        4 => return call.error("ERR CLIENT PAUSE mode must be WRITE or ALL"),
        _ => return call.error("ERR syntax error"),
    };
    let Some(milliseconds) = parse_integer(call.arg(2)) else {
        return call.error("ERR timeout is not an integer or out of range");
    };
    let Ok(milliseconds) = u64::try_from(milliseconds) else {
        return call.error("ERR timeout is negative");
    };
    call.shard.node.pause.start(what, Duration::from_millis(milliseconds.min(PAUSE_MS_MAX)));
    call.ok()
}

pub(super) fn unpause(call: &Call<'_>) -> Flow {
    call.shard.node.pause.end();
    call.ok()
}

/// [CLIENT UNBLOCK](https://redis.io/docs/latest/commands/client-unblock/).
pub(super) fn unblock(call: &Call<'_>) -> Flow {
    let how = match call.len() {
        3 => Unblock::Timeout,
        4 if call.is(3, "TIMEOUT") => Unblock::Timeout,
        4 if call.is(3, "ERROR") => Unblock::Error,
        4 => return call.error("ERR CLIENT UNBLOCK reason should be TIMEOUT or ERROR"),
        _ => {
            return call.error(
                "ERR unknown subcommand or wrong number of arguments for 'unblock'. Try CLIENT HELP.",
            );
        }
    };
    let Some(id) = parse_integer(call.arg(2)) else {
        return call.error("ERR value is not an integer or out of range");
    };
    let protocol = call.connection.state.borrow().protocol;
    let unblocked = on_every_shard(call.shard, move |shard| {
        let found =
            shard.connections.all().into_iter().find(|connection| Ok(connection.id) == u64::try_from(id));
        let waiting = found.and_then(|connection| connection.state.borrow_mut().unblock.take());
        waiting.is_some_and(|waiting| waiting.send(how).is_ok())
    });
    Flow::defer(async move {
        let was_waiting = unblocked.await.contains(&true);
        encoded(protocol, |reply| reply.integer(u8::from(was_waiting)))
    })
}

pub(super) fn info(call: &Call<'_>) -> Flow {
    let line = describe(call.shard, call.connection);
    call.reply(|reply| reply.verbatim(line))
}

/// CLIENT LIST: collected from every shard and sorted by id.
pub(super) fn list(call: &Call<'_>) -> Flow {
    let filter = match parse_list_filter(call) {
        Ok(filter) => filter,
        Err(text) => return call.error(text),
    };
    let protocol = call.connection.state.borrow().protocol;
    let rows = on_every_shard(call.shard, move |shard| {
        let connections =
            shard.connections.all().into_iter().filter(|connection| filter.accepts(shard, connection));
        connections.map(|connection| (connection.id, describe(shard, &connection))).collect::<Vec<_>>()
    });
    Flow::defer(async move {
        let mut rows: Vec<_> = rows.await.into_iter().flatten().collect();
        rows.sort_unstable_by_key(|(id, _)| *id);
        let lines: Vec<Vec<u8>> = rows.into_iter().map(|(_, line)| line).collect();
        let text = lines.concat();
        encoded(protocol, |reply| reply.verbatim(text))
    })
}

/// CLIENT KILL: the old form has an address, the new one has filters that must all match.
///
/// A user's connections are at all nodes, so the filter USER applies there, too. An id belongs to this node.
pub(super) fn kill(call: &Call<'_>) -> Flow {
    let words: Vec<Bytes> = call.request.args(2).map(Bytes::copy_from_slice).collect();
    let is_old_form = words.len() == 1;
    let filter = match parse_kill_filter(&words, Some(call.connection.id)) {
        Ok(filter) => filter,
        Err(text) => return call.error(text),
    };
    if let Some(user) = filter.user.as_deref().filter(|user| call.shard.users.borrow().get(user).is_none()) {
        return call.error([b"ERR No such user '", user, b"'"].concat());
    }
    let census = call.shard.node.census.get().filter(|_| filter.user.is_some() && filter.ids.is_none());
    let elsewhere = census.map(|census| census.kill(words));
    let (protocol, shard) = (call.connection.state.borrow().protocol, Rc::clone(call.shard));
    Flow::defer(async move {
        // This node comes last, because the command can close its own connection.
        let elsewhere = OptionFuture::from(elsewhere).await.unwrap_or(Ok(0));
        let here: u64 = on_every_shard(&shard, move |shard| filter.kill(shard)).await.into_iter().sum();
        encoded(protocol, |reply| match elsewhere.map(|killed| killed + here) {
            Err(why) => reply.error(format!("ERR some clients may still be connected: {why}")),
            Ok(0) if is_old_form => reply.error("ERR No such client"),
            Ok(_) if is_old_form => reply.simple("OK"),
            Ok(killed) => reply.integer(killed),
        })
    })
}

impl Node {
    /// Closes the clients that match the filters of another node's CLIENT KILL. Returns their number.
    pub fn kill_clients(&self, filters: &[Bytes]) -> impl Future<Output = u64> + Send + use<> {
        let asked = parse_kill_filter(filters, None)
            .map_or_default(|filter| self.ask_shards(None, move |shard| filter.kill(shard)));
        async move { join_all(asked).await.into_iter().flatten().sum() }
    }
}

/// Selects connections for LIST and KILL.
#[derive(Clone, Debug, Default)]
struct Filter {
    /// In order: a request may name a million.
    ids: Option<Vec<u64>>,
    is_subscriber: Option<bool>,
    addr: Option<Vec<u8>>,
    laddr: Option<Vec<u8>>,
    user: Option<Vec<u8>>,
    /// Nothing matches: there are no masters and replicas.
    matches_none: bool,
    /// The connection that sent the command.
    skip: Option<u64>,
}

impl Filter {
    fn accepts(&self, shard: &Shard, connection: &Connection) -> bool {
        let is_subscriber = || shard.hub.borrow().counts(connection.seat).any();
        !self.matches_none
            && !connection.is_closing()
            && self.ids.as_ref().is_none_or(|ids| ids.binary_search(&connection.id).is_ok())
            && self.is_subscriber.is_none_or(|wanted| wanted == is_subscriber())
            && self.addr.as_ref().is_none_or(|addr| addr == connection.peer.as_bytes())
            && self.laddr.as_ref().is_none_or(|laddr| laddr == connection.local.as_bytes())
            && self.user.as_ref().is_none_or(|user| **user == *connection.state.borrow().user.name)
            && self.skip != Some(connection.id)
    }

    /// Closes the matching connections. Returns their number.
    fn kill(&self, shard: &Shard) -> u64 {
        let mut matching = shard.connections.all();
        matching.retain(|connection| self.accepts(shard, connection));
        matching.iter().for_each(|connection| connection.close(CloseReason::Killed));
        matching.len() as u64
    }

    fn set_type(&mut self, word: &[u8]) -> Result<(), Vec<u8>> {
        match word.to_ascii_lowercase().as_slice() {
            b"normal" => self.is_subscriber = Some(false),
            b"pubsub" => self.is_subscriber = Some(true),
            b"master" | b"replica" | b"slave" => self.matches_none = true,
            _ => return Err([b"ERR Unknown client type '", word, b"'"].concat()),
        }
        Ok(())
    }
}

const SYNTAX_ERROR: &[u8] = b"ERR syntax error";

fn parse_list_filter(call: &Call<'_>) -> Result<Filter, Vec<u8>> {
    let mut filter = Filter::default();
    if call.len() == 4 && call.is(2, "TYPE") {
        filter.set_type(call.arg(3))?;
    } else if call.len() > 3 && call.is(2, "ID") {
        let id = |arg| parse_integer(arg).and_then(|id| u64::try_from(id).ok());
        let ids: Option<Vec<u64>> = call.request.args(3).map(id).collect();
        let mut ids = ids.ok_or_else(|| b"ERR Invalid client ID".to_vec())?;
        ids.sort_unstable();
        filter.ids = Some(ids);
    } else if call.len() > 2 {
        return Err(SYNTAX_ERROR.to_vec());
    }
    Ok(filter)
}

/// `sender` is the id of the connection that has sent the command, if it is one of this node.
fn parse_kill_filter(words: &[Bytes], sender: Option<u64>) -> Result<Filter, Vec<u8>> {
    if let [addr] = words {
        return Ok(Filter { addr: Some(addr.to_vec()), ..Filter::default() });
    }
    let mut filter = Filter { skip: sender, ..Filter::default() };
    for pair in words.chunks(2) {
        let [name, value] = pair else { return Err(SYNTAX_ERROR.to_vec()) };
        match &*name.to_ascii_lowercase() {
            b"id" => {
                let id = parse_integer(value).and_then(|id| u64::try_from(id).ok()).filter(|id| *id > 0);
                filter.ids =
                    Some(vec![id.ok_or_else(|| b"ERR client-id should be greater than 0".to_vec())?]);
            }
            b"type" => filter.set_type(value)?,
            b"addr" => filter.addr = Some(value.to_vec()),
            b"laddr" => filter.laddr = Some(value.to_vec()),
            b"user" => filter.user = Some(value.to_vec()),
            b"skipme" if value.eq_ignore_ascii_case(b"yes") => filter.skip = sender,
            b"skipme" if value.eq_ignore_ascii_case(b"no") => filter.skip = None,
            _ => return Err(SYNTAX_ERROR.to_vec()),
        }
    }
    Ok(filter)
}

/// Asks every shard, including this one, and collects the answers.
pub(super) fn on_every_shard<T: Send + 'static>(
    shard: &Rc<Shard>,
    ask: impl Fn(&Rc<Shard>) -> T + Clone + Send + 'static,
) -> impl Future<Output = Vec<T>> + 'static {
    let own = ask(shard);
    let others = shard.node.ask_shards(Some(shard.index), ask);
    async move {
        let mut answers = vec![own];
        for other in others {
            answers.extend(other.await.ok());
        }
        answers
    }
}

pub(crate) fn encoded(protocol: Protocol, write: impl FnOnce(&mut Encoder<'_>)) -> Vec<u8> {
    let mut bytes = Vec::new();
    write(&mut Encoder::new(&mut bytes, protocol));
    bytes
}

/// A line of CLIENT LIST. Fields about memory that only Redis has are zero.
pub(crate) fn describe(shard: &Shard, connection: &Connection) -> Vec<u8> {
    let state = connection.state.borrow();
    let hub = shard.hub.borrow();
    let (counts, outbox) = (hub.counts(connection.seat), hub.outbox(connection.seat));
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let mut flags = String::new();
    for (is_set, flag) in [
        (state.is_monitor, 'O'),
        (counts.any(), 'P'),
        (state.transaction.is_some(), 'x'),
        (connection.stream.is_unix(), 'U'),
    ] {
        flags.extend(is_set.then_some(flag));
    }
    if flags.is_empty() {
        flags.push('N');
    }
    let multi = state.transaction.as_ref().map_or(-1, |transaction| transaction.queued.len() as i64);
    let multi_bytes = state.transaction.as_ref().map_or(0, |transaction| transaction.held.get());
    let (pending, pieces) = (outbox.pending_bytes(), outbox.pieces());
    format!(
        "id={} addr={} laddr={} fd={} name={} age={} idle={} flags={flags} db={} sub={} psub={} ssub={} \
         multi={multi} qbuf={} qbuf-free=0 argv-mem=0 multi-mem={multi_bytes} rbs=0 rbp=0 obl=0 oll={pieces} \
         omem={pending} tot-mem={} events={} cmd={} user={} redir=-1 resp={} lib-name={} lib-ver={}\n",
        connection.id,
        connection.peer,
        connection.local,
        connection.stream.fd(),
        text(&state.name),
        state.connected.elapsed().as_secs(),
        state.last_active.elapsed().as_secs(),
        state.database,
        counts.channels,
        counts.patterns,
        counts.shard_channels,
        connection.unread_input.get(),
        pending + connection.unread_input.get() + multi_bytes,
        if connection.outflow.is_blocked() { "rw" } else { "r" },
        state.last_command,
        text(&state.user.name),
        state.protocol.number(),
        text(&state.lib_name),
        text(&state.lib_ver),
    )
    .into_bytes()
}
