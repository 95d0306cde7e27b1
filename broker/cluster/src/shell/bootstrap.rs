//! Asks the nodes at `--peers` until [the decision](crate::core::bootstrap) is to join a cluster or to form one.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::{Duration, Instant},
};

use carillon_mesh::quic::{PeerError, Violation};
use carillon_proto::peer::{JoinRequest, WhoReply, reply, request};

use super::{ClusterNode, Condition, consent};
use crate::{
    Identity,
    core::bootstrap::{Own, Round, Sighting},
    discovery,
};

/// Timeout for an answer.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(2);

/// Joining needs commits, and the leader may need several attempts.
const JOIN_TIME_MAX: Duration = Duration::from_secs(5);

/// Pause between two rounds.
const PAUSE: Duration = Duration::from_millis(200);

/// Redirections to the leader that a node follows in one round.
const REDIRECTIONS_MAX: usize = 3;

/// The result of a request to join.
enum JoinResult {
    /// A cluster has admitted this node.
    Granted(Identity, Vec<String>),
    /// Wait, for this reason.
    Wait(String),
}

/// The runs of the new nodes, each with an address.
fn blank_runs(answers: &[(String, Sighting)]) -> BTreeMap<u64, String> {
    let blank = answers.iter().filter_map(|(addr, answer)| match answer {
        Sighting::Who(who) if who.cluster_id.is_empty() => Some((who.run, addr.clone())),
        _ => None,
    });
    blank.collect()
}

impl ClusterNode {
    /// See [`Identity::own_data`].
    pub(super) fn own_data(&self) -> Option<u64> {
        *self.own_data.get()?
    }

    /// Finds a cluster and joins it, or decides to form one. Returns the new identity: node 1 must form the cluster.
    pub(super) async fn find_cluster(&self) -> Identity {
        let mut logged = String::new();
        loop {
            let (answers, unresolved) = self.ask_peers().await;
            let why = match self.conclude(answers, unresolved).await {
                Round::Join(addr) => match self.join(addr).await {
                    JoinResult::Granted(identity, addrs) => {
                        self.peers.set_addrs(addrs);
                        return identity;
                    }
                    JoinResult::Wait(why) => why,
                },
                Round::Form => return Identity::first(self.own_data()),
                Round::Wait(why) => why,
            };
            self.wait_for_next_round(why, &mut logged).await;
        }
    }

    /// Asks like a new node, after a restart interrupted the forming of this cluster. Returns false if the others have formed another one.
    pub(super) async fn may_go_on_forming(&self, cluster_id: &str) -> bool {
        let mut logged = String::new();
        loop {
            let (answers, unresolved) = self.ask_peers().await;
            if answers
                .iter()
                .any(|(_, answer)| matches!(answer, Sighting::Who(who) if who.cluster_id == cluster_id))
            {
                return true;
            }
            match self.conclude(answers, unresolved).await {
                Round::Join(_) => return false,
                Round::Form => return true,
                Round::Wait(why) => self.wait_for_next_round(why, &mut logged).await,
            }
        }
    }

    /// Whether a member of a cluster answers at `--peers`.
    pub async fn sees_cluster(&self) -> bool {
        self.ask_peers().await.0.iter().any(|(_, answer)| answer.is_member())
    }

    /// Waits until [that is so](Self::sees_cluster), for a node that cannot use its data folder for this reason. The node answers no
    /// peer meanwhile, so that new nodes do not form an empty cluster with it.
    pub async fn wait_for_cluster(&self, why: &str) {
        let why = format!(
            "{why}, and no node of a cluster answers at --peers from which to get the data again; start the other nodes; \
             if no node has the data, stop this one, run 'carillon set-aside' on its data folder, and restore a backup"
        );
        let mut is_logged = false;
        while !self.sees_cluster().await {
            if !std::mem::replace(&mut is_logged, true) {
                tracing::error!(why, "this node serves no clients");
                self.set_condition(Condition::Joining(why.clone()));
            }
            tokio::time::sleep(PAUSE).await;
        }
    }

    /// The decision of a round. This node forms a cluster only with the consent of the others.
    async fn conclude(&self, answers: Vec<(String, Sighting)>, unresolved: Vec<(String, String)>) -> Round {
        let blank = blank_runs(&answers);
        let own = Own {
            name: self.settings.name.clone(),
            run: self.run,
            expect: self.settings.expect,
            data: self.own_data(),
        };
        match Round::decide(&own, answers, unresolved) {
            Round::Form => self.agree_with(blank).await.map_or_else(Round::Wait, |()| Round::Form),
            round => round,
        }
    }

    /// `logged` is the last reason in the log.
    async fn wait_for_next_round(&self, why: String, logged: &mut String) {
        self.consent.withdraw(&self.settings.name);
        if *logged != why {
            tracing::info!(%why, "not in a cluster yet");
            logged.clone_from(&why);
        }
        self.set_condition(Condition::Joining(why));
        tokio::time::sleep(PAUSE.mul_f64(rand::random_range(0.75..1.25))).await;
    }

    fn join_request(&self) -> JoinRequest {
        JoinRequest { name: self.settings.name.clone(), addr: self.settings.advertise.clone() }
    }

    /// The number of other nodes that are new and in no cluster.
    pub(super) async fn count_blank(&self) -> usize {
        blank_runs(&self.ask_peers().await.0).len()
    }

    /// Asks the new nodes to agree that this one forms the cluster. Returns the reason if too few do.
    async fn agree_with(&self, mut blank: BTreeMap<u64, String>) -> Result<(), String> {
        blank.remove(&self.run);
        let needed = consent::needed(self.settings.expect, blank.len() + 1);
        if let Err(other) = self.consent.give(&self.settings.name, Instant::now()) {
            return Err(format!("waiting for node '{other}' to form the cluster"));
        }
        let asked = blank.values().map(|addr| async move {
            let visit = tokio::time::timeout(ANSWER_TIME_MAX, self.visit(addr)).await;
            let link = visit.unwrap_or(Err(PeerError::Timeout(ANSWER_TIME_MAX)))?;
            let answer = link.call(request::Kind::Form(self.join_request()), ANSWER_TIME_MAX).await.map(drop);
            link.close("asked");
            answer
        });
        let answers: Vec<Result<(), PeerError>> = futures_util::future::join_all(asked).await;
        let agreed = 1 + answers.iter().filter(|answer| answer.is_ok()).count();
        if agreed >= needed {
            return Ok(());
        }
        let why = answers.into_iter().find_map(Result::err).map(|error| error.to_string());
        Err(format!(
            "{agreed} of {needed} nodes agree that this one forms the cluster: {}",
            why.unwrap_or_default()
        ))
    }

    /// Asks all nodes at `--peers` for their identities. Returns the answers, and the entries without an address.
    async fn ask_peers(&self) -> (Vec<(String, Sighting)>, Vec<(String, String)>) {
        let found = discovery::resolve(&self.settings.peers).await;
        let mut addrs: BTreeSet<String> = found.addrs.iter().map(ToString::to_string).collect();
        let former = self.consent.former().filter(|former| !addrs.contains(former));
        addrs.extend(former.clone());
        let asked = addrs.into_iter().map(|addr| async move {
            let answer = match self.who(&addr).await {
                Ok(who) => Sighting::Who(who),
                Err(PeerError::Refused(refusal)) => Sighting::Refused(refusal.text),
                Err(error @ PeerError::TooOld) => Sighting::Refused(error.to_string()),
                Err(error) => Sighting::Silent(error.to_string()),
            };
            (addr, answer)
        });
        let mut answers = futures_util::future::join_all(asked).await;
        // Only its cluster matters. It is no peer, and other nodes may not know it.
        answers.retain(|(addr, answer)| Some(addr) != former.as_ref() || answer.is_member());
        (answers, found.unresolved)
    }

    async fn who(&self, addr: &str) -> Result<WhoReply, PeerError> {
        let link = self.visit(addr).await?;
        let answer = link.call(request::Kind::Who(()), ANSWER_TIME_MAX).await;
        link.close("asked");
        match answer? {
            reply::Kind::Who(who) => Ok(who),
            _ => Err(Violation::Answer("the question for its identity").into()),
        }
    }

    async fn join(&self, mut addr: String) -> JoinResult {
        // Until the answer is here, this node must not agree to another cluster.
        let join_request = self.join_request();
        let _ = self.consent.give(&join_request.name, Instant::now());
        for _ in 0..REDIRECTIONS_MAX {
            let answer = async {
                let link = self.visit(&addr).await?;
                let answer = link.call(request::Kind::Join(join_request.clone()), JOIN_TIME_MAX).await;
                link.close("asked");
                answer
            };
            match answer.await {
                Ok(reply::Kind::Join(joined)) => {
                    let identity = Identity {
                        cluster_id: joined.cluster_id,
                        node: joined.node,
                        own_data: self.own_data(),
                    };
                    return JoinResult::Granted(identity, joined.addrs);
                }
                Ok(_) => {
                    return JoinResult::Wait(format!(
                        "{addr} sent an unexpected answer to the request to join"
                    ));
                }
                Err(PeerError::Refused(refusal))
                    if !refusal.leader_addr.is_empty() && refusal.leader_addr != addr =>
                {
                    addr = refusal.leader_addr;
                }
                Err(PeerError::Refused(refusal)) => {
                    return JoinResult::Wait(format!("{addr} refuses: {}", refusal.text));
                }
                Err(error) => return JoinResult::Wait(format!("{addr}: {error}")),
            }
        }
        JoinResult::Wait("the leader is changing".to_owned())
    }
}
