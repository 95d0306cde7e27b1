//! The search for a node that has all messages that a client has missed, and what the client gets if there is none.

use std::time::Duration;

use tokio::time::Instant;

use crate::{MoveCause, NodeNetwork, stay::End};

/// How often a client asks for its missed messages. A node that has just entered lacks them, and a load balancer may lead to it several times.
const REFUSALS_MAX: u32 = 20;

/// If the attempts take this long, fewer are enough: the client gets no new messages meanwhile.
const SEARCH_TIME: Duration = Duration::from_secs(3);
const REFUSALS_MIN: u32 = 3;

/// Further attempts, to find the node again that has lacked the least.
const RETURNS_MAX: u32 = 10;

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
    /// No node has all messages.
    Accepted,
}

impl Gaps {
    /// A node lacks messages of this many origins. Fails unless the client may get the messages that follow the hole.
    ///
    /// Only a client with notices may. Any other one leaves the node before its next byte, and is closed when the search is over.
    pub(crate) fn pass<Io: NodeNetwork>(&mut self, origins: u64, now: Instant) -> Result<(), End> {
        if self.accepts(origins, now) && Io::HAS_NOTICES { Ok(()) } else { Err(End::Move(MoveCause::Gap)) }
    }

    /// Returns whether the search is over.
    fn accepts(&mut self, origins: u64, now: Instant) -> bool {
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
        *self == Self::Accepted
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
    }
}
