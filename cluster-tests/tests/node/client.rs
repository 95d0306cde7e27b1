//! The client crate with real servers: its guarantees in case of errors.

use std::time::Duration;

use carillon_client::{
    Address, Connection, ConnectionLost, ConnectionSettings, LossCause, Protocol, RequestError,
    SubscriptionKind, Value,
};
use carillon_cluster_tests::{Server, Signal};

/// Short enough for a test, long enough for a busy machine.
const SILENCE: Duration = Duration::from_secs(1);

/// Settings that detect a silent server soon.
fn impatient() -> ConnectionSettings {
    let mut settings = ConnectionSettings::default();
    settings.silence_time_max = SILENCE;
    settings
}

async fn open(server: &Server, settings: ConnectionSettings) -> Connection {
    let address: Address = server.addr.to_string().parse().expect("an address");
    Connection::open(&address, settings).await.expect("the server accepts")
}

fn without_hello() -> Server {
    Server::redis_with(&["--rename-command", "HELLO", ""])
}

#[tokio::test]
async fn one_resp3_connection_publishes_and_subscribes() {
    for server in [Server::redis(), Server::carillon(&[])] {
        let connection = open(&server, ConnectionSettings::default()).await;
        assert_eq!(connection.protocol(), Protocol::Resp3);
        let mut subscriber = connection.subscribe(["a", "b"]).await.expect("may subscribe");
        subscriber.add(SubscriptionKind::Shard, ["s"]).await.expect("may subscribe");
        subscriber.remove(SubscriptionKind::Channel, ["b"]).await.expect("may unsubscribe");
        let (a, b, s, ping) = tokio::join!(
            connection.publish("a", "1"),
            connection.publish("b", "2"),
            connection.spublish("s", "3"),
            connection.request(["ping"]),
        );
        let counts = [a, b, s].map(|receivers| receivers.expect("may publish"));
        assert_eq!((counts, ping.expect("may ping")), ([1, 0, 1], Value::Simple("PONG".into())));
        assert_eq!(subscriber.next().await.expect("is connected").payload, "1");
        assert_eq!(subscriber.next().await.expect("is connected").payload, "3");
    }
}

#[tokio::test]
async fn a_subscribed_resp2_connection_reports_that_it_accepts_no_requests() {
    let server = without_hello();
    let connection = open(&server, ConnectionSettings::default()).await;
    assert_eq!(
        (connection.protocol(), connection.publish("a", "").await.expect("may")),
        (Protocol::Resp2, 0)
    );
    let subscriber = connection.subscribe(["a"]).await.expect("may subscribe");
    let error = connection.publish("a", "").await.expect_err("is subscribed");
    assert!(matches!(error, RequestError::OnlySubscriptions { .. }), "{error}");
    drop(subscriber);
    // The dropped subscriber is unsubscribed first; then the new one is subscribed, and receives only its own
    // messages.
    let mut subscriber = connection.psubscribe(["b*"]).await.expect("the first is gone");
    let publisher = open(&server, ConnectionSettings::default()).await;
    assert_eq!(publisher.publish("a", "old").await.expect("may publish"), 0);
    assert_eq!(publisher.publish("b", "new").await.expect("may publish"), 1);
    assert_eq!(subscriber.next().await.expect("is connected").payload, "new");
}

#[tokio::test]
async fn invalid_requests_are_rejected_before_they_are_sent() {
    let server = Server::carillon(&[]);
    let connection = open(&server, ConnectionSettings::default()).await;
    let subscriber = connection.subscribe(["a"]).await.expect("may subscribe");
    let errors = [
        connection.request(["Subscribe", "b"]).await.expect_err("is no request"),
        connection.request([] as [&str; 0]).await.expect_err("is empty"),
        connection.subscribe(["b"]).await.expect_err("has a subscriber"),
        connection.request(["nosuch"]).await.expect_err("is unknown"),
    ];
    assert!(
        matches!(
            &errors,
            [
                RequestError::NotARequest { .. },
                RequestError::Empty,
                RequestError::AlreadySubscribed { .. },
                RequestError::Refused { .. },
            ]
        ),
        "{errors:?}"
    );
    drop(subscriber);
}

#[tokio::test]
async fn the_end_of_a_connection_is_reported_after_earlier_messages() {
    let mut server = Server::carillon(&[]);
    let connection = open(&server, ConnectionSettings::default()).await;
    let mut subscriber = connection.subscribe(["a"]).await.expect("may subscribe");
    assert_eq!(connection.publish("a", "last").await.expect("may publish"), 1);
    server.kill();
    connection.closed().await;
    assert_eq!(subscriber.next().await.expect("came before the end").payload, "last");
    for _ in 0..2 {
        let lost: ConnectionLost = subscriber.next().await.expect_err("there is no end without a reason");
        assert!(matches!(lost.cause, LossCause::Closed | LossCause::Io(_)), "{lost}");
    }
    let error = connection.publish("a", "").await.expect_err("is lost");
    assert!(matches!(error, RequestError::Lost(_)), "{error}");
}

/// A paused process keeps its connections and answers nothing: only a PING detects it.
#[tokio::test]
async fn a_silent_server_is_disconnected() {
    for server in [without_hello(), Server::carillon(&[])] {
        let connection = open(&server, impatient()).await;
        let mut subscriber = connection.subscribe(["a"]).await.expect("may subscribe");
        // Idle for longer than the limit, but PING is answered meanwhile.
        tokio::time::timeout(SILENCE * 2, subscriber.next()).await.expect_err("an idle connection lives");
        server.signal(Signal::STOP);
        let lost = subscriber.next().await.expect_err("is silent");
        assert!(matches!(lost.cause, LossCause::Silent(_)), "{lost}");
        server.signal(Signal::CONT);
    }
}

/// An application that publishes where it should read would wait for itself.
#[tokio::test]
async fn replies_after_unread_messages_cause_an_error_instead_of_a_deadlock() {
    let server = Server::carillon(&[]);
    let mut settings = impatient();
    settings.unread_bytes_max = 1000;
    let connection = open(&server, settings).await;
    let mut subscriber = connection.subscribe(["a"]).await.expect("may subscribe");
    let error = loop {
        if let Err(error) = connection.publish("a", [0; 100]).await {
            break error;
        }
    };
    let RequestError::Lost(lost) = &error else { panic!("{error}") };
    assert!(matches!(lost.cause, LossCause::SubscriberTooSlow(_)), "{lost}");
    assert!(subscriber.next().await.is_ok(), "what was queued can still be read");
}

/// A subscriber may stop reading for longer than any limit: the messages wait, in the client and on the
/// server.
#[tokio::test]
async fn a_subscriber_that_pauses_misses_nothing() {
    const MESSAGES: u32 = 2000;
    let server = Server::carillon(&[]);
    let mut settings = impatient();
    settings.unread_bytes_max = 1000;
    let mut subscriber = open(&server, settings).await.subscribe(["a"]).await.expect("may subscribe");
    let publisher = open(&server, ConnectionSettings::default()).await;
    for number in 0..MESSAGES {
        publisher.publish("a", number.to_string()).await.expect("may publish");
    }
    // This test needs the time to pass.
    tokio::time::sleep(SILENCE * 2).await;
    for number in 0..MESSAGES {
        assert_eq!(subscriber.next().await.expect("is connected").payload, number.to_string());
    }
}
