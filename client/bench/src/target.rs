//! The servers of a run: their addresses, processes and versions.

use std::{
    net::{SocketAddr, ToSocketAddrs as _},
    sync::Arc,
};

use carillon_client::{Address, Connection, ConnectionSettings, Credentials, Endpoint, Tls, Value};
use carillon_client_options::{ClientOptionsError, TrustSettings};
use rustls::{
    ClientConfig,
    pki_types::{InvalidDnsNameError, ServerName},
};
use socket2::SockAddr;

use super::{
    BenchError,
    link::ServerAddress,
    nats,
    plan::Dialect,
    procs,
    sentinel::Sentinels,
    settings::{BenchSettings, NATS},
};

/// Servers that are loaded together, like the nodes of a cluster.
#[derive(Debug)]
pub(super) struct Target {
    /// As given, without credentials.
    pub(super) addresses: Vec<String>,
    pub(super) resolved: Vec<ServerAddress>,
    pub(super) credentials: Option<Credentials>,
    pub(super) dialect: Dialect,
    /// Software and version, from the first server.
    pub(super) software: String,
    /// Processes to measure.
    pub(super) pids: Vec<u32>,
    /// The Sentinels, if the primary can change.
    pub(super) sentinels: Option<Sentinels>,
}

impl Target {
    /// Asks every server for its version.
    pub(super) async fn find(
        servers: &[String],
        settings: &BenchSettings,
        pids: &[u32],
    ) -> Result<Self, BenchError> {
        let BenchSettings { login, trust, sentinel, .. } = settings;
        let network = trust.network()?;
        let mut target = Self {
            addresses: Vec::new(),
            resolved: Vec::new(),
            credentials: None,
            dialect: Dialect::Redis,
            software: "unknown".to_owned(),
            pids: pids.to_vec(),
            sentinels: None,
        };
        let mut servers: Vec<_> =
            servers.iter().flat_map(|list| Address::split(list)).map(str::to_owned).collect();
        if let Some(name) = sentinel.as_deref() {
            let sentinels = Sentinels { addresses: sentinels(&servers)?, name: name.to_owned() };
            let primary = sentinels.primary().ok_or_else(|| {
                let asked: Vec<_> = sentinels.addresses.iter().map(ToString::to_string).collect();
                BenchError::Failed(format!("no Sentinel at {} knows the primary '{name}'", asked.join(",")))
            })?;
            servers = vec![primary.to_string()];
            target.sentinels = Some(sentinels);
        }
        for server in &servers {
            if let Some(address) = server.strip_prefix(NATS) {
                target.add_nats(address)?;
                continue;
            }
            let address = login.address(server)?;
            let (addr, is_local) = resolve(&address.endpoint)?;
            let connection = Connection::open_over(&network, &address, ConnectionSettings::default()).await?;
            let reply = connection.request(["INFO", "server"]).await;
            // A user may have no right to ask. The load still works.
            let info = Info::of(reply.ok());
            if let Some(software) = info.software().filter(|_| target.addresses.is_empty()) {
                target.software = software;
            }
            // A process id from another container or machine is meaningless here.
            let pid = info.pid().filter(|pid| is_local && procs::exists(*pid));
            if let Some(pid) = pid.filter(|pid| pids.is_empty() && !target.pids.contains(pid)) {
                target.pids.push(pid);
            }
            target.addresses.push(address.endpoint.to_string());
            target.resolved.push(ServerAddress { addr, tls: tls(&address.endpoint, trust)? });
            target.credentials = target.credentials.or(address.credentials);
        }
        if target.dialect == Dialect::Nats && !servers.iter().all(|server| server.starts_with(NATS)) {
            return Err(BenchError::Usage("--server cannot mix Redis and NATS servers".to_owned()));
        }
        match pids.iter().find(|pid| !procs::exists(**pid)) {
            Some(pid) => Err(BenchError::Usage(format!("there is no process {pid} to measure"))),
            None => Ok(target),
        }
    }
}

impl Target {
    fn add_nats(&mut self, address: &str) -> Result<(), BenchError> {
        let endpoint = address.parse::<Address>().map_err(ClientOptionsError::from)?.endpoint;
        let (resolved, _) = resolve(&endpoint)?;
        let addr = resolved
            .as_socket()
            .ok_or_else(|| BenchError::Usage(format!("{NATS}{address}: use {NATS}HOST:PORT")))?;
        let version =
            nats::version(addr).map_err(|error| BenchError::Failed(format!("{endpoint}: {error}")))?;
        self.software = format!("nats {version}");
        self.dialect = Dialect::Nats;
        self.addresses.push(endpoint.to_string());
        self.resolved.push(ServerAddress { addr: resolved, tls: None });
        Ok(())
    }
}

fn sentinels(servers: &[String]) -> Result<Vec<SocketAddr>, BenchError> {
    let address = |server: &String| {
        let address: Address = server.parse().map_err(ClientOptionsError::from)?;
        let (resolved, _) = resolve(&address.endpoint)?;
        let is_plain = !matches!(address.endpoint, Endpoint::Tls { .. });
        let no_socket = || BenchError::Usage(format!("{address}: use HOST:PORT for a Sentinel, without TLS"));
        resolved.as_socket().filter(|_| is_plain).ok_or_else(no_socket)
    };
    servers.iter().map(address).collect()
}

fn resolve(endpoint: &Endpoint) -> Result<(SockAddr, bool), BenchError> {
    let failed = |error: std::io::Error| BenchError::Failed(format!("cannot resolve {endpoint}: {error}"));
    match endpoint {
        Endpoint::Unix(path) => Ok((SockAddr::unix(path).map_err(failed)?, true)),
        Endpoint::Tcp { host, port } | Endpoint::Tls { host, port, .. } => {
            let mut found = (host.as_str(), *port).to_socket_addrs().map_err(failed)?;
            let addr =
                found.next().ok_or_else(|| failed(std::io::Error::other("the name has no address")))?;
            Ok((addr.into(), addr.ip().is_loopback()))
        }
        other => Err(BenchError::Usage(format!("{other}: bench needs a server with an address"))),
    }
}

/// The configuration for servers with TLS.
fn tls(
    endpoint: &Endpoint,
    trust: &TrustSettings,
) -> Result<Option<(Arc<ClientConfig>, ServerName<'static>)>, BenchError> {
    let Endpoint::Tls { name, .. } = endpoint else { return Ok(None) };
    let failed = |error: &dyn std::fmt::Display| BenchError::Failed(format!("{endpoint}: {error}"));
    let tls = trust.tls()?.map_or_else(Tls::system, Ok).map_err(|error| failed(&error))?;
    let name = name.clone().try_into().map_err(|error: InvalidDnsNameError| failed(&error))?;
    Ok(Some((tls.rustls_config(), name)))
}

/// The answer to `INFO server`.
struct Info(String);

impl Info {
    fn of(reply: Option<Value>) -> Self {
        match reply {
            Some(Value::Bulk(bytes)) => Self(String::from_utf8_lossy(&bytes).into_owned()),
            _ => Self(String::new()),
        }
    }

    fn field(&self, name: &str) -> Option<&str> {
        self.0.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':')).map(str::trim)
    }

    fn pid(&self) -> Option<u32> {
        self.field("process_id")?.parse().ok()
    }

    /// The name with its version. Other software reports Redis's version, too.
    fn software(&self) -> Option<String> {
        let named = |name: &str, field: &str| self.field(field).map(|version| format!("{name} {version}"));
        named("carillon", "carillon_version")
            .or_else(|| named("valkey", "valkey_version"))
            .or_else(|| named("redis", "redis_version"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn servers_are_identified_by_their_info() {
        let info =
            Info("# Server\r\nredis_version:7.2.4\r\nvalkey_version:9.1.2\r\nprocess_id:12\r\n".into());
        assert_eq!((info.software().as_deref(), info.pid()), (Some("valkey 9.1.2"), Some(12)));
        let info = Info::of(Some(Value::Error("NOPERM".into())));
        assert_eq!((info.software(), info.pid()), (None, None));
    }
}
