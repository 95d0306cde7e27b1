//! A node without free file descriptors.

use std::{
    net::TcpStream,
    process::{Child, Command},
};

use carillon_cluster_tests::{Wire, carillon_binary, eventually, free_addr, http};
use carillon_proto::resp::Value;
use rustix::process::{Pid, Resource, Rlimit, prlimit};

use crate::{PATIENCE, Siege};

/// Clients that the node cannot accept are refused immediately instead of waiting in the queue; when there
/// are free descriptors again, clients are accepted.
#[test]
fn without_file_descriptors_clients_are_refused_and_later_accepted() {
    let siege = Siege::begin(&[]);
    let pid = siege.server.pid();
    let open = std::fs::read_dir(format!("/proc/{pid}/fd")).expect("the node runs").count() as u64;
    let limit = Rlimit { current: Some(open + 10), maximum: Some(open + 10) };
    let process = Pid::from_raw(pid as i32).expect("a process id is not zero");
    prlimit(Some(process), Resource::Nofile, limit).expect("the limit of one's own process can be lowered");

    let taken: Vec<Wire> = (0..30)
        .filter_map(|_| {
            let mut wire = Wire::connect(siege.server.addr);
            wire.send(b"PING\r\n");
            let answer =
                wire.read_until(|bytes| bytes.windows(2).position(|two| two == b"\r\n").map(|at| at + 2));
            match answer.unwrap_or_default().as_slice() {
                b"+PONG\r\n" => Some(wire),
                b"-ERR max number of clients reached\r\n" | b"" => None,
                other => panic!("{}", other.escape_ascii()),
            }
        })
        .collect();
    assert!((5..=12).contains(&taken.len()), "{} of 30 were taken", taken.len());
    drop(taken);
    siege.wait_until_alone();
    siege.server.wait_for_closed("no_descriptors", 10.0);
    let mut wire = Wire::connect(siege.server.addr);
    assert_eq!(wire.ask(&["ping"]), Value::Simple("PONG".into()));
    siege.end(100);
}

/// If the client limit exceeds the limit on open files, the node warns at startup and accepts as many clients
/// as it can.
#[test]
fn the_number_of_clients_is_checked_against_the_limit_on_open_files() {
    let siege = Siege::begin(&["--clients-max", "1000000000"]);
    let mut wire = Wire::connect(siege.server.addr);
    let answer = wire.ask(&["config", "get", "maxclients"]);
    let Value::Array(parts) = &answer else { panic!("{answer:?}") };
    let Some(Value::Bulk(value)) = parts.last() else { panic!("{answer:?}") };
    let clients_max: u64 = String::from_utf8_lossy(value).parse().expect("a number");
    let allowed = rustix::process::getrlimit(Resource::Nofile).maximum.unwrap_or(u64::MAX);
    assert!(clients_max < allowed, "{clients_max} clients with {allowed} open files");
    drop(TcpStream::connect(siege.server.addr));
    siege.end(100);
}

/// A process that is killed when the test ends, however that happens.
struct Killed(Child);

impl Drop for Killed {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// With a low limit, a node accepts as many clients as Redis does, and still answers on the admin port.
#[test]
fn a_limit_of_64_open_files_allows_32_clients() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let (client, admin) = (free_addr(), free_addr());
    let mut limited = Command::new("sh");
    limited.args(["-c", "ulimit -n 64 && exec \"$0\" serve --client-addr \"$1\" --admin-addr \"$2\""]);
    limited.arg(carillon_binary()).args([client, admin].map(|addr| addr.to_string()));
    let _node = Killed(limited.current_dir(&folder).spawn().expect("a shell"));
    let answers = eventually(PATIENCE, || http::get(admin, "/livez"));
    assert!(answers.is_some(), "the node does not start");
    let mut clients: Vec<Wire> = (0..32).map(|_| Wire::connect(client)).collect();
    for wire in &mut clients {
        assert_eq!(wire.ask(&["ping"]), Value::Simple("PONG".into()));
    }
    assert_eq!(http::get(admin, "/readyz").map(|answer| answer.0), Some(200));
    let refused = Wire::connect(client).ask(&["ping"]);
    assert_eq!(refused, Value::Error("ERR max number of clients reached".into()));
}
