//! A node of a cluster under test: a process, its addresses, its folder and its log.

use std::{
    ffi::OsString,
    fs::{self, File, OpenOptions},
    io::{Read as _, Seek as _, SeekFrom, Write as _},
    net::SocketAddr,
    path::{Path, PathBuf},
    process::{Command, Stdio},
    time::{Duration, Instant},
};

use super::status::Status;
use crate::{
    GateSwitch, Process, Signal, SlowDisk, SmallDisk, Throttle,
    http::{self, get},
    preload,
    process::without_own_variables,
    server::carillon_binary,
};

/// How long a node may take to exit after SIGTERM: the grace period of its pod. It drains, and then stays while the others need it.
const END_TIME_MAX: Duration = Duration::from_secs(30);

/// A node, running or not; killed when dropped.
#[derive(Debug)]
pub struct Node {
    /// The node's name.
    pub name: String,
    /// Address for clients, who are served while the node is in the view.
    pub client: SocketAddr,
    /// The admin port.
    pub admin: SocketAddr,
    /// The address of its own socket, behind its gate.
    pub peer: SocketAddr,
    /// The node's data folder.
    pub data: PathBuf,
    /// The binary to run, from the next start on; by default the build under test.
    pub binary: Option<PathBuf>,
    log: PathBuf,
    /// Bytes of the log that were written before the last start.
    log_before: u64,
    flags: Vec<String>,
    environment: Vec<(&'static str, OsString)>,
    process: Option<Process>,
    /// The node's port, as other nodes see it, is closed while it does not run.
    gate: Option<GateSwitch>,
    stopped: Option<Instant>,
    disk: Option<SmallDisk>,
    slow_disk: Option<SlowDisk>,
    throttle: Option<Throttle>,
}

impl Node {
    /// Creates a node without starting it. `folder` is the folder of the cluster.
    pub(super) fn new(
        name: &str,
        [client, admin, peer]: [SocketAddr; 3],
        folder: &Path,
        flags: &[(&str, String)],
    ) -> Self {
        let data = folder.join(name);
        let own = [
            ("--name", name.to_owned()),
            ("--client-addr", client.to_string()),
            ("--admin-addr", admin.to_string()),
            ("--peer-addr", peer.to_string()),
            ("--data-dir", data.display().to_string()),
        ];
        let flags =
            own.iter().chain(flags).flat_map(|(flag, value)| [(*flag).to_owned(), value.clone()]).collect();
        let log = folder.join(format!("{name}.log"));
        Self {
            name: name.to_owned(),
            client,
            admin,
            peer,
            data,
            binary: None,
            log,
            log_before: 0,
            flags,
            environment: Vec::new(),
            process: None,
            gate: None,
            stopped: None,
            disk: None,
            slow_disk: None,
            throttle: None,
        }
    }

    pub(super) fn set_gate(&mut self, gate: GateSwitch) {
        self.gate = Some(gate);
    }

    fn set_gate_open(&self, is_open: bool) {
        if let Some(gate) = &self.gate {
            gate.set_open(is_open);
        }
    }

    /// Whether its process exists; a paused process does.
    pub fn is_running(&mut self) -> bool {
        self.process.as_mut().is_some_and(Process::is_running)
    }

    /// The node's process id; `None` while it does not run.
    pub fn pid(&self) -> Option<u32> {
        self.process.as_ref().map(Process::pid)
    }

    /// Starts it with its existing data folder.
    pub fn start(&mut self) {
        assert!(!self.is_running(), "{} runs already", self.name);
        let log = OpenOptions::new().create(true).append(true).open(&self.log).expect("a log file");
        self.log_before = log.metadata().expect("a file").len();
        let mut command = Command::new(self.binary.clone().unwrap_or_else(carillon_binary));
        let level = std::env::var("CARILLON_LOG_LEVEL").unwrap_or_else(|_| "info,openraft=error".to_owned());
        without_own_variables(&mut command).args(["serve", "--log-level", &level]).args(&self.flags);
        command.envs(self.environment.iter().cloned());
        let libraries =
            self.environment.iter().filter(|(name, _)| *name == "LD_PRELOAD").map(|(_, path)| path);
        command.env("LD_PRELOAD", std::env::join_paths(libraries).expect("paths without a colon"));
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(log);
        self.set_gate_open(true);
        self.process = Some(Process::spawn(&mut command));
    }

    /// Changes the value of a flag, from the next start on.
    pub fn set_flag(&mut self, flag: &str, value: &str) {
        let at = self.flags.iter().position(|own| own == flag).expect("a flag that every node has");
        value.clone_into(&mut self.flags[at + 1]);
    }

    /// Removes a flag and its value, from the next start on.
    pub fn remove_flag(&mut self, flag: &str) {
        let at = self.flags.iter().position(|own| own == flag).expect("a flag that it has");
        self.flags.drain(at..at + 2);
    }

    /// Adds environment variables, from the next start on.
    pub fn set_environment(&mut self, more: impl IntoIterator<Item = (&'static str, OsString)>) {
        self.environment.extend(more);
    }

    /// Adds a flag or changes its value, from the next start on.
    pub fn add_flag(&mut self, flag: &str, value: &str) {
        if self.flags.iter().any(|own| own == flag) {
            self.set_flag(flag, value);
        } else {
            self.flags.extend([flag.to_owned(), value.to_owned()]);
        }
    }

    /// Changes the data folder, from the next start on.
    pub fn set_data(&mut self, data: PathBuf) {
        self.set_flag("--data-dir", &data.display().to_string());
        self.data = data;
    }

    /// Puts the data folder on its own disk, from the next start on.
    pub fn set_disk(&mut self, disk: SmallDisk) {
        self.set_data(disk.data());
        self.disk = Some(disk);
    }

    /// The node's own disk; `None` when it has none.
    pub fn disk(&self) -> Option<&SmallDisk> {
        self.disk.as_ref()
    }

    /// Uses a disk whose syncs can be delayed, from the next start on.
    pub fn set_slow_disk(&mut self, disk: SlowDisk) {
        self.set_environment(disk.environment());
        self.slow_disk = Some(disk);
    }

    /// Delays every sync of its disk from now on; zero for no delay.
    pub fn set_sync_delay(&self, delay: Duration) {
        self.slow_disk.as_ref().expect("a disk that can be slow was set").set(delay);
    }

    /// Lets its process run for this part of the time, or always.
    pub fn set_throttle(&mut self, percent: Option<u32>) {
        self.throttle = percent.map(|percent| Throttle::start(self.pid().expect("runs"), percent));
    }

    /// Makes [`panic`](Self::panic) possible, from the next start on. Needs a C compiler.
    pub fn allow_panics(&mut self, folder: &Path) {
        let library = preload::compile(folder, "panic", include_str!("../../preload/panic.c"));
        self.set_environment(library.map(|library| ("LD_PRELOAD", library.into())));
    }

    /// Makes a random task of its main thread or of its control plane panic, and waits until it exits. Returns the exit code.
    pub fn panic(&mut self) -> Option<i32> {
        self.signal(Signal::USR2);
        self.wait()
    }

    /// Kills it with SIGKILL, like a crash of its process.
    pub fn kill(&mut self) {
        self.vanish();
        self.set_gate_open(false);
    }

    /// Kills it as if its machine had crashed: nothing rejects datagrams to its port.
    pub fn vanish(&mut self) {
        (self.stopped, self.throttle, self.process) = (None, None, None);
    }

    /// Pauses its process, which keeps all its connections.
    pub fn stop(&mut self) {
        self.signal(Signal::STOP);
        self.stopped = Some(Instant::now());
    }

    /// Resumes a paused process. Returns since when it was paused.
    pub fn go_on(&mut self) -> Option<Instant> {
        let since = self.stopped.take()?;
        self.signal(Signal::CONT);
        Some(since)
    }

    /// Sends SIGTERM and waits until it exits. Returns the exit code.
    pub fn terminate(&mut self) -> Option<i32> {
        self.signal(Signal::TERM);
        self.wait()
    }

    /// Waits until it exits. Returns the exit code.
    pub fn wait(&mut self) -> Option<i32> {
        let ended = self.process.take()?.wait_for(END_TIME_MAX);
        self.set_gate_open(false);
        ended.unwrap_or_else(|| panic!("{} has not ended within {END_TIME_MAX:?}", self.name)).code()
    }

    pub(super) fn signal(&self, signal: Signal) {
        self.process.as_ref().expect("runs").signal(signal);
    }

    /// Deletes its data folder.
    pub fn wipe(&mut self) {
        assert!(!self.is_running(), "{} runs", self.name);
        fs::remove_dir_all(&self.data).expect("a data folder");
    }

    /// Overwrites bytes in the middle of every file of its store.
    pub fn corrupt(&mut self) {
        assert!(!self.is_running(), "{} runs", self.name);
        let mut files = Vec::new();
        files_below(&self.data.join("store"), &mut files);
        assert!(!files.is_empty(), "no store in {}", self.data.display());
        for path in files {
            let mut file = OpenOptions::new().write(true).open(&path).expect("a file of the store");
            let len = file.metadata().expect("a file").len();
            file.seek(SeekFrom::Start(len / 4)).expect("a place in the file");
            file.write_all(&vec![0xa5; (len / 2) as usize]).expect("writes");
        }
    }

    /// The node's status; `None` while it does not answer.
    pub fn status(&self) -> Option<Status> {
        let (code, body) = get(self.admin, "/status")?;
        if code != 200 {
            return None;
        }
        Some(
            serde_json::from_str(&body)
                .unwrap_or_else(|error| panic!("/status of {}: {error}: {body}", self.name)),
        )
    }

    /// Whether it is ready, or why not.
    pub fn readiness(&self) -> Result<(), String> {
        match get(self.admin, "/readyz") {
            Some((200, _)) => Ok(()),
            Some((_, reason)) => Err(reason),
            None => Err("no answer".to_owned()),
        }
    }

    /// Sends a request to its admin port: the status code and the body; `None` when it does not answer.
    pub fn get(&self, path: &str) -> Option<(u16, String)> {
        get(self.admin, path)
    }

    /// The value of a metric, by name and labels as printed; `None` when it does not answer.
    pub fn metric(&self, name: &str) -> Option<f64> {
        http::metric(self.admin, name)
    }

    /// The node's whole log.
    pub fn log(&self) -> String {
        self.log_from(0)
    }

    /// What it has logged since its last start.
    pub fn log_since_start(&self) -> String {
        self.log_from(self.log_before)
    }

    fn log_from(&self, start: u64) -> String {
        let mut bytes = Vec::new();
        if let Ok(mut file) = File::open(&self.log) {
            let _ = file.seek(SeekFrom::Start(start)).and_then(|_| file.read_to_end(&mut bytes));
        }
        String::from_utf8_lossy(&bytes).into_owned()
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        self.kill();
    }
}

fn files_below(folder: &Path, files: &mut Vec<PathBuf>) {
    for entry in fs::read_dir(folder).into_iter().flatten().flatten() {
        let path = entry.path();
        if path.is_dir() {
            files_below(&path, files);
        } else if entry.metadata().is_ok_and(|metadata| metadata.len() > 0) {
            files.push(path);
        }
    }
}
