//! Lets the last bridge stop without a loss for sidecars with `--keys-at`, which leave the messages of their Redis to it.
//!
//! The Redis gives all subscribers its messages in one order. A mark in that order divides them between the bridge and the sidecars.

use std::time::{Duration, Instant};

use carillon_client::relay::{BRIDGE_HANDED_OVER, BRIDGE_LEAVING_CHANNEL};
use tokio::time::{sleep, timeout};

use crate::{counts, listener::BEATS, presence::SILENCE, primary::connect, shared::Shared, side::Side};

/// The time for sidecars to subscribe. They ask ten times a second.
const NOTICE_TIME: Duration = Duration::from_secs(1);

/// Limit for the whole handover, also if a broker does not answer. Docker kills a container after 10 s.
const TIME_MAX: Duration = Duration::from_secs(6);

/// The interval at which the mark is repeated, for subscribers that have just begun.
const MARK_INTERVAL: Duration = Duration::from_millis(20);

/// Repetitions before the end. Messages of shard channels arrive on another connection, perhaps later.
const MARKS_MIN: u32 = 10;

/// The stages of a bridge, in their order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Stage {
    Running,
    /// Sidecars subscribe at the Redis. They must not be counted as servers there.
    Leaving,
    /// The bridge publishes the mark, and nothing else at the Redis.
    Marking,
    /// The bridge has heard the mark.
    HandedOver,
    /// All messages have crossed. The bridge tells the other broker that it ends.
    Ending,
    Ended,
}

/// Returns when the bridge may stop. The bridge must run meanwhile.
pub(crate) async fn hand_over(shared: &Shared) {
    if !shared.is_active() {
        return;
    }
    let has_company = || shared.state().presence.has_rival(Instant::now(), |_, _| true);
    if has_company() {
        // The other bridge may be stopping, too.
        sleep(SILENCE + NOTICE_TIME).await;
        if has_company() {
            return;
        }
    }
    if shared.state().has_both {
        // The last server may just have stopped.
        sleep(2 * counts::INTERVAL).await;
    }
    if shared.state().has_both {
        tracing::warn!("stops while servers are at both brokers; they no longer hear each other");
    }
    if let Ok(Some(())) = timeout(TIME_MAX, mark(shared)).await {
        tracing::info!("stopped; sidecars with --keys-at carry the further messages of their Redis");
    } else {
        tracing::warn!("stopped while a broker did not answer; the last messages may not have crossed");
    }
}

async fn mark(shared: &Shared) -> Option<()> {
    let (notice, marks) = (connect(shared, Side::From).await.ok()?, connect(shared, Side::From).await.ok()?);
    shared.state().stage = Stage::Leaving;
    let _leaving = notice.subscribe([BRIDGE_LEAVING_CHANNEL]).await.ok()?;
    sleep(NOTICE_TIME).await;
    // The writer sends the first mark, after its own messages.
    shared.state().stage = Stage::Marking;
    let mut repeated = 0;
    while repeated < MARKS_MIN || shared.state().mirror.bytes(Side::To) > 0 {
        sleep(MARK_INTERVAL).await;
        if shared.state().stage == Stage::HandedOver {
            marks.request([&b"publish"[..], BEATS, BRIDGE_HANDED_OVER]).await.ok()?;
            repeated += 1;
        }
    }
    shared.state().stage = Stage::Ending;
    shared.work[Side::To].notify_one();
    while shared.state().stage != Stage::Ended {
        sleep(MARK_INTERVAL).await;
    }
    Some(())
}
