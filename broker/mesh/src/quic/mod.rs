//! QUIC, with quinn. No other folder uses quinn's types.

mod certificates;
mod congestion;
mod credentials_error;
mod endpoint;
mod error;
mod file_cipher;
mod handshakes;
mod peer_name;
mod runtime;
mod secret;
mod socket;
mod stream;
#[cfg(test)]
mod tests;

pub use certificates::Credentials;
pub use credentials_error::CredentialsError;
pub use endpoint::{EndpointError, EndpointKeys, EndpointSettings, PeerEndpoint};
pub use error::{PeerError, StreamEnd, Violation};
pub use file_cipher::FileCipher;
pub use stream::{Channel, Incoming, Link, PeerIdentity, PeerPort, Receiver};

/// The sending direction of a stream.
pub type Sender = quinn::SendStream;
