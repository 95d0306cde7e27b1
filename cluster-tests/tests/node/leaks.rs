//! With the manual's commands, no password, payload or right reaches somebody else.

use std::{
    fs::{self, File},
    net::SocketAddr,
    os::unix::{fs::PermissionsExt as _, process::CommandExt as _},
    path::{Path, PathBuf},
    process::Command,
};

use carillon_cluster_tests::{
    PATIENCE, Process, Server, Signal, Wire, carillon_binary, eventually, free_addr, http, not_checked, run,
};

/// Each password and each payload contains it. Nodes show names of commands in lower case.
const MARK: &str = "xyzzy";

/// Runs a shell command as another account of this machine. Records a skip without root.
fn as_other_account(script: &str) -> Option<String> {
    let ended = Command::new("bash").args(["-c", script]).current_dir("/").uid(65533).output();
    let ended =
        ended.inspect_err(|_| not_checked("other-user", "a process of another user needs root")).ok()?;
    Some(String::from_utf8_lossy(&ended.stdout).into_owned())
}

fn status_for_other_account(admin: SocketAddr, request: &str) -> Option<String> {
    let answer = as_other_account(&format!(
        "exec 3<>/dev/tcp/{}/{}; printf '{request} HTTP/1.1\\r\\nHost: localhost\\r\\n\\r\\n' >&3; head -1 <&3",
        admin.ip(),
        admin.port()
    ))?;
    Some(answer.split(' ').nth(1).unwrap_or(&answer).to_owned())
}

/// Another account read room names in the console, silenced the log, and ended the node.
#[test]
fn other_accounts_get_only_probes_and_metrics() {
    let (node, anonymous) = (Server::carillon(&[]), Server::carillon(&["--admin-allow-anonymous"]));
    let sidecar = Server::sidecar(&[node.addr], &[]);
    let of_operators =
        "GET /console;GET /console/stream;GET /status;GET /nodes;GET /clients;GET /subscribers?channel=a";
    let of_owners =
        "POST /trace;POST /doctor;POST /backup;GET /restore;POST /restore;GET /rescue;POST /rescue";
    for (server, requests, status) in [
        (&node, "GET /livez;GET /readyz;GET /metrics", "200"),
        (&node, of_operators, "403"),
        (&node, "POST /log-level;POST /drain", "403"),
        (&node, of_owners, "403"),
        (&anonymous, of_operators, "200"),
        (&anonymous, of_owners, "403"),
        (&sidecar, "GET /livez;GET /metrics", "200"),
        (&sidecar, "GET /status;GET /nodes", "403"),
    ] {
        for request in requests.split(';') {
            let Some(found) = status_for_other_account(server.admin, request) else { return };
            assert_eq!(found, status, "{request}");
        }
    }
    assert_eq!(page(node.admin, "/console", None).0, 200, "its own user needs no further step");
}

fn page(admin: SocketAddr, path: &str, token: Option<&str>) -> (u16, String) {
    eventually(PATIENCE, || http::get_with(admin, path, token, PATIENCE)).expect(path)
}

/// Programs in one folder, each with its most detailed log in a file there.
struct Site {
    folder: tempfile::TempDir,
    programs: Vec<Process>,
}

impl Site {
    fn start(&mut self, line: &str, variables: &[(&str, &str)]) {
        let log =
            File::create(self.folder.path().join(format!("{}.log", self.programs.len()))).expect("a file");
        let mut command = Command::new(carillon_binary());
        command
            .args(line.split(' '))
            .env_clear()
            .env("CARILLON_LOG_LEVEL", "trace")
            .envs(variables.iter().copied());
        self.programs.push(Process::spawn(command.current_dir(&self.folder).stderr(log)));
    }
}

fn files_in(folder: &Path) -> Vec<PathBuf> {
    let paths = fs::read_dir(folder).expect("a folder").map(|entry| entry.expect("an entry").path());
    paths.flat_map(|path| if path.is_dir() { files_in(&path) } else { vec![path] }).collect()
}

fn connect(addr: SocketAddr) -> Wire {
    eventually(PATIENCE, || Wire::try_connect(addr).ok()).expect("it listens")
}

#[track_caller]
fn assert_unmarked(what: &str, text: &str) {
    let marked = text.lines().find(|line| line.to_lowercase().contains(MARK));
    assert_eq!(marked, None, "{what}");
}

#[test]
fn no_output_has_a_marked_password_or_payload() {
    let redis = Server::redis_with(&["--requirepass", "xyzzy-keys"]);
    let [node, admin, sidecar, sidecar_admin, bridge_admin, stand_in, sentinel] =
        [(); 7].map(|()| free_addr());
    let peer = free_addr();
    let mut site = Site { folder: tempfile::tempdir().expect("a folder"), programs: Vec::new() };
    let (secret, token) = (format!("{MARK}-{:032x}", fastrand::u128(..)), "xyzzy-token");
    site.start(
        &format!("serve --client-addr {node} --admin-addr {admin} --sentinel-addr {sentinel} --peer-addr {peer} --peers {peer}"),
        &[
            ("CARILLON_PASSWORD", "xyzzy-operator"),
            ("CARILLON_PREVIOUS_PASSWORD", "xyzzy-previous"),
            ("CARILLON_APP_PASSWORD", "xyzzy-app"),
            ("CARILLON_CLUSTER_SECRET", &secret),
            ("CARILLON_ADMIN_TOKEN", token),
        ],
    );
    let (at_node, at_redis) =
        (format!("redis://:xyzzy-app@{node}"), format!("redis://:xyzzy-keys@{}", redis.addr));
    let mut operator = connect(node);
    site.start(&format!("sidecar --to {node} --keys-at {at_redis} --client-addr {sidecar} --admin-addr {sidecar_admin} --payload-bytes-max 2048"), &[]);
    site.start(&format!("bridge --from {at_redis} --to {at_node} --metrics-addr {bridge_admin}"), &[]);
    site.start(&format!("sub --server {node} --password xyzzy-app elsewhere"), &[]);
    site.start(
        &format!("redis-server --requirepass xyzzy-old --bind 127.0.0.1 --port {} --dir .", stand_in.port()),
        &[("CARILLON_ADMIN_ADDR", "127.0.0.1:0"), ("CARILLON_DATA_DIR", "stand-in")],
    );
    assert_eq!(operator.say("auth xyzzy-operator;acl setuser bob on >xyzzy-bob &* +@all"), "OK;OK");
    assert_eq!(connect(stand_in).say("auth xyzzy-old;config set requirepass xyzzy-new"), "OK;OK");
    let mut subscriber = connect(sidecar);
    subscriber.say("auth xyzzy-app;subscribe room");
    let has_subscribed = || {
        (operator.say("pubsub numsub elsewhere carillon:bridge") == "elsewhere 1 carillon:bridge 1")
            .then_some(())
    };
    eventually(PATIENCE, has_subscribed).expect("all programs have started");

    let typed_as_command = "xyzzy;xyzzy.1 2;client xyzzy;config xyzzy;acl xyzzy;eval redis.call('xyzzy') 0";
    let wrong_logins =
        "auth xyzzy;auth xyzzy x;auth bob xyzzy;hello 2 auth xyzzy x;hello xyzzy;auth a b xyzzy";
    let payloads = "publish room xyzzy;spublish room xyzzy;multi;publish room xyzzy;exec;eval redis.call('publish','room',ARGV[1]) 0 xyzzy";
    for addr in [node, sidecar, sentinel] {
        let mut wire = connect(addr);
        for requests in [typed_as_command, wrong_logins, "auth xyzzy-app", typed_as_command, payloads] {
            requests.split(';').for_each(|request| drop(wire.say(request)));
        }
        wire.say(&format!("xyzzy {}", MARK.repeat(1000)));
        wire.send(b"*1\r\nxyzzy\r\n");
        wire.bytes_until_end();
    }
    assert_eq!(subscriber.hear(1), "message room xyzzy");
    assert_eq!(page(admin, "/status", Some("xyzzy-wrong")).0, 401);
    for server in
        [format!("redis://xyzzy@{node}"), format!("redis://:xyzzy@{node}"), format!("redis://xyzzy:@{node}")]
    {
        let ended = run(&["pub", "--server", &server, "room", "xyzzy"], &[], b"");
        assert_unmarked(&server, &(ended.output + &ended.errors));
    }

    let pages =
        ["/metrics", "/status", "/nodes", "/clients", "/subscribers?channel=room"].map(|path| (admin, path));
    let more = [(sidecar_admin, "/metrics"), (sidecar_admin, "/status"), (bridge_admin, "/metrics")];
    for (addr, path) in pages.into_iter().chain(more) {
        let (status, text) = page(addr, path, Some(token));
        assert_eq!(status, 200, "{path}");
        assert_unmarked(path, &text);
    }
    assert_unmarked(
        "the replies",
        &operator.say("acl log 128;acl list;client list;info everything;config get *"),
    );
    let doctor =
        run(&["doctor", "--admin-addr", &admin.to_string()], &[("CARILLON_ADMIN_TOKEN", token)], b"");
    assert!(doctor.output.contains("cannot log in"), "{doctor:?}");
    assert_unmarked("the doctor", &doctor.output);
    for program in &site.programs {
        let Some(line) = as_other_account(&format!("cat /proc/{0}/cmdline /proc/{0}/environ", program.pid()))
        else {
            break;
        };
        assert!(line.contains("carillon"), "{line}");
        assert_unmarked("the process list", &line);
    }
    drop((subscriber, operator));
    for program in site.programs.iter_mut().rev() {
        program.signal(Signal::INT);
        program.wait_for(PATIENCE).expect("it ends");
    }
    let files = files_in(site.folder.path());
    assert!(files.iter().any(|file| file.ends_with("history")), "{files:?}");
    for file in files {
        assert_unmarked(
            &file.display().to_string(),
            &String::from_utf8_lossy(&fs::read(&file).expect("reads")),
        );
    }
}

/// They had mode 644.
#[test]
fn the_files_of_the_manuals_commands_are_private() {
    let (node, folder) = (Server::carillon(&[]), tempfile::tempdir().expect("a folder"));
    let manual = include_str!("../../../docs/OPERATION.md");
    let lines = manual
        .lines()
        .filter(|line| line.contains(" > ") && (line.contains("openssl rand") || line.contains("backup -")));
    let stand_ins = format!(
        "carillon() {{ '{}' \"$@\" --admin-addr {}; }}; kubectl() {{ echo a backup; }}; umask 022",
        carillon_binary().display(),
        node.admin
    );
    for line in lines.chain(["carillon backup - > local.backup"]) {
        let ended =
            Command::new("sh").args(["-ec", &format!("{stand_ins}; {line}")]).current_dir(&folder).output();
        assert!(ended.as_ref().is_ok_and(|ended| ended.status.success()), "{line}: {ended:?}");
    }
    let files = files_in(folder.path());
    assert!(
        ["secret", "password", "friday.backup"].iter().all(|name| files.contains(&folder.path().join(name))),
        "{files:?}"
    );
    for file in files {
        assert_eq!(
            fs::metadata(&file).expect("exists").permissions().mode() & 0o777,
            0o600,
            "{}",
            file.display()
        );
    }
}
