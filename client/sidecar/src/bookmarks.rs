//! Where subscribers were closed because of a gap, of the Redis, or of the previous sidecar's end. Their libraries reconnect, and must
//! not also miss the messages until then.
//!
//! Nothing identifies a client across connections, except that it comes from the same pod, has the same login, and subscribes to all its
//! names again. Each Socket.IO server has a name of its own among them.

use std::{
    cell::LazyCell,
    collections::VecDeque,
    sync::{Arc, Mutex},
    time::Duration,
};

use carillon_session::{Identity, Seen, Subscriptions};
use carillon_system::lock::lock;
use tokio::time::Instant;

/// Libraries reconnect within a second or two. A later subscriber is a new one, which expects no earlier messages.
pub(crate) const KEPT_TIME: Duration = Duration::from_secs(5);

#[derive(Debug)]
struct Bookmark {
    /// Another user may not have had the right to the messages since then.
    identity: Identity,
    names: Subscriptions,
    position: Seen,
    until: Instant,
}

/// Those of one pod, the oldest first. They take the memory of their clients for a little longer.
#[derive(Debug, Default)]
pub(crate) struct Bookmarks(Mutex<VecDeque<Bookmark>>);

impl Bookmarks {
    pub(crate) fn keep(
        self: &Arc<Self>,
        identity: &Identity,
        names: Subscriptions,
        position: Seen,
        time: Duration,
    ) {
        if names.is_empty() {
            return;
        }
        let (bookmarks, until) = (Arc::clone(self), Instant::now() + time);
        lock(&self.0).push_back(Bookmark { identity: identity.clone(), names, position, until });
        tokio::spawn(async move {
            tokio::time::sleep_until(until).await;
            lock(&bookmarks.0).retain(|bookmark| bookmark.until > until);
        });
    }

    /// A client ends without a bookmark. With that of another, it would get messages twice.
    pub(crate) fn forget(&self, names: &Subscriptions) {
        lock(&self.0).retain(|bookmark| !names.includes(&bookmark.names));
    }

    /// Whether a client that begins with these names may have one.
    pub(crate) fn may_fit(&self, first: impl FnOnce() -> Subscriptions) -> bool {
        let (bookmarks, first) = (lock(&self.0), LazyCell::new(first));
        bookmarks.iter().any(|bookmark| bookmark.names.includes(&first))
    }

    /// Whether these names are only a part of those of a bookmark, and all names of none.
    pub(crate) fn lacks_names(&self, names: &Subscriptions) -> bool {
        let bookmarks = lock(&self.0);
        let mut larger = bookmarks.iter().filter(|bookmark| bookmark.names.includes(names)).peekable();
        larger.peek().is_some() && larger.all(|bookmark| bookmark.names.bytes() > names.bytes())
    }

    /// The position for a client with this login and these names: that of the closed one which had most of them, and no others.
    ///
    /// Of several alike, it gets the newest position and uses up the oldest bookmark. Whichever client it was, it gets no message twice.
    pub(crate) fn take(&self, identity: &Identity, names: &Subscriptions) -> Option<Seen> {
        let mut bookmarks = lock(&self.0);
        let fits = |bookmark: &Bookmark| {
            bookmark.identity.login == identity.login && names.includes(&bookmark.names)
        };
        let newest = bookmarks.iter().filter(|one| fits(one)).max_by_key(|one| one.names.bytes())?;
        let position = newest.position.clone();
        let oldest = bookmarks.iter().position(|other| fits(other) && other.names.includes(&newest.names))?;
        bookmarks.remove(oldest);
        Some(position)
    }
}

#[cfg(test)]
mod tests {
    use carillon_proto::resp::RequestDecoder;
    use carillon_session::Command;

    use super::*;

    fn names(channels: &str) -> Subscriptions {
        let (line, mut decoder) = (format!("subscribe {channels}\r\n"), RequestDecoder::new(usize::MAX));
        let (request, _) = decoder.decode(line.as_bytes()).unwrap().unwrap();
        let mut names = Subscriptions::default();
        names.add_those_of(&Command::of(request).0);
        names
    }

    fn of_clients(all: &[&str]) -> Arc<Bookmarks> {
        let bookmarks = Arc::<Bookmarks>::default();
        all.iter().for_each(|channels| {
            bookmarks.keep(&Identity::default(), names(channels), Seen::default(), KEPT_TIME);
        });
        bookmarks
    }

    /// Servers of one application used up each other's, because they have names in common.
    #[tokio::test]
    async fn each_client_finds_its_own_bookmark() {
        let bookmarks = of_clients(&["all", "all one", "all two"]);
        let has_one = |channels| bookmarks.take(&Identity::default(), &names(channels)).is_some();
        assert!(!has_one("one"));
        assert!(has_one("all two new") && has_one("all"));
        assert!(!has_one("all two") && has_one("all one"));
    }

    #[tokio::test]
    async fn a_client_that_was_closed_later_gets_no_earlier_position() {
        let bookmarks = of_clients(&["all"]);
        bookmarks.forget(&names("all"));
        assert!(bookmarks.take(&Identity::default(), &names("all")).is_none());
    }
}
