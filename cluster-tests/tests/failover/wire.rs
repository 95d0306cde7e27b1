//! The wire protocol of CARILLON SUBSCRIBE, for clients in other languages.

use carillon_cluster_tests::{Server, Wire, command};
use carillon_proto::resp::Value;

fn text(value: &Value) -> String {
    match value {
        Value::Bulk(bytes) => String::from_utf8_lossy(bytes).into_owned(),
        other => panic!("{other:?} is no string"),
    }
}

/// The next push message of this type. Positions may arrive at any time.
fn push(wire: &mut Wire, head: &str) -> Vec<Value> {
    loop {
        match wire.receive() {
            Value::Push(items) if text(&items[0]) == head => return items,
            Value::Push(items) if text(&items[0]) == "carillon-position" => {}
            other => panic!("{other:?} where {head} was expected"),
        }
    }
}

/// The next reply.
fn reply(wire: &mut Wire) -> Value {
    loop {
        match wire.receive() {
            Value::Push(items) if text(&items[0]) == "carillon-position" => {}
            other => return other,
        }
    }
}

/// A connection with RESP3.
fn connect(server: &Server) -> Wire {
    let mut wire = Wire::connect(server.addr);
    assert!(matches!(wire.ask(&["hello", "3"]), Value::Map(_)));
    wire
}

/// Epoch, origin and number of a position with a single origin.
fn position(items: &[Value]) -> (String, String, i64) {
    match items {
        [_, Value::Integer(epoch), Value::Array(seen)] => match &seen[..] {
            [origin, Value::Integer(number)] => (epoch.to_string(), text(origin), *number),
            other => panic!("{other:?}"),
        },
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_client_resumes_and_gets_each_message_once() {
    for shards in ["1", "3"] {
        let server = Server::carillon(&["--shards", shards]);
        let mut publisher = Wire::connect(server.addr);
        let mut first = connect(&server);
        let words = [
            "carillon",
            "subscribe",
            "channels",
            "2",
            "a",
            "b",
            "patterns",
            "1",
            "a*",
            "shardchannels",
            "1",
            "s",
        ];
        first.send(&command(&words));
        let (epoch, origin, number) = position(&push(&mut first, "carillon-position"));
        assert_eq!((reply(&mut first), number), (Value::Simple("OK".into()), 0));
        assert_eq!(
            publisher.ask(&["publish", "a", "1"]),
            Value::Integer(2),
            "by the channel and by the pattern"
        );
        assert_eq!(publisher.ask(&["publish", "elsewhere", "2"]), Value::Integer(0));
        assert_eq!(publisher.ask(&["spublish", "s", "3"]), Value::Integer(1));
        let message = push(&mut first, "carillon-message");
        assert_eq!((text(&message[1]), &message[2]), (origin.clone(), &Value::Integer(1)));
        assert_eq!(message[3], Value::Array(vec![Value::Null, Value::Bulk(b"a*".to_vec())]), "once, by both");
        assert_eq!((text(&message[4]), text(&message[5])), ("a".into(), "1".into()));
        let message = push(&mut first, "carillon-smessage");
        assert_eq!((&message[2], text(&message[5])), (&Value::Integer(3), "3".into()));
        // Where a user may not do that, the connection only closes.
        let _ = first.die();
        drop(first);

        publisher.ask(&["publish", "b", "4"]);
        let mut second = connect(&server);
        let from = |number: &'static str| {
            let mut words =
                vec!["carillon", "subscribe", "complete", "position", &epoch, "1", &origin, number];
            words.extend(["channels", "2", "a", "b"]);
            command(&words)
        };
        second.send(&from("1"));
        let message = push(&mut second, "carillon-message");
        assert_eq!((&message[2], text(&message[5])), (&Value::Integer(4), "4".into()));
        let (_, _, number) = position(&push(&mut second, "carillon-position"));
        assert_eq!((reply(&mut second), number), (Value::Simple("OK".into()), 4));
        publisher.ask(&["publish", "b", "5"]);
        assert_eq!(push(&mut second, "carillon-message")[2], Value::Integer(5));
        second.send(&command(&["ping"]));
        assert!(matches!(reply(&mut second), Value::Simple(_)), "all else goes on as ever");
    }
}

/// The publisher counts what it sends, and the node counts the same.
#[test]
fn subscribers_get_the_numbers_of_the_publisher() {
    for shards in ["1", "3"] {
        let server = Server::carillon(&["--shards", shards, "--payload-bytes-max", "1024"]);
        let (mut publisher, mut subscriber) = (Wire::connect(server.addr), connect(&server));
        subscriber.send(&command(&["carillon", "subscribe", "channels", "1", "a"]));
        let (epoch, origin, _) = position(&push(&mut subscriber, "carillon-position"));
        assert_eq!(reply(&mut subscriber), Value::Simple("OK".into()));
        for wrong in [["0", "1"], ["x", "1"], ["7", "-1"], ["7", "9223372036854775807"]] {
            let refused = publisher.ask(&["carillon", "publisher", wrong[0], wrong[1]]);
            assert!(matches!(refused, Value::Error(_)), "{refused:?}");
        }
        publisher.ask(&["publish", "a", "without"]);
        assert_eq!(publisher.ask(&["carillon", "publisher", "7", "41"]), Value::Simple("OK".into()));
        assert_eq!(publisher.ask(&["publish", "a", "41"]), Value::Integer(1));
        // These are 42 to 45: too long, with too few arguments, in a transaction, and for nobody.
        assert_eq!(publisher.ask(&["publish", "b", &"x".repeat(1025)]), Value::Integer(0));
        assert!(matches!(publisher.ask(&["publish", "a"]), Value::Error(_)));
        publisher.ask(&["multi"]);
        publisher.ask(&["publish", "a", "44, in a transaction"]);
        publisher.ask(&["exec"]);
        publisher.ask(&["spublish", "elsewhere", "45"]);
        publisher.ask(&["PUBLISH", "a", "46"]);
        publisher.ask(&["reset"]);
        publisher.ask(&["publish", "a", "after RESET"]);
        let expected = ["without", "41", "44, in a transaction", "46", "after RESET"];
        let mut shown = None;
        let mut check = |items: &[Value], payload: &str| {
            assert_eq!(text(items.last().expect("a payload")), payload);
            match payload.trim_end_matches(", in a transaction").parse::<i64>() {
                Ok(number) => {
                    assert_eq!(items[5], Value::Integer(number));
                    let publisher = shown.get_or_insert_with(|| items[4].clone());
                    assert_eq!(*publisher, items[4], "it is the same for all messages");
                    // Subscribers once saw its number, published under it, and others dropped its next messages as copies.
                    assert_ne!(*publisher, Value::Integer(7), "only the publisher knows its number");
                }
                Err(_) => assert_eq!(items.len(), 6, "{payload}"),
            }
        };
        expected.into_iter().for_each(|payload| check(&push(&mut subscriber, "carillon-message"), payload));

        let mut resumed = connect(&server);
        let words = ["carillon", "subscribe", "position", &epoch, "1", &origin, "0", "channels", "1", "a"];
        resumed.send(&command(&words));
        expected.into_iter().for_each(|payload| check(&push(&mut resumed, "carillon-message"), payload));
    }
}

#[test]
fn a_client_resumes_with_more_names_than_a_command_takes() {
    let server = Server::carillon(&["--shards", "2"]);
    let mut publisher = Wire::connect(server.addr);
    let mut first = connect(&server);
    first.send(&command(&["carillon", "subscribe", "channels", "1", "0"]));
    let (epoch, origin, _) = position(&push(&mut first, "carillon-position"));
    assert_eq!(reply(&mut first), Value::Simple("OK".into()));
    drop(first);
    publisher.ask(&["publish", "1", "missed"]);

    let mut second = connect(&server);
    let names: Vec<String> = (0..10_000).map(|name| name.to_string()).collect();
    for names in names.chunks(1_000) {
        let mut words = vec!["carillon", "subscribe", "more", "channels", "1000"];
        words.extend(names.iter().map(String::as_str));
        assert_eq!(second.ask(&words), Value::Simple("OK".into()));
    }
    assert_eq!(publisher.ask(&["publish", "9999", "meanwhile"]), Value::Integer(1), "it is counted at once");
    second.send(&command(&[
        "carillon",
        "subscribe",
        "position",
        &epoch,
        "1",
        &origin,
        "0",
        "channels",
        "1",
        "x",
    ]));
    for payload in ["missed", "meanwhile"] {
        assert_eq!(text(&push(&mut second, "carillon-message")[5]), payload);
    }
    assert_eq!(reply(&mut second), Value::Simple("OK".into()));
    publisher.ask(&["publish", "5000", "live"]);
    assert_eq!(text(&push(&mut second, "carillon-message")[5]), "live");
    let Value::Error(error) = second.ask(&["carillon", "subscribe", "more", "channels", "1", "y"]) else {
        panic!("it would hold messages back")
    };
    assert!(error.starts_with("ERR POSITION and MORE"), "{error}");
}

#[test]
fn invalid_subscribe_commands_are_rejected_and_change_nothing() {
    let server = Server::carillon(&[]);
    let mut wire = connect(&server);
    for (words, error) in [
        (&["carillon", "subscribe", "channels", "2", "a"][..], "ERR there are fewer names"),
        (&["carillon", "subscribe", "channels", "0", "position", "1", "0"], "ERR there are no names"),
        (
            &["carillon", "subscribe", "channels", "1", "a", "position", "1", "1", "x", "1"],
            "ERR a position is",
        ),
        (
            &["carillon", "subscribe", "channels", "1", "a", "position", "1", "9999"],
            "ERR the position has more",
        ),
        (&["carillon", "subscribe", "channels", "1", "a", "nonsense"], "ERR syntax error"),
        (&["carillon", "subscribe", "more", "complete", "channels", "1", "a"], "ERR POSITION and COMPLETE"),
        (&["carillon", "subscribe", "channels", "18446744073709551615", "a"], "ERR the number"),
        (&["carillon", "nonsense"], "ERR unknown subcommand"),
        (
            &[
                "carillon",
                "subscribe",
                "complete",
                "position",
                "1",
                "1",
                "7-0000000000000001",
                "5",
                "channels",
                "1",
                "a",
            ],
            "GAP 1 ",
        ),
    ] {
        let Value::Error(got) = wire.ask(words) else { panic!("{words:?} is refused") };
        assert!(got.starts_with(error), "{words:?}: {got}");
    }
    let mut publisher = Wire::connect(server.addr);
    assert_eq!(publisher.ask(&["publish", "a", ""]), Value::Integer(0), "nobody is subscribed");
    let Value::Error(_) = publisher.ask(&["carillon", "subscribe", "channels", "1", "a"]) else {
        panic!("numbers come in RESP3 only")
    };
    wire.send(&command(&["subscribe", "a"]));
    wire.receive();
    let Value::Error(got) = wire.ask(&["carillon", "subscribe", "channels", "1", "b"]) else {
        panic!("is refused")
    };
    assert!(got.contains("other subscriptions"), "{got}");
}

/// A user without permission for a channel does not receive its earlier messages either.
#[test]
fn a_forbidden_channel_is_not_replayed_either() {
    let server = Server::carillon(&[]);
    let mut operator = Wire::connect(server.addr);
    let mut ann = connect(&server);
    // One selector permits the command, another one the channel: that is not enough.
    let rules =
        ["acl", "setuser", "ann", "on", "nopass", "resetchannels", "&open", "+@all", "(+ping &closed)"];
    assert_eq!(operator.ask(&rules), Value::Simple("OK".into()));
    assert_eq!(ann.ask(&["auth", "ann", "x"]), Value::Simple("OK".into()));
    for kind in ["channels", "patterns", "shardchannels"] {
        let Value::Error(got) =
            ann.ask(&["carillon", "subscribe", "position", "0", "0", kind, "1", "closed"])
        else {
            panic!("{kind} is refused")
        };
        assert!(got.starts_with("NOPERM"), "{got}");
    }
    ann.send(&command(&["carillon", "subscribe", "channels", "1", "open"]));
    push(&mut ann, "carillon-position");
}
