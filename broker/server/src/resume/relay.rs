//! What a node tells a relay, such as the sidecar, so that it can move its client to another node. See `docs/RESUME.md`.

use std::{
    future::poll_fn,
    io::IoSlice,
    pin::Pin,
    rc::Rc,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    task::Poll,
    time::Duration,
};

use carillon_acl::{Denied, User};
use carillon_keys::Reading;
use carillon_proto::{
    command,
    position::Stamp,
    resp::{Encoder, Protocol},
};
use carillon_system::lock::lock;
use tokio::sync::oneshot;

use super::home::Absence;
use crate::{
    Census, CloseReason, Shard,
    command::{
        dispatch::{Call, Flow},
        precheck::denial,
    },
    connection::{Connection, state::Queued},
    transport::Stream,
};

/// How long a client waits until its last message is everywhere. A node that lacks a message for so long is leaving the view.
const AFTER_TIME_MAX: Duration = Duration::from_secs(10);

/// The state of a connection after CARILLON RELAY.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Relay {
    /// A peer may lack the connection's messages up to this one, although they have their replies.
    lacked: Option<Stamp>,
    /// The relay has sent CARILLON SESSION, and gets the pushes for it.
    pub(crate) has_session: bool,
    /// The relay has sent CARILLON RELAY RIGHTS.
    wants_rights: bool,
    /// The period in the last push.
    pub(super) told_period: u64,
    /// Set if the relay has sent CARILLON HOME.
    pub(super) absence: Option<Absence>,
}

impl Relay {
    pub(crate) fn with_session(self) -> Self {
        Self { has_session: true, ..self }
    }

    pub(super) fn with_period(self, told_period: u64) -> Self {
        Self { told_period, ..self }
    }

    pub(crate) fn with_home(self) -> Self {
        Self { absence: Some(Absence::default()), ..self }
    }

    pub(crate) fn with_rights(self) -> Self {
        Self { wants_rights: true, ..self }
    }
}

/// This node's last message with a reply, if a peer lacks it. While all peers keep up, it takes no lock.
#[derive(Debug, Default)]
pub(crate) struct Lacked {
    is_set: AtomicBool,
    last: Mutex<Option<Stamp>>,
}

impl Lacked {
    pub(crate) fn set(&self, last: Option<Stamp>) {
        if last.is_some() || self.is_set.load(Relaxed) {
            *lock(&self.last) = last;
            self.is_set.store(last.is_some(), Relaxed);
        }
    }

    #[inline]
    pub(crate) fn get(&self) -> Option<Stamp> {
        if self.is_set.load(Relaxed) { *lock(&self.last) } else { None }
    }
}

/// Whether the connection is a relay's with a socket. One in this process has no other node to go to when this one stops or dies, and its
/// pipe has the reason of its end.
pub(crate) fn is_on_socket(connection: &Connection) -> bool {
    connection.relay.get().is_some() && !matches!(connection.stream, Stream::Pipe(_))
}

/// Shows that the node is alive, whatever the connection waits for. A link does that for its lanes, which get only news.
pub(crate) fn tell_alive(shard: &Shard, connection: &Connection) {
    let Some(relay) = connection.relay.get() else { return };
    let lacked = shard.node.lacked.get().and(relay.lacked);
    if connection.stream.lane().is_none() || lacked != relay.lacked {
        tell_lacked(shard, connection, lacked);
    }
}

/// A publish gets its reply. If a peer lacks the message, the next one could overtake it through another node.
pub(crate) fn note_published(shard: &Shard, connection: &Connection) {
    let Some(relay) = connection.relay.get() else { return };
    let lacked = shard.node.lacked.get();
    if lacked != relay.lacked {
        connection.stream.lane().inspect(|lane| lane.note_published(lacked));
        tell_lacked(shard, connection, lacked);
    }
}

fn tell_lacked(shard: &Shard, connection: &Connection, lacked: Option<Stamp>) {
    connection.relay.update(|relay| relay.map(|relay| Relay { lacked, ..relay }));
    notify(shard, connection, |push| write_with_stamp(push, &["carillon-alive"], lacked));
}

fn write_with_stamp(push: &mut Encoder<'_>, words: &[&str], stamp: Option<Stamp>) {
    push.push(words.len() + if stamp.is_some() { 2 } else { 0 });
    words.iter().for_each(|word| push.bulk(word));
    if let Some(Stamp { origin, number }) = stamp {
        push.bulk(origin.to_string());
        push.integer(number);
    }
}

/// The node drains.
pub(crate) fn tell_leaving(shard: &Shard, connection: &Connection) {
    notify(shard, connection, |push| {
        push.push(1);
        push.bulk("carillon-leaving");
    });
}

/// Names the channels to which the user may publish, the user, and its rules. The node does not see what a relay sends to a Redis.
pub(crate) fn tell_rights(shard: &Shard, connection: &Connection, user: &User) {
    if !connection.relay.get().is_some_and(|relay| relay.wants_rights) {
        return;
    }
    let commands = [&b"publish"[..], b"spublish"].map(command::find);
    notify(shard, connection, |push| {
        push.push(3 + 2 * commands.len());
        push.bulk("carillon-rights");
        for spec in commands.into_iter().flatten() {
            // The check of any channel shows whether the user lacks the command itself.
            let denied = user.check(spec, 3, |_| b"").err().unwrap_or(Denied::Channel(1));
            push.bulk(denied.text(&user.name, spec));
            let patterns = user.channels_of(spec);
            push.array(patterns.len());
            patterns.iter().for_each(|pattern| push.bulk(pattern));
        }
        push.bulk(&user.name);
        push.bulk(if user.is_unrestricted() { Vec::new() } else { user.describe_rights() });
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

pub(super) fn notify(shard: &Shard, connection: &Connection, write: impl FnOnce(&mut Encoder<'_>)) {
    shard.hub.borrow_mut().notify(connection.seat, write);
    shard.schedule_flush();
}

/// Ends when every node has this message. With a census, it does not wait for the eviction of a dead one.
pub(crate) fn until_everywhere(
    shard: &Shard,
    stamp: Stamp,
    census: Option<Arc<dyn Census>>,
) -> oneshot::Receiver<()> {
    let (mut done, waiting) = oneshot::channel::<()>();
    shard.node.on_shard(0, move |first| {
        let Some(plane) = first.plane.borrow().clone() else { return };
        first.node.tasks.spawn_local("wait for a message", async move {
            let everywhere = async {
                let gone = match census {
                    Some(census) => census.gone().await,
                    None => Vec::new(),
                };
                plane.wait_until_everywhere(stamp, &gone).await;
            };
            tokio::select! {
                _ = tokio::time::timeout(AFTER_TIME_MAX, everywhere) => {}
                () = done.closed() => {}
            }
        });
    });
    waiting
}

/// Replies when every node has this message.
pub(crate) fn after(call: &Call<'_>, stamp: Stamp) -> Flow {
    let mut waiting = until_everywhere(call.shard, stamp, None);
    let connection = Rc::clone(call.connection);
    Flow::defer(poll_fn(move |context| {
        if connection.is_closing() {
            return Poll::Ready(Vec::new());
        }
        Pin::new(&mut waiting).poll(context).map(|_| b"+OK\r\n".to_vec())
    }))
}

/// Follows the last reply of a connection.
pub(crate) fn tell_closed(shard: &Shard, connection: &Connection, reason: CloseReason) {
    if let Some(notice) = closed(shard, connection, reason) {
        connection.push_encoded(shard, notice.into());
    }
}

/// The same for a connection that gets no more replies, if its client is the cause. Another node would close it, too.
pub(crate) fn tell_refused(shard: &Shard, connection: &Connection, reason: CloseReason) {
    if !reason.lets_relay_move()
        && !connection.ending.is_cut_off()
        && let Some(notice) = closed(shard, connection, reason)
        && shard.hub.borrow().is_between_replies(connection.seat)
    {
        // Without the notice, the relay tries other nodes until its patience ends.
        let _ = connection.stream.try_write(&[IoSlice::new(&notice)]);
    }
}

fn closed(shard: &Shard, connection: &Connection, reason: CloseReason) -> Option<Vec<u8>> {
    let relay = connection.relay.get().filter(|_| is_on_socket(connection))?;
    // The notice would become an element of the reply to EXEC.
    connection.state.try_borrow().ok().filter(|state| state.executing.is_none())?;
    let mut notice = Vec::new();
    let mut push = Encoder::new(&mut notice, Protocol::Resp3);
    write_with_stamp(
        &mut push,
        &["carillon-closed", reason.label()],
        shard.node.lacked.get().and(relay.lacked),
    );
    Some(notice)
}

/// Subscribes, and sends the node's position: the relay can resume each subscription that is confirmed, without earlier messages.
pub(crate) fn subscribe(call: &Call<'_>, subscribe: impl FnOnce(&Call<'_>) -> Flow + 'static) -> Flow {
    // The position would overtake messages that wait for the end of EXEC, or for a replay. The relay has an earlier one.
    let (hub, seat) = (&call.shard.hub, call.connection.seat);
    if call.is_queued && hub.borrow().counts(seat).any() || hub.borrow().is_replaying(seat) {
        return subscribe(call);
    }
    call.shard.set_numbered(call.connection, true);
    if call.shard.index == 0 && !call.is_queued || hub.borrow().counts(seat).any() {
        call.shard.send_position(call.connection);
        return subscribe(call);
    }
    // The first confirmation must wait for the position from the first shard.
    let (shard, connection) = (Rc::clone(call.shard), Rc::clone(call.connection));
    let queued =
        Queued { spec: call.spec, request: call.request.into(), publication: None, number: 0, reply: None };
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
