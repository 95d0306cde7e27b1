//! Passes [bookmarks](crate::bookmarks) from a sidecar that ends to the next one, through the nodes.
//!
//! The home and its successor each get a copy, because an upgrade replaces nodes and sidecars at the same time.

use std::{
    net::IpAddr,
    sync::Arc,
    time::{Duration, UNIX_EPOCH},
};

use carillon_proto::{
    link::BOOKMARK_TIME,
    resp::{Encoder, Fields, Protocol},
};
use carillon_session::{Identity, SILENCE, Seen, SubscriptionKind, Subscriptions, encode, shown};
use tokio::{
    task::JoinSet,
    time::{Instant, sleep, timeout, timeout_at},
};

use crate::{Sidecar, SidecarSettings, pod::Pod, uplink::Lane};

/// How long a sidecar tries to reach a node for that. A failover takes less.
const ATTEMPTS_TIME_MAX: Duration = Duration::from_secs(5);

/// The pause between these attempts.
const PAUSE: Duration = Duration::from_millis(25);

/// When one node has answered, the other one gets this long.
const SECOND_ANSWER_TIME: Duration = Duration::from_millis(250);

/// For this long after its start, a sidecar waits for its links to the two nodes with copies.
const HOME_SEARCH_TIME: Duration = Duration::from_secs(1);

/// The name of a pod that is the same at both sidecars. `port` is the one to which its client has connected.
pub(crate) fn place(settings: &SidecarSettings, ip: Option<IpAddr>, port: Option<u16>) -> String {
    let address = ip.map_or_default(|ip| ip.to_string());
    if let Some(host) = &settings.for_host {
        return format!("{host} {address}");
    }
    // A sidecar in a container of its own has a new name each time.
    let host = settings.host.as_deref().filter(|_| ip.is_none_or(|ip| ip.is_loopback()));
    format!("{} {address} {}", host.unwrap_or_default(), port.unwrap_or(0))
}

/// When the sidecar that has left a bookmark had started, in microseconds, and a random number.
pub(crate) type BookmarkId = (i64, i64);

/// A client, as far as its bookmarks depend on it.
pub(crate) struct Heir {
    pub(crate) sidecar: Arc<Sidecar>,
    pub(crate) pod: Arc<Pod>,
    pub(crate) place: String,
    pub(crate) identity: Identity,
}

impl Heir {
    /// Leaves a bookmark with the nodes.
    pub(crate) async fn leave(&self, names: &Subscriptions, position: &Seen) {
        let started = self.sidecar.started_at.duration_since(UNIX_EPOCH).unwrap_or_default();
        let id = (started.as_micros() as i64, rand::random_range(0..i64::MAX));
        let replies = self.ask(Some(&write(id, names, position))).await;
        if !replies.iter().any(|reply| reply.starts_with(b"+")) {
            tracing::warn!(
                name = shown(self.identity.name()),
                reply = replies.first().map(|reply| shown(reply)),
                "no node has taken the bookmark of a subscriber, so it misses the messages until it has reconnected"
            );
        }
    }

    /// Whether the nodes may have a bookmark for this sidecar. A node tells that before it answers a new lane.
    pub(crate) fn may_have_any(sidecar: &Sidecar) -> bool {
        is_looking_for_home(sidecar)
            || sidecar.nodes.kept().iter().any(|link| link.node(|node| node.has_bookmarks))
    }

    /// Fetches the bookmarks of its pod and its user.
    pub(crate) async fn collect(self) {
        while is_looking_for_home(&self.sidecar) || is_looking_for_spare(&self.sidecar) {
            sleep(PAUSE).await;
        }
        // Another client of the pod may have got them, and not yet added them.
        let mut known = self.pod.collected.lock().await;
        if !Self::may_have_any(&self.sidecar) {
            return;
        }
        for (id, names, position) in newest(&self.ask(None).await) {
            if known.insert(id) {
                self.pod.bookmarks.keep(&self.identity, names, position, BOOKMARK_TIME);
            }
        }
    }

    /// Sends CARILLON BOOKMARK through the main and the spare link, and returns the replies.
    async fn ask(&self, content: Option<&[u8]>) -> Vec<Vec<u8>> {
        let words: Vec<&[u8]> =
            [b"CARILLON", &b"BOOKMARK"[..], self.place.as_bytes()].into_iter().chain(content).collect();
        let login = self.identity.login().map(|login| login.request);
        let requests: Arc<[_]> =
            login.into_iter().chain([encode(&["CARILLON", "RELAY"]), encode(&words)]).collect();
        let (mut replies, mut end) = (Vec::new(), Instant::now() + ATTEMPTS_TIME_MAX);
        while replies.is_empty() && Instant::now() < end {
            let mut asking = JoinSet::new();
            for link in self.sidecar.nodes.kept() {
                let (lane, requests) = (Lane::open(link, self.pod.number), Arc::clone(&requests));
                asking.spawn(timeout(SILENCE, async move { lane.ask_and_close(&requests).await }));
            }
            while let Ok(Some(answer)) = timeout_at(end, asking.join_next()).await {
                if let Ok(Ok(Some(reply))) = answer {
                    replies.push(reply);
                    end = Instant::now() + SECOND_ANSWER_TIME;
                }
            }
            if replies.is_empty() {
                sleep(PAUSE).await;
            }
        }
        replies
    }
}

fn is_looking_for_home(sidecar: &Sidecar) -> bool {
    sidecar.started.elapsed() < HOME_SEARCH_TIME && !sidecar.nodes.is_home()
}

/// A copy that stays at the second node could be used once more.
fn is_looking_for_spare(sidecar: &Sidecar) -> bool {
    sidecar.started.elapsed() < HOME_SEARCH_TIME
        && matches!(&sidecar.nodes.kept()[..], [only] if only.node(|node| node.has_bookmarks && node.standing.peers > 0))
}

/// The bookmarks in these replies that the newest sidecar has left. That one has had the chance to use any others.
fn newest(replies: &[Vec<u8>]) -> Vec<(BookmarkId, Subscriptions, Seen)> {
    let mut all = Vec::new();
    for mut contents in replies.iter().map(|reply| Fields(reply)) {
        let count = contents.aggregate().unwrap_or(0);
        all.extend((0..count).filter_map(|_| read(contents.bulk()?)));
    }
    let last = all.iter().map(|((started, _), ..)| *started).max();
    all.retain(|((started, _), ..)| Some(*started) == last);
    all
}

/// The content of a bookmark, in RESP: its id, an array of names for each kind of subscription, and the position.
fn write((started, number): BookmarkId, names: &Subscriptions, position: &Seen) -> Vec<u8> {
    let mut content = Vec::new();
    let mut out = Encoder::new(&mut content, Protocol::Resp2);
    out.integer(started);
    out.integer(number);
    for of_kind in SubscriptionKind::ALL.map(|kind| names.of_kind(kind)) {
        out.array(of_kind.len());
        of_kind.iter().for_each(|name| out.bulk(name));
    }
    position.write(&mut out);
    content
}

fn read(content: &[u8]) -> Option<(BookmarkId, Subscriptions, Seen)> {
    let (mut fields, mut names) = (Fields(content), Subscriptions::default());
    let id = (fields.integer()?, fields.integer()?);
    for kind in SubscriptionKind::ALL {
        for _ in 0..fields.aggregate()? {
            names.set(kind, fields.bulk()?, true);
        }
    }
    Some((id, names, Seen::read(fields)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_from_before_the_last_sidecar_is_dropped() {
        let content = |id| write(id, &Subscriptions::default(), &Seen::default());
        let replies = [encode(&[content((2, 7))]), encode(&[content((1, 8)), content((2, 9))])];
        assert!(newest(&replies).iter().map(|(id, ..)| *id).eq([(2, 7), (2, 9)]));
    }

    /// The next version reads what this one writes.
    #[test]
    fn a_bookmark_has_a_fixed_form() {
        let content = b":9\r\n:7\r\n*1\r\n$1\r\na\r\n*0\r\n*1\r\n$1\r\nb\r\n:3\r\n*2\r\n$3\r\n1-a\r\n:5\r\n";
        let (id, names, position) = read(content).unwrap();
        assert!(names.has(&(SubscriptionKind::Shard, "b".into())));
        assert_eq!(write(id, &names, &position), content);
        assert!((0..content.len()).all(|len| read(&content[..len]).is_none()));
    }
}
