//! The attacks. Each needs only the rights of an ordinary client, unless its description names an operator.

use std::thread;

use super::{Attack, Attacker, MIB};
use carillon_cluster_tests::command;

const CHANNELS: usize = 500_000;

pub(super) const ATTACKS: &[Attack] = &[
    Attack {
        description: "`COMMAND DOCS` with a million names",
        run: |attacker| {
            let head = b"*1048576\r\n$7\r\ncommand\r\n$4\r\ndocs\r\n".to_vec();
            // The description of `ping` is short: redis-server needs more than 10 GB for a million descriptions of `acl`.
            attacker.send_and_read(1, |_| [&*head, &b"$4\r\nping\r\n".repeat(1_048_574)].concat());
        },
    },
    Attack {
        description: "5 clients with 1,000 patterns of 508 stars each",
        run: |attacker| {
            let pattern = |client, number| format!("{client}:{number}:{}", "a*".repeat(508));
            attacker.send_and_read(5, |client| psubscribe(1000, |number| pattern(client, number)));
        },
    },
    Attack {
        description: "100 clients with 1,000 patterns with the same beginning disconnect",
        run: |attacker| {
            attacker.send_and_read(100, |client| psubscribe(1000, |number| format!("*p{client}:{number}")));
        },
    },
    Attack {
        description: "a pattern of 30 stars against a channel name of 64 KiB, 100 times",
        run: |attacker| {
            let mut subscriber = attacker.wire();
            subscriber.ask(&["psubscribe", &format!("{}b", "*a".repeat(30))]);
            let publish = command(&["publish", &"a".repeat(64 * 1024), "x"]);
            attacker.send_and_read(1, |_| publish.repeat(100));
        },
    },
    Attack {
        description: "128 × `AUTH` with a user name of 16 MiB",
        run: |attacker| {
            let request = command(&["auth", &"x".repeat(16 * MIB as usize), "x"]);
            attacker.send_and_read(16, |_| request.repeat(8));
        },
    },
    Attack {
        description: "20 × `CLIENT SETNAME` with 16 MiB",
        run: |attacker| {
            let request = command(&["client", "setname", &"x".repeat(16 * MIB as usize)]);
            attacker.send_and_read(20, |_| request.clone());
        },
    },
    Attack {
        description: "8 transactions of 1.39 million `PING`",
        run: |attacker| {
            let request = [command(&["multi"]), command(&["ping"]).repeat(1_390_000)].concat();
            attacker.send_and_read(8, |_| request.clone());
        },
    },
    Attack {
        description: "100 clients send `PING` without reading the replies",
        run: |attacker| attacker.send_only(100, |_| command(&["ping"]).repeat(1_000_000)),
    },
    Attack {
        description: "50 subscribers do not read 100 MB",
        run: |attacker| {
            let subscribers = attacker.connect(50);
            let subscribe = command(&["subscribe", "flood"]);
            for mut socket in &subscribers {
                let _ = std::io::Write::write_all(&mut socket, &subscribe);
            }
            let publish = command(&["publish", "flood", &"x".repeat(8 * 1024)]);
            attacker.send_and_read(1, |_| publish.repeat(12_500));
            drop(subscribers);
        },
    },
    Attack {
        description: "a subscriber of 500,000 channels disconnects",
        run: |attacker| attacker.send_and_read(1, |_| subscribe(CHANNELS)),
    },
    Attack {
        description: "40 × `PUBSUB CHANNELS` with 500,000 channels, replies not read",
        run: |attacker| {
            with_subscriber(attacker, |attacker| {
                attacker.send_only(40, |_| command(&["pubsub", "channels"]));
            });
        },
    },
    Attack {
        description: "an operator changes and deletes a user with 500,000 channels",
        run: |attacker| {
            let mut operator = attacker.wire();
            operator.ask(&["acl", "setuser", "chat", "on", "nopass", "allchannels", "+@all"]);
            let login = command(&["auth", "chat", "x"]);
            let subscriber = attacker.connect(1);
            thread::scope(|scope| {
                scope.spawn(|| {
                    super::attacker::send(&subscriber[0], &[login, subscribe(CHANNELS)].concat());
                });
                super::attacker::read_all(&subscriber[0]);
            });
            operator.ask(&["acl", "setuser", "chat", "resetchannels", "&channel:*"]);
            operator.ask(&["acl", "deluser", "chat"]);
        },
    },
    Attack {
        description: "`CLIENT LIST` and `CLIENT LIST ID` with a million numbers, 5,000 clients",
        run: |attacker| {
            let clients = attacker.connect(5000);
            attacker.send_and_read(10, |_| command(&["client", "list"]).repeat(10));
            let head = b"*1048576\r\n$6\r\nclient\r\n$4\r\nlist\r\n$2\r\nid\r\n".to_vec();
            attacker.send_and_read(1, |_| [&*head, &b"$7\r\n9999999\r\n".repeat(1_048_573)].concat());
            drop(clients);
        },
    },
    Attack {
        description: "20,000 connections one after the other, each closed at once",
        run: |attacker| (0..20_000).for_each(|_| drop(attacker.connect(1))),
    },
    Attack {
        description: "a script without end",
        run: |attacker| attacker.send_and_read(1, |_| command(&["eval", "while true do end", "0"])),
    },
];

fn psubscribe(count: usize, pattern: impl Fn(usize) -> String) -> Vec<u8> {
    (0..count).flat_map(|number| command(&["psubscribe", &pattern(number)])).collect()
}

fn subscribe(count: usize) -> Vec<u8> {
    let name = |number| format!("channel:{number}");
    let batches = (0..count).step_by(1000).map(|start| {
        let names = (start..start + 1000).map(name);
        command(&std::iter::once("subscribe".to_owned()).chain(names).collect::<Vec<_>>())
    });
    batches.flatten().collect()
}

/// Runs an attack while another client is subscribed to many channels.
fn with_subscriber(attacker: &Attacker, run: impl FnOnce(&Attacker)) {
    let subscriber = attacker.connect(1);
    thread::scope(|scope| {
        scope.spawn(|| super::attacker::send(&subscriber[0], &subscribe(CHANNELS)));
        super::attacker::read_all(&subscriber[0]);
    });
    run(attacker);
}
