//! Finds mistakes in `--to`: addresses that do not answer, are no nodes, or lead to separate clusters.

use std::{
    sync::{Arc, Mutex},
    time::{Duration, Instant},
};

use carillon_client::Endpoint;
use carillon_proto::incident::RESTART_TIME_MAX;
use carillon_session::encode;
use carillon_status::{Trouble, log};
use carillon_system::lock::lock;
use tokio::{
    task::JoinSet,
    time::{sleep, timeout},
};

use super::{Nodes, listed};
use crate::{
    Count,
    attempt::{CONNECT_TIME_MAX, Failure, back_off},
    uplink::{Lane, Uplink, is_too_old},
};

/// The interval of the surveys after a node has answered.
const INTERVAL: Duration = Duration::from_secs(10);

/// The same after a refusal.
const REFUSAL_INTERVAL: Duration = Duration::from_secs(2);

/// Connections for a comparison. An address can be a load balancer: if it chooses between two nodes, it hides one in 1 of 32,768 cases.
const SAMPLES: usize = 16;

/// What the surveys have found. Silence changes nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) enum Finding {
    #[default]
    Nothing,
    /// The nodes belong to the cluster with this id.
    Cluster(String),
    Refusal(String),
}

#[derive(Debug, Default)]
pub(crate) struct Survey {
    finding: Mutex<Finding>,
    of_addresses: Mutex<Option<Trouble>>,
}

/// An open link to a node, and the id of its cluster.
struct Sighting {
    node: Arc<Uplink>,
    cluster: String,
    needs_login: bool,
}

impl Sighting {
    fn of(node: Arc<Uplink>) -> Self {
        let (cluster, needs_login) = node.node(|state| (state.cluster.clone(), state.needs_login));
        Self { node, cluster, needs_login }
    }
}

impl Survey {
    pub(crate) fn finding(&self, nodes: &Nodes) -> Finding {
        if nodes.resolver.has_only_unknown_names() {
            let to = nodes.dialer.servers();
            return Finding::Refusal(format!(
                "--to {to}: the name does not exist; from another namespace, use SERVICE.NAMESPACE.svc"
            ));
        }
        lock(&self.finding).clone()
    }

    /// The trouble of a sidecar that reaches a node, but not at all its addresses.
    pub(crate) fn of_addresses(&self) -> Option<Trouble> {
        lock(&self.of_addresses).clone()
    }

    /// Greets every address without a link now and then. With `needs_password`, it ends if the first nodes that answer have none, and names one.
    pub(crate) async fn repeat(
        &self,
        nodes: &Arc<Nodes>,
        unreachable: &Count,
        needs_password: bool,
    ) -> Endpoint {
        let (mut known, mut rounds, mut was_alone) = (Finding::Nothing, 0_u32, false);
        let mut had_choice: Option<Instant> = None;
        loop {
            let (addresses, unresolved) = nodes.dialer.candidates().await;
            let is_new = !matches!(known, Finding::Cluster(_));
            let doubts_protocol = is_new || nodes.silence().is_some();
            let mut endpoints: Vec<_> = addresses.into_iter().map(|one| one.endpoint).collect();
            // A handshake costs a node more than the signs of life of ten seconds. But a lone address can be a load balancer, which may
            // lead to another cluster next time.
            let linked = if endpoints.len() > 1 { nodes.take_linked(&mut endpoints) } else { Vec::new() };
            let (mut living, mut failures) = visit(nodes, endpoints.into_iter(), doubts_protocol).await;
            living.extend(linked.into_iter().map(Sighting::of));
            if let Some(open) = living.iter().find(|one| needs_password && is_new && !one.needs_login) {
                return open.node.endpoint.clone();
            }
            failures.extend(unresolved.map(Failure::from));
            unreachable.set(if living.len() + failures.len() > 1 { failures.len() as u64 } else { 0 });
            let lone_node = match &living[..] {
                // Nodes that start with the sidecar do not answer at the same moment.
                [only] if !failures.is_empty() && !is_new => Some(Trouble::OneNode {
                    node: only.node.endpoint.to_string(),
                    errors: listed(&failures),
                    has_lasted: had_choice.is_none_or(|at| at.elapsed() > RESTART_TIME_MAX),
                }),
                _ => None,
            };
            if let Some(trouble) = lone_node.as_ref().filter(|_| !was_alone) {
                log!(trouble);
                was_alone = true;
            } else if living.len() > 1 {
                had_choice = Some(Instant::now());
                if std::mem::take(&mut was_alone) {
                    tracing::info!("several addresses of --to answer again");
                }
            }
            let errors = listed(failures.iter().filter(|failure| failure.is_refusal()));
            let wrong =
                (living.len() > 1 && !errors.is_empty()).then_some(Trouble::WrongAddresses { errors });
            if let Some(trouble) = wrong.as_ref().filter(|_| wrong != self.of_addresses()) {
                log!(trouble);
            }
            *lock(&self.of_addresses) = lone_node.or(wrong);
            let found =
                if living.is_empty() { refusal(&failures) } else { compare(nodes, living, &known).await };
            let has_answer = found != Finding::Nothing;
            if has_answer {
                *lock(&self.finding) = found;
            }
            let before = std::mem::replace(&mut known, self.finding(nodes));
            log_change(&before, &known);
            rounds = rounds.saturating_add(1);
            match known {
                Finding::Cluster(_) => sleep(INTERVAL).await,
                Finding::Refusal(_) if has_answer => sleep(REFUSAL_INTERVAL).await,
                Finding::Refusal(_) | Finding::Nothing => back_off(rounds).await,
            }
        }
    }
}

fn log_change(before: &Finding, now: &Finding) {
    match (before, now) {
        (Finding::Refusal(_), Finding::Cluster(_)) => tracing::info!("--to leads to one cluster"),
        (Finding::Cluster(old), Finding::Cluster(new)) if old != new => {
            tracing::info!("a new cluster answers, or a restarted single node");
        }
        (Finding::Nothing | Finding::Cluster(_), Finding::Refusal(error)) => {
            log!(Trouble::WrongTo { error: error.clone() });
        }
        _ => {}
    }
}

async fn visit(
    nodes: &Arc<Nodes>,
    endpoints: impl Iterator<Item = Endpoint>,
    doubts_protocol: bool,
) -> (Vec<Sighting>, Vec<Failure>) {
    let mut visits = JoinSet::new();
    for endpoint in endpoints {
        let nodes = Arc::clone(nodes);
        visits.spawn(async move {
            match Arc::clone(&nodes).connect(endpoint.clone()).await {
                Ok(node) => Ok(Sighting::of(node)),
                // The nodes are being upgraded.
                Err(error) if is_too_old(&error) && nodes.has_link() => {
                    Err(Failure::Silence(error.to_string()))
                }
                Err(error) if doubts_protocol => Err(Failure::from(error).or_wrong_protocol(&endpoint).await),
                Err(error) => Err(error.into()),
            }
        });
    }
    let (mut living, mut failures) = (Vec::new(), Vec::new());
    for result in visits.join_all().await {
        result.map_or_else(|failure| failures.push(failure), |sighting| living.push(sighting));
    }
    (living, failures)
}

/// `None` if the node no longer answers.
async fn see_again(sighting: Sighting) -> Option<Sighting> {
    let mut lane = Lane::open(Arc::clone(&sighting.node), 0);
    lane.output.push(&encode(&["CARILLON", "CLUSTER"]));
    timeout(CONNECT_TIME_MAX, lane.next_reply()).await.ok()?.ok()?;
    lane.close().await;
    Some(sighting)
}

fn refusal(failures: &[Failure]) -> Finding {
    let refusal = failures.iter().find(|failure| failure.is_refusal());
    refusal.map_or(Finding::Nothing, |refusal| Finding::Refusal(format!("--to: {refusal}")))
}

/// Two ids are a mistake only if both clusters serve at the same time. A single node has a new id after each start.
async fn compare(nodes: &Arc<Nodes>, mut living: Vec<Sighting>, known: &Finding) -> Finding {
    if living.iter().any(|one| !matches!(known, Finding::Cluster(id) if *id == one.cluster)) {
        let endpoints: Vec<_> = living.iter().map(|one| one.node.endpoint.clone()).collect();
        living.extend(visit(nodes, endpoints.into_iter().cycle().take(SAMPLES), false).await.0);
    }
    if living.iter().any(|one| one.cluster != living[0].cluster) {
        // All were open together. The nodes that answer again have served at that moment.
        let again: JoinSet<_> = living.into_iter().map(see_again).collect();
        living = again.join_all().await.into_iter().flatten().collect();
    }
    // Some have answered before their successor did.
    living.retain(|one| nodes.admit(&one.cluster).is_ok());
    living.sort_by(|one, other| one.cluster.cmp(&other.cluster));
    match &living[..] {
        [] => Finding::Nothing,
        [one, .., other] if one.cluster != other.cluster => Finding::Refusal(format!(
            "--to leads to separate clusters, whose clients do not hear each other: {:.8} at {}, and {:.8} at {}; \
             join the nodes with --peers, or name only one cluster",
            one.cluster, one.node.endpoint, other.cluster, other.node.endpoint
        )),
        [one, ..] => Finding::Cluster(one.cluster.clone()),
    }
}
