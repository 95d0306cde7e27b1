//! Finds a host whose loss would stop the cluster.

use std::collections::{BTreeMap, BTreeSet};

use carillon_mesh::Voters;

use super::ClusterNode;

impl ClusterNode {
    /// A host without which the voters have no majority. A node without a link counts as being on a host of its
    /// own, because it may return anywhere.
    pub fn critical_host(&self) -> Option<String> {
        let links = self.links.all();
        let peers = links.iter().map(|link| (link.peer.node, link.peer.machine.as_str()));
        let hosts = peers.chain([(self.node(), self.settings.machine.as_str())]).collect();
        critical(&self.role().voters, &hosts).map(str::to_owned)
    }
}

fn critical<'a>(voters: &Voters, hosts: &BTreeMap<u64, &'a str>) -> Option<&'a str> {
    let depends_on = |voters: &BTreeSet<u64>, host: &str| {
        let there = voters.iter().filter(|node| hosts.get(*node) == Some(&host)).count();
        // Moving nodes helps only if they share a host.
        there > 1 && there * 2 >= voters.len()
    };
    let mut known = hosts.values().copied().filter(|host| !host.is_empty());
    known.find(|host| voters.configurations().iter().any(|voters| depends_on(voters, host)))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The first nodes are the voters.
    fn among(voters: u64, hosts: &[&'static str]) -> Option<&'static str> {
        critical(&(0..voters).collect(), &(0..).zip(hosts.iter().copied()).collect())
    }

    #[test]
    fn a_host_with_half_of_the_voters_is_critical() {
        assert_eq!(among(3, &["a", "b", "b"]), Some("b"));
        assert_eq!(among(4, &["a", "b", "c", "c"]), Some("c"));
        assert_eq!(among(5, &["a", "b", "a", "b", "a"]), Some("a"));
        assert_eq!(among(3, &["a", "b", "c"]), None);
        assert_eq!(among(5, &["a", "b", "a", "b", "c"]), None);
    }

    #[test]
    fn absent_nodes_and_unknown_hosts_do_not_count() {
        assert_eq!(among(3, &["a", "b"]), None);
        assert_eq!(among(5, &["a", "a", "b"]), None);
        assert_eq!(among(3, &["a", "", ""]), None);
        assert_eq!(among(3, &["a", "a"]), Some("a"));
    }

    #[test]
    fn learners_and_a_single_voter_do_not_count() {
        assert_eq!(among(3, &["a", "b", "c", "a"]), None);
        assert_eq!(among(1, &["a", "a"]), None);
        assert_eq!(among(0, &["a"]), None);
    }

    #[test]
    fn each_part_of_a_joint_configuration_counts() {
        let voters = Voters::new([[1, 2, 3, 4, 5].into(), [1, 2, 3].into()]);
        assert_eq!(critical(&voters, &[(1, "a"), (2, "a")].into()), Some("a"));
    }
}
