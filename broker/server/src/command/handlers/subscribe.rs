//! [SUBSCRIBE](https://redis.io/docs/latest/commands/subscribe/) and related commands. Each name is confirmed
//! by its own push, even when replies are off.

use std::rc::Rc;

use carillon_hub::SubscriptionKind;
use carillon_proto::resp::Encoder;

use crate::{
    Shard,
    command::{
        dispatch::{Call, Flow},
        unknown,
    },
    connection::Connection,
    resume::relay,
    subscriptions::change,
};

/// Subscribes to all given names.
pub(super) fn subscribe(call: &Call<'_>, kind: SubscriptionKind) -> Flow {
    match call.connection.relay.get() {
        None => subscribe_now(call, kind),
        Some(_) => relay::subscribe(call, move |call| subscribe_now(call, kind)),
    }
}

fn subscribe_now(call: &Call<'_>, kind: SubscriptionKind) -> Flow {
    let verb = match kind {
        SubscriptionKind::Channel => "subscribe",
        SubscriptionKind::Pattern => "psubscribe",
        SubscriptionKind::ShardChannel => "ssubscribe",
    };
    let seat = call.connection.seat;
    for name in call.request.args(1) {
        unknown::note_subscription(call, name);
        change::subscribe(call.shard, seat, kind, name);
        confirm(call.shard, call.connection, kind, verb, Some(name));
    }
    Flow::Continue
}

/// Removes the given subscriptions, or all of the kind. Every name is confirmed, even without a subscription.
/// If there are no names, there is one confirmation with a null.
pub(super) fn unsubscribe(call: &Call<'_>, kind: SubscriptionKind) -> Flow {
    let verb = match kind {
        SubscriptionKind::Channel => "unsubscribe",
        SubscriptionKind::Pattern => "punsubscribe",
        SubscriptionKind::ShardChannel => "sunsubscribe",
    };
    let seat = call.connection.seat;
    if call.len() == 1 {
        let (shard, connection) = (Rc::clone(call.shard), Rc::clone(call.connection));
        return Flow::defer(async move {
            let mut is_first = true;
            change::unsubscribe_in_turns(&shard, seat, &[kind], |name| {
                confirm(&shard, &connection, kind, verb, Some(name));
                is_first = false;
            })
            .await;
            if is_first {
                confirm(&shard, &connection, kind, verb, None);
            }
            // Every confirmation is a push.
            Vec::new()
        });
    }
    for name in call.request.args(1) {
        change::unsubscribe(call.shard, seat, kind, name);
        confirm(call.shard, call.connection, kind, verb, Some(name));
    }
    Flow::Continue
}

fn confirm(shard: &Shard, connection: &Connection, kind: SubscriptionKind, verb: &str, name: Option<&[u8]>) {
    let count = shard.hub.borrow().counts(connection.seat).confirmed(kind);
    connection.push(shard, |push: &mut Encoder<'_>| {
        match connection.relay.get() {
            None => push.push(3),
            Some(_) => push.in_resp3().push(3),
        }
        push.bulk(verb);
        match name {
            Some(name) => push.bulk(name),
            None => push.null(),
        }
        push.integer(count);
    });
}
