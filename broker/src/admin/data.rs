//! The routes that read all messages, or read or replace all keys and users.

use std::sync::Arc;

use axum::{
    Json,
    body::{Body, BodyDataStream, Bytes},
    extract::{ConnectInfo, Query, State},
    http::{StatusCode, header::CONTENT_TYPE},
    response::{IntoResponse, Response},
};
use carillon_trace::{Wanted, doctor::Report};
use futures_util::stream;
use serde_json::Value;
use tokio::sync::mpsc;

use super::{connections::Caller, route::Route};

/// Why a request about the data has failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum DataError {
    /// The request has had no effect.
    #[error("{0}")]
    Refused(String),
    /// The request may have had its effect.
    #[error("{0}")]
    Unknown(String),
}

impl From<String> for DataError {
    fn from(reason: String) -> Self {
        Self::Refused(reason)
    }
}

impl IntoResponse for DataError {
    fn into_response(self) -> Response {
        let status = match self {
            Self::Refused(_) => StatusCode::CONFLICT,
            Self::Unknown(_) => StatusCode::INTERNAL_SERVER_ERROR,
        };
        (status, format!("{self}\n")).into_response()
    }
}

/// Provides the answers of these routes.
pub(crate) trait Data: Send + Sync + 'static {
    /// The lines of a trace.
    fn trace(self: Arc<Self>, wanted: Wanted) -> Result<mpsc::Receiver<Vec<u8>>, DataError>;

    /// The findings of the doctor.
    fn doctor(self: Arc<Self>) -> impl Future<Output = Result<Report, DataError>> + Send;

    /// The bytes of a backup.
    fn backup(&self) -> impl Future<Output = Result<mpsc::Receiver<Vec<u8>>, DataError>> + Send;

    /// What a restore would replace. With the `start` of a backup, also what that one would change.
    fn plan_restore(&self, start: &[u8]) -> impl Future<Output = Result<Value, DataError>> + Send;

    /// Restores a backup.
    fn restore(
        self: Arc<Self>,
        file: BodyDataStream,
    ) -> impl Future<Output = Result<Value, DataError>> + Send;

    /// What a rescue would keep.
    fn plan_rescue(&self) -> impl Future<Output = Result<Value, DataError>> + Send;

    /// Forms a new cluster from this node's data folder.
    fn rescue(&self) -> impl Future<Output = Result<Value, DataError>> + Send;
}

pub(super) fn routes<S: Data>() -> [Route<S>; 7] {
    [
        // Not GET: an application beside the node may fetch URLs for strangers.
        Route::post("/backup", backup::<S>, "returns a backup"),
        Route::post(
            "/trace",
            trace::<S>,
            "the lines of `carillon trace`, and empty ones in pauses; `?name=ROOM&event=…&sender=…&payloads=true&json=true`",
        ),
        Route::post(
            "/doctor",
            async |State(data): State<Arc<S>>| data.doctor().await.map(Json),
            "the findings of `carillon doctor`, within 10 s",
        ),
        Route::get(
            "/restore",
            async |State(data): State<Arc<S>>, start: Bytes| data.plan_restore(&start).await.map(Json),
            "what a restore would replace; with the first record of a backup as the body, also how users and limits would change",
        ),
        Route::post(
            "/restore",
            restore::<S>,
            "restores the backup in the request's body; 409 if it is refused, and the old data stays",
        ),
        Route::get(
            "/rescue",
            async |State(data): State<Arc<S>>| data.plan_rescue().await.map(Json),
            "what a rescue would keep, or 409 with the reason against it",
        ),
        Route::post("/rescue", rescue::<S>, "forms a new cluster with the data of this node"),
    ]
}

async fn restore<S: Data>(
    State(data): State<Arc<S>>,
    ConnectInfo(caller): ConnectInfo<Caller>,
    file: Body,
) -> Result<Json<Value>, DataError> {
    tracing::info!(%caller, "restore requested");
    data.restore(file.into_data_stream()).await.map(Json)
}

async fn rescue<S: Data>(
    State(data): State<Arc<S>>,
    ConnectInfo(caller): ConnectInfo<Caller>,
) -> Result<Json<Value>, DataError> {
    tracing::info!(%caller, "rescue requested");
    data.rescue().await.map(Json)
}

async fn backup<S: Data>(
    State(data): State<Arc<S>>,
    ConnectInfo(caller): ConnectInfo<Caller>,
) -> Result<Response, DataError> {
    tracing::info!(%caller, "backup requested");
    Ok(streamed("application/octet-stream", data.backup().await?))
}

async fn trace<S: Data>(
    State(data): State<Arc<S>>,
    ConnectInfo(caller): ConnectInfo<Caller>,
    Query(wanted): Query<Wanted>,
) -> Result<Response, DataError> {
    tracing::info!(%caller, payloads = wanted.payloads, "trace requested");
    let content_type = if wanted.json { "application/x-ndjson" } else { "text/plain; charset=utf-8" };
    Ok(streamed(content_type, data.trace(wanted)?))
}

fn streamed(content_type: &'static str, mut parts: mpsc::Receiver<Vec<u8>>) -> Response {
    let body = stream::poll_fn(move |context| parts.poll_recv(context).map(|next| next.map(Ok::<_, !>)));
    ([(CONTENT_TYPE, content_type)], Body::from_stream(body)).into_response()
}
