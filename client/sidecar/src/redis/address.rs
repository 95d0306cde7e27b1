//! The value of `--keys-at`.

use std::{fmt, str::FromStr};

use carillon_client::{Address, Credentials, Endpoint};

const SENTINEL_PORT: u16 = 26379;

/// The Redis for everything but pub/sub.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeysAt {
    pub(crate) location: Location,
    /// The logins in the address.
    pub logins: Logins,
    /// For clients that select none; `None` for 0.
    pub(crate) database: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Location {
    Server(Endpoint),
    /// The primary that these Sentinels know by this name.
    Sentinels(Vec<Endpoint>, String),
}

/// The sidecar's own logins.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Logins {
    /// Without it, the Redis gets each client's own.
    pub redis: Option<Credentials>,
    /// Without it, Sentinels that ask for one get that of the Redis.
    pub sentinels: Option<Credentials>,
}

impl KeysAt {
    /// Whether it needs TLS.
    pub fn has_tls(&self) -> bool {
        let is_tls = |endpoint: &Endpoint| matches!(endpoint, Endpoint::Tls { .. });
        match &self.location {
            Location::Server(endpoint) => is_tls(endpoint),
            Location::Sentinels(endpoints, _) => endpoints.iter().any(is_tls),
        }
    }

    fn of_server(Address { endpoint, credentials, database, .. }: Address) -> Self {
        Self {
            location: Location::Server(endpoint),
            logins: Logins { redis: credentials, sentinels: None },
            database: database.filter(|number| *number != 0).map(|number| number.to_string()),
        }
    }

    /// Each part becomes an ordinary URL, so that it has the same rules.
    fn of_sentinels(scheme: &str, rest: &str) -> Result<Self, &'static str> {
        let parse =
            |rest: String| format!("{scheme}://{rest}").parse::<Address>().map_err(|error| error.problem);
        let (rest, query) = rest.split_once("?sentinel_").unwrap_or((rest, ""));
        let (login, rest) = rest.split_at(rest.rfind('@').map_or(0, |at| at + 1));
        let (hosts, path) = rest.split_once('/').unwrap_or((rest, ""));
        let (name, database) = path.split_once('/').unwrap_or((path, ""));
        if rest.contains(['?', '=', '&'])
            || query.split('&').skip(1).any(|parameter| !parameter.starts_with("sentinel_"))
        {
            return Err(
                "the only parameters are sentinel_username and sentinel_password, after a ?; write a & in them as %26",
            );
        }
        if name.is_empty() {
            return Err("the name of the primary is missing");
        }
        let sentinel = |host: &str| {
            let has_port = host.contains(':') && !host.ends_with(']');
            Ok(parse(if has_port { host.to_owned() } else { format!("{host}:{SENTINEL_PORT}") })?.endpoint)
        };
        let sentinels = hosts.split(',').map(str::trim).map(sentinel).collect::<Result<_, &str>>()?;
        let mut keys_at = Self::of_server(parse(format!("{login}primary/{database}"))?);
        keys_at.location = Location::Sentinels(sentinels, name.to_owned());
        keys_at.logins.sentinels = match query.strip_prefix("username=").filter(|user| !user.contains('&')) {
            // A file has the password.
            Some(user) => parse(format!("{user}:@sentinel"))?.credentials,
            None => parse(format!("sentinel?{}", query.replace("&sentinel_", "&")))?.credentials,
        };
        Ok(keys_at)
    }
}

impl FromStr for KeysAt {
    type Err = String;

    /// The error contains no password.
    fn from_str(text: &str) -> Result<Self, String> {
        const FORM: &str = "the form is redis+sentinel://:PASSWORD@HOST:PORT,HOST:PORT/NAME";
        match text.split_once("://") {
            Some((scheme, rest)) if scheme.contains("sentinel") => {
                let Some(scheme @ ("redis" | "rediss" | "valkey" | "valkeys")) =
                    scheme.strip_suffix("+sentinel")
                else {
                    return Err(FORM.to_owned());
                };
                Self::of_sentinels(scheme, rest).map_err(|problem| format!("{problem}; {FORM}"))
            }
            _ if Address::split(text).iter().skip(1).any(|more| more.parse::<Address>().is_ok()) => {
                Err(format!(
                    "it names several servers; give only the primary, or its Sentinels, for which {FORM}"
                ))
            }
            _ => text.parse().map(Self::of_server).map_err(|error| error.to_string()),
        }
    }
}

/// Without the logins.
impl fmt::Display for KeysAt {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.location {
            Location::Server(endpoint) => endpoint.fmt(formatter),
            Location::Sentinels(endpoints, name) => {
                let endpoints: Vec<_> = endpoints.iter().map(ToString::to_string).collect();
                write!(formatter, "{name} of the Sentinels {}", endpoints.join(","))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_of_sentinels_has_two_logins_and_a_database() {
        let text = "rediss+sentinel://app:a,b/@c@one:1, [::1],two/shop/3?sentinel_username=s&sentinel_password=x@y%26";
        let keys_at: KeysAt = text.parse().unwrap();
        assert_eq!(
            keys_at.to_string(),
            "shop of the Sentinels rediss://one:1,rediss://[::1]:26379,rediss://two:26379"
        );
        assert_eq!(keys_at.logins.redis, Some(Credentials::new("a,b/@c").for_user("app")));
        assert_eq!(keys_at.logins.sentinels, Some(Credentials::new("x@y&").for_user("s")));
        assert_eq!(keys_at.database.as_deref(), Some("3"));
    }

    #[test]
    fn invalid_addresses_of_sentinels_are_rejected_without_the_password() {
        for rest in [
            ":secret@one",
            "secret@one/a",
            ":secret@/a",
            ":secret@one/0/a",
            "one/a?password=secret",
            "one/a&sentinel_password=secret",
            "one/a,password=secret",
            "one/a?sentinel_x=secret",
            ":secret@one/a,redis+sentinel://:secret@two/a",
        ] {
            let error = format!("redis+sentinel://{rest}").parse::<KeysAt>().unwrap_err();
            assert!(error.contains("the form is") && !error.contains("secret"), "{error}");
        }
    }
}
