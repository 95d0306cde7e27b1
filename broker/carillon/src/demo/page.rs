//! The demo's page, its data and its buttons.

use std::{
    sync::{Arc, Mutex},
    time::Instant,
};

use axum::{
    Json, Router,
    extract::Request,
    http::{StatusCode, header},
    middleware::{self, Next},
    response::{IntoResponse as _, Response},
    routing::{get, post},
};
use carillon_system::lock::lock;
use serde_json::json;
use tokio::sync::{mpsc, oneshot, watch};

use super::{
    ledger::Ledger,
    stage::{Fault, FaultRequest, Scene},
};

/// The page can load nothing from other sites, and no site can embed it.
const POLICY: &str = "default-src 'self'; img-src data:; frame-ancestors 'none'";

pub(super) fn routes(
    scene: watch::Receiver<Scene>,
    ledger: Arc<Mutex<Ledger>>,
    faults: mpsc::Sender<FaultRequest>,
) -> Router {
    let file = |kind: &'static str, text: &'static str| {
        get(([(header::CONTENT_TYPE, kind), (header::CONTENT_SECURITY_POLICY, POLICY)], text))
    };
    let state = move || async move {
        Json(json!({"cluster": *scene.borrow(), "counts": lock(&ledger).counts(Instant::now())}))
    };
    Router::new()
        .route("/", file("text/html", include_str!("page/index.html")))
        .route("/page.css", file("text/css", include_str!("page/page.css")))
        .route("/page.js", file("text/javascript", include_str!("page/page.js")))
        .route("/state", get(state))
        // Browsers let no other site post JSON here.
        .route("/fault", post(move |Json(fault)| cause(fault, faults)))
        .layer(middleware::from_fn(only_loopback_names))
}

async fn cause(fault: Fault, faults: mpsc::Sender<FaultRequest>) -> Response {
    let (answer, is_caused) = oneshot::channel();
    if faults.try_send((fault, answer)).is_ok() && is_caused.await == Ok(true) {
        StatusCode::NO_CONTENT.into_response()
    } else {
        (StatusCode::CONFLICT, "one fault at a time: wait until all nodes serve again\n").into_response()
    }
}

/// Another site could let its own name resolve to this address (DNS rebinding).
async fn only_loopback_names(request: Request, next: Next) -> Response {
    let host = request.headers().get(header::HOST).and_then(|host| host.to_str().ok()?.split(':').next());
    if matches!(host, Some("127.0.0.1" | "localhost")) {
        next.run(request).await
    } else {
        (StatusCode::FORBIDDEN, "open the demo as 127.0.0.1 or localhost\n").into_response()
    }
}
