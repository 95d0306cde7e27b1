//! Why a node has no valid credentials.

use carillon_system::Contents;

/// Shortest secret, in bytes: 128 random bits in base64.
pub(super) const SECRET_BYTES_MIN: usize = 22;

/// Why a node has no valid credentials.
#[derive(Debug, thiserror::Error)]
pub enum CredentialsError {
    /// A file is unreadable or invalid.
    #[error("{setting} {file}: {what}")]
    File {
        /// Its setting.
        setting: &'static str,
        /// The file.
        file: Contents,
        /// The problem.
        what: String,
    },
    /// The secret is too short.
    #[error(
        "{setting} {file} has {len} bytes; it needs at least {SECRET_BYTES_MIN} (openssl rand -hex 32 makes one)"
    )]
    ShortSecret {
        /// Its setting.
        setting: &'static str,
        /// The file.
        file: Contents,
        /// Its length without surrounding white space.
        len: usize,
    },
    /// The secret has too little variety.
    #[error(
        "{setting} {file} has a weak secret: it repeats itself or has \
         few different characters; create a random one (openssl rand -hex 32)"
    )]
    WeakSecret {
        /// Its setting.
        setting: &'static str,
        /// The file.
        file: Contents,
    },
    /// The TLS library rejects them.
    #[error("cannot use the peer certificates: {0}")]
    Tls(String),
}
