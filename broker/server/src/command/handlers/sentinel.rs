//! The commands of the Sentinel port: those of [Redis Sentinel](https://redis.io/docs/latest/operate/oss_and_stack/management/sentinel/)
//! that clients send to find their server.
//!
//! The port is separate, because some clients treat every server that answers SENTINEL as a Sentinel. It never
//! announces another server. When a node leaves, it disconnects its Sentinel clients as well, so that they ask
//! another node.

use std::time::Instant;

use carillon_proto::{command::Flags, resp::Encoder};

use crate::{
    access,
    command::{
        dispatch::{self, Flow, Received},
        handlers::{describe, info::field, session},
        unknown,
    },
    connection::state::SentinelNames,
    discovery::Target,
};

/// Limits for the subscriptions of a connection, which never get a message. Clients have a few names.
const NAMES_MAX: usize = 64;
const NAME_BYTES_MAX: usize = 256;

/// A fixed number: clients use it to judge whether a Sentinel is isolated, and an isolated node does not answer.
const OTHER_SENTINELS: &str = "2";

/// The subcommands of SENTINEL: the name, the length of a request, and the text for HELP.
const SUBCOMMANDS: [(&str, usize, &str); 9] = [
    ("ckquorum", 3, "Answers OK: a node without a majority does not answer."),
    ("get-master-addr-by-name", 3, "Returns the announced address, for any name."),
    ("help", 2, "Lists the subcommands."),
    ("master", 3, "Describes the announced address as the master with this name."),
    ("masters", 2, "Lists the announced address as the only master."),
    ("myid", 2, "Returns the id that belongs to the announced address."),
    ("replicas", 3, "Lists the announced address as the only replica."),
    ("sentinels", 3, "Answers an empty list: clients keep the addresses that they have."),
    ("slaves", 3, "The same as REPLICAS."),
];

/// Runs a request on the Sentinel port. Returns `None` for commands that are the same on both ports.
pub(crate) fn run(call: &Received<'_>) -> Option<Flow> {
    let name = call.arg(0).to_ascii_lowercase();
    let is_shared = matches!(&*name, b"acl" | b"auth" | b"client" | b"command" | b"hello" | b"reset");
    if is_shared && !is_for_operators(call) {
        return None;
    }
    if access::needs_auth(call.shard, call.connection) {
        return Some(call.error("NOAUTH Authentication required."));
    }
    let mut state = call.connection.state.borrow_mut();
    (state.last_active, state.last_command) = (Instant::now(), "sentinel");
    drop(state);
    call.shard.stats().commands.add(1);
    Some(match &*name {
        b"ping" => session::pong(call, !names(call, SentinelNames::is_empty)),
        b"sentinel" => sentinel(call),
        b"subscribe" | b"psubscribe" if call.len() > 1 => subscribe(call, &name),
        b"unsubscribe" | b"punsubscribe" => unsubscribe(call, &name),
        b"info" => call.reply(|reply| reply.bulk(information(call))),
        b"role" => call.reply(|reply| {
            reply.array(2);
            reply.bulk("sentinel");
            reply.array(1);
            reply.bulk(&call.shard.node.settings.discovery.master);
        }),
        _ => {
            let name = carillon_proto::command::name_in_redis(&name);
            unknown::note(call, &format!("{} (Sentinel port)", name.as_deref().unwrap_or(unknown::OTHERS)));
            call.error(dispatch::unknown_command(call.request))
        }
    })
}

/// Commands of operators belong to the client port: an anonymous Sentinel client has the rights of the default user.
fn is_for_operators(call: &Received<'_>) -> bool {
    call.spec.is_some_and(|spec| spec.most_specific(call.request.get(1)).flags.contains(Flags::ADMIN))
}

fn names<R>(call: &Received<'_>, use_names: impl FnOnce(&SentinelNames) -> R) -> R {
    use_names(&call.connection.state.borrow().sentinel_names)
}

/// [SENTINEL](https://redis.io/docs/latest/operate/oss_and_stack/management/sentinel/#sentinel-api).
fn sentinel(call: &Received<'_>) -> Flow {
    let Some(name) = call.request.get(1) else {
        return call.error("ERR wrong number of arguments for 'sentinel' command");
    };
    let name = String::from_utf8_lossy(name).to_ascii_lowercase();
    let Some((_, len, _)) = SUBCOMMANDS.into_iter().find(|(known, ..)| *known == name) else {
        let shown = String::from_utf8_lossy(call.arg(1));
        return call.error(format!("ERR unknown subcommand '{shown}'. Try SENTINEL HELP."));
    };
    if call.len() != len {
        return call.error(format!("ERR wrong number of arguments for 'sentinel|{name}' command"));
    }
    let discovery = &call.shard.node.settings.discovery;
    let target = discovery.target(call.connection);
    call.reply(|reply| match &*name {
        "get-master-addr-by-name" => {
            reply.array(2);
            reply.bulk(&target.host);
            reply.bulk_integer(target.port);
        }
        "master" => master(reply, call.arg(2), &target),
        "masters" => {
            reply.array(1);
            master(reply, discovery.master.as_bytes(), &target);
        }
        "help" => describe::write_help(reply, "sentinel", &SUBCOMMANDS.map(|(name, _, text)| (name, text))),
        "myid" => reply.bulk(&target.id),
        "ckquorum" => {
            reply.simple("OK 3 usable Sentinels. Quorum and failover authorization can be reached");
        }
        "replicas" | "slaves" => {
            reply.array(1);
            replica(reply, &target);
        }
        _ => reply.array(0),
    })
}

fn master(reply: &mut Encoder<'_>, name: &[u8], target: &Target) {
    let fields = [
        ("config-epoch", "1"),
        ("num-slaves", "1"),
        ("num-other-sentinels", OTHER_SENTINELS),
        ("quorum", "2"),
        ("failover-timeout", "180000"),
        ("parallel-syncs", "1"),
    ];
    server(reply, name, target, "master", &fields);
}

/// The server is also its own replica, for clients that read from one.
fn replica(reply: &mut Encoder<'_>, target: &Target) {
    let port = target.port.to_string();
    let fields = [
        ("master-link-down-time", "0"),
        ("master-link-status", "ok"),
        ("master-host", &target.host),
        ("master-port", &port),
        ("slave-priority", "100"),
        ("slave-repl-offset", "0"),
        ("replica-announced", "1"),
    ];
    server(reply, format!("{}:{port}", target.host).as_bytes(), target, "slave", &fields);
}

/// The fields of Redis, which are all strings.
fn server(reply: &mut Encoder<'_>, name: &[u8], target: &Target, role: &str, of_role: &[(&str, &str)]) {
    let port = target.port.to_string();
    let fields = [
        ("ip", &*target.host),
        ("port", &port),
        ("runid", &target.id),
        ("flags", role),
        ("link-pending-commands", "0"),
        ("link-refcount", "1"),
        ("last-ping-sent", "0"),
        ("last-ok-ping-reply", "0"),
        ("last-ping-reply", "0"),
        ("down-after-milliseconds", "30000"),
        ("info-refresh", "0"),
        ("role-reported", role),
        ("role-reported-time", "0"),
    ];
    reply.map(1 + fields.len() + of_role.len());
    reply.bulk("name");
    reply.bulk(name);
    for (name, value) in fields.iter().chain(of_role) {
        reply.bulk(name);
        reply.bulk(value);
    }
}

/// Confirms subscriptions to the events of a Sentinel. There are none: the announced address does not change.
fn subscribe(call: &Received<'_>, verb: &[u8]) -> Flow {
    let is_pattern = verb[0] == b'p';
    for name in call.request.args(1) {
        if name.len() > NAME_BYTES_MAX || names(call, |names| names.len() >= NAMES_MAX) {
            return call.error(format!(
                "ERR a Sentinel client may have {NAMES_MAX} subscriptions with names of up to {NAME_BYTES_MAX} bytes; \
                 is this client meant for the client port?"
            ));
        }
        call.connection.state.borrow_mut().sentinel_names.insert((is_pattern, name.to_vec()));
        confirm(call, verb, Some(name));
    }
    Flow::Continue
}

fn unsubscribe(call: &Received<'_>, verb: &[u8]) -> Flow {
    let is_pattern = verb[0] == b'p';
    let ended: Vec<Vec<u8>> = if call.len() > 1 {
        call.request.args(1).map(<[u8]>::to_vec).collect()
    } else {
        let is_meant = |(kind, _): &&(bool, Vec<u8>)| *kind == is_pattern;
        names(call, |names| names.iter().filter(is_meant).map(|(_, name)| name.clone()).collect())
    };
    if ended.is_empty() {
        confirm(call, verb, None);
    }
    for name in ended {
        let subscription = (is_pattern, name);
        call.connection.state.borrow_mut().sentinel_names.remove(&subscription);
        confirm(call, verb, Some(&subscription.1));
    }
    Flow::Continue
}

fn confirm(call: &Received<'_>, verb: &[u8], name: Option<&[u8]>) {
    let count = names(call, SentinelNames::len);
    call.connection.push(call.shard, |push| {
        push.push(3);
        push.bulk(verb);
        match name {
            Some(name) => push.bulk(name),
            None => push.null(),
        }
        push.integer(count);
    });
}

fn information(call: &Received<'_>) -> String {
    let node = &call.shard.node;
    let wants = |section: &str| call.len() == 1 || (1..call.len()).any(|at| call.is(at, section));
    let mut text = String::new();
    if wants("server") {
        text.push_str("# Server\r\n");
        field(&mut text, "redis_version", session::REDIS_VERSION);
        field(&mut text, "redis_mode", node.settings.discovery.mode(true));
        field(&mut text, "run_id", &node.run_id);
    }
    if wants("sentinel") {
        let Target { host, port, .. } = node.settings.discovery.target(call.connection);
        let master = &node.settings.discovery.master;
        text.push_str("# Sentinel\r\n");
        field(&mut text, "sentinel_masters", 1);
        field(&mut text, "sentinel_tilt", 0);
        let state = format!("name={master},status=ok,address={host}:{port},slaves=1,sentinels=3");
        field(&mut text, "master0", state);
    }
    text
}
