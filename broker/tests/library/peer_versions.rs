//! Tests nodes with different versions of the peer protocol, as during an upgrade: a real node in this
//! process, and a peer that behaves like a later build.

use std::{
    net::{SocketAddr, UdpSocket},
    path::Path,
    process::Command,
    time::{Duration, Instant},
};

use carillon_broker::{Broker, config::Settings};
use carillon_mesh::quic::{Credentials, EndpointKeys, EndpointSettings, Link, PeerEndpoint, PeerError};
use carillon_proto::peer::{
    Hello, NamesPart, PeerRequest, QueryRequest, Refusal, Reply, StreamHead, VERSION, VERSION_OLDEST,
    query_request, reply, request, stream_head,
};
use carillon_system::Tasks;
use prost::Message as _;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

/// Timeout for the node's start.
const PATIENCE: Duration = Duration::from_secs(10);

/// Fields 98 (a number) and 99 (a string), which no message of this build has.
const UNKNOWN_FIELDS: [u8; 9] = [0x90, 0x06, 0x01, 0x9a, 0x06, 0x03, b'n', b'e', b'w'];

const WAYS_TO_UPGRADE: &str = "upgrade all nodes to version 0.3.0 first, or stop all nodes";

/// The settings of a node of this build, and its address for peers.
fn node_settings(data: &Path, secret: &Path) -> (Settings, SocketAddr) {
    // This port was free a moment ago.
    let addr = UdpSocket::bind("127.0.0.1:0").and_then(|socket| socket.local_addr()).expect("a free port");
    let settings = Settings::default()
        .client_addr(([127, 0, 0, 1], 0))
        .admin_addr(([127, 0, 0, 1], 0))
        .peer_addr(addr)
        .cluster_secret_file(secret)
        .data_dir(data);
    (settings, addr)
}

/// Starts a cluster of one.
async fn start_node(folder: &Path, secret: &Path) -> (Broker, SocketAddr) {
    let (settings, addr) = node_settings(&folder.join("data"), secret);
    (Broker::start(settings.expect(1)).await.expect("starts"), addr)
}

/// The endpoint of another node with the same secret.
fn peer_endpoint(secret: &Path) -> PeerEndpoint {
    let credentials =
        Credentials::from_secret_files(&secret.to_path_buf().into(), None).expect("a good secret");
    let times = EndpointSettings { idle: Duration::from_secs(2), keep_alive: Duration::from_millis(500) };
    let keys = EndpointKeys::random().expect("random numbers");
    let local = "127.0.0.1:0".parse().expect("an address");
    PeerEndpoint::bind(local, &credentials, &keys, times, &Tasks::default()).expect("a free port")
}

/// The first frame of a node with these versions.
fn hello(version_oldest: u32, version: u32) -> Hello {
    Hello { version, version_oldest, run: 7, name: "another".into(), ..Hello::default() }
}

/// Retries until the node answers.
async fn dial(endpoint: &PeerEndpoint, addr: SocketAddr, hello: &Hello) -> Result<Link, PeerError> {
    let start = Instant::now();
    loop {
        match endpoint.dial(addr, hello).await {
            Err(PeerError::Connection(_) | PeerError::Timeout(_)) if start.elapsed() < PATIENCE => {}
            dialled => return dialled,
        }
    }
}

async fn is_answered(link: &Link) -> bool {
    let answer = link.call(request::Kind::Who(()), PATIENCE).await;
    matches!(answer, Ok(reply::Kind::Who(who)) if who.expect == 1)
}

/// A frame with a message of a later version.
fn frame(message: &[u8]) -> bytes::Bytes {
    let mut frame = Vec::new();
    prost::encode_length_delimiter(message.len(), &mut frame).expect("a vector grows");
    frame.extend_from_slice(message);
    frame.into()
}

#[tokio::test]
async fn the_next_protocol_version_is_compatible_and_later_ones_are_rejected() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let secret = folder.path().join("secret");
    std::fs::write(&secret, "a secret that only this test's nodes know\n").expect("writes the secret");
    let (_broker, addr) = start_node(folder.path(), &secret).await;
    let endpoint = peer_endpoint(&secret);

    // The next version, which still supports this one.
    let link = dial(&endpoint, addr, &hello(VERSION, VERSION + 1)).await.expect("welcome");
    assert_eq!(link.peer.version, VERSION);
    assert!(is_answered(&link).await);

    // Unknown fields of a request are ignored.
    let known = PeerRequest { kind: Some(request::Kind::Who(())) };
    let head = StreamHead { kind: Some(stream_head::Kind::Request(known)) };
    let mut channel = link.open().await.expect("a stream");
    let extended = [&head.encode_to_vec()[..], &UNKNOWN_FIELDS].concat();
    channel.sender.write_chunk(frame(&extended)).await.expect("is taken");
    let answer: Reply = channel.receive().await.expect("an answer");
    assert!(matches!(answer.kind, Some(reply::Kind::Who(_))), "{answer:?}");

    // An unknown kind of stream ends only that stream.
    let mut channel = link.open().await.expect("a stream");
    channel.sender.write_chunk(frame(&UNKNOWN_FIELDS)).await.expect("is taken");
    assert!(channel.receive::<Reply>().await.is_err());
    assert!(is_answered(&link).await, "the link is as good as before");

    // Without a common version, the error says in one line what to do.
    let to_older = dial(&endpoint, addr, &hello(VERSION + 1, VERSION + 2)).await;
    assert!(matches!(to_older, Err(PeerError::TooOld)), "{to_older:?}");
    match dial(&endpoint, addr, &hello(1, VERSION_OLDEST - 1)).await {
        Err(PeerError::Refused(Refusal { is_temporary: false, text, .. })) => {
            assert!(
                text.starts_with("the connecting node speaks versions 1 to 10 of the peer protocol"),
                "{text}"
            );
            assert!(text.contains(WAYS_TO_UPGRADE), "{text}");
        }
        other => panic!("{other:?}"),
    }
}

/// The node reported a lost majority, with the advice to form a new cluster, while the other nodes served.
#[tokio::test]
async fn a_member_that_skips_a_release_says_how_to_upgrade() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let archive = concat!(env!("CARGO_MANIFEST_DIR"), "/../cluster-tests/released/data-6584c1d.tar.gz");
    let unpacked = Command::new("tar").args(["-xzf", archive, "-C"]).arg(folder.path()).status();
    assert!(unpacked.expect("tar can be run").success());
    let secret = folder.path().join("secret");
    let old = peer_endpoint(&secret);
    let start = async |name: &str, peer: SocketAddr| {
        let (settings, addr) = node_settings(&folder.path().join(name), &secret);
        (Broker::start(settings.name(name).peers([peer.to_string()]).expect(3)).await.expect("starts"), addr)
    };
    let refusing = async {
        while let Some(handshake) = old.accept().await {
            let Ok(incoming) = handshake.await else { continue };
            // The words of version 0.1.0.
            incoming
                .refuse(Refusal::lasting("this node speaks none of them; upgrade one version at a time"))
                .await;
        }
    };
    let reasons = async {
        let (member, addr) = start("n0", old.addr().expect("bound")).await;
        let (newcomer, _) = start("n3", addr).await;
        for node in [&member, &newcomer] {
            let reason = loop {
                match node.status().await["reason"].as_str() {
                    Some(reason) if reason.contains(WAYS_TO_UPGRADE) => break reason.to_owned(),
                    _ => tokio::time::sleep(Duration::from_millis(50)).await,
                }
            };
            assert!(!reason.contains("majority"), "{reason}");
        }
    };
    tokio::select! {
        () = refusing => unreachable!(),
        found = tokio::time::timeout(6 * PATIENCE, reasons) => found.expect("both say how to upgrade"),
    }
}

#[tokio::test]
async fn a_change_of_keys_raises_the_format_of_the_folder() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let secret = folder.path().join("secret");
    std::fs::write(&secret, "a secret that only this test's nodes know\n").expect("writes the secret");
    let (broker, _) = start_node(folder.path(), &secret).await;
    broker.ready().await.expect("is a cluster of one");
    let mut client =
        tokio::net::TcpStream::connect(broker.client_addr().expect("a port")).await.expect("it serves");
    client.write_all(b"set a b\r\n").await.expect("is taken");
    assert_eq!(client.read_u8().await.expect("a reply"), b'+');
    assert_eq!(std::fs::read_to_string(folder.path().join("data/format")).expect("a file"), "8\n");
}

#[tokio::test]
async fn only_members_get_names_or_their_digests() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let secret = folder.path().join("secret");
    std::fs::write(&secret, "a secret that only this test's nodes know\n").expect("writes the secret");
    let (broker, addr) = start_node(folder.path(), &secret).await;
    broker.ready().await.expect("is a cluster of one");
    let _subscription = broker.client().subscribe(["abc"]).await.expect("subscribes");
    let endpoint = peer_endpoint(&secret);

    let stranger = dial(&endpoint, addr, &hello(VERSION_OLDEST, VERSION)).await.expect("welcome");
    let Ok(reply::Kind::Who(who)) = stranger.call(request::Kind::Who(()), PATIENCE).await else {
        panic!("it says who it is")
    };
    let question = |as_digests| {
        let what = Some(query_request::What::Matching("a*".into()));
        request::Kind::Query(QueryRequest { of: None, wants_roster: false, kind: 0, what, as_digests })
    };
    let refused = stranger.call(question(false), PATIENCE).await;
    assert!(matches!(refused, Err(PeerError::Refused(_))), "{refused:?}");

    // As a member that this node does not know yet.
    let member = Hello { cluster_id: who.cluster_id, node: 1_000_000, ..hello(VERSION_OLDEST, VERSION) };
    let link = dial(&endpoint, addr, &member).await.expect("welcome");
    let names = vec![bytes::Bytes::from_static(b"abc")];
    let part = |names, digests| reply::Kind::Part(NamesPart { names, digests, is_last: true });
    for (question, expected) in [
        (question(false), part(names, vec![])),
        // The start of its SHA-256.
        (question(true), part(vec![], vec![0xba78_16bf_8f01_cfea])),
    ] {
        let mut channel = link.ask(question).await.expect("a stream");
        let mut answer = channel.next_reply().await.expect("an answer");
        // A busy node first says that it is still listing.
        if answer == reply::Kind::Part(NamesPart::default()) {
            answer = channel.next_reply().await.expect("the list");
        }
        assert_eq!(answer, expected);
    }
}
