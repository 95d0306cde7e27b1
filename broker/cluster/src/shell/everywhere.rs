//! Requests whose reply must hold for every node that serves clients: changes of users, and CLIENT KILL.

use std::time::Duration;

use bytes::Bytes;
use carillon_mesh::{NodeIncarnation, View, quic::PeerError};
use carillon_proto::peer::{Names, QueryRequest, query_request::What, reply, request};
use futures_util::future::join_all;
use tokio::time::{sleep, timeout};

use super::ClusterNode;

/// How long a request waits for a member, in eviction times. The leader needs up to three to remove one that does not answer.
const EVICTIONS_MAX: u32 = 4;

/// The interval at which a request checks a silent member: its link, its port, and the view.
const CHECK_INTERVAL: Duration = Duration::from_millis(20);

/// A member may still serve without the effect of a request.
#[derive(Clone, Debug, thiserror::Error)]
pub enum Unconfirmed {
    /// It stays in the view without an answer.
    #[error("{0} has not confirmed it in time; check 'carillon status', and repeat the command")]
    Silent(String),
    /// It has the last release.
    #[error("{0} has an older version; send the command there, too")]
    Older(String),
}

impl ClusterNode {
    /// Ends when every serving node has this revision of the users. This node must have it already: a node that enters the view later
    /// applies the log up to its entry first.
    pub async fn wait_for_users_everywhere(&self, revision: u64) -> Result<(), Unconfirmed> {
        let answers = self.ask_all(What::Users(revision)).await;
        // An older node cannot confirm the change, but gets it through the log. That must not fail the command during an upgrade.
        answers
            .into_iter()
            .filter_map(Result::err)
            .find(|error| matches!(error, Unconfirmed::Silent(_)))
            .map_or(Ok(()), Err)
    }

    /// Closes the clients of the other nodes that match these filters of CLIENT KILL. Returns their number.
    pub async fn kill_elsewhere(&self, filters: Vec<Bytes>) -> Result<u64, Unconfirmed> {
        let count = |answer| match answer? {
            Some(reply::Kind::Counts(killed)) => Ok(killed.counts.iter().sum()),
            _ => Ok(0),
        };
        self.ask_all(What::Kill(Names { names: filters })).await.into_iter().map(count).sum()
    }

    /// The answer of each other member; `None` for one that has no clients any longer.
    async fn ask_all(&self, what: What) -> Vec<Result<Option<reply::Kind>, Unconfirmed>> {
        let query = QueryRequest { what: Some(what), ..QueryRequest::default() };
        let time_max = Duration::from_nanos(self.settings.times.eviction) * EVICTIONS_MAX;
        let ask = async |member: NodeIncarnation| {
            let name = || self.state().unwrap_or_default().called(member.0);
            tokio::select! {
                answer = timeout(time_max, self.ask_until_answered(member.0, &query, time_max)) => match answer {
                    Ok(Some(answer)) => Ok(Some(answer)),
                    Ok(None) => Err(Unconfirmed::Older(name())),
                    Err(_) => Err(Unconfirmed::Silent(name())),
                },
                () = self.wait_until_gone(member) => Ok(None),
            }
        };
        join_all(self.newest_view().members.into_iter().filter(|(node, _)| *node != self.node()).map(ask))
            .await
    }

    /// `None` if the node does not know the request.
    async fn ask_until_answered(
        &self,
        node: u64,
        query: &QueryRequest,
        time_max: Duration,
    ) -> Option<reply::Kind> {
        loop {
            match self.call(node, request::Kind::Query(query.clone()), time_max).await {
                Ok(answer) => return Some(answer),
                Err(PeerError::Refused(refusal)) if !refusal.is_temporary => return None,
                Err(_) => sleep(CHECK_INTERVAL).await,
            }
        }
    }

    /// Ends when the process of a member has ended, or the view lacks it. A node has fenced itself before it is evicted.
    async fn wait_until_gone(&self, (node, incarnation): NodeIncarnation) {
        while self.newest_view().has(node, incarnation) {
            sleep(CHECK_INTERVAL).await;
            let port =
                self.links.get(node).map(|link| link.port()).or_else(|| Some(self.links.lost(node)?.0));
            if let Some(port) = port
                && port.is_closed(CHECK_INTERVAL).await
            {
                return;
            }
        }
    }

    /// The data plane gets a view with the leases, and the state with the log. Either can be ahead.
    fn newest_view(&self) -> View {
        let of_state = self.state().unwrap_or_default().view.clone();
        std::cmp::max_by_key(self.view(), of_state, |view| view.epoch)
    }
}
