//! Tests with two endpoints on loopback: authentication and limits.

#![expect(clippy::disallowed_methods, reason = "the tests wait for their tasks")]

use std::{net::SocketAddr, sync::Arc, time::Duration};

use carillon_proto::peer::{
    Hello, Reply, StreamHead, VERSION, VERSION_OLDEST, VERSION_WITH_REUSED_STREAMS, Welcome, WhoReply, reply,
    request,
};
use carillon_system::Contents;
use carillon_system::Tasks;
use rcgen::{BasicConstraints, CertificateParams, IsCa, Issuer, KeyPair};

use super::{
    Credentials, CredentialsError, EndpointKeys, EndpointSettings, PeerEndpoint, PeerError,
    handshakes::HANDSHAKES_PER_ADDRESS_MAX,
};

const ANY_PORT: ([u8; 4], u16) = ([127, 0, 0, 1], 0);

fn endpoint(credentials: &Credentials) -> PeerEndpoint {
    let settings = EndpointSettings { idle: Duration::from_secs(10), keep_alive: Duration::from_secs(1) };
    let keys = EndpointKeys::random().expect("random numbers");
    PeerEndpoint::bind(ANY_PORT.into(), credentials, &keys, settings, &Tasks::default()).expect("a free port")
}

/// Certificates of one authority for different names.
fn certificates() -> impl Fn(&str, &str) -> Result<Credentials, CredentialsError> {
    let key = KeyPair::generate().expect("a key");
    let mut params = CertificateParams::new(Vec::new()).expect("parameters");
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let ca = Contents::new(params.self_signed(&key).expect("a certificate").pem());
    let issuer = Issuer::new(params, key);
    move |own_name, peer_name| {
        let key = KeyPair::generate().expect("a key");
        let params = CertificateParams::new(vec![own_name.to_owned()]).expect("parameters");
        let cert = Contents::new(params.signed_by(&key, &issuer).expect("a certificate").pem());
        Credentials::from_pem_files(&ca, &cert, &Contents::new(key.serialize_pem()), peer_name.to_owned())
    }
}

async fn dial(from: &PeerEndpoint, to: SocketAddr) -> Result<(), PeerError> {
    let hello = Hello { version: VERSION, version_oldest: VERSION_OLDEST, ..Hello::default() };
    from.dial(to, &hello).await.map(drop)
}

#[tokio::test]
async fn a_certificate_with_another_name_is_rejected() {
    let sign = certificates();
    let node = endpoint(&sign("carillon", "carillon").expect("carries its name"));
    let addr = node.addr().expect("bound");
    let accepting = tokio::spawn(async move {
        while let Some(handshake) = node.accept().await {
            if let Ok(incoming) = handshake.await {
                return Some(incoming.hello);
            }
        }
        None
    });
    let mut printer = sign("printer", "printer").expect("carries its name");
    "carillon".clone_into(&mut printer.name);
    let refused = dial(&endpoint(&printer), addr).await.expect_err("it is no node");
    assert!(matches!(refused, PeerError::Untrusted(_)), "{refused}");
    assert!(refused.to_string().contains("--peer-cert-name"), "{refused}");
    assert!(!accepting.is_finished(), "the printer was let in");
    let other = endpoint(&sign("carillon", "carillon").expect("carries its name"));
    let dialling = tokio::spawn(async move { dial(&other, addr).await });
    assert!(accepting.await.expect("no panic").is_some(), "a node is let in");
    dialling.abort();
}

#[test]
fn a_missing_name_in_the_own_certificate_is_reported() {
    let error = certificates()("printer", "carillon").expect_err("other nodes would refuse it").to_string();
    assert!(error.contains("--peer-cert-name") && error.contains("'carillon'"), "{error}");
}

/// Whether a node accepts another one. Both must trust each other.
async fn lets_in(node: &Credentials, other: &Credentials) -> bool {
    let (node, other) = (endpoint(node), endpoint(other));
    let addr = node.addr().expect("bound");
    let accepted = async {
        while let Some(handshake) = node.accept().await {
            if handshake.await.is_ok() {
                return;
            }
        }
    };
    tokio::select! {
        () = accepted => true,
        refused = dial(&other, addr) => {
            assert!(matches!(refused, Err(PeerError::Untrusted(_))), "{refused:?}");
            false
        }
    }
}

/// An older version derives another authority from the secret, which allows fast guessing.
#[tokio::test]
async fn older_versions_are_accepted_until_they_are_disabled() {
    const SECRET: &[u8] = b"a secret of these tests";
    let old = Credentials::of_older_version(SECRET);
    let [upgrading, upgraded] = [true, false].map(|takes_old| Credentials::from_secret(SECRET, takes_old));
    let (upgrading, upgraded) = (upgrading.expect("a secret"), upgraded.expect("a secret"));
    for (one, other, is_let_in) in
        [(&old, &upgrading, true), (&upgrading, &upgraded, true), (&old, &upgraded, false)]
    {
        assert_eq!(lets_in(one, other).await, is_let_in);
        assert_eq!(lets_in(other, one).await, is_let_in);
    }
}

#[tokio::test]
async fn nodes_link_if_they_have_a_secret_in_common() {
    let with = |secret: &str, previous: Option<&str>| {
        Credentials::from_secrets(secret.as_bytes(), previous.map(str::as_bytes), true).expect("a secret")
    };
    let (before, during, after) = (with("old", None), with("new", Some("old")), with("new", None));
    let older_version = Credentials::of_older_version(b"old");
    for (case, one, other, is_let_in) in [
        ("the change begins", &before, &during, true),
        ("both have both", &during, &during, true),
        ("the change ends", &during, &after, true),
        ("the change is reverted", &during, &with("old", Some("new")), true),
        ("the next change begins", &during, &with("next", Some("new")), true),
        ("the same secret twice", &before, &with("old", Some("old")), true),
        ("an older version", &older_version, &during, true),
        ("an older version afterwards", &older_version, &after, false),
        ("the old secret afterwards", &before, &after, false),
        ("the old secret signs another", &with("other", Some("old")), &after, false),
        ("another secret", &with("other", None), &during, false),
    ] {
        assert_eq!(lets_in(one, other).await, is_let_in, "{case}");
        assert_eq!(lets_in(other, one).await, is_let_in, "{case}, the other way");
    }
}

#[tokio::test]
async fn the_number_of_concurrent_handshakes_is_limited() {
    let credentials = Credentials::from_secret(b"a secret of these tests", true).expect("a secret");
    let node = Arc::new(endpoint(&credentials));
    let addr = node.addr().expect("bound");
    tokio::spawn(async move {
        while let Some(handshake) = node.accept().await {
            tokio::spawn(handshake);
        }
    });
    // They never identify themselves, which is the last part of a handshake.
    let silent = endpoint(&credentials);
    let connecting = (0..3 * HANDSHAKES_PER_ADDRESS_MAX).map(|_| silent.connect(addr).expect("can dial"));
    let connections = futures_util::future::join_all(connecting).await;
    let held: Vec<_> = connections.into_iter().filter_map(Result::ok).collect();
    assert_eq!(held.len(), HANDSHAKES_PER_ADDRESS_MAX);
    for connection in &held {
        connection.closed().await;
    }
    // Their timeout is over, so there is room again.
    let again = async {
        while silent.connect(addr).expect("can dial").await.is_err() {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(Duration::from_secs(5), again).await.expect("there is room again");
}

/// The number of streams for three requests with this version.
async fn streams_for_three_requests(version: u32) -> usize {
    let credentials = Credentials::from_secret(b"a secret of these tests", true).expect("a secret");
    let (node, other) = (endpoint(&credentials), endpoint(&credentials));
    let addr = node.addr().expect("bound");
    let serving = tokio::spawn(async move {
        let incoming = loop {
            let handshake = node.accept().await.expect("is open");
            // The first packet is answered with a request to prove the address.
            if let Ok(incoming) = handshake.await {
                break incoming;
            }
        };
        let link = incoming.welcome(Welcome { version, ..Welcome::default() }).await.expect("is welcome");
        let mut streams = 0;
        while let Ok(mut channel) = link.accept().await {
            streams += 1;
            tokio::spawn(async move {
                while channel.receive::<StreamHead>().await.is_ok() {
                    let reply = reply::Kind::Who(WhoReply::default());
                    channel.send(&Reply { kind: Some(reply) }).await.expect("the other one waits");
                }
            });
        }
        streams
    });
    let hello = Hello { version, version_oldest: VERSION_OLDEST, ..Hello::default() };
    let link = other.dial(addr, &hello).await.expect("is welcome");
    for _ in 0..3 {
        let answer = link.call(request::Kind::Who(()), Duration::from_secs(10)).await;
        assert!(matches!(answer, Ok(reply::Kind::Who(_))), "{answer:?}");
    }
    link.close("all is answered");
    serving.await.expect("no panic")
}

#[tokio::test]
async fn requests_share_a_stream_if_the_peer_supports_it() {
    assert_eq!(streams_for_three_requests(VERSION_WITH_REUSED_STREAMS).await, 1);
    assert_eq!(streams_for_three_requests(VERSION_WITH_REUSED_STREAMS - 1).await, 3);
}
