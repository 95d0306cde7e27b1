//! Settings in the file, the environment and flags, tested with the binary: `check`, invalid settings,
//! SIGHUP, the manual page and shell completions.

use std::{fs, net::SocketAddr, path::PathBuf};

use carillon_cluster_tests::{Ended, PATIENCE, Running, Signal, Wire, eventually, free_addr, http, run};
use carillon_proto::resp::Value;
use tempfile::TempDir;

const USAGE: Option<i32> = Some(64);

/// A folder with a configuration file.
struct Folder {
    folder: TempDir,
    file: PathBuf,
}

impl Folder {
    fn new(text: &str) -> Self {
        let folder = tempfile::tempdir().expect("a temporary folder");
        let file = folder.path().join("carillon.toml");
        fs::write(&file, text).expect("writes the file");
        Self { folder, file }
    }

    fn path(&self, name: &str) -> String {
        self.folder.path().join(name).display().to_string()
    }

    fn write(&self, text: &str) {
        fs::write(&self.file, text).expect("writes the file");
    }

    /// Runs a command with this file until it exits.
    fn run(&self, command: &str, variables: &[(&str, &str)], flags: &[&str]) -> Ended {
        let file = self.file.display().to_string();
        run(&[&[command, "--config", &file], flags].concat(), variables, b"")
    }
}

/// One line with this beginning, and the exit code for invalid settings.
fn assert_refused(ended: &Ended, start: &str) {
    assert!(ended.errors.starts_with(start), "no {start:?} in {}", ended.errors);
    assert_eq!((ended.errors.lines().count(), ended.code), (1, USAGE), "{}", ended.errors);
    assert_eq!(ended.output, "");
}

#[test]
fn check_prints_settings_with_their_sources_and_changes_nothing() {
    let folder = Folder::new("# ours\nshards = 2\nclients-max = 20\npayload-bytes-max = '1MiB'\n");
    // The port is in use, and the data folder does not exist: `check` binds nothing and writes nothing.
    let taken = std::net::TcpListener::bind("127.0.0.1:0").expect("a free port");
    let (addr, data) = (taken.local_addr().expect("has one").to_string(), folder.path("data"));
    let variables = [("CARILLON_CLIENTS_MAX", "30"), ("CARILLON_NAME", "")];
    let ended = folder.run("check", &variables, &["--client-addr", &addr, "--data-dir", &data]);
    assert_eq!((ended.code, ended.errors.as_str()), (Some(0), ""));
    let file = folder.file.display();
    for (setting, origin) in [
        (format!("client-addr = [\"{addr}\"]"), "--client-addr".to_owned()),
        ("shards = 2".to_owned(), format!("{file}:2")),
        ("clients-max = 30".to_owned(), "CARILLON_CLIENTS_MAX".to_owned()),
        ("payload-bytes-max = \"1MiB\"".to_owned(), format!("{file}:4")),
        ("name = \"carillon\"".to_owned(), "default".to_owned()),
    ] {
        let line = ended.output.lines().find(|line| line.starts_with(&setting));
        let line = line.unwrap_or_else(|| panic!("no {setting} in {}", ended.output));
        assert_eq!(line.split_once("  # ").map(|(_, origin)| origin), Some(origin.as_str()), "{line}");
    }
    assert!(!fs::exists(&data).expect("can be asked"));
    // The output is itself a configuration file with the same settings.
    let again = Folder::new(&ended.output).run("check", &[], &[]);
    let settings = |text: &str| -> Vec<String> {
        text.lines().map(|line| line.split("  #").next().unwrap_or_default().trim().to_owned()).collect()
    };
    assert_eq!(settings(&again.output), settings(&ended.output));
}

#[test]
fn wrong_settings_exit_with_64_and_a_line_with_their_source() {
    let folder = Folder::new("\nshards = 2\n");
    let file = folder.file.display().to_string();
    for command in ["check", "serve"] {
        let allowed = "is invalid; use a whole number from 1 to 64";
        folder.write("\nshards = 65\n");
        let told = format!("carillon: {file}:2: shards '65' {allowed}");
        assert_refused(&folder.run(command, &[], &[]), &told);
        folder.write("\nshards = 2\nlease_ms = 3000\n");
        let told = format!("carillon: {file}:3: there is no setting 'lease_ms'; did you mean 'lease-ms'?");
        assert_refused(&folder.run(command, &[], &[]), &told);
        folder.write("shards =\n");
        assert_refused(&folder.run(command, &[], &[]), &format!("carillon: {file}:1: "));
        folder.write("");
        let told = format!("carillon: CARILLON_SHARDS 'many' {allowed}");
        assert_refused(&folder.run(command, &[("CARILLON_SHARDS", "many")], &[]), &told);
        let told = format!("carillon: --shards '0' {allowed}");
        assert_refused(&folder.run(command, &[], &["--shards", "0"]), &told);
        let told = "carillon: --log-level 'a=b=c' is invalid; use error, warn";
        assert_refused(&folder.run(command, &[], &["--log-level", "a=b=c"]), told);
        folder.write("expect = 3\n");
        let told =
            "carillon: --peers and --expect need --peer-addr, the address of this node for other nodes";
        let ended = folder.run(command, &[], &[]);
        assert_refused(&ended, told);
        assert!(ended.errors.contains(&format!("expect: {file}:1")), "{}", ended.errors);
    }
    let nowhere = folder.path("nowhere.toml");
    let ended = run(&["serve"], &[("CARILLON_CONFIG", &nowhere)], b"");
    assert_refused(&ended, &format!("carillon: the configuration file {nowhere} cannot be read: "));
}

/// A node that runs with a file, and its log.
struct Node {
    running: Running,
    addr: SocketAddr,
}

impl Node {
    fn start(folder: &Folder, flags: &[&str]) -> Self {
        let (addr, file, data) = (free_addr(), folder.file.display().to_string(), folder.path("data"));
        let client = addr.to_string();
        let common = ["serve", "--config", &file, "--data-dir", &data, "--client-addr", &client];
        let running = Running::start(&[&common[..], &["--admin-addr", "127.0.0.1:0"], flags].concat());
        let mut node = Self { running, addr };
        node.log_until("ready for clients");
        node
    }

    /// The log up to the line that contains `words`.
    fn log_until(&mut self, words: &str) -> String {
        self.running.errors_until(&[words])
    }

    /// Makes the node reload its file. Returns its log up to "reloaded" or "rejected the configuration".
    fn reload(&mut self) -> String {
        self.running.signal(Signal::HUP);
        self.log_until("ed the configuration")
    }
}

fn config(wire: &mut Wire, name: &str) -> String {
    let Value::Array(pair) = wire.ask(&["config", "get", name]) else { panic!("CONFIG GET is an array") };
    let Some(Value::Bulk(value)) = pair.last() else { panic!("no setting {name}") };
    String::from_utf8_lossy(value).into_owned()
}

#[test]
fn sighup_applies_changeable_settings_and_names_the_others() {
    let folder = Folder::new("clients-max = 20\ntcp-keepalive-s = 7\nshards = 2\n");
    let mut node = Node::start(&folder, &["--tcp-keepalive-s", "8"]);
    let mut wire = Wire::connect(node.addr);
    let names = ["maxclients", "tcp-keepalive", "timeout", "io-threads"];
    assert_eq!(names.map(|name| config(&mut wire, name)), ["20", "8", "0", "2"]);

    folder.write("clients-max = 30\ntcp-keepalive-s = 9\nclient-idle-s = 600\nshards = 3\n");
    let log = node.reload();
    assert!(log.contains("changed setting=\"clients-max\" old=\"20\" new=\"30\""), "{log}");
    assert!(log.contains("changed setting=\"client-idle-s\" old=\"0\" new=\"600\""), "{log}");
    assert!(log.contains("restart the node to apply it setting=\"shards\" old=\"2\" new=\"3\""), "{log}");
    assert!(!log.contains("tcp-keepalive-s"), "the flag goes before the file: {log}");
    assert_eq!(names.map(|name| config(&mut wire, name)), ["30", "8", "600", "2"]);

    // Values that CONFIG SET had changed are replaced by those of the file.
    let ok = Value::Simple("OK".into());
    assert_eq!(wire.ask(&["config", "set", "maxclients", "40", "timeout", "700"]), ok);
    assert!(node.reload().contains("changed setting=\"clients-max\" old=\"40\" new=\"30\""));
    assert_eq!(config(&mut wire, "timeout"), "600");
}

/// The log once said that the new password was valid.
#[test]
fn a_new_password_without_effect_is_reported() {
    let folder = Folder::new("");
    let file = folder.path("password");
    fs::write(&file, "old").expect("writes the file");
    let mut node = Node::start(&folder, &["--password-file", &file]);
    let (mut wire, ok) = (Wire::connect(node.addr), Value::Simple("OK".into()));
    assert_eq!(wire.ask(&["auth", "old"]), ok);
    assert_eq!(wire.ask(&["acl", "setuser", "default", "-shutdown"]), ok);
    fs::write(&file, "new").expect("writes the file");
    node.log_until("the new passwords have no effect");
    assert_eq!(Wire::connect(node.addr).ask(&["auth", "old"]), ok);
}

#[test]
fn an_invalid_file_changes_nothing_and_the_node_continues() {
    let folder = Folder::new("clients-max = 20\n");
    let mut node = Node::start(&folder, &[]);
    folder.write("clients-max = 30\nshard = 2\n");
    let log = node.reload();
    assert!(log.contains("ERROR") && log.contains("did you mean 'shards'?"), "{log}");
    let mut wire = Wire::connect(node.addr);
    assert_eq!(config(&mut wire, "maxclients"), "20");
    fs::remove_file(&folder.file).expect("it is there");
    assert!(node.reload().contains("cannot be read"));
    assert_eq!(config(&mut wire, "maxclients"), "20");
}

#[test]
fn a_file_with_which_it_could_not_start_is_a_trouble_until_mended() {
    let (folder, admin) = (Folder::new(""), free_addr());
    let (file, password) = (folder.file.display().to_string(), folder.path("password"));
    fs::write(&password, "secret").expect("writes the file");
    let own = [
        "--data-dir",
        &folder.path("data"),
        "--client-addr",
        "127.0.0.1:0",
        "--admin-addr",
        &admin.to_string(),
    ];
    let mut node =
        Running::start(&[&["serve", "--config", &file, "--password-file", &password], &own[..]].concat());
    node.errors_until(&["ready for clients"]);
    let wait_for = |gauge: u8, words: &str| {
        let page = |path| http::get(admin, path).map_or_default(|answer| answer.1);
        let gauge = format!("\ncarillon_files_rejected {gauge}");
        eventually(PATIENCE, || {
            (page("/metrics").contains(&gauge) && page("/status").contains(words)).then_some(())
        })
        .expect(words);
    };
    folder.write("strings-bytes-max = '2GiB'");
    wait_for(1, "strings-bytes-max");
    folder.write("");
    wait_for(0, r#""healthy":true"#);
    fs::write(&password, "").expect("writes the file");
    wait_for(1, "--password-file");
}

#[test]
fn sighup_changes_the_log_level() {
    let folder = Folder::new("log-level = 'info'\n");
    let mut node = Node::start(&folder, &[]);
    folder.write("log-level = 'debug'\n");
    assert!(node.reload().contains("changed setting=\"log-level\" old=\"info\" new=\"debug\""));
    assert_eq!(config(&mut Wire::connect(node.addr), "loglevel"), "verbose");
}

#[test]
fn config_set_rejects_settings_that_need_a_restart_as_in_redis() {
    let folder = Folder::new("payload-bytes-max = '1MiB'\n");
    let node = Node::start(&folder, &[]);
    let mut wire = Wire::connect(node.addr);
    assert_eq!(config(&mut wire, "proto-max-bulk-len"), "1048576");
    for name in ["io-threads", "unixsocket", "proto-max-bulk-len"] {
        let told = format!(
            "ERR CONFIG SET failed (possibly related to argument '{name}') - can't set immutable config"
        );
        assert_eq!(wire.ask(&["config", "set", name, "4"]), Value::Error(told));
    }
}

#[test]
fn keyspace_events_are_rejected_with_the_reason() {
    let folder = Folder::new("");
    let node = Node::start(&folder, &[]);
    let reply = Wire::connect(node.addr).ask(&["config", "set", "notify-keyspace-events", "KEA"]);
    assert!(
        matches!(&reply, Value::Error(text) if text.contains("does not report changes of keys")),
        "{reply:?}"
    );
}

/// For every setting that CONFIG SET cannot change, the error says how to change it.
#[test]
fn config_set_of_a_carillon_setting_says_how_to_change_it() {
    let folder = Folder::new("");
    let node = Node::start(&folder, &[]);
    let mut wire = Wire::connect(node.addr);
    for (name, how) in [
        ("shards", "changing it needs a restart"),
        ("lease-ms", "changing it needs a restart"),
        ("auth-timeout-s", "change it in the configuration file, which the node reloads at SIGHUP"),
        ("outbox-bytes-max", "set 'client-output-buffer-limit' instead"),
    ] {
        let told = format!("ERR CONFIG SET failed (possibly related to argument '{name}') - {how}");
        assert_eq!(wire.ask(&["config", "set", name, "4"]), Value::Error(told));
    }
    for name in names() {
        let answer = wire.ask(&["config", "set", &name, "4"]);
        let Value::Error(told) = &answer else { panic!("{name}: {answer:?}") };
        assert!(!told.contains("Unknown option") || name == "config", "{told}");
    }
}

/// The names of all settings in the reference page, which another test compares with the code.
fn names() -> Vec<String> {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/SETTINGS.md");
    let reference = fs::read_to_string(path).expect("the reference");
    let rows = reference.lines().filter_map(|line| line.strip_prefix("| `--")?.split_once('`'));
    let names: Vec<String> =
        ["config"].into_iter().chain(rows.map(|(name, _)| name)).map(str::to_owned).collect();
    assert!(names.len() > 25, "the reference has another form");
    names
}

#[test]
fn help_man_page_and_completions_contain_every_setting() {
    for args in [
        &["--help"][..],
        &["serve", "--help"],
        &["check", "--help"],
        &["sidecar", "--help"],
        &["man"],
        &["completions", "bash"],
        &["completions", "zsh"],
        &["completions", "fish"],
    ] {
        let ended = run(args, &[], b"");
        assert_eq!((ended.code, ended.errors.as_str()), (Some(0), ""), "{args:?}");
        // Roff escapes hyphens, and fish writes flags differently.
        let text = ended.output.replace("\\-", "-").replace("-l ", "--");
        // The overview only names the flags.
        let has_variables = !args.contains(&"completions") && args != ["--help"];
        // The reference ends with the settings that only a sidecar has.
        let all = names();
        let (of_node, of_sidecar) = all.split_at(all.iter().position(|name| *name == "to").expect("--to"));
        let wanted = match args[0] {
            "man" | "completions" => &all[..],
            "sidecar" => of_sidecar,
            _ => of_node,
        };
        for name in wanted {
            assert!(text.contains(&format!("--{name}")), "{args:?} has no {name}");
            let variable = format!("CARILLON_{}", name.to_uppercase().replace('-', "_"));
            assert!(!has_variables || text.contains(&variable), "{args:?} has no {variable}");
        }
    }
}

#[test]
fn check_warns_of_an_election_time_that_needs_a_longer_lease() {
    let warnings =
        |flags: &str| run(&format!("check{flags}").split(' ').collect::<Vec<_>>(), &[], b"").errors;
    let warning = warnings(" --election-ms 350");
    assert!(warning.contains("within 9 ms, instead of 200 ms; raise --lease-ms to 2900"), "{warning}");
    assert_eq!(warnings(" --election-ms 350 --lease-ms 2900 --eviction-ms 3900"), "");
    assert_eq!(warnings(""), "");
}

#[test]
fn leftovers_of_a_shell_are_refused_with_their_cause() {
    for (name, text, cause) in [
        ("CARILLON_DATA_DIR", "~/carillon", "only a shell replaces ~"),
        ("CARILLON_DATA_DIR", "\"/var/lib/carillon\"", "only a shell removes quotes"),
        ("CARILLON_DATA_DIR", "/var/lib/carillon\r", "line end"),
        ("CARILLON_DATA_DIR", "/var/lib/carillon # ours", "comment"),
        ("CARILLON_ANNOUNCE_CLIENT_ADDR", "$(POD_IP):6379", "nothing has replaced its variable"),
        ("CARILLON_CLIENT_ADDR", "$(POD_IP):6379", "nothing has replaced its variable"),
        ("CARILLON_NAME", "node-${HOSTNAME}", "nothing has replaced its variable"),
        ("CARILLON_KEYS_AT", "redis://:$(PASSWORD)@redis", "nothing has replaced its variable"),
        ("CARILLON_KEYS_AT", ":hush@$(HOST)", "nothing has replaced its variable"),
        ("CARILLON_CLUSTER_SECRET", "$(openssl rand -hex 32)", "nothing has replaced its variable"),
    ] {
        let ended = run(&["check"], &[(name, text)], b"");
        assert_refused(&ended, &format!("carillon: {name} "));
        assert!(ended.errors.contains(cause) && !ended.errors.contains("hush"), "{}", ended.errors);
    }
}

#[test]
fn dev_creates_no_folder_for_an_unreplaced_variable() {
    let folder = Folder::new("");
    let data = folder.path("$(NAME)");
    let ended = run(&["dev", "--data-dir", &data], &[], b"");
    assert!(ended.errors.contains("nothing has replaced its variable"), "{}", ended.errors);
    assert!(!fs::exists(data).expect("can be asked"));
}

#[test]
fn localhost_works_in_addresses() {
    let (folder, client, admin) = (Folder::new(""), free_addr(), free_addr());
    let [client_addr, admin_addr] = [client, admin].map(|addr| format!("localhost:{}", addr.port()));
    let data = folder.path("data");
    let mut node = Running::start(&[
        "serve",
        "--data-dir",
        &data,
        "--client-addr",
        &client_addr,
        "--admin-addr",
        &admin_addr,
    ]);
    node.errors_until(&["started"]);
    assert_eq!(Wire::connect(client).say("ping"), "PONG");
    let status = run(&["status", "--admin-addr", &admin_addr], &[], b"");
    assert_eq!(status.code, Some(0), "{}", status.errors);
}

#[test]
fn a_time_that_cannot_work_is_refused() {
    let folder = Folder::new("peer-addr = '127.0.0.1:7379'");
    let secret = [("CARILLON_CLUSTER_SECRET", "b1946ac92492d2347c6235b4d2611184")];
    for (flags, says) in [
        ("--dead-after-s 0", "0 does not turn it off"),
        ("--recent-ms 15", "did you mean 15s?"),
        ("--tcp-user-timeout-ms 6", "did you mean 6s?"),
        ("--lease-ms 40 --election-ms 3 --link-idle-ms 30", "at least 250"),
    ] {
        let flags: Vec<_> = flags.split(' ').collect();
        let ended = folder.run("check", &secret, &flags);
        assert_refused(&ended, &format!("carillon: {} ", flags[0]));
        assert!(ended.errors.contains(says), "{}", ended.errors);
    }
    assert_eq!(folder.run("check", &secret, &["--tcp-user-timeout-ms", "0"]).code, Some(0));
}
