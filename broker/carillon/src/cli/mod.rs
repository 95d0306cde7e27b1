//! `carillon pub` and `carillon sub`: try out a broker, also in scripts. They work with any server that
//! supports Redis's protocol. The other commands are in their own files.
//!
//! Results are on standard output, one on each line; everything else is on standard error.

mod admin;
mod backup;
mod bridge;
mod clients;
mod command_line;
mod confirm;
mod dev;
mod doctor;
mod drain;
mod flags;
mod line;
mod manual;
mod overview;
mod present_redis;
mod publish;
mod redis_cli;
mod rescue;
mod restore;
mod set_aside;
mod status;
mod subscribe;
mod trace;
mod transfer;

use std::{
    fmt,
    io::{self, Write as _},
    process::ExitCode,
};

use carillon_bench::BenchError;
use carillon_bridge::BridgeError;
use carillon_client::{
    Address, ClientError, ConnectError, Connection, ConnectionLost, ConnectionSettings, RequestError,
};
use carillon_client_options::{ClientOptionsError, LoginSettings, TrustSettings};
use clap::Args;
use tokio::sync::oneshot;

pub use admin::AdminSettings;
pub(crate) use admin::ask;
pub use backup::{BackupSettings, backup};
pub use bridge::{BridgeArgs, bridge};
pub use clients::{ClientsSettings, LogLevelSettings, SubscribersSettings, clients, log_level, subscribers};
pub use command_line::{Command, CommandLine};
pub use dev::DevSettings;
pub(crate) use doctor::examine;
pub use doctor::{DoctorSettings, doctor};
pub use drain::drain;
pub use flags::{SettingFlags, SidecarFlags};
pub use manual::{CompletionShell, completions, man};
pub use publish::{PublishSettings, publish};
pub use redis_cli::{RedisCliArgs, redis_cli};
pub use rescue::{RescueSettings, rescue};
pub use restore::{RestoreSettings, restore};
pub use set_aside::set_aside;
pub use status::{StatusSettings, nodes, status};
pub use subscribe::{SubscribeSettings, subscribe};
pub use trace::{TraceSettings, trace};

/// `EX_USAGE` of sysexits.h: invalid arguments.
pub const EXIT_USAGE: u8 = 64;

/// The server and the credentials.
#[derive(Args, Clone)]
pub struct ServerSettings {
    /// Server: `host:port`, `redis://[user:password@]host:port`, `rediss://` for TLS, or `unix:///path`.
    /// Separate several with commas; they are tried in turn.
    #[arg(
        long,
        env = "CARILLON_SERVER",
        hide_env_values = true,
        default_value = "127.0.0.1:6379",
        value_name = "ADDR"
    )]
    pub server: String,
    /// Trusted authorities.
    #[command(flatten)]
    pub trust: TrustSettings,
    /// Credentials.
    #[command(flatten)]
    pub login: LoginSettings,
}

/// Omits the address, which can contain a password.
impl fmt::Debug for ServerSettings {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("ServerSettings").field("login", &self.login).finish_non_exhaustive()
    }
}

/// Why a command has failed.
#[derive(Debug, thiserror::Error)]
pub enum CliError {
    /// The server's address, the credentials or the authorities are invalid.
    #[error(transparent)]
    Options(#[from] ClientOptionsError),
    /// Connecting failed.
    #[error(transparent)]
    Connect(#[from] ConnectError),
    /// A request was rejected.
    #[error(transparent)]
    Request(#[from] RequestError),
    /// The connection was lost.
    #[error(transparent)]
    Lost(#[from] ConnectionLost),
    /// A subscription has failed.
    #[error(transparent)]
    Client(Box<ClientError>),
    /// Contradictory settings.
    #[error("{0}")]
    Usage(String),
    /// A measurement has failed, or has found errors.
    #[error(transparent)]
    Bench(#[from] BenchError),
    /// A broker rejects the bridge.
    #[error(transparent)]
    Bridge(Box<BridgeError>),
    /// A signal cannot be handled.
    #[error("cannot handle signals: {0}")]
    Signal(io::Error),
    /// Standard input is unreadable.
    #[error("cannot read standard input: {0}")]
    Input(io::Error),
    /// A payload above Redis's limit.
    #[error("standard input has a payload above Redis's limit of {0} bytes; send it in parts")]
    PayloadTooLong(u64),
    /// Standard output is not writable.
    #[error("cannot write to standard output: {0}")]
    Output(io::Error),
}

impl From<ClientError> for CliError {
    fn from(error: ClientError) -> Self {
        Self::Client(Box::new(error))
    }
}

impl ServerSettings {
    fn addresses(&self) -> Result<Vec<Address>, CliError> {
        Address::split(&self.server).into_iter().map(|server| Ok(self.login.address(server)?)).collect()
    }

    /// Connects to the first reachable server.
    async fn connect(&self) -> Result<Connection, CliError> {
        let network = self.trust.network()?;
        let mut last = None;
        for address in self.addresses()? {
            match Connection::open_over(&network, &address, ConnectionSettings::default()).await {
                Ok(connection) => return Ok(connection),
                Err(error) => last = Some(error.into()),
            }
        }
        Err(last.unwrap_or_else(|| CliError::Usage("--server lists no server".to_owned())))
    }
}

/// Prints a line to standard output. Ignores a closed pipe.
pub fn print_line(line: &str) {
    let _ = writeln!(io::stdout(), "{line}");
}

/// Runs a command, and prints its error in one line on standard error.
///
/// After SIGINT and SIGTERM, the exit code is the same as a shell's.
pub fn run<E: Into<CliError>>(name: &str, command: impl Future<Output = Result<(), E>>) -> ExitCode {
    run_until_signal(name, |_| command)
}

/// The same for a command that has work to do after the first signal, if it keeps the receiver. A second signal ends it at once.
pub fn run_until_signal<E: Into<CliError>, F: Future<Output = Result<(), E>>>(
    name: &str,
    command: impl FnOnce(oneshot::Receiver<()>) -> F,
) -> ExitCode {
    let (stop, stopped) = oneshot::channel();
    let command = command(stopped);
    let runtime = match tokio::runtime::Builder::new_current_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => {
            tell(name, format_args!("cannot start a runtime: {error}"));
            return ExitCode::FAILURE;
        }
    };
    // Signals have their own thread, because the command may be blocked by a full pipe. The kernel's default
    // action does not end the first process of a container.
    let (watching, watched) = std::sync::mpsc::channel();
    std::thread::spawn(move || end_on_signal(&watching, stop));
    // The thread sends 0 when it is ready, and then the exit code for a signal.
    let _ = watched.recv();
    let result = carillon_system::block_on(&runtime, command);
    // A DNS lookup in progress must not delay the end.
    runtime.shutdown_background();
    match result.map_err(Into::into) {
        Ok(()) => ExitCode::from(watched.try_recv().unwrap_or(0)),
        // The reader has closed the pipe, like `| head`.
        Err(CliError::Output(error)) if error.kind() == io::ErrorKind::BrokenPipe => ExitCode::SUCCESS,
        Err(error) => {
            tell(name, format_args!("{error}"));
            match error {
                CliError::Options(_)
                | CliError::Usage(_)
                | CliError::Bench(BenchError::Options(_) | BenchError::Usage(_)) => {
                    ExitCode::from(EXIT_USAGE)
                }
                _ => ExitCode::FAILURE,
            }
        }
    }
}

fn end_on_signal(codes: &std::sync::mpsc::Sender<u8>, stop: oneshot::Sender<()>) {
    use tokio::signal::unix::{SignalKind, signal};
    let Ok(runtime) = tokio::runtime::Builder::new_current_thread().enable_all().build() else { return };
    carillon_system::block_on(&runtime, async {
        let signals = (signal(SignalKind::interrupt()), signal(SignalKind::terminate()));
        // Without handlers, the kernel's default action applies.
        let (Ok(mut interrupt), Ok(mut terminate)) = signals else { return };
        let _ = codes.send(0);
        let mut next_code = async || {
            tokio::select! {
                _ = interrupt.recv() => 128 + SignalKind::interrupt().as_raw_value(),
                _ = terminate.recv() => 128 + SignalKind::terminate().as_raw_value(),
            }
        };
        let code = next_code().await;
        let _ = codes.send(code as u8);
        std::process::exit(if stop.send(()).is_ok() { next_code().await } else { code });
    });
}

/// Prints a line on standard error. Errors are ignored.
fn tell(name: &str, text: fmt::Arguments<'_>) {
    let _ = writeln!(io::stderr(), "carillon {name}: {text}");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn debug_output_contains_no_password() {
        let settings = ServerSettings {
            server: "redis://ann:secret@broker".into(),
            trust: TrustSettings { ca_file: None },
            login: LoginSettings { username: Some("ann".into()), password: Some("secret".into()) },
        };
        let shown = format!("{settings:?}");
        assert!(!shown.contains("secret"), "{shown}");
    }
}
