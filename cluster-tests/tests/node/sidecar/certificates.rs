//! TLS of a sidecar and a bridge: the Redis has its own trust, and files are reloaded.

use std::{fs, process::Command};

use carillon_cluster_tests::{Authority, Cable, Running, Server, Wire, run};

use super::{
    beside, expect_close, guarded_node, logged_in, logging, mistakes::expect_refusal, wait_for, wait_for_page,
};

/// An authority with the certificate `own` for localhost.
fn authority() -> Authority {
    let authority = Authority::new();
    authority.sign("own", &["localhost"]);
    authority
}

/// The paths of the authority, the certificate and its key.
fn files(authority: &Authority) -> [String; 3] {
    ["ca.pem", "own.pem", "own.key"].map(|name| authority.path(name).display().to_string())
}

/// The Redis asks for a client's certificate, unless `more` says otherwise.
fn redis_of(authority: &Authority, more: &str) -> Server {
    let [ca, cert, key] = files(authority);
    Server::redis_of_file(
        &format!("tls-ca-cert-file {ca}\ntls-cert-file {cert}\ntls-key-file {key}\n{more}"),
        true,
    )
}

fn node_of(authority: &Authority, client_auth: &str) -> Server {
    let [ca, cert, key] = files(authority);
    Server::carillon_tls_only(&[
        "--tls-only",
        "--tls-ca-file",
        &ca,
        "--tls-cert-file",
        &cert,
        "--tls-key-file",
        &key,
        "--tls-client-auth",
        client_auth,
    ])
}

fn url(server: &Server) -> String {
    format!("rediss://localhost:{}", server.addr.port())
}

/// Its patience is for outages. The client reconnects to a new sidecar, which has TLS.
#[test]
fn clients_do_not_wait_for_nodes_that_have_turned_tls_on() {
    let (mut plain, with_tls) = (Server::carillon(&[]), node_of(&authority(), "optional"));
    let cable = Cable::to(plain.addr);
    let sidecar = Server::sidecar(&[cable.addr], &[]);
    let mut client = Wire::connect(sidecar.addr);
    client.say("subscribe a");
    wait_for_page(sidecar.admin, "/readyz", 200, "ready");
    cable.lead_to(with_tls.addr);
    plain.kill();
    expect_close(&sidecar, &mut client, "no_node");
    wait_for_page(sidecar.admin, "/readyz", 503, "needs TLS");
}

#[test]
fn the_redis_has_the_authorities_of_the_system_or_its_own() {
    let (ours, provider) = (authority(), authority());
    let (node, managed, inside) =
        (node_of(&ours, "optional"), redis_of(&provider, "tls-auth-clients no"), redis_of(&ours, ""));
    let ([ca, cert, key], [providers, ..]) = (files(&ours), files(&provider));
    for (redis, flags, system, reply) in [
        (&managed, &[][..], &*providers, "1"),
        (&managed, &["--keys-ca-file", &providers], "/dev/null", "2"),
        (&inside, &["--cert-file", &cert, "--key-file", &key], "/dev/null", "1"),
        (&managed, &["--keys-ca-file", &ca], &providers, "ERR"),
    ] {
        let own = ["--to", &url(&node), "--ca-file", &ca, "--keys-at", &url(redis)];
        let (_sidecar, addr, _) =
            logging(&[&own, flags].concat(), &[("SSL_CERT_FILE", system), ("SSL_CERT_DIR", "/dev/null")]);
        assert_eq!(Wire::connect(addr).say("incr n").split(' ').next(), Some(reply), "{flags:?}");
    }
}

#[test]
fn a_pinned_certificate_needs_no_name_and_no_version_3() {
    let (node, provider, other) = (Server::carillon(&[]), authority(), authority());
    for (script, protocol) in [
        ("openssl req -x509 -key own.key -subj /CN=provider -out own.pem", "TLSv1.3"),
        (
            "openssl req -new -key own.key -subj /CN=provider | openssl x509 -req -signkey own.key -out own.pem",
            "TLSv1.3",
        ),
        (
            "openssl req -newkey rsa:2048 -nodes -keyout own.key -subj /CN=provider -out csr && openssl x509 -req -in csr -signkey own.key -out own.pem",
            "TLSv1.2",
        ),
    ] {
        let made =
            Command::new("sh").args(["-c", script]).current_dir(provider.path("")).output().expect("sh runs");
        assert!(made.status.success(), "{made:?}");
        let redis = redis_of(&provider, &format!("tls-auth-clients no\ntls-protocols {protocol}"));
        let sidecar = beside(&node, &url(&redis), &["--keys-ca-file", &files(&provider)[1]]);
        assert_eq!(Wire::connect(sidecar.addr).say("incr n"), "1");
        expect_refusal(&node, &url(&redis), &["--keys-ca-file", &files(&other)[1]], "TLS with");
    }
}

#[test]
fn tls_on_only_one_side_is_a_refusal() {
    let (authority, node, plain) = (authority(), Server::carillon(&[]), Server::redis());
    let (redis, tls_node, [ca, ..]) =
        (redis_of(&authority, ""), node_of(&authority, "optional"), files(&authority));
    expect_refusal(&node, &redis.addr.to_string(), &[], "needs TLS");
    expect_refusal(&node, &url(&plain), &["--keys-ca-file", &ca], "TLS");
    expect_refusal(&node, &url(&redis), &["--keys-ca-file", &ca], "CertificateRequired");
    for (to, words) in [(tls_node.addr.to_string(), "needs TLS"), (url(&node), "has no TLS")] {
        let (_sidecar, _, admin) = logging(&["--to", &to, "--ca-file", &ca], &[]);
        wait_for_page(admin, "/startupz", 503, words);
    }
}

/// The advice was to check the trusted authorities, the name, and whether the nodes have a majority.
#[test]
fn a_missing_or_rejected_certificate_of_the_sidecar_is_named() {
    let (authority, stranger) = (authority(), authority());
    let ([ca, ..], [_, other_cert, other_key]) = (files(&authority), files(&stranger));
    let node = node_of(&authority, "required");
    for (own, words) in [
        (&[][..], "the server requires a client certificate"),
        (
            &["--cert-file", &other_cert, "--key-file", &other_key],
            "the server rejects the client's certificate",
        ),
    ] {
        let flags = ["--to", &url(&node), "--ca-file", &ca, "--patience-s", "2"];
        let (mut sidecar, addr, admin) = logging(&[&flags, own].concat(), &[]);
        wait_for_page(admin, "/startupz", 503, words);
        let mut client = Wire::connect(addr);
        client.tell("ping");
        let log = sidecar.errors_until(&["connection closed"]);
        assert!(log.contains(words) && !log.contains("majority"), "{log}");
    }
}

#[test]
fn sentinels_with_tls_can_announce_an_ip_address() {
    let (authority, node) = (authority(), guarded_node());
    let (redis, [ca, cert, key]) = (redis_of(&authority, ""), files(&authority));
    let sentinel = redis_of(
        &authority,
        &format!(
            "requirepass watch\ntls-replication yes\nsentinel monitor shop 127.0.0.1 {} 1",
            redis.addr.port()
        ),
    );
    let keys_at = format!("rediss+sentinel://localhost:{}/shop", sentinel.addr.port());
    let flags = [
        "--to",
        &node.addr.to_string(),
        "--keys-at",
        &keys_at,
        "--keys-ca-file",
        &ca,
        "--keys-cert-file",
        &cert,
        "--keys-key-file",
        &key,
    ];
    let (_sidecar, addr, _) = logging(&flags, &[("CARILLON_KEYS_SENTINEL_PASSWORD", "watch")]);
    assert_eq!(logged_in(addr).say("incr n"), "1");
}

/// Replaces the authority and all that it has signed, and restarts the servers with that.
fn renew(old: &Authority, servers: [&mut Server; 2]) {
    let new = authority();
    for (from, to) in files(&new).into_iter().zip(files(old)) {
        fs::copy(from, to).expect("copies");
    }
    for server in servers {
        server.kill();
        server.start_again();
    }
}

#[test]
fn a_sidecar_reads_renewed_certificates_and_survives_broken_ones() {
    let authority = authority();
    let (mut node, mut redis, [ca, cert, key]) =
        (node_of(&authority, "optional"), redis_of(&authority, ""), files(&authority));
    let flags = [
        "--to",
        &url(&node),
        "--keys-at",
        &url(&redis),
        "--ca-file",
        &ca,
        "--cert-file",
        &cert,
        "--key-file",
        &key,
    ];
    let (mut sidecar, addr, admin) = logging(&flags, &[]);
    fs::write(&ca, "half").expect("writes");
    sidecar.errors_until(&["keeping the old"]);
    assert_eq!(Wire::connect(addr).say("publish a x;get k"), "0;null");
    renew(&authority, [&mut node, &mut redis]);
    sidecar.errors_until(&["reloaded"]);
    wait_for(&mut Wire::connect(addr), "publish a x;get k", "0;null");
    wait_for_page(admin, "/readyz", 200, "");
}

#[test]
fn a_bridge_reads_renewed_authorities() {
    let authority = authority();
    let (mut node, mut redis, [ca, ..]) =
        (node_of(&authority, "optional"), redis_of(&authority, "tls-auth-clients no"), files(&authority));
    let (from, to) = (url(&redis), url(&node));
    let mut bridge = Running::start(&["bridge", "--from", &from, "--to", &to, "--ca-file", &ca]);
    (0..2).for_each(|_| drop(bridge.errors_until(&["connected"])));
    renew(&authority, [&mut node, &mut redis]);
    (0..2).for_each(|_| drop(bridge.errors_until(&["connected again"])));
    let mut subscriber = Running::subscribed(&["--server", &to, "--ca-file", &ca, "a"]);
    assert_eq!(run(&["pub", "--server", &from, "--ca-file", &ca, "a", "crossed"], &[], b"").output, "1\n");
    assert!(subscriber.line().contains("crossed"));
}
