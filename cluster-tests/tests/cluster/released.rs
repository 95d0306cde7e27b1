//! Data folders that released versions have written (`released/`): each opens whole in this version.

use std::{net::SocketAddr, path::Path, process::Command, time::Duration};

use carillon_cluster_tests::{Cluster, ClusterSettings, PATIENCE, Server, Wire, command, eventually};
use carillon_proto::resp::Value;

/// A released version.
struct Release {
    commit: &'static str,
    /// It has streams and strings.
    has_keys: bool,
}

const FIRST: Release = Release { commit: "e017cde", has_keys: false };
const SECOND: Release = Release { commit: "1f8025e", has_keys: true };

fn unpack(release: &Release, folder: &Path) {
    let archive = format!("{}/released/data-{}.tar.gz", env!("CARGO_MANIFEST_DIR"), release.commit);
    let mut unpack = Command::new("tar");
    unpack.args(["--extract", "--gzip", "--file", &archive, "--directory"]).arg(folder);
    assert!(unpack.status().expect("tar can be run").success(), "{archive}");
}

fn text(text: &str) -> Value {
    Value::Bulk(text.into())
}

/// Checks everything that `released/README.md` lists.
fn assert_whole(release: &Release, addr: SocketAddr) {
    let mut client = Wire::connect(addr);
    for number in 0..20 {
        let (name, password) = (format!("u{number}"), format!("pw{number}"));
        assert_eq!(client.ask(&["auth", &name, &password]), Value::Simple("OK".into()), "{name}");
        assert_eq!(client.ask(&["publish", &format!("chat{number}:a"), "x"]), Value::Integer(0));
        let refused = client.ask(&["publish", "other", "x"]);
        assert!(matches!(&refused, Value::Error(error) if error.starts_with("NOPERM")), "{refused:?}");
    }
    let mut client = Wire::connect(addr);
    if !release.has_keys {
        return;
    }
    let Value::Array(entries) = client.ask(&["xrange", "socket.io", "-", "+"]) else { panic!("no entries") };
    let expected = (0..300).map(|number| {
        Value::Array([text("n"), text(&number.to_string()), text("d"), text(&"x".repeat(100))].into())
    });
    let fields = entries.iter().map(|entry| match entry {
        Value::Array(parts) => parts[1].clone(),
        _ => panic!("{entry:?} is not an entry"),
    });
    assert!(fields.eq(expected), "{entries:?}");
    for number in 0..50 {
        assert_eq!(client.ask(&["get", &format!("session:{number}")]), text(&format!("v{number}")));
    }
}

fn opens_alone(release: &Release) {
    let folder = tempfile::tempdir().expect("a temporary folder");
    unpack(release, folder.path());
    let data = folder.path().join("single");
    // The second time it is a folder of this version.
    for _ in 0..2 {
        let server = Server::carillon(&["--data-dir", data.to_str().expect("text")]);
        assert_whole(release, server.addr);
    }
}

/// Prepares a cluster with these folders.
fn prepare(release: &Release) -> Cluster {
    let mut cluster = Cluster::prepare(ClusterSettings::with_default_times(3));
    let folder = cluster.folder().to_owned();
    unpack(release, &folder);
    for (index, node) in cluster.nodes.iter_mut().enumerate() {
        node.name = format!("n{index}");
        node.set_flag("--name", &format!("n{index}"));
        node.set_flag("--cluster-secret-file", folder.join("secret").to_str().expect("text"));
        node.set_data(folder.join(format!("n{index}")));
    }
    cluster
}

fn opens_as_a_cluster(release: &Release) {
    let mut cluster = prepare(release);
    cluster.start();
    for _ in 0..2 {
        cluster.client_addrs().into_iter().for_each(|addr| assert_whole(release, addr));
        (0..3).for_each(|node| cluster.nodes[node].kill());
        cluster.start();
    }
}

#[test]
fn data_of_a_single_node_of_e017cde_opens_whole() {
    opens_alone(&FIRST);
}

#[test]
fn data_of_a_single_node_of_1f8025e_opens_whole() {
    opens_alone(&SECOND);
}

#[test]
fn data_of_a_cluster_of_e017cde_opens_whole() {
    opens_as_a_cluster(&FIRST);
}

#[test]
fn data_of_a_cluster_of_1f8025e_opens_whole() {
    opens_as_a_cluster(&SECOND);
}

/// The first key cannot be undone, so it must wait while a node may run a version that does not support keys.
#[test]
fn the_first_key_waits_until_the_versions_of_all_nodes_are_known() {
    let mut cluster = prepare(&FIRST);
    (0..2).for_each(|node| cluster.nodes[node].start());
    cluster.wait_until_serving(&[0, 1]);
    let mut client = Wire::connect(cluster.nodes[0].client);
    client.send(&command(&["set", "key", "value"]));
    let says = || {
        cluster.nodes[0].log().contains("that of 'n2' is older, or unknown until it is online").then_some(())
    };
    eventually(Duration::from_secs(10), says).expect("the log says why the client waits");
    cluster.nodes[2].start();
    cluster.wait_until_serving(&[0, 1, 2]);
    let answer = eventually(PATIENCE, || client.try_receive().ok());
    assert_eq!(answer, Some(Value::Simple("OK".into())));
}

#[test]
fn an_older_member_does_not_take_the_name_of_its_host() {
    let mut cluster = prepare(&SECOND);
    cluster.nodes[0].remove_flag("--name");
    cluster.nodes[0].start();
    assert_eq!(cluster.wait("it answers", || cluster.status(0)).name, "carillon");
}
