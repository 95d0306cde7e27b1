//! Users of a cluster: the same on every node, and persistent.

use std::net::SocketAddr;

use carillon_cluster_tests::{Cluster, ClusterSettings, Wire};
use carillon_proto::resp::Value;

fn ask(addr: SocketAddr, requests: &[&str]) -> Value {
    let mut wire = Wire::connect(addr);
    let answers = requests.iter().map(|request| wire.ask(&request.split_whitespace().collect::<Vec<_>>()));
    answers.fold(Value::Null, |_, answer| answer)
}

fn ok() -> Value {
    Value::Simple("OK".into())
}

/// Waits until every node replies like this: a majority has a change first, the other nodes a moment later.
fn everywhere(cluster: &Cluster, requests: &[&str], expected: &Value) {
    for addr in cluster.client_addrs() {
        cluster.wait(&format!("{requests:?} is answered with {expected:?}"), || {
            (ask(addr, requests) == *expected).then_some(())
        });
    }
}

#[test]
fn users_are_the_same_on_all_nodes_and_survive_a_crash_of_all() {
    let mut cluster = Cluster::form(ClusterSettings::of(3));
    let addrs = cluster.client_addrs();
    assert_eq!(ask(addrs[0], &["acl setuser bob on >pw &news* +@all"]), ok());
    assert_eq!(ask(addrs[0], &["auth bob pw"]), ok(), "it holds on the own node once it is answered");
    everywhere(&cluster, &["auth bob pw"], &ok());
    // Every node accepts changes, not only the leader; when a change is answered, it is on the disks of a
    // majority.
    for (number, addr) in addrs.iter().enumerate() {
        assert_eq!(ask(*addr, &[&format!("acl setuser user{number} on >pw{number} +ping")]), ok());
    }
    for _ in 0..2 {
        (0..3).for_each(|index| cluster.nodes[index].kill());
        (0..3).for_each(|index| cluster.nodes[index].start());
        cluster.wait_until_serving(&[0, 1, 2]);
        for addr in &addrs {
            // Without waiting: a node that serves clients has every change that was answered before it
            // entered the view.
            assert_eq!(ask(*addr, &["auth bob pw"]), ok());
            for number in 0..3 {
                assert_eq!(ask(*addr, &[&format!("auth user{number} pw{number}")]), ok());
            }
        }
    }
    // Connections of a removed user are closed on every node.
    let mut wires: Vec<Wire> = addrs.iter().map(|addr| Wire::connect(*addr)).collect();
    for wire in &mut wires {
        assert_eq!(wire.ask(&["auth", "bob", "pw"]), ok());
        wire.ask(&["subscribe", "news"]);
    }
    assert_eq!(ask(addrs[1], &["acl deluser bob"]), Value::Integer(1));
    for wire in &mut wires {
        assert_eq!(wire.bytes_until_end(), b"");
    }
    let refused = Value::Error("WRONGPASS invalid username-password pair or user is disabled.".into());
    everywhere(&cluster, &["auth bob pw"], &refused);
}

#[test]
fn users_can_change_without_a_minority_which_is_updated_before_it_serves() {
    let mut cluster = Cluster::form(ClusterSettings::of(3));
    let addrs = cluster.client_addrs();
    assert_eq!(ask(addrs[0], &["acl setuser bob on >old +@all"]), ok());
    everywhere(&cluster, &["auth bob old"], &ok());
    let leader = cluster.wait_for_leader(&[0, 1, 2]);
    let others: Vec<usize> = (0..3).filter(|index| *index != leader).collect();
    cluster.nodes[leader].kill();
    // Without a leader, the change waits for one.
    assert_eq!(ask(addrs[others[0]], &["acl setuser bob resetpass >new"]), ok());
    assert_eq!(ask(addrs[others[0]], &["config set requirepass sesame"]), ok());
    cluster.nodes[leader].start();
    cluster.wait_until_serving(&[0, 1, 2]);
    let refused = Value::Error("WRONGPASS invalid username-password pair or user is disabled.".into());
    assert_eq!(ask(addrs[leader], &["auth bob old"]), refused);
    assert_eq!(ask(addrs[leader], &["auth bob new"]), ok());
    assert_eq!(ask(addrs[leader], &["ping"]), Value::Error("NOAUTH Authentication required.".into()));
    assert_eq!(ask(addrs[leader], &["auth sesame", "acl whoami"]), Value::Bulk("default".into()));
}

/// It once needed a link to each member. Without one node, the first XADD of the Streams adapter got no reply.
#[test]
fn the_first_user_and_the_first_key_need_only_a_majority() {
    let mut cluster = Cluster::form(ClusterSettings::of(3));
    let addrs = cluster.client_addrs();
    let leader = cluster.wait_for_leader(&[0, 1, 2]);
    let away = (leader + 1) % 3;
    cluster.nodes[away].kill();
    cluster.wait("it has left the view", || (cluster.status(leader)?.view().len() == 2).then_some(()));
    // After a restart, no node has ever had a link to the missing one.
    let others = [leader, 3 - leader - away];
    for node in others {
        cluster.nodes[node].terminate();
        cluster.nodes[node].start();
        cluster.wait_until_serving(&others);
    }
    assert_eq!(ask(addrs[leader], &["set key value"]), ok());
    assert_eq!(ask(addrs[leader], &["acl setuser bob on >pw"]), ok());
    cluster.nodes[away].start();
    cluster.wait_until_serving(&[0, 1, 2]);
    assert_eq!(ask(addrs[away], &["get key"]), Value::Bulk("value".into()));
    everywhere(&cluster, &["auth bob pw"], &ok());
}
