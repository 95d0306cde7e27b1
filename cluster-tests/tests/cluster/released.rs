//! Data folders that released versions have written (`released/`): each opens whole in this version.

use std::{net::SocketAddr, path::Path, process::Command};

use carillon_cluster_tests::{Cluster, ClusterSettings, Server, Wire};
use carillon_proto::resp::Value;

use crate::backups::operate;

/// A released version, with its peer protocol. Two releases share a data format.
struct Release {
    commit: &'static str,
    protocol: u32,
}

const FIRST: Release = Release { commit: "e017cde", protocol: 2 };
const SECOND: Release = Release { commit: "1f8025e", protocol: 7 };
const V0_1_0: Release = Release { commit: "6584c1d", protocol: 8 };
const V0_2_0: Release = Release { commit: "7db205e", protocol: 10 };
const V0_3_0: Release = Release { commit: "e2f00cb", protocol: 11 };
const V0_4_0: Release = Release { commit: "c75c792", protocol: 12 };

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
    if release.protocol < SECOND.protocol {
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
    if release.protocol >= V0_1_0.protocol {
        assert_eq!(client.ask(&["get", "counter"]), text("100"));
        assert_eq!(client.ask(&["get", "scripted"]), text("20"));
    }
    if release.protocol >= V0_2_0.protocol {
        assert_eq!(client.ask(&["get", "formatted"]), text("055"));
        assert_eq!(
            client.ask(&["config", "get", "maxmemory"]),
            Value::Array([text("maxmemory"), text("67108864")].into())
        );
    }
    if release.protocol >= V0_3_0.protocol {
        assert_eq!(client.ask(&["get", "numbered"]), text("30"));
    }
    if release.protocol >= V0_4_0.protocol {
        assert_eq!(client.ask(&["get", "many"]), text("12000"), "a snapshot, and the log after it");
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
    let mut cluster =
        Cluster::prepare(ClusterSettings { has_secret: true, ..ClusterSettings::with_default_times(3) });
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
fn data_of_a_single_node_of_0_1_0_opens_whole() {
    opens_alone(&V0_1_0);
}

#[test]
fn data_of_a_single_node_of_0_2_0_opens_whole() {
    opens_alone(&V0_2_0);
}

#[test]
fn data_of_a_single_node_of_0_3_0_opens_whole() {
    opens_alone(&V0_3_0);
}

#[test]
fn data_of_a_single_node_of_0_4_0_opens_whole() {
    opens_alone(&V0_4_0);
}

#[test]
fn data_of_a_cluster_of_e017cde_opens_whole() {
    opens_as_a_cluster(&FIRST);
}

#[test]
fn data_of_a_cluster_of_1f8025e_opens_whole() {
    opens_as_a_cluster(&SECOND);
}

#[test]
fn data_of_a_cluster_of_0_1_0_opens_whole() {
    opens_as_a_cluster(&V0_1_0);
}

#[test]
fn data_of_a_cluster_of_0_2_0_opens_whole() {
    opens_as_a_cluster(&V0_2_0);
}

#[test]
fn data_of_a_cluster_of_0_3_0_opens_whole() {
    opens_as_a_cluster(&V0_3_0);
}

#[test]
fn data_of_a_cluster_of_0_4_0_opens_whole() {
    opens_as_a_cluster(&V0_4_0);
}

#[test]
fn the_backup_of_each_release_is_restored_whole() {
    for release in [V0_3_0, V0_4_0] {
        let server = Server::carillon(&[]);
        let backup = format!("{}/released/backup-{}.bin", env!("CARGO_MANIFEST_DIR"), release.commit);
        let restored = operate(server.admin, &["restore", &backup, "--force"], b"");
        assert_eq!(restored.code, Some(0), "{restored:?}");
        assert_whole(&release, server.addr);
    }
}

/// The upgrade that stops all nodes. The log has older rules for keys, and says nothing about the new version of the absent node.
#[test]
fn a_majority_with_old_folders_takes_new_commands_before_the_rest_returns() {
    for release in [FIRST, SECOND, V0_1_0, V0_2_0] {
        let mut cluster = prepare(&release);
        (0..2).for_each(|node| cluster.nodes[node].start());
        cluster.wait_until_serving(&[0, 1]);
        let script = "return redis.call('incrby', KEYS[1], math.max(1, 7))";
        assert_eq!(
            Wire::connect(cluster.nodes[0].client).ask(&["eval", script, "1", "new"]),
            Value::Integer(7)
        );
        cluster.nodes[2].start();
        cluster.wait_until_serving(&[0, 1, 2]);
        assert_eq!(Wire::connect(cluster.nodes[2].client).ask(&["get", "new"]), text("7"));
        assert_whole(&release, cluster.nodes[2].client);
    }
}

#[test]
fn an_older_member_does_not_take_the_name_of_its_host() {
    let mut cluster = prepare(&SECOND);
    cluster.nodes[0].remove_flag("--name");
    cluster.nodes[0].start();
    assert_eq!(cluster.wait("it answers", || cluster.status(0)).name, "carillon");
}

#[test]
fn data_of_a_single_node_of_each_release_begins_a_cluster() {
    for release in [FIRST, SECOND, V0_1_0, V0_2_0, V0_3_0, V0_4_0] {
        let mut cluster = Cluster::prepare(ClusterSettings::with_default_times(3));
        let folder = cluster.folder().join("released");
        std::fs::create_dir(&folder).unwrap();
        unpack(&release, &folder);
        cluster.nodes[2].set_data(folder.join("single"));
        cluster.start();
        assert_whole(&release, cluster.nodes[0].client);
    }
}

#[test]
fn the_last_folder_of_a_cluster_of_each_release_is_rescued_whole() {
    let clusters = [FIRST, SECOND, V0_1_0, V0_2_0, V0_3_0, V0_4_0].map(|release| {
        let mut cluster = prepare(&release);
        cluster.nodes[1].start();
        (release, cluster)
    });
    for (release, cluster) in clusters {
        crate::rescues::rescue(&cluster, 1);
        cluster.wait_until_serving(&[1]);
        assert_whole(&release, cluster.nodes[1].client);
    }
}
