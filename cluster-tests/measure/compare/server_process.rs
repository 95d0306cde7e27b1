//! A process of redis-server, of Sentinel, or of nats-server.

use std::{
    fs,
    net::SocketAddr,
    path::Path,
    process::{Command, Stdio},
};

use carillon_proto::resp::Value;

use super::contender;
use carillon_cluster_tests::{Process, Signal, Wire};

/// A running server; killed when dropped.
#[derive(Debug)]
pub(super) struct ServerProcess {
    process: Process,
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
        let process = Process::listening(&mut command, addr);
        Self { process: process.unwrap_or_else(|| panic!("{command:?} does not accept connections")), addr }
    }

    pub(super) fn pid(&self) -> u32 {
        self.process.pid()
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

impl contender::Process for ServerProcess {
    fn kill(&mut self) {
        self.process.kill();
    }

    fn stop(&mut self) {
        self.process.signal(Signal::STOP);
    }

    fn go_on(&mut self) {
        self.process.signal(Signal::CONT);
    }
}
