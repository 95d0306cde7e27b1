//! The admin port and unwanted clients: web pages in an operator's browser, and clients that send incomplete
//! requests.

use std::{
    io::{BufRead as _, BufReader, Read as _, Write as _},
    net::{SocketAddr, TcpStream},
    time::Duration,
};

use carillon_cluster_tests::{Server, Wire, eventually, http, run};
use carillon_proto::resp::Value;

const PATIENCE: Duration = Duration::from_secs(40);

/// Less than the limit on connections to the admin port.
const OWN_FILES_MAX: usize = 10;

/// Sends a request and reads until the connection ends or nothing more arrives.
fn ask(addr: SocketAddr, request: &str) -> String {
    let mut socket = TcpStream::connect(addr).expect("the admin port listens");
    socket.set_read_timeout(Some(Duration::from_secs(5))).expect("a socket takes a timeout");
    socket.write_all(request.as_bytes()).expect("is sent");
    let mut answer = String::new();
    let _ = socket.read_to_string(&mut answer);
    answer
}

#[test]
fn a_web_page_cannot_control_a_node() {
    let server = Server::carillon(&[]);
    let own = server.admin.to_string();
    let post = |path: &str, host: &str, more: &str| {
        ask(
            server.admin,
            &format!("POST {path} HTTP/1.1\r\nHost: {host}\r\n{more}Content-Length: 4\r\n\r\nwarn"),
        )
    };
    let refused = [
        (own.as_str(), "Origin: http://evil.example\r\n"),
        (&own, "Origin: http://127.0.0.1:3000\r\n"),
        (&own, "Origin: null\r\n"),
        (&own, "Sec-Fetch-Site: cross-site\r\n"),
        ("evil.example", "Origin: http://evil.example\r\nSec-Fetch-Site: same-origin\r\n"),
    ];
    for (host, headers) in refused {
        for path in ["/log-level", "/drain"] {
            let answer = post(path, host, headers);
            assert!(answer.starts_with("HTTP/1.1 403"), "{path}, {host}, {headers}: {answer}");
        }
    }
    let get =
        |path: &str, host: &str| ask(server.admin, &format!("GET {path} HTTP/1.1\r\nHost: {host}\r\n\r\n"));
    for (path, code) in
        [("/status", 403), ("/clients", 403), ("/livez", 200), ("/readyz", 200), ("/metrics", 200)]
    {
        let answer = get(path, "carillon.example");
        assert!(answer.starts_with(&format!("HTTP/1.1 {code}")), "{path}: {answer}");
    }
    let of_the_console = format!("Origin: http://{own}\r\nSec-Fetch-Site: same-origin\r\n");
    assert!(post("/log-level", &own, &of_the_console).starts_with("HTTP/1.1 200"));
    assert_eq!(Wire::connect(server.addr).ask(&["ping"]), Value::Simple("PONG".into()));
}

#[test]
fn other_machines_need_a_token_unless_disabled() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let data = folder.path().join("data").display().to_string();
    let common = ["serve", "--client-addr", "127.0.0.1:0", "--data-dir", &data];
    let refused = run(&[&common[..], &["--admin-addr", "0.0.0.0:0"]].concat(), &[], b"");
    assert_eq!(refused.code, Some(64), "{}", refused.errors);
    let says = ["--admin-addr 0.0.0.0:0", "--admin-token-file", "--admin-allow-anonymous"];
    assert!(says.iter().all(|words| refused.errors.contains(words)), "{}", refused.errors);
}

#[test]
fn unfinished_requests_do_not_block_others() {
    carillon_cluster_tests::raise_open_files_limit();
    let server = Server::carillon(&[]);
    let open = || std::fs::read_dir(format!("/proc/{}/fd", server.pid())).expect("it runs").count();
    let before = open();
    let halves: Vec<TcpStream> = (0..500)
        .map(|_| {
            let mut socket = TcpStream::connect(server.admin).expect("the admin port listens");
            let _ = socket.write_all(b"GET /status HTTP/1.1\r\nHost: 127");
            socket
        })
        .collect();
    // Long before the unfinished requests reach their time limit. A busy machine can miss the first attempt.
    let answer = eventually(Duration::from_secs(5), || http::get(server.admin, "/livez"));
    assert_eq!(answer.map(|answer| answer.0), Some(200));
    let bounded = eventually(PATIENCE, || (open() < before + 50).then_some(()));
    assert!(bounded.is_some(), "{} files are open, and {before} were", open());
    assert_eq!(Wire::connect(server.addr).ask(&["ping"]), Value::Simple("PONG".into()));
    // A node opens some files of its own soon after the start.
    let ended = eventually(PATIENCE, || (open() <= before + OWN_FILES_MAX).then_some(()));
    assert!(ended.is_some(), "{} files are open, and {before} were", open());
    drop(halves);
}

#[test]
fn consoles_that_are_not_read_are_disconnected() {
    let server = Server::carillon(&[]);
    let open = || {
        let mut socket = TcpStream::connect(server.admin).expect("the admin port listens");
        write!(socket, "GET /console/stream HTTP/1.1\r\nHost: {}\r\n\r\n", server.admin).expect("is sent");
        let mut code = [0; 12];
        socket.read_exact(&mut code).expect("an answer begins");
        (socket, String::from_utf8_lossy(&code).into_owned())
    };
    let unread: Vec<_> = (0..8).map(|_| open()).collect();
    assert!(unread.iter().all(|(_, code)| code == "HTTP/1.1 200"), "{unread:?}");
    assert_eq!(open().1, "HTTP/1.1 503");
    let next = eventually(PATIENCE, || (open().1 == "HTTP/1.1 200").then_some(()));
    assert!(next.is_some(), "the places are taken for ever");
}

#[test]
fn metrics_have_the_format_that_the_collector_accepts() {
    let server = Server::carillon(&[]);
    let admin = server.admin;
    for (accept, is_plain) in [
        ("*/*", false),
        ("application/openmetrics-text;version=1.0.0;q=0.5,text/plain;version=0.0.4;q=0.4,*/*;q=0.1", false),
        ("text/plain;version=0.0.4;q=0.3,*/*;q=0.1", true),
        ("application/openmetrics-text; q=0, Text/Plain", true),
    ] {
        let answer =
            ask(admin, &format!("GET /metrics HTTP/1.0\r\nHost: {admin}\r\nAccept: {accept}\r\n\r\n"));
        assert_eq!(answer.contains("content-type: text/plain; version=0.0.4"), is_plain, "{accept}");
        assert_eq!(answer.contains("# TYPE carillon_keys_evicted_total counter\n"), is_plain, "{accept}");
        assert_eq!(answer.ends_with("# EOF\n"), !is_plain, "{accept}");
    }
}

fn token_file() -> (tempfile::NamedTempFile, String) {
    let file = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(&file, "sesame").expect("writes");
    let path = file.path().display().to_string();
    (file, path)
}

#[test]
fn metrics_can_be_read_without_any_other_right() {
    let (_file, token) = token_file();
    let flags = ["--admin-token-file", &token, "--metrics-allow-anonymous"];
    let node = Server::carillon(&flags);
    let sidecar = Server::sidecar(&[node.addr], &flags);
    for admin in [node.admin, sidecar.admin] {
        let code = |path, token| http::get_with(admin, path, token, PATIENCE).map(|answer| answer.0);
        assert_eq!([code("/metrics", None), code("/metrics", Some("sesame"))], [Some(200); 2]);
        for path in ["/status", "/nodes"] {
            assert_eq!(code(path, None), Some(401), "{path}");
        }
    }
}

#[test]
fn the_log_names_who_reads_replaces_or_stops() {
    let (server, log) = Server::carillon_with_log_pipe(&[]);
    let mut lines = BufReader::new(log).lines().map_while(Result::ok);
    let mut callers = Vec::new();
    for (path, says) in [
        ("/backup", "backup requested"),
        ("/restore", "restore requested"),
        ("/rescue", "rescue requested"),
        ("/trace?payloads=true", "payloads=true"),
        ("/log-level", "log level requested"),
        ("/drain", "drain requested"),
    ] {
        let mut socket = TcpStream::connect(server.admin).expect("the admin port listens");
        write!(socket, "POST {path} HTTP/1.0\r\n\r\n").expect("is sent");
        socket.read_exact(&mut [0]).expect("an answer begins");
        callers.push((says, format!("caller={}", socket.local_addr().expect("is connected"))));
    }
    // The drain ends the log.
    for (says, caller) in callers {
        assert!(lines.any(|line| line.contains(says) && line.contains(&caller)), "no {says} with {caller}");
    }
}

#[test]
fn wrong_tokens_are_logged_with_a_limit() {
    let (_file, token) = token_file();
    let (server, log) = Server::carillon_with_log_pipe(&["--admin-token-file", &token]);
    let reader = std::thread::spawn(|| std::io::read_to_string(log).expect("is text"));
    let (start, guesses) = (std::time::Instant::now(), 200);
    for _ in 0..guesses {
        let answer = http::get_with(server.admin, "/status", Some("a-guess"), PATIENCE);
        assert_eq!(answer.map(|answer| answer.0), Some(401));
    }
    let lines_max = 20 * (start.elapsed().as_secs() as usize + 1);
    assert!(server.terminate());
    let log = reader.join().expect("reads");
    let lines = log.matches("rejected a wrong admin token caller=127.0.0.1:").count();
    assert!((1..=lines_max).contains(&lines) && !log.contains("a-guess"), "{log}");
    assert!(lines == guesses || log.contains("dropped similar log lines"), "{log}");
}
