//! What a client keeps when its node hangs or loses packets.

use std::time::Duration;

use carillon_client::{Client, ClientError, Event, Value};
use carillon_cluster_tests::{Cable, PATIENCE, Server, Wire, eventually};

use crate::refusals::{client, message};

/// With a client whose connections end only because of the node's reports.
async fn start(patience: Duration) -> (Server, Cable, Client) {
    let node = Server::carillon(&[]);
    let cable = Cable::to(node.addr);
    let client = client(&cable.addr.to_string(), |settings| {
        (settings.patience, settings.connection.silence_time_max) = (patience, Duration::MAX);
    });
    client.request(["ping"]).await.expect("it connects");
    (node, cable, client)
}

#[tokio::test]
async fn a_change_runs_once_when_one_direction_fails() {
    let (_node, cable, client) = start(PATIENCE).await;
    for (count, fault) in (1..).zip([Cable::drop_replies, Cable::drop_requests]) {
        fault(&cable);
        assert_eq!(client.request(["incr", "k"]).await.expect("it moves"), Value::Integer(count));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_request_says_whether_it_was_sent_before_an_outage() {
    let (node, cable, client) = start(Duration::from_secs(2)).await;
    cable.drop_replies();
    let clone = client.clone();
    let sent = tokio::spawn(async move { clone.request(["incr", "k"]).await });
    let mut direct = Wire::connect(node.addr);
    eventually(PATIENCE, || (direct.say("get k") == "1").then_some(())).expect("it runs");
    drop(node);
    cable.cut();
    assert!(matches!(sent.await, Ok(Err(ClientError::Unanswered(_)))));
    assert!(client.request(["incr", "k"]).await.expect_err("no node").is_unsent());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_room_that_is_joined_during_a_hang_begins_at_the_join() {
    let (node, cable, client) = start(PATIENCE).await;
    let mut lobby = client.subscribe(["lobby"]).await.expect("may");
    cable.hold_requests();
    cable.drop_replies();
    Wire::connect(node.addr).say("publish room before");
    // A node knows the time of the join only to a round trip.
    tokio::time::sleep(Duration::from_millis(500)).await;
    let (room, _) = tokio::join!(biased; client.subscribe(["room"]), async {
        cable.wait_for_requests(&["room"]);
        Wire::connect(node.addr).say("publish room early")
    });
    assert_eq!(message(&mut room.expect("it moves")).await, "early");
    assert!(matches!(lobby.next().await, Some(Ok(Event::Interrupted(_)))));
    assert!(matches!(lobby.next().await, Some(Ok(Event::Resumed))));
}
