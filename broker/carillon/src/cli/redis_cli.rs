//! `carillon redis-cli`: the part of redis-cli that health checks use, with its exit codes and its output to a pipe.

use std::{
    fmt,
    io::{self, Write as _},
    path::PathBuf,
};

use carillon_client::{
    Address, ConnectError, Connection, ConnectionSettings, Credentials, Endpoint, Network, RequestError, Tls,
    Value,
};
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
    /// Password.
    #[arg(short = 'a', long, env = "REDISCLI_AUTH", hide_env_values = true, allow_hyphen_values = true)]
    pass: Option<String>,
    /// Number of the database.
    #[arg(short = 'n')]
    database: Option<u32>,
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
    #[arg(short = 'c', long, visible_alias = "no-auth-warning")]
    raw: bool,
    /// Print help.
    #[arg(long, action = ArgAction::Help)]
    help: Option<bool>,
    /// The command and its arguments.
    #[arg(required = true, trailing_var_arg = true)]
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
            (Some(url), _) => url.parse().map_err(|error| CliError::Usage(format!("-u: {error}")))?,
            (_, Some(path)) => Address::new(Endpoint::Unix(path.clone())),
            _ => Address::new(Endpoint::Tcp { host, port }),
        };
        if self.tls
            && let Endpoint::Tcp { host, port } = address.endpoint.clone()
        {
            address.endpoint = Endpoint::Tls { name: self.sni.as_ref().unwrap_or(&host).clone(), host, port };
        }
        if let Some(password) = &self.pass {
            address.credentials.get_or_insert_with(|| {
                Credentials::new(password).for_user(self.user.as_deref().unwrap_or("default"))
            });
        }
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

    async fn ask(&self) -> Result<Value, CliError> {
        let (network, address) = (self.network()?, self.address()?);
        let connection = Connection::open_over(&network, &address, ConnectionSettings::default()).await?;
        Ok(connection.request(&self.command).await?)
    }
}

/// Sends the command and prints its reply. An error reply is no failure: many health checks send no password.
pub async fn redis_cli(args: RedisCliArgs) -> Result<(), CliError> {
    let reply = match args.ask().await {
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
    io::stdout().write_all(&[&*raw(reply), b"\n"].concat()).map_err(CliError::Output)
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
