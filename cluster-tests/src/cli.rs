//! The binary's command-line tools, run as processes with pipes.

use std::{
    io::{BufRead as _, BufReader, Write as _},
    process::{ChildStderr, ChildStdout, Command, Stdio},
};

use crate::{Process, Signal, carillon_binary, not_checked, process::without_own_variables};

/// The result of a command.
#[derive(Debug)]
pub struct Ended {
    /// The exit code; `None` after a signal.
    pub code: Option<i32>,
    /// The program's standard output.
    pub output: String,
    /// The program's standard error.
    pub errors: String,
}

/// A command that runs until it is stopped or dropped.
#[derive(Debug)]
pub struct Running {
    process: Process,
    output: Option<BufReader<ChildStdout>>,
    errors: BufReader<ChildStderr>,
}

/// Runs `carillon` with `args` (separated by spaces), environment variables and `input`, and waits until it
/// exits.
pub fn run(args: &[&str], variables: &[(&str, &str)], input: &[u8]) -> Ended {
    let mut process = command(args).envs(variables.iter().copied()).spawn().expect("the binary can be run");
    // The program may exit before it has read everything; that is a valid result.
    let _ = process.stdin.take().expect("is a pipe").write_all(input);
    let output = process.wait_with_output().expect("ends");
    let text = |bytes: Vec<u8>| String::from_utf8(bytes).expect("prints UTF-8");
    Ended { code: output.status.code(), output: text(output.stdout), errors: text(output.stderr) }
}

fn command(args: &[&str]) -> Command {
    with_pipes(Command::new(carillon_binary()), args)
}

fn with_pipes(mut command: Command, args: &[&str]) -> Command {
    without_own_variables(&mut command)
        .args(args)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    command
}

impl Running {
    /// Starts `carillon` with `args`.
    pub fn start(args: &[&str]) -> Self {
        Self::start_with(args, &[])
    }

    /// The same with environment variables.
    pub fn start_with(args: &[&str], variables: &[(&str, &str)]) -> Self {
        Self::spawn(command(args).envs(variables.iter().copied()))
    }

    /// The same as the first process of a container with its own host name, mounts and network, after the shell command `setup` has run
    /// there. Records a skip without root.
    pub fn in_container(setup: &str, args: &[&str], variables: &[(&str, &str)]) -> Option<Self> {
        let namespaces = ["--net", "--mount", "--uts", "--pid", "--kill-child"];
        if !Command::new("unshare")
            .args(namespaces)
            .args(["ip", "-V"])
            .output()
            .is_ok_and(|ended| ended.status.success())
        {
            not_checked("namespaces", "a node with its own network needs root and iproute2");
            return None;
        }
        let mut unshare = Command::new("unshare");
        let script = format!("ip link set lo up && {setup} && exec \"$0\" \"$@\"");
        unshare.args(namespaces).args(["sh", "-c", &script]).arg(carillon_binary());
        Some(Self::spawn(with_pipes(unshare, args).envs(variables.iter().copied())))
    }

    fn spawn(command: &mut Command) -> Self {
        let mut process = Process::spawn(command);
        let output = process.0.stdout.take().map(BufReader::new);
        let errors = BufReader::new(process.0.stderr.take().expect("is a pipe"));
        Self { process, output, errors }
    }

    /// Starts `carillon sub` with `args` and waits until it has subscribed.
    pub fn subscribed(args: &[&str]) -> Self {
        let mut running = Self::start(&[&["sub"], args].concat());
        let line = running.error_line();
        assert!(line.starts_with("carillon sub: subscribed at "), "{line}");
        running
    }

    /// The next line of standard output; empty at the end.
    pub fn line(&mut self) -> String {
        let mut line = String::new();
        self.output.as_mut().expect("is open").read_line(&mut line).expect("prints UTF-8");
        line
    }

    /// The next line of standard error; empty at the end.
    pub fn error_line(&mut self) -> String {
        let mut line = String::new();
        self.errors.read_line(&mut line).expect("prints UTF-8");
        line
    }

    /// Reads standard error up to and including the line that contains all `words`.
    pub fn errors_until(&mut self, words: &[&str]) -> String {
        // Printed if the line never comes and the test runs into its time limit.
        eprintln!("waiting for {words:?}");
        let mut log = String::new();
        loop {
            let line = self.error_line();
            assert!(!line.is_empty(), "it ended before it said {words:?}: {log}");
            log.push_str(&line);
            if words.iter().all(|word| line.contains(word)) {
                return log;
            }
        }
    }

    /// Writes to standard input.
    pub fn write(&mut self, bytes: &[u8]) {
        self.process.0.stdin.as_mut().expect("is a pipe").write_all(bytes).expect("is read");
    }

    /// Stops reading standard output.
    pub fn close_output(&mut self) {
        self.output = None;
    }

    /// Sends a signal.
    pub fn signal(&self, signal: Signal) {
        self.process.signal(signal);
    }

    /// Waits until it exits, and returns the exit code.
    pub fn code(&mut self) -> Option<i32> {
        self.process.0.wait().expect("ends").code()
    }
}
