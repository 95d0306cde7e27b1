//! Decisions that span a write. The simulation tests the core as a whole.

use std::collections::BTreeMap;

use carillon_keys::{Batch, NodeKeys, Proposal, Proposer, Rules};
use carillon_mesh::Holdings;
use carillon_proto::peer::{
    KeysReply, KeysRequest, LeaseRequest, Nodes, Refusal, VERSION, ViewChangeRequest,
};
use carillon_raft::{ClusterState, DurableLogs, Member, Role};
use prost::Message as _;

use super::{authority::FIRST_CHANGE_AFTER, *};

fn settings() -> CoreSettings {
    CoreSettings {
        node: 1,
        cluster_id: "c".to_owned(),
        name: "1".to_owned(),
        addr: String::new(),
        times: LeaseTimes { lease: 2500, eviction: 3500 },
        renewal: 200,
        dead_after: 60_000,
        batch_bytes_max: 1000,
    }
}

/// Node 1, which leads three voters. The incarnation of each node is ten times its id.
struct TestLeader {
    core: Core,
    role: Role,
    state: ClusterState,
    links: BTreeMap<u64, u32>,
    keys: NodeKeys,
    now: u64,
}

impl TestLeader {
    fn new() -> Self {
        let member = |node: u64| (node, Member { name: node.to_string(), addr: String::new() });
        let view = View { epoch: 3, members: [(1, 10), (2, 20), (3, 30)].into() };
        let state = ClusterState { members: [1, 2, 3].map(member).into(), view, ..ClusterState::default() };
        let (voters, replicated_to) = ([1, 2, 3].into(), [1, 2, 3].into());
        let role =
            Role { term: 1, leader: Some(1), is_leader: true, voters, replicated_to, ..Role::default() };
        let core = Core::new(settings());
        Self {
            core,
            role,
            state,
            links: [(2, VERSION), (3, VERSION)].into(),
            keys: NodeKeys::default(),
            now: 1,
        }
    }

    /// One that has led for long enough to change keys.
    fn established() -> Self {
        let mut leader = Self::new();
        leader.handle(Input::Wake);
        leader.now += FIRST_CHANGE_AFTER;
        leader
    }

    fn add_reader(&self) {
        self.keys.queue_readers(vec![tokio::sync::oneshot::channel().0]);
    }

    /// Calls `run` with the core and its present facts.
    fn with_facts<T>(&mut self, run: impl FnOnce(&mut Core, Facts<'_>) -> T) -> T {
        let Self { core, role, state, links, keys, now } = self;
        let (log, logs) = (LogPositions::default(), &DurableLogs::default());
        let facts = Facts {
            now: *now,
            unix_ms: 99,
            renewal_slack: 0,
            role,
            state,
            keys,
            has_resuming_clients: false,
            links,
            slow_links: &[],
            holdings: &Holdings::default(),
            write_time: 0,
            lateness: 0,
            log,
            logs,
        };
        run(core, facts)
    }

    fn outputs(&mut self, input: Input<()>) -> Vec<Output<()>> {
        let mut outputs = Vec::new();
        self.with_facts(|core, facts| core.handle(&facts, input, &mut || 10, &mut outputs));
        outputs
    }

    /// The first write or reply that an input causes.
    fn handle(&mut self, input: Input<()>) -> Option<Output<()>> {
        self.outputs(input).into_iter().find(|output| matches!(output, Output::Write(..) | Output::Reply(..)))
    }

    /// The question about keys that an input causes, and its receiver.
    fn forwards(&mut self, input: Input<()>) -> Option<(u64, PendingQuestion)> {
        self.outputs(input).into_iter().find_map(|output| match output {
            Output::Ask { to, request: request::Kind::Keys(_), pending, .. } => Some((to, pending)),
            _ => None,
        })
    }

    /// The number of clients that may read after the log is applied up to an index.
    fn readers_at(&mut self, index: u64) -> usize {
        let outputs = self.outputs(Input::Applied { index, own_delay: 0 });
        outputs
            .iter()
            .map(|output| if let Output::Read(readers, _) = output { readers.len() } else { 0 })
            .sum()
    }

    fn writes(&mut self, input: Input<()>) -> (LogChange, PendingWrite<()>) {
        match self.handle(input) {
            Some(Output::Write(change, pending)) => (change, pending),
            other => panic!("{other:?} is no write"),
        }
    }

    /// What it writes after a temporary refusal.
    fn refuses_and_writes(&mut self, input: Input<()>) -> LogChange {
        match &self.outputs(input)[..] {
            [
                Output::Reply((), reply::Kind::Refusal(Refusal { is_temporary: true, .. })),
                Output::Write(change, _),
            ] => change.clone(),
            other => panic!("{other:?} are no refusal and write"),
        }
    }

    /// Each member asks for its lease.
    fn report_oldest_voters(&mut self, index: u64) {
        for (node, incarnation) in self.state.view.members.clone() {
            let request = LeaseRequest {
                node,
                incarnation,
                term: 1,
                oldest_voters: Some(index),
                ..LeaseRequest::default()
            };
            self.handle(Input::Request((), request::Kind::Lease(request)));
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
    let request =
        ViewChangeRequest { node, incarnation: 10 * node, is_final, ..ViewChangeRequest::default() };
    Input::Request((), request::Kind::Leave(request))
}

fn enter(node: u64, log_end: u64) -> Input<()> {
    let request = ViewChangeRequest {
        node,
        incarnation: 10 * node + 1,
        log_end,
        linked: Nodes { nodes: vec![1, 2, 3] },
        ..ViewChangeRequest::default()
    };
    Input::Request((), request::Kind::Enter(request))
}

#[test]
fn a_final_departure_waits_until_the_vote_has_moved() {
    let mut leader = TestLeader::new();
    leader.report_oldest_voters(0);
    assert_eq!(leader.refuses_and_writes(leave(3, true)), LogChange::Voters([1].into()));
    leader.role.voters = [1].into();
    let left = Command::Leave { node: 3, incarnation: 30, by_itself: true };
    assert_eq!(leader.writes(leave(3, true)).0, LogChange::State(left));
}

/// Without the log it could not report the next voters, and delayed all other departures until its lease had ended.
#[test]
fn a_retiring_member_gets_the_log_until_it_has_left() {
    let mut leader = TestLeader::new();
    leader.role.voters = [1].into();
    leader.report_oldest_voters(0);
    let writes =
        leader.outputs(leave(3, true)).into_iter().filter(|output| matches!(output, Output::Write(..)));
    assert_eq!(writes.count(), 1, "only its departure");
    leader.state.view.members.remove(&3);
    assert_eq!(leader.writes(Input::Role).0, LogChange::RemoveLearner(3));
}

#[test]
fn a_stopping_voter_stays_until_nobody_needs_its_vote_or_its_messages() {
    let mut leader = TestLeader::new();
    leader.state.members.insert(4, Member { name: "4".to_owned(), addr: String::new() });
    leader.state.view.members.insert(4, 40);
    leader.role.replicated_to.insert(4);
    (leader.role.reachable, leader.role.matched) = ([4].into(), [(4, 0)].into());
    leader.report_oldest_voters(0);
    assert_eq!(leader.refuses_and_writes(leave(3, false)), LogChange::Voters([1, 2, 4].into()));
    (leader.role.voters, leader.role.voters_index) = ([1, 2, 4].into(), 7);
    assert!(leader.refuses(leave(3, false)).text.contains("former voters"));
    leader.report_oldest_voters(7);
    let left = Command::Leave { node: 3, incarnation: 30, by_itself: true };
    assert_eq!(leader.writes(leave(3, false)).0, LogChange::State(left));
}

/// The leader's log may contain a departure that it does not know yet.
#[test]
fn a_new_leader_lets_nobody_leave_before_it_has_applied_its_log() {
    let mut leader = TestLeader::new();
    leader.role.last_log_index = 5;
    leader.report_oldest_voters(0);
    assert!(leader.refuses(leave(3, false)).is_temporary);
    leader.role.last_applied = 5;
    leader.writes(leave(3, false));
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

fn proposals(incarnation: u64) -> Vec<Proposal> {
    let proposer = Proposer { node: 1, incarnation };
    vec![Proposal { proposer, number: 1, requests: "set k v\r\n".into(), ..Proposal::default() }]
}

fn change(proposals: Vec<Proposal>) -> Input<()> {
    let batch = Batch { proposals, ..Batch::default() }.encode_to_vec().into();
    Input::Request((), request::Kind::Keys(KeysRequest { batch }))
}

#[test]
fn an_entry_has_the_newest_rules_also_while_a_member_is_absent() {
    for applied in [None, Some(Rules::First), Some(Rules::Second)] {
        let batch = |rules: Rules| Batch {
            now_ms: 99,
            proposals: proposals(10),
            rules: rules.into(),
            ..Batch::default()
        };
        let mut leader = TestLeader::established();
        leader.links.remove(&3);
        applied.into_iter().for_each(|applied| leader.keys.apply(&batch(applied), |_| true));
        let (LogChange::State(Command::Keys(entry)), _) = leader.writes(change(proposals(10))) else {
            panic!("it writes no keys")
        };
        assert_eq!(Batch::decode(entry.0), Ok(batch(Rules::NEWEST)));
    }
}

/// Such a member would apply the entry by its own rules, and have other keys from then on.
#[test]
fn an_entry_has_older_rules_while_any_member_is_older() {
    for (linked, last_served, rules) in [
        (Some(VERSION - 1), VERSION, Rules::Fourth),
        (None, VERSION - 1, Rules::Fourth),
        (Some(VERSION), VERSION - 1, Rules::Fifth),
        (None, VERSION, Rules::Fifth),
    ] {
        let mut leader = TestLeader::established();
        leader.links.remove(&3);
        leader.links.extend(linked.map(|version| (3, version)));
        leader.state.versions.insert(3, last_served);
        let (LogChange::State(Command::Keys(entry)), _) = leader.writes(change(proposals(10))) else {
            panic!("it writes no keys")
        };
        assert_eq!(Batch::decode(entry.0).map(|batch| batch.rules()), Ok(rules), "{linked:?}, {last_served}");
    }
}

#[test]
fn requests_of_an_earlier_incarnation_are_rejected() {
    assert_eq!(TestLeader::established().refuses(change(proposals(9))).text, "the sender is not in the view");
}

#[test]
fn a_new_leader_changes_no_key_while_the_old_one_may_read() {
    assert!(TestLeader::new().refuses(change(proposals(10))).text.contains("may still answer reads"));
}

#[test]
fn a_round_covers_later_reads_unless_a_change_is_open() {
    let mut leader = TestLeader::established();
    let index = |leader: &mut TestLeader| {
        leader.with_facts(|core, facts| core.read_authority(&facts)).map(|known| known.index)
    };
    let (_, round) = leader.writes(change(Vec::new()));
    leader.handle(Input::Written(round, Ok(Outcome::At(0))));
    assert!(matches!(leader.handle(change(Vec::new())), Some(Output::Reply((), reply::Kind::Keys(_)))));
    for (result, expected) in [(Ok(Outcome::At(7)), Some(7)), (Err(WriteError::NotLeader(None)), None)] {
        let (_, open) = leader.writes(change(proposals(10)));
        assert_eq!(index(&mut leader), None);
        leader.handle(Input::Written(open, result));
        assert_eq!(index(&mut leader), expected);
    }
    leader.now += 1;
    let (_, round) = leader.writes(change(Vec::new()));
    leader.now += FIRST_CHANGE_AFTER;
    leader.handle(Input::Written(round, Ok(Outcome::At(0))));
    assert_eq!(index(&mut leader), None, "the process was paused during the round");
}

fn written(pending: PendingQuestion, index: u64) -> Input<()> {
    Input::Reply(pending, Ok(reply::Kind::Keys(KeysReply { index, ..KeysReply::default() })))
}

#[test]
fn a_reader_waits_for_the_answer_to_a_question_that_follows_its_request() {
    let mut node = TestLeader::new();
    node.add_reader();
    let (_, question) = node.forwards(Input::Wake).expect("it asks");
    node.add_reader();
    assert!(node.forwards(written(question, 7)).is_none(), "one question at a time");
    assert_eq!([6, 7].map(|index| node.readers_at(index)), [0, 1]);
    assert!(!node.core.wants_keys(), "it has asked for the second reader");
}

#[test]
fn a_new_leader_is_asked_at_once_and_the_answer_of_the_old_one_is_ignored() {
    let mut node = TestLeader::new();
    node.add_reader();
    let (_, old) = node.forwards(Input::Wake).expect("it asks");
    (node.role.leader, node.role.is_leader) = (Some(2), false);
    let (leader, new) = node.forwards(Input::Role).expect("it asks");
    node.handle(written(old, 7));
    assert_eq!((leader, node.readers_at(7)), (2, 0));
    node.handle(written(new, 9));
    assert_eq!(node.readers_at(9), 1);
}

#[test]
fn a_member_needs_no_log_without_keys() {
    let mut node = TestLeader::new();
    node.role = Role { committed: 9, last_log_index: 9, matched: [(2, 9)].into(), ..node.role };
    let mut reports = reports::Reports::new(1, settings().times, 0);
    reports.advance(&node.role, &node.state.view, 0);
    reports
        .note_request(LeaseRequest { node: 3, incarnation: 30, epoch: 3, ..LeaseRequest::default() }, 4000);
    let accused = |node: &mut TestLeader| {
        let evidence = node.with_facts(|_, facts| reports.evidence(&Facts { now: 4000, ..facts }));
        evidence.complaints.first().map(|complaint| complaint.about)
    };
    assert_eq!(accused(&mut node), None);
    node.keys.apply(&Batch::new(1, proposals(10)), |_| true);
    assert_eq!(accused(&mut node), Some(3));
}

#[test]
fn a_lease_and_a_round_wait_for_another_input_only_while_all_leases_are_fresh() {
    const MS: Nanos = 1_000_000;
    let times = LeaseTimes { lease: 2500 * MS, eviction: 3500 * MS };
    let core = Core::new(CoreSettings { times, renewal: 150 * MS, ..settings() });
    let mut leader = TestLeader { core, ..TestLeader::new() };
    let view = leader.state.view.clone();
    let is_lease =
        |output: &Output<()>| matches!(output, Output::Ask { request: request::Kind::Lease(_), .. });
    // Returns whether it asks for its lease, and its next wake-up.
    let mut at = |ms: u64, input: Input<()>| {
        leader.with_facts(|core, facts| {
            let facts = Facts { now: ms * MS, renewal_slack: 120 * MS, ..facts };
            let mut outputs = Vec::new();
            core.handle(&facts, input, &mut || 10, &mut outputs);
            (outputs.iter().any(is_lease), core.next_wake(&facts).map(|wake| wake / MS))
        })
    };
    at(5000, Input::Role);
    assert_eq!(at(5000, Input::View(view)), (true, Some(5100)), "nobody has a lease");
    for node in [2, 3, 1] {
        let request = LeaseRequest {
            node,
            incarnation: 10 * node,
            term: 1,
            echo_ns: 5000 * MS,
            ..LeaseRequest::default()
        };
        at(5001, Input::Request((), request::Kind::Lease(request)));
    }
    assert_eq!(at(5100, Input::Wake), (false, Some(5270)));
    assert_eq!(at(5240, Input::Wake), (true, Some(5510)), "a heartbeat");
    assert_eq!(at(6300, Input::Wake), (true, Some(6400)), "the members have become silent");
}
