//! What a person sees first: the help, the end of a start, `status`, `dev`, and the question of `set-aside`.

use std::{
    fs,
    io::Write as _,
    net::TcpStream,
    path::Path,
    process::{Command, Stdio},
};

use carillon_cluster_tests::{
    PATIENCE, Running, Server, Signal, Wire, carillon_binary, eventually, free_addr, http, run,
};
use serde_json::Value;

/// Starts the binary with the words of `line`, and a data folder.
fn start(line: &str, folder: &Path) -> Running {
    let data = ["--data-dir", folder.to_str().expect("UTF-8")];
    Running::start(&line.split_whitespace().chain(data).collect::<Vec<_>>())
}

/// The printed addresses for clients, and that of the admin port.
fn greeting(running: &mut Running) -> (String, String) {
    let text: String = (0..4).map(|_| running.line()).collect();
    let words: Vec<&str> = text.split_whitespace().collect();
    let ["Clients", clients, "Console", console, "Stop", "Ctrl-C"] = words[..] else { panic!("{text}") };
    (clients.to_owned(), console.trim_start_matches("http://").trim_end_matches('/').to_owned())
}

const ANY_PORTS: &str = "--client-addr 127.0.0.1:0 --admin-addr 127.0.0.1:0";

#[test]
fn the_help_lists_the_commands_on_one_screen() {
    let help = run(&["--help"], &[], b"").output;
    assert!(help.lines().count() <= 50 && help.contains("\n  demo "), "{help}");
}

#[test]
fn a_start_prints_addresses_that_work() {
    let folder = tempfile::tempdir().expect("a folder");
    let mut node = start(ANY_PORTS, folder.path());
    let (client, admin) = greeting(&mut node);
    assert_eq!(run(&["pub", "--server", &client, "news", "hello"], &[], b"").output, "0\n");
    let status = run(&["status", "--admin-addr", &admin], &[], b"").output;
    assert!(status.contains("this node runs alone") && !status.contains(" -"), "{status}");
}

#[test]
fn services_print_only_their_log() {
    for words in ["serve", "--log-format json"] {
        let folder = tempfile::tempdir().expect("a folder");
        let mut node = start(&format!("{words} {ANY_PORTS}"), folder.path());
        node.errors_until(&["ready for clients"]);
        node.signal(Signal::TERM);
        assert_eq!((node.line().as_str(), node.code()), ("", Some(0)), "{words}");
    }
}

#[test]
fn dev_continues_without_a_drained_node() {
    let folder = tempfile::tempdir().expect("a folder");
    let three = || [(); 3].map(|()| free_addr().port());
    let mut rows = std::iter::repeat_with(three).take(20).filter(|ports| ports[2] == ports[0] + 2);
    let [client, admin] = [(); 2].map(|()| rows.next().expect("three ports in a row")[0]);
    let line = format!("dev --client-port {client} --peer-port {client} --admin-port {admin}");
    let mut dev = start(&line, folder.path());
    let (clients, admin) = greeting(&mut dev);
    let mut sub = Running::subscribed(&["--server", &clients, "news"]);

    assert_eq!(run(&["drain", "--admin-addr", &admin], &[], b"").code, Some(0));
    let has_ended = || (run(&["status", "--admin-addr", &admin], &[], b"").code == Some(1)).then_some(());
    eventually(PATIENCE, has_ended).expect("the first node ends");

    let publish =
        || (run(&["pub", "--server", &clients, "news", "hello"], &[], b"").code == Some(0)).then_some(());
    eventually(PATIENCE, publish).expect("the other nodes serve");
    assert_eq!(sub.line(), "news hello\n");
    dev.signal(Signal::INT);
    assert_eq!(dev.code(), Some(0));
}

/// As in the README.
#[test]
fn the_demo_kills_the_node_of_the_visitors_application() {
    let page = free_addr();
    let mut demo = Running::start(&["demo", "--port", &page.port().to_string()]);
    let printed: String = (0..8).map(|_| demo.line()).collect();
    let (_, nodes) = printed.trim().split_once("carillon sidecar --to ").expect(&printed);
    let nodes: Vec<_> = nodes.split(',').map(|node| node.parse().expect("an address")).collect();
    let sidecar = Server::sidecar(&nodes, &[]);
    let mut subscriber = Wire::connect(sidecar.addr);
    subscriber.say("subscribe news");
    let node_with = |field: &str, value: Value| {
        let find = || {
            let state: Value =
                serde_json::from_str(&http::get_with(page, "/state", None, PATIENCE)?.1).ok()?;
            state["cluster"]["nodes"].as_array()?.iter().position(|node| node[field] == value)
        };
        eventually(PATIENCE, find).expect(field)
    };
    let used = node_with("guests", 1.into());

    let mut button = TcpStream::connect(page).expect("the page is served");
    let headers = format!("Host: {page}\r\nContent-Type: application/json\r\nContent-Length: 6");
    write!(button, "POST /fault HTTP/1.1\r\n{headers}\r\n\r\n\"kill\"").expect("sends");
    assert_eq!(node_with("state", "killed".into()), used);
    Wire::connect(sidecar.addr).say("publish news hello");
    assert_eq!(subscriber.hear(1), "message news hello");
    demo.signal(Signal::INT);
    assert_eq!(demo.code(), Some(0));
}

#[test]
fn set_aside_asks_only_on_a_terminal() {
    for (words, answer, is_renamed) in
        [("", "\n", false), ("", "y\n", true), ("--force", "", true), ("< /dev/null", "", true)]
    {
        let folder = tempfile::tempdir().expect("a folder");
        let data = folder.path().join("data");
        fs::create_dir(&data).expect("a folder");
        // script(1) provides the terminal.
        let mut terminal = Command::new("script")
            .args([
                "--quiet",
                "--return",
                "--command",
                &format!("\"$BINARY\" set-aside {words}"),
                "/dev/null",
            ])
            .env("SHELL", "/bin/sh")
            .env("BINARY", carillon_binary())
            .env("CARILLON_DATA_DIR", &data)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .expect("script of util-linux is installed");
        terminal.stdin.as_mut().expect("a pipe").write_all(answer.as_bytes()).expect("is read");
        let ended = terminal.wait_with_output().expect("ends");
        assert_eq!((ended.status.success(), !data.exists()), (is_renamed, is_renamed), "{words}: {ended:?}");
    }
}
