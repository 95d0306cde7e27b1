//! A process of redis-server, of Sentinel, or of nats-server.

use std::{
    fs,
    net::{SocketAddr, TcpStream},
    path::Path,
    process::{Child, Command, Stdio},
    time::Duration,
};

use carillon_proto::resp::Value;
use rustix::process::{Pid, Signal, kill_process};

use super::contender::Process;
use carillon_cluster_tests::{Wire, eventually};

/// How long a server may take to accept connections, and a cluster to form.
pub(super) const START_TIME_MAX: Duration = Duration::from_secs(20);

/// A running server; killed when dropped.
#[derive(Debug)]
pub(super) struct ServerProcess {
    process: Child,
    /// Where it listens.
    pub(super) addr: SocketAddr,
}

impl ServerProcess {
    /// Starts a server in its own folder, without persistence.
    pub(super) fn start(binary: &Path, addr: SocketAddr, folder: &Path, flags: &[&str]) -> Self {
        let folder = folder.join(addr.port().to_string());
        fs::create_dir_all(&folder).expect("a folder for the server");
        let mut command = Command::new(binary);
        command.args(["--port", &addr.port().to_string(), "--save", "", "--appendonly", "no"]).args(flags);
        Self::spawn(command, addr, &folder)
    }

    /// Starts a Sentinel with this configuration, which it rewrites.
    pub(super) fn start_sentinel(binary: &Path, addr: SocketAddr, folder: &Path, lines: &[String]) -> Self {
        let folder = folder.join(addr.port().to_string());
        fs::create_dir_all(&folder).expect("a folder for the Sentinel");
        let path = folder.join("sentinel.conf");
        let text = format!("port {}\nbind 127.0.0.1\n{}\n", addr.port(), lines.join("\n"));
        fs::write(&path, text).expect("writes the configuration");
        let mut command = Command::new(binary);
        command.arg(&path).arg("--sentinel");
        Self::spawn(command, addr, &folder)
    }

    /// Starts this command in a folder, and waits until it accepts connections.
    pub(super) fn spawn(mut command: Command, addr: SocketAddr, folder: &Path) -> Self {
        command.current_dir(folder).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
        let process = command.spawn().unwrap_or_else(|error| panic!("{command:?} cannot be run: {error}"));
        let process = Self { process, addr };
        let ready = eventually(START_TIME_MAX, || TcpStream::connect(addr).ok());
        assert!(ready.is_some(), "{command:?} does not accept connections");
        process
    }

    pub(super) fn pid(&self) -> u32 {
        self.process.id()
    }

    fn signal(&self, signal: Signal) {
        kill_process(Pid::from_child(&self.process), signal).expect("a child of this process");
    }

    /// Sends a request on a new connection.
    pub(super) fn ask(&self, words: &[&str]) -> Value {
        Wire::connect(self.addr).ask(words)
    }

    /// Whether the reply to a request contains `text`.
    pub(super) fn tells(&self, words: &[&str], text: &str) -> bool {
        matches!(self.ask(words), Value::Bulk(bytes) if String::from_utf8_lossy(&bytes).contains(text))
    }
}

impl Process for ServerProcess {
    fn kill(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }

    fn stop(&mut self) {
        self.signal(Signal::STOP);
    }

    fn go_on(&mut self) {
        self.signal(Signal::CONT);
    }
}

impl Drop for ServerProcess {
    fn drop(&mut self) {
        self.kill();
    }
}
