//! How a new node finds its cluster. It joins an existing one. It takes part in forming one only if all
//! expected nodes answer and are new, too. A node that has stored data while it ran alone is only in a cluster that begins with that data.

use std::collections::BTreeMap;

use carillon_proto::{cluster_id::replaces, peer::WhoReply};
use carillon_raft::store::OwnData;

/// The node's own data for the decision.
#[derive(Clone, Debug)]
pub(crate) struct Own {
    /// The node's name.
    pub(crate) name: String,
    /// The run of its process.
    pub(crate) run: u64,
    /// Number of nodes that form a cluster.
    pub(crate) expect: u32,
    /// See [`WhoReply::own_data`].
    pub(crate) data: Option<u64>,
}

/// The answer of an address.
#[derive(Clone, Debug)]
pub(crate) enum Sighting {
    /// A node answered.
    Who(WhoReply),
    /// A node rejected this one, with a reason.
    Refused(String),
    /// No answer, with the reason.
    Silent(String),
}

impl Sighting {
    /// Whether a member of a cluster has answered.
    pub(crate) fn is_member(&self) -> bool {
        matches!(self, Self::Who(who) if !who.cluster_id.is_empty())
    }
}

/// The decision of a round.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Round {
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
    pub(crate) fn decide(
        own: &Own,
        answers: Vec<(String, Sighting)>,
        unresolved: Vec<(String, String)>,
    ) -> Self {
        let mut blank = BTreeMap::from([(own.run, own.name.clone())]);
        let mut silent: Vec<String> =
            unresolved.into_iter().map(|(name, error)| format!("{name} ({error})")).collect();
        let (mut refused, mut other_expectation) = (None, None);
        let (mut clusters, mut may_join) =
            (BTreeMap::new(), own.data.is_none_or(|data| data == OwnData::ONLY_LIMITS));
        let mut with_data: BTreeMap<_, _> =
            own.data.map(|data| (own.name.clone(), data)).into_iter().collect();
        for (addr, answer) in answers {
            match answer {
                Sighting::Who(who) if !who.cluster_id.is_empty() => {
                    may_join |= who.own_data == own.data;
                    clusters.entry(who.cluster_id).or_insert(addr);
                }
                Sighting::Who(who) => {
                    if who.expect != own.expect {
                        other_expectation = Some((who.name.clone(), who.expect));
                    }
                    with_data.extend(who.own_data.map(|data| (who.name.clone(), data)));
                    blank.insert(who.run, who.name);
                }
                Sighting::Refused(text) => refused = Some(format!("{addr} refuses: {text}")),
                Sighting::Silent(error) => silent.push(format!("{addr} ({error})")),
            }
        }
        // A node of an existing cluster decides, but not between two clusters.
        let mut clusters =
            clusters.iter().filter(|(id, _)| !clusters.keys().any(|other| replaces(other, id)));
        match (clusters.next(), clusters.next()) {
            (Some((_, addr)), None) if may_join => return Self::Join(addr.clone()),
            (Some((_, addr)), None) => {
                return Self::Wait(format!(
                    "this node has keys or users from running alone, and the cluster at {addr} has not begun with them; \
                     to join without them, stop this node and run 'carillon set-aside' on its data folder; \
                     to keep them, first run it alone again for 'carillon backup', and restore that in the cluster"
                ));
            }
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
        // A new cluster should begin with such limits, but they are not worth a conflict.
        if with_data.values().any(|data| *data != OwnData::ONLY_LIMITS) {
            with_data.retain(|_, data| *data != OwnData::ONLY_LIMITS);
        }
        let first = with_data.first_key_value();
        if let Some((one, data)) = first
            && let Some((other, _)) = with_data.iter().find(|(_, other)| *other != data)
        {
            return Self::Wait(format!(
                "nodes '{one}' and '{other}' have different keys or users from running alone, and a cluster can begin with only one \
                 of them; stop the node whose data you do not need, run 'carillon set-aside' on its data folder, and start it again"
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
        let founder = first.map_or(names[0], |(name, _)| name);
        if *founder == own.name {
            return Self::Form;
        }
        Self::Wait(format!("waiting for node '{founder}' to form the cluster"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn own() -> Own {
        Own { name: "a".to_owned(), run: 1, expect: 3, data: None }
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
        let reason = why(decide(&own(), vec![member("b", "c1"), member("c", "c2")]));
        assert!(reason.contains("c1 at b:7379") && reason.contains("c2 at c:7379"), "{reason}");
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
