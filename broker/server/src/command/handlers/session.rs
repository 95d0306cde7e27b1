//! Commands about the connection.

use std::{
    rc::Rc,
    sync::{Arc, atomic::Ordering},
};

use carillon_acl::DEFAULT;
use carillon_proto::resp::{Protocol, parse_integer};

use crate::{
    CloseReason, access,
    command::{
        dispatch::{Call, Flow},
        handlers::client::{CLIENT_NAMES, name_error},
    },
    connection::state::{ClientState, Replies},
    observe::monitor,
    subscriptions::change,
};

/// The Redis version that a node imitates: the first with CLIENT SETINFO.
pub(super) const REDIS_VERSION: &str = "7.2.0";

const WRONG_PASSWORD: &str = "WRONGPASS invalid username-password pair or user is disabled.";

const HELLO_NEEDS_AUTH: &str = "NOAUTH HELLO must be called with the client already authenticated, otherwise the \
     HELLO <proto> AUTH <user> <pass> option can be used to authenticate the client and select the RESP protocol version at \
     the same time";

/// PONG. A RESP2 subscriber gets it in the format of a message.
pub(super) fn ping(call: &Call<'_>) -> Flow {
    if call.len() > 2 {
        return call.error("ERR wrong number of arguments for 'ping' command");
    }
    let is_subscribed = call.shard.hub.borrow().counts(call.connection.seat).any();
    pong(call, is_subscribed)
}

/// The reply to PING, which depends on whether the client has subscriptions.
pub(super) fn pong<S>(call: &Call<'_, S>, is_subscribed: bool) -> Flow {
    let is_resp2 = call.connection.state.borrow().protocol == Protocol::Resp2;
    if is_resp2 && is_subscribed {
        return call.reply(|reply| {
            reply.array(2);
            reply.bulk("pong");
            reply.bulk(call.request.get(1).unwrap_or_default());
        });
    }
    call.reply(|reply| match call.request.get(1) {
        Some(message) => reply.bulk(message),
        None => reply.simple("PONG"),
    })
}

/// [HELLO](https://redis.io/docs/latest/commands/hello/): checks all options before it applies any.
pub(super) fn hello(call: &Call<'_>) -> Flow {
    let protocol = match call.request.get(1).map(parse_integer) {
        None => None,
        Some(None) => return call.error("ERR Protocol version is not an integer or out of range"),
        Some(Some(2)) => Some(Protocol::Resp2),
        Some(Some(3)) => Some(Protocol::Resp3),
        Some(Some(_)) => return call.error("NOPROTO unsupported protocol version"),
    };
    let (mut name, mut credentials, mut at) = (None, None, 2);
    while at < call.len() {
        let left = call.len() - at - 1;
        if call.is(at, "AUTH") && left >= 2 {
            credentials = Some((call.arg(at + 1), call.arg(at + 2)));
            at += 3;
        } else if call.is(at, "SETNAME") && left >= 1 {
            if let Some(error) = name_error(CLIENT_NAMES, call.arg(at + 1)) {
                return call.error(error);
            }
            name = Some(call.arg(at + 1));
            at += 2;
        } else {
            let option = [b"ERR Syntax error in HELLO option '", call.arg(at), b"'"].concat();
            return call.error(option);
        }
    }
    if let Some((user, password)) = credentials
        && !access::log_in(call, user, password)
    {
        return call.error(WRONG_PASSWORD);
    }
    if access::needs_auth(call.shard, call.connection) {
        return call.error(HELLO_NEEDS_AUTH);
    }
    if protocol == Some(Protocol::Resp2)
        && call.connection.relay.get().is_none()
        && call.shard.hub.borrow().is_numbered(call.connection.seat)
    {
        return call.error("ERR after CARILLON SUBSCRIBE a connection speaks RESP3; RESET ends it");
    }
    if let Some(protocol) = protocol {
        call.connection.state.borrow_mut().protocol = protocol;
        call.shard.hub.borrow_mut().set_protocol(call.connection.seat, protocol);
    }
    if let Some(name) = name {
        call.connection.state.borrow_mut().name = name.to_vec();
        call.connection.label.outdate();
    }
    let protocol = call.connection.state.borrow().protocol;
    let is_sentinel = call.connection.is_sentinel;
    call.reply(|reply| {
        reply.map(if is_sentinel { 6 } else { 7 });
        reply.bulk("server");
        reply.bulk("redis");
        reply.bulk("version");
        reply.bulk(REDIS_VERSION);
        reply.bulk("proto");
        reply.integer(protocol.number());
        reply.bulk("id");
        reply.integer(call.connection.id);
        reply.bulk("mode");
        reply.bulk(call.shard.node.settings.discovery.mode(is_sentinel));
        if !is_sentinel {
            reply.bulk("role");
            reply.bulk("master");
        }
        reply.bulk("modules");
        reply.array(0);
    })
}

/// [AUTH](https://redis.io/docs/latest/commands/auth/): a password without a user belongs to the default
/// user, or to the user for applications.
pub(super) fn auth(call: &Call<'_>) -> Flow {
    let users = Arc::clone(&call.shard.users.borrow());
    let (user, password) = match call.len() {
        2 if users.default_user().is_nopass()
            && users.authenticate(DEFAULT, call.arg(1)).is_none_or(|user| user.is_nopass()) =>
        {
            return call.error(
                "ERR AUTH <password> called without any password configured for the default user. \
                 Are you sure your configuration is correct?",
            );
        }
        2 => (DEFAULT, call.arg(1)),
        3 => (call.arg(1), call.arg(2)),
        _ => return call.error("ERR syntax error"),
    };
    if access::log_in(call, user, password) { call.ok() } else { call.error(WRONG_PASSWORD) }
}

pub(super) fn select(call: &Call<'_>) -> Flow {
    let Some(number) = parse_integer(call.arg(1)) else {
        return call.error("ERR value is not an integer or out of range");
    };
    let Some(database) = carillon_keys::database(number) else {
        return call.error("ERR DB index is out of range");
    };
    let mut state = call.connection.state.borrow_mut();
    (state.database, state.last_reading) = (database, None);
    drop(state);
    call.connection.label.outdate();
    call.ok()
}

pub(super) fn quit(call: &Call<'_>) -> Flow {
    call.ok();
    Flow::Close(CloseReason::Quit)
}

/// [RESET](https://redis.io/docs/latest/commands/reset/): resets the connection to the state of a new one,
/// except for its id.
pub(super) fn reset(call: &Call<'_>) -> Flow {
    let (shard, connection) = (Rc::clone(call.shard), Rc::clone(call.connection));
    Flow::defer(async move {
        let seat = connection.seat;
        change::unsubscribe_from_everything_in_turns(&shard, &connection).await;
        let mut state = connection.state.borrow_mut();
        if state.is_monitor {
            monitor::stop(&shard, seat);
        }
        let users = Arc::clone(&shard.users.borrow());
        let new = ClientState::new(state.last_active, users.default_user());
        let next_publication = connection.relay.get().and(state.next_publication);
        *state = ClientState {
            connected: state.connected,
            next_publication,
            movable: state.movable.take(),
            ..new
        };
        connection.label.outdate();
        state.last_command = "reset";
        state.replies = Replies::On;
        drop(state);
        access::check_rights_again(&shard, &connection);
        shard.hub.borrow_mut().set_protocol(seat, Protocol::Resp2);
        b"+RESET\r\n".to_vec()
    })
}

pub(super) fn monitor(call: &Call<'_>) -> Flow {
    if call.is_queued {
        return call.error("ERR MONITOR isn't allowed for DENY BLOCKING client");
    }
    if !call.connection.state.borrow().is_monitor {
        let (node, monitors_max) = (&call.shard.node, call.shard.node.settings.live.limits.monitors.get());
        if node.monitors.load(Ordering::SeqCst) as u64 >= monitors_max {
            return call.error(format!("ERR there are {monitors_max} monitors already (monitors-max)"));
        }
        call.connection.state.borrow_mut().is_monitor = true;
        monitor::start(call.shard, call.connection.seat);
    }
    let flow = call.ok();
    if call.shard.node.is_member {
        monitor::tell_extent(call.shard, call.connection);
    }
    flow
}

/// [SHUTDOWN](https://redis.io/docs/latest/commands/shutdown/): there is nothing to save, so the options are
/// checked but have no effect.
pub(super) fn shutdown(call: &Call<'_>) -> Flow {
    let options: Vec<Vec<u8>> = call.request.args(1).map(<[u8]>::to_ascii_lowercase).collect();
    let has = |word: &str| options.iter().any(|option| option == word.as_bytes());
    let known = ["save", "nosave", "now", "force", "abort"];
    if options.iter().any(|option| !known.iter().any(|word| option == word.as_bytes()))
        || has("save") && has("nosave")
        || has("abort") && options.len() > 1
    {
        return call.error("ERR syntax error");
    }
    if has("abort") {
        return call.error("ERR No shutdown in progress.");
    }
    tracing::info!(client = call.connection.id, addr = call.connection.peer, "SHUTDOWN was called");
    call.shard.node.stop();
    Flow::Close(CloseReason::Shutdown)
}

/// SCRIPT FLUSH and FUNCTION FLUSH: without effect.
pub(super) fn flush(call: &Call<'_>, option: usize, syntax_error: &str) -> Flow {
    let is_known = call.len() == option || call.is(option, "SYNC") || call.is(option, "ASYNC");
    if is_known && call.len() <= option + 1 { call.ok() } else { call.error(syntax_error) }
}
