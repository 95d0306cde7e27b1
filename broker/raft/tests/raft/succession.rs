//! The replacement of a leader whose process has ended, and of the voters.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex},
    time::Duration,
};

use bytes::Bytes;
use carillon_keys::NodeKeys;
use carillon_proto::peer::RaftRequest;
use carillon_raft::{
    Command, EncodedBatch, LeaseBudget, Member, Network, Peers, RaftNode, RaftTimes, Role, Unanswered,
    WriteError, serve_rpc, store::Disk,
};
use carillon_system::Tasks;
use futures_util::future::BoxFuture;
use tempfile::TempDir;

const TIME_MAX: Duration = Duration::from_secs(10);

/// Four nodes in this process.
#[derive(Default)]
struct Nodes {
    running: Mutex<BTreeMap<u64, RaftNode>>,
    /// Pairs of a node and another one whose port it finds closed.
    closed: Mutex<BTreeSet<(u64, u64)>>,
}

struct PeersOf(u64, Arc<Nodes>);

impl Peers for PeersOf {
    fn call(
        &self,
        node: u64,
        request: RaftRequest,
        timeout: Duration,
    ) -> BoxFuture<'_, Result<Bytes, Unanswered>> {
        Box::pin(async move {
            let unanswered = |reason: &str| Unanswered { node, reason: reason.to_owned() };
            let peer = self.1.running.lock().expect("no panic").get(&node).cloned();
            let peer = peer.ok_or_else(|| unanswered("it does not run"))?;
            let answer = tokio::time::timeout(timeout, serve_rpc(&peer, request)).await;
            answer.map_err(|_| unanswered("timeout"))?.map_err(|reason| unanswered(&reason))
        })
    }

    fn is_reachable(&self, node: u64) -> bool {
        self.1.running.lock().expect("no panic").contains_key(&node)
    }

    fn has_ended(&self, node: u64) -> BoxFuture<'_, bool> {
        let is_closed = self.1.closed.lock().expect("no panic").contains(&(self.0, node));
        Box::pin(async move { is_closed })
    }
}

/// Changes the members as soon as the previous change is committed.
async fn repeat<'a>(change: impl Fn() -> BoxFuture<'a, Result<(), WriteError>>) {
    let changed = async {
        while let Err(error) = change().await {
            assert!(matches!(error, WriteError::InProgress), "{error}");
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(TIME_MAX, changed).await.expect("it leads");
}

/// Elections take seconds, unless a leader is replaced.
async fn start(nodes: &Arc<Nodes>) -> (Vec<RaftNode>, Vec<TempDir>) {
    let budget = LeaseBudget { lease_ms: 60_000, renewal_ms: 3_000 };
    start_with(nodes, RaftTimes::fitting(5_000, Duration::ZERO, Duration::ZERO, budget)).await
}

/// Starts three voters, of which the first one leads, and a fourth node without a vote.
async fn start_with(nodes: &Arc<Nodes>, times: RaftTimes) -> (Vec<RaftNode>, Vec<TempDir>) {
    let (mut all, mut folders) = (Vec::new(), Vec::new());
    for id in 1..=4 {
        let folder = tempfile::tempdir().expect("a folder");
        let disk = Disk::open(folder.path()).expect("the folder opens");
        let network = Network::new(Arc::new(PeersOf(id, Arc::clone(nodes))));
        let node = RaftNode::start(id, &disk, network, times, &NodeKeys::default(), &Tasks::default())
            .await
            .expect("it starts");
        nodes.running.lock().expect("no panic").insert(id, node.clone());
        all.push(node);
        folders.push(folder);
    }
    all[0].initialize("n1").await.expect("the folder is empty");
    tokio::time::timeout(TIME_MAX, all[0].wait_until_leader()).await.expect("it leads");
    for id in 2..=4 {
        repeat(|| all[0].add_learner(id, format!("n{id}"))).await;
    }
    repeat(|| all[0].set_voters(BTreeSet::from([1, 2, 3]), true)).await;
    let member = Member { name: "n1".into(), addr: "n1:1".into() };
    let founded = all[0].write(Command::Found { cluster_id: "c".into(), member }).await.expect("it leads");
    drop(founded);
    for follower in &all[1..] {
        let end = all[0].role().last_log_index;
        assert!(follower.has_applied(end, TIME_MAX).await, "node {} lags", follower.id());
    }
    (all, folders)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_majority_replaces_an_ended_leader_at_once() {
    let nodes = Arc::<Nodes>::default();
    let (all, _folders) = start(&nodes).await;
    let term = all[1].role().term;
    nodes.running.lock().expect("no panic").remove(&1);
    all[0].stop().await;
    nodes.closed.lock().expect("no panic").extend([(2, 1), (3, 1)]);
    // Both notice it.
    tokio::join!(all[1].replace_ended_leader(), all[2].replace_ended_leader());
    // The usual election would begin after ten seconds.
    tokio::time::timeout(Duration::from_secs(4), all[2].wait_until_leader()).await.expect("it leads");
    assert_eq!(all[2].role().term, term + 1);
    for node in &all[1..] {
        node.stop().await;
    }
}

/// For instance because a firewall between them rejects datagrams.
#[tokio::test(flavor = "multi_thread")]
async fn a_single_node_replaces_no_leader() {
    let nodes = Arc::<Nodes>::default();
    let (all, _folders) = start(&nodes).await;
    let term = all[1].role().term;
    nodes.closed.lock().expect("no panic").insert((2, 1));
    for _ in 0..3 {
        all[1].replace_ended_leader().await;
        all[2].replace_ended_leader().await;
    }
    all[0]
        .write(Command::Enter { node: 1, incarnation: 1, addr: "n1:1".into(), durable: 0, version: 0 })
        .await
        .expect("it leads");
    assert_eq!((all[0].role().is_leader, all[1].role().term), (true, term));
    for node in &all {
        node.stop().await;
    }
}

/// Its log was as long as those of the voters, and its id is the highest.
#[tokio::test(flavor = "multi_thread")]
async fn a_node_without_a_vote_succeeds_no_leader() {
    let nodes = Arc::<Nodes>::default();
    let (all, _folders) = start(&nodes).await;
    nodes.running.lock().expect("no panic").remove(&1);
    all[0].stop().await;
    nodes.closed.lock().expect("no panic").extend([(2, 1), (3, 1), (4, 1)]);
    all[3].replace_ended_leader().await;
    let elected = async {
        while !all.iter().skip(1).any(|node| node.role().is_leader) {
            all[1].replace_ended_leader().await;
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(4), elected).await.expect("a voter succeeds it");
    assert!(all[2].role().is_leader, "the leader is {:?}", all[2].role().leader);
    for node in &all[1..] {
        node.stop().await;
    }
}

/// On a starved machine, copying a long batch takes this long. It was refused, and so was each repetition.
#[tokio::test]
async fn a_leader_that_has_stalled_writes_its_batch() {
    let budget = LeaseBudget { lease_ms: 10_000, renewal_ms: 600 };
    let times = RaftTimes::fitting(2_000, Duration::ZERO, Duration::ZERO, budget);
    let (all, _folders) = start_with(&Arc::default(), times).await;
    std::thread::sleep(Duration::from_millis(times.election_max_ms));
    all[0].write(Command::Keys(EncodedBatch::default())).await.expect("it still leads");
    for node in &all {
        node.stop().await;
    }
}

/// openraft would write a single entry.
#[tokio::test(flavor = "multi_thread")]
async fn one_more_voter_takes_a_joint_configuration() {
    let (all, _folders) = start(&Arc::default()).await;
    let before = all[0].role().last_log_index;
    all[0].set_voters(BTreeSet::from([1, 2, 3, 4]), true).await.expect("it leads");
    let mut role = all[0].watch_role();
    let is_final = |role: &Role| role.voters.contains(4) && !role.voters.is_joint();
    assert_eq!(role.wait_for(is_final).await.expect("it runs").voters_index, before + 2);
    for node in &all {
        node.stop().await;
    }
}
