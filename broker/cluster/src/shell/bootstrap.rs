//! How a new node finds its cluster. It joins an existing one. It takes part in forming one only if all
//! expected nodes answer and are new, too.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::{Duration, Instant},
};

use carillon_mesh::quic::{PeerError, Violation};
use carillon_proto::peer::{JoinRequest, VERSION_WITH_CONSENT, WhoReply, reply, request};

use super::{ClusterNode, Condition, consent};
use crate::{Identity, discovery};

/// Timeout for an answer.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(2);

/// Joining needs commits, and the leader may need several attempts.
const JOIN_TIME_MAX: Duration = Duration::from_secs(5);

/// Pause between two rounds.
const PAUSE: Duration = Duration::from_millis(200);

/// Redirections to the leader that a node follows in one round.
const REDIRECTIONS_MAX: usize = 3;

/// The node's own data for the decision.
#[derive(Clone, Debug)]
struct Own {
    /// Its name.
    name: String,
    /// The run of its process.
    run: u64,
    /// Number of nodes that form a cluster.
    expect: u32,
}

/// The answer of an address.
#[derive(Clone, Debug)]
enum Sighting {
    /// A node answered.
    Who(WhoReply),
    /// A node rejected this one, with a reason.
    Refused(String),
    /// No answer, with the reason.
    Silent(String),
}

/// The decision of a round.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Round {
    /// There is a cluster: ask this address to join it.
    Join(String),
    /// This node must form the cluster.
    Form,
    /// Wait, for this reason.
    Wait(String),
}

impl Round {
    /// Makes the decision. `answers` come from the found addresses; `unresolved` are entries without an
    /// address, with the reason.
    fn decide(own: &Own, answers: Vec<(String, Sighting)>, unresolved: Vec<(String, String)>) -> Self {
        let mut blank = BTreeMap::from([(own.run, own.name.clone())]);
        let mut silent: Vec<String> =
            unresolved.into_iter().map(|(name, error)| format!("{name} ({error})")).collect();
        let (mut refused, mut other_expectation) = (None, None);
        let mut clusters = BTreeMap::new();
        for (addr, answer) in answers {
            match answer {
                Sighting::Who(who) if !who.cluster_id.is_empty() => {
                    clusters.entry(who.cluster_id).or_insert(addr);
                }
                Sighting::Who(who) => {
                    if who.expect != own.expect {
                        other_expectation = Some((who.name.clone(), who.expect));
                    }
                    blank.insert(who.run, who.name);
                }
                Sighting::Refused(text) => refused = Some(format!("{addr} refuses: {text}")),
                Sighting::Silent(error) => silent.push(format!("{addr} ({error})")),
            }
        }
        // A node of an existing cluster decides, but not between two clusters.
        let mut clusters = clusters.into_iter();
        match (clusters.next(), clusters.next()) {
            (Some((_, addr)), None) => return Self::Join(addr),
            (Some((one, at)), Some((other, there))) => {
                return Self::Wait(format!(
                    "there are two clusters: {one} at {at}, and {other} at \
                     {there}; stop the nodes of one of them, or correct --peers"
                ));
            }
            (None, _) => {}
        }
        if let Some(refused) = refused {
            return Self::Wait(refused);
        }
        if let Some((name, expect)) = other_expectation {
            return Self::Wait(format!(
                "node '{name}' expects {expect} nodes and this one {}; set the same --expect on all nodes",
                own.expect
            ));
        }
        let present = blank.len() as u32;
        if present < own.expect {
            let silent = if silent.is_empty() {
                String::new()
            } else {
                format!("; no answer from {}", silent.join(", "))
            };
            return Self::Wait(format!("{present} of {} expected nodes are reachable{silent}", own.expect));
        }
        let mut names: Vec<&String> = blank.values().collect();
        names.sort_unstable();
        if let Some((same, _)) = names.iter().zip(&names[1..]).find(|(name, next)| name == next) {
            return Self::Wait(format!("two nodes are called '{same}'; give each node its own --name"));
        }
        if *names[0] == own.name {
            return Self::Form;
        }
        Self::Wait(format!("waiting for node '{}' to form the cluster", names[0]))
    }
}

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
    /// Finds a cluster and joins it, or decides to form one. Returns the new identity: node 1 must form the cluster.
    pub(super) async fn find_cluster(&self) -> Identity {
        let mut told = String::new();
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
                Round::Form => {
                    let cluster_id = format!("{:016x}{:016x}", rand::random::<u64>(), rand::random::<u64>());
                    return Identity { cluster_id, node: 1 };
                }
                Round::Wait(why) => why,
            };
            self.wait_for_next_round(why, &mut told).await;
        }
    }

    /// Asks like a new node, after a restart interrupted the forming of this cluster. Returns false if the others have formed another one.
    pub(super) async fn may_go_on_forming(&self, cluster_id: &str) -> bool {
        let mut told = String::new();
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
                Round::Wait(why) => self.wait_for_next_round(why, &mut told).await,
            }
        }
    }

    /// The decision of a round. This node forms a cluster only with the consent of the others.
    async fn conclude(&self, answers: Vec<(String, Sighting)>, unresolved: Vec<(String, String)>) -> Round {
        let blank = blank_runs(&answers);
        let own = Own { name: self.settings.name.clone(), run: self.run, expect: self.settings.expect };
        match Round::decide(&own, answers, unresolved) {
            Round::Form => self.agree_with(blank).await.map_or_else(Round::Wait, |()| Round::Form),
            round => round,
        }
    }

    /// `told` is the last reason in the log.
    async fn wait_for_next_round(&self, why: String, told: &mut String) {
        self.consent.withdraw(&self.settings.name);
        if *told != why {
            tracing::info!(%why, "not in a cluster yet");
            told.clone_from(&why);
        }
        self.set_condition(Condition::Joining(why));
        tokio::time::sleep(PAUSE.mul_f64(rand::random_range(0.75..1.25))).await;
    }

    fn wish(&self) -> JoinRequest {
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
            let answer = if link.peer.version < VERSION_WITH_CONSENT {
                Ok(())
            } else {
                link.call(request::Kind::Form(self.wish()), ANSWER_TIME_MAX).await.map(drop)
            };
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
                Err(error) => Sighting::Silent(error.to_string()),
            };
            (addr, answer)
        });
        let mut answers = futures_util::future::join_all(asked).await;
        // Only its cluster matters. It is no peer, and other nodes may not know it.
        let has_cluster =
            |answer: &Sighting| matches!(answer, Sighting::Who(who) if !who.cluster_id.is_empty());
        answers.retain(|(addr, answer)| Some(addr) != former.as_ref() || has_cluster(answer));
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
        let wish = self.wish();
        let _ = self.consent.give(&wish.name, Instant::now());
        for _ in 0..REDIRECTIONS_MAX {
            let answer = async {
                let link = self.visit(&addr).await?;
                let answer = link.call(request::Kind::Join(wish.clone()), JOIN_TIME_MAX).await;
                link.close("asked");
                answer
            };
            match answer.await {
                Ok(reply::Kind::Join(joined)) => {
                    let identity = Identity { cluster_id: joined.cluster_id, node: joined.node };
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

#[cfg(test)]
mod tests {
    use super::*;

    fn own() -> Own {
        Own { name: "a".to_owned(), run: 1, expect: 3 }
    }

    fn blank(name: &str, run: u64) -> (String, Sighting) {
        let who = WhoReply { name: name.to_owned(), run, expect: 3, ..WhoReply::default() };
        (format!("{name}:7379"), Sighting::Who(who))
    }

    fn member(name: &str, cluster: &str) -> (String, Sighting) {
        let who = WhoReply { name: name.to_owned(), cluster_id: cluster.to_owned(), ..WhoReply::default() };
        (format!("{name}:7379"), Sighting::Who(who))
    }

    fn silent(name: &str) -> (String, Sighting) {
        (format!("{name}:7379"), Sighting::Silent("timed out".to_owned()))
    }

    fn decide(own: &Own, answers: Vec<(String, Sighting)>) -> Round {
        Round::decide(own, answers, Vec::new())
    }

    /// The reason for waiting.
    fn why(round: Round) -> String {
        match round {
            Round::Wait(why) => why,
            round => panic!("it does not wait: {round:?}"),
        }
    }

    #[test]
    fn the_first_name_forms_the_cluster_when_all_nodes_are_present_and_new() {
        // A name can also stand for the node itself, which counts once.
        let all = || vec![blank("a", 1), blank("b", 2), blank("c", 3)];
        assert_eq!(decide(&own(), all()), Round::Form);
        let second = Own { name: "b".to_owned(), run: 2, ..own() };
        assert!(why(decide(&second, all())).contains("waiting for node 'a'"));
    }

    #[test]
    fn an_existing_cluster_is_joined_whatever_other_nodes_say() {
        let refused = ("x:7379".to_owned(), Sighting::Refused("no".to_owned()));
        let answers = vec![blank("b", 2), refused, silent("d"), member("c", "c1"), member("e", "c1")];
        assert_eq!(decide(&own(), answers), Round::Join("c:7379".to_owned()));
    }

    #[test]
    fn neither_of_two_clusters_is_joined() {
        let told = why(decide(&own(), vec![member("b", "c1"), member("c", "c2")]));
        assert!(told.contains("c1 at b:7379") && told.contains("c2 at c:7379"), "{told}");
    }

    #[test]
    fn fewer_nodes_than_expected_form_no_cluster() {
        let unresolved = vec![("d:7379".to_owned(), "no such host".to_owned())];
        let round = Round::decide(&own(), vec![blank("b", 2), silent("c")], unresolved);
        assert_eq!(
            why(round),
            "2 of 3 expected nodes are reachable; no answer from d:7379 (no such host), c:7379 (timed out)"
        );
    }

    #[test]
    fn partial_dns_answers_form_no_cluster() {
        // Three new nodes behind one name, which returns different ones to each.
        assert!(matches!(decide(&own(), vec![blank("a", 1), blank("b", 2)]), Round::Wait(_)));
        let other = Own { name: "c".to_owned(), run: 3, ..own() };
        assert!(matches!(decide(&other, vec![blank("c", 3)]), Round::Wait(_)));
    }

    #[test]
    fn nodes_with_conflicting_settings_form_no_cluster() {
        let refused = ("x:7379".to_owned(), Sighting::Refused("not you".to_owned()));
        assert_eq!(
            why(decide(&own(), vec![blank("b", 2), blank("c", 3), refused])),
            "x:7379 refuses: not you"
        );
        let same = vec![blank("b", 2), blank("b", 3)];
        assert!(why(decide(&own(), same)).contains("two nodes are called 'b'"));
        let Sighting::Who(who) = blank("b", 2).1 else { unreachable!() };
        let other = ("b:7379".to_owned(), Sighting::Who(WhoReply { expect: 5, ..who }));
        assert!(why(decide(&own(), vec![other, blank("c", 3)])).contains("expects 5 nodes and this one 3"));
    }
}
