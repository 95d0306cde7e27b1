//! Two followers cannot reach each other for a long time, but the leader reaches both.

use std::time::{Duration, Instant};

use carillon_cluster_tests::{
    Cluster, ClusterSettings, Node, NodeChoice, Path, PublisherPlan, Wire, numsub,
    scenario::{Scenario, clients_of},
};

use crate::ms;

/// Tolerance on the protocol's timeouts, for a busy machine.
const MARGIN: Duration = Duration::from_secs(2);

/// How long the numbers of subscribers may differ after a node has left or entered the view.
const COUNTS_DIFFER_MAX: Duration = Duration::from_millis(1500);

/// How often all nodes together may lose their lease during [`LONG_CUT`]: once at the start, and for some
/// attempts with growing pauses.
const FENCES_MAX: f64 = 5.0;

/// Many times longer than evicting a node and accepting it again takes.
const LONG_CUT: Duration = Duration::from_secs(40);

/// How long a node may take to serve after all links are restored, whatever its current pause is.
const BACK_TIME_MAX: Duration = Duration::from_secs(15);

/// Beginning of the reason of a node that is not in the view because a member cannot reach it; the member's
/// name follows.
const WHY: &str = "no link to";

/// Cuts the link between the two followers.
fn cut_followers(cluster: &Cluster) -> [usize; 2] {
    let leader = cluster.wait_for_leader(&[0, 1, 2]);
    let followers: Vec<usize> = (0..3).filter(|node| *node != leader).collect();
    cluster.network.set_both(followers[0], followers[1], Path::CUT);
    [followers[0], followers[1]]
}

/// Whether one of the followers reports that it is not in the view because of the other one.
fn says_why(cluster: &Cluster, [one, other]: [usize; 2]) -> bool {
    [(one, other), (other, one)].iter().any(|(out, unreached)| {
        let reason = cluster.status(*out).and_then(|status| status.reason).unwrap_or_default();
        reason.contains(WHY) && reason.contains(&cluster.nodes[*unreached].name)
    })
}

/// All nodes have publishers and subscribers. Every subscriber whose connection stays open receives every
/// answered message.
fn judge_a_cut_of(settings: ClusterSettings, time: Duration) {
    judge_a_cut(Scenario::start(settings), time, |scenario| {
        cut_followers(&scenario.cluster);
    });
}

fn judge_a_cut(mut scenario: Scenario, time: Duration, cut: impl Fn(&Scenario)) {
    scenario.wait_for_answers(300);
    cut(&scenario);
    scenario.work_for(time);
    scenario.recover();
    scenario.finish();
}

/// Messages of a node that has left are kept for only six eviction times.
fn soon_forgotten() -> ClusterSettings {
    ClusterSettings { recent: ms(1000), ..ClusterSettings::of(3) }
}

/// A follower that cannot get all messages of the other one must not consider them complete.
#[test]
fn a_long_cut_between_followers_loses_nothing() {
    let settings = soon_forgotten();
    let time = settings.eviction * 12;
    judge_a_cut_of(settings, time);
}

/// All publishers are on one of the two, so only this node misses acknowledgements.
#[test]
fn a_cut_between_followers_with_publishers_on_one_loses_nothing() {
    let cluster = Cluster::form(soon_forgotten());
    let leader = cluster.wait_for_leader(&[0, 1, 2]);
    let (_, subscribers) = clients_of(&[0, 1, 2]);
    let publishers = vec![PublisherPlan::steady(NodeChoice::Only((leader + 1) % 3)); 2];
    let time = cluster.settings.eviction * 12;
    judge_a_cut(Scenario::with(cluster, publishers, subscribers), time, |scenario| {
        let [one, other] = [(leader + 1) % 3, (leader + 2) % 3];
        scenario.cluster.network.set_both(one, other, Path::CUT);
    });
}

/// For a long time nothing arrives in one direction between two followers, but everything in the other.
#[test]
fn a_long_one_way_cut_between_followers_loses_nothing() {
    let settings = soon_forgotten();
    let time = settings.eviction * 12;
    judge_a_cut(Scenario::start(settings), time, |scenario| {
        let leader = scenario.cluster.wait_for_leader(&[0, 1, 2]);
        scenario.cluster.network.set((leader + 1) % 3, (leader + 2) % 3, Path::CUT);
    });
}

#[test]
fn a_cut_between_followers_for_45_s_with_default_times_loses_nothing() {
    judge_a_cut_of(ClusterSettings::with_default_times(3), ms(45_000));
}

/// The node that has to leave the view is running, and the leader reaches it: it keeps its id, however long
/// the partition lasts.
#[test]
fn a_node_that_cannot_enter_for_long_is_not_removed() {
    let settings = ClusterSettings { dead_after: Duration::from_secs(2), ..ClusterSettings::of(3) };
    let mut scenario = Scenario::start(settings);
    let ids = |scenario: &Scenario| {
        [0, 1, 2].map(|node| scenario.cluster.status(node).and_then(|status| status.node))
    };
    let before = ids(&scenario);
    cut_followers(&scenario.cluster);
    scenario.work_for(ms(10_000));
    scenario.recover();
    assert_eq!(ids(&scenario), before, "nobody is another node now");
    scenario.finish();
}

/// Nobody publishes, so no message waits for an acknowledgement: the partition is still noticed.
#[test]
fn a_cut_between_followers_is_noticed_without_traffic() {
    let cluster = Cluster::form(ClusterSettings::of(3));
    let mut subscribers: Vec<Wire> = cluster.nodes.iter().map(|node| Wire::connect(node.client)).collect();
    subscribers.iter_mut().for_each(|subscriber| drop(subscriber.ask(&["subscribe", "news"])));
    let followers = cut_followers(&cluster);
    let cut = Instant::now();
    let is_serving = |node: usize| cluster.nodes[node].readiness().is_ok();
    let bound = cluster.settings.eviction + cluster.settings.lease + MARGIN;
    while followers.iter().all(|node| is_serving(*node)) {
        assert!(
            cut.elapsed() < bound,
            "nodes {followers:?} have not reached each other for {:?}, and both still serve",
            cut.elapsed()
        );
        std::thread::sleep(ms(20));
    }
    let mut differ_since: Option<Instant> = None;
    let mut has_said_why = false;
    let until = Instant::now() + cluster.settings.eviction * 5;
    while Instant::now() < until {
        let serving: Vec<usize> = (0..3).filter(|node| is_serving(*node)).collect();
        let is_one_out = followers.iter().any(|node| !serving.contains(node));
        assert!(is_one_out, "nodes {followers:?} do not reach each other, and both serve again");
        let counts: Vec<Option<i64>> =
            serving.iter().map(|node| numsub(cluster.nodes[*node].client, "news")).collect();
        // Subscribers of the nodes that serve: a node without a lease has closed its own.
        if counts.iter().all(|count| *count == Some(serving.len() as i64)) {
            differ_since = None;
        } else {
            let since = *differ_since.get_or_insert_with(Instant::now);
            let differ = since.elapsed();
            assert!(differ <= COUNTS_DIFFER_MAX, "nodes {serving:?} tell {counts:?} for {differ:?}");
        }
        has_said_why |= says_why(&cluster, followers);
        std::thread::sleep(ms(20));
    }
    assert!(has_said_why, "no /status says '{WHY}' and whom: why the node is out of the view");
    cluster.network.heal();
    cluster.wait_until_serving(&[0, 1, 2]);
}

/// A node that one member could not reach was once accepted and evicted again every few seconds.
#[test]
fn a_node_that_one_member_cannot_reach_does_not_flap() {
    let mut scenario = Scenario::start(ClusterSettings::of(3));
    let fences = |scenario: &Scenario| -> f64 {
        let of_node = |node: &carillon_cluster_tests::Node| node.metric("carillon_fences_total");
        scenario.cluster.nodes.iter().map(|node| of_node(node).expect("the admin port answers")).sum()
    };
    scenario.wait_for_answers(300);
    let before = fences(&scenario);
    let followers = cut_followers(&scenario.cluster);
    let (cut, mut has_said_why) = (Instant::now(), false);
    while cut.elapsed() < LONG_CUT {
        has_said_why |= says_why(&scenario.cluster, followers);
        scenario.work_for(ms(100));
    }
    let fenced = fences(&scenario) - before;
    let healed = Instant::now();
    scenario.recover();
    let back = healed.elapsed();
    eprintln!("{fenced} fences in {LONG_CUT:?}; all serve {back:?} after the cut is healed");
    scenario.finish();
    assert!(fenced >= 1.0, "one of nodes {followers:?} has to leave the view");
    assert!(fenced <= FENCES_MAX, "{fenced} fences in {LONG_CUT:?}");
    assert!(has_said_why, "no /status says '{WHY}' and whom");
    assert!(back <= BACK_TIME_MAX, "{back:?} until all served again");
}

/// A node without a link to one member tries all addresses of `--peers`. Behind a NAT, that replaced its healthy links. They then counted as
/// poor, and a leader at a cut link could not remove the other end.
#[test]
fn a_missing_link_replaces_no_other_one() {
    let mut cluster =
        Cluster::prepare(ClusterSettings { link_idle: ms(2000), ..ClusterSettings::with_default_times(3) });
    let gates = [0, 1, 2].map(|node| cluster.network.gate(node).to_string()).join(",");
    let with_second_address = format!("{gates},{}", cluster.nodes[1].peer);
    cluster.nodes[0].set_flag("--peers", &with_second_address);
    cluster.start();
    let links_made = |node: &Node| node.log().matches("linked peer").count();
    let before = links_made(&cluster.nodes[0]);

    cluster.nodes[2].kill();
    cluster.wait("the link is lost", || cluster.nodes[0].log().contains("name=\"n3\" reason").then_some(()));
    // The search begins after two seconds.
    std::thread::sleep(ms(3500));
    assert_eq!(links_made(&cluster.nodes[0]), before);
}

/// Two healthy nodes served nobody for 10 s, because one of them sat out its pause.
#[test]
fn a_node_whose_link_has_flapped_returns_at_once_when_another_one_dies() {
    let mut cluster = Cluster::form(ClusterSettings::with_default_times(3));
    let (leader, mut flaps) = (cluster.wait_for_leader(&[0, 1, 2]), [0; 3]);
    let (pausing, other) = loop {
        let [one, other] = cut_followers(&cluster);
        let is_out = |node: usize| cluster.nodes[node].readiness().is_err();
        let (out, stays) = cluster
            .wait("one leaves", || [(one, other), (other, one)].into_iter().find(|(node, _)| is_out(*node)));
        cluster.network.heal();
        flaps[out] += 1;
        if flaps[out] == 5 {
            break (out, stays);
        }
        cluster.wait_until_serving(&[0, 1, 2]);
    };
    cluster.nodes[other].kill();
    let killed = Instant::now();
    cluster.wait_until_serving(&[leader, pausing]);
    // The pause has four eviction times.
    assert!(killed.elapsed() < 3 * cluster.settings.eviction, "{:?}", killed.elapsed());
}
