//! Tests with two endpoints on loopback: authentication and limits.

#![expect(clippy::disallowed_methods, reason = "the tests wait for their tasks")]

use std::{net::SocketAddr, sync::Arc, time::Duration};

use carillon_proto::peer::{
    Hello, Reply, StreamHead, VERSION, VERSION_OLDEST, Welcome, WhoReply, reply, request,
};
use carillon_system::Contents;
use carillon_system::Tasks;
use quinn::crypto::rustls::{QuicClientConfig, QuicServerConfig};
use rcgen::{BasicConstraints, CertificateParams, IsCa, Issuer, KeyPair};

use super::{
    Credentials, CredentialsError, EndpointKeys, EndpointSettings, Link, PeerEndpoint, PeerError,
    handshakes::HANDSHAKES_PER_ADDRESS_MAX,
};
use crate::Links;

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

fn with_secret() -> Credentials {
    Credentials::from_secrets(b"a secret of these tests", None).expect("a secret")
}

/// Releases before 0.1.0 got a certificate that allowed fast guessing of the secret, and so did anyone who used their name of the protocol.
#[tokio::test]
async fn the_first_handshake_is_refused_with_the_way_to_upgrade() {
    let credentials = with_secret();
    let mut accepts = credentials.server_config(&credentials.name).expect("a configuration");
    let mut dials = credentials.client_config().expect("a configuration");
    accepts.alpn_protocols = vec![b"carillon-peer/1".to_vec()];
    dials.alpn_protocols.clone_from(&accepts.alpn_protocols);
    let accepts =
        quinn::ServerConfig::with_crypto(Arc::new(QuicServerConfig::try_from(accepts).expect("TLS 1.3")));
    let dials = quinn::ClientConfig::new(Arc::new(QuicClientConfig::try_from(dials).expect("TLS 1.3")));
    let (old, node) =
        (quinn::Endpoint::server(accepts, ANY_PORT.into()).expect("a free port"), endpoint(&credentials));
    let accepting = async {
        loop {
            tokio::select! {
                Some(incoming) = old.accept() => assert!(incoming.await.is_err()),
                Some(handshake) = node.accept() => assert!(handshake.await.is_err()),
            }
        }
    };
    let dialling = async {
        let to_node =
            old.connect_with(dials, node.addr().expect("bound"), &credentials.name).expect("can dial");
        let refused = PeerError::from(to_node.await.expect_err("it gets no certificate"));
        assert!(matches!(refused, PeerError::TooOld), "{refused}");
        dial(&node, old.local_addr().expect("bound")).await.expect_err("they have no protocol in common")
    };
    let refused = tokio::select! {
        refused = dialling => refused.to_string(),
        () = accepting => unreachable!(),
    };
    assert!(refused.contains("to version 0.3.0 first, or stop all nodes"), "{refused}");
}

#[tokio::test]
async fn nodes_link_if_they_have_a_secret_in_common() {
    let with = |secret: &str, previous: Option<&str>| {
        Credentials::from_secrets(secret.as_bytes(), previous.map(str::as_bytes)).expect("a secret")
    };
    let (before, during, after) = (with("old", None), with("new", Some("old")), with("new", None));
    for (case, one, other, is_let_in) in [
        ("the change begins", &before, &during, true),
        ("both have both", &during, &during, true),
        ("the change ends", &during, &after, true),
        ("the change is reverted", &during, &with("old", Some("new")), true),
        ("the next change begins", &during, &with("next", Some("new")), true),
        ("the same secret twice", &before, &with("old", Some("old")), true),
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
    let credentials = with_secret();
    let node = Arc::new(endpoint(&credentials));
    let addr = node.addr().expect("bound");
    tokio::spawn(async move {
        while let Some(handshake) = node.accept().await {
            tokio::spawn(handshake);
        }
    });
    // These peers never identify themselves, which is the last part of a handshake.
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

/// Both ends of a new connection between processes with this run, the dialling one first.
async fn connect(from: &PeerEndpoint, to: &PeerEndpoint, run: u64, version: u32) -> (Link, Link) {
    let accepted = async {
        loop {
            // The first packet is answered with a request to prove the address.
            if let Ok(incoming) = to.accept().await.expect("is open").await {
                return incoming.welcome(Welcome { run, version, ..Welcome::default() }).await;
            }
        }
    };
    let hello = Hello { run, version, version_oldest: VERSION_OLDEST, ..Hello::default() };
    tokio::try_join!(from.dial(to.addr().expect("bound"), &hello), accepted).expect("is welcome")
}

/// The link that a node keeps of these two.
fn kept(first: &Link, second: &Link) -> Link {
    let links = Links::default();
    links.set(first.clone());
    links.set(second.clone());
    assert_ne!(first.is_closed(), second.is_closed());
    links.get(first.peer.node).expect("one is open")
}

#[tokio::test]
async fn nodes_that_dial_each_other_keep_the_same_link() {
    let credentials = with_secret();
    let (left, right) = (endpoint(&credentials), endpoint(&credentials));
    let ((left_out, right_in), (right_out, left_in)) =
        tokio::join!(connect(&left, &right, 1, VERSION), connect(&right, &left, 1, VERSION));
    assert_eq!(kept(&left_in, &left_out).is(&left_out), kept(&right_in, &right_out).is(&right_in));
}

#[tokio::test]
async fn a_restarted_peer_keeps_its_newest_link() {
    let credentials = with_secret();
    let (left, right) = (endpoint(&credentials), endpoint(&credentials));
    let (one, _other_end) = connect(&left, &right, 1, VERSION).await;
    let (other, _other_end) = connect(&left, &right, 2, VERSION).await;
    assert!(one.replaces(&other) && other.replaces(&one), "the rank does not matter");
}

#[tokio::test]
async fn requests_share_a_stream() {
    let credentials = with_secret();
    let (node, other) = (endpoint(&credentials), endpoint(&credentials));
    let (link, served) = connect(&other, &node, 1, VERSION).await;
    let serving = tokio::spawn(async move {
        let mut streams = 0;
        while let Ok(mut channel) = served.accept().await {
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
    for _ in 0..3 {
        let answer = link.call(request::Kind::Who(()), Duration::from_secs(10)).await;
        assert!(matches!(answer, Ok(reply::Kind::Who(_))), "{answer:?}");
    }
    link.close("all is answered");
    assert_eq!(serving.await.expect("no panic"), 1);
}
