//! The token of operators.

use std::{fmt, io, sync::Mutex, time::Duration};

use carillon_system::{Contents, lock::lock};
use ring::digest::{Digest, SHA256, digest};

/// Timeout for reading the file.
const READ_TIME_MAX: Duration = Duration::from_secs(1);

/// The token that requests must contain: `Authorization: Bearer TOKEN`
/// ([RFC 6750](https://www.rfc-editor.org/rfc/rfc6750#section-2.1)).
///
/// The file is read for each request, so that the token can change. Operators send few requests.
pub(crate) struct Token {
    file: Contents,
    /// The last readable content of the file.
    last: Mutex<Digest>,
}

impl Token {
    /// Reads the token from a file, without surrounding white space.
    pub(crate) fn read(file: &Contents) -> io::Result<Self> {
        Ok(Self { file: file.clone(), last: Mutex::new(load(file)?) })
    }

    /// Compares hashes, so that the time reveals nothing about the token.
    pub(super) async fn is(&self, shown: &str) -> bool {
        let file = self.file.clone();
        // The file may be on a disk that does not answer.
        let read = tokio::task::spawn_blocking(move || load(&file));
        let now = tokio::time::timeout(READ_TIME_MAX, read).await;
        let mut last = lock(&self.last);
        if let Ok(Ok(Ok(now))) = now {
            *last = now;
        }
        digest(&SHA256, shown.as_bytes()).as_ref() == last.as_ref()
    }
}

fn load(file: &Contents) -> io::Result<Digest> {
    let token = file.text()?;
    if token.is_empty() {
        return Err(io::Error::new(io::ErrorKind::InvalidData, "the file is empty"));
    }
    Ok(digest(&SHA256, &token))
}

impl fmt::Debug for Token {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("Token(..)")
    }
}
