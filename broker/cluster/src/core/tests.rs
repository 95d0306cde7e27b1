//! Decisions that span a write. The simulation tests the core as a whole.

use std::collections::BTreeMap;

use carillon_proto::peer::{EnterRequest, Refusal, VERSION};
use carillon_raft::{ClusterState, DurableLogs, Member, Role};

use super::*;

/// Node 1, which leads three voters. The incarnation of each node is ten times its id.
struct TestLeader {
    core: Core,
    role: Role,
    state: ClusterState,
}

impl TestLeader {
    fn new() -> Self {
        let member = |node: u64| (node, Member { name: node.to_string(), addr: String::new() });
        let view = View { epoch: 3, members: [(1, 10), (2, 20), (3, 30)].into() };
        let state = ClusterState { members: [1, 2, 3].map(member).into(), view, ..ClusterState::default() };
        let (voters, replicated_to) = ([1, 2, 3].into(), [1, 2, 3].into());
        let role =
            Role { term: 1, leader: Some(1), is_leader: true, voters, replicated_to, ..Role::default() };
        let core = Core::new(CoreSettings {
            node: 1,
            cluster_id: "c".to_owned(),
            name: "1".to_owned(),
            addr: String::new(),
            times: LeaseTimes { lease: 2500, eviction: 3500 },
            renewal: 200,
            dead_after: 60_000,
        });
        Self { core, role, state }
    }

    /// The first write or reply that an input causes.
    fn handle(&mut self, input: Input<()>) -> Option<Output<()>> {
        let (links, logs) = (BTreeMap::from([(2, VERSION), (3, VERSION)]), DurableLogs::default());
        let log = LogPositions::default();
        let facts = Facts { now: 1, role: &self.role, state: &self.state, links: &links, log, logs: &logs };
        let mut outputs = Vec::new();
        self.core.handle(&facts, input, &mut || 10, &mut outputs);
        outputs.into_iter().find(|output| matches!(output, Output::Write(..) | Output::Reply(..)))
    }

    fn writes(&mut self, input: Input<()>) -> (LogChange, PendingWrite<()>) {
        match self.handle(input) {
            Some(Output::Write(change, pending)) => (change, pending),
            other => panic!("{other:?} is no write"),
        }
    }

    fn refuses(&mut self, input: Input<()>) -> Refusal {
        match self.handle(input) {
            Some(Output::Reply((), reply::Kind::Refusal(refusal))) => refusal,
            other => panic!("{other:?} is no refusal"),
        }
    }
}

fn leave(node: u64, is_final: bool) -> Input<()> {
    let request = EnterRequest { node, incarnation: 10 * node, is_final, ..EnterRequest::default() };
    Input::Request((), request::Kind::Leave(request))
}

fn enter(node: u64, log_end: u64) -> Input<()> {
    let request =
        EnterRequest { node, incarnation: 10 * node + 1, log_end: Some(log_end), ..EnterRequest::default() };
    Input::Request((), request::Kind::Enter(request))
}

#[test]
fn a_final_departure_waits_until_the_vote_has_moved() {
    let mut leader = TestLeader::new();
    leader.handle(Input::Role);
    assert!(leader.refuses(leave(3, true)).is_temporary);
    assert_eq!(leader.writes(Input::Role).0, LogChange::Voters([1].into()));
    leader.role.voters = [1].into();
    let left = Command::Leave { node: 3, incarnation: 30, by_itself: true };
    assert_eq!(leader.writes(leave(3, true)).0, LogChange::State(left));
}

#[test]
fn members_leave_one_at_a_time() {
    let mut leader = TestLeader::new();
    let (_, first) = leader.writes(leave(2, false));
    assert!(leader.refuses(leave(3, false)).is_temporary);
    // A write of an earlier term neither delays nor ends one of this term.
    leader.role.term = 3;
    let (_, second) = leader.writes(leave(3, false));
    leader.refuses(Input::Written(first, Err(WriteError::NotLeader(None))));
    leader.refuses(leave(2, false));
    leader.handle(Input::Written(second, Ok(Outcome::Done)));
    leader.writes(leave(2, false));
}

#[test]
fn a_new_leader_finds_an_older_disk_after_the_entry() {
    let mut leader = TestLeader::new();
    let (_, entry) = leader.writes(enter(2, 5));
    leader.state.durable.insert(2, 9);
    let (change, rejection) = leader.writes(Input::Written(entry, Ok(Outcome::Done)));
    assert_eq!(change, LogChange::State(Command::Leave { node: 2, incarnation: 21, by_itself: false }));
    assert!(leader.refuses(Input::Written(rejection, Ok(Outcome::Done))).is_removed);
}
