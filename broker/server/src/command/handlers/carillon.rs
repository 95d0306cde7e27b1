//! An extension, described in `docs/RESUME.md`. CARILLON SUBSCRIBE: subscriptions whose messages have numbers, resumed
//! from the client's position. CARILLON PUBLISHER: messages whose copies subscribers recognise. CARILLON RELAY: both, for
//! a client that knows nothing of them. CARILLON SESSION: commands that run once.

use std::{sync::Arc, time::Instant};

use carillon_acl::Denied;
use carillon_hub::{SubscriptionKind, digest};
use carillon_keys::Watched;
use carillon_proto::{
    command::{self, CommandId},
    incident::{Detour, FOR_HOST, IDLE, Incident},
    position::{Cursor, Origin, Position, Publication, Stamp},
    resp::parse_integer,
    session::SessionStart,
};
use carillon_system::lock::lock;
use tokio::sync::oneshot;

use crate::{
    access,
    command::dispatch::{Call, Flow, Received},
    command::oversized,
    observe::label::LABEL_BYTES_MAX,
    resume::{
        relay::{self, Relay},
        replay::Replay,
        session::{Movable, may_load_scripts},
    },
    subscriptions::change,
};

/// Limit for the origins in a position: a node's peers and those that have recently left.
const ORIGINS_MAX: usize = 1024;

/// A parsed request.
struct ResumeRequest {
    is_strict: bool,
    /// More names follow in other commands, and nothing is delivered before the last one.
    has_more: bool,
    position: Option<Position>,
    /// Kinds, and the range of arguments with the names of each.
    names: Vec<(SubscriptionKind, std::ops::Range<usize>)>,
}

/// Limit for the number of a publisher's next message. The following ones must be integers of RESP, too.
const NUMBER_MAX: u64 = 1 << 62;

/// Numbers the publishes that follow on this connection.
///
/// Subscribers see a digest of the publisher's number. Otherwise they could publish under it, and others would drop the
/// publisher's next messages as copies.
pub(super) fn publisher(call: &Call<'_>) -> Flow {
    let (Some(publisher @ 1..), Some(first @ ..=NUMBER_MAX)) = (number(call, 2), number(call, 3)) else {
        return call.error(format!(
            "ERR CARILLON PUBLISHER needs a number for the publisher, from 1, and one for its next message, up to {NUMBER_MAX}",
        ));
    };
    // 53 bits are exact in JavaScript. 0 stands for no publisher.
    let shown = (digest(&publisher.to_be_bytes()) >> 11).max(1);
    if call.connection.state.borrow().movable.as_ref().is_some_and(|movable| movable.publisher != shown) {
        return call.error("ERR the publisher of a session cannot change");
    }
    call.connection.state.borrow_mut().next_publication =
        Some(Publication { publisher: shown, number: first });
    call.ok()
}

/// Marks the connection as a relay's. Without arguments, the reply says whether its client must log in.
pub(super) fn relay(call: &Call<'_>) -> Flow {
    let (shard, connection) = (call.shard, call.connection);
    let has_watched = call.len() == 5 && call.is(4, "WATCHED");
    let wants_rights = call.len() == 3 && call.is(2, "RIGHTS");
    if !matches!(call.len(), 2 | 4) && !has_watched && !wants_rights {
        return call.error("ERR syntax error; use CARILLON RELAY [RIGHTS | publisher number [WATCHED]]");
    }
    let Some(relay) = as_relay(call) else {
        return call.error("ERR CARILLON RELAY needs a connection without subscriptions");
    };
    if wants_rights {
        connection.relay.set(Some(relay.with_rights()));
        access::check_rights_again(shard, connection);
        return call.ok();
    }
    connection.relay.set(Some(relay));
    if has_watched {
        // Nobody has watched the keys during the move, so the next EXEC fails.
        connection.state.borrow_mut().watched = vec![Watched::changed()];
    }
    if call.len() > 2 {
        return publisher(call);
    }
    let needs_login = access::needs_auth(shard, connection);
    call.reply(|reply| reply.integer(u8::from(needs_login)))
}

/// The connection's state as a relay's; `None` if it is too late to become one.
fn as_relay(call: &Call<'_>) -> Option<Relay> {
    let is_subscribed = call.shard.hub.borrow().counts(call.connection.seat).any();
    call.connection.relay.get().or_else(|| (!is_subscribed).then(Relay::default))
}

/// Numbers the commands that follow. With or without arguments, the reply is the present period.
pub(super) fn session(call: &Call<'_>) -> Flow {
    let (shard, connection) = (call.shard, call.connection);
    let Some(relay) = as_relay(call).filter(|_| connection.publisher.get().is_none()) else {
        return call
            .error("ERR CARILLON SESSION needs a connection without subscriptions and without a session");
    };
    let has_moved = call.is(6, "MOVED");
    if call.len() > 2 {
        let Some(Publication { publisher, .. }) = connection.state.borrow().next_publication else {
            return call.error("ERR CARILLON SESSION needs the publisher of CARILLON RELAY");
        };
        let ([Some(secret), Some(generation @ 1..), Some(first @ 1..), Some(first_new)], 6) =
            ([2, 3, 4, 5].map(|at| number(call, at)), call.len() - usize::from(has_moved))
        else {
            return call
                .error("ERR syntax error; use CARILLON SESSION [secret generation first first-new [MOVED]]");
        };
        Movable::begin(
            shard,
            connection,
            publisher,
            SessionStart { secret, generation, first, first_new },
            has_moved,
        );
    }
    connection.relay.set(Some(relay.with_session()));
    let period = shard.node.keys.period();
    if !has_moved || shard.node.is_member || access::needs_auth(shard, connection) {
        return call.reply(|reply| reply.integer(period));
    }
    // After a restart, publishers can return before their subscribers. The next command waits until the node keeps messages for them.
    let (start, started) = oneshot::channel();
    shard.node.on_shard(0, move |first| {
        first.start_single_node_plane(None);
        let _ = start.send(());
    });
    Flow::defer(async move {
        let _ = started.await;
        format!(":{period}\r\n").into_bytes()
    })
}

/// Applies a request if it is CARILLON CONFIRM. It has no reply, waits for nothing, and is never queued.
#[inline]
pub(crate) fn confirm_replies(call: &Received<'_>) -> bool {
    if call.spec.is_some_and(|spec| spec.id == CommandId::Carillon)
        && (call.len() == 4 || call.len() == 5 && number(call, 4) > Some(0))
        && call.is(1, "CONFIRM")
        && let (Some(confirmed), Some(period)) = (number(call, 2), number(call, 3))
        && let Some(movable) = &mut call.connection.state.borrow_mut().movable
    {
        movable.numbering.confirm(confirmed, period);
        if let Some(next) = number(call, 4) {
            movable.numbering.continue_at(next);
        }
        return true;
    }
    false
}

/// Lets a bridge learn that it follows one that has died.
pub(super) fn bridges(call: &Call<'_>) -> Flow {
    let silent = call.shard.node.bridges.silent(call.arg(2));
    call.reply(|reply| {
        reply.array(silent.len());
        silent.iter().for_each(|bridge| reply.bulk(format!("{bridge:016x}")));
    })
}

/// Lets a sidecar check that its nodes belong together.
pub(super) fn cluster(call: &Call<'_>) -> Flow {
    call.reply(|reply| reply.bulk(&*lock(&call.shard.node.cluster_id)))
}

/// Replies with the node's rank, the number of nodes, and a name. Turns on the reminders. A crowded node comes last.
pub(super) fn home(call: &Call<'_>) -> Flow {
    let Some(relay) = call.connection.relay.get() else {
        return call.error("ERR CARILLON HOME needs CARILLON RELAY or CARILLON SESSION first");
    };
    call.connection.relay.set(Some(relay.with_home()));
    let standing = crate::resume::home::standing(&call.shard.node);
    call.reply(|reply| {
        reply.array(3);
        reply.integer(if standing.is_crowded { standing.peers + 1 } else { standing.rank });
        reply.integer(standing.peers + 1);
        reply.bulk(format!("{}-{}", standing.node, standing.term));
    })
}

/// Names the client's pod or machine, and takes the reports of a sidecar.
pub(super) fn host(call: &Call<'_>) -> Flow {
    let name = call.arg(2);
    if name.len() > LABEL_BYTES_MAX || !name.iter().all(u8::is_ascii_graphic) {
        return call.error(format!(
            "ERR CARILLON HOST needs a name of up to {LABEL_BYTES_MAX} printable characters without spaces"
        ));
    }
    call.connection.label.set_host(name);
    let node = &call.shard.node;
    for (word, names) in [(FOR_HOST, &node.sidecar_hosts), (IDLE, &node.idle_pods)] {
        if call.is(3, word) {
            names.note(&String::from_utf8_lossy(name), Instant::now());
        }
    }
    let count = call.request.get(4).and_then(parse_integer).and_then(|count| u32::try_from(count).ok());
    if let Some((kind, count)) = call.request.get(3).and_then(Detour::of_label).zip(count) {
        node.incidents.note_detour(kind, call.connection, count.into());
    }
    let reports = call.request.args(3).take(Incident::ALL.len()).filter_map(Incident::of_label);
    for kind in reports.filter(|kind| kind.is_for_sidecars()) {
        node.incidents.note(kind, call.connection, "");
        if kind == Incident::LongArgument {
            oversized::note_refusal(
                call.shard,
                "a value is above the limit of a sidecar (payload-bytes-max)",
            );
        }
    }
    call.ok()
}

/// Loads a script that the client has used at another node.
pub(super) fn script(call: &Call<'_>) -> Flow {
    if !may_load_scripts(call.connection) {
        return call.error("NOPERM CARILLON SCRIPT needs the right to EVAL, EVAL_RO or SCRIPT LOAD");
    }
    super::script::script_load(call)
}

/// Waits for a message that the client has published at another node.
pub(super) fn after(call: &Call<'_>) -> Flow {
    match stamp(call, 2) {
        Some(stamp) => relay::after(call, stamp),
        None => call.error("ERR CARILLON AFTER needs an origin and a number, as a node has sent them"),
    }
}

/// Notes how long before its session the client has asked for some of the names that wait for a replay.
pub(super) fn joined(call: &Call<'_>) -> Flow {
    let noted = (2..call.len()).step_by(3).try_for_each(|at| {
        let (micros, kind) = (number(call, at + 2)?, kind_of_names(call, at)?);
        let (hub, seat, name) = (call.shard.hub.borrow(), call.connection.seat, call.arg(at + 1));
        let state = &mut *call.connection.state.borrow_mut();
        let movable = state.movable.as_mut().filter(|_| hub.is_replaying(seat))?;
        // Only its subscriptions count for its memory.
        if hub.has_name(seat, kind, name) {
            let time_ns = movable.began_ns.saturating_sub(micros.saturating_mul(1000));
            movable.joins.get_or_insert_default().add(kind, name, time_ns);
        }
        Some(())
    });
    match noted {
        Some(()) => call.ok(),
        None => call.error("ERR CARILLON JOINED needs a session after SUBSCRIBE MORE, and a kind, a name and microseconds for each name"),
    }
}

/// Subscribes to all names, sends the missed messages, and then replies.
pub(super) fn subscribe(call: &Call<'_>) -> Flow {
    try_subscribe(call).unwrap_or_else(|error| {
        // Earlier commands with MORE may have held back its messages, and the client may not send the last one again.
        call.shard.hub.borrow_mut().set_replaying(call.connection.seat, false);
        call.shard.note_restored(call.connection);
        call.error(error)
    })
}

fn try_subscribe(call: &Call<'_>) -> Result<Flow, String> {
    let wanted = parse(call).map_err(|text| format!("ERR {text}"))?;
    let (shard, connection) = (call.shard, call.connection);
    let names = || wanted.names.iter().flat_map(|(kind, range)| range.clone().map(move |at| (*kind, at)));
    if !connection.is_unchecked.get() {
        check_rights(call, &wanted)?;
    }
    if let Some(objection) = objection(call, &wanted) {
        return Err(objection.to_owned());
    }
    shard.set_numbered(connection, true);
    shard.hub.borrow_mut().set_replaying(connection.seat, wanted.position.is_some() || wanted.has_more);
    for (kind, at) in names() {
        change::subscribe(shard, connection.seat, kind, call.arg(at));
    }
    if wanted.has_more {
        return Ok(call.ok());
    }
    shard.note_restored(connection);
    Ok(Flow::Replay(Replay { cursor: wanted.position.map(Cursor::from), is_strict: wanted.is_strict }))
}

/// Checks, for each kind of names, the right to Redis's command for it with these names.
fn check_rights(call: &Call<'_>, wanted: &ResumeRequest) -> Result<(), String> {
    let user = Arc::clone(&call.connection.state.borrow().user);
    wanted.names.iter().try_for_each(|(kind, names)| {
        let name = match kind {
            SubscriptionKind::Channel => "subscribe",
            SubscriptionKind::Pattern => "psubscribe",
            SubscriptionKind::ShardChannel => "ssubscribe",
        };
        let spec = command::find_full(name.as_bytes()).ok_or("ERR the command table lacks it")?;
        // The command's own name is argument 0, and its arguments start at 1.
        let at = |arg: usize| (names.start + arg).saturating_sub(1);
        user.check(spec, names.len() + 1, |arg| call.arg(at(arg))).map_err(|denied| {
            let denied = match denied {
                Denied::Channel(arg) => Denied::Channel(at(arg)),
                Denied::Command | Denied::Key(_) => denied,
            };
            access::note_denied(&Call { spec, ..*call }, denied);
            denied.text(&user.name, spec)
        })
    })
}

/// Why the connection cannot use the command.
fn objection(call: &Call<'_>, wanted: &ResumeRequest) -> Option<&'static str> {
    let (hub, seat) = (call.shard.hub.borrow(), call.connection.seat);
    // What it is subscribed to with MORE is still to begin.
    let is_subscribed = hub.counts(seat).any() && !hub.is_replaying(seat);
    if !hub.can_be_numbered(seat) && call.connection.relay.get().is_none() {
        Some("ERR CARILLON SUBSCRIBE needs RESP3; send HELLO 3 first")
    } else if is_subscribed && !hub.is_numbered(seat) {
        Some("ERR the connection has other subscriptions; CARILLON SUBSCRIBE must come before them")
    } else if is_subscribed && (wanted.position.is_some() || wanted.has_more) {
        Some("ERR POSITION and MORE are only allowed with the first subscriptions of a connection")
    } else if wanted.has_more && (wanted.position.is_some() || wanted.is_strict) {
        Some("ERR POSITION and COMPLETE are only allowed in the last command, which has no MORE")
    } else {
        None
    }
}

fn parse(call: &Call<'_>) -> Result<ResumeRequest, &'static str> {
    let mut wanted = ResumeRequest { is_strict: false, has_more: false, position: None, names: Vec::new() };
    let mut at = 2;
    while at < call.len() {
        if let Some(kind) = kind_of_names(call, at) {
            let count = number(call, at + 1).ok_or("the number of names is missing")?;
            let first = at + 2;
            at = usize::try_from(count).ok().and_then(|count| first.checked_add(count)).unwrap_or(usize::MAX);
            if at > call.len() {
                return Err("there are fewer names than announced");
            }
            wanted.names.push((kind, first..at));
        } else if call.is(at, "COMPLETE") {
            (wanted.is_strict, at) = (true, at + 1);
        } else if call.is(at, "MORE") {
            (wanted.has_more, at) = (true, at + 1);
        } else if call.is(at, "POSITION") {
            at = parse_position(call, at + 1, &mut wanted)?;
        } else {
            return Err(
                "syntax error; CARILLON SUBSCRIBE takes MORE, COMPLETE, POSITION, CHANNELS, PATTERNS, SHARDCHANNELS",
            );
        }
    }
    let follows_more = call.shard.hub.borrow().is_replaying(call.connection.seat);
    if !follows_more && !wanted.has_more && wanted.names.iter().all(|(_, range)| range.is_empty()) {
        return Err("there are no names to subscribe to");
    }
    Ok(wanted)
}

fn kind_of_names(call: &Call<'_>, at: usize) -> Option<SubscriptionKind> {
    let kinds = [
        ("CHANNELS", SubscriptionKind::Channel),
        ("PATTERNS", SubscriptionKind::Pattern),
        ("SHARDCHANNELS", SubscriptionKind::ShardChannel),
    ];
    kinds.into_iter().find_map(|(word, kind)| call.is(at, word).then_some(kind))
}

/// Returns the index after the position.
fn parse_position(call: &Call<'_>, mut at: usize, wanted: &mut ResumeRequest) -> Result<usize, &'static str> {
    const PROBLEM: &str = "a position is an epoch, a number of origins, and each origin with a number";
    let epoch = number(call, at).ok_or(PROBLEM)?;
    let count = number(call, at + 1).and_then(|count| usize::try_from(count).ok()).ok_or(PROBLEM)?;
    if count > ORIGINS_MAX {
        return Err("the position has more origins than a cluster can have");
    }
    at += 2;
    let mut position = Position { epoch, seen: Vec::new() };
    for _ in 0..count {
        position.seen.push(stamp(call, at).ok_or(PROBLEM)?);
        at += 2;
    }
    wanted.position = Some(position);
    Ok(at)
}

fn stamp(call: &Call<'_>, at: usize) -> Option<Stamp> {
    let origin: Origin = std::str::from_utf8(call.request.get(at)?).ok()?.parse().ok()?;
    Some(Stamp { origin, number: number(call, at + 1)? })
}

fn number<S>(call: &Call<'_, S>, at: usize) -> Option<u64> {
    call.request.get(at).and_then(parse_integer).and_then(|number| u64::try_from(number).ok())
}
