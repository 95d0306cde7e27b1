//! Asks the Sentinels for the primary.
//!
//! It asks all of them, because one that is cut off names the old primary. It polls, because the leader of a failover announces
//! `+switch-master` only after the other replicas have followed.

use std::{sync::Arc, time::Duration};

use carillon_client::{Endpoint, relay::Link};
use carillon_proto::resp::{Fields, parse_integer};
use carillon_session::{encode, shown};
use tokio::{
    sync::watch,
    task::JoinSet,
    time::{Instant, sleep, timeout},
};

use super::{REFUSAL_INTERVAL, Redis, check::rejected_login};
use crate::attempt::{CONNECT_TIME_MAX, Failure, ask, open, within};

/// The interval of the questions. Sentinels need seconds for a failover.
const INTERVAL: Duration = Duration::from_millis(200);

/// Questions on one connection. A name can stand for several Sentinels, and the next connection may reach a better one.
const QUESTIONS_MAX: usize = 50;

/// Connections for the first answer of an address, of which the newest counts.
const FIRST_CONNECTIONS: u32 = 5;

/// After this many connections in a row with an older epoch, the address has no better Sentinel.
const OUTDATED_MAX: u32 = 15;

/// How long the first answer waits for the others, which may be newer.
const OTHERS_TIME: Duration = Duration::from_millis(500);

/// After this time, all Sentinels have heard of a failover. They tell each other every 2 s.
const SPREAD_TIME: Duration = Duration::from_secs(10);

/// A Sentinel's opinion.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Primary {
    pub(super) endpoint: Endpoint,
    /// Each failover raises it.
    epoch: i64,
}

/// `None` before the first attempt has ended.
type Answer = Option<Result<Primary, Failure>>;

pub(super) struct Sentinels {
    answers: watch::Receiver<Vec<Answer>>,
    chosen: Option<Primary>,
    chosen_at: Instant,
    _tasks: JoinSet<()>,
}

impl Sentinels {
    /// Returns when one has named the primary, or all have failed.
    pub(super) async fn start(redis: &Arc<Redis>, endpoints: &[Endpoint], name: &str) -> Self {
        let (all, mut answers) = watch::channel(vec![None; endpoints.len()]);
        let task = |(at, endpoint)| {
            Sentinel {
                redis: Arc::clone(redis),
                endpoint,
                name: name.to_owned(),
                at,
                all: all.clone(),
                epoch: 0,
                connections: 0,
                outdated: 0,
            }
            .follow()
        };
        let tasks = endpoints.iter().cloned().enumerate().map(task).collect();
        let _ = answers.wait_for(|all| !all.contains(&None) || all.iter().flatten().any(Result::is_ok)).await;
        let _ = timeout(OTHERS_TIME, answers.wait_for(|all| !all.contains(&None))).await;
        Self { answers, chosen: None, chosen_at: Instant::now(), _tasks: tasks }
    }

    /// The primary. It stays the same while no Sentinel answers.
    pub(super) fn primary(&mut self, has_failed: bool) -> Option<Endpoint> {
        let answers = self.answers.borrow();
        let are_all_informed =
            self.chosen_at.elapsed() >= SPREAD_TIME && answers.iter().all(|one| matches!(one, Some(Ok(_))));
        let chosen = choose(self.chosen.clone(), &answers, has_failed);
        if chosen != self.chosen {
            (self.chosen, self.chosen_at) = (chosen, Instant::now());
        } else if are_all_informed
            && let Some(own) = &chosen
            && let Some(other) = answers.iter().flatten().flatten().find(|one| one.endpoint != own.endpoint)
        {
            tracing::warn!(chosen = %own.endpoint, other = %other.endpoint, "the Sentinels name different primaries; check that they belong together");
        }
        self.chosen.as_ref().map(|primary| primary.endpoint.clone())
    }

    /// Why none names the primary, if that is so.
    pub(super) fn failure(&self) -> Option<Failure> {
        let answers = self.answers.borrow();
        let Some(newest) = answers.iter().flatten().flatten().max_by_key(|one| one.epoch) else {
            let failures = answers.iter().flatten().filter_map(|answer| answer.as_ref().err());
            return failures.max_by_key(|failure| failure.is_refusal()).cloned();
        };
        let own =
            self.chosen.as_ref().filter(|own| own.epoch > newest.epoch && own.endpoint != newest.endpoint)?;
        Some(Failure::Silence(format!(
            "they name {} with epoch {}, which is older than {}; if they are right, stop {} or make it a replica",
            newest.endpoint, newest.epoch, own.epoch, own.endpoint
        )))
    }

    /// Waits for a newer primary.
    pub(super) async fn failed_over(&mut self) {
        let _ =
            self.answers.wait_for(|answers| choose(self.chosen.clone(), answers, false) != self.chosen).await;
    }
}

/// The newest opinion wins, then the most frequent one, then the present one. Sentinels that are set up anew begin with epoch 0, so a
/// primary that has failed, and that nobody names, loses its claim.
fn choose(present: Option<Primary>, answers: &[Answer], has_failed: bool) -> Option<Primary> {
    let opinions = || answers.iter().flatten().flatten();
    let votes = |primary: &Primary| opinions().filter(|one| *one == primary).count();
    let confirmed = present.as_ref().filter(|present| !has_failed || votes(present) > 0);
    opinions().chain(confirmed).max_by_key(|one| (one.epoch, votes(one))).cloned().or(present)
}

/// The task for one address.
struct Sentinel {
    redis: Arc<Redis>,
    endpoint: Endpoint,
    name: String,
    /// The place of its answer.
    at: usize,
    all: watch::Sender<Vec<Answer>>,
    /// The epoch of the best Sentinel behind the address.
    epoch: i64,
    /// Connections that have got an answer, up to [`FIRST_CONNECTIONS`].
    connections: u32,
    /// Connections in a row that have got an older epoch.
    outdated: u32,
}

impl Sentinel {
    async fn follow(mut self) {
        loop {
            let Err(mut failure) = self.ask_repeatedly().await else { continue };
            if !self.redis.has_answered() {
                failure = failure.or_wrong_protocol(&self.endpoint).await;
            }
            let pause = if failure.is_refusal() { REFUSAL_INTERVAL } else { INTERVAL };
            self.tell(Err(failure));
            sleep(pause).await;
        }
    }

    fn tell(&self, answer: Result<Primary, Failure>) {
        let sentinel = &self.endpoint;
        self.all.send_if_modified(|all| {
            match (&all[self.at], &answer) {
                (Some(before), now) if before == now => return false,
                (None | Some(Ok(_)), Err(error)) => {
                    tracing::warn!(%sentinel, %error, "a Sentinel names no primary");
                }
                (Some(Err(_)), Ok(_)) => tracing::info!(%sentinel, "the Sentinel answers"),
                _ => {}
            }
            all[self.at] = Some(answer);
            self.redis.check_soon();
            true
        });
    }

    /// Returns when it is time for another connection.
    async fn ask_repeatedly(&mut self) -> Result<(), Failure> {
        let endpoint = &self.endpoint;
        let mut link = within(CONNECT_TIME_MAX, endpoint, open(&self.redis.network, endpoint)).await?;
        let asks_for_login =
            ask(&mut link, &self.endpoint, &encode(&["PING"])).await?.starts_with(b"-NOAUTH");
        if let Some(login) = self.redis.sentinel_login(asks_for_login) {
            let reply = ask(&mut link, &self.endpoint, &login.request).await?;
            if reply.starts_with(b"-") {
                return Err(self.refusal(&format!(
                    "{}, with ?sentinel_password= if it has its own",
                    rejected_login(&reply)
                )));
            }
        }
        for _ in 0..QUESTIONS_MAX {
            let primary = self.primary(&mut link).await?;
            self.connections = FIRST_CONNECTIONS.min(self.connections + 1);
            if self.connections < FIRST_CONNECTIONS {
                self.epoch = self.epoch.max(primary.epoch);
                break;
            }
            if primary.epoch < self.epoch && self.outdated < OUTDATED_MAX {
                self.outdated += 1;
                sleep(INTERVAL).await;
                break;
            }
            (self.epoch, self.outdated) = (primary.epoch, 0);
            self.tell(Ok(primary));
            sleep(INTERVAL).await;
        }
        Ok(())
    }

    /// During a failover, only the second reply has the new address. In this order, no new epoch comes with an old address.
    async fn primary(&self, link: &mut Link) -> Result<Primary, Failure> {
        let name = &self.name;
        let state = ask(link, &self.endpoint, &encode(&["SENTINEL", "MASTER", name])).await?;
        let address =
            ask(link, &self.endpoint, &encode(&["SENTINEL", "GET-MASTER-ADDR-BY-NAME", name])).await?;
        let epoch = words(&state).skip_while(|word| *word != b"config-epoch").nth(1).and_then(parse_integer);
        let mut parts = words(&address).map(|part| String::from_utf8_lossy(part).into_owned());
        let (Some(epoch), Some(host), Some(Ok(port))) =
            (epoch, parts.next(), parts.next().map(|port| port.parse()))
        else {
            let error = if epoch.is_some() { &address } else { &state };
            return Err(self.refusal(&match error {
                _ if error.starts_with(b"-NOAUTH") => {
                    "asks for a password; add ?sentinel_password=".to_owned()
                }
                _ if error.starts_with(b"-ERR unknown") => {
                    "is another kind of server; use the Sentinel's port, or redis:// for a Redis".to_owned()
                }
                _ => format!("names no primary '{name}': {}", shown(error)),
            }));
        };
        let is_tls = matches!(self.endpoint, Endpoint::Tls { .. });
        let endpoint = if is_tls {
            Endpoint::Tls { name: host.clone(), host, port }
        } else {
            Endpoint::Tcp { host, port }
        };
        Ok(Primary { endpoint, epoch })
    }

    fn refusal(&self, what: &str) -> Failure {
        Failure::Refusal(format!("the Sentinel {} {what}", self.endpoint))
    }
}

/// The strings of an array.
fn words(reply: &[u8]) -> impl Iterator<Item = &[u8]> {
    let mut fields = Fields(reply);
    fields.aggregate();
    std::iter::from_fn(move || fields.bulk())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The port of the choice, for pairs of a port and an epoch.
    fn chosen(present: (u16, i64), named: &[(u16, i64)], has_failed: bool) -> String {
        let primary =
            |&(port, epoch)| Primary { endpoint: Endpoint::Tcp { host: String::new(), port }, epoch };
        let answers: Vec<_> = named.iter().map(|one| Some(Ok(primary(one)))).collect();
        choose(Some(primary(&present)), &answers, has_failed).unwrap().endpoint.to_string()
    }

    #[test]
    fn the_newest_opinion_wins() {
        assert_eq!(chosen((1, 5), &[(1, 5), (2, 6), (1, 5)], false), ":2");
        assert_eq!(chosen((2, 6), &[(1, 5)], false), ":2", "only an outdated Sentinel is left");
        assert_eq!(chosen((2, 6), &[(2, 6), (3, 6)], true), ":2", "two names for one server");
        assert_eq!(chosen((3, 0), &[(2, 0), (2, 0), (3, 0)], false), ":2", "one has a wrong address");
        assert_eq!(chosen((1, 0), &[(2, 0)], false), ":2", "an operator has named another server");
        assert_eq!(chosen((2, 6), &[], true), ":2", "no Sentinel answers");
        assert_eq!(chosen((2, 6), &[(3, 0)], true), ":3", "all were replaced");
    }
}
