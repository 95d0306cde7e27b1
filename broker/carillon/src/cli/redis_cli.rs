//! `carillon redis-cli`: the part of redis-cli that health checks use, with its exit codes and its output to a pipe.

use std::{
    fmt,
    io::{self, IsTerminal as _, Read as _, Write as _},
    path::PathBuf,
    time::Duration,
};

use carillon_client::{
    Address, ConnectError, Connection, ConnectionSettings, Credentials, Endpoint, Network, RequestError, Tls,
    Value,
};
use carillon_proto::resp::split_words;
use clap::{ArgAction, Args};

use super::CliError;

/// The options of redis-cli.
#[derive(Args, Clone)]
#[command(disable_help_flag = true, args_override_self = true)]
pub struct RedisCliArgs {
    /// Host of the server.
    #[arg(short, default_value = "127.0.0.1")]
    host: String,
    /// Port of the server.
    #[arg(short, default_value_t = 6379)]
    port: u16,
    /// Unix socket of the server.
    #[arg(short)]
    socket: Option<PathBuf>,
    /// URL of the server.
    #[arg(short)]
    url: Option<String>,
    /// User name.
    #[arg(long)]
    user: Option<String>,
    /// Password. The default is that of the URL, of `VALKEYCLI_AUTH`, or of `REDISCLI_AUTH`.
    #[arg(short = 'a', long, allow_hyphen_values = true)]
    pass: Option<String>,
    /// Number of the database.
    #[arg(short = 'n')]
    database: Option<u32>,
    /// Seconds to wait for the connection.
    #[arg(short)]
    timeout: Option<f64>,
    /// Connect with TLS.
    #[arg(long)]
    tls: bool,
    /// Name in the server's certificate. The default is the host.
    #[arg(long)]
    sni: Option<String>,
    /// PEM file with the trusted authorities.
    #[arg(long)]
    cacert: Option<PathBuf>,
    /// PEM file with the client's certificate.
    #[arg(long, requires_all = ["key", "cacert"])]
    cert: Option<PathBuf>,
    /// PEM file with its key.
    #[arg(long, requires = "cert")]
    key: Option<PathBuf>,
    /// Exit with 1 after an error reply.
    #[arg(short = 'e')]
    fails_on_error: bool,
    /// No effect.
    #[arg(short = 'c', visible_short_aliases = ['2', '3', '4', '6'], long, visible_alias = "no-auth-warning")]
    raw: bool,
    /// Print help.
    #[arg(long, action = ArgAction::Help)]
    help: Option<bool>,
    /// The command and its arguments. Without it, each line of standard input is a command.
    #[arg(trailing_var_arg = true)]
    command: Vec<String>,
}

/// Omits everything that can contain a password.
impl fmt::Debug for RedisCliArgs {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("RedisCliArgs").field("host", &self.host).finish_non_exhaustive()
    }
}

impl RedisCliArgs {
    fn address(&self) -> Result<Address, CliError> {
        let (host, port) = (self.host.clone(), self.port);
        let mut address = match (&self.url, &self.socket) {
            (Some(url), _) => {
                with_colon(url).parse().map_err(|error| CliError::Usage(format!("-u: {error}")))?
            }
            (_, Some(path)) => Address::new(Endpoint::Unix(path.clone())),
            _ => Address::new(Endpoint::Tcp { host, port }),
        };
        if self.tls
            && let Endpoint::Tcp { host, port } = address.endpoint.clone()
        {
            address.endpoint = Endpoint::Tls { name: self.sni.as_ref().unwrap_or(&host).clone(), host, port };
        }
        let variable = |name| std::env::var(name).ok().filter(|password| !password.is_empty());
        let (url_user, url_password) =
            address.credentials.map(|login| (login.username, login.password)).unzip();
        let password =
            self.pass.clone().or(url_password).or(variable("VALKEYCLI_AUTH")).or(variable("REDISCLI_AUTH"));
        let user = self.user.clone().or(url_user.flatten()).unwrap_or_else(|| "default".to_owned());
        address.credentials = password.map(|password| Credentials::new(password).for_user(user));
        address.database = self.database.or(address.database);
        Ok(address)
    }

    fn network(&self) -> Result<Network, CliError> {
        let tls = match (&self.cacert, &self.cert, &self.key) {
            (Some(ca), Some(cert), Some(key)) => Tls::with_certificate(ca, cert, key),
            (Some(ca), ..) => Tls::with_authorities(ca),
            _ => return Ok(Network::default()),
        };
        tls.map(Network::with_tls).map_err(|error| CliError::Usage(error.to_string()))
    }

    fn commands(&self) -> Result<Vec<Vec<Vec<u8>>>, CliError> {
        if !self.command.is_empty() {
            return Ok(vec![self.command.iter().map(|word| word.clone().into_bytes()).collect()]);
        }
        let usage = |text: &str| CliError::Usage(text.to_owned());
        let mut input = String::new();
        if !io::stdin().is_terminal() {
            io::stdin().read_to_string(&mut input).map_err(CliError::Input)?;
        }
        if input.trim().is_empty() {
            return Err(usage(
                "there is no prompt; give a command, such as ping, as arguments or through a pipe",
            ));
        }
        let lines = input
            .lines()
            .map(str::trim)
            .filter(|line| !line.is_empty())
            .take_while(|line| !line.eq_ignore_ascii_case("quit"));
        lines
            .map(|line| {
                split_words(line.as_bytes()).ok_or_else(|| usage("a quote in the input is not closed"))
            })
            .collect()
    }

    async fn connect(&self, login: Option<Credentials>) -> Result<Connection, CliError> {
        let (mut address, mut settings) = (self.address()?, ConnectionSettings::default());
        address.credentials = login.or(address.credentials);
        let timeout = self.timeout.and_then(|seconds| Duration::try_from_secs_f64(seconds).ok());
        settings.connect_time_max =
            timeout.filter(|time| !time.is_zero()).unwrap_or(settings.connect_time_max);
        Ok(Connection::open_over(&self.network()?, &address, settings).await?)
    }

    /// Sends a command, and connects first if needed.
    async fn ask(&self, open: &mut Option<Connection>, command: &[Vec<u8>]) -> Result<Value, CliError> {
        // A connection logs in only in its handshake.
        if let login @ Some(_) = login_of(command) {
            *open = Some(self.connect(login).await?);
            return Ok(Value::Simple("OK".to_owned()));
        }
        let connection = match open {
            Some(connection) => connection,
            None => open.insert(self.connect(None).await?),
        };
        Ok(connection.request(command).await?)
    }
}

/// For redis-cli, the word in `redis://word@host` is a password.
fn with_colon(url: &str) -> String {
    let login = url.split_once("://").and_then(|(_, rest)| rest.rsplit_once('@'));
    if login.is_some_and(|(login, _)| !login.contains(':')) {
        url.replacen("://", "://:", 1)
    } else {
        url.to_owned()
    }
}

/// The credentials in an AUTH command.
fn login_of(command: &[Vec<u8>]) -> Option<Credentials> {
    let [name, user @ .., password] = command else { return None };
    let user = user.first().map_or("default".into(), |user| String::from_utf8_lossy(user));
    name.eq_ignore_ascii_case(b"auth")
        .then(|| Credentials::new(String::from_utf8_lossy(password)).for_user(user))
}

/// Sends the commands and prints their replies. An error reply is no failure: many health checks send no password.
pub async fn redis_cli(args: RedisCliArgs) -> Result<(), CliError> {
    let mut connection = None;
    for command in args.commands()? {
        let reply = match args.ask(&mut connection, &command).await {
            Ok(reply) => reply,
            Err(error) if args.fails_on_error => return Err(error),
            Err(CliError::Request(RequestError::Refused { reply, .. })) => Value::Error(reply),
            Err(CliError::Connect(
                error @ (ConnectError::PasswordNeeded { .. } | ConnectError::WrongPassword { .. }),
            )) => {
                super::tell("redis-cli", format_args!("{error}"));
                Value::Error("NOAUTH Authentication required.".to_owned())
            }
            Err(error) => return Err(error),
        };
        io::stdout().write_all(&[&*raw(reply), b"\n"].concat()).map_err(CliError::Output)?;
    }
    Ok(())
}

/// A line for each element, without types and quotes.
pub(super) fn raw(value: Value) -> Vec<u8> {
    match value {
        Value::Null => Vec::new(),
        Value::Bulk(bytes) => bytes,
        Value::Simple(text) | Value::BigNumber(text) => text.into(),
        Value::Error(text) => (text + "\n").into(),
        Value::Integer(number) => number.to_string().into(),
        Value::Double(number) => number.to_string().into(),
        Value::Boolean(is_true) => raw(Value::Integer(is_true.into())),
        Value::Map(pairs) => raw(Value::Array(pairs.into_iter().flat_map(<[Value; 2]>::from).collect())),
        Value::Array(items) | Value::Set(items) | Value::Push(items) => {
            items.into_iter().map(raw).collect::<Vec<_>>().join(&b'\n')
        }
    }
}
