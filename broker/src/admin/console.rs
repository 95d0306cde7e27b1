//! The console: a page that shows the cluster, and its stream of data.
//!
//! The page is part of the binary and loads nothing from other sites. Only the stream contains data.

use std::{sync::Arc, time::Duration};

use axum::{
    extract::State,
    http::{StatusCode, header},
    response::{
        Html, IntoResponse, Redirect, Response,
        sse::{Event, Sse},
    },
};
use futures_util::{StreamExt as _, stream};
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore},
    time::MissedTickBehavior,
};

use super::{Source, route::Route};

/// Interval of the events.
const EVERY: Duration = Duration::from_secs(1);

/// Events in one stream. The page then opens the next one, so that abandoned pages free their places.
const EVENTS_MAX: usize = 10;

/// Limit for open pages: each asks every node once a second.
const VIEWERS_MAX: usize = 8;

/// The page can load nothing from other sites, and no site can embed it.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src data:; \
                      base-uri 'none'; form-action 'none'; frame-ancestors 'none'";

/// The page, its files, and the stream of events.
pub(super) fn routes<S: Source>() -> [Route<S>; 6] {
    let policy = [(header::CONTENT_SECURITY_POLICY, POLICY), (header::CACHE_CONTROL, "no-cache")];
    let file = |path, kind: &'static str, text: &'static str| {
        Route::get(
            path,
            move || async move { ([(header::CONTENT_TYPE, kind)], text) },
            "a file of the console",
        )
    };
    let places = Arc::new(Semaphore::new(VIEWERS_MAX));
    let stream = move |State(source): State<Arc<S>>| {
        let place = Arc::clone(&places).try_acquire_owned();
        async move {
            let Ok(place) = place else {
                let text = format!("the limit of {VIEWERS_MAX} open consoles is reached; close one\n");
                return (StatusCode::SERVICE_UNAVAILABLE, text).into_response();
            };
            events(source, place)
        }
    };
    [
        Route::get("/", async || Redirect::temporary("/console"), "leads to the console"),
        Route::get(
            "/console",
            move || async move { (policy, Html(include_str!("console/index.html"))) },
            "the console",
        ),
        file("/console/page.css", "text/css", include_str!("console/page.css")),
        file("/console/messages.js", "text/javascript", include_str!("console/messages.js")),
        file("/console/page.js", "text/javascript", include_str!("console/page.js")),
        Route::get("/console/stream", stream, "the console's data, once a second"),
    ]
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
