//! Partitions while the voters change: a majority of all voters of both configurations is not enough.

use std::time::{Duration, Instant};

use carillon_cluster_tests::{
    Cluster, ClusterSettings, Path,
    scenario::{FENCE_MARGIN, Scenario, clients_of},
};

use crate::ms;

/// Attempts to cut the network between the append and the commit of the joint configuration.
const ATTEMPTS: usize = 5;

/// Duration of the partition: longer than elections and evictions.
const CUT: Duration = Duration::from_secs(12);

/// Delay of what the leader sends to the other two voters: the change of the voters has not reached them when
/// the network is cut, and is lost.
const DELAY: Duration = Duration::from_millis(40);

/// Three voters become five. Nodes 4 and 5 are with the leader when it is partitioned from the other two
/// voters, which do not know about the change: those two are a majority of the old configuration and elect a
/// leader.
#[test]
fn a_partition_while_three_voters_become_five_leaves_one_serving_side() {
    for attempt in 1..=ATTEMPTS {
        if try_to_split() {
            return;
        }
        eprintln!("attempt {attempt}: the others knew of the new voters already, or another node led");
    }
    panic!("in {ATTEMPTS} attempts the network was never cut between append and commit");
}

/// False when the partition came too early or too late.
fn try_to_split() -> bool {
    let settings = ClusterSettings { spare: 2, election: ms(350), ..ClusterSettings::with_default_times(3) };
    let mut cluster = Cluster::form(settings);
    cluster.nodes[3].start();
    cluster.wait_until_serving(&[0, 1, 2, 3]);
    let (publishers, subscribers) = clients_of(&[0, 1, 2]);
    let mut scenario = Scenario::with(cluster, publishers, subscribers);
    let leader = scenario.cluster.wait_for_leader(&[0, 1, 2, 3]);
    let others: Vec<usize> = scenario.others(&[leader]);
    for other in &others {
        scenario.cluster.network.set(leader, *other, Path { delay: DELAY, ..Path::default() });
    }
    let steps = |scenario: &Scenario| scenario.cluster.nodes[leader].log().matches("step=Voters(").count();
    let before = steps(&scenario);
    scenario.cluster.nodes[4].start();
    // With its delayed links, the leader may step aside first.
    let is_replaced = || scenario.cluster.status(leader).is_some_and(|status| status.role != "leader");
    scenario
        .cluster
        .wait("the leader changes the voters", || (steps(&scenario) > before || is_replaced()).then_some(()));
    if steps(&scenario) == before {
        return false;
    }
    scenario.cluster.network.part(&others);
    let cut = Instant::now();
    let voters = |node: usize| {
        scenario.cluster.nodes[node].metric("carillon_raft_voters").unwrap_or_default() as usize
    };
    let mut is_hit = false;
    let mut both: Option<String> = None;
    while cut.elapsed() < CUT {
        is_hit |= voters(leader) == 5 && others.iter().all(|other| voters(*other) == 3);
        let is_serving = |node: &usize| scenario.cluster.nodes[*node].readiness().is_ok();
        let (one, two): (Vec<usize>, Vec<usize>) =
            (0..5).filter(is_serving).partition(|node| !others.contains(node));
        let after = cut.elapsed();
        if after > scenario.cluster.settings.lease + FENCE_MARGIN && !one.is_empty() && !two.is_empty() {
            both.get_or_insert_with(|| {
                format!("{after:?} after the cut, nodes {one:?} and nodes {two:?} serve")
            });
        }
        std::thread::sleep(ms(50));
    }
    if !is_hit {
        return false;
    }
    scenario.recover_with(&[0, 1, 2, 3, 4]);
    let history = scenario.rest();
    let problems = scenario.judge(&history);
    assert!(problems.is_none() && both.is_none(), "{both:?}; {}", problems.unwrap_or_default());
    true
}
