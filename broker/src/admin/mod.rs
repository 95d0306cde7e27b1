//! The HTTP port for operators: probes, status, metrics, console and administration.

mod access;
mod browsers;
mod connections;
mod console;
mod data;
mod metrics;
mod route;
mod token;

use std::{
    io,
    net::{Ipv4Addr, Ipv6Addr, SocketAddr},
    sync::Arc,
};

use axum::{
    Json,
    extract::{ConnectInfo, Query, State},
    http::{
        HeaderMap, StatusCode,
        header::{ACCEPT, CONTENT_TYPE},
    },
    middleware,
    response::IntoResponse,
};
use serde::Deserialize;
use serde_json::Value;
use tokio::net::TcpListener;

use carillon_system::{bind::is_without_ipv6, open_files};
use connections::{Caller, Connections, one_request};
use route::Route;

pub(crate) use crate::observed::Observed;
pub(crate) use access::Guard;
pub(crate) use data::{Data, DataError};
pub(crate) use metrics::{Kind, Metric};
pub(crate) use token::Token;

/// Provides the other answers of a node.
pub(crate) trait Source: Observed + Data {
    /// Makes the node leave its cluster and stop. Returns a warning if that takes the majority.
    fn stop(&self) -> Option<String>;

    /// The status of every node of the cluster, as far as known here.
    fn nodes(&self) -> impl Future<Output = Value> + Send;

    /// The console's data about the whole cluster.
    fn console(&self) -> impl Future<Output = Value> + Send;

    /// The clients of this node with the most unread data or memory, in descending order.
    fn clients(&self, count: usize) -> impl Future<Output = Value> + Send;

    /// The clients in the whole cluster that get messages of a channel.
    fn subscribers(&self, channel: String, is_shard_channel: bool) -> impl Future<Output = Value> + Send;

    /// Changes the log level. The error contains the valid values.
    fn set_log_level(&self, level: &str) -> Result<(), String>;
}

/// Provides the other answers of a sidecar.
#[cfg(feature = "service")]
pub(crate) trait SidecarSource: Observed {
    /// Why the application beside it should not start yet.
    fn start_problem(&self) -> Option<String>;

    /// Notes that another sidecar replaces this one. Returns whether its clients have left.
    fn drain(&self) -> bool;
}

/// The admin port, bound.
#[derive(Debug)]
pub(crate) struct Admin {
    listener: TcpListener,
    /// The address, with the assigned port if the configuration has port 0.
    pub addr: SocketAddr,
}

/// The admin port cannot listen on its address.
#[derive(Debug, thiserror::Error)]
#[error("cannot listen on {addr} for --admin-addr: {source}{}", carillon_system::bind::advice(source))]
pub struct AdminError {
    addr: SocketAddr,
    source: io::Error,
}

impl Admin {
    /// Binds the port. `[::]` stands for all addresses, also on a machine without IPv6.
    pub(crate) async fn bind(addr: SocketAddr) -> Result<Self, AdminError> {
        let bound = async {
            carillon_system::os::check_port_is_free(addr)?;
            let listener = match TcpListener::bind(addr).await {
                Err(error) if addr.ip() == Ipv6Addr::UNSPECIFIED && is_without_ipv6(&error) => {
                    TcpListener::bind((Ipv4Addr::UNSPECIFIED, addr.port())).await?
                }
                bound => bound?,
            };
            let addr = listener.local_addr()?;
            Ok(Self { listener, addr })
        };
        bound.await.map_err(|source| AdminError { addr, source })
    }

    /// Serves requests as long as the future is polled. [A table](access::ROUTES) says who may send each.
    pub(crate) async fn serve<S: Source>(self, source: Arc<S>, guard: Guard) -> io::Result<()> {
        self.serve_routes(of_node().chain(console::routes()), source, guard).await
    }

    /// The same with the few routes of a sidecar.
    #[cfg(feature = "service")]
    pub(crate) async fn serve_sidecar<S: SidecarSource>(
        self,
        source: Arc<S>,
        guard: Guard,
    ) -> io::Result<()> {
        self.serve_routes(of_sidecar(), source, guard).await
    }

    async fn serve_routes<S: Observed>(
        self,
        routes: impl Iterator<Item = Route<S>>,
        source: Arc<S>,
        guard: Guard,
    ) -> io::Result<()> {
        let all = Route::router(routes)
            .route_layer(middleware::from_fn_with_state(Arc::new(guard), access::check))
            .layer(middleware::map_response(one_request));
        let connections = Connections::new(self.listener, open_files::operators_max());
        axum::serve(connections, all.with_state(source).into_make_service_with_connect_info::<Caller>()).await
    }
}

/// The routes of a node, except those of its console.
fn of_node<S: Source>() -> impl Iterator<Item = Route<S>> {
    probes().into_iter().chain(reports()).chain(node_routes()).chain(data::routes())
}

#[cfg(feature = "service")]
fn of_sidecar<S: SidecarSource>() -> impl Iterator<Item = Route<S>> {
    let started = async |State(source): State<Arc<S>>| verdict(source.start_problem().map_or(Ok(()), Err));
    let drained = async |State(source): State<Arc<S>>| if source.drain() { "drained\n" } else { "serving\n" };
    probes().into_iter().chain(reports()).chain([
        Route::get("/startupz", started, "200 if the application beside it may start"),
        Route::post("/drain", drained, "tells whether its clients have left"),
        Route::get("/nodes", status::<S>, "the status, because `carillon status` asks there"),
    ])
}

fn probes<S: Observed>() -> [Route<S>; 2] {
    [
        Route::get("/livez", async || "alive\n", "200 while the process runs"),
        Route::get("/readyz", readyz::<S>, "200 if it can serve clients, otherwise 503 with the reason"),
    ]
}

fn reports<S: Observed>() -> [Route<S>; 2] {
    [
        Route::get(
            "/status",
            status::<S>,
            "[verdict](#health-as-json), condition, view, lease, role and keys of this node",
        ),
        Route::get("/metrics", scrape::<S>, "the metrics, for Prometheus"),
    ]
}

fn node_routes<S: Source>() -> [Route<S>; 5] {
    [
        Route::get("/nodes", nodes::<S>, "all nodes, with links, round trips and lag"),
        Route::get("/clients", clients::<S>, "the clients with the most unread data or memory; `?count=20`"),
        Route::get(
            "/subscribers",
            subscribers::<S>,
            "the subscribers of `?channel=NAME` on all nodes; `&shard=true` for a shard channel",
        ),
        Route::post("/log-level", log_level::<S>, "sets the log level to the request's body"),
        Route::post(
            "/drain",
            drain::<S>,
            "stops the node as SIGTERM does; it stays a member. A second line of the answer warns if no node can be spared",
        ),
    ]
}

/// The routes of a node, as a table for the manual.
#[cfg(test)]
pub(crate) fn routes_table<S: Source>() -> String {
    let row = |Route { method, path, about, .. }: Route<S>| {
        let callers = access::Access::of(path).map(|access| format!("{access:?}").to_lowercase());
        format!("| `{method} {path}` | {} | {about} |\n", callers.unwrap_or_default())
    };
    format!("| route | for | meaning |\n|---|---|---|\n{}", of_node().map(row).collect::<String>())
}

/// The paths of all routes, and those in the table of callers.
#[cfg(all(test, feature = "service"))]
pub(crate) fn served_and_guarded_paths<S: Source, R: SidecarSource>()
-> [std::collections::BTreeSet<&'static str>; 2] {
    let paths = of_node::<S>().chain(console::routes()).map(|route| route.path);
    [
        paths.chain(of_sidecar::<R>().map(|route| route.path)).collect(),
        access::ROUTES.map(|(path, _)| path).into(),
    ]
}

async fn readyz<S: Observed>(State(source): State<Arc<S>>) -> impl IntoResponse {
    verdict(source.readiness())
}

fn verdict(readiness: Result<(), String>) -> (StatusCode, String) {
    match readiness {
        Ok(()) => (StatusCode::OK, "ready\n".to_owned()),
        Err(why) => (StatusCode::SERVICE_UNAVAILABLE, format!("not ready: {why}\n")),
    }
}

async fn scrape<S: Observed>(State(source): State<Arc<S>>, headers: HeaderMap) -> impl IntoResponse {
    let format =
        metrics::Format::accepted(headers.get_all(ACCEPT).iter().filter_map(|value| value.to_str().ok()));
    // Some metrics read files.
    let text = tokio::task::spawn_blocking(move || metrics::render(source.metrics())).await;
    match text.map_err(io::Error::from).and_then(|text| text.map_err(io::Error::other)) {
        Ok(text) => (StatusCode::OK, [(CONTENT_TYPE, format.content_type())], format.convert(text)),
        Err(error) => (
            StatusCode::INTERNAL_SERVER_ERROR,
            [(CONTENT_TYPE, "text/plain")],
            format!("cannot write metrics: {error}\n"),
        ),
    }
}

async fn drain<S: Source>(State(source): State<Arc<S>>, ConnectInfo(caller): ConnectInfo<Caller>) -> String {
    tracing::info!(%caller, "drain requested");
    let warning = source.stop().map(|warning| format!("warning: {warning}\n"));
    format!("draining\n{}", warning.unwrap_or_default())
}

async fn status<S: Observed>(State(source): State<Arc<S>>) -> Json<Value> {
    Json(source.status().await)
}

async fn nodes<S: Source>(State(source): State<Arc<S>>) -> Json<Value> {
    Json(source.nodes().await)
}

/// Default number of clients in the answer.
const CLIENTS_DEFAULT: usize = 20;

#[derive(Deserialize)]
struct ClientsQuery {
    count: Option<usize>,
}

async fn clients<S: Source>(State(source): State<Arc<S>>, Query(query): Query<ClientsQuery>) -> Json<Value> {
    Json(source.clients(query.count.unwrap_or(CLIENTS_DEFAULT)).await)
}

#[derive(Deserialize)]
struct SubscribersQuery {
    channel: String,
    #[serde(default)]
    shard: bool,
}

async fn subscribers<S: Source>(
    State(source): State<Arc<S>>,
    Query(query): Query<SubscribersQuery>,
) -> Json<Value> {
    Json(source.subscribers(query.channel, query.shard).await)
}

async fn log_level<S: Source>(
    State(source): State<Arc<S>>,
    ConnectInfo(caller): ConnectInfo<Caller>,
    level: String,
) -> impl IntoResponse {
    // Before the change, which may hide this caller's next requests.
    tracing::info!(%caller, "change of the log level requested");
    match source.set_log_level(level.trim()) {
        Ok(()) => (StatusCode::OK, format!("log level: {}\n", level.trim())),
        Err(why) => (StatusCode::BAD_REQUEST, format!("{why}\n")),
    }
}
