//! Information and commands for operators.

use carillon_cluster_tests::{Cluster, ClusterSettings, Wire, http, run};
use serde_json::Value;

use crate::ms;

#[test]
fn operators_see_the_cluster_from_any_node() {
    let cluster = Cluster::form(ClusterSettings::of(3));
    let leader = cluster.wait_for_leader(&[0, 1, 2]);
    let mut client = Wire::connect(cluster.nodes[0].client);
    client.ask(&["subscribe", "news"]);
    for node in &cluster.nodes {
        let admin = node.admin.to_string();
        let nodes = run(&["nodes", "--wide", "--admin-addr", &admin], &[], b"");
        assert_eq!(nodes.output.lines().count(), 4, "a line for each and one above them: {}", nodes.output);
        let of_leader = nodes.output.lines().find(|line| line.contains(&cluster.nodes[leader].name));
        let words: Vec<&str> = of_leader.expect("the leader is listed").split_whitespace().collect();
        assert_eq!(words[4], "yes", "in view: {}", nodes.output);
        assert_eq!(words[6], "leader", "{}", nodes.output);
        assert_eq!(words[9], "up", "the link: {}", nodes.output);
        for line in nodes.output.lines().skip(1) {
            let words: Vec<&str> = line.split_whitespace().collect();
            assert_eq!(words[3], env!("CARGO_PKG_VERSION"), "told by the node itself: {line}");
            assert!(words[7].parse::<u32>().is_ok_and(|lease| lease > 0), "a lease: {line}");
        }
        let status = run(&["status", "--admin-addr", &admin], &[], b"");
        assert!(status.output.contains("condition  serving"), "{}", status.output);
        let (code, metrics) = node.get("/metrics").expect("an answer");
        assert_eq!(code, 200);
        let wanted =
            ["carillon_in_view 1.0", "carillon_view_members 3.0", "carillon_link_up{peer=\"", "# EOF"];
        for line in wanted {
            assert!(metrics.contains(line), "{line} is missing in\n{metrics}");
        }
    }
    let (_, metrics) = cluster.nodes[0].get("/metrics").expect("an answer");
    assert!(metrics.contains("carillon_subscribed_names{kind=\"channel\"} 1.0"), "{metrics}");
}

#[test]
fn a_stop_that_takes_the_majority_warns() {
    let mut cluster = Cluster::form(ClusterSettings { drain: ms(100), ..ClusterSettings::of(3) });
    assert_eq!(cluster.nodes[0].terminate(), Some(0));
    assert!(!cluster.nodes[0].log().contains("spared"));
    cluster.wait_until_serving(&[1, 2]);
    let drained = run(&["drain", "--admin-addr", &cluster.nodes[1].admin.to_string()], &[], b"");
    assert!(drained.output.contains("warning: no node can be spared: with '"), "{}", drained.output);
    assert_eq!((drained.code, cluster.nodes[1].wait()), (Some(0), Some(0)));

    cluster.nodes[1].start();
    cluster.wait_until_serving(&[1, 2]);
    assert_eq!(cluster.nodes[2].terminate(), Some(0));
    assert!(cluster.nodes[2].log().contains("no node can be spared"));
}

#[test]
fn a_drained_node_leaves_and_exits() {
    let mut cluster = Cluster::form(ClusterSettings { drain: ms(100), ..ClusterSettings::of(3) });
    let leader = cluster.wait_for_leader(&[0, 1, 2]);
    let admin = cluster.nodes[leader].admin.to_string();
    let drained = run(&["drain", "--admin-addr", &admin], &[], b"");
    assert_eq!((drained.code, drained.output.contains("warning")), (Some(0), false), "{}", drained.output);
    assert_eq!(cluster.nodes[leader].wait(), Some(0));
    let others: Vec<usize> = (0..3).filter(|node| *node != leader).collect();
    cluster.wait_until_serving(&others);
    let left = cluster.status(others[0]).expect("it answers").view().len();
    assert_eq!(left, 2, "it has left the view rather than being voted out later");
    let gone = run(&["status", "--admin-addr", &admin], &[], b"");
    assert_eq!(gone.code, Some(1));
    assert!(gone.errors.contains("no node answers at"), "{}", gone.errors);
}

/// Socket.IO waits for a response of every subscriber: which one does not respond?
#[test]
fn the_subscribers_of_a_channel_are_named_from_any_node() {
    let cluster = Cluster::form(ClusterSettings::of(3));
    let _subscribers: Vec<Wire> = cluster
        .nodes
        .iter()
        .map(|node| {
            let mut wire = Wire::connect(node.client);
            wire.ask(&["client", "setname", &format!("app-at-{}", node.name)]);
            wire.ask(&["psubscribe", "socket.io#/#*"]);
            wire
        })
        .collect();
    for node in &cluster.nodes {
        let admin = node.admin.to_string();
        let told = run(&["subscribers", "socket.io#/#room 1#", "--admin-addr", &admin], &[], b"");
        for other in &cluster.nodes {
            let line = told.output.lines().find(|line| line.contains(&format!("app-at-{}", other.name)));
            let line = line.unwrap_or_else(|| panic!("{} is missing in\n{}", other.name, told.output));
            assert!(line.contains("127.0.0.1:") && line.ends_with("socket.io#/#*"), "{line}");
        }
    }
}

#[test]
fn a_killed_node_is_named_at_once_and_in_plain_words() {
    let mut cluster = Cluster::form(ClusterSettings::with_default_times(3));
    let leader = cluster.wait_for_leader(&[0, 1, 2]);
    let (admin, victim) = (cluster.nodes[leader].admin.to_string(), (leader + 1) % 3);
    let (ask, name) =
        (|command| run(&[command, "--admin-addr", &admin], &[], b""), cluster.nodes[victim].name.clone());
    cluster.nodes[victim].kill();
    for output in ["nodes", "status"].map(|command| ask(command).output) {
        assert!(
            output.starts_with(&format!("Not healthy: {name} does not answer."))
                && !output.to_lowercase().contains("epoch"),
            "{output}"
        );
    }
    let doctor = ask("doctor");
    let has = |words: &str| doctor.output.contains(&format!("FOUND  {words}"));
    assert!(doctor.code == Some(1) && has(&name) && has("One more lost node"), "{doctor:?}");
    cluster.wait("the log names it", || {
        cluster.nodes[leader]
            .log()
            .lines()
            .any(|line| line.contains("removing a node") && line.contains(&name))
            .then_some(())
    });
}

/// The verdict was only in the text, and the manual told scripts to read the JSON.
#[test]
fn the_json_is_not_healthy_with_a_dead_node() {
    let mut cluster = Cluster::form(ClusterSettings::of(3));
    cluster.wait_for_leader(&[0, 1, 2]);
    let admin = cluster.nodes[0].admin;
    let answers = || {
        let of_command = run(&["status", "--json", "--admin-addr", &admin.to_string()], &[], b"").output;
        let of_route = http::get(admin, "/status").expect("an answer").1;
        [of_command, of_route].map(|text| serde_json::from_str::<Value>(&text).expect("JSON"))
    };
    cluster.wait("all is well", || answers().iter().all(|status| status["healthy"] == true).then_some(()));
    cluster.nodes[2].kill();
    cluster.wait("both name the dead node and its runbook", || {
        let names_it = |status: &Value| {
            let mut troubles = status["troubles"].as_array().expect("a list").iter();
            let is_it = |one: &Value| {
                one["kind"] == "node_down"
                    && one["node"] == "n3"
                    && one["runbook"] == "docs/RUNBOOKS.md#a-node-does-not-answer"
            };
            status["healthy"] == false && status["condition"] == "serving" && troubles.any(is_it)
        };
        answers().iter().all(names_it).then_some(())
    });
}

/// It showed a chain of consequences: the fence, the leader that does not answer, and only then the cause.
#[test]
fn without_a_majority_only_the_cause_is_shown() {
    let mut cluster = Cluster::form(ClusterSettings::of(3));
    cluster.wait_for_leader(&[0, 1, 2]);
    cluster.nodes[1].kill();
    cluster.nodes[2].kill();
    let admin = cluster.nodes[0].admin.to_string();
    let ask = |command| run(&[command, "--admin-addr", &admin], &[], b"").output;
    let cause = "majority of the voters is reachable: 2 of 3 cannot be reached from 'n1': ";
    cluster.wait("it notices", || ask("nodes").contains(cause).then_some(()));
    for output in ["nodes", "status"].map(ask) {
        assert!(output.starts_with(&format!("Not healthy: No {cause}")), "{output}");
        // A busy disk is a finding of its own.
        let rest: String = output.lines().filter(|line| !line.contains("too slow for the lease")).collect();
        assert!(!rest.contains("fenced") && !rest.contains("lease"), "{output}");
    }
    let readiness = cluster.nodes[0].readiness().expect_err("it does not serve");
    assert!(readiness.contains(&format!("not ready: no {cause}")), "{readiness}");
}

#[test]
fn commands_that_show_one_node_say_so() {
    let cluster = Cluster::form(ClusterSettings::of(3));
    let node = &cluster.nodes[0];
    let clients = run(&["clients", "--admin-addr", &node.admin.to_string()], &[], b"");
    assert!(clients.errors.starts_with(&format!("Only the clients of {}.", node.name)), "{clients:?}");
    let mut monitor = Wire::connect(node.client);
    assert_eq!(monitor.say("publish a b;monitor"), "0;OK");
    assert!(monitor.hear(1).contains("MONITOR shows only this node"));
}
