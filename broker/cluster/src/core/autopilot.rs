//! Decides which nodes vote. Pure.
//!
//! There is an odd number of voters, at most five. All other members are learners. Voters change one at a
//! time, and never so that the majority is lost. A node that returns with the same name and an empty disk is
//! a new node: it inherits the vote of its predecessor, which is then removed. Voters that stop gracefully
//! lose their votes as soon as the cluster then survives more failures.

use std::collections::BTreeSet;

use carillon_raft::{ClusterState, Command, Role};

use super::{LogChange, leavers::Leavers};

/// More voters make commits slower but not safer: five survive two failures.
const VOTERS_MAX: usize = 5;

/// The voter set never shrinks below this number: each voter's disk is a copy of the cluster's state.
pub(super) const VOTERS_LEFT_MIN: usize = 3;

/// A learner can become a voter if it lacks at most this many entries.
const LAG_MAX: u64 = 100;

/// The members, as seen by the leader `me`.
struct Roster<'a> {
    me: u64,
    state: &'a ClusterState,
    role: &'a Role,
    leavers: &'a Leavers,
}

impl Roster<'_> {
    /// Another member has the same name and is newer.
    fn is_superseded(&self, node: u64) -> bool {
        let newest = self.state.members.get(&node).and_then(|member| self.state.named(&member.name));
        newest != Some(node)
    }

    /// It is present, and is not about to stop.
    fn is_alive(&self, node: u64) -> bool {
        (node == self.me || self.state.view.members.contains_key(&node)) && !self.stops(node)
    }

    /// The leader can reach it. A dead node loses its links long before it leaves the view.
    fn is_linked(&self, node: u64) -> bool {
        node == self.me || self.role.reachable.contains(&node)
    }

    /// It stops gracefully, or has done so.
    fn stops(&self, node: u64) -> bool {
        self.leavers.is_stopping(node) || self.state.left.contains(&node)
    }

    /// Learners that could take part as voters: they stay, and have a link to the leader.
    fn learners(&self) -> impl Iterator<Item = u64> {
        self.state.members.keys().copied().filter(|node| {
            !self.role.voters.contains(*node)
                && self.is_alive(*node)
                && !self.leavers.is_retiring(*node)
                && !self.is_superseded(*node)
                && self.is_linked(*node)
        })
    }

    /// Those that have caught up. A learner without any acknowledgement has not, however short the log is.
    fn candidates(&self) -> impl Iterator<Item = u64> {
        let is_recent = |index: &u64| index + LAG_MAX >= self.role.last_log_index;
        self.learners()
            .filter(move |node| *node == self.me || self.role.matched.get(node).is_some_and(is_recent))
    }

    /// Sorts by priority: members that are alive, the leader, current voters, those with a link.
    fn sort(&self, nodes: &mut Vec<u64>) {
        nodes.sort_by_key(|&node| {
            (
                !self.is_alive(node),
                node != self.me,
                !self.role.voters.contains(node),
                !self.is_linked(node),
                node,
            )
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

/// Returns voters with which the cluster survives more failures, if some current voters stop or have stopped gracefully.
///
/// A single voter of three or five that restarts keeps its vote, because removing it gains nothing. Nodes
/// that crashed or are unreachable keep their votes until they are removed as dead, unless another one must
/// go to make the number odd.
fn relief(roster: &Roster<'_>, successors: impl Iterator<Item = u64>) -> Option<BTreeSet<u64>> {
    let Roster { role, leavers, .. } = roster;
    if !role.voters.all().iter().any(|node| roster.stops(*node)) {
        return None;
    }
    let firm = role.voters.all().iter().copied().filter(|node| !roster.stops(*node));
    let mut wanted: Vec<u64> = firm.chain(successors).collect();
    if wanted.len() == VOTERS_LEFT_MIN - 1 {
        // Two that stay are a majority of three.
        wanted.extend(role.voters.all().iter().copied().find(|node| leavers.is_stopping(*node)));
    }
    roster.sort(&mut wanted);
    // More voters are a step of their own, which may have to wait.
    wanted.truncate(role.voters.all().len().max(VOTERS_LEFT_MIN));
    if wanted.len().is_multiple_of(2) {
        wanted.pop();
    }
    let is_gain = roster.deaths_survived(&wanted) > roster.deaths_survived(role.voters.all());
    (wanted.len() >= VOTERS_LEFT_MIN && is_gain).then(|| wanted.into_iter().collect())
}

/// Whether stopping voters will lose their votes, now or when the learners have caught up.
pub(super) fn is_relief_due(me: u64, state: &ClusterState, role: &Role, leavers: &Leavers) -> bool {
    let roster = Roster { me, state, role, leavers };
    relief(&roster, roster.learners()).is_some()
}

/// The next change, as seen by the leader `me`. `absent` are members that have been absent for too long.
pub(super) fn next_step(
    me: u64,
    state: &ClusterState,
    role: &Role,
    absent: &BTreeSet<u64>,
    leavers: &Leavers,
) -> Option<LogChange> {
    if let [_, .., wanted] = role.voters.configurations() {
        // The leader that started this change is gone, and no one else takes the second step. Until then,
        // both majorities are needed.
        return Some(LogChange::Voters(wanted.clone()));
    }
    let (roster, voters) = (Roster { me, state, role, leavers }, role.voters.all());
    let is_dead = |node: &u64| absent.contains(node) || leavers.is_retiring(*node);
    let is_alive = |node: &u64| roster.is_alive(*node);
    let is_gone = |node: &u64| roster.is_superseded(*node) && !is_alive(node) || is_dead(node);
    // Also for members outside the view: they need the log to learn who the leader is.
    if let Some(node) = state.members.keys().find(|node| !role.replicated_to.contains(node) && !is_gone(node))
    {
        return Some(LogChange::AddLearner(*node));
    }
    if let Some(voters) = relief(&roster, roster.candidates()) {
        return Some(LogChange::Voters(voters));
    }
    // Current voters keep their votes as long as they may return.
    let kept: Vec<u64> = voters.iter().filter(|node| !is_gone(node)).copied().collect();
    let candidates = roster.candidates().filter(|node| !absent.contains(node));
    let mut wanted: Vec<u64> = kept.iter().copied().chain(candidates).collect();
    // A dead node's vote is kept until its successor can inherit it: fewer voters survive fewer failures.
    let heirless = voters.iter().filter(|node| is_gone(node) && !is_dead(node));
    let given_up = voters.iter().filter(|node| is_dead(node)).count();
    let missing = (voters.len() - given_up).saturating_sub(wanted.len());
    wanted.extend(heirless.take(missing));
    // An absent voter also keeps its vote if the cluster would otherwise have fewer than three: a single voter stores changes only once.
    let staying = voters.iter().filter(|node| !leavers.is_retiring(**node)).count();
    let missing = staying.min(VOTERS_LEFT_MIN).saturating_sub(wanted.len());
    wanted.extend(voters.iter().filter(|node| absent.contains(node)).take(missing));
    // If one must go to make the number odd, it is not the leader, and preferably an absent one.
    roster.sort(&mut wanted);
    if wanted.len().is_multiple_of(2) && (wanted.len() > voters.len() || given_up > 0) {
        wanted.pop();
    } else if wanted.len().is_multiple_of(2) {
        // An even number stays until there is a better one.
        wanted = voters.iter().copied().collect();
    }
    let wanted: BTreeSet<u64> = wanted.into_iter().collect();
    let alive = wanted.iter().filter(|node| is_alive(node) && roster.is_linked(**node)).count();
    if wanted != *voters && alive * 2 > wanted.len() {
        return Some(LogChange::Voters(wanted));
    }
    if let Some(node) = role.replicated_to.iter().find(|node| !voters.contains(node) && is_gone(node)) {
        return Some(LogChange::RemoveLearner(*node));
    }
    state
        .members
        .keys()
        .find(|node| !role.replicated_to.contains(node) && is_gone(node))
        .copied()
        .map(|node| LogChange::State(Command::Remove { node }))
}

/// Whether the step would add a vote for a learner that does not serve. That one is about to stop, or could vouch for nobody and may be
/// waiting for a member that has died. A single voter does not wait, nor does a vote that only moves: until then, one more death
/// can cost the majority.
pub(super) fn must_wait(step: &LogChange, role: &Role, serving: &BTreeSet<u64>) -> bool {
    let (LogChange::Voters(wanted), voters) = (step, role.voters.all()) else { return false };
    let is_growth = (2..wanted.len()).contains(&voters.len());
    is_growth && wanted.difference(voters).any(|learner| !serving.contains(learner))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use carillon_mesh::{View, Voters};
    use carillon_proto::peer::ViewChangeRequest;
    use carillon_raft::Member;

    use super::*;

    struct World {
        state: ClusterState,
        role: Role,
        absent: BTreeSet<u64>,
        leavers: Leavers,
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
            leavers: Leavers::default(),
        }
    }

    fn step(world: &World) -> Option<LogChange> {
        next_step(1, &world.state, &world.role, &world.absent, &world.leavers)
    }

    fn stop(world: &mut World, node: u64) {
        world.leavers.note(&ViewChangeRequest { node, incarnation: 1, ..ViewChangeRequest::default() });
    }

    fn retire(world: &mut World, node: u64) {
        world.leavers.note(&ViewChangeRequest { node, is_final: true, ..ViewChangeRequest::default() });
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
    fn a_vote_moves_to_an_successor_that_does_not_serve_yet() {
        let mut world = world(&[(1, "a"), (2, "b"), (3, "c"), (4, "d")], &[1, 2, 3, 4], &[1, 2, 3]);
        retire(&mut world, 3);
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
        assert_eq!(step(&world), None, "nor as a successor");
    }

    #[test]
    fn an_absent_voter_keeps_its_vote_until_the_time_limit() {
        let five = [(1, "a"), (2, "b"), (3, "c"), (4, "d"), (5, "e")];
        let mut world = world(&five, &[1, 2, 3, 4], &[1, 2, 3, 4, 5]);
        assert_eq!(step(&world), None);
        world.absent.insert(5);
        assert_eq!(step(&world), Some(voters(&[1, 2, 3])), "four voters survive no more deaths than three");
        world.role.voters = [1, 2, 3].into();
        assert_eq!(step(&world), Some(LogChange::RemoveLearner(5)));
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
        retire(&mut world, 3);
        assert_eq!(step(&world), Some(voters(&[1])), "two voters survive no more deaths than one");
    }

    /// The leader and only voter leaves and will not return. It once took the cluster with it.
    #[test]
    fn the_last_voter_passes_its_vote_on() {
        let mut world = world(&[(1, "a"), (2, "b")], &[1, 2], &[1]);
        retire(&mut world, 1);
        assert_eq!(step(&world), Some(voters(&[2])));
        world.role.voters = [2].into();
        assert_eq!(step(&world), Some(LogChange::RemoveLearner(1)), "it does not take the vote back");
    }

    #[test]
    fn a_node_that_lost_its_disk_takes_over_the_vote_of_its_old_id() {
        let mut world = world(&[(1, "a"), (2, "b"), (3, "c"), (9, "c")], &[1, 2, 9], &[1, 2, 3]);
        assert_eq!(step(&world), Some(voters(&[1, 2, 9])));
        world.role.voters = [1, 2, 9].into();
        assert_eq!(step(&world), Some(LogChange::RemoveLearner(3)));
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
        assert_eq!(step(&world), Some(LogChange::AddLearner(2)));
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
    fn stopping_voters_lose_their_votes_while_they_are_in_the_view() {
        let five = [(1, "a"), (2, "b"), (3, "c"), (4, "d"), (5, "e")];
        let mut world = world(&five, &[1, 2, 3, 4, 5], &[1, 2, 3, 4, 5]);
        stop(&mut world, 5);
        assert_eq!(step(&world), None, "one that restarts");
        stop(&mut world, 1);
        assert_eq!(step(&world), Some(voters(&[2, 3, 4])), "also the leader");
        stop(&mut world, 2);
        assert_eq!(step(&world), Some(voters(&[1, 3, 4])), "two stay, and are a majority");
        world.role.voters = [1, 3, 4].into();
        assert_eq!(step(&world), None, "the others do not get their votes back");
    }

    /// It began a change that needed its own vote, and exited.
    #[test]
    fn a_leader_that_has_left_does_not_take_its_vote_back() {
        let mut world = world(&[(1, "a"), (2, "b"), (3, "c"), (4, "d")], &[2, 3, 4], &[2, 3, 4]);
        world.state.left = [1].into();
        assert_eq!(step(&world), None);
    }

    /// A new leader had no acknowledgement of the learner yet, and let a voter go whose vote the others needed.
    #[test]
    fn a_stopping_voter_waits_for_a_learner_to_catch_up() {
        let mut world = world(&[(1, "a"), (2, "b"), (3, "c"), (4, "d")], &[1, 2, 3, 4], &[1, 2, 3]);
        world.role.matched.remove(&4);
        stop(&mut world, 3);
        assert_eq!(step(&world), None);
        assert!(is_relief_due(1, &world.state, &world.role, &world.leavers));
    }

    /// A change with such successors waited for them to serve, and nobody could leave meanwhile.
    #[test]
    fn a_retiring_learner_inherits_no_vote() {
        let five = [(1, "a"), (2, "b"), (3, "c"), (4, "d"), (5, "e")];
        let mut world = world(&five, &[1, 2, 3, 4, 5], &[1, 2, 3]);
        retire(&mut world, 4);
        stop(&mut world, 3);
        assert_eq!(step(&world), Some(voters(&[1, 2, 5])));
    }

    #[test]
    fn a_retiring_leader_leaves_the_last_vote_to_a_node_that_it_reaches() {
        let mut world = world(&[(1, "a"), (2, "b"), (3, "c")], &[1, 2, 3], &[1, 2, 3]);
        retire(&mut world, 1);
        world.role.reachable.remove(&2);
        assert_eq!(step(&world), Some(voters(&[3])));
        retire(&mut world, 3);
        assert_eq!(step(&world), None);
    }

    #[test]
    fn a_vote_moves_before_the_voters_grow() {
        let six = [(1, "a"), (2, "b"), (3, "c"), (4, "d"), (5, "e"), (6, "f")];
        let mut world = world(&six, &[1, 2, 3, 4, 5, 6], &[1, 2, 3]);
        stop(&mut world, 3);
        assert_eq!(step(&world), Some(voters(&[1, 2, 4])));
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
