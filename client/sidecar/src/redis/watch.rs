//! Checks the Redis: at the start, now and then, when a client has lost it, and after a failover.

use std::{pin::pin, sync::Arc, time::Duration};

use carillon_client::Endpoint;
use tokio::time::{sleep, timeout};

use super::{
    Condition, HANDSHAKE_TIME, REFUSAL_INTERVAL, Redis,
    address::Location,
    check::{Check, Traits},
    sentinels::Sentinels,
};
use crate::{WrongKeysAt, attempt::Failure, clients::Clients};

/// The shortest time between two checks, and the interval while the Redis is silent. Clients make no attempts of their own meanwhile.
const PAUSE: Duration = Duration::from_millis(100);

/// The interval while it answers.
const INTERVAL: Duration = Duration::from_secs(10);

/// Returns only if the first check finds Carillon.
pub(crate) async fn watch(redis: &Arc<Redis>, clients: &Clients) -> WrongKeysAt {
    let checks = async {
        match &redis.address.location {
            Location::Server(endpoint) => watch_server(redis, endpoint, clients).await,
            Location::Sentinels(endpoints, name) => watch_primary(redis, endpoints, name, clients).await,
        }
    };
    let mut checks = pin!(checks);
    if let Ok(error) = timeout(HANDSHAKE_TIME, &mut checks).await {
        return error;
    }
    // From now on, HELLO does not wait for the first check.
    clients.wake();
    checks.await
}

async fn watch_primary(redis: &Arc<Redis>, endpoints: &[Endpoint], name: &str, clients: &Clients) -> ! {
    let (mut sentinels, mut last) = (Sentinels::start(redis, endpoints, name).await, None);
    loop {
        let primary = sentinels.primary(matches!(redis.condition(), Condition::Fails { .. }));
        if let Some(old) =
            std::mem::replace(&mut last, primary.clone()).filter(|old| Some(old) != primary.as_ref())
        {
            tracing::info!(%old, "the Sentinels name another primary");
            redis.leave_primary(clients);
        }
        let failure = sentinels.failure();
        redis.note_sentinels(failure.clone());
        let round = async {
            match (&primary, failure) {
                (Some(primary), _) => {
                    redis.note(check_primary(redis, primary, endpoints, clients).await, clients);
                }
                (None, Some(failure)) => redis.note(Err(failure), clients),
                (None, None) => {}
            }
            rest(redis).await;
        };
        tokio::select! {
            () = round => {}
            () = sentinels.failed_over() => {}
        }
    }
}

async fn watch_server(redis: &Redis, endpoint: &Endpoint, clients: &Clients) -> WrongKeysAt {
    loop {
        match (check(redis, endpoint).await, redis.condition()) {
            (Err(failure @ Failure::Carillon(_)), Condition::Checking) => {
                return WrongKeysAt(failure.to_string());
            }
            (result, _) => redis.note(result, clients),
        }
        rest(redis).await;
    }
}

async fn check_primary(
    redis: &Redis,
    primary: &Endpoint,
    sentinels: &[Endpoint],
    clients: &Clients,
) -> Result<(Endpoint, Traits), Failure> {
    let usable = redis.condition().endpoint();
    let mut result = check(redis, usable.as_ref().unwrap_or(primary)).await;
    if let (Err(Failure::Refusal(_)), Endpoint::Tls { host, port, .. }, [Endpoint::Tls { name, .. }, ..]) =
        (&result, primary, sentinels)
    {
        // Sentinels announce IP addresses, which certificates seldom contain. The holder of their own certificate is trusted anyway.
        let renamed = Endpoint::Tls { host: host.clone(), port: *port, name: name.clone() };
        result = match (result, check(redis, &renamed).await) {
            (Err(first), Err(second @ Failure::Refusal(_))) if first != second => {
                Err(Failure::Refusal(format!("{first}. As {name}: {second}")))
            }
            (_, second) => second,
        };
    }
    if result.as_ref().is_ok_and(|(_, traits)| traits.is_replica) {
        if usable.is_some() {
            redis.leave_primary(clients);
        }
        return Err(Failure::Silence(format!("the Sentinels name {primary}, which is a replica")));
    }
    result
}

async fn check(redis: &Redis, endpoint: &Endpoint) -> Result<(Endpoint, Traits), Failure> {
    let (login, known) = redis.begin_check();
    let check = Check {
        network: &redis.network,
        endpoint,
        login,
        database: redis.address.database.as_deref(),
        needs_role: redis.has_sentinels(),
    };
    match check.run(known.as_ref()).await {
        Ok(traits) => Ok((endpoint.clone(), traits)),
        Err(failure @ Failure::Silence(_)) if !redis.has_answered() => {
            Err(failure.or_wrong_protocol(endpoint).await)
        }
        Err(failure) => Err(failure),
    }
}

async fn rest(redis: &Redis) {
    sleep(PAUSE).await;
    let interval = match redis.condition() {
        Condition::Answers(_) => INTERVAL,
        Condition::Fails { failure, .. } if failure.is_refusal() => REFUSAL_INTERVAL,
        Condition::Checking | Condition::Fails { .. } => return,
    };
    let _ = timeout(interval, redis.doubted.notified()).await;
}
