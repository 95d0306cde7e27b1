//! Decides which nodes vote. Pure.
//!
//! There is an odd number of voters, at most five. All other members are learners. Voters change one at a
//! time, and never so that the majority is lost. A node that returns with the same name and an empty disk is
//! a new node: it inherits the vote of its predecessor, which is then removed. Voters that left gracefully
//! lose their votes as soon as the cluster then survives more failures.

use std::collections::BTreeSet;

use carillon_raft::{ClusterState, Command, Role};

use super::LogChange;

/// More voters make commits slower but not safer: five survive two failures.
const VOTERS_MAX: usize = 5;

/// The voter set never shrinks below this number: each voter's disk is a copy of the cluster's state.
const VOTERS_LEFT_MIN: usize = 3;

/// A learner can become a voter if it lacks at most this many entries.
const LAG_MAX: u64 = 100;

/// The members, as seen by the leader `me`.
struct Sight<'a> {
    me: u64,
    state: &'a ClusterState,
    role: &'a Role,
}

impl Sight<'_> {
    /// Another member has the same name and is newer.
    fn is_superseded(&self, node: u64) -> bool {
        let newest = self.state.members.get(&node).and_then(|member| self.state.named(&member.name));
        newest != Some(node)
    }

    fn is_alive(&self, node: u64) -> bool {
        node == self.me || self.state.view.members.contains_key(&node)
    }

    /// Learners that can become voters. A learner without any acknowledgement has not caught up, however
    /// short the log is, and one without a link to the leader could not take part.
    fn candidates(&self) -> impl Iterator<Item = u64> {
        let (role, me) = (self.role, self.me);
        let has_caught_up = move |node: u64| {
            let acknowledged = role.matched.get(&node);
            node == me
                || role.reachable.contains(&node)
                    && acknowledged.is_some_and(|index| index + LAG_MAX >= role.last_log_index)
        };
        self.state.members.keys().copied().filter(move |node| {
            !role.voters.contains(*node)
                && self.is_alive(*node)
                && !self.is_superseded(*node)
                && has_caught_up(*node)
        })
    }

    /// Sorts by priority: the leader, members in the view, current voters.
    fn sort(&self, nodes: &mut Vec<u64>) {
        nodes.sort_by_key(|node| {
            (*node != self.me, !self.is_alive(*node), !self.role.voters.contains(*node), *node)
        });
        nodes.truncate(VOTERS_MAX);
    }

    /// How many more of the present nodes can fail before these voters lose their majority; negative if they
    /// have none.
    fn deaths_survived<'n>(&self, voters: impl IntoIterator<Item = &'n u64>) -> isize {
        let (mut all, mut alive) = (0, 0);
        for node in voters {
            all += 1;
            alive += isize::from(self.is_alive(*node));
        }
        alive - (all / 2 + 1)
    }
}

/// Returns voters with which the cluster survives more failures, if some current voters have left gracefully.
///
/// A single voter of three or five that restarts keeps its vote, because removing it gains nothing. Nodes
/// that crashed or are unreachable keep their votes until they are removed as dead, unless another one must
/// go to make the number odd.
pub(super) fn relief(me: u64, state: &ClusterState, role: &Role) -> Option<BTreeSet<u64>> {
    let sight = Sight { me, state, role };
    let has_left = |node: &u64| state.left.contains(node) && !sight.is_alive(*node);
    if !role.voters.all().iter().any(has_left) {
        return None;
    }
    let firm = role.voters.all().iter().copied().filter(|node| !has_left(node));
    let mut wanted: Vec<u64> = firm.chain(sight.candidates()).collect();
    sight.sort(&mut wanted);
    if wanted.len().is_multiple_of(2) {
        wanted.pop();
    }
    let is_gain = sight.deaths_survived(&wanted) > sight.deaths_survived(role.voters.all());
    (wanted.len() >= VOTERS_LEFT_MIN && is_gain).then(|| wanted.into_iter().collect())
}

/// The next change, as seen by the leader `me`. `absent` are members that have been absent for too long, and `departing` those that leave
/// and will not return.
pub(super) fn next_step(
    me: u64,
    state: &ClusterState,
    role: &Role,
    absent: &BTreeSet<u64>,
    departing: &BTreeSet<u64>,
) -> Option<LogChange> {
    if let [_, .., wanted] = role.voters.configurations() {
        // The leader that started this change is gone, and no one else takes the second step. Until then,
        // both majorities are needed.
        return Some(LogChange::Voters(wanted.clone()));
    }
    let (sight, voters) = (Sight { me, state, role }, role.voters.all());
    let dead = absent | departing;
    let is_alive = |node: &u64| sight.is_alive(*node);
    let is_gone = |node: &u64| sight.is_superseded(*node) && !is_alive(node) || dead.contains(node);
    // Also for members outside the view: they need the log to learn who the leader is.
    if let Some(node) = state.members.keys().find(|node| !role.replicated_to.contains(node) && !is_gone(node))
    {
        return Some(LogChange::Replicate(*node));
    }
    if let Some(voters) = relief(me, state, role) {
        return Some(LogChange::Voters(voters));
    }
    // Current voters keep their votes as long as they may return.
    let kept: Vec<u64> = voters.iter().filter(|node| !is_gone(node)).copied().collect();
    let candidates = sight.candidates().filter(|node| !dead.contains(node));
    let mut wanted: Vec<u64> = kept.iter().copied().chain(candidates).collect();
    // A dead node's vote is kept until its successor can inherit it: fewer voters survive fewer failures.
    let heirless = voters.iter().filter(|node| is_gone(node) && !dead.contains(node));
    let given_up = voters.iter().filter(|node| dead.contains(node)).count();
    let missing = (voters.len() - given_up).saturating_sub(wanted.len());
    wanted.extend(heirless.take(missing));
    // An absent voter also keeps its vote if the cluster would otherwise have fewer than three: a single voter stores changes only once.
    let staying = voters.iter().filter(|node| !departing.contains(node)).count();
    let missing = staying.min(VOTERS_LEFT_MIN).saturating_sub(wanted.len());
    wanted.extend(voters.iter().filter(|node| absent.contains(node)).take(missing));
    // If one must go to make the number odd, it is not the leader, and preferably an absent one.
    sight.sort(&mut wanted);
    if wanted.len().is_multiple_of(2) && (wanted.len() > voters.len() || given_up > 0) {
        wanted.pop();
    } else if wanted.len().is_multiple_of(2) {
        // An even number stays until there is a better one.
        wanted = voters.iter().copied().collect();
    }
    let wanted: BTreeSet<u64> = wanted.into_iter().collect();
    let alive = wanted.iter().filter(|node| is_alive(node)).count();
    if wanted != *voters && alive * 2 > wanted.len() {
        return Some(LogChange::Voters(wanted));
    }
    if let Some(node) = role.replicated_to.iter().find(|node| !voters.contains(node) && is_gone(node)) {
        return Some(LogChange::Unlearn(*node));
    }
    state
        .members
        .keys()
        .find(|node| !role.replicated_to.contains(node) && is_gone(node))
        .copied()
        .map(|node| LogChange::State(Command::Remove { node }))
}

/// Whether the step would add a vote for a learner that does not serve yet. That one could vouch for nobody, and may be waiting for a member
/// that has died. A single voter does not wait, nor does a vote that only moves: until then, one more death can cost the majority.
pub(super) fn must_wait(step: &LogChange, role: &Role, serving: &BTreeSet<u64>) -> bool {
    let (LogChange::Voters(wanted), voters) = (step, role.voters.all()) else { return false };
    let is_growth = (2..wanted.len()).contains(&voters.len());
    is_growth && wanted.difference(voters).any(|learner| !serving.contains(learner))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use carillon_mesh::{View, Voters};
    use carillon_raft::Member;

    use super::*;

    struct World {
        state: ClusterState,
        role: Role,
        absent: BTreeSet<u64>,
        departing: BTreeSet<u64>,
    }

    /// Members by id and name, those in the view, and the voters. All others are learners that have caught
    /// up.
    fn world(members: &[(u64, &str)], alive: &[u64], voters: &[u64]) -> World {
        let members: BTreeMap<u64, Member> = members
            .iter()
            .map(|(node, name)| (*node, Member { name: (*name).into(), addr: format!("{name}:1") }))
            .collect();
        let role = Role {
            is_leader: true,
            voters: voters.iter().copied().collect(),
            replicated_to: members.keys().copied().collect(),
            matched: members.keys().map(|node| (*node, 50)).collect(),
            reachable: members.keys().copied().collect(),
            last_log_index: 50,
            ..Role::default()
        };
        let view = View { epoch: 1, members: alive.iter().map(|node| (*node, 1)).collect() };
        World {
            state: ClusterState { cluster_id: "c".into(), members, view, ..ClusterState::default() },
            role,
            absent: BTreeSet::new(),
            departing: BTreeSet::new(),
        }
    }

    fn step(world: &World) -> Option<LogChange> {
        next_step(1, &world.state, &world.role, &world.absent, &world.departing)
    }

    fn voters(nodes: &[u64]) -> LogChange {
        LogChange::Voters(nodes.iter().copied().collect())
    }

    #[test]
    fn voters_are_added_in_pairs_to_stay_odd() {
        assert_eq!(step(&world(&[(1, "a"), (2, "b")], &[1, 2], &[1])), None);
        assert_eq!(step(&world(&[(1, "a"), (2, "b"), (3, "c")], &[1, 2, 3], &[1])), Some(voters(&[1, 2, 3])));
        let seven: Vec<(u64, String)> = (1..8).map(|node| (node, format!("n{node}"))).collect();
        let seven: Vec<(u64, &str)> = seven.iter().map(|(node, name)| (*node, name.as_str())).collect();
        assert_eq!(step(&world(&seven, &[1, 2, 3, 4, 5, 6, 7], &[1, 2, 3])), Some(voters(&[1, 2, 3, 4, 5])));
    }

    #[test]
    fn a_learner_that_lags_is_not_promoted() {
        let mut world = world(&[(1, "a"), (2, "b"), (3, "c")], &[1, 2, 3], &[1]);
        world.role.last_log_index = 500;
        world.role.matched.insert(2, 500);
        assert_eq!(step(&world), None);
    }

    #[test]
    fn three_voters_become_five_only_when_the_new_ones_serve() {
        let members = [(1, "a"), (2, "b"), (3, "c"), (4, "d"), (5, "e")];
        let all = [1, 2, 3, 4, 5];
        let waits = |before: &[u64], serving: &[u64]| {
            must_wait(&voters(&all), &world(&members, &all, before).role, &serving.iter().copied().collect())
        };
        assert!(waits(&[1, 2, 3], &[1, 2, 3, 4]));
        assert!(!waits(&[1, 2, 3], &[4, 5]));
        assert!(!waits(&[1], &[1]));
    }

    /// A new leader does not know yet who serves, and a node with a new disk needs its vote before the next one is replaced.
    #[test]
    fn a_vote_moves_to_an_heir_that_does_not_serve_yet() {
        let mut world = world(&[(1, "a"), (2, "b"), (3, "c"), (4, "d")], &[1, 2, 3, 4], &[1, 2, 3]);
        world.departing.insert(3);
        assert_eq!(step(&world), Some(voters(&[1, 2, 4])));
        assert!(!must_wait(&voters(&[1, 2, 4]), &world.role, &BTreeSet::new()));
    }

    /// A new cluster has a short log. Unreachable nodes once counted as caught up, became voters, and the
    /// majority was lost.
    #[test]
    fn a_learner_that_never_acknowledged_is_not_promoted() {
        let five = [(1, "a"), (2, "b"), (3, "c"), (4, "d"), (5, "e")];
        let mut world = world(&five, &[1, 2, 3, 4, 5], &[1, 2, 3]);
        for unheard in [4, 5] {
            world.role.matched.remove(&unheard);
        }
        assert_eq!(step(&world), None);
        world.role.matched.extend([(4, 1), (5, 1)]);
        assert_eq!(step(&world), Some(voters(&[1, 2, 3, 4, 5])), "it has acknowledged one, and lacks few");
    }

    #[test]
    fn an_unreachable_learner_is_not_promoted() {
        let mut world = world(&[(1, "a"), (2, "b"), (3, "c")], &[1, 2, 3], &[1]);
        world.role.reachable.remove(&3);
        assert_eq!(step(&world), None, "it is in the view still, and its log was complete");
        let mut world = self::world(&[(1, "a"), (2, "b"), (3, "c"), (9, "c")], &[1, 2, 9], &[1, 2, 3]);
        world.role.reachable.remove(&9);
        assert_eq!(step(&world), None, "nor as an heir");
    }

    #[test]
    fn an_absent_voter_keeps_its_vote_until_the_time_limit() {
        let five = [(1, "a"), (2, "b"), (3, "c"), (4, "d"), (5, "e")];
        let mut world = world(&five, &[1, 2, 3, 4], &[1, 2, 3, 4, 5]);
        assert_eq!(step(&world), None);
        world.absent.insert(5);
        assert_eq!(step(&world), Some(voters(&[1, 2, 3])), "four voters survive no more deaths than three");
        world.role.voters = [1, 2, 3].into();
        assert_eq!(step(&world), Some(LogChange::Unlearn(5)));
        world.role.replicated_to.remove(&5);
        assert_eq!(step(&world), Some(LogChange::State(Command::Remove { node: 5 })));
    }

    /// After the time limit, only the leader of two remaining nodes had a vote. It acknowledged entries that only its own disk had.
    #[test]
    fn an_absent_voter_of_three_keeps_its_vote_until_it_has_a_successor() {
        let mut world = world(&[(1, "a"), (2, "b"), (3, "c")], &[1, 2], &[1, 2, 3]);
        world.absent.insert(3);
        assert_eq!(step(&world), None);
        let mut world = self::world(&[(1, "a"), (2, "b"), (3, "c"), (9, "d")], &[1, 2, 9], &[1, 2, 3]);
        world.absent.insert(3);
        assert_eq!(step(&world), Some(voters(&[1, 2, 9])));
    }

    /// Their disks do not outlive them, so their votes would be lost.
    #[test]
    fn members_that_will_not_return_keep_no_vote() {
        let mut world = world(&[(1, "a"), (2, "b"), (3, "c")], &[1, 2, 3], &[1, 2, 3]);
        world.departing.insert(3);
        assert_eq!(step(&world), Some(voters(&[1])), "two voters survive no more deaths than one");
    }

    /// The leader and only voter leaves and will not return. It once took the cluster with it.
    #[test]
    fn the_last_voter_passes_its_vote_on() {
        let mut world = world(&[(1, "a"), (2, "b")], &[1, 2], &[1]);
        world.departing.insert(1);
        assert_eq!(step(&world), Some(voters(&[2])));
        world.role.voters = [2].into();
        assert_eq!(step(&world), Some(LogChange::Unlearn(1)), "it does not take the vote back");
    }

    #[test]
    fn a_node_that_lost_its_disk_takes_over_the_vote_of_its_old_id() {
        let mut world = world(&[(1, "a"), (2, "b"), (3, "c"), (9, "c")], &[1, 2, 9], &[1, 2, 3]);
        assert_eq!(step(&world), Some(voters(&[1, 2, 9])));
        world.role.voters = [1, 2, 9].into();
        assert_eq!(step(&world), Some(LogChange::Unlearn(3)));
    }

    /// The vote was once removed before the successor had caught up, which left a single voter.
    #[test]
    fn an_old_id_keeps_its_vote_until_the_new_one_has_caught_up() {
        let mut world = world(&[(1, "a"), (2, "b"), (3, "c"), (200, "c")], &[1, 2, 200], &[1, 2, 3]);
        world.role.last_log_index = 500;
        for node in [1, 2] {
            world.role.matched.insert(node, 500);
        }
        assert_eq!(step(&world), None);
        world.role.matched.insert(200, 500);
        assert_eq!(step(&world), Some(voters(&[1, 2, 200])));
    }

    #[test]
    fn no_change_loses_the_majority() {
        let mut world =
            world(&[(1, "a"), (2, "b"), (3, "c"), (4, "d"), (5, "e")], &[1, 2, 3], &[1, 2, 3, 4, 5]);
        world.absent.extend([4, 5]);
        assert_eq!(step(&world), Some(voters(&[1, 2, 3])));
        world.role.voters = Voters::new([[1, 2, 3, 4, 5].into(), [1, 2, 3].into()]);
        world.state.view.members.extend([(4, 1), (5, 1)]);
        assert_eq!(step(&world), Some(voters(&[1, 2, 3])), "one change at a time: this one is ended first");
    }

    #[test]
    fn a_member_without_replication_is_handled_first() {
        let mut world = world(&[(1, "a"), (2, "b"), (3, "c")], &[1, 2, 3], &[1]);
        world.role.replicated_to.remove(&2);
        assert_eq!(step(&world), Some(LogChange::Replicate(2)));
    }

    /// After a change from five nodes to three, the cluster could not lose any of the three for ten minutes.
    #[test]
    fn votes_of_departed_nodes_are_removed_when_that_helps() {
        let five = [(1, "a"), (2, "b"), (3, "c"), (4, "d"), (5, "e")];
        let mut world = world(&five, &[1, 2, 3, 4], &[1, 2, 3, 4, 5]);
        world.state.left = [5].into();
        assert_eq!(step(&world), None, "one that restarts: five and three survive one more death, both");
        world.state.view.members.remove(&4);
        assert_eq!(step(&world), Some(voters(&[1, 2, 3])), "another crashes meanwhile: four would be even");
        world.state.left = [4, 5].into();
        assert_eq!(step(&world), Some(voters(&[1, 2, 3])));
        world.state.left.clear();
        assert_eq!(step(&world), None, "who crashed is expected back");
        // They have returned.
        world.role.voters = [1, 2, 3].into();
        world.state.view.members.extend([(4, 2), (5, 2)]);
        world.state.left.clear();
        assert_eq!(step(&world), Some(voters(&[1, 2, 3, 4, 5])));
    }

    #[test]
    fn departures_do_not_reduce_voters_below_three() {
        let mut world = world(&[(1, "a"), (2, "b"), (3, "c")], &[1, 2], &[1, 2, 3]);
        world.state.left = [3].into();
        assert_eq!(step(&world), None);
        world.state.view.members.remove(&2);
        world.state.left = [2, 3].into();
        assert_eq!(step(&world), None);
    }

    #[test]
    fn a_present_learner_replaces_an_absent_voter() {
        let mut world = world(&[(1, "a"), (2, "b"), (3, "c"), (4, "d")], &[1, 2, 4], &[1, 2, 3]);
        assert_eq!(step(&world), Some(voters(&[1, 2, 4])));
        world.state.left = [3].into();
        assert_eq!(step(&world), Some(voters(&[1, 2, 4])));
        world.role.last_log_index = 500;
        assert_eq!(step(&world), None, "it has not caught up");
    }
}
