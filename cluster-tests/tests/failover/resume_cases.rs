//! The cases of the resume protocol that the Node client passes, too.

use std::{net::TcpListener, sync::mpsc, time::Duration};

use carillon_client::{Client, Event, Value};
use carillon_cluster_tests::{Wire, eventually};
use serde_json::Value as Json;

const CASES: &str = include_str!("../../../client/resume-cases.txt");
const TIME_MAX: Duration = Duration::from_secs(10);

fn encode(value: &Json) -> String {
    match value {
        Json::Array(items) => format!("*{}\r\n{}", items.len(), items.iter().map(encode).collect::<String>()),
        Json::String(text) => format!("${}\r\n{text}\r\n", text.len()),
        Json::Null => "_\r\n".to_owned(),
        number => format!(":{number}\r\n"),
    }
}

/// The client's next command in lower case, on this connection or the next one.
fn next_command(listener: &TcpListener, connection: &mut Option<Wire>, is_redis: bool) -> String {
    loop {
        let wire = connection.get_or_insert_with(|| {
            let (socket, _) = eventually(TIME_MAX, || listener.accept().ok()).expect("the client connects");
            Wire::on(socket).expect("a socket")
        });
        let Ok(Value::Array(words)) = wire.try_receive() else {
            *connection = None;
            continue;
        };
        let words = words.iter().map(|word| match word {
            Value::Bulk(word) => String::from_utf8_lossy(word).to_lowercase(),
            other => panic!("{other:?} in a command"),
        });
        match words.collect::<Vec<_>>().join(" ").as_str() {
            "carillon session" if is_redis => wire.send(b"-ERR unknown command\r\n"),
            "carillon session" => wire.send(b":1\r\n"),
            // A push can precede this reply.
            "carillon home" => wire.send(b">1\r\n$14\r\ncarillon-alive\r\n*3\r\n:0\r\n:1\r\n$1\r\n1\r\n"),
            "client setinfo lib-name carillon" => wire.send(b"+OK\r\n"),
            own if own.starts_with("carillon session") || own.starts_with("carillon relay") => {
                wire.send(b"+OK\r\n");
            }
            "hello 3" | "hello 3 setname " => wire.send(b"%0\r\n"),
            "quit" => {}
            "ping" => wire.send(b"+PONG\r\n"),
            command => return command.to_owned(),
        }
    }
}

async fn application(address: String, events: mpsc::Sender<String>) {
    let client = Client::new(&address).expect("an address");
    let mut news = client.subscribe(["news"]).await.expect("it subscribes");
    while let Some(Ok(event)) = news.next().await {
        let _ = events.send(match event {
            Event::Message(message) => format!("message {}", message.payload.escape_ascii()),
            Event::Gap(_) => "gap".to_owned(),
            Event::Resumed => "resumed".to_owned(),
            _ => continue,
        });
    }
}

#[test]
fn the_client_passes_the_shared_cases() {
    let (_, cases) = CASES.split_once("\ncase ").expect("there are cases");
    for case in cases.split("\ncase ") {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        listener.set_nonblocking(true).expect("a socket");
        let runtime = tokio::runtime::Runtime::new().expect("a runtime");
        let ((sender, events), mut connection) = (mpsc::channel(), None);
        runtime.spawn(application(listener.local_addr().expect("an address").to_string(), sender));
        let (mut command, mut is_redis) = (String::new(), false);
        for line in case.lines().inspect(|line| eprintln!("{line}")).skip(1) {
            match (line.split_once(' ').unwrap_or((line, "")), &mut connection) {
                (("client", words), wire) => {
                    command = next_command(&listener, wire, is_redis);
                    while command.contains("complete") && !words.contains("COMPLETE") {
                        // A client chooses how often it tries.
                        wire.as_mut().expect("it has asked").send(b"-GAP messages of 1 origins\r\n");
                        command = next_command(&listener, wire, is_redis);
                    }
                    // A relay gets numbers with Redis's command, too.
                    assert_eq!(
                        command,
                        words.to_lowercase().replace("carillon subscribe channels 1", "subscribe")
                    );
                }
                (("reply", "+OK"), Some(wire)) if command == "subscribe news" => {
                    wire.send(b">3\r\n$9\r\nsubscribe\r\n$4\r\nnews\r\n:1\r\n");
                }
                (("reply", line), Some(wire)) => {
                    is_redis |= line.starts_with("-ERR unknown");
                    wire.send(format!("{line}\r\n").as_bytes());
                }
                (("push", json), Some(wire)) => {
                    let array = encode(&serde_json::from_str(json).expect("JSON"));
                    wire.send(array.replacen('*', ">", 1).as_bytes());
                }
                (("close", _), wire) => *wire = None,
                (("event", text), _) => assert_eq!(events.recv_timeout(TIME_MAX).as_deref(), Ok(text)),
                _ => panic!("cannot play this line"),
            }
        }
    }
}
