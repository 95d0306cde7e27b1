//! A child process. Every node, server and tool under test is one.

use std::{
    net::{SocketAddr, TcpStream},
    process::{Child, Command, ExitStatus},
    time::Duration,
};

use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, kill_process, waitid};

use crate::eventually;

/// How long a server may take to accept its first connection.
pub const START_TIME_MAX: Duration = Duration::from_secs(20);

/// A process that is killed when dropped.
#[derive(Debug)]
pub struct Process(pub(crate) Child);

impl Process {
    /// Starts a command.
    pub fn spawn(command: &mut Command) -> Self {
        Self(command.spawn().unwrap_or_else(|error| panic!("{command:?} cannot be run: {error}")))
    }

    /// Starts a server, and waits until it accepts connections. `None` if it exits, or does not in time.
    pub fn listening(command: &mut Command, addr: SocketAddr) -> Option<Self> {
        let mut process = Self::spawn(command);
        let has_ended_or_listens =
            || (!process.is_running() || TcpStream::connect(addr).is_ok()).then_some(());
        eventually(START_TIME_MAX, has_ended_or_listens)?;
        process.is_running().then_some(process)
    }

    /// The process id.
    pub fn pid(&self) -> u32 {
        self.0.id()
    }

    /// Whether it exists; a paused process does.
    pub fn is_running(&mut self) -> bool {
        matches!(self.0.try_wait(), Ok(None))
    }

    /// Sends a signal. After SIGSTOP it waits for the pause: on a busy machine, most threads run on for a while.
    pub fn signal(&self, signal: Signal) {
        let pid = Pid::from_child(&self.0);
        kill_process(pid, signal).expect("a child of this process");
        if signal == Signal::STOP {
            let is_still = WaitIdOptions::STOPPED | WaitIdOptions::EXITED | WaitIdOptions::NOWAIT;
            waitid(WaitId::Pid(pid), is_still).expect("a child of this process");
        }
    }

    /// Kills it with SIGKILL, like a crash.
    pub fn kill(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }

    /// Waits until it exits; `None` if it does not in time.
    pub fn wait_for(&mut self, time_max: Duration) -> Option<ExitStatus> {
        eventually(time_max, || self.0.try_wait().expect("a child of this process"))
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.kill();
    }
}

/// Keeps the variables that steer the tests, such as `CARILLON_BIN`, from the binary: it would take them for settings.
pub(crate) fn without_own_variables(command: &mut Command) -> &mut Command {
    for (name, _) in std::env::vars_os() {
        if name.to_string_lossy().starts_with("CARILLON_") {
            command.env_remove(name);
        }
    }
    command
}
