//! The order and the times in which a draining node closes its connections. Pure: no sockets, no clock.
//!
//! An application process has a subscribing and a publishing connection. A request to all processes first
//! counts the subscribing ones (PUBSUB NUMSUB), arrives on them, and is answered on the publishing ones. The
//! node therefore closes subscribing connections first. From then on nobody counts these processes here, and
//! they can still answer earlier requests. In the other order, a process would be counted and asked while it
//! reconnects. The node need not know which connections belong together: addresses would not show it, because
//! of proxies and shared hosts.

use std::time::Duration;

/// Time between the last subscribing connection and the first other one: processes answer their last requests
/// in it.
const PAUSE: Duration = Duration::from_millis(50);

/// A client is quiet after this time of silence: it is unlikely to send a command in the tenth of a
/// millisecond in which its connection closes. Other connections are closed directly after the reply to their
/// next PUBLISH, when the next command is least likely to be on its way.
const QUIET_TIME: Duration = Duration::from_millis(250);

/// How much longer a leaving client without subscriptions and pending replies may wait before it sends
/// something. `None` means that it is time to close the connection. `last` is its last command since it was
/// asked to leave.
pub(crate) fn time_to_speak(last: Option<&str>, silent_for: Duration) -> Option<Duration> {
    let has_just_published = matches!(last, Some("publish" | "spublish"));
    let left = QUIET_TIME.saturating_sub(silent_for);
    (!has_just_published && !left.is_zero()).then_some(left)
}

/// The times at which connections are asked to leave.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct DrainPlan {
    /// The approximate total time.
    over: Duration,
    /// When the connections without subscriptions start.
    others_from: Duration,
}

impl DrainPlan {
    /// A plan for these numbers of connections. All get the same share of the time, so that clients do not
    /// reconnect together.
    pub(crate) fn new(over: Duration, subscribers: usize, others: usize) -> Self {
        if subscribers == 0 {
            return Self { over, others_from: Duration::ZERO };
        }
        let share = subscribers as f64 / (subscribers + others) as f64;
        Self { over: over + PAUSE, others_from: over.mul_f64(share) + PAUSE }
    }

    /// When the last connections are asked to leave.
    pub(crate) fn end(&self) -> Duration {
        self.over
    }

    /// When the subscribing connection with this index of `count` is asked to leave.
    pub(crate) fn subscriber(&self, place: usize, count: usize) -> Duration {
        self.others_from.saturating_sub(PAUSE).mul_f64(place as f64 / count.max(1) as f64)
    }

    /// When the other connection with this index of `count` is asked to leave.
    pub(crate) fn other(&self, place: usize, count: usize) -> Duration {
        let time = self.over.saturating_sub(self.others_from);
        self.others_from + time.mul_f64(place as f64 / count.max(1) as f64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OVER: Duration = Duration::from_secs(2);

    #[test]
    fn subscribers_are_closed_before_publishers() {
        for (subscribers, others) in [(1, 1), (3, 1), (1, 100), (1000, 7)] {
            let plan = DrainPlan::new(OVER, subscribers, others);
            // Any shard may have it.
            let last = plan.subscriber(subscribers - 1, subscribers);
            assert!(last + PAUSE <= plan.other(0, others), "{subscribers} and {others}: {plan:?}");
            assert!(plan.other(others - 1, others) <= OVER + PAUSE);
        }
    }

    #[test]
    fn connections_are_closed_at_an_even_rate() {
        let plan = DrainPlan::new(OVER, 30, 10);
        assert_eq!(plan.subscriber(0, 30), Duration::ZERO);
        assert_eq!(plan.subscriber(20, 30), Duration::from_secs(1));
        assert_eq!(plan.other(0, 10), Duration::from_millis(1500) + PAUSE);
        assert_eq!(plan.other(5, 10), Duration::from_millis(1750) + PAUSE);
    }

    #[test]
    fn a_busy_client_is_closed_after_its_next_publish() {
        let ms = Duration::from_millis;
        assert_eq!(time_to_speak(None, ms(5)), Some(ms(245)));
        assert_eq!(time_to_speak(Some("publish"), ms(0)), None);
        assert_eq!(time_to_speak(Some("pubsub|numsub"), ms(1)), Some(ms(249)), "a PUBLISH follows");
        assert_eq!(time_to_speak(Some("pubsub|numsub"), QUIET_TIME), None);
        assert_eq!(time_to_speak(None, QUIET_TIME), None, "it was quiet all along");
    }

    #[test]
    fn a_node_without_subscribers_does_not_wait_for_them() {
        let plan = DrainPlan::new(Duration::ZERO, 0, 3);
        assert_eq!(plan.other(2, 3), Duration::ZERO);
        let plan = DrainPlan::new(Duration::ZERO, 2, 3);
        assert_eq!((plan.subscriber(1, 2), plan.other(2, 3)), (Duration::ZERO, PAUSE));
    }
}
