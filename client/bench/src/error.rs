//! Why a measurement fails.

use carillon_client::ConnectError;
use carillon_client_options::ClientOptionsError;

/// Why a measurement has failed.
#[derive(Debug, thiserror::Error)]
pub enum BenchError {
    /// A server's address, the credentials or the authorities are invalid.
    #[error(transparent)]
    Options(#[from] ClientOptionsError),
    /// Contradictory settings.
    #[error("{0}")]
    Usage(String),
    /// Connecting failed.
    #[error(transparent)]
    Connect(#[from] ConnectError),
    /// The load could not run, or subscribers have found errors.
    #[error("{0}")]
    Failed(String),
}
