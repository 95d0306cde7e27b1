//! Replies to commands about maintenance, without replicas, modules and slow commands. Operators' tools send them to
//! every Redis, and stop at an error.

use carillon_proto::{command::Fixed, resp::parse_integer};
use carillon_system::os;

use crate::command::{
    dispatch::{Call, Flow},
    handlers::keys,
    unknown,
};

const SYNTAX_ERROR: &str = "ERR syntax error";
const NOT_AN_INTEGER: &str = "ERR value is not an integer or out of range";

/// Replies with the fixed answer of the table.
pub(super) fn fixed(call: &Call<'_>) -> Flow {
    match call.spec.fixed {
        // Commands with subcommands need one, so they are rejected earlier.
        None => call.error(SYNTAX_ERROR),
        Some(Fixed::Ok) => call.ok(),
        Some(Fixed::Zero) => call.reply(|reply| reply.integer(0)),
        Some(Fixed::EmptyList) => call.reply(|reply| reply.array(0)),
        Some(Fixed::EmptyMap) => call.reply(|reply| reply.map(0)),
        Some(Fixed::Text(text)) => call.reply(|reply| reply.verbatim(text)),
    }
}

pub(super) fn slowlog_get(call: &Call<'_>) -> Flow {
    if call.len() > 3 {
        return call
            .error("ERR unknown subcommand or wrong number of arguments for 'get'. Try SLOWLOG HELP.");
    }
    if call.request.get(2).is_some_and(|count| parse_integer(count).is_none_or(|count| count < -1)) {
        return call.error("ERR count should be greater than or equal to -1");
    }
    call.reply(|reply| reply.array(0))
}

/// Redis chooses between two answers, depending on a setting.
pub(super) fn latency_doctor(call: &Call<'_>) -> Flow {
    let is_on = call
        .shard
        .node
        .without_effect
        .get("latency-monitor-threshold")
        .is_some_and(|threshold| threshold != "0");
    call.reply(|reply| {
        reply.verbatim(if is_on {
            "Dave, no latency spike was observed during the lifetime of this Redis instance, not in the slightest bit. I \
             honestly think you ought to sit down calmly, take a stress pill, and think things over.\n"
        } else {
            "I'm sorry, Dave, I can't do that. Latency monitoring is disabled in this Redis instance. You may use \
             \"CONFIG SET latency-monitor-threshold <milliseconds>.\" in order to enable it. If we weren't in a deep space \
             mission I'd suggest to take a look at https://redis.io/topics/latency-monitor.\n"
        });
    })
}

pub(super) fn latency_graph(call: &Call<'_>) -> Flow {
    call.error([b"ERR No samples available for event '", call.arg(2), b"'"].concat())
}

pub(super) fn memory_usage(call: &Call<'_>) -> Flow {
    for at in (3..call.len()).step_by(2) {
        match call.request.get(at + 1) {
            Some(value) if call.is(at, "SAMPLES") => match parse_integer(value) {
                None => return call.error(NOT_AN_INTEGER),
                Some(0..) => {}
                Some(_) => return call.error(SYNTAX_ERROR),
            },
            _ => return call.error(SYNTAX_ERROR),
        }
    }
    keys::memory_usage(call)
}

/// The fields that apply to a broker, with Redis's names.
pub(super) fn memory_stats(call: &Call<'_>) -> Flow {
    let [peak, total] = [os::resident_bytes_max(), os::resident_bytes()].map(Option::unwrap_or_default);
    let fields =
        [("peak.allocated", peak), ("total.allocated", total), ("keys.count", 0), ("dataset.bytes", 0)];
    call.reply(|reply| {
        reply.map(fields.len());
        for (name, value) in fields {
            reply.bulk(name);
            reply.integer(value);
        }
    })
}

/// [WAIT](https://redis.io/docs/latest/commands/wait/): returns at once, because there are no replicas.
pub(super) fn wait(call: &Call<'_>) -> Flow {
    if parse_integer(call.arg(1)).is_none() {
        return call.error(NOT_AN_INTEGER);
    }
    match parse_integer(call.arg(2)) {
        None => call.error("ERR timeout is not an integer or out of range"),
        Some(..0) => call.error("ERR timeout is negative"),
        Some(_) => call.reply(|reply| reply.integer(0)),
    }
}

/// CLIENT TRACKING: a client that wants to know about changed keys would rely on an answer that never comes. Also with OPTIN: the Go client
/// rueidis ignores the error of CLIENT CACHING.
pub(super) fn tracking(call: &Call<'_>) -> Flow {
    if call.is(2, "OFF") {
        return call.ok();
    }
    if !call.is(2, "ON") {
        return call.error(SYNTAX_ERROR);
    }
    unknown::note(call, "client|tracking on");
    call.error("ERR CLIENT TRACKING ON is not supported")
}

/// CLIENT TRACKINGINFO: tracking is always off.
pub(super) fn trackinginfo(call: &Call<'_>) -> Flow {
    call.reply(|reply| {
        reply.map(3);
        reply.bulk("flags");
        reply.set(1);
        reply.bulk("off");
        reply.bulk("redirect");
        reply.integer(-1);
        reply.bulk("prefixes");
        reply.array(0);
    })
}
