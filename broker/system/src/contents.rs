//! The contents of files such as passwords, secrets and certificates.

use std::{
    borrow::Cow,
    fmt, fs, io,
    path::{Path, PathBuf},
    sync::Arc,
};

use carillon_proto::{certificate, secret, text};
use rustls::{
    RootCertStore,
    pki_types::{CertificateDer, PrivateKeyDer},
};

/// The value of a setting whose name ends in `file`: a file, or the same contents in memory, for programs
/// that embed a node. Paths and texts convert to the path of a file. [`new`](Self::new) takes the contents
/// themselves.
///
/// Contents in memory are never shown: not by [`Debug`](fmt::Debug), not in descriptions of settings, not in
/// errors.
#[derive(Clone, PartialEq, Eq)]
pub struct Contents(Source);

#[derive(Clone, PartialEq, Eq)]
enum Source {
    File(PathBuf),
    Memory { bytes: Arc<[u8]>, given_by: Arc<str> },
}

impl Contents {
    /// Contents in memory.
    pub fn new(bytes: impl Into<Vec<u8>>) -> Self {
        Self::given_by("the program", bytes)
    }

    /// Contents in memory. Errors name their `source`, such as an environment variable.
    pub fn given_by(source: &str, bytes: impl Into<Vec<u8>>) -> Self {
        Self(Source::Memory { bytes: bytes.into().into(), given_by: source.into() })
    }

    /// The path of the file; `None` for contents in memory.
    pub fn path(&self) -> Option<&Path> {
        match &self.0 {
            Source::File(path) => Some(path),
            Source::Memory { .. } => None,
        }
    }

    /// Reads the current contents.
    ///
    /// # Errors
    ///
    /// The system's error for the file.
    pub fn read(&self) -> io::Result<Cow<'_, [u8]>> {
        match &self.0 {
            Source::File(path) => fs::read(path).map(Cow::Owned),
            Source::Memory { bytes, .. } => Ok(Cow::Borrowed(bytes)),
        }
    }

    /// Reads the current contents as text: in UTF-8, without a byte-order mark and surrounding white space.
    ///
    /// # Errors
    ///
    /// The system's error for the file.
    pub fn text(&self) -> io::Result<Vec<u8>> {
        Ok(text::decode(&self.read()?).trim_ascii().to_vec())
    }

    /// The certificates in the PEM data, at least one, or the error.
    pub fn certificates(&self) -> Result<Vec<CertificateDer<'static>>, String> {
        Ok(certificate::read_all(&self.read().map_err(|error| error.to_string())?)?)
    }

    /// The own certificate and its intermediate ones in the PEM data, or the error.
    pub fn chain(&self) -> Result<Vec<CertificateDer<'static>>, String> {
        let chain = self.certificates()?;
        certificate::check_version(&chain[0])?;
        Ok(chain)
    }

    /// The certificates in the PEM data as authorities, or the error.
    pub fn authorities(&self) -> Result<RootCertStore, String> {
        let mut roots = RootCertStore::empty();
        for authority in self.certificates()? {
            roots.add(authority).map_err(|error| error.to_string())?;
        }
        Ok(roots)
    }

    /// The private key in the PEM data, or the error.
    pub fn private_key(&self) -> Result<PrivateKeyDer<'static>, String> {
        Ok(certificate::read_key(&self.read().map_err(|error| error.to_string())?)?)
    }
}

impl<P: Into<PathBuf>> From<P> for Contents {
    fn from(path: P) -> Self {
        Self(Source::File(path.into()))
    }
}

/// Whether this looks like a path, and not like a password in the place of its file.
fn is_path(path: &Path) -> bool {
    const ENDINGS: [&str; 7] = ["acl", "conf", "crt", "key", "pem", "toml", "txt"];
    let is_short_word = |text: &str| text.len() < 8 && text.bytes().all(|byte| byte.is_ascii_lowercase());
    // The root and the empty path are ancestors of everything.
    path.ancestors().any(|part| part.parent().is_some() && part.exists())
        || path.to_str().is_some_and(is_short_word)
        || path.extension().is_some_and(|own| ENDINGS.iter().any(|ending| own == *ending))
}

/// Their place, for an error.
impl fmt::Display for Contents {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.0 {
            Source::File(path) if is_path(path) => path.display().fmt(formatter),
            Source::File(_) => formatter.write_str(secret::HIDDEN),
            Source::Memory { given_by, .. } => write!(formatter, "(given by {given_by})"),
        }
    }
}

impl fmt::Debug for Contents {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "Contents({self})")
    }
}
