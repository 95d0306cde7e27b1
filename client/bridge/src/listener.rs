//! Hears everything that a broker delivers.

use std::time::Instant;

use carillon_client::{ClientError, Event, Via};

use crate::{BridgeError, handover::Stage, presence::Beat, shared::Shared, side::Side};

/// The channel on which bridges tell each other that they exist. Its messages do not cross.
pub(crate) const BEATS: &[u8] = carillon_client::relay::BRIDGE_CHANNEL;

/// Listens until the broker rejects the bridge for good.
pub(crate) async fn listen(shared: &Shared, side: Side) -> BridgeError {
    loop {
        let Err(error) = listen_once(shared, side).await;
        shared.state().presence.set_connected(side, false, Instant::now());
        if !matches!(error, ClientError::NoServer { .. } | ClientError::NotConfirmed { .. }) {
            return BridgeError { side, error };
        }
        tracing::warn!(broker = side.name(), %error, "cannot subscribe; retrying");
    }
}

async fn listen_once(shared: &Shared, side: Side) -> Result<!, ClientError> {
    let names = shared.clients[side].subscription().patterns([&shared.settings.pattern]).channels([BEATS]);
    let mut subscription = names.open().await?;
    shared.state().presence.set_connected(side, true, Instant::now());
    shared.listening[side].notify_one();
    tracing::info!(broker = side.name(), pattern = shared.settings.pattern, "connected");
    loop {
        // After an error the stream ends.
        match subscription.next().await.unwrap_or(Err(ClientError::Stopped))? {
            Event::Message(message) if shared.is_mark(side, &message) => {
                shared.state().stage = Stage::HandedOver;
                // Sidecars that connect from now on must not wait for this bridge.
                drop(subscription);
                return std::future::pending().await;
            }
            Event::Message(message) if message.channel == BEATS => {
                if message.via == Via::Channel
                    && let Some(beat) = Beat::parse(&message.payload)
                {
                    shared.hear_beat(side, beat);
                }
            }
            Event::Message(message) => shared.receive(side, message),
            Event::Interrupted(lost) => {
                shared.state().presence.set_connected(side, false, Instant::now());
                tracing::warn!(broker = side.name(), %lost, "reconnecting");
            }
            Event::Resumed => {
                shared.state().presence.set_connected(side, true, Instant::now());
                tracing::info!(broker = side.name(), "connected again; nothing was missed");
            }
            Event::Gap(gap) => {
                let mut state = shared.state();
                state.presence.set_connected(side, true, Instant::now());
                state.links[side].has_gap = true;
                shared.lose(&mut state, side.other(), "gap", 1);
                drop(state);
                let missed_ms = gap.until.duration_since(gap.since).unwrap_or_default().as_millis();
                tracing::warn!(
                    broker = side.name(), missed_ms, cause = %gap.cause,
                    "connected again; messages of this time may not have crossed"
                );
            }
            // Reported with the next connection.
            _ => {}
        }
    }
}
