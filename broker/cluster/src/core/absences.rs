//! How long members have been absent. Pure.

use std::collections::{BTreeMap, BTreeSet};

use carillon_raft::ClusterState;

/// Since when a member has been outside the view without a link to the leader, in nanoseconds of the leader's
/// clock.
///
/// A member with a link is alive, and only kept out of the view, for instance because another member cannot
/// reach it. It must not be removed as dead: it would join as a new node, be kept out again, and leave
/// another data folder behind each time.
#[derive(Debug, Default)]
pub(super) struct Absences(BTreeMap<u64, u64>);

impl Absences {
    /// Members that have been absent for at least `dead_after`.
    pub(super) fn dead(
        &mut self,
        state: &ClusterState,
        linked: &BTreeSet<u64>,
        now: u64,
        dead_after: u64,
    ) -> BTreeSet<u64> {
        let is_away = |node: &u64| !state.view.members.contains_key(node) && !linked.contains(node);
        self.0.retain(|node, _| state.members.contains_key(node) && is_away(node));
        for node in state.members.keys().filter(|node| is_away(node)) {
            self.0.entry(*node).or_insert(now);
        }
        let is_dead = |since: u64| now.saturating_sub(since) >= dead_after;
        self.0.iter().filter(|(_, since)| is_dead(**since)).map(|(node, _)| *node).collect()
    }
}

#[cfg(test)]
mod tests {
    use carillon_mesh::View;
    use carillon_raft::Member;

    use super::*;

    #[test]
    fn a_member_with_a_link_is_not_dead() {
        let member = |name: &str| Member { name: name.to_owned(), addr: String::new() };
        let members = [(1, member("a")), (2, member("b")), (3, member("c"))].into();
        let view = View { epoch: 1, members: [(1, 10)].into() };
        let state = ClusterState { members, view, ..ClusterState::default() };
        let mut absences = Absences::default();
        assert_eq!(absences.dead(&state, &[2].into(), 0, 100), [].into());
        assert_eq!(absences.dead(&state, &[2].into(), 100, 100), [3].into(), "only the one without a link");
        assert_eq!(
            absences.dead(&state, &[].into(), 150, 100),
            [3].into(),
            "its time begins when the link is lost"
        );
        assert_eq!(absences.dead(&state, &[3].into(), 250, 100), [2].into());
    }
}
