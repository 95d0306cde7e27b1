//! Where subscribers were closed because of a gap. Their libraries reconnect, and must not also miss the messages until then.
//!
//! Nothing identifies a client across connections, except that it subscribes to the same names.

use std::{
    collections::VecDeque,
    sync::{Arc, Mutex},
    time::Duration,
};

use carillon_session::{Command, Kind, Seen, Subscriptions};
use carillon_system::lock::lock;
use tokio::time::Instant;

/// Libraries reconnect within a second or two. A later subscriber is a new one, which expects no earlier messages.
const KEPT_TIME: Duration = Duration::from_secs(5);

#[derive(Debug)]
struct Bookmark {
    subscriptions: Subscriptions,
    position: Seen,
    until: Instant,
}

/// The oldest first. They take the memory of their clients for a little longer.
#[derive(Debug, Default)]
pub(crate) struct Bookmarks(Mutex<VecDeque<Bookmark>>);

impl Bookmarks {
    pub(crate) fn keep(self: &Arc<Self>, subscriptions: Subscriptions, position: Seen) {
        let (bookmarks, until) = (Arc::clone(self), Instant::now() + KEPT_TIME);
        lock(&self.0).push_back(Bookmark { subscriptions, position, until });
        tokio::spawn(async move {
            tokio::time::sleep_until(until).await;
            lock(&bookmarks.0).retain(|bookmark| bookmark.until > until);
        });
    }

    /// The position for a client with this first SUBSCRIBE, if a closed one had all of its names.
    ///
    /// Of several, it gets the newest position and uses up the oldest bookmark. Whichever client it was, it gets no message twice.
    pub(crate) fn take(&self, command: &Command) -> Option<Seen> {
        let Kind::Subscriptions(kind, _) = command.kind else { return None };
        let fits = |bookmark: &Bookmark| {
            command.args().skip(1).all(|name| bookmark.subscriptions.of_kind(kind).contains(name))
        };
        let mut bookmarks = lock(&self.0);
        let position = bookmarks.iter().rfind(|bookmark| fits(bookmark))?.position.clone();
        let oldest = bookmarks.iter().position(fits)?;
        bookmarks.remove(oldest);
        Some(position)
    }
}
