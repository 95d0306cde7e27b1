//! Users of a cluster: the same on every node, and persistent.

use std::net::SocketAddr;

use carillon_cluster_tests::{Cluster, ClusterSettings, Server, Wire};
use carillon_proto::resp::Value;

fn ask(addr: SocketAddr, requests: &[&str]) -> Value {
    let mut wire = Wire::connect(addr);
    let answers = requests.iter().map(|request| wire.ask(&request.split_whitespace().collect::<Vec<_>>()));
    answers.fold(Value::Null, |_, answer| answer)
}

fn ok() -> Value {
    Value::Simple("OK".into())
}

#[track_caller]
fn everywhere(cluster: &Cluster, requests: &[&str], expected: &Value) {
    for addr in cluster.client_addrs() {
        assert_eq!(ask(addr, requests), *expected, "{requests:?}");
    }
}

#[test]
fn users_are_the_same_on_all_nodes_and_survive_a_crash_of_all() {
    let mut cluster = Cluster::form(ClusterSettings::of(3));
    let addrs = cluster.client_addrs();
    assert_eq!(ask(addrs[0], &["acl setuser bob on >pw &news* +@all"]), ok());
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

/// 3 of 120 deleted users got in, and 9 of 120 new ones did not.
#[test]
fn the_reply_to_a_change_means_that_every_node_has_it() {
    let mut cluster = Cluster::form(ClusterSettings::with_default_times(3));
    let mut wires: Vec<Wire> = cluster.client_addrs().into_iter().map(Wire::connect).collect();
    let mut others: Vec<Wire> = cluster.client_addrs().into_iter().map(Wire::connect).collect();
    let mut expect_logins = |reply: &str| {
        others.iter_mut().for_each(|wire| wire.tell("auth bob pw;reset"));
        others.iter_mut().for_each(|wire| assert!(wire.hear(2).starts_with(reply), "no {reply}"));
    };
    for round in 0..60 {
        assert_eq!(wires[round % 3].say("acl setuser bob on >pw +@all"), "OK");
        expect_logins("OK");
        assert_eq!(wires[round % 3].say("acl deluser bob"), "1");
        expect_logins("WRONGPASS");
    }

    // The reply waits until a hung node has lost its lease, so that it serves nobody when it continues.
    wires[0].say("acl setuser bob on >pw +@all");
    cluster.stop(2);
    others[2].tell("auth bob pw");
    assert_eq!(wires[0].say("acl deluser bob"), "1");
    cluster.go_on(2);
    assert_eq!(others[2].bytes_until_end(), b"");
}

/// Two of three subscribers kept reading.
#[test]
fn a_disabled_and_killed_user_ends_on_every_node() {
    let mut cluster = Cluster::form(ClusterSettings::with_default_times(3));
    let mut addrs = cluster.client_addrs();
    let sidecar = Server::sidecar(&addrs[1..2], &[]);
    addrs.push(sidecar.addr);
    let mut operator = Wire::connect(addrs[0]);
    operator.say("acl setuser bob on >pw &* +@all");
    let subscribe = |addr: &SocketAddr, login: &str| {
        let mut wire = Wire::connect(*addr);
        assert_eq!(wire.say(&format!("auth {login};subscribe a")), "OK;subscribe a 1");
        wire
    };
    let mut killed: Vec<_> = addrs.iter().map(|addr| subscribe(addr, "bob pw")).collect();
    let mut spared = subscribe(&addrs[1], "default any");
    assert_eq!(
        operator.say("client kill user bob type normal;acl setuser bob off;client kill user bob"),
        "0;OK;4"
    );
    operator.say("publish a later");
    assert_eq!(spared.hear(1), "message a later");
    killed.iter_mut().for_each(|wire| assert_eq!(wire.bytes_until_end(), b""));

    cluster.nodes[2].kill();
    assert_eq!(operator.say("client kill user default type pubsub"), "1", "a dead node has no clients");
}

/// The change reached one node, and the reply was OK.
#[test]
fn a_member_with_an_acl_file_refuses_changes_of_users() {
    let mut cluster = Cluster::prepare(ClusterSettings::with_default_times(1));
    let file = cluster.folder().join("users.acl");
    std::fs::write(&file, "user default on nopass ~* &* +@all\nuser bob on >pw +@all\n").expect("writes");
    cluster.nodes[0].add_flag("--acl-file", file.to_str().expect("UTF-8"));
    cluster.start();
    for request in ["acl setuser bob off", "acl deluser bob", "config set requirepass x"] {
        let reply = Wire::connect(cluster.nodes[0].client).say(request);
        assert!(reply.contains("change that file at each node"), "{request}: {reply}");
    }
}
