//! Finds the primary among the servers of a broker. A replica passes on no message, and counts only its own subscribers.

use std::{
    sync::atomic::{AtomicUsize, Ordering},
    time::Duration,
};

use carillon_client::{Address, ConnectError, Connection, ConnectionSettings, Endpoint, RequestError};

use crate::{shared::Shared, side::Side, writer::SILENCE_TIME_MAX};

/// Time between two questions for the role. After FAILOVER or REPLICAOF, a former primary keeps its connections.
const ROLE_INTERVAL: Duration = Duration::from_millis(500);

/// The name of all connections of a bridge. It closes those of other subscribers.
pub(crate) const NAME: &str = "carillon-bridge";

/// Why the bridge cannot publish at a server.
#[derive(Debug, thiserror::Error)]
pub(crate) enum PrimaryError {
    #[error(transparent)]
    Connect(#[from] ConnectError),
    #[error(transparent)]
    Request(#[from] RequestError),
    #[error("{} is a replica; list a reachable primary in --{}", .0, .1.name())]
    Replica(Endpoint, Side),
    #[error("{0} has become a replica; the last messages may not have crossed")]
    Demoted(Endpoint),
}

/// A connection to the next server that accepts one and is not known as a replica.
pub(crate) async fn connect(shared: &Shared, side: Side) -> Result<Connection, PrimaryError> {
    let (addresses, next) = (&shared.addresses[side], &shared.next_server[side]);
    let mut last = ConnectError::NoAddress.into();
    for _ in addresses {
        let at = next.load(Ordering::Relaxed);
        let address = &addresses[at % addresses.len()];
        last = match open(shared, side, address).await {
            Ok(connection) => match connection.is_replica().await {
                Ok(Some(true)) => PrimaryError::Replica(address.endpoint.clone(), side),
                Ok(_) => return Ok(connection),
                Err(error) => error.into(),
            },
            Err(error) => error.into(),
        };
        pass_over(next, at);
    }
    Err(last)
}

/// A connection to one server of a broker.
pub(crate) async fn open(shared: &Shared, side: Side, address: &Address) -> Result<Connection, ConnectError> {
    let mut settings = ConnectionSettings::default();
    (settings.silence_time_max, settings.name) = (SILENCE_TIME_MAX, Some(NAME));
    Connection::open_over(shared.settings.network_of(side), address, settings).await
}

/// Returns when the server has become a replica or is lost.
pub(crate) async fn watch(shared: &Shared, side: Side, connection: &Connection) -> PrimaryError {
    loop {
        match connection.is_replica().await {
            Ok(Some(false)) => tokio::time::sleep(ROLE_INTERVAL).await,
            Ok(Some(true)) => {
                let state = &mut shared.state();
                state.links[side].is_demoted = true;
                shared.lose(state, side, "gap", 1);
                return PrimaryError::Demoted(connection.endpoint().clone());
            }
            Ok(None) => {
                tracing::warn!(
                    broker = side.name(),
                    server = %connection.endpoint(),
                    "cannot know whether the server is a replica, which would pass on no message; \
                     allow HELLO or ROLE, or list only the primary"
                );
                return std::future::pending().await;
            }
            Err(error) => return error.into(),
        }
    }
}

/// The next connection is to the server after that at this position, unless another task has passed it over already.
pub(crate) fn pass_over(next: &AtomicUsize, at: usize) {
    let _ = next.compare_exchange(at, at + 1, Ordering::Relaxed, Ordering::Relaxed);
}
