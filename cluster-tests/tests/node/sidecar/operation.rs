//! Starting, stopping, configuring and observing a sidecar.

use std::{
    io::{self, Write as _},
    net::TcpListener,
    thread,
};

use carillon_cluster_tests::{Authority, Running, Server, Signal, Wire, free_addr, run};
use serde_json::Value;

use super::{expect_close, logging, wait_for_readiness};

#[test]
fn it_starts_before_the_nodes_and_says_what_it_lacks() {
    let mut node = Server::carillon(&[]);
    node.kill();
    let sidecar = Server::sidecar(&[node.addr], &[]);
    let mut client = Wire::connect(sidecar.addr);
    client.tell("incr n");
    wait_for_readiness(&sidecar, 503, &format!("cannot connect to {}", node.addr));
    node.start_again();
    assert_eq!(client.hear(1), "1");
    wait_for_readiness(&sidecar, 200, "ready");
    let status = run(&["status", "--admin-addr", &sidecar.admin.to_string()], &[], b"").output;
    assert!(status.contains("a node answers") && status.contains("clients    1"), "{status}");
}

/// It named only the last one that it had tried, which may be the only node that runs.
#[test]
fn without_a_node_it_names_each_address() {
    let addrs = [(); 3].map(|()| free_addr());
    let sidecar = Server::sidecar(&addrs, &[]);
    wait_for_readiness(&sidecar, 503, "no node answers");
    let status = run(&["status", "--admin-addr", &sidecar.admin.to_string()], &[], b"").output;
    let verdict = status.lines().next().expect("a line");
    assert!(addrs.iter().all(|addr| verdict.contains(&format!("cannot connect to {addr}"))), "{status}");
}

#[test]
fn its_json_has_the_verdict_and_what_clients_have_shown() {
    let mut node = Server::carillon(&[]);
    let sidecar = Server::sidecar(&[node.addr], &[]);
    wait_for_readiness(&sidecar, 200, "ready");
    let status = || -> Value {
        let output = run(&["status", "--json", "--admin-addr", &sidecar.admin.to_string()], &[], b"").output;
        serde_json::from_str(&output).expect("JSON")
    };
    Wire::connect(sidecar.addr).say("lpush jobs x");
    let with_note = status();
    assert!(
        with_note["healthy"] == true && with_note["troubles"][0]["commands"][0] == "lpush",
        "{with_note}"
    );
    node.kill();
    wait_for_readiness(&sidecar, 503, "no node answers");
    let without_node = status();
    assert!(
        without_node["healthy"] == false && without_node["troubles"][0]["trouble"] == "no_node",
        "{without_node}"
    );
}

#[test]
fn a_lost_node_is_reported_and_gets_clients_when_it_is_back() {
    let (mut nodes, addr) = ([(); 2].map(|()| Server::carillon(&[])), free_addr());
    Wire::connect(nodes[1].addr).say("set node second");
    nodes[1].kill();
    let to = format!("{},{}", nodes[0].addr, nodes[1].addr);
    let mut sidecar = Running::start(&["sidecar", "--to", &to, "--client-addr", &addr.to_string()]);
    sidecar.errors_until(&["ready"]);
    let is_at_second = || Wire::connect(addr).say("get node") == "second";
    assert!(!(0..20).any(|_| is_at_second()));
    sidecar.errors_until(&["only one address of --to answers"]);
    nodes[1].start_again();
    nodes[0].kill();
    assert!(is_at_second());
}

#[test]
fn monitor_shows_the_commands_of_clients_and_no_probes() {
    // With one shard, the lines arrive in the order of the commands.
    let node = Server::carillon(&["--shards", "1"]);
    let mut monitor = Wire::connect(node.addr);
    assert_eq!(monitor.say("monitor"), "OK");
    let sidecar = Server::sidecar(&[node.addr], &[]);
    wait_for_readiness(&sidecar, 200, "ready");
    assert_eq!(Wire::connect(sidecar.addr).say("publish news x"), "0");
    let line = monitor.hear(1);
    assert!(line.ends_with(r#""publish" "news" "x""#), "{line}");
}

#[test]
fn without_a_node_it_closes_a_client_after_its_patience() {
    let redis = Server::redis();
    let sidecar = Server::sidecar(&[redis.addr], &["--patience-s", "1"]);
    let mut client = Wire::connect(sidecar.addr);
    client.tell("publish a 1");
    expect_close(&sidecar, &mut client, "no_node");
    wait_for_readiness(&sidecar, 503, "no node of Carillon; name the nodes in --to");
}

#[test]
fn a_node_that_is_too_old_is_not_called_a_redis() {
    let old = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let addr = old.local_addr().expect("an address");
    thread::spawn(move || {
        for mut socket in old.incoming().flatten() {
            // The sidecar may have left already.
            let _ = socket.write_all(b"-ERR unknown subcommand 'RELAY'. Try CARILLON HELP.\r\n");
            let _ = io::copy(&mut socket, &mut io::sink());
        }
    });
    wait_for_readiness(&Server::sidecar(&[addr], &[]), 503, "needs nodes of the sidecar's version");
}

#[test]
fn after_sigterm_it_ends_with_its_last_client() {
    let (node, addr) = (Server::carillon(&[]), free_addr());
    let mut sidecar =
        Running::start(&["sidecar", "--to", &node.addr.to_string(), "--client-addr", &addr.to_string()]);
    sidecar.errors_until(&["ready"]);
    let mut client = Wire::connect(addr);
    client.say("ping");
    sidecar.signal(Signal::TERM);
    sidecar.errors_until(&["stop requested"]);
    client.tell("set last word");
    drop(client);
    assert_eq!(sidecar.code(), Some(0));
    assert_eq!(Wire::connect(node.addr).say("get last"), "word");
}

/// PHP connects for each request, and lost its last message.
#[test]
fn after_sigterm_it_waits_for_a_client_that_is_not_connected() {
    let node = Server::carillon(&[]);
    let (mut sidecar, addr, _) = logging(&["--to", &node.addr.to_string()], &[]);
    sidecar.signal(Signal::TERM);
    sidecar.errors_until(&["stop requested"]);
    for _ in 0..2 {
        assert_eq!(Wire::connect(addr).say("publish a last"), "0");
    }
    assert_eq!(sidecar.code(), Some(0));
}

#[test]
fn a_file_configures_a_unix_socket_and_tls_with_a_certificate() {
    let authority = Authority::new();
    authority.sign("both", &["localhost"]);
    let [ca, cert, key, unix, file] = ["ca.pem", "both.pem", "both.key", "socket", "sidecar.toml"]
        .map(|name| authority.path(name).display().to_string());
    let files = ["--tls-ca-file", &ca, "--tls-cert-file", &cert, "--tls-key-file", &key];
    let node =
        Server::carillon_tls_only(&[&files[..], &["--tls-only", "--tls-client-auth", "required"]].concat());
    let to = format!("rediss://localhost:{}", node.addr.port());
    let settings =
        format!("to = ['{to}']\nca-file = '{ca}'\ncert-file = '{cert}'\nkey-file = '{key}'\nshards = 2");
    std::fs::write(&file, settings).expect("writes");
    let mut sidecar = Running::start(&[
        "sidecar",
        "--config",
        &file,
        "--client-unix",
        &unix,
        "--client-addr",
        "127.0.0.1:0",
    ]);
    assert!(sidecar.errors_until(&["ready"]).contains("shards is no setting of a sidecar"));

    let server = format!("unix://{unix}");
    let mut subscriber = Running::subscribed(&["--server", &server, "a"]);
    let payload = "x".repeat(8_000_000);
    assert_eq!(run(&["pub", "--server", &server, "--lines", "a"], &[], payload.as_bytes()).output, "1\n");
    assert!(subscriber.line().contains(&payload));
}

#[test]
fn the_admin_port_of_the_templates_has_both_families() {
    let line = "sidecar --to 127.0.0.1:1 --admin-addr [::]:9379 --admin-allow-anonymous";
    let ask = r#"until "$0" status --admin-addr 127.0.0.1:9379 && "$0" status --admin-addr "$ADDR"; do sleep 0.1; done; echo reached >&2"#;
    for (is_off, addr) in [(0, "[::1]:9379"), (1, "[::]:9379")] {
        // The setting belongs to the container's own network.
        let setup = format!(
            "echo {is_off} > /proc/sys/net/ipv6/conf/all/disable_ipv6 && {{ ({ask}) > /dev/null & }}"
        );
        let args: Vec<_> = line.split(' ').collect();
        let Some(mut sidecar) = Running::in_container(&setup, &args, &[("ADDR", addr)]) else { return };
        sidecar.errors_until(&["reached"]);
    }
}

#[test]
fn wrong_settings_are_explained_without_their_passwords() {
    let to = free_addr().to_string();
    for (variables, words) in [
        (&[][..], "--to is missing"),
        (&[("CARILLON_TO", "redis://:secret@localhost")], "has a password"),
        (&[("CARILLON_TO", "redis://:secret,secret@localhost")], "has a password"),
        (&[("CARILLON_TO", &to), ("CARILLON_KEYS_AT", "http://:secret@localhost")], "--keys-at"),
        (&[("CARILLON_TO", &to), ("CARILLON_ADMIN_ADDR", "0.0.0.0:0")], "beyond loopback"),
        (
            &[
                ("CARILLON_TO", &format!("rediss://{to}")),
                ("SSL_CERT_FILE", "/dev/null"),
                ("SSL_CERT_DIR", "/dev/null"),
            ],
            "--ca-file is missing",
        ),
        (&[("CARILLON_TO", &to), ("CARILLON_PATIENCE_S", "0")], "from 1 to 900"),
    ] {
        let ended = run(&["sidecar", "--client-addr", "127.0.0.1:0"], variables, b"");
        assert!(
            ended.code == Some(64) && ended.errors.contains(words) && !ended.errors.contains("secret"),
            "{ended:?}"
        );
    }
}
