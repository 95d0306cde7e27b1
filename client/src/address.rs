//! Server addresses and credentials.

use std::{fmt, path::PathBuf, str::FromStr};

use carillon_proto::secret;

use crate::AddressError;

/// Redis's port, used if the address has none.
const PORT_DEFAULT: u16 = 6379;

const SEVERAL: &str =
    "it names several servers; give one, or separate them with commas where a list is allowed";

/// Parameters that platforms add to tune a library. They change neither the server nor the data, so they are ignored.
const TUNING_PARAMETERS: [&str; 9] = [
    "connectTimeout",
    "decode_responses",
    "family",
    "health_check_interval",
    "protocol",
    "socket_connect_timeout",
    "socket_timeout",
    "ssl_cert_reqs",
    "timeout",
];

/// A server's address. A URL may include credentials.
///
/// Parsed from `host:port`, `host`, `redis://[[user]:password@]host[:port][/database]`, the same with
/// `rediss://` for TLS, or `unix:///path`. As in ioredis, a URL with a host can also have the parameters
/// `db`, `username` and `password`. The database matters only for commands about keys. `valkey://` and
/// `valkeys://` mean the same as Redis's schemes.
///
/// ```
/// use carillon_client::{Address, Endpoint};
///
/// let address: Address = "rediss://chat:a%20password@broker.example".parse()?;
/// assert_eq!(address.to_string(), "rediss://broker.example:6379", "without credentials");
/// assert_eq!(Address::new(Endpoint::Unix("/run/carillon.sock".into())), "unix:///run/carillon.sock".parse()?);
/// # Ok::<(), carillon_client::AddressError>(())
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Address {
    /// The endpoint.
    pub endpoint: Endpoint,
    /// The credentials, if any.
    pub credentials: Option<Credentials>,
    /// The database, if the URL names one.
    pub database: Option<u32>,
}

/// The place of a server.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Endpoint {
    /// A host and a port.
    Tcp {
        /// A name or an IP address; IPv6 without its brackets.
        host: String,
        /// The port.
        port: u16,
    },
    /// A host and a port with TLS.
    Tls {
        /// A name or an IP address; IPv6 without its brackets.
        host: String,
        /// The port.
        port: u16,
        /// The name that the server's certificate must contain: the original host name, even if `host` is one
        /// of its addresses.
        name: String,
    },
    /// The path of a Unix socket.
    Unix(PathBuf),
    /// A server in this process, by its name. It cannot be parsed from text: only the
    /// [`Transport`](crate::Transport) of that server can reach it.
    InProcess(String),
    /// Another server of the same cluster, through the one with this name in this process.
    BeyondProcess(String),
}

/// A password and its user. The `Debug` output hides the password.
///
/// ```
/// use carillon_client::{Address, Credentials};
///
/// let credentials = Credentials::new("a password, as it is: @:/").for_user("chat");
/// let address = "broker.example:6379".parse::<Address>()?.with_credentials(credentials);
/// # Ok::<(), carillon_client::AddressError>(())
/// ```
#[derive(Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Credentials {
    /// The user; `None` for the server's default user.
    pub username: Option<String>,
    /// The password.
    pub password: String,
}

impl Credentials {
    /// The password of the server's default user.
    pub fn new(password: impl Into<String>) -> Self {
        Self { username: None, password: password.into() }
    }

    /// The same password for a user.
    #[must_use]
    pub fn for_user(self, username: impl Into<String>) -> Self {
        Self { username: Some(username.into()), ..self }
    }
}

impl fmt::Debug for Credentials {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_struct("Credentials")
            .field("username", &self.username)
            .field("password", &"…")
            .finish()
    }
}

/// The text that parses to the same endpoint, if there is one.
impl fmt::Display for Endpoint {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Tcp { host, port } if host.contains(':') => write!(formatter, "[{host}]:{port}"),
            Self::Tcp { host, port } => write!(formatter, "{host}:{port}"),
            Self::Tls { host, port, .. } if host.contains(':') => {
                write!(formatter, "rediss://[{host}]:{port}")
            }
            Self::Tls { host, port, .. } => write!(formatter, "rediss://{host}:{port}"),
            Self::Unix(path) => write!(formatter, "unix://{}", path.display()),
            Self::InProcess(name) => write!(formatter, "in-process:{name}"),
            Self::BeyondProcess(name) => write!(formatter, "beyond-process:{name}"),
        }
    }
}

/// Only the endpoint: messages and logs must not contain credentials.
impl fmt::Display for Address {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.endpoint.fmt(formatter)
    }
}

impl FromStr for Address {
    type Err = AddressError;

    fn from_str(text: &str) -> Result<Self, AddressError> {
        parse(text.trim()).map_err(|problem| AddressError { address: without_credentials(text), problem })
    }
}

impl Address {
    /// An endpoint, without credentials.
    pub fn new(endpoint: Endpoint) -> Self {
        Self { endpoint, credentials: None, database: None }
    }

    /// Parses the addresses of one cluster. A database applies to all: a failover must not change the keys.
    pub(crate) fn list(list: &str) -> Result<Vec<Self>, AddressError> {
        let mut addresses =
            Self::split(list).into_iter().map(str::parse).collect::<Result<Vec<Self>, _>>()?;
        let database = addresses.iter().find_map(|address| address.database);
        for address in &mut addresses {
            address.database = address.database.or(database);
            if address.database != database {
                let problem = "an earlier address names another database; use the same in all";
                return Err(AddressError { address: address.to_string(), problem });
            }
        }
        Ok(addresses)
    }

    /// Splits a list of addresses at its commas, except at those in a password.
    pub fn split(mut list: &str) -> Vec<&str> {
        let mut texts = Vec::new();
        while let Some(comma) = separator(list) {
            texts.push(list[..comma].trim());
            list = &list[comma + 1..];
        }
        texts.push(list.trim());
        texts
    }

    /// The same address with these credentials.
    #[must_use]
    pub fn with_credentials(self, credentials: Credentials) -> Self {
        Self { credentials: Some(credentials), ..self }
    }

    fn over_tls(self) -> Self {
        match self.endpoint {
            Endpoint::Tcp { host, port } => {
                let name = host.clone();
                Self { endpoint: Endpoint::Tls { host, port, name }, ..self }
            }
            _ => self,
        }
    }
}

/// The comma after the first address.
fn separator(list: &str) -> Option<usize> {
    let next_url = list.match_indices(',').map(|(at, _)| at).find(|at| is_url(&list[at + 1..]));
    let text = before_login_parameters(&list[..next_url.unwrap_or(list.len())]);
    let host = text.rfind('@').unwrap_or(0);
    text[host..].find(',').map(|at| host + at).or(next_url)
}

fn is_url(text: &str) -> bool {
    text.trim_start()
        .trim_start_matches(|letter: char| letter.is_alphabetic() || letter == '+')
        .starts_with("://")
}

/// The values of these parameters can contain `@` and commas.
fn before_login_parameters(text: &str) -> &str {
    let starts = ["?password=", "&password=", "?username=", "&username="].map(|name| text.find(name));
    &text[..starts.into_iter().flatten().min().unwrap_or(text.len())]
}

fn parse(text: &str) -> Result<Address, &'static str> {
    if text.is_empty() {
        return Err("it is empty; use host:port, and check that its variable is set");
    }
    // Everything before the last @ would become one password.
    if text.split([',', ';', ' ', '\t', '\n']).skip(1).any(is_url) {
        return Err(SEVERAL);
    }
    let Some((scheme, rest)) = text.split_once("://") else {
        if text.contains(['@', '?', '=']) {
            return Err("credentials and parameters need the form redis://user:password@host:port");
        }
        return Ok(Address::new(tcp(text)?));
    };
    match &*scheme.to_ascii_lowercase() {
        "redis" | "valkey" if asks_for_tls(rest) => {
            Err("for TLS, use rediss:// instead of a parameter; otherwise remove that")
        }
        "redis" | "valkey" => parse_redis(rest),
        "rediss" | "valkeys" => parse_redis(rest).map(Address::over_tls),
        "unix" if rest.contains('?') => Err("a Unix socket takes no parameters; give credentials separately"),
        "unix" if rest.starts_with('/') && rest.len() > 1 => Ok(Address::new(Endpoint::Unix(rest.into()))),
        "unix" => Err("a Unix socket needs an absolute path, as in unix:///run/carillon.sock"),
        _ if scheme.starts_with(['"', '\'']) => Err("remove the quotes around it"),
        _ => Err("the scheme must be redis://, rediss:// or unix://"),
    }
}

fn asks_for_tls(rest: &str) -> bool {
    let after_login = rest.rsplit('@').next().unwrap_or_default();
    after_login.split(['?', '&']).skip(1).any(|name| name.starts_with("ssl") || name.starts_with("tls"))
}

fn parse_redis(rest: &str) -> Result<Address, &'static str> {
    let (credentials, rest) = match before_login_parameters(rest).rfind('@') {
        Some(at) => (Some(parse_credentials(&rest[..at])?), &rest[at + 1..]),
        None => (None, rest),
    };
    let (rest, query) = rest.split_once('?').unwrap_or((rest, ""));
    let (host, path) = rest.split_once('/').unwrap_or((rest, ""));
    let [database, username, password] = parameters(query)?;
    // As in ioredis, the other parts of the URL override its parameters.
    let credentials = match (credentials, username, password) {
        (None, username, Some(password)) => Some(Credentials { username, password }),
        (None, Some(_), None) => return Err("the user has no password; add &password="),
        (credentials, ..) => credentials,
    };
    let database = if path.is_empty() { database.as_deref() } else { Some(path) };
    let database =
        database.map(str::parse).transpose().map_err(|_| "the database must be a number, as in /3")?;
    Ok(Address { endpoint: tcp(host)?, credentials, database })
}

/// The values of `db`, `username` and `password`.
fn parameters(query: &str) -> Result<[Option<String>; 3], &'static str> {
    if query.contains('#') {
        return Err("write a # in a parameter as %23");
    }
    let mut values = [None, None, None];
    for parameter in query.split('&').filter(|parameter| !parameter.is_empty()) {
        let (name, value) = parameter.split_once('=').unwrap_or((parameter, ""));
        if TUNING_PARAMETERS.contains(&name) {
            continue;
        }
        let index = ["db", "username", "password"].iter().position(|known| *known == name);
        let index = index
            .ok_or("remove all parameters except db, username and password; write a & in them as %26")?;
        values[index] = Some(percent_decoded(&value.replace('+', " "))?).filter(|value| !value.is_empty());
    }
    Ok(values)
}

/// Rejects `redis://word@host`: redis-cli treats the word as a password, other clients as a user.
fn parse_credentials(text: &str) -> Result<Credentials, &'static str> {
    let (username, password) =
        text.split_once(':').ok_or("credentials need a colon: :password@ or user:password@")?;
    let username = percent_decoded(username)?;
    Ok(Credentials {
        username: (!username.is_empty()).then_some(username),
        password: percent_decoded(password)?,
    })
}

fn tcp(text: &str) -> Result<Endpoint, &'static str> {
    const PORT_PROBLEM: &str = "the port must be a number from 1 to 65535";
    if text.contains([',', ';']) {
        return Err(SEVERAL);
    }
    let (host, port) = if let Some(rest) = text.strip_prefix('[') {
        let (host, behind) = rest.split_once(']').ok_or("the IPv6 address lacks its closing bracket")?;
        let port = if behind.is_empty() { None } else { Some(behind.strip_prefix(':').ok_or(PORT_PROBLEM)?) };
        (host, port)
    } else {
        match text.split_once(':') {
            Some((_, port)) if port.contains(':') => {
                return Err("an IPv6 address needs brackets, as in [::1]:6379");
            }
            Some((host, port)) => (host, Some(port)),
            None => (text, None),
        }
    };
    if host.is_empty() || host.contains(|symbol: char| symbol.is_whitespace() || "/?#&=@".contains(symbol)) {
        return Err("the host is missing; the form is host:port");
    }
    let port = match port {
        None => PORT_DEFAULT,
        Some(port) => port.parse().ok().filter(|port| *port != 0).ok_or(PORT_PROBLEM)?,
    };
    Ok(Endpoint::Tcp { host: host.to_owned(), port })
}

fn percent_decoded(text: &str) -> Result<String, &'static str> {
    const PROBLEM: &str = "a % must start an escape of UTF-8, such as %40; write the sign itself as %25";
    let mut bytes = Vec::with_capacity(text.len());
    let mut rest = text.as_bytes();
    while let [first, tail @ ..] = rest {
        rest = tail;
        if *first != b'%' {
            bytes.push(*first);
            continue;
        }
        let [high, low, tail @ ..] = tail else { return Err(PROBLEM) };
        let digit = |byte: u8| char::from(byte).to_digit(16).ok_or(PROBLEM);
        bytes.push((digit(*high)? << 4 | digit(*low)?) as u8);
        rest = tail;
    }
    String::from_utf8(bytes).map_err(|_| PROBLEM)
}

/// The part of an invalid address that may appear in an error. A mistake can move a password to any place.
fn without_credentials(text: &str) -> String {
    match text.split_once("://").filter(|(scheme, _)| scheme.chars().all(char::is_alphabetic)) {
        Some((scheme, rest)) if rest.contains([':', '@', '?', '=']) => format!("{scheme}://…"),
        None if text.contains(['@', '?', '=']) => "…".to_owned(),
        _ => secret::or_hidden(text).to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn address(text: &str) -> Address {
        text.parse().unwrap_or_else(|error| panic!("{error}"))
    }

    #[test]
    fn every_form_of_an_address_is_parsed_and_printed_briefly() {
        for (text, shown) in [
            ("localhost:7000", "localhost:7000"),
            ("broker", "broker:6379"),
            ("[::1]:7000", "[::1]:7000"),
            ("[::1]", "[::1]:6379"),
            ("redis://broker", "broker:6379"),
            ("redis://broker:7000/0", "broker:7000"),
            ("redis://user:secret@[::1]:7000/", "[::1]:7000"),
            ("rediss://broker", "rediss://broker:6379"),
            ("rediss://:secret@[::1]:7000/1", "rediss://[::1]:7000"),
            ("unix:///run/carillon.sock", "unix:///run/carillon.sock"),
        ] {
            assert_eq!(address(text).to_string(), shown);
            assert_eq!(address(shown).endpoint, address(text).endpoint);
        }
    }

    #[test]
    fn credentials_are_decoded_and_not_printed() {
        let both = address("redis://ann:a%40b%2f:c@broker").credentials.expect("has credentials");
        assert_eq!((both.username.as_deref(), both.password.as_str()), (Some("ann"), "a@b/:c"));
        assert!(!format!("{both:?}").contains("a@b"));
        let password = address("redis://:secret@broker").credentials.expect("has credentials");
        assert_eq!((password.username, password.password.as_str()), (None, "secret"));
    }

    #[test]
    fn parameters_mean_the_same_as_in_ioredis() {
        assert_eq!(address("rediss://broker/3").database, Some(3));
        for (text, same) in [
            ("redis://broker:1?db=3&username=ann&password=a@b+%25", "redis://ann:a%40b%20%25@broker:1/3"),
            ("redis://:a@broker/3?db=4&password=b", "redis://:a@broker/3"),
            ("redis://broker/?password=", "broker"),
        ] {
            assert_eq!(address(text), address(same));
        }
    }

    #[test]
    fn a_comma_in_a_password_does_not_split_a_list() {
        let texts = ["a:1", "redis://:x,y@z,@b", "c", "redis://d?password=x,y", "unix:///e", "f"];
        assert_eq!(Address::split(&texts.join(", ")), texts);
    }

    #[test]
    fn urls_of_platforms_are_accepted() {
        for (text, same) in [
            ("redis://default:a@broker:1?family=0", "redis://default:a@broker:1"),
            ("valkey://broker/3\n", "redis://broker/3"),
            ("valkeys://broker?ssl_cert_reqs=required&db=2", "rediss://broker/2"),
        ] {
            assert_eq!(address(text), address(same));
        }
    }

    #[test]
    fn two_urls_do_not_become_one_password() {
        for text in
            ["redis://:a@one,redis://:a@two", "redis://:a@one redis://:a@two", "one:1,two:2", "one,two"]
        {
            assert_eq!(Address::from_str(text).expect_err(text).problem, SEVERAL);
        }
    }

    #[test]
    fn a_list_has_one_database() {
        assert_eq!(Address::list("a,redis://b/3"), Ok(vec![address("redis://a/3"), address("redis://b/3")]));
        assert!(Address::list("redis://a/2,redis://b/3").is_err());
    }

    #[test]
    fn invalid_addresses_are_rejected_without_printing_the_password() {
        for text in [
            "",
            ":6379",
            "broker:",
            "broker:0",
            "broker:65536",
            "broker:x",
            "::1",
            "[::1",
            "[::1]6379",
            "a b",
            "http://broker",
            "unix://relative",
            "unix:///",
            "rediss://:secret@",
            "secret@broker",
            "redis://secret@broker",
            "redis://:secret%4@broker",
            "redis://:secret@broker/x",
            "redis://:secret@broker?db=x",
            "redis://ann:secret",
            "redis://:secret@broker?ssl_cert_reqs=required",
            "redis://broker:x?password=a@secret",
            "redis://broker?password=a&secret",
            "redis://broker&password=secret",
            "unix:///socket?password=secret",
            "password=secret",
        ] {
            let error = Address::from_str(text).expect_err(text).to_string();
            assert!(!error.contains("secret"), "{error}");
        }
    }
}
