//! What a node tells a relay, such as the sidecar, so that it can move its client to another node. See `docs/RESUME.md`.

use std::{io::IoSlice, rc::Rc, sync::atomic::Ordering::Relaxed, time::Duration};

use carillon_keys::Reading;
use carillon_proto::resp::{Encoder, Protocol};

use crate::{
    CloseReason, Shard,
    command::{
        dispatch::{Call, Flow},
        precheck::denial,
    },
    connection::{Connection, session::Queued},
};

/// Interval of the checks whether a lagging peer has caught up.
const LAG_PAUSE: Duration = Duration::from_millis(2);

/// The state of a connection after CARILLON RELAY.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Relay {
    /// A peer may lack a message of this connection that has its reply.
    is_ahead: bool,
}

/// Shows that the node is alive, whatever the connection waits for.
pub(crate) fn tell_alive(shard: &Shard, connection: &Connection) {
    if connection.relay.get().is_some() {
        tell_ahead(shard, connection, is_ahead(shard, connection));
    }
}

/// Publishes have got their replies. If a peer lacks them, later ones could overtake them through another node.
pub(crate) fn note_published(shard: &Shard, connection: &Connection) {
    let Some(relay) = connection.relay.get() else { return };
    let is_ahead = shard.node.has_lagging_peer.load(Relaxed);
    if is_ahead != relay.is_ahead {
        tell_ahead(shard, connection, is_ahead);
    }
}

fn is_ahead(shard: &Shard, connection: &Connection) -> bool {
    connection.relay.get().is_some_and(|relay| relay.is_ahead) && shard.node.has_lagging_peer.load(Relaxed)
}

fn tell_ahead(shard: &Shard, connection: &Connection, is_ahead: bool) {
    connection.relay.set(Some(Relay { is_ahead }));
    notify(shard, connection, |push| {
        push.push(2);
        push.bulk("carillon-alive");
        push.integer(u8::from(is_ahead));
    });
}

/// The node drains.
pub(crate) fn tell_leaving(shard: &Shard, connection: &Connection) {
    notify(shard, connection, |push| {
        push.push(1);
        push.bulk("carillon-leaving");
    });
}

/// Names the ids at which an XREAD waits. At another node, `$` would be a later one.
pub(crate) fn tell_reading(shard: &Shard, connection: &Connection, reading: &Reading) {
    notify(shard, connection, |push| {
        push.push(1 + reading.ids().len());
        push.bulk("carillon-reading");
        reading.ids().for_each(|id| push.bulk(id));
    });
}

fn notify(shard: &Shard, connection: &Connection, write: impl FnOnce(&mut Encoder<'_>)) {
    if connection.relay.get().is_some() {
        shard.hub.borrow_mut().notify(connection.seat, write);
        shard.schedule_flush();
    }
}

/// Waits until every peer has the connection's messages, so that the relay can continue elsewhere at once.
pub(crate) async fn wait_for_peers(shard: &Shard, connection: &Connection) {
    while is_ahead(shard, connection) {
        tokio::time::sleep(LAG_PAUSE).await;
    }
}

/// Follows the last reply of a connection.
pub(crate) fn tell_closed(shard: &Shard, connection: &Connection, reason: CloseReason) {
    if let Some(notice) = closed(shard, connection, reason) {
        connection.push_encoded(shard, notice.into());
    }
}

/// The same for a connection that gets no more replies, if its client is the cause. Another node would close it, too.
pub(crate) fn tell_refused(shard: &Shard, connection: &Connection, reason: CloseReason) {
    if !matches!(reason, CloseReason::Fenced | CloseReason::Shutdown | CloseReason::ReplyLost)
        && !matches!(reason, CloseReason::ClientReset | CloseReason::ClientSilent | CloseReason::TlsError)
        && !connection.is_cut_off.get()
        && let Some(notice) = closed(shard, connection, reason)
        && shard.hub.borrow().is_between_replies(connection.seat)
    {
        // Without the notice, the relay tries other nodes until its patience ends.
        let _ = connection.stream.try_write(&[IoSlice::new(&notice)]);
    }
}

fn closed(shard: &Shard, connection: &Connection, reason: CloseReason) -> Option<Vec<u8>> {
    connection.relay.get()?;
    // It would become an element of the reply to EXEC.
    connection.session.try_borrow().ok().filter(|session| session.executing.is_none())?;
    let mut notice = Vec::new();
    let mut push = Encoder::new(&mut notice, Protocol::Resp3);
    push.push(3);
    push.bulk("carillon-closed");
    push.integer(u8::from(is_ahead(shard, connection)));
    push.bulk(reason.label());
    Some(notice)
}

/// Sends the node's position, and then subscribes: the relay can resume each subscription that is confirmed.
pub(crate) fn subscribe(call: &Call<'_>, subscribe: impl FnOnce(&Call<'_>) -> Flow + 'static) -> Flow {
    // The position would overtake messages that wait for the end of EXEC. The relay has an earlier one.
    if call.is_queued && call.shard.hub.borrow().counts(call.connection.seat).any() {
        return subscribe(call);
    }
    let (shard, connection) = (Rc::clone(call.shard), Rc::clone(call.connection));
    let queued = Queued { spec: call.spec, request: call.request.into(), publication: None };
    shard.set_numbered(&connection, true);
    Flow::defer(async move {
        let call = Call::queued(&shard, &connection, &queued);
        if shard.ask_recent(&connection, None, false).await.is_err() {
            connection.close(CloseReason::Fenced);
        } else if denial(&call).is_some() {
            connection.close(CloseReason::AccessRevoked);
        } else {
            subscribe(&call);
        }
        Vec::new()
    })
}
