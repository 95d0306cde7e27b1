//! The API server of Kubernetes, as a pod reaches it with its service account.

use std::{env, fs, io, sync::Arc, time::Duration};

use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use ureq::{
    Agent, Body,
    http::{Method, Request, StatusCode},
    tls::{PemItem, RootCerts, TlsConfig, parse_pem},
};

const ACCOUNT: &str = "/var/run/secrets/kubernetes.io/serviceaccount";

/// Timeout for a request.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(10);

#[derive(Debug, thiserror::Error)]
pub(super) enum ApiError {
    #[error(
        "cannot read {ACCOUNT}/{0}: {1}; this command runs in a pod with the token of its service account"
    )]
    Account(&'static str, io::Error),
    #[error("the variable {0} is not set; this command runs in a pod")]
    Variable(&'static str),
    #[error("cannot ask the API server: {0}; a NetworkPolicy may block it")]
    Request(#[from] ureq::Error),
    #[error("the API server answers {0}: {1}")]
    Refused(StatusCode, String),
    #[error("cannot read the answer of the API server: {0}")]
    Answer(#[from] serde_json::Error),
}

pub(super) struct Api {
    agent: Agent,
    origin: String,
    namespace: String,
}

impl Api {
    #[allow(deprecated, reason = "ring has no post-quantum key exchange, but builds everywhere")]
    pub(super) fn of_this_pod() -> Result<Self, ApiError> {
        let variable = |name| env::var(name).map_err(|_| ApiError::Variable(name));
        let (host, port) = (variable("KUBERNETES_SERVICE_HOST")?, variable("KUBERNETES_SERVICE_PORT")?);
        let host = if host.contains(':') { format!("[{host}]") } else { host };
        let authorities = parse_pem(of_account("ca.crt")?.as_bytes()).collect::<Result<Vec<_>, _>>()?;
        let authorities = authorities.into_iter().filter_map(|item| match item {
            PemItem::Certificate(certificate) => Some(certificate),
            _ => None,
        });
        let tls = TlsConfig::builder()
            .root_certs(RootCerts::from(authorities))
            .unversioned_rustls_crypto_provider(Arc::new(rustls::crypto::ring::default_provider()));
        let config = Agent::config_builder()
            .tls_config(tls.build())
            .timeout_global(Some(ANSWER_TIME_MAX))
            .http_status_as_error(false)
            .proxy(None);
        Ok(Self {
            agent: config.build().into(),
            origin: format!("https://{host}:{port}"),
            namespace: of_account("namespace")?,
        })
    }

    /// Reads an object or a list. `group` is `api` or `apis/NAME`.
    pub(super) fn get<T: DeserializeOwned>(&self, group: &str, path: &str) -> Result<T, ApiError> {
        let body = self.send(Method::GET, (group, path), "application/json", "")?;
        Ok(serde_json::from_reader(io::BufReader::new(body.into_reader()))?)
    }

    pub(super) fn delete_pod(&self, name: &str, grace_seconds: u64) -> Result<(), ApiError> {
        let options = json!({"gracePeriodSeconds": grace_seconds});
        self.change_pod(Method::DELETE, name, "application/json", &options)
    }

    pub(super) fn patch_pod(&self, name: &str, patch: &Value) -> Result<(), ApiError> {
        self.change_pod(Method::PATCH, name, "application/merge-patch+json", patch)
    }

    /// A pod that has just ended needs no change.
    fn change_pod(&self, method: Method, name: &str, kind: &str, body: &Value) -> Result<(), ApiError> {
        match self.send(method, ("api", &format!("pods/{name}")), kind, &body.to_string()) {
            Ok(mut answer) => Ok(answer.read_to_vec().map(drop)?),
            Err(ApiError::Refused(StatusCode::NOT_FOUND, _)) => Ok(()),
            Err(error) => Err(error),
        }
    }

    fn send(
        &self,
        method: Method,
        (group, path): (&str, &str),
        kind: &str,
        body: &str,
    ) -> Result<Body, ApiError> {
        let request = Request::builder()
            .method(method)
            .uri(format!("{}/{group}/v1/namespaces/{}/{path}", self.origin, self.namespace))
            // The kubelet renews it.
            .header("Authorization", format!("Bearer {}", of_account("token")?))
            .header("Content-Type", kind)
            .body(body);
        let (head, mut answer) = self.agent.run(request.map_err(ureq::Error::from)?)?.into_parts();
        if head.status.is_success() {
            Ok(answer)
        } else {
            Err(ApiError::Refused(head.status, answer.read_to_string()?))
        }
    }
}

fn of_account(file: &'static str) -> Result<String, ApiError> {
    fs::read_to_string(format!("{ACCOUNT}/{file}")).map_err(|error| ApiError::Account(file, error))
}
