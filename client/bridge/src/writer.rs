//! Publishes at a broker what it lacks.

use std::{
    sync::{Arc, atomic::Ordering},
    time::{Duration, Instant},
};

use carillon_client::{Connection, Reply, RequestError, relay::BRIDGE_HANDED_OVER};
use carillon_proto::bridge::BridgeNews;
use tokio::{sync::mpsc, time::MissedTickBehavior};

use crate::{
    handover::Stage,
    listener::BEATS,
    presence::{BEAT, Beat, Role},
    primary::{self, PrimaryError, connect, pass_over},
    shared::{Shared, State},
    side::Side,
};

/// Pause between attempts to connect.
const RETRY: Duration = Duration::from_millis(200);

/// A server that is silent for this long counts as lost. Messages wait meanwhile, so it must be well below
/// `BridgeSettings::waiting_time_max`.
pub(crate) const SILENCE_TIME_MAX: Duration = Duration::from_secs(5);

/// Replies that wait to be read. The connection has a lower limit for requests in flight.
const REPLIES_MAX: usize = 4096;

/// Publishes for ever, on one connection after the other.
pub(crate) async fn write(shared: &Arc<Shared>, side: Side) {
    let mut told = String::new();
    loop {
        match connect(shared, side).await {
            Ok(connection) => {
                told.clear();
                let (sent, replies) = mpsc::channel(REPLIES_MAX);
                let reading = tokio::spawn(read_replies(replies, Arc::clone(shared), side));
                let at = shared.next_server[side].load(Ordering::Relaxed);
                let error = tokio::select! {
                    Err(error) = write_on(shared, side, &connection, &sent) => PrimaryError::from(error),
                    error = primary::watch(shared, side, &connection) => error,
                };
                pass_over(&shared.next_server[side], at);
                tracing::warn!(broker = side.name(), %error, "publishes on a new connection");
                drop((sent, connection));
                // The reading task ends with the connection.
                let _ = reading.await;
            }
            Err(error) => {
                // The same error can repeat for hours.
                let text = error.to_string();
                if text != told {
                    tracing::warn!(broker = side.name(), %error, "cannot publish; retrying");
                    told = text;
                }
            }
        }
        shared.state().links[side].is_confirmed = false;
        forget_old(shared, side);
        tokio::time::sleep(RETRY).await;
    }
}

async fn write_on(
    shared: &Shared,
    side: Side,
    connection: &Connection,
    sent: &mpsc::Sender<Reply>,
) -> Result<!, RequestError> {
    let number = {
        let link = &mut shared.state().links[side];
        link.connection += 1;
        link.connection
    };
    if number == 1 {
        // From the first beat on, sidecars leave the messages of this broker to the bridge.
        shared.listening[side].notified().await;
    }
    let mut beats = tokio::time::interval(BEAT);
    beats.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut last_beat = Instant::now();
    loop {
        tokio::select! {
            lost = connection.closed() => return Err(lost.into()),
            _ = beats.tick() => last_beat = send_beat(shared, side, number, connection).await?,
            () = shared.work[side].notified() => {}
        }
        loop {
            if shared.state().stage >= if side == Side::From { Stage::Marking } else { Stage::Ending } {
                end(shared, side, connection).await?;
                return std::future::pending().await;
            }
            // Others would take this bridge for gone while it has much to publish. The mark of a beat is for all messages that were taken, so
            // it must not come between taking and sending one.
            if last_beat.elapsed() >= BEAT {
                last_beat = send_beat(shared, side, number, connection).await?;
            }
            let Some(parcel) = next(shared, side) else { break };
            let verb: &[u8] = if parcel.is_shard { b"spublish" } else { b"publish" };
            let reply = connection.send([verb, &parcel.channel, &parcel.payload]).await?;
            // The task that reads them ends later.
            let _ = sent.send(reply).await;
            shared.metrics.cross(side);
        }
    }
}

/// Sends the last words for a broker. Without `Ended`, the nodes close their subscribers, and the next bridge closes those of both.
async fn end(shared: &Shared, side: Side, connection: &Connection) -> Result<(), RequestError> {
    let has_loss = Side::BOTH.into_iter().any(|side| shared.state().links[side].has_loss);
    if !has_loss && !shared.state().has_both {
        connection
            .request([&b"publish"[..], BEATS, &BridgeNews::Ended { bridge: shared.id }.payload()])
            .await?;
    }
    match side {
        Side::From => drop(connection.send([&b"publish"[..], BEATS, BRIDGE_HANDED_OVER]).await?),
        Side::To => shared.state().stage = Stage::Ended,
    }
    Ok(())
}

/// Returns the present time.
async fn send_beat(
    shared: &Shared,
    side: Side,
    number: u64,
    connection: &Connection,
) -> Result<Instant, RequestError> {
    forget_old(shared, side);
    let beat = beat(shared, side, number);
    connection.send([&b"publish"[..], BEATS, beat.to_text().as_bytes()]).await?;
    if beat.role == Role::Active {
        let news = BridgeNews::Carries { bridge: shared.id, pattern: shared.settings.pattern.as_bytes() };
        connection.send([&b"publish"[..], BEATS, &news.payload()]).await?;
    }
    Ok(Instant::now())
}

fn beat(shared: &Shared, side: Side, connection: u64) -> Beat {
    let State { mirror, presence, has_carried, links, .. } = &mut *shared.state();
    let role = presence.role(Instant::now());
    *has_carried |= role == Role::Active;
    shared.metrics.set_role(role);
    let link = &mut links[side];
    link.beats += 1;
    // Otherwise a second bridge may have messages that this broker lacks.
    let is_complete = link.is_confirmed && !link.has_loss;
    let carried = mirror.carried(side, shared.id).filter(|_| is_complete).unwrap_or(0);
    Beat { bridge: shared.id, role, connection, mark: mirror.mark(side), number: link.beats, carried }
}

fn next(shared: &Shared, side: Side) -> Option<crate::mirror::Parcel> {
    let State { mirror, presence, links, .. } = &mut *shared.state();
    let (link, now) = (&mut links[side], Instant::now());
    if !link.is_confirmed || presence.role(now) != Role::Active {
        return None;
    }
    let (parcel, since) = mirror.peek(side)?;
    if link.answers.must_wait(parcel, since, now) {
        shared.subscribe_now.notify_one();
        return None;
    }
    mirror.next(side)
}

/// Drops messages that have waited too long. While another bridge publishes, none should wait.
fn forget_old(shared: &Shared, side: Side) {
    let (now, state) = (Instant::now(), &mut *shared.state());
    let State { mirror, presence, .. } = state;
    let is_standby = presence.role(now) == Role::Standby;
    let Some(then) = now.checked_sub(shared.settings.waiting_time_max) else { return };
    let count = mirror.forget_older(side, then);
    shared.metrics.set_waiting(side, mirror.bytes(side));
    if count > 0 && !is_standby {
        shared.lose(state, side, "late", count);
        tracing::warn!(
            broker = side.name(),
            count,
            "messages waited too long for this broker and did not cross"
        );
    }
}

/// Reports rejected messages.
async fn read_replies(mut replies: mpsc::Receiver<Reply>, shared: Arc<Shared>, side: Side) {
    while let Some(reply) = replies.recv().await {
        if let Err(error @ RequestError::Refused { .. }) = reply.receivers().await {
            let count = shared.lose(&mut shared.state(), side, "rejected", 1);
            if count.is_power_of_two() {
                tracing::warn!(broker = side.name(), count, %error, "a message did not cross");
            }
        }
    }
}
