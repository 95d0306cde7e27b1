//! `carillon backup` and `carillon restore`.

use std::{
    fs,
    io::Write as _,
    net::{SocketAddr, TcpStream},
    os::unix::fs::PermissionsExt as _,
    path::Path,
    thread,
};

use carillon_cluster_tests::{
    Canary, Cluster, ClusterSettings, Ended, EntryLoad, PATIENCE, Server, SmallDisk, Wire, eventually, run,
};

use crate::{many_keys::repeat, ms};

const ALL: [usize; 3] = [0, 1, 2];

/// Runs a command for the admin port.
pub(crate) fn operate(admin: SocketAddr, args: &[&str], input: &[u8]) -> Ended {
    run(&[args, &["--admin-addr", &admin.to_string()]].concat(), &[], input)
}

#[track_caller]
pub(crate) fn assert_ends(ended: &Ended, code: i32, words: &str) {
    assert!(ended.code == Some(code) && ended.errors.contains(words), "{ended:?}");
}

/// Stores something of each kind.
pub(crate) fn store_sample(addr: SocketAddr) {
    let requests = "config set maxmemory 40mb;acl setuser ann on >pw +@all ~*;incrby n 7;xadd s 5 f v;select 3;set k v pxat 9000000000000";
    assert_eq!(Wire::connect(addr).say(requests), "OK;OK;7;5-0;OK;OK");
}

#[track_caller]
pub(crate) fn assert_has_sample(addr: SocketAddr) {
    let found =
        Wire::connect(addr).say("get n;auth ann pw;config get maxmemory;xrange s - +;select 3;pexpiretime k");
    assert_eq!(found, "7;OK;maxmemory 41943040;5-0 f v;OK;9000000000000");
}

fn save(admin: SocketAddr, folder: &Path) -> String {
    let path = folder.join("backup").display().to_string();
    assert_ends(&operate(admin, &["backup", &path], b""), 0, "The backup has");
    path
}

/// A backup of the sample and of about so many megabytes.
fn sample_backup(megabytes: u32) -> Vec<u8> {
    let (source, folder) = (Server::carillon(&[]), tempfile::tempdir().expect("a folder"));
    store_sample(source.addr);
    repeat(&mut Wire::connect(source.addr), &[], megabytes, "'setrange', n, 1000, 'v'");
    fs::read(save(source.admin, folder.path())).expect("it is written")
}

/// Sends the first bytes of a file without the checks of the command.
fn upload(admin: SocketAddr, start: &[u8], len: usize) -> Wire {
    let mut socket = TcpStream::connect(admin).expect("it listens");
    write!(socket, "POST /restore HTTP/1.1\r\nHost: localhost\r\nContent-Length: {len}\r\n\r\n")
        .expect("it reads");
    socket.write_all(start).expect("it reads");
    Wire::on(socket).expect("it is open")
}

fn answer(mut upload: Wire) -> String {
    String::from_utf8_lossy(&upload.bytes_until_end()).into_owned()
}

#[test]
fn a_restore_replaces_keys_users_and_limits_on_all_nodes_after_a_confirmation() {
    let mut cluster = Cluster::form(ClusterSettings::with_default_times(3));
    store_sample(cluster.nodes[0].client);
    let path = save(cluster.nodes[1].admin, cluster.folder());
    assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o77, 0);
    let (mut wire, admin) = (Wire::connect(cluster.nodes[0].client), cluster.nodes[2].admin);
    wire.say("incr n;set later v;acl deluser ann;acl setuser bob;config set maxmemory 9mb;watch n");
    assert_ends(&operate(admin, &["restore", &path], b"yes\n"), 1, "replaces the present 4 keys and 1 user");
    assert_eq!(wire.say("get n"), "8");
    assert_ends(&operate(admin, &["restore", &path, "--force"], b""), 0, "Counters go back");
    wire.say("multi;incr n;exec");
    assert_has_sample(cluster.nodes[2].client);
    assert_eq!(wire.say("exists later;acl setuser eve"), "0;OK");
    cluster.nodes.iter_mut().for_each(carillon_cluster_tests::Node::kill);
    cluster.start();
    for node in &cluster.nodes {
        assert_has_sample(node.client);
        assert_eq!(Wire::connect(node.client).say("acl users"), "ann default eve");
    }
}

#[test]
fn a_single_node_restores_a_backup_of_the_first_format_for_good() {
    let folder = tempfile::tempdir().unwrap();
    let mut node = Server::carillon(&["--data-dir", folder.path().to_str().unwrap()]);
    let file = include_bytes!("../../../fuzz/seeds/backup/format-1");
    assert_ends(&operate(node.admin, &["restore", "-"], file), 0, "3 keys and 1 user");
    for users in ["ann default", "ann bob default"] {
        node.kill();
        node.start_again();
        assert_has_sample(node.addr);
        assert_eq!(Wire::connect(node.addr).say("acl users;acl setuser bob"), format!("{users};OK"));
    }
}

#[test]
fn a_truncated_or_altered_backup_changes_nothing() {
    let (file, node) = (sample_backup(2), Server::carillon(&[]));
    let mut altered = file.clone();
    altered[file.len() / 2] ^= 1;
    Wire::connect(node.addr).say("set old v");
    for (bytes, reason) in
        [(&file[..file.len() - 8], "incomplete"), (&altered, "damaged"), (b"REDIS0011", "not a file of")]
    {
        assert_ends(&operate(node.admin, &["restore", "-", "--force"], bytes), 1, reason);
        let answer = answer(upload(node.admin, bytes, bytes.len()));
        assert!(answer.contains("409") && answer.contains(reason), "{answer}");
        assert_eq!(Wire::connect(node.addr).say("keys *;acl users"), "old;default");
    }
}

#[test]
fn a_restore_is_all_or_nothing_when_nodes_die() {
    let (file, mut cluster) = (sample_backup(30), Cluster::form(ClusterSettings::with_default_times(3)));
    let (start, end) = file.split_at(file.len() - 1_000_000);
    Wire::connect(cluster.nodes[0].client).say("set old v");
    let _interrupted = upload(cluster.nodes[0].admin, start, file.len());
    cluster.nodes[0].kill();
    cluster.nodes[0].start();
    cluster.wait_until_serving(&ALL);

    let leader = cluster.wait_for_leader(&ALL);
    let mut continued = upload(cluster.nodes[(leader + 1) % 3].admin, start, file.len());
    // The wiped node gets the first parts in a snapshot.
    cluster.nodes[leader].kill();
    cluster.nodes[leader].wipe();
    cluster.nodes[leader].start();
    cluster.wait_until_serving(&ALL);
    assert_eq!(Wire::connect(cluster.nodes[leader].client).say("keys *;acl users"), "old;default");
    continued.send(end);
    assert!(answer(continued).contains("200 OK"));
    for node in &cluster.nodes {
        assert_eq!(Wire::connect(node.client).say("dbsize;exists old"), "30002;0");
    }
}

#[test]
fn a_backup_that_does_not_fit_on_the_volume_is_refused() {
    let Some(disk) = SmallDisk::mount(32) else { return };
    let node = Server::carillon(&["--data-dir", disk.data().to_str().unwrap()]);
    assert_ends(
        &operate(node.admin, &["restore", "-"], &sample_backup(10)),
        1,
        "need 12 MiB together, and the volumes can hold",
    );
    assert_ends(&operate(node.admin, &["restore", "-"], &sample_backup(5)), 0, "5003 keys");
}

/// A backup from a developer's machine opened the node to everybody, and its limits held until the next start evicted the keys.
#[test]
fn a_restore_respects_the_password_and_the_limits_of_the_settings() {
    let (source, folder) = (Server::carillon(&[]), tempfile::tempdir().unwrap());
    Wire::connect(source.addr).say("acl setuser default -flushall;set k v");
    let (path, password) = (save(source.admin, folder.path()), folder.path().join("password"));
    fs::write(&password, "pw").unwrap();
    let node =
        Server::carillon(&["--password-file", password.to_str().unwrap(), "--strings-bytes-max", "1MiB"]);
    assert_ends(&operate(node.admin, &["restore", "-"], &sample_backup(2)), 1, "--strings-bytes-max 1048576");
    assert_ends(&operate(node.admin, &["restore", &path], b""), 1, "default user stays");
    assert_ends(&operate(node.admin, &["restore", &path, "--force"], b""), 0, "default user stays");
    let mut wire = Wire::connect(node.addr);
    assert!(wire.say("get k").starts_with("NOAUTH"));
    assert_eq!(wire.say("auth pw;get k;config get maxmemory"), "OK;v;maxmemory 1048576");
}

#[test]
fn a_failed_backup_leaves_the_earlier_file() {
    let (mut node, folder) = (Server::carillon(&[]), tempfile::tempdir().unwrap());
    let (path, other) = (save(node.admin, folder.path()), folder.path().join("notes"));
    let before = fs::read(&path).unwrap();
    fs::write(&other, "text").unwrap();
    assert_ends(&operate(node.admin, &["backup", other.to_str().unwrap()], b""), 1, "is no backup");
    node.kill();
    assert_ends(&operate(node.admin, &["backup", &path], b""), 1, "no node answers");
    assert_eq!((fs::read(&path).unwrap(), fs::read_dir(folder.path()).unwrap().count()), (before, 2));
}

/// Clients change a hundred keys together all the time. The backup has one moment of them, and delays no message.
fn back_up_under_load(megabytes: u32, delay_ms_max: u64) {
    let cluster = Cluster::form(ClusterSettings::with_default_times(3));
    let (node, folder) = (&cluster.nodes[0], cluster.folder());
    let (mut wire, admin) = (Wire::connect(node.client), node.admin);
    assert_eq!(wire.say("config set maxmemory 1gb"), "OK");
    repeat(&mut wire, &cluster.client_addrs(), megabytes, "'setrange', n, 1000, 'v'");
    let mut count = || wire.ask(&["eval", "for n = 1, 100 do redis.call('incr', 'c' .. n) end", "0"]);
    count();
    let _load = EntryLoad::start(&cluster.client_addrs(), 200_000);
    let view = || cluster.status(0).map(|status| status.epoch);
    let (before, canary) = (view(), || Canary::at(node.client, node.pid().expect("it runs"), "canary"));
    let during_backup = canary();
    let path = thread::scope(|scope| {
        let saving = scope.spawn(|| save(admin, folder));
        while !saving.is_finished() {
            count();
        }
        saving.join().expect("it is written")
    });
    let (seen, during_restore) = (during_backup.end(), canary());
    assert_ends(&operate(admin, &["restore", "--force", &path], b""), 0, "It replaces");
    eprintln!("backup: {seen:?}, restore: {:?}", during_restore.end());
    assert!(seen.longest < ms(delay_ms_max), "{seen:?}");
    let first = wire.say("get c1");
    assert!(first.parse::<u32>().is_ok() && (2..=100).all(|n| wire.say(&format!("get c{n}")) == first));
    assert_eq!(view(), before);
}

#[test]
fn a_backup_under_load_has_one_moment() {
    back_up_under_load(50, 100);
}

#[test]
#[ignore = "needs minutes and 8 GiB"]
fn a_backup_of_a_gigabyte_delays_no_message() {
    back_up_under_load(915, 50);
}

/// The users of a Streams adapter got all old events again.
#[test]
fn a_reader_at_the_end_of_a_stream_gets_no_restored_entry() {
    let (file, node) = (sample_backup(0), Server::carillon(&[]));
    let [mut waiting, mut pausing, mut with_id, mut writer] = [(); 4].map(|()| Wire::connect(node.addr));
    assert_eq!(pausing.say("xread block 1 streams s $"), writer.say("xread streams s 0"));
    assert_eq!(with_id.say("xread block 1 streams s 2"), writer.say("xread streams s 0"));
    waiting.send(b"xread block 0 streams s $\r\n");
    let is_waiting = || writer.say("info clients").contains("blocked_clients:1").then_some(());
    eventually(PATIENCE, is_waiting).expect("the reader waits");
    assert_ends(&operate(node.admin, &["restore", "-"], &file), 0, "The backup has");
    assert_eq!(with_id.say("xread block 1 streams s 2"), writer.say("xread streams s 5"));
    assert_eq!(writer.say("xadd s 6 f new"), "6-0");
    assert_eq!(waiting.hear(1), "s 6-0 f new");
    assert_eq!(pausing.say("xread block 0 streams s $"), "s 6-0 f new");
    assert_eq!(with_id.say("xread block 0 streams s 2"), "s 6-0 f new");
    assert_eq!(writer.say("xread block 0 streams s 2"), "s 5-0 f v 6-0 f new");
}

/// Applications failed at their next restart.
#[test]
fn a_restore_says_beforehand_whose_password_changes() {
    let (source, folder) = (Server::carillon(&[]), tempfile::tempdir().unwrap());
    Wire::connect(source.addr)
        .say("acl setuser ann on >same;acl setuser bob on >old;config set requirepass old");
    let (path, password) = (save(source.admin, folder.path()), folder.path().join("password"));
    fs::write(&password, "new").unwrap();
    let node = Server::carillon(&["--password-file", password.to_str().unwrap()]);
    Wire::connect(node.addr).say("auth new;acl setuser ann on >same;acl setuser bob on >new;acl setuser eve");
    let asked = operate(node.admin, &["restore", &path], b"");
    for words in ["'default' changes to that of the backup", "'bob' changes", "'eve' is not in the backup"] {
        assert_ends(&asked, 1, words);
    }
    assert!(!asked.errors.contains("'ann'"), "{asked:?}");
    assert_eq!(Wire::connect(node.addr).say("auth new"), "OK");
}

#[test]
fn a_restore_does_not_need_the_password_file() {
    let (source, folder) = (Server::carillon(&[]), tempfile::tempdir().unwrap());
    Wire::connect(source.addr).say("acl setuser ann;set k v");
    let (path, password) = (save(source.admin, folder.path()), folder.path().join("password"));
    fs::write(&password, "pw").unwrap();
    let node = Server::carillon(&["--password-file", password.to_str().unwrap()]);
    fs::remove_file(&password).unwrap();
    assert_ends(&operate(node.admin, &["restore", &path, "--force"], b""), 0, "The backup has");
    assert_eq!(Wire::connect(node.addr).say("auth pw;get k;acl users"), "OK;v;ann default");
}

#[test]
fn a_restore_takes_no_limits_that_do_not_fit() {
    let Some(disk) = SmallDisk::mount(64) else { return };
    let node = Server::carillon(&["--data-dir", disk.data().to_str().unwrap()]);
    let mut wire = Wire::connect(node.addr);
    for (megabytes, limit_mib) in [(0, 2), (3, 5)] {
        assert_eq!(wire.say("config set maxmemory 2mb"), "OK");
        let restored = operate(node.admin, &["restore", "-", "--force"], &sample_backup(megabytes));
        assert_ends(&restored, 0, "limits of the backup are too high");
        let expected = format!("maxmemory {};{}", limit_mib << 20, megabytes * 1000 + 2);
        assert_eq!(wire.say("config get maxmemory;dbsize"), expected);
    }
}
