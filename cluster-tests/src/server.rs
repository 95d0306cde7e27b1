//! A server under test as a separate process on a free loopback port.

use std::{
    net::SocketAddr,
    path::{Path, PathBuf},
    process::{ChildStderr, Command, Stdio},
    time::Duration,
};

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tempfile::TempDir;

use crate::{Ports, Process, START_TIME_MAX, Signal, eventually, http};

/// How long a server may take to close connections, and to count them.
const CLOSE_TIME_MAX: Duration = Duration::from_secs(30);

/// A running server; killed when dropped.
#[derive(Debug)]
pub struct Server {
    command: Command,
    process: Process,
    /// Address for clients.
    pub addr: SocketAddr,
    /// Carillon's admin port.
    pub admin: SocketAddr,
    _folder: TempDir,
    /// The server's port stays reserved while it is down: a client that reconnects must not reach another server, or
    /// itself.
    _ports: Ports,
}

impl Server {
    /// Starts `carillon serve` with additional `flags`. The binary is the release build, or the one in
    /// `CARILLON_BIN`.
    pub fn carillon(flags: &[&str]) -> Self {
        Self::serve("--client-addr", "warn", flags, Stdio::inherit)
    }

    /// Starts `carillon serve` at the most detailed log level, with its log in a pipe that only the caller
    /// reads.
    pub fn carillon_with_log_pipe(flags: &[&str]) -> (Self, ChildStderr) {
        let mut server = Self::serve("--client-addr", "debug", flags, Stdio::piped);
        let log = server.process.0.stderr.take().expect("it is a pipe");
        (server, log)
    }

    /// Starts `carillon serve` with a TLS address only and additional `flags`.
    pub fn carillon_tls_only(flags: &[&str]) -> Self {
        Self::serve("--tls-addr", "warn", flags, Stdio::inherit)
    }

    /// The server runs in its own folder, so that the default data folder is in there, too.
    fn serve(addr_flag: &str, level: &str, flags: &[&str], log: fn() -> Stdio) -> Self {
        Self::start(|addr, admin| {
            let mut command = Command::new(carillon_binary());
            command.args(["serve", "--log-level", level, "--admin-addr", &admin.to_string()]);
            command.args([addr_flag, &addr.to_string()]).args(flags).stderr(log());
            command
        })
        .answering()
    }

    /// Starts `carillon sidecar` for these nodes, with additional `flags`.
    pub fn sidecar(nodes: &[SocketAddr], flags: &[&str]) -> Self {
        Self::sidecar_of(&carillon_binary(), nodes, flags)
    }

    /// The same of another build.
    pub fn sidecar_of(binary: &Path, nodes: &[SocketAddr], flags: &[&str]) -> Self {
        Self::start(|addr, admin| {
            let mut command = Command::new(binary);
            command.arg("sidecar").args(nodes.iter().map(|node| format!("--to={node}")));
            command
                .args(["--client-addr", &addr.to_string(), "--admin-addr", &admin.to_string()])
                .args(flags);
            command
        })
        .answering()
    }

    /// Waits until the admin port answers, too: the node accepts clients before that.
    fn answering(self) -> Self {
        let answered = eventually(START_TIME_MAX, || http::get(self.admin, "/livez"));
        assert!(answered.is_some(), "the admin port does not answer");
        self
    }

    /// Starts redis-server, the reference implementation.
    pub fn redis() -> Self {
        Self::redis_with(&[])
    }

    /// Starts redis-server with additional `flags`.
    pub fn redis_with(flags: &[&str]) -> Self {
        Self::like_redis(Path::new("redis-server"), flags)
    }

    /// Starts a server with the same flags as redis-server.
    pub fn like_redis(binary: &Path, flags: &[&str]) -> Self {
        Self::start(|addr, _| {
            let mut command = Command::new(binary);
            let port = addr.port().to_string();
            command.args(["--port", &port, "--bind", "127.0.0.1", "--save", "", "--appendonly", "no"]);
            command.args(flags).stdout(Stdio::null());
            command
        })
    }

    /// Starts redis-server with these lines as its file, which it can rewrite, and a port with or without TLS. Lines about a Sentinel make it one.
    pub fn redis_of_file(lines: &str, has_tls: bool) -> Self {
        Self::start(|addr, _| {
            let port = format!("{} {}", if has_tls { "port 0\ntls-port" } else { "port" }, addr.port());
            let mut command = Command::new("sh");
            let script = r#"[ -e "$0" ] || printf '%s\n' "$1" > "$0"; exec redis-server "./$0" $2"#;
            command.args([
                "-c",
                script,
                &format!("{}.conf", addr.port()),
                &format!("bind 127.0.0.1\n{port}\n{lines}"),
            ]);
            command.args(lines.contains("sentinel ").then_some("--sentinel")).stdout(Stdio::null());
            command
        })
    }

    /// Starts twemproxy for this Redis. It closes a connection at each command that it lacks, such as HELLO, INFO and SUBSCRIBE.
    pub fn twemproxy(redis: SocketAddr) -> Self {
        Self::start(|addr, admin| {
            let pool = format!("pool:\n  listen: {addr}\n  redis: true\n  servers:\n    - {redis}:1");
            let script =
                r#"echo "$0" > pool.yml; exec /usr/sbin/nutcracker -c pool.yml -o log -a 127.0.0.1 -s "$1""#;
            let mut command = Command::new("sh");
            command.args(["-c", script, &pool, &admin.port().to_string()]);
            command
        })
    }

    /// Starts nats-server.
    pub fn nats(binary: &Path) -> Self {
        Self::start(|addr, _| {
            let mut command = Command::new(binary);
            let port = addr.port().to_string();
            command
                .args(["--addr", "127.0.0.1", "--port", &port])
                .stdout(Stdio::null())
                .stderr(Stdio::null());
            command
        })
    }

    /// Starts the minimal server of `compare --single`.
    pub fn floor(binary: &Path) -> Self {
        Self::start(|addr, _| {
            let mut command = Command::new(binary);
            command.args(["--addr", &addr.to_string()]);
            command
        })
    }

    fn start(command: impl Fn(SocketAddr, SocketAddr) -> Command) -> Self {
        let folder = tempfile::tempdir().expect("a temporary folder");
        // Another test may take the port after it was found free; then the server exits, and the next port is
        // tried.
        for _ in 0..5 {
            let mut ports = Ports::take();
            let (addr, admin) = (ports.next_addr(), ports.next_addr());
            let mut command = command(addr, admin);
            if let Some(process) = Process::listening(command.current_dir(&folder), addr) {
                return Self { command, process, addr, admin, _folder: folder, _ports: ports };
            }
        }
        panic!("the server did not start; its messages are above");
    }

    /// The process id, for signals and measurements.
    pub fn pid(&self) -> u32 {
        self.process.pid()
    }

    /// The value of a metric, by name and labels as printed.
    pub fn metric(&self, name: &str) -> f64 {
        // A node without free file descriptors answers later.
        eventually(START_TIME_MAX, || http::metric(self.admin, name)).expect("the admin port answers")
    }

    /// How many connections were closed or refused for a reason.
    pub fn closed(&self, reason: &str) -> f64 {
        eventually(START_TIME_MAX, || http::closed(self.admin, reason)).expect("the admin port answers")
    }

    /// Waits until at least `count` connections were closed for `reason`. A node counts one only after its client has seen the close.
    #[track_caller]
    pub fn wait_for_closed(&self, reason: &str, count: f64) {
        let found = eventually(CLOSE_TIME_MAX, || (self.closed(reason) >= count).then_some(()));
        assert!(found.is_some(), "{} closed for {reason}, not {count}", self.closed(reason));
    }

    /// The server's peak memory usage in bytes.
    pub fn resident_bytes_peak(&self) -> u64 {
        self.status_bytes("VmHWM:")
    }

    /// The server's current memory usage in bytes.
    pub fn resident_bytes(&self) -> u64 {
        self.status_bytes("VmRSS:")
    }

    /// The server's current memory usage in bytes, without the pages of its binary.
    pub fn anonymous_bytes(&self) -> u64 {
        self.status_bytes("RssAnon:")
    }

    fn status_bytes(&self, name: &str) -> u64 {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.pid())).expect("it runs");
        let line = status.lines().find_map(|line| line.strip_prefix(name)).expect("the kernel tells it");
        let kib = line.split_whitespace().next().and_then(|kib| kib.parse::<u64>().ok());
        kib.expect("a number of KiB") * 1024
    }

    /// Kills it with SIGKILL, like a crash.
    pub fn kill(&mut self) {
        self.process.kill();
    }

    /// Starts it again on the same port, after [`kill`](Self::kill) or [`stop`](Self::stop).
    pub fn start_again(&mut self) {
        self.process = Process::listening(&mut self.command, self.addr).expect("it starts as it did before");
    }

    /// Sends a signal.
    pub fn signal(&self, signal: Signal) {
        self.process.signal(signal);
    }

    /// Sends SIGTERM and waits until it exits. Returns whether it succeeded.
    pub fn terminate(mut self) -> bool {
        self.stop()
    }

    /// The same for a server that may start again.
    pub fn stop(&mut self) -> bool {
        self.signal(Signal::TERM);
        self.process.0.wait().is_ok_and(|status| status.success())
    }
}

/// The release build, or the binary in `CARILLON_BIN`.
pub fn carillon_binary() -> PathBuf {
    let binary = std::env::var_os("CARILLON_BIN").map_or_else(
        || PathBuf::from(concat!(env!("CARGO_MANIFEST_DIR"), "/../target/release/carillon")),
        PathBuf::from,
    );
    assert!(binary.exists(), "{} is missing: run cargo build --release first", binary.display());
    binary
}

/// Raises the limit on open files of this process and its children to the maximum: each client needs one.
pub fn raise_open_files_limit() {
    let limit = getrlimit(Resource::Nofile);
    setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, ..limit }).expect("up to the hard limit");
}
