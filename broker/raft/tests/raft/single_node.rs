//! Raft on a node without others: keys in its log, and its end.

use std::{
    path::Path,
    sync::{Arc, mpsc},
    time::Duration,
};

use bytes::Bytes;
use carillon_keys::{Batch, NodeKeys, Proposal};
use carillon_proto::{
    peer::RaftRequest,
    resp::{Protocol, RequestDecoder},
};
use carillon_raft::{
    Command, EncodedBatch, LeaseBudget, Member, Network, Outcome, Peers, RaftMember, RaftNode, RaftTimes,
    Unanswered, store::Disk,
};
use carillon_system::Tasks;
use futures_util::{
    StreamExt as _,
    future::{BoxFuture, try_join_all},
};
use openraft::{
    RaftNetworkFactory as _, Vote,
    async_runtime::watch::WatchReceiver as _,
    network::{RPCOption, RaftNetworkV2 as _},
    raft::AppendEntriesRequest,
};
use prost::Message as _;
use tokio::sync::oneshot;

const TIME_MAX: Duration = Duration::from_secs(10);

struct NoPeers;

impl Peers for NoPeers {
    fn call(&self, node: u64, _: RaftRequest, timeout: Duration) -> BoxFuture<'_, Result<Bytes, Unanswered>> {
        Box::pin(async move { Err(Unanswered { node, reason: format!("no answer within {timeout:?}") }) })
    }

    fn is_reachable(&self, _: u64) -> bool {
        false
    }

    fn has_ended(&self, _: u64) -> BoxFuture<'_, bool> {
        Box::pin(async { false })
    }
}

/// Starts the only node of a cluster, as this incarnation.
async fn start(folder: &Path, incarnation: u64) -> (RaftNode, NodeKeys) {
    start_with(folder, incarnation, &Tasks::default()).await
}

async fn start_with(folder: &Path, incarnation: u64, tasks: &Tasks) -> (RaftNode, NodeKeys) {
    // openraft's tasks close the folder a little later than they stop.
    let start = std::time::Instant::now();
    let disk = loop {
        match Disk::open(folder) {
            Ok(disk) => break disk,
            Err(error) => assert!(start.elapsed() < TIME_MAX, "{error}"),
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    };
    let budget = LeaseBudget { lease_ms: 2500, renewal_ms: 147 };
    let times = RaftTimes::fitting(150, Duration::ZERO, Duration::ZERO, budget);
    let (keys, network) = (NodeKeys::default(), Network::new(Arc::new(NoPeers)));
    let node = RaftNode::start(1, &disk, network, times, &keys, tasks).await.expect("it starts");
    if !node.is_initialized().await {
        node.initialize("n1").await.expect("the folder is empty");
    }
    tokio::time::timeout(TIME_MAX, node.wait_until_leader()).await.expect("it leads");
    let member = Member { name: "n1".into(), addr: "n1:1".into() };
    let _ = node.write(Command::Found { cluster_id: "c".into(), member }).await;
    node.write(Command::Enter { node: 1, incarnation, addr: "n1:1".into(), durable: 0, version: 0 })
        .await
        .expect("it enters");
    keys.begin(1, incarnation);
    keys.serve(0);
    (node, keys)
}

/// Sends a request through the log.
async fn ask((node, keys): &(RaftNode, NodeKeys), request: &str) -> String {
    let line = format!("{request}\r\n");
    let mut decoder = RequestDecoder::new(1 << 20);
    let (request, _) = decoder.decode(line.as_bytes()).expect("it is valid").expect("it is complete");
    let (answer, answered) = oneshot::channel();
    let answer = Box::new(move |reply| answer.send(reply).expect("the test waits"));
    keys.propose(0, Protocol::Resp2, answer, |me, number| Proposal::new(me, number, request));
    let proposals = keys.unapplied(1 << 20);
    // Twice, like a node that does not know whether an earlier leader has written it.
    for _ in 0..2 {
        let batch = EncodedBatch(Batch::new(1_000, proposals.clone()).encode_to_vec().into());
        let Ok(Outcome::At(index)) = node.write(Command::Keys(batch)).await else {
            panic!("it is not written")
        };
        assert!(node.has_applied(index, TIME_MAX).await);
    }
    let reply = answered.await.expect("it is applied");
    reply.expect("this run has proposed it").reply.escape_ascii().to_string()
}

/// A follower reported no progress until the end of its backlog, and was evicted for a lag that it did not have.
#[tokio::test]
async fn progress_within_a_backlog_is_reported() {
    let folder = tempfile::tempdir().expect("a folder");
    let (node, keys) = start(folder.path(), 10).await;
    let mut decoder = RequestDecoder::new(1 << 20);
    let (request, _) = decoder.decode(b"incr n\r\n").expect("it is valid").expect("it is complete");
    let (report, reports) = mpsc::channel();
    for _ in 0..20 {
        // Runs while the entry is being applied.
        let (node, report) = (node.clone(), report.clone());
        let answer = Box::new(move |_| report.send(node.applied()).expect("the test waits"));
        keys.propose(0, Protocol::Resp2, answer, |me, number| Proposal::new(me, number, request));
    }
    let before = node.applied();
    let batches = keys.unapplied(1 << 20).into_iter().map(|proposal| Batch::new(1_000, vec![proposal]));
    let writes = batches.map(|batch| node.write(Command::Keys(EncodedBatch(batch.encode_to_vec().into()))));
    try_join_all(writes).await.expect("they are written");
    assert_eq!(reports.try_iter().collect::<Vec<_>>(), (before..before + 20).collect::<Vec<_>>());
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_survive_a_restart_with_and_without_a_snapshot() {
    let folder = tempfile::tempdir().expect("a folder");
    let node = start(folder.path(), 10).await;
    let mut grown = node.1.grown();
    grown.mark_unchanged();
    assert_eq!(ask(&node, "xadd s * f v").await, "$6\\r\\n1000-0\\r\\n");
    assert!(grown.has_changed().expect("the node runs"));
    node.0.stop().await;
    drop(node);

    let node = start(folder.path(), 11).await;
    assert_eq!(ask(&node, "xadd s * f v").await, "$6\\r\\n1000-1\\r\\n");
    node.0.raft().trigger().snapshot().await.expect("it runs");
    assert_eq!(ask(&node, "xlen s").await, ":2\\r\\n");
    let mut metrics = node.0.raft().metrics();
    let has_snapshot = async {
        while metrics.borrow_watched().snapshot.is_none() {
            metrics.changed().await.expect("it runs");
        }
    };
    tokio::time::timeout(TIME_MAX, has_snapshot).await.expect("it writes a snapshot");
    node.0.stop().await;
    drop(node);

    let node = start(folder.path(), 12).await;
    assert_eq!(ask(&node, "xlen s").await, ":2\\r\\n");
    node.0.stop().await;
}

/// Leases expired while a node ran the script of a client.
#[tokio::test]
async fn a_script_does_not_delay_other_tasks() {
    let folder = tempfile::tempdir().expect("a folder");
    let node = start(folder.path(), 10).await;
    // Another client's reply makes the entry with the script take long.
    let ((runs, is_running), (end, ended)) = (oneshot::channel(), mpsc::channel());
    let slow = Box::new(move |_| {
        runs.send(()).expect("the test waits");
        ended.recv_timeout(TIME_MAX).expect("the other tasks do not wait for the script");
    });
    node.1.propose(0, Protocol::Resp2, slow, |proposer, number| Proposal {
        proposer,
        number,
        ..Proposal::default()
    });
    let others = async {
        is_running.await.expect("it runs");
        end.send(()).expect("it still runs");
    };
    let (reply, ()) = tokio::join!(ask(&node, "eval 'return 1' 0"), others);
    assert_eq!(reply, ":1\\r\\n");
    node.0.stop().await;
}

/// The node continued without Raft, and still said that it was ready. Commands about keys got no reply.
#[tokio::test]
async fn a_panic_inside_raft_ends_the_node() {
    let (folder, tasks) = (tempfile::tempdir().expect("a folder"), Tasks::default());
    let (node, _keys) = start_with(folder.path(), 10, &tasks).await;
    let _role = node.watch_role();
    let panics = node.raft().with_raft_state(|_| panic!("this test causes it"));
    assert!(panics.await.is_err());
    let failed = tokio::time::timeout(TIME_MAX, tasks.failed()).await.expect("it is noticed");
    assert!(failed.starts_with("Raft"), "{failed}");
}

/// That happens when a leader is replaced. openraft's stream panics if it is read after its end, which once stopped the node.
#[tokio::test]
async fn a_stream_may_end_before_its_first_request() {
    let mut client = Network::new(Arc::new(NoPeers)).new_client(2, &RaftMember::default()).await;
    let requests = futures_util::stream::unfold((), |()| async { None }).boxed();
    let answers = client.stream_append(requests, RPCOption::new(TIME_MAX)).await;
    assert_eq!(answers.expect("nothing was sent").count().await, 0);
}

/// The next heartbeat waits for it. With the timeout of entries, the follower would start an election meanwhile.
#[tokio::test]
async fn an_unanswered_heartbeat_ends_after_its_interval() {
    let mut client = Network::new(Arc::new(NoPeers)).new_heartbeat_client(2, &RaftMember::default()).await;
    let vote = Vote::new_committed(1, 1);
    let heartbeat =
        AppendEntriesRequest { vote, prev_log_id: None, entries: Vec::new(), leader_commit: None };
    let answer = client.append_entries(heartbeat, RPCOption::new(Duration::from_millis(240))).await;
    let error = answer.expect_err("there is no peer").to_string();
    assert!(error.contains("within 240ms"), "{error}");
}

/// A stopping leader took its leadership back after one timeout, before another node was elected.
#[tokio::test(flavor = "multi_thread")]
async fn after_a_failed_transfer_the_leader_campaigns_last() {
    let folder = tempfile::tempdir().expect("a folder");
    let (node, _keys) = start(folder.path(), 10).await;
    let (term, mut role) = (node.role().term, node.watch_role());
    let start = std::time::Instant::now();
    let elected = async {
        role.wait_for(|role| role.is_leader && role.term > term).await.expect("it runs");
        start.elapsed()
    };
    let (transfer, elected) =
        tokio::join!(node.transfer_leadership(2), tokio::time::timeout(TIME_MAX, elected));
    transfer.expect("it leads");
    let waited = elected.expect("it leads again, because no other node can");
    assert!(waited >= node.times().two_elections(), "it campaigned after {waited:?}");
    node.stop().await;
}
