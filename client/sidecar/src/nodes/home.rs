//! Keeps links to the home and to its successor.
//!
//! A node cannot name an address of another one, because the sidecar may reach them all through one load balancer. So it connects until it has both.

use std::{collections::HashMap, sync::Arc, time::Duration};

use carillon_client::{Endpoint, relay::Backoff};
use carillon_session::Placement;
use carillon_status::{Trouble, log};
use carillon_system::lock::lock;
use tokio::{
    task::{JoinError, JoinSet},
    time::{Instant, sleep_until},
};

use super::Nodes;
use crate::uplink::Uplink;

/// The pauses between the rounds of a search. It never ends if `--to` does not lead to these nodes.
const PAUSES: Backoff = Backoff { min: Duration::from_millis(25), max: Duration::from_secs(5) };

/// A failure of the home, its eviction and the return of the clients take less than this.
const AWAY_TIME_MAX: Duration = Duration::from_secs(15);

/// Since when the sidecar has used another node than the home.
#[derive(Clone, Copy, Debug)]
pub(super) struct Away {
    since: Instant,
    is_logged: bool,
}

impl Nodes {
    /// Follows the news of the links, and makes the missing ones.
    pub(crate) async fn keep_home(self: &Arc<Self>) -> ! {
        let (mut attempts, mut pending, mut last_search) = (JoinSet::new(), HashMap::new(), None);
        let (mut rounds, mut due) = (0, Instant::now());
        loop {
            let placement = lock(&self.uplinks).place();
            self.note_place(&placement);
            if std::mem::replace(&mut last_search, placement.search) != placement.search {
                (rounds, due) = (0, Instant::now());
            }
            tokio::select! {
                () = self.shared.news.notified() => {}
                Some(ended) = attempts.join_next_with_id() => {
                    pending.remove(&ended.as_ref().map_or_else(JoinError::id, |(id, _)| *id));
                    if let Ok((_, Ok(uplink))) = ended {
                        self.offer(&uplink);
                    }
                }
                () = sleep_until(due), if placement.search.is_some() => {
                    let nodes = placement.search.map_or(0, |search| search.nodes);
                    for endpoint in self.next_round(nodes, pending.values().collect()).await {
                        pending.insert(attempts.spawn(Arc::clone(self).connect(endpoint.clone())).id(), endpoint);
                    }
                    rounds = u32::saturating_add(rounds, 1);
                    due = Instant::now() + PAUSES.after(rounds);
                }
            }
        }
    }

    /// The addresses without a link or a pending attempt: slow nodes must not get more work. With fewer addresses than nodes, one of them may
    /// lead to several.
    async fn next_round(&self, nodes: usize, pending: Vec<&Endpoint>) -> Vec<Endpoint> {
        let all = self.dialer.candidates().await.0.into_iter().map(|address| address.endpoint);
        if all.len() < nodes {
            return all.cycle().take(nodes.saturating_sub(pending.len())).collect();
        }
        let mut endpoints: Vec<_> = all.filter(|endpoint| !pending.contains(&endpoint)).collect();
        self.take_linked(&mut endpoints);
        endpoints
    }

    /// Removes the addresses to which a link works, and returns these links.
    pub(super) fn take_linked(&self, endpoints: &mut Vec<Endpoint>) -> Vec<Arc<Uplink>> {
        let (uplinks, mut linked) = (lock(&self.uplinks), Vec::new());
        endpoints.retain(|endpoint| {
            let link = uplinks.kept().find(|link| link.endpoint == *endpoint && link.is_usable());
            linked.extend(link.cloned());
            link.is_none()
        });
        linked
    }

    /// A link to another cluster is a matter for the survey.
    fn offer(&self, uplink: &Arc<Uplink>) {
        let cluster = |link: &Arc<Uplink>| link.node(|node| node.cluster.clone());
        let mut uplinks = lock(&self.uplinks);
        if uplinks.kept().next().is_none_or(|main| cluster(main) == cluster(uplink)) {
            uplinks.add(uplink);
        }
    }

    fn note_place(&self, placement: &Placement) {
        let mut away = lock(&self.away);
        if placement.is_home || placement.main.is_none() {
            if away.take().is_some_and(|away| away.is_logged && placement.is_home) {
                tracing::info!("the sidecar is at the home again");
            }
            return;
        }
        let Away { since, is_logged } = away.get_or_insert(Away { since: Instant::now(), is_logged: false });
        if since.elapsed() >= AWAY_TIME_MAX && !std::mem::replace(is_logged, true) {
            drop(away);
            self.trouble_of_home().into_iter().for_each(|trouble| log!(trouble));
        }
    }

    /// Whether new clients go to the home.
    pub(crate) fn is_home(&self) -> bool {
        lock(&self.uplinks).place().is_home
    }

    /// The trouble of a sidecar that has not been at the home for long.
    pub(crate) fn trouble_of_home(&self) -> Option<Trouble> {
        let time = Some(lock(&self.away).as_ref()?.since.elapsed()).filter(|time| *time >= AWAY_TIME_MAX)?;
        let node = lock(&self.uplinks).kept().next()?.endpoint.to_string();
        Some(Trouble::AwayFromHome { node, seconds: time.as_secs() })
    }
}
