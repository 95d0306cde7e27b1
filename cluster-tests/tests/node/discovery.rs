//! Clients that are configured for Redis Cluster or Redis Sentinel: a node gives the replies of Redis, with its own
//! address. `compat/discovery.test.mjs` runs the real clients.

use std::{
    fs,
    net::{Shutdown, SocketAddr},
    process::{Child, Command, Stdio},
    time::Duration,
};

use carillon_cluster_tests::{Ports, Server, Wire, command, eventually};
use carillon_proto::resp::Value;

const PATIENCE: Duration = Duration::from_secs(10);

/// The replies to requests, which `;` separates, with the names for ports and ids of this server.
fn conversation(addr: SocketAddr, ports: &[(u16, &str)], requests: &str) -> String {
    let mut wire = Wire::connect(addr);
    for request in requests.split(';') {
        wire.send(&command(&request.split_whitespace().collect::<Vec<_>>()));
    }
    let _ = wire.socket.shutdown(Shutdown::Write);
    let mut text = String::from_utf8_lossy(&wire.bytes_until_end()).replace("\r\n", "|");
    for (port, name) in ports {
        text = text.replace(&port.to_string(), name);
    }
    let is_id = |word: &str| word.len() == 40 && word.bytes().all(|byte| byte.is_ascii_hexdigit());
    let words = text.split_inclusive(|letter: char| !letter.is_ascii_alphanumeric());
    words.map(|word| if word.get(..40).is_some_and(is_id) { "ID " } else { word }).collect()
}

#[test]
fn cluster_clients_get_the_replies_of_a_redis_cluster_with_one_node() {
    let redis = Server::redis_with(&["--cluster-enabled", "yes", "--cluster-announce-ip", "127.0.0.1"]);
    let mut operator = Wire::connect(redis.addr);
    assert_eq!(operator.ask(&["cluster", "addslotsrange", "0", "16383"]), Value::Simple("OK".into()));
    let is_up = || match operator.ask(&["cluster", "info"]) {
        Value::Bulk(text) => String::from_utf8_lossy(&text).contains("cluster_state:ok").then_some(()),
        _ => None,
    };
    eventually(PATIENCE, is_up).expect("the cluster is up");
    let carillon = Server::carillon(&["--cluster-facade"]);
    for requests in [
        "cluster slots;cluster shards;cluster info;cluster links;cluster myid;info cluster",
        "cluster keyslot a;cluster keyslot a{b}c;cluster keyslot {};cluster keyslot {}x;cluster keyslot a{b;cluster keyslot {b}{c}",
        "cluster countkeysinslot 0;cluster countkeysinslot x;cluster countkeysinslot 16384;cluster countkeysinslot -1",
        "cluster getkeysinslot 0 1;cluster getkeysinslot 0 -1;cluster getkeysinslot 16384 1;cluster getkeysinslot 0 x",
        "cluster replicas nobody;cluster slaves nobody;cluster count-failure-reports nobody;cluster nosuch;cluster",
        "readonly;readwrite;asking;spublish a b;ssubscribe c;sunsubscribe c",
    ] {
        for protocol in ["", "hello 3;"] {
            let answer = |server: &Server| {
                let text = conversation(
                    server.addr,
                    &[(server.addr.port(), "PORT")],
                    &format!("{protocol}{requests}"),
                );
                // The greeting contains the version and the connection's id.
                text.split_once("modules").map(|(_, rest)| rest.to_owned()).unwrap_or(text)
            };
            assert_eq!(answer(&carillon), answer(&redis), "{protocol}{requests}");
        }
    }
    let nodes = |server: &Server| {
        let text = conversation(server.addr, &[(server.addr.port(), "PORT")], "cluster nodes");
        let words: Vec<String> = text.split_whitespace().map(str::to_owned).collect();
        // Redis has a second port for other nodes.
        (words[1].split_once('@').expect("two ports").0.to_owned(), words[2..].to_vec())
    };
    assert_eq!(nodes(&carillon), nodes(&redis));
    let id = operator_id(&carillon);
    let mut wire = Wire::connect(carillon.addr);
    assert_eq!(wire.ask(&["cluster", "replicas", &id]), Value::Array(Vec::new()));
    assert_eq!(wire.ask(&["cluster", "count-failure-reports", &id]), Value::Integer(0));
}

fn operator_id(server: &Server) -> String {
    let Value::Bulk(id) = Wire::connect(server.addr).ask(&["cluster", "myid"]) else { panic!("an id") };
    String::from_utf8(id).expect("hexadecimal digits")
}

/// A Sentinel of Redis that watches a redis-server.
struct Sentinel {
    process: Child,
    addr: SocketAddr,
    _ports: Ports,
    _folder: tempfile::TempDir,
}

impl Sentinel {
    fn start(watched: SocketAddr) -> Self {
        let folder = tempfile::tempdir().expect("a temporary folder");
        let mut ports = Ports::take();
        let addr = ports.next_addr();
        let configuration = format!(
            "port {}\nbind 127.0.0.1\nsentinel monitor mymaster {} {} 2\n",
            addr.port(),
            watched.ip(),
            watched.port()
        );
        let path = folder.path().join("sentinel.conf");
        fs::write(&path, configuration).expect("a file");
        let mut command = Command::new("redis-server");
        command.arg(&path).arg("--sentinel").current_dir(&folder).stdout(Stdio::null());
        let process = command.spawn().expect("redis-server is installed");
        let sentinel = Self { process, addr, _ports: ports, _folder: folder };
        let answers = || std::net::TcpStream::connect(addr).ok();
        eventually(PATIENCE, answers).expect("the Sentinel answers");
        sentinel
    }
}

impl Drop for Sentinel {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

#[test]
fn sentinel_clients_get_the_replies_of_a_redis_sentinel() {
    let redis = Server::redis();
    let _replica =
        Server::redis_with(&["--replicaof", &redis.addr.ip().to_string(), &redis.addr.port().to_string()]);
    let has_replica = || conversation(redis.addr, &[], "info replication").contains("slave0:").then_some(());
    eventually(PATIENCE, has_replica).expect("the replica connects");
    let reference = Sentinel::start(redis.addr);
    let mut ports = Ports::take();
    let sentinel = ports.next_addr();
    let carillon = Server::carillon(&["--sentinel-addr", &sentinel.to_string()]);
    for requests in [
        "ping;ping x;sentinel get-master-addr-by-name mymaster;sentinel sentinels mymaster",
        "sentinel;sentinel nosuch;sentinel master;sentinel masters x;get a;config get *;time;ssubscribe x;role",
        "client setname x;client getname;acl whoami;command count x;hello 4;select 0;multi",
        "subscribe +switch-master;psubscribe * +sdown;ping;ping x;unsubscribe;punsubscribe;punsubscribe;ping",
        "info nosuch;sentinel help x",
        "subscribe a a b;unsubscribe c;unsubscribe a b;unsubscribe",
    ] {
        for protocol in ["", "hello 3;"] {
            let requests = format!("{protocol}{requests}");
            let answer = |addr, port| {
                let text = conversation(addr, &[(port, "PORT")], &requests);
                text.split_once("modules").map(|(_, rest)| rest.to_owned()).unwrap_or(text)
            };
            let expected = answer(reference.addr, redis.addr.port());
            assert_eq!(answer(sentinel, carillon.addr.port()), expected, "{requests}");
        }
    }
    for addr in [reference.addr, sentinel] {
        let help = conversation(addr, &[], "sentinel help");
        assert!(help.contains("|+SENTINEL <subcommand>") && help.contains("|+MASTERS|"), "{help}");
    }
    // Clients read fields by name. Times and counters differ.
    let names = |addr| {
        let Value::Array(fields) = Wire::connect(addr).ask(&["sentinel", "master", "mymaster"]) else {
            panic!("fields")
        };
        fields.into_iter().step_by(2).collect::<Vec<_>>()
    };
    assert_eq!(names(sentinel), names(reference.addr));
    let of_replica = |addr| {
        let Value::Array(replicas) = Wire::connect(addr).ask(&["sentinel", "replicas", "mymaster"]) else {
            panic!("a list")
        };
        let [Value::Array(fields)] = &replicas[..] else { return None };
        Some(fields.iter().step_by(2).cloned().collect::<Vec<_>>())
    };
    let expected =
        eventually(PATIENCE, || of_replica(reference.addr)).expect("the Sentinel finds the replica");
    assert_eq!(of_replica(sentinel), Some(expected));
}

#[test]
fn messages_do_not_reach_the_sentinel_port() {
    let mut ports = Ports::take();
    let sentinel = ports.next_addr();
    let carillon = Server::carillon(&["--sentinel-addr", &sentinel.to_string()]);
    let mut listener = Wire::connect(sentinel);
    listener.ask(&["psubscribe", "*"]);
    listener.ask(&["subscribe", "news"]);
    let mut publisher = Wire::connect(carillon.addr);
    assert_eq!(publisher.ask(&["publish", "news", "x"]), Value::Integer(0));
    assert_eq!(publisher.ask(&["pubsub", "numpat"]), Value::Integer(0));
    assert_eq!(
        listener.ask(&["ping"]),
        Value::Array(vec![Value::Bulk(b"pong".into()), Value::Bulk(b"".into())])
    );
    for number in 0..62 {
        listener.ask(&["subscribe", &format!("channel-{number}")]);
    }
    let Value::Error(error) = listener.ask(&["subscribe", "one-more"]) else { panic!("there is a limit") };
    assert!(error.contains("client port"), "{error}");
    let Value::Error(error) = Wire::connect(carillon.addr).ask(&["sentinel", "masters"]) else {
        panic!("some clients would treat this server as a Sentinel")
    };
    assert!(error.contains("unknown command"), "{error}");
}

#[test]
fn the_sentinel_port_has_the_password_of_the_node_unless_it_is_open() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let file = folder.path().join("password");
    fs::write(&file, "secret").expect("a file");
    let start = |more: &[&str]| {
        let mut ports = Ports::take();
        let sentinel = ports.next_addr();
        let flags =
            ["--sentinel-addr", &sentinel.to_string(), "--password-file", &file.display().to_string()];
        (Server::carillon(&[&flags, more].concat()), sentinel, ports)
    };
    let asked = ["sentinel", "get-master-addr-by-name", "any"];
    let is_error = |value: Value, text: &str| {
        assert!(matches!(&value, Value::Error(error) if error.contains(text)), "{value:?}");
    };
    let (_server, closed, _ports) = start(&[]);
    let mut wire = Wire::connect(closed);
    is_error(wire.ask(&asked), "NOAUTH");
    assert_eq!(wire.ask(&["auth", "secret"]), Value::Simple("OK".into()));
    assert!(matches!(wire.ask(&asked), Value::Array(_)));
    is_error(wire.ask(&["client", "list"]), "unknown command");

    let (_server, open, _ports) = start(&["--sentinel-allow-anonymous"]);
    let mut wire = Wire::connect(open);
    assert!(matches!(wire.ask(&["hello", "3"]), Value::Map(_)));
    assert!(matches!(wire.ask(&asked), Value::Array(_)));
    for request in
        [&["client", "kill", "type", "normal"][..], &["acl", "list"], &["acl", "setuser", "eve", "on"]]
    {
        is_error(wire.ask(request), "unknown command");
    }
}

#[test]
fn nodes_announce_one_address_for_all_of_them() {
    let mut ports = Ports::take();
    let sentinel = ports.next_addr().to_string();
    let announced = ["--announce-client-addr", "carillon.chat.svc:7000", "--sentinel-addr", &sentinel];
    let carillon = Server::carillon(&[&announced[..], &["--cluster-facade"]].concat());
    let mut wire = Wire::connect(sentinel.parse().expect("an address"));
    let text = |text: &str| Value::Bulk(text.into());
    let address = Value::Array(vec![text("carillon.chat.svc"), text("7000")]);
    assert_eq!(wire.ask(&["sentinel", "get-master-addr-by-name", "chat"]), address);
    let slots = format!("{:?}", Wire::connect(carillon.addr).ask(&["cluster", "slots"]));
    assert!(slots.contains("Integer(7000)"), "{slots}");
    let id = operator_id(&carillon);
    let other = Server::carillon(&["--cluster-facade", "--announce-client-addr", "carillon.chat.svc:7000"]);
    assert_eq!(operator_id(&other), id, "clients see both nodes as one server");
    let own = Server::carillon(&["--cluster-facade"]);
    let slots = conversation(own.addr, &[(own.addr.port(), "PORT")], "cluster slots");
    assert!(slots.contains("127.0.0.1") && slots.contains(":PORT"), "{slots}");
}

/// .NET's client (`StackExchange.Redis`, used by `SignalR`) asks every server whether it is a Sentinel or a member of
/// a Redis Cluster. With the wrong answer, it looks for other servers.
#[test]
fn the_handshake_of_dotnet_clients_gets_the_replies_of_a_redis_without_cluster() {
    let (carillon, redis) = (Server::carillon(&[]), Server::redis());
    for request in [
        "client setname app",
        "config get timeout",
        "config get slave-read-only",
        "config get databases",
        "sentinel masters",
        "cluster nodes",
        "echo tracer",
        "subscribe __Booksleeve_MasterChanged",
    ] {
        let reply = |server: &Server| conversation(server.addr, &[], request);
        assert_eq!(reply(&carillon), reply(&redis), "{request}");
    }
    let replication = |server: &Server| conversation(server.addr, &[], "info replication");
    for field in ["role:master|", "connected_slaves:0|"] {
        assert!(replication(&carillon).contains(field) && replication(&redis).contains(field), "{field}");
    }
}
