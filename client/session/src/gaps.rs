//! The search for a node that has all messages that a client has missed.

use std::time::Duration;

use tokio::time::Instant;

/// How often a client asks for its missed messages. A node that has just entered lacks them, and a load balancer may lead to it several times.
const REFUSALS_MAX: u32 = 20;

/// If the attempts take this long, fewer are enough: the client gets no new messages meanwhile.
const SEARCH_TIME: Duration = Duration::from_secs(3);
const REFUSALS_MIN: u32 = 3;

/// Further attempts, to find the node again that has lacked the least.
const RETURNS_MAX: u32 = 10;

/// How long a client stays after a gap. Other clients find a node within this time and send the messages that they have held, which
/// the client would miss while it reconnects.
const LAST_MESSAGES_TIME: Duration = Duration::from_secs(2);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Gaps {
    None,
    /// Nodes have refused to resume. The best of them lacked messages of `fewest` origins.
    Searching {
        since: Instant,
        refusals: u32,
        returns: u32,
        fewest: u64,
    },
    /// No node has all messages. The client gets those of the present one.
    Accepted,
    /// The client has got them, and is disconnected at this time: nothing else tells a Redis client of a loss.
    Closing(Instant),
}

impl Gaps {
    /// A node lacks messages of this many origins. Returns whether the client stays there anyway.
    pub(crate) fn accepts(&mut self, origins: u64, now: Instant) -> bool {
        if *self == Self::None {
            *self = Self::Searching { since: now, refusals: 0, returns: 0, fewest: origins };
        }
        if let Self::Searching { since, refusals, returns, fewest } = self {
            (*refusals, *fewest) = (*refusals + 1, origins.min(*fewest));
            let is_over =
                *refusals >= REFUSALS_MAX || *refusals >= REFUSALS_MIN && now >= *since + SEARCH_TIME;
            *returns += u32::from(is_over);
            if is_over && (origins == *fewest || *returns > RETURNS_MAX) {
                *self = Self::Accepted;
            }
        }
        self.is_accepted()
    }

    pub(crate) fn is_accepted(self) -> bool {
        matches!(self, Self::Accepted | Self::Closing(_))
    }

    /// A node has restored the client.
    pub(crate) fn note_served(&mut self, now: Instant) {
        match self {
            Self::Searching { .. } => *self = Self::None,
            Self::Accepted => *self = Self::Closing(now + LAST_MESSAGES_TIME),
            Self::None | Self::Closing(_) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_search_ends_at_the_node_that_lacks_the_least() {
        let (mut gaps, now) = (Gaps::None, Instant::now());
        assert!(!gaps.accepts(3, now) && (0..REFUSALS_MAX).all(|_| !gaps.accepts(4, now)));
        let mut without_it = gaps;
        assert!(gaps.accepts(3, now));
        assert!((0..RETURNS_MAX).any(|_| without_it.accepts(4, now)));
        gaps.note_served(now);
        assert_eq!(gaps, Gaps::Closing(now + LAST_MESSAGES_TIME));
    }
}
