//! A node in a container: Redis's command lines, secrets in variables, and no settings of its own for a replica. The image itself is
//! tested in `compose/`.

use std::{net::SocketAddr, path::Path, process::Command};

use carillon_cluster_tests::{
    Cluster, ClusterSettings, PATIENCE, Running, Server, Signal, Wire, conda_forge, eventually, free_addr,
    run,
};
use carillon_config::Sources;
use carillon_proto::resp::Value;

const SECRET: &str = "hush-8c1f5e07b9d24a36f0e7c5b1";

fn words(line: &str) -> Vec<&str> {
    line.split_whitespace().collect()
}

#[test]
fn health_checks_get_the_output_and_code_of_redis_cli() {
    let (folder, addr) = (tempfile::tempdir().expect("a folder"), free_addr());
    let line = format!(
        "redis-server --bind 127.0.0.1 --port {} --save 60 1 --dir {}",
        addr.port(),
        folder.path().display()
    );
    let mut node = Running::start_with(
        &words(&line),
        &[("REDIS_PASSWORD", "hush"), ("CARILLON_ADMIN_ADDR", "127.0.0.1:0")],
    );
    let log = node.errors_until(&["ready for clients"]);
    assert!(log.contains("no effect: save") && !log.contains("hush"), "{log}");
    let redis = Server::redis_with(&["--requirepass", "hush"]);
    for check in [
        "ping",
        "-e ping",
        "-a wrong ping",
        "-h localhost -a hush --raw --no-auth-warning ping",
        "--user default --pass hush --raw incr ping",
        "-a hush incrby ping -3",
        "-a hush mget ping missing",
        "-a hush -n 1 get ping",
        "-a hush get",
        &format!("-p {} ping", free_addr().port()),
    ] {
        let real =
            Command::new("redis-cli").args(words(&format!("-p {} {check}", redis.addr.port()))).output();
        let real = real.expect("redis-cli is installed");
        let own = run(&words(&format!("redis-cli -p {} {check}", addr.port())), &[], b"");
        assert_eq!(
            (own.code, &*own.output),
            (real.status.code(), &*String::from_utf8_lossy(&real.stdout)),
            "{check}: {own:?}"
        );
    }
}

#[test]
fn health_checks_with_a_timeout_a_url_or_a_pipe_pass() {
    let node = Server::carillon(&[]);
    Wire::connect(node.addr).say("config set requirepass hush");
    for (options, variables, input, output) in [
        ("-t 9.5 -3 -a hush ping", &[][..], "", "PONG\n"),
        (&format!("-u redis://hush@{} ping", node.addr), &[], "", "PONG\n"),
        (&format!("-u valkey://default:hush@{}/0 ping", node.addr), &[], "", "PONG\n"),
        ("ping", &[("REDISCLI_AUTH", ""), ("VALKEYCLI_AUTH", "hush")], "", "PONG\n"),
        ("-a hush", &[], "ping\nquit\n", "PONG\n"),
        (&format!("-u redis://default@{} -a hush ping", node.addr), &[], "", "PONG\n"),
        ("", &[], "AUTH hush\r\n\necho 'a b'", "OK\na b\n"),
    ] {
        let line = format!("redis-cli -p {} {options}", node.addr.port());
        let ended = run(&words(&line), variables, input.as_bytes());
        assert_eq!((ended.code, &*ended.output), (Some(0), output), "{line}: {ended:?}");
    }
}

/// Their sample files spell out a part of these defaults, and each release another one.
#[test]
fn the_defaults_of_redis_and_valkey_are_accepted() {
    // The node must not ignore what can restrict access. No sample file sets these.
    const REFUSED: [&str; 6] =
        ["tls-", "rdma-", "unixsocket", "socket-mark-id", "client-query-", "proto-max-"];
    for name in ["redis", "valkey"] {
        let Some(folder) = conda_forge(name) else { return };
        let server = Server::like_redis(&folder.join(format!("{name}-server")), &[]);
        let listing =
            run(&words(&format!("redis-cli -p {} config get *", server.addr.port())), &[], b"").output;
        let lines: Vec<_> = listing.lines().collect();
        assert!(lines.len() > 300, "{listing}");
        for [setting, value] in lines.as_chunks().0 {
            if !value.is_empty() && !REFUSED.iter().any(|start| setting.starts_with(start)) {
                let args = [format!("--{setting}"), (*value).to_owned()];
                let loaded =
                    Sources::default().with_redis_server(&args, |_| None).and_then(|sources| sources.load());
                loaded.unwrap_or_else(|error| panic!("{name}: {error}"));
            }
        }
    }
}

/// As in a Secret from `echo hush | base64`.
/// Starts `carillon redis-server` on a free port, with this folder and these arguments.
fn in_place_of_redis(folder: &Path, arguments: &str) -> (Running, SocketAddr) {
    let addr = free_addr();
    let line = format!(
        "redis-server --bind 127.0.0.1 --port {} --dir {} {arguments}",
        addr.port(),
        folder.display()
    );
    (Running::start_with(&words(&line), &[("CARILLON_ADMIN_ADDR", "127.0.0.1:0")]), addr)
}

/// Keys without a deadline were gone.
#[test]
fn maxmemory_keeps_the_keys_that_redis_keeps() {
    for policy in ["", "--maxmemory-policy volatile-lru"] {
        let (folder, arguments) =
            (tempfile::tempdir().expect("a folder"), format!("--maxmemory 8mb {policy}"));
        let ((mut node, addr), redis) =
            (in_place_of_redis(folder.path(), &arguments), Server::redis_with(&words(&arguments)));
        node.errors_until(&["ready for clients"]);
        for mut wire in [redis.addr, addr].map(Wire::connect) {
            let value = "x".repeat(10_000);
            assert_eq!(wire.say(&format!("set expiring {value} ex 999")), "OK");
            let stored =
                (0..2000).take_while(|number| wire.say(&format!("set k{number} {value}")) == "OK").count();
            assert!(wire.say(&format!("set more {value}{value}")).starts_with("OOM"), "{stored} keys");
            let expiring = usize::from(policy.is_empty());
            assert_eq!(wire.say("dbsize;exists expiring"), format!("{};{expiring}", stored + expiring));
        }
    }
}

/// The data folder remembered them, and keys were evicted although nothing asked for it.
#[test]
fn a_start_without_maxmemory_ends_the_limit_and_the_evictions() {
    let (folder, value) = (tempfile::tempdir().expect("a folder"), "x".repeat(10_000));
    for (arguments, policy, keeps_all) in [
        ("--maxmemory 4mb --maxmemory-policy allkeys-lru", "allkeys-lrm", false),
        ("", "noeviction", true),
        ("--maxmemory 4mb", "noeviction", false),
        ("--maxmemory 0", "noeviction", true),
    ] {
        let (mut node, addr) = in_place_of_redis(folder.path(), arguments);
        node.errors_until(&["ready for clients"]);
        let mut wire = Wire::connect(addr);
        assert_eq!(wire.say("flushall;config get maxmemory-policy"), format!("OK;maxmemory-policy {policy}"));
        (0..600).for_each(|number| drop(wire.say(&format!("set k{number} {value}"))));
        assert_eq!(wire.say("dbsize") == "600", keeps_all, "{arguments}");
        assert_eq!(wire.say("config set maxmemory 2mb maxmemory-policy allkeys-lrm"), "OK");
    }
}

/// It started empty, and a counter of 1,000 answered 1.
#[test]
fn the_first_start_beside_the_files_of_a_redis_is_refused() {
    for (arguments, file) in
        [("", "dump.rdb"), ("--dbfilename keys.rdb", "keys.rdb"), ("--appendonly yes", "appendonlydir")]
    {
        let folder = tempfile::tempdir().expect("a folder");
        let redis = Server::redis_with(&words(&format!("--dir {} {arguments}", folder.path().display())));
        let save = if file.ends_with("rdb") { "save" } else { "ping" };
        assert!(Wire::connect(redis.addr).say(&format!("incrby counter 1000;{save}")).starts_with("1000;"));
        assert!(redis.terminate());
        let (mut refused, _) = in_place_of_redis(folder.path(), arguments);
        let error = refused.errors_until(&["--keys-at"]);
        assert!(refused.code() == Some(64) && error.contains(&format!("/{file}: ")), "{error}");

        let (stored, aside) = (folder.path().join(file), folder.path().join("aside"));
        for (from, to) in [(&stored, &aside), (&aside, &stored)] {
            std::fs::rename(from, to).expect("it exists");
            let (mut node, _) = in_place_of_redis(folder.path(), arguments);
            node.errors_until(&["ready for clients"]);
            node.signal(Signal::TERM);
            assert_eq!(node.code(), Some(0));
        }
    }
}

/// The container has only the file from which a node learns its memory. The tests on Kubernetes have a real limit.
#[test]
fn the_default_limits_follow_the_memory_of_the_container() {
    let folder = tempfile::tempdir().expect("a folder");
    let socket = folder.path().join("socket");
    let limit = "mount -t tmpfs none /sys/fs/cgroup && mkdir /sys/fs/cgroup/memory && \
        echo 1073741824 | tee /sys/fs/cgroup/memory.max > /sys/fs/cgroup/memory/memory.limit_in_bytes";
    for (data, mebibytes) in [(env!("CARGO_TARGET_TMPDIR"), [170, 85]), ("/sys/fs/cgroup", [68, 34])] {
        let own = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).expect("a folder on a disk");
        let data = Path::new(data).join(own.path().file_name().expect("a name"));
        let line = format!("serve --client-unix {} --data-dir {}", socket.display(), data.display());
        let Some(mut node) = Running::in_container(limit, &words(&line), &[]) else { return };
        node.errors_until(&["ready for clients"]);
        let ask = |request: &str| {
            Command::new("redis-cli")
                .arg("-s")
                .arg(&socket)
                .args(words(request))
                .output()
                .expect("it runs")
                .stdout
        };
        for change in ["ping", "set k v"] {
            ask(change);
            let limits = String::from_utf8(ask("config get maxmemory maxmemory-streams")).expect("text");
            assert_eq!(
                limits
                    .lines()
                    .filter_map(|line| line.parse::<u64>().ok())
                    .map(|bytes| bytes >> 20)
                    .collect::<Vec<_>>(),
                mebibytes
            );
        }
        node.signal(Signal::KILL);
        node.code();
        let _ = std::fs::remove_file(&socket);
    }
}

#[test]
fn a_password_with_a_line_end_works_on_all_sides() {
    let (folder, [node, sidecar]) = (tempfile::tempdir().expect("a folder"), [(); 2].map(|()| free_addr()));
    let redis = Server::redis_with(&["--requirepass", "hush\n"]);
    let serve =
        format!("serve --client-addr {node} --admin-addr 127.0.0.1:0 --data-dir {}", folder.path().display());
    let mut running = Running::start_with(&words(&serve), &[("CARILLON_PASSWORD", "hush\n")]);
    running.errors_until(&["ready for clients"]);
    let beside = format!("sidecar --client-addr {sidecar} --to {node} --keys-at {}", redis.addr);
    let _sidecar = Running::start_with(&words(&beside), &[("CARILLON_KEYS_PASSWORD", "hush\n")]);
    let mut client = eventually(PATIENCE, || Wire::try_connect(sidecar).ok()).expect("the sidecar listens");
    assert_eq!(client.ask(&["auth", "hush\n"]), Value::Simple("OK".into()));
    assert_eq!(client.say("lpush list a"), "1");

    // The line end makes no second password, which would outlive the first.
    let mut operator = Wire::connect(node);
    assert_eq!(operator.say("auth hush;acl setuser default >next <hush"), "OK;OK");
    assert!(matches!(operator.ask(&["auth", "hush\n"]), Value::Error(_)));
}

/// As from `openssl rand -base64 64`.
#[test]
fn a_password_in_a_variable_may_have_two_lines() {
    let (folder, addr) = (tempfile::tempdir().expect("a folder"), free_addr());
    let serve =
        format!("serve --client-addr {addr} --admin-addr 127.0.0.1:0 --data-dir {}", folder.path().display());
    let mut node = Running::start_with(&words(&serve), &[("CARILLON_PASSWORD", "hush\nmore\n")]);
    node.errors_until(&["ready for clients"]);
    assert_eq!(Wire::connect(addr).ask(&["auth", "hush\nmore\n"]), Value::Simple("OK".into()));
}

#[test]
fn secrets_from_variables_are_used_and_never_shown() {
    let variables =
        ["CARILLON_CLUSTER_SECRET", "CARILLON_PASSWORD", "CARILLON_ADMIN_TOKEN"].map(|name| (name, SECRET));
    let mut cluster = Cluster::prepare(ClusterSettings { has_secret: true, ..ClusterSettings::of(1) });
    let node = &mut cluster.nodes[0];
    node.remove_flag("--cluster-secret-file");
    node.set_environment(variables.map(|(name, value)| (name, value.into())));
    node.start();
    let (addr, admin) = (node.client, node.admin.to_string());
    let mut client = cluster.wait("it serves", || Wire::try_connect(addr).ok());
    assert!(client.say("ping").contains("NOAUTH"));
    assert_eq!(client.ask(&["auth", SECRET]), Value::Simple("OK".into()));
    let status = |variables| run(&["status", "--admin-addr", &admin], variables, b"").code;
    assert_eq!((status(&[]), status(&variables)), (Some(1), Some(0)));

    let checked = run(&["check"], &variables, b"").output;
    assert!(checked.contains("(given by CARILLON_PASSWORD)"), "{checked}");
    let weak = run(&["check", "--peer-addr", &admin], &[("CARILLON_CLUSTER_SECRET", "hush")], b"").errors;
    assert!(weak.contains("CARILLON_CLUSTER_SECRET"), "{weak}");
    let help = run(&["serve", "--help"], &variables, b"").output;
    for text in [checked, weak, help, client.say("config get *"), cluster.nodes[0].log()] {
        assert!(!text.contains("hush"), "{text}");
    }
}

#[test]
fn the_password_in_bitnamis_overrides_is_required() {
    let (folder, addr) = (tempfile::tempdir().expect("a folder"), free_addr());
    let file = folder.path().join("overrides.conf");
    let lines = format!("requirepass hush\nport {}\ndir {}", addr.port(), folder.path().display());
    std::fs::write(&file, lines).expect("writes");
    let variables = [
        ("ALLOW_EMPTY_PASSWORD", "yes"),
        ("REDIS_ALLOW_REMOTE_CONNECTIONS", "no"),
        ("REDIS_OVERRIDES_FILE", file.to_str().expect("UTF-8")),
        ("CARILLON_ADMIN_ADDR", "127.0.0.1:0"),
    ];
    let mut node = Running::start_with(&["redis-server"], &variables);
    node.errors_until(&["ready for clients"]);
    assert_eq!(Wire::connect(addr).say("ping;auth hush"), "NOAUTH Authentication required.;OK");
}

#[test]
fn files_at_the_places_of_bitnami_are_read() {
    let folder = tempfile::tempdir().expect("a folder");
    for file in ["redis/mounted-etc/overrides.conf", "redis/mounted-etc/redis.conf", "valkey/etc/valkey.conf"]
    {
        // The mount could hide the binary.
        let setup = format!(
            "exec 3< \"$0\" && mount -t tmpfs none /opt && echo 'rename-command a b' | install -D /dev/stdin /opt/bitnami/{file} \
             && exec /dev/fd/3 \"$@\""
        );
        let Some(mut node) = in_container(&setup, "redis-server", folder.path()) else { return };
        node.errors_until(&[&format!("{file}:1: rename-command")]);
    }
}

fn in_container(setup: &str, line: &str, folder: &Path) -> Option<Running> {
    let variables =
        [("CARILLON_DATA_DIR", folder.to_str().expect("UTF-8")), ("CARILLON_CLUSTER_SECRET", SECRET)];
    Running::in_container(setup, &words(line), &variables)
}

#[test]
fn a_replica_finds_its_address_and_keeps_its_first_name() {
    let folder = tempfile::tempdir().expect("a folder");
    for (host, ip) in [("first-host", "192.0.2.1"), ("second-host", "192.0.2.2")] {
        let setup = format!("hostname {host} && ip address add {ip} dev lo");
        let line = format!("serve --peer-addr 0.0.0.0:7379 --peers {ip}:7379");
        let Some(mut node) = in_container(&setup, &line, folder.path()) else { return };
        let log = node.errors_until(&["member of a cluster"]);
        assert!(log.contains("first-host") && log.contains(&format!("addr={ip}:7379")), "{log}");
        drop(node);
        eventually(PATIENCE, || carillon_raft::store::Disk::open(folder.path()).ok()).expect("the node ends");
    }
}

#[test]
fn an_unreachable_container_says_why() {
    for (setup, line, cause) in [
        ("true", "redis-server", "CARILLON_ALLOW_ANONYMOUS=true"),
        ("true", "serve", "use --client-addr 0.0.0.0:6379"),
        ("true", "serve --peer-addr 0.0.0.0:7379 --peers 192.0.2.1:7379", "waiting for a route"),
        (
            "ip link set lo mtu 1227",
            "serve --peer-addr 127.0.0.1:7379 --peers 127.0.0.2:7379",
            "an MTU of 1227 bytes, and links need 1228",
        ),
    ] {
        let folder = tempfile::tempdir().expect("a folder");
        let Some(mut node) = in_container(setup, line, folder.path()) else { return };
        node.errors_until(&[cause]);
    }
}
