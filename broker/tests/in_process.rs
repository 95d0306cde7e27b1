//! Tests of clients without a socket, for a node in the same process.

#[path = "../examples/common/mod.rs"]
mod common;

use std::{io, path::Path, sync::Arc, time::Duration};

use carillon_broker::{Broker, Contents, Settings};
use carillon_client::{
    Address, Client, ClientError, ClientSettings, Endpoint, Event, GapCause, LossCause, Message, SlowReader,
    Subscription, Value, Via,
};

const PATIENCE: Duration = Duration::from_secs(30);

fn settings(data: &Path) -> Settings {
    let any_port = ([127, 0, 0, 1], 0);
    Settings::default().client_addr(any_port).admin_addr(any_port).data_dir(data).drain_ms(100)
}

async fn start(settings: Settings) -> Broker {
    let broker = Broker::start(settings).await.expect("starts");
    tokio::time::timeout(PATIENCE, broker.ready()).await.expect("in time").expect("takes clients");
    broker
}

fn over_a_socket(broker: &Broker) -> Client {
    let addr = broker.client_addr().expect("a port without TLS");
    Client::new(&addr.to_string()).expect("an address")
}

async fn next(subscription: &mut Subscription) -> Event {
    let event = tokio::time::timeout(PATIENCE, subscription.next()).await.expect("in time");
    event.expect("goes on").expect("goes on")
}

async fn message(subscription: &mut Subscription) -> Message {
    match next(subscription).await {
        Event::Message(message) => message,
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn in_process_and_socket_clients_receive_and_count_the_same() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    // The password only applies to socket clients.
    let settings = settings(&folder.path().join("data")).password_file(Contents::new("secret")).shards(2);
    let broker = start(settings).await;
    let (client, addr) = (broker.client(), broker.client_addr().expect("a port without TLS"));
    let outside = Client::new(&format!("redis://:secret@{addr}")).expect("an address");
    let mut own =
        client.subscription().channels(["news"]).patterns(["n?ws"]).open().await.expect("subscribes");
    let mut twin = broker.client().subscribe(["news"]).await.expect("subscribes");
    let mut other = outside.subscribe(["news"]).await.expect("subscribes");
    let mut shard = client.subscription().shard_channels(["news"]).open().await.expect("subscribes");
    let counts = client.request(["pubsub", "numsub", "news"]).await.expect("answers");
    assert_eq!(counts, Value::Array(vec![Value::Bulk(b"news".to_vec()), Value::Integer(3)]));
    for (publisher, len) in [(&client, 10), (&outside, 100_000)] {
        let payload = vec![b'x'; len];
        assert_eq!(publisher.publish("news", &payload).await.expect("publishes"), 4);
        let heard = [message(&mut own).await, message(&mut own).await, message(&mut twin).await];
        let via: Vec<&Via> = heard.iter().map(|message| &message.via).collect();
        assert_eq!(via, [&Via::Channel, &Via::Pattern("n?ws".into()), &Via::Channel]);
        assert!(heard.iter().all(|message| message.payload == payload && message.channel == "news"));
        // Both subscriptions share the same memory.
        assert_eq!(heard[0].payload.as_ptr(), heard[1].payload.as_ptr());
        assert_eq!(message(&mut other).await.payload, payload);
        assert_eq!(publisher.spublish("news", "s").await.expect("publishes"), 1);
        assert_eq!(message(&mut shard).await.payload, "s");
    }
    drop(own);
    // Dropping the subscription sends its end in the background.
    while client.publish("news", "").await.expect("publishes") != 2 {}
    broker.shutdown().await.expect("ends in order");
}

#[tokio::test]
async fn an_in_process_client_that_does_not_read_is_told_about_dropped_messages() {
    const MESSAGES: u64 = 3_000;
    let folder = tempfile::tempdir().expect("a temporary folder");
    let limited = settings(folder.path()).outbox_bytes_max(2 << 20).outbox_soft_bytes(0);
    let broker = start(limited).await;
    let publisher = over_a_socket(&broker);
    for policy in [SlowReader::Block, SlowReader::Drop, SlowReader::End] {
        let mut bounds = ClientSettings::default();
        (bounds.slow_reader, bounds.unread_bytes_max) = (policy, 64 * 1024);
        bounds.connection.unread_bytes_max = 64 * 1024;
        let client = broker.client_with(Vec::new(), bounds);
        let mut subscription = client.subscribe(["flood"]).await.expect("subscribes");
        let payload = |number: u64| [&number.to_be_bytes()[..], &[0; 10_000]].concat();
        for number in 0..MESSAGES {
            publisher.publish("flood", payload(number)).await.expect("publishes");
        }
        // Messages arrive in order, and the stream reports each missing part once.
        let (mut expected, mut may_miss, mut closed_for) = (0, false, None);
        while expected < MESSAGES {
            let next = tokio::time::timeout(PATIENCE, subscription.next()).await.expect("in time");
            match next.expect("has not ended") {
                Ok(Event::Message(message)) => {
                    let number = u64::from_be_bytes(message.payload[..8].try_into().expect("a number"));
                    assert!(
                        number == expected || may_miss && number > expected,
                        "{number} is not {expected}"
                    );
                    (expected, may_miss) = (number + 1, false);
                }
                Ok(Event::Gap(gap)) => {
                    may_miss = true;
                    if let GapCause::Overflow { dropped } = gap.cause {
                        (expected, may_miss) = (expected + dropped, false);
                    }
                }
                Ok(Event::Interrupted(lost)) => closed_for = Some(lost.cause),
                Ok(_) => {}
                Err(ClientError::Overflow { .. }) if policy == SlowReader::End => break,
                Err(error) => panic!("{error}"),
            }
        }
        if policy == SlowReader::Block {
            let is_right = matches!(closed_for, Some(LossCause::ClosedBecause("outbox_hard_limit")));
            assert!(is_right, "30 MB do not fit into 2: {closed_for:?}");
        }
    }
    broker.shutdown().await.expect("ends in order");
}

/// Three nodes with short leases, and their settings.
async fn three_nodes(folder: &Path) -> ([Broker; 3], Vec<Settings>) {
    let cluster = common::cluster(3, folder).expect("free ports").into_iter();
    let cluster: Vec<Settings> =
        cluster.map(|node| node.drain_ms(100).lease_ms(1_500).eviction_ms(2_500)).collect();
    let mut nodes = Vec::new();
    for settings in &cluster {
        nodes.push(Broker::start(settings.clone()).await.expect("starts"));
    }
    for node in &nodes {
        tokio::time::timeout(PATIENCE, node.ready()).await.expect("in time").expect("is in the view");
    }
    let all_vote = async {
        while nodes[0].status().await["voters"].as_array().map(Vec::len) != Some(3) {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(PATIENCE, all_vote).await.expect("the nodes get their votes");
    (nodes.try_into().expect("three nodes"), cluster)
}

/// A log that holds the thread `cluster` for a second, just after it has disconnected the clients.
struct SlowLog;

impl io::Write for SlowLog {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        if String::from_utf8_lossy(line).contains("fenced: disconnected") {
            std::thread::sleep(Duration::from_secs(1));
        }
        io::stderr().write(line)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[tokio::test]
async fn a_node_is_not_ready_once_its_clients_know_that_it_is_fenced() {
    tracing_subscriber::fmt().with_writer(|| SlowLog).with_ansi(false).init();
    let folder = tempfile::tempdir().expect("a temporary folder");
    let ([first, second, third], _) = three_nodes(folder.path()).await;
    let client = first.client();
    let mut own = client.subscribe(["c"]).await.expect("subscribes");
    second.shutdown().await.expect("leaves in order");

    let told = async {
        assert!(matches!(next(&mut own).await, Event::Interrupted(_)));
        let why = first.readiness().expect_err("it is fenced");
        assert!(why.starts_with("fenced: "), "{why}");
        assert_eq!(first.status().await["in_view"], false);
    };
    tokio::join!(told, third.shutdown()).1.expect("leaves in order");
    first.shutdown().await.expect("ends in order");
}

#[tokio::test]
async fn a_fenced_node_closes_in_process_clients_and_they_resume_when_it_is_back() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let ([first, second, third], cluster) = three_nodes(folder.path()).await;
    let (client, elsewhere) = (first.client(), second.client());
    let mut own = client.subscribe(["c"]).await.expect("subscribes");
    // Clients inside a process also belong to the whole cluster.
    assert_eq!(elsewhere.publish("c", "1").await.expect("publishes"), 1);
    assert_eq!(message(&mut own).await.payload, "1");

    second.shutdown().await.expect("leaves in order");
    third.shutdown().await.expect("leaves in order");
    let Event::Interrupted(lost) = next(&mut own).await else { panic!("the node has no majority any more") };
    assert!(matches!(lost.cause, LossCause::ClosedBecause("fenced")), "{lost}");
    // It may have entered the view again with the last vote of the third node, for one lease.
    let is_fenced = async {
        while first.readiness().is_ok() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(PATIENCE, is_fenced).await.expect("it cannot serve alone");

    let second = start(cluster[1].clone()).await;
    let mut has_gone_on = false;
    loop {
        // Nothing was published in between, but the client cannot know that: it may report a gap.
        match next(&mut own).await {
            Event::Gap(_) | Event::Resumed => has_gone_on = true,
            Event::Message(message) => {
                assert!(has_gone_on && message.payload == "2", "{message:?}");
                break;
            }
            _ => {}
        }
        if has_gone_on {
            second.client().publish("c", "2").await.expect("publishes");
        }
    }
    for node in [second, first] {
        node.shutdown().await.expect("ends in order");
    }
}

/// It has what this node missed while it was fenced.
#[tokio::test]
async fn another_node_serves_clients_through_the_one_in_their_process() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let mut nodes = Vec::new();
    for settings in common::cluster(2, folder.path()).expect("free ports") {
        nodes.push(Broker::start(settings.drain_ms(100)).await.expect("starts"));
    }
    for node in &nodes {
        tokio::time::timeout(PATIENCE, node.ready()).await.expect("in time").expect("is in the view");
    }
    let [own, other]: [Broker; 2] = nodes.try_into().expect("two nodes");
    let transport = own.transport();
    let Endpoint::InProcess(name) = transport.endpoint() else { panic!("it is in this process") };
    let elsewhere = Address::new(Endpoint::BeyondProcess(name));
    let client = Client::with(vec![elsewhere], Arc::new(transport), ClientSettings::default());
    let mut subscription = client.subscribe(["c"]).await.expect("subscribes");
    assert_eq!((own.clients(), other.clients()), (0, 1));
    let long = "x".repeat(1_000_000);
    assert_eq!(client.publish("c", long.clone()).await.expect("publishes"), 1);
    assert_eq!(message(&mut subscription).await.payload, long);
    // Its connection once ended after 5 s, although a reply was outstanding.
    let before = client.request(["client", "id"]).await.expect("answers");
    let waiting = client.request(["xread", "block", "7000", "streams", "events", "0"]);
    waiting.await.expect("the connection lasts until the reply");
    assert_eq!(client.request(["client", "id"]).await.expect("answers"), before);
    // The client is to return, because its own node serves.
    let Event::Interrupted(_) = next(&mut subscription).await else { panic!("the connection ends") };
    for node in [own, other] {
        node.shutdown().await.expect("ends in order");
    }
}

#[tokio::test]
async fn a_client_that_changes_clusters_is_told_about_a_gap_and_continues() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let nodes = |count, name| common::cluster(count, &folder.path().join(name)).expect("free ports");
    let mut before = Vec::new();
    for settings in nodes(2, "before") {
        before.push(Broker::start(settings.drain_ms(100)).await.expect("starts"));
    }
    for node in &before {
        tokio::time::timeout(PATIENCE, node.ready()).await.expect("in time").expect("is in the view");
    }
    let addr = before[0].client_addr().expect("a port without TLS");
    let client = over_a_socket(&before[0]);
    let mut own = client.subscribe(["c"]).await.expect("subscribes");
    assert_eq!(client.publish("c", "before").await.expect("publishes"), 1);
    assert_eq!(message(&mut own).await.payload, "before");
    let epoch_before = before[1].status().await["epoch"].as_u64().expect("a view");
    for node in before {
        node.shutdown().await.expect("leaves in order");
    }

    // Another cluster with the same address and a lower epoch.
    let [settings]: [Settings; 1] = nodes(1, "after").try_into().expect("one node");
    let after = start(settings.client_addr(addr).drain_ms(100)).await;
    assert!(after.status().await["epoch"].as_u64().expect("a view") < epoch_before);
    let gap = loop {
        match next(&mut own).await {
            Event::Gap(gap) => break gap,
            Event::Interrupted(_) | Event::Unreachable(_) => {}
            other => panic!("{other:?}"),
        }
    };
    assert!(matches!(gap.cause, GapCause::Forgotten(_)), "{gap:?}");
    assert_eq!(client.publish("c", "after").await.expect("publishes"), 1);
    assert_eq!(message(&mut own).await.payload, "after");
    // With message numbers, missed messages arrive later.
    client.request(["client", "kill", "type", "pubsub"]).await.expect("kills");
    assert!(matches!(next(&mut own).await, Event::Interrupted(_)));
    client.publish("c", "meanwhile").await.expect("publishes");
    let mut told = vec![next(&mut own).await, next(&mut own).await];
    told.retain(|event| !matches!(event, Event::Resumed));
    assert!(matches!(&told[..], [Event::Message(message)] if message.payload == "meanwhile"), "{told:?}");
    after.shutdown().await.expect("ends in order");
}

#[tokio::test]
async fn clients_of_a_stopped_node_end_and_do_not_keep_it_alive() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let broker = start(settings(folder.path())).await;
    let client = broker.client();
    let mut subscription = client.subscribe(["c"]).await.expect("subscribes");
    assert_eq!(broker.clients(), 1, "requests are sent when there are some");
    client.publish("c", "last").await.expect("publishes");
    broker.shutdown().await.expect("ends in order");
    assert_eq!(message(&mut subscription).await.payload, "last");
    let mut events = Vec::new();
    let error = loop {
        let event = tokio::time::timeout(PATIENCE, subscription.next()).await.expect("in time");
        match event.expect("ends with an error") {
            Ok(event) => events.push(event),
            Err(error) => break error,
        }
    };
    assert!(
        matches!(&events[..], [Event::Interrupted(lost)] if matches!(lost.cause, LossCause::ClosedBecause("shutdown"))),
        "{events:?}"
    );
    assert!(
        matches!(error, ClientError::GivenUp(_)) && error.to_string().contains("has stopped for good"),
        "{error}"
    );
    let error = client.publish("c", "too late").await.expect_err("there is nobody").to_string();
    assert!(error.contains("has stopped for good"), "{error}");
    // The folder is free although the client still exists.
    start(settings(folder.path())).await.shutdown().await.expect("ends in order");
}

#[tokio::test]
async fn a_client_prefers_the_node_in_its_own_process() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let broker = start(settings(folder.path())).await;
    let elsewhere = Address::new(Endpoint::Tcp {
        host: "127.0.0.1".into(),
        port: broker.client_addr().expect("a port").port(),
    });
    for _ in 0..20 {
        let client = broker.client_with(vec![elsewhere.clone()], ClientSettings::default());
        let info = client.request(["client", "info"]).await.expect("is answered");
        let Value::Bulk(info) = info else { panic!("a text: {info:?}") };
        let info = String::from_utf8_lossy(&info);
        assert!(info.contains("addr=in-process"), "{info}");
    }
    broker.shutdown().await.expect("ends in order");
}

/// The permanent end of this process's own node says nothing about another, temporarily unreachable one.
#[tokio::test]
async fn a_subscription_moves_to_another_node_when_the_in_process_node_has_stopped() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let broker = start(settings(&folder.path().join("own"))).await;
    let ports = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("binds");
    let addr = ports.local_addr().expect("an address");
    drop(ports);
    let elsewhere = Address::new(Endpoint::Tcp { host: addr.ip().to_string(), port: addr.port() });
    let client = broker.client_with(vec![elsewhere], ClientSettings::default());
    let mut subscription = client.subscribe(["c"]).await.expect("subscribes");
    broker.shutdown().await.expect("ends in order");
    assert!(matches!(next(&mut subscription).await, Event::Interrupted(_)));
    assert!(matches!(next(&mut subscription).await, Event::Unreachable(_)));
    let other = start(settings(&folder.path().join("other")).client_addr(addr)).await;
    loop {
        if matches!(next(&mut subscription).await, Event::Gap(_)) {
            break;
        }
    }
    client.publish("c", "elsewhere").await.expect("publishes");
    assert_eq!(message(&mut subscription).await.payload, "elsewhere");
    other.shutdown().await.expect("ends in order");
}

/// The assertion in a debug build once panicked on codes that were not in a list.
#[tokio::test]
async fn every_error_code_is_counted() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let broker = start(settings(&folder.path().join("data"))).await;
    let client = broker.client();
    client.request(["set", "text", "1"]).await.expect("answers");
    let of_scripts = "return redis.error_reply('MINE of a script')";
    let requests: [&[&str]; 4] = [
        &["xadd", "text", "*", "field", "value"],
        &["xlen", "text"],
        &["eval", of_scripts, "0"],
        &["eval", &format!("redis.call('get', KEYS[1]) {of_scripts}"), "1", "text"],
    ];
    for request in requests {
        let answer = client.request(request.iter().copied()).await;
        assert!(matches!(answer, Err(ClientError::Request(_))), "{answer:?}");
    }
    let Ok(Value::Bulk(text)) = client.request(["info", "errorstats"]).await else { panic!("INFO is text") };
    let text = String::from_utf8_lossy(&text);
    assert!(text.contains("errorstat_MINE:count=2\r\nerrorstat_WRONGTYPE:count=2\r\n"), "{text}");
}
