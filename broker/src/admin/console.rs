//! The console: a page that shows the cluster, and its stream of data.
//!
//! The page is part of the binary and loads nothing from other sites. It needs no token, because it contains
//! no data. The stream needs the token.

use std::{sync::Arc, time::Duration};

use axum::{
    Router,
    extract::State,
    http::{StatusCode, header},
    response::{
        Html, IntoResponse, Redirect, Response,
        sse::{Event, Sse},
    },
    routing::get,
};
use futures_util::{StreamExt as _, stream};
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore},
    time::MissedTickBehavior,
};

use super::Source;

/// Interval of the events.
const EVERY: Duration = Duration::from_secs(1);

/// Events in one stream. The page then opens the next one, so that abandoned pages free their places.
const EVENTS_MAX: usize = 10;

/// Limit for open pages: each asks every node once a second.
const VIEWERS_MAX: usize = 8;

/// The page can load nothing from other sites, and no site can embed it.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src data:; \
                      base-uri 'none'; form-action 'none'; frame-ancestors 'none'";

/// The page and its files.
pub(super) fn page<S: Source>() -> Router<Arc<S>> {
    let policy = [(header::CONTENT_SECURITY_POLICY, POLICY), (header::CACHE_CONTROL, "no-cache")];
    let text = |kind: &'static str, text: &'static str| async move { ([(header::CONTENT_TYPE, kind)], text) };
    Router::new()
        .route("/", get(|| async { Redirect::temporary("/console") }))
        .route("/console", get(move || async move { (policy, Html(include_str!("console/index.html"))) }))
        .route("/console/page.css", get(move || text("text/css", include_str!("console/page.css"))))
        .route(
            "/console/messages.js",
            get(move || text("text/javascript", include_str!("console/messages.js"))),
        )
        .route("/console/page.js", get(move || text("text/javascript", include_str!("console/page.js"))))
}

/// The stream of events.
pub(super) fn stream<S: Source>() -> Router<Arc<S>> {
    let places = Arc::new(Semaphore::new(VIEWERS_MAX));
    Router::new().route(
        "/console/stream",
        get(move |State(source): State<Arc<S>>| {
            let place = Arc::clone(&places).try_acquire_owned();
            async move {
                let Ok(place) = place else {
                    let text = format!("the limit of {VIEWERS_MAX} open consoles is reached; close one\n");
                    return (StatusCode::SERVICE_UNAVAILABLE, text).into_response();
                };
                events(source, place)
            }
        }),
    )
}

/// The place is free when the connection ends.
fn events<S: Source>(source: Arc<S>, place: OwnedSemaphorePermit) -> Response {
    let mut ticks = tokio::time::interval(EVERY);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let events = stream::unfold((source, place, ticks), |(source, place, mut ticks)| async move {
        ticks.tick().await;
        let event = Event::default().data(source.console().await.to_string());
        Some((event, (source, place, ticks)))
    });
    Sse::new(events.take(EVENTS_MAX).map(Ok::<_, !>)).into_response()
}
