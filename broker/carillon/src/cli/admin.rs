//! Requests to the admin port of a running node.

use std::{
    fmt::Write as _,
    io::Read,
    net::{Ipv4Addr, SocketAddr},
    path::PathBuf,
    time::Duration,
};

use carillon_broker::config::parse_addr;
use carillon_trace::escaped;
use clap::Args;
use serde::de::DeserializeOwned;
use ureq::{AsSendBody, Body};

/// Timeout for an answer for which the node waits for others.
pub(super) const PLAN_TIME_MAX: Duration = Duration::from_secs(15);

/// Timeout for an answer.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(5);

/// The node.
#[derive(Args, Clone, Debug)]
pub struct AdminSettings {
    /// Admin address of the node.
    #[arg(long, env = "CARILLON_ADMIN_ADDR", default_value = "127.0.0.1:9379", value_parser = parse_addr)]
    pub admin_addr: SocketAddr,
    /// File with the node's admin token, if it requires one. The variable `CARILLON_ADMIN_TOKEN` can hold the token instead.
    #[arg(long, env = "CARILLON_ADMIN_TOKEN_FILE")]
    pub admin_token_file: Option<PathBuf>,
    /// Print the node's JSON.
    #[arg(long)]
    pub json: bool,
}

/// Why a request has failed.
#[derive(Debug, thiserror::Error)]
#[error("{text}")]
pub(super) struct Failure {
    text: String,
    /// The request has certainly had no effect.
    pub(super) is_refusal: bool,
}

impl From<Failure> for String {
    fn from(failure: Failure) -> Self {
        failure.text
    }
}

/// Requests `path`, or posts `body` to it.
pub(crate) fn ask(settings: &AdminSettings, path: &str, body: Option<&str>) -> Result<String, String> {
    let mut answer = send(settings, path, body, Some(ANSWER_TIME_MAX))?;
    answer.read_to_string().map_err(|error| format!("{}: {error}", settings.admin_addr))
}

/// Encodes a value for the query of a path.
pub(super) fn in_query(value: &str) -> String {
    value.bytes().fold(String::new(), |mut encoded, byte| {
        let _ = write!(encoded, "%{byte:02X}");
        encoded
    })
}

/// What a POST to `path` would do, if its body begins with `start`.
pub(super) fn plan<T: DeserializeOwned>(
    settings: &AdminSettings,
    path: &str,
    start: &[u8],
) -> Result<T, Failure> {
    json(request(settings, path, Some(PLAN_TIME_MAX), |agent, url, bearer| {
        agent.get(url).header("Authorization", bearer).force_send_body().send(start)
    })?)
}

pub(super) fn json<T: DeserializeOwned>(answer: Body) -> Result<T, Failure> {
    parse(answer.into_reader())
}

pub(super) fn parse<T: DeserializeOwned>(answer: impl Read) -> Result<T, Failure> {
    serde_json::from_reader(answer).map_err(|error| Failure {
        text: format!("cannot read the answer: {error}; is --admin-addr right?"),
        is_refusal: false,
    })
}

/// Like [`ask`], for bodies of any size.
pub(super) fn send(
    settings: &AdminSettings,
    path: &str,
    body: Option<impl AsSendBody>,
    time_max: Option<Duration>,
) -> Result<Body, Failure> {
    request(settings, path, time_max, |agent, url, bearer| match body {
        Some(body) => agent.post(url).header("Authorization", bearer).send(body),
        None => agent.get(url).header("Authorization", bearer).call(),
    })
}

/// `call` gets the URL, and the value of `Authorization`.
fn request(
    settings: &AdminSettings,
    path: &str,
    time_max: Option<Duration>,
    call: impl FnOnce(&ureq::Agent, &str, &str) -> Result<ureq::http::Response<Body>, ureq::Error>,
) -> Result<Body, Failure> {
    let mut addr = settings.admin_addr;
    if addr.ip().is_unspecified() {
        // In a container, the variable has the address on which the program listens. `[::]` includes IPv4, and may have no IPv6.
        addr.set_ip(Ipv4Addr::LOCALHOST.into());
    }
    let agent: ureq::Agent = ureq::Agent::config_builder()
        .timeout_global(time_max)
        .http_status_as_error(false)
        // The variables for proxies are meant for the web, and a proxy would see the token.
        .proxy(None)
        .build()
        .into();
    let url = format!("http://{addr}{path}");
    let bearer = bearer(settings).map_err(|text| Failure { text, is_refusal: true })?;
    let response = call(&agent, &url, &bearer);
    let unanswered = |error| Failure {
        text: match error {
            ureq::Error::Timeout(_) => {
                format!("no node answers at {addr} in time; it hangs, or --admin-addr is wrong")
            }
            error => format!("no node answers at {addr}: {error}; is --admin-addr right?"),
        },
        is_refusal: false,
    };
    let (head, mut answer) = response.map_err(unanswered)?.into_parts();
    let text = match head.status {
        status if status.is_success() => return Ok(answer),
        ureq::http::StatusCode::NOT_FOUND => {
            let path = path.split_once('?').map_or(path, |(route, _)| route);
            format!("{addr} does not know {path}: it is a sidecar, or an older version")
        }
        _ => format!("{addr}: {}", escaped(answer.read_to_string().map_err(unanswered)?.trim_end())),
    };
    Err(Failure { text, is_refusal: head.status.is_client_error() })
}

/// The value of `Authorization`; empty without a token.
fn bearer(settings: &AdminSettings) -> Result<String, String> {
    let token = settings.admin_token_file.as_deref().map(|file| {
        let file = carillon_broker::Contents::from(file);
        file.text().map_err(|error| format!("--admin-token-file {file}: {error}"))
    });
    Ok(token
        .transpose()?
        .or_else(|| Some(std::env::var("CARILLON_ADMIN_TOKEN").ok()?.trim_ascii().into()))
        .map_or_default(|token| format!("Bearer {}", String::from_utf8_lossy(&token))))
}
