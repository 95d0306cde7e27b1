//! Files that are reloaded when they change, in the way Kubernetes changes them, and notifications to
//! systemd.

use std::{
    fs,
    io::{BufRead as _, BufReader, Read as _, Write as _},
    net::TcpStream,
    os::unix::{fs::symlink, net::UnixDatagram},
    path::{Path, PathBuf},
    process::{Command, Stdio},
    time::Duration,
};

use carillon_cluster_tests::{Server, Wire, carillon_binary, eventually};
use carillon_proto::resp::Value;
use tempfile::TempDir;

const PATIENCE: Duration = Duration::from_secs(20);

/// A folder mounted from a config map or secret: its files are links into a folder that is replaced as a
/// whole.
struct Mounted {
    folder: TempDir,
    version: u32,
}

impl Mounted {
    fn new(files: &[(&str, &str)]) -> Self {
        let mut mounted = Self { folder: tempfile::tempdir().expect("a temporary folder"), version: 0 };
        mounted.exchange(files);
        for (name, _) in files {
            symlink(Path::new("..data").join(name), mounted.path(name)).expect("a link");
        }
        mounted
    }

    fn exchange(&mut self, files: &[(&str, &str)]) {
        self.version += 1;
        let (new, link) = (format!("..{}", self.version), self.path("..data_tmp"));
        fs::create_dir(self.path(&new)).expect("a folder");
        for (name, text) in files {
            fs::write(self.path(&new).join(name), text).expect("writes");
        }
        symlink(&new, &link).expect("a link");
        fs::rename(link, self.path("..data")).expect("exchanges");
        let _ = fs::remove_dir_all(self.path(&format!("..{}", self.version - 1)));
    }

    fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    fn text(&self, name: &str) -> String {
        self.path(name).display().to_string()
    }
}

fn ok() -> Value {
    Value::Simple("OK".to_owned())
}

fn takes(server: &Server, password: &str) -> bool {
    Wire::connect(server.addr).ask(&["auth", password]) == ok()
}

fn wait(what: &str, mut is_so: impl FnMut() -> bool) {
    assert!(eventually(PATIENCE, || is_so().then_some(())).is_some(), "after {PATIENCE:?}: {what}");
}

#[test]
fn a_password_change_always_accepts_one_of_both() {
    let mut files = Mounted::new(&[("password", "old"), ("previous", "")]);
    let (password, previous) = (files.text("password"), files.text("previous"));
    let flags = ["--password-file", &password, "--previous-password-file", &previous];
    let (server, log) = Server::carillon_with_log_pipe(&flags);
    let mut connected = Wire::connect(server.addr);
    assert_eq!(connected.ask(&["auth", "old"]), ok());
    assert_eq!(connected.ask(&["config", "set", "maxclients", "500"]), ok());
    files.exchange(&[("password", "new\n"), ("previous", "old\n")]);
    wait("the new one is taken", || {
        assert!(takes(&server, "old"), "the old one still is");
        takes(&server, "new")
    });
    files.exchange(&[("password", "new\n"), ("previous", "")]);
    wait("the old one is not taken any more", || {
        assert!(takes(&server, "new"), "the new one still is");
        !takes(&server, "old")
    });
    // The connection stays, and so does the setting: once all settings returned to their start values.
    let limit = connected.ask(&["config", "get", "maxclients"]);
    assert_eq!(limit, Value::Array(["maxclients", "500"].map(|word| Value::Bulk(word.into())).to_vec()));
    // An invalid password changes nothing.
    files.exchange(&[("password", ""), ("previous", "")]);
    files.exchange(&[("password", ""), ("previous", "other")]);
    assert!(
        BufReader::new(log)
            .lines()
            .map_while(Result::ok)
            .any(|line| line.contains("cannot use the new passwords"))
    );
    assert!(takes(&server, "new") && !takes(&server, "other"));
}

#[test]
fn the_app_password_changes_without_a_disconnect() {
    // As in a Secret of 0.3.0, the file is missing at first.
    let mut files = Mounted::new(&[("app", ""), ("previous", "")]);
    files.exchange(&[]);
    let flags =
        ["--app-password-file", &files.text("app"), "--previous-app-password-file", &files.text("previous")];
    let (server, log) = Server::carillon_with_log_pipe(&flags);
    let takes = |password| Wire::connect(server.addr).ask(&["auth", "carillon-app", password]) == ok();
    assert!(!takes(""));
    files.exchange(&[("app", "old")]);
    wait("the user exists", || takes("old"));
    let mut connected = Wire::connect(server.addr);
    assert_eq!(connected.say("auth carillon-app old"), "OK");
    files.exchange(&[("app", "new"), ("previous", "old")]);
    wait("the new one is taken", || {
        assert!(takes("old"), "the old one still is");
        takes("new")
    });
    files.exchange(&[("app", "new")]);
    wait("the old one is not taken any more", || !takes("old"));
    files.exchange(&[]);
    let mut lines = BufReader::new(log).lines().map_while(Result::ok);
    assert!(lines.any(|line| line.contains("--app-password-file is gone")));
    assert!(takes("new"));
    assert_eq!(connected.say("acl whoami"), "carillon-app");
}

#[test]
fn users_follow_the_mounted_file() {
    let mut files =
        Mounted::new(&[("users.acl", "user default on nopass ~* &* +@all\nuser bob on >pw +@all\n")]);
    let server = Server::carillon(&["--acl-file", &files.text("users.acl")]);
    let logs_in = || Wire::connect(server.addr).ask(&["auth", "bob", "pw"]) == ok();
    assert!(logs_in());
    files.exchange(&[("users.acl", "user default on nopass ~* &* +@all\nuser bob off >pw +@all\n")]);
    wait("the user is disabled", || !logs_in());
}

#[test]
fn the_admin_token_follows_its_file() {
    let mut files = Mounted::new(&[("token", "old\n")]);
    let server = Server::carillon(&["--admin-token-file", &files.text("token")]);
    let admin = server.admin;
    let takes = |token: &str| {
        let bearer = format!(
            "GET /status HTTP/1.1\r\nHost: {admin}\r\nAuthorization: Bearer {token}\r\nConnection: close\r\n\r\n"
        );
        let mut socket = TcpStream::connect(admin).expect("it listens");
        socket.write_all(bearer.as_bytes()).expect("it reads");
        let mut answer = String::new();
        socket.read_to_string(&mut answer).expect("it answers");
        answer.starts_with("HTTP/1.1 200")
    };
    assert!(takes("old") && !takes("new"));
    files.exchange(&[("token", "new\n")]);
    assert!(takes("new") && !takes("old"));
    // An empty token neither lets anyone in nor locks anyone out.
    files.exchange(&[("token", "")]);
    assert!(takes("new") && !takes(""));
}

#[test]
fn settings_follow_the_mounted_file() {
    let mut files = Mounted::new(&[("carillon.toml", "client-idle-s = 0\n")]);
    let server = Server::carillon(&["--config", &files.text("carillon.toml")]);
    let mut wire = Wire::connect(server.addr);
    let mut timeout = || {
        let Value::Array(pair) = wire.ask(&["config", "get", "timeout"]) else {
            panic!("a name and a value")
        };
        pair.last().cloned()
    };
    assert_eq!(timeout(), Some(Value::Bulk(b"0".to_vec())));
    files.exchange(&[("carillon.toml", "client-idle-s = 600\n")]);
    wait("the file is read", || timeout() == Some(Value::Bulk(b"600".to_vec())));
}

/// `Type=notify`: systemd is notified when the node is ready and when it stops.
#[test]
fn systemd_is_notified_when_a_node_is_ready_and_stops() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let path = folder.path().join("notify");
    let socket = UnixDatagram::bind(&path).expect("a socket");
    socket.set_read_timeout(Some(PATIENCE)).expect("a time limit");
    let mut node = Command::new(carillon_binary())
        .args(["serve", "--client-addr", "127.0.0.1:0", "--admin-addr", "127.0.0.1:0", "--log-level", "warn"])
        .env("NOTIFY_SOCKET", &path)
        .current_dir(&folder)
        .stdout(Stdio::null())
        .spawn()
        .expect("the binary can be run");
    let told = || {
        let mut text = [0; 256];
        let len = socket.recv(&mut text).expect("systemd is told something");
        String::from_utf8_lossy(&text[..len]).trim().to_owned()
    };
    assert_eq!(told(), "READY=1");
    let killed = Command::new("kill").args(["-TERM", &node.id().to_string()]).status();
    assert!(killed.is_ok_and(|status| status.success()));
    assert_eq!(told(), "STOPPING=1");
    assert!(node.wait().expect("ends").success());
}
