//! Authentication of operators.

use std::{
    fmt, io,
    sync::{Arc, Mutex},
    time::Duration,
};

use axum::{
    extract::{ConnectInfo, Request, State},
    http::{StatusCode, header},
    middleware::Next,
    response::{IntoResponse as _, Response},
};
use carillon_system::{Contents, lock::lock};
use ring::digest::{Digest, SHA256, digest};

use super::{METRICS, connections::Caller};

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
    /// Metrics need no token, so that their collector has no other right.
    exempts_metrics: bool,
}

impl Token {
    /// Reads the token from a file, without surrounding white space.
    pub(crate) fn read(file: &Contents, exempts_metrics: bool) -> io::Result<Self> {
        Ok(Self { file: file.clone(), last: Mutex::new(load(file)?), exempts_metrics })
    }

    /// Compares hashes, so that the time reveals nothing about the token.
    async fn is(&self, shown: &str) -> bool {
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

pub(super) async fn check(
    State(token): State<Option<Arc<Token>>>,
    ConnectInfo(caller): ConnectInfo<Caller>,
    request: Request,
    next: Next,
) -> Response {
    let is_allowed = match (&token, shown(&request)) {
        (None, _) => true,
        (Some(token), _) if token.exempts_metrics && request.uri().path() == METRICS => true,
        (Some(token), Some(shown)) if token.is(shown).await => true,
        (Some(_), Some(_)) => {
            // The log limits repeated lines.
            tracing::warn!(%caller, path = request.uri().path(), "rejected a wrong admin token");
            false
        }
        // The console asks without a token first, to learn whether it needs one.
        (Some(_), None) => false,
    };
    if is_allowed {
        return next.run(request).await;
    }
    let challenge = [(header::WWW_AUTHENTICATE, "Bearer")];
    (StatusCode::UNAUTHORIZED, challenge, "send the token of --admin-token-file\n").into_response()
}

fn shown(request: &Request) -> Option<&str> {
    request.headers().get(header::AUTHORIZATION)?.to_str().ok()?.strip_prefix("Bearer ")
}
