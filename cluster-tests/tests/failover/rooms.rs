//! Rooms that come and go: no change of subscriptions waits for a reply that it does not need.

use std::{net::SocketAddr, time::Duration};

use carillon_cluster_tests::{Server, Wire, eventually};
use carillon_proto::resp::Value;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{TcpListener, TcpStream},
    sync::watch,
};

use crate::refusals::{client, message};

/// A proxy for one connection, which passes on replies only while `passes` is true.
async fn with_held_replies(server: SocketAddr, mut passes: watch::Receiver<bool>) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("binds");
    let addr = listener.local_addr().expect("an address");
    tokio::spawn(async move {
        let (mut requests, mut to_client) = listener.accept().await.expect("accepts").0.into_split();
        let (mut replies, mut to_server) = TcpStream::connect(server).await.expect("connects").into_split();
        tokio::spawn(async move { tokio::io::copy(&mut requests, &mut to_server).await });
        let mut chunk = vec![0; 4096];
        while let Ok(count @ 1..) = replies.read(&mut chunk).await {
            let _ = passes.wait_for(|passes| *passes).await;
            let _ = to_client.write_all(&chunk[..count]).await;
        }
    });
    addr
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_room_does_not_wait_for_rooms_that_are_left() {
    for server in [Server::carillon(&[]), Server::redis()] {
        let mut wire = Wire::connect(server.addr);
        wire.ask(&["acl", "setuser", "default", "resetchannels", "&room*"]);
        let mut reaches = |room: &str, count: i64| {
            let is_so = || (wire.ask(&["publish", room, room]) == Value::Integer(count)).then_some(());
            assert!(eventually(Duration::from_secs(4), is_so).is_some(), "{room} should reach {count}");
        };
        let (passing, passes) = watch::channel(true);
        let client = client(&with_held_replies(server.addr, passes).await.to_string(), |_| ());
        // The search for a rejected name must not slow down the connection for good.
        // That name is not the first: the client would close a connection without names, and the proxy accepts only one.
        let (_staying, rejected, old) = tokio::join!(
            client.subscribe(["room 0"]),
            client.subscribe(["other"]),
            client.subscribe(["room 1"])
        );
        rejected.expect_err("the user may not");

        passing.send_replace(false);
        drop(old.expect("may"));
        reaches("room 1", 0);
        let entered = ["room 2", "room 1", "room 3"].map(|room| {
            let client = client.clone();
            let entering = tokio::spawn(async move { client.subscribe([room]).await });
            reaches(room, 1);
            (room, entering)
        });

        passing.send_replace(true);
        for (room, entering) in entered {
            assert_eq!(message(&mut entering.await.expect("runs").expect("may")).await, room);
        }
    }
}
