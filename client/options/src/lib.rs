//! `--username`, `--password` and `--ca-file`, for the commands that are clients of a server.

use std::{fmt, path::PathBuf};

use carillon_client::{Address, AddressError, Credentials, Network, Tls, TlsFileError};
use carillon_system::Contents;
use clap::Args;

/// Why the options are invalid.
#[derive(Debug, thiserror::Error)]
pub enum ClientOptionsError {
    /// `--server` is not an address.
    #[error("--server: {0}")]
    Address(#[from] AddressError),
    /// `--username` without a password.
    #[error("--username '{0}' has no password; set CARILLON_PASSWORD or --password")]
    UserWithoutPassword(String),
    /// `--ca-file` is invalid.
    #[error("--ca-file {}: {}", Contents::from(&.0.path), .0.problem)]
    Tls(#[from] TlsFileError),
}

/// Trusted authorities for TLS.
#[derive(Args, Clone, Debug)]
pub struct TrustSettings {
    /// PEM file with the trusted authorities for TLS, instead of the system's.
    #[arg(long, env = "CARILLON_CA_FILE", value_name = "PATH")]
    pub ca_file: Option<PathBuf>,
}

impl TrustSettings {
    /// The configuration of `--ca-file`; `None` for the system's authorities.
    pub fn tls(&self) -> Result<Option<Tls>, ClientOptionsError> {
        let ca_file = self.ca_file.as_deref().filter(|path| !path.as_os_str().is_empty());
        Ok(ca_file.map(Tls::with_authorities).transpose()?)
    }

    /// The network with these authorities.
    pub fn network(&self) -> Result<Network, ClientOptionsError> {
        Ok(self.tls()?.map_or_else(Network::default, Network::with_tls))
    }
}

/// Credentials, if the address has none.
#[derive(Args, Clone)]
pub struct LoginSettings {
    /// User name. The default is the server's default user.
    #[arg(long, env = "CARILLON_USERNAME")]
    pub username: Option<String>,
    /// Password. Use the variable to hide it from the list of processes.
    #[arg(long, env = "CARILLON_PASSWORD", hide_env_values = true)]
    pub password: Option<String>,
}

/// Omits the password.
impl fmt::Debug for LoginSettings {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("LoginSettings").field("username", &self.username).finish_non_exhaustive()
    }
}

impl LoginSettings {
    /// The address of `server`, with its credentials.
    pub fn address(&self, server: &str) -> Result<Address, ClientOptionsError> {
        let mut address: Address = server.parse()?;
        // In deployments, an empty variable means "none".
        let set = |value: &Option<String>| value.clone().filter(|value| !value.is_empty());
        let in_address = address.credentials.take();
        let username = set(&self.username)
            .or_else(|| in_address.as_ref().and_then(|credentials| credentials.username.clone()));
        let password = set(&self.password).or_else(|| in_address.map(|credentials| credentials.password));
        address.credentials = match (username, password) {
            (Some(username), Some(password)) => Some(Credentials::new(password).for_user(username)),
            (None, Some(password)) => Some(Credentials::new(password)),
            (Some(username), None) => return Err(ClientOptionsError::UserWithoutPassword(username)),
            (None, None) => None,
        };
        Ok(address)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flags_and_variables_override_credentials_in_the_address() {
        let address = |server: &str, username: &str, password: &str| {
            let login = LoginSettings { username: Some(username.into()), password: Some(password.into()) };
            login.address(server)
        };
        let credentials = |server: &str, username: &str, password: &str| {
            address(server, username, password).expect("is valid").credentials
        };
        let ann = |password: &str| Some(Credentials::new(password).for_user("ann"));
        assert_eq!(credentials("redis://ann:a@broker", "", ""), ann("a"));
        assert_eq!(credentials("redis://ann:a@broker", "", "b"), ann("b"));
        assert_eq!(credentials("broker", "ann", "b"), ann("b"));
        assert_eq!(credentials("broker", "", ""), None);
        let error = address("broker", "ann", "").expect_err("has no password");
        assert!(matches!(error, ClientOptionsError::UserWithoutPassword(_)));
    }
}
