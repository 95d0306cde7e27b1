//! Who may call each route of the admin port.

use std::sync::Arc;

use axum::{
    extract::{ConnectInfo, Request, State},
    http::{StatusCode, header},
    middleware::Next,
    response::{IntoResponse as _, Response},
};

use super::{Token, browsers, connections::Caller};

/// The callers of a route.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Access {
    /// Everybody who reaches the port. Probes contain no data.
    Anybody,
    /// The same, unless the node has a token and no `--metrics-allow-anonymous`.
    Collectors,
    /// Operators. With a token, also those who want to enter it: the files of the console contain no data.
    Visitors,
    /// The holders of the token. Without one, the node's own user, or everybody after `--admin-allow-anonymous`.
    Operators,
    /// The same, but never anonymous callers. They would get around the passwords of clients.
    Owners,
}

/// Every route of a node or a sidecar. The port rejects a request for a path that is missing here.
pub(super) const ROUTES: [(&str, Access); 21] = [
    ("/livez", Access::Anybody),
    ("/readyz", Access::Anybody),
    ("/startupz", Access::Anybody),
    ("/metrics", Access::Collectors),
    ("/", Access::Visitors),
    ("/console", Access::Visitors),
    ("/console/page.css", Access::Visitors),
    ("/console/page.js", Access::Visitors),
    ("/console/messages.js", Access::Visitors),
    ("/console/stream", Access::Operators),
    ("/status", Access::Operators),
    ("/nodes", Access::Operators),
    ("/clients", Access::Operators),
    ("/subscribers", Access::Operators),
    ("/log-level", Access::Operators),
    ("/drain", Access::Operators),
    ("/trace", Access::Owners),
    ("/doctor", Access::Owners),
    ("/backup", Access::Owners),
    ("/restore", Access::Owners),
    ("/rescue", Access::Owners),
];

impl Access {
    pub(super) fn of(path: &str) -> Option<Self> {
        ROUTES.iter().find(|(known, _)| *known == path).map(|(_, access)| *access)
    }
}

/// What the settings say about the callers of the admin port.
#[derive(Debug)]
pub(crate) struct Guard {
    pub(crate) token: Option<Token>,
    /// `--admin-allow-anonymous`.
    pub(crate) allows_anonymous_operators: bool,
    /// `--metrics-allow-anonymous`.
    pub(crate) allows_anonymous_collectors: bool,
}

pub(super) async fn check(
    State(guard): State<Arc<Guard>>,
    ConnectInfo(caller): ConnectInfo<Caller>,
    request: Request,
    next: Next,
) -> Response {
    let (path, headers) = (request.uri().path(), request.headers());
    let Some(access) = Access::of(path) else { return StatusCode::NOT_FOUND.into_response() };
    let has_token = guard.token.is_some();
    // A link on another site may lead to the console, and Prometheus finds nodes by name.
    if !matches!(access, Access::Anybody | Access::Visitors)
        && let Some(text) = browsers::objection(headers, has_token, has_token || access == Access::Collectors)
    {
        return (StatusCode::FORBIDDEN, format!("{text}\n")).into_response();
    }
    let shown =
        headers.get(header::AUTHORIZATION).and_then(|value| value.to_str().ok()?.strip_prefix("Bearer "));
    match (access, &guard.token, shown) {
        (Access::Anybody, ..) | (Access::Collectors, None, _) | (Access::Visitors, Some(_), _) => {}
        (Access::Collectors, ..) if guard.allows_anonymous_collectors => {}
        (Access::Visitors | Access::Operators, None, _) if guard.allows_anonymous_operators => {}
        (_, None, _) if caller.is_own_user() => {}
        (_, None, _) => return reject_stranger(&caller, path),
        (_, Some(token), Some(shown)) if token.is(shown).await => {}
        (_, Some(_), Some(_)) => {
            // The log limits repeated lines.
            tracing::warn!(%caller, path, "rejected a wrong admin token");
            return ask_for_token();
        }
        // The console asks without a token first, to learn whether it needs one.
        (_, Some(_), None) => return ask_for_token(),
    }
    if access == Access::Owners {
        caller.begin_transfer();
    }
    next.run(request).await
}

fn reject_stranger(caller: &Caller, path: &str) -> Response {
    tracing::warn!(%caller, path, "rejected a request: without an admin token, only the node's own user may send it");
    let text = "the node has no --admin-token-file, so only root and its own user may do this, on its machine; \
                use sudo, or give the node a token\n";
    (StatusCode::FORBIDDEN, text).into_response()
}

fn ask_for_token() -> Response {
    let challenge = [(header::WWW_AUTHENTICATE, "Bearer")];
    (StatusCode::UNAUTHORIZED, challenge, "send the token of --admin-token-file\n").into_response()
}
