//! Knows the addresses of the nodes before they are needed: a DNS server may die together with a node.

use std::{io, sync::Arc, time::Duration};

use carillon_client::{Endpoint, Network, Opening, Socket, Transport};
use tokio::{
    sync::{Notify, watch},
    time::{sleep, timeout},
};

/// The shortest time between two lookups of a name.
const PAUSE_MIN: Duration = Duration::from_millis(500);

/// The longest one: the time for which the DNS of Kubernetes keeps an answer by default.
const PAUSE_MAX: Duration = Duration::from_secs(5);

/// `EAI_NONAME` and `EAI_NODATA` in the words of glibc, macOS and musl. The standard library does not pass the code on.
const NO_SUCH_NAME: [&str; 3] = ["not known", "No address associated", "does not resolve"];

/// What DNS has said about a name.
#[derive(Clone, Debug, Default)]
struct Answer {
    /// Its last addresses, or the error if it never had any. `None` before the first lookup has ended.
    addresses: Option<Result<Vec<Endpoint>, String>>,
    /// DNS has said that the name does not exist, and has given no addresses since.
    is_unknown: bool,
}

/// A transport that resolves names in the background.
#[derive(Debug)]
pub(crate) struct Resolver<T = Network> {
    network: T,
    names: Vec<(Endpoint, watch::Receiver<Answer>, Arc<Notify>)>,
}

impl<T: Transport + Clone + 'static> Resolver<T> {
    pub(crate) fn new(names: &[Endpoint], network: T) -> Self {
        let start = |name: &Endpoint| {
            let ((answer, answers), asked) = (watch::channel(Answer::default()), Arc::new(Notify::new()));
            tokio::spawn(look_up(network.clone(), name.clone(), answer, Arc::clone(&asked)));
            (name.clone(), answers, asked)
        };
        Self { names: names.iter().map(start).collect(), network }
    }

    /// Whether DNS works, and has never known any of the names.
    pub(crate) fn has_only_unknown_names(&self) -> bool {
        self.has_no_name_left()
            && self.names.iter().all(|(_, answer, _)| matches!(answer.borrow().addresses, Some(Err(_))))
    }

    /// Whether DNS works, and knows none of the names now.
    pub(crate) fn has_no_name_left(&self) -> bool {
        self.names.iter().all(|(_, answer, _)| answer.borrow().is_unknown)
    }
}

impl Answer {
    fn update(&mut self, found: Result<Vec<Endpoint>, String>) {
        let is_unknown = found
            .as_ref()
            .is_err_and(|error| self.is_unknown || NO_SUCH_NAME.iter().any(|text| error.contains(text)));
        if found.is_ok() || !matches!(self.addresses, Some(Ok(_))) && !self.is_unknown {
            self.addresses = Some(found);
        }
        self.is_unknown = is_unknown;
    }
}

async fn look_up(network: impl Transport, name: Endpoint, answer: watch::Sender<Answer>, asked: Arc<Notify>) {
    while !answer.is_closed() {
        let found = network.resolve(&name).await.map_err(|error| error.to_string());
        answer.send_modify(|answer| answer.update(found));
        let _ = tokio::join!(sleep(PAUSE_MIN), timeout(PAUSE_MAX, asked.notified()));
    }
}

impl<T: Transport> Transport for Resolver<T> {
    fn open<'a>(&'a self, endpoint: &'a Endpoint) -> Opening<'a, Socket> {
        self.network.open(endpoint)
    }

    fn resolve<'a>(&'a self, endpoint: &'a Endpoint) -> Opening<'a, Vec<Endpoint>> {
        Box::pin(async move {
            let known = self.names.iter().find(|(name, ..)| name == endpoint);
            let (_, mut answers, asked) = known.cloned().ok_or(io::ErrorKind::NotFound)?;
            asked.notify_one();
            let answer = answers
                .wait_for(|answer| answer.addresses.is_some())
                .await
                .map_err(io::Error::other)?
                .addresses
                .clone();
            answer.ok_or(io::ErrorKind::NotFound)?.map_err(io::Error::other)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Answers once, fails once, and then hangs.
    #[derive(Clone, Debug)]
    struct DyingDns(watch::Sender<u32>);

    impl Transport for DyingDns {
        fn open<'a>(&'a self, _: &'a Endpoint) -> Opening<'a, Socket> {
            unreachable!("the test only resolves")
        }

        fn resolve<'a>(&'a self, name: &'a Endpoint) -> Opening<'a, Vec<Endpoint>> {
            self.0.send_modify(|lookups| *lookups += 1);
            match *self.0.borrow() {
                1 => Box::pin(async { Ok(vec![name.clone()]) }),
                2 => Box::pin(async { Err(io::ErrorKind::TimedOut.into()) }),
                _ => Box::pin(std::future::pending()),
            }
        }
    }

    #[test]
    fn a_name_that_vanishes_keeps_its_addresses() {
        let mut answer = Answer::default();
        for (found, is_unknown) in [
            (Ok(Vec::new()), false),
            (Err("timed out"), false),
            (Err("not known"), true),
            (Err("timed out"), true),
            (Ok(Vec::new()), false),
        ] {
            answer.update(found.map_err(str::to_owned));
            assert_eq!((&answer.addresses, answer.is_unknown), (&Some(Ok(Vec::new())), is_unknown));
        }
    }

    #[tokio::test]
    async fn the_last_answer_outlives_the_dns_server() {
        let (names, (dns, mut lookups)) = ([Endpoint::InProcess("nodes".into())], watch::channel(0));
        let resolver = Resolver::new(&names, DyingDns(dns));
        for count in 1..=3 {
            lookups.wait_for(|lookups| *lookups >= count).await.unwrap();
            assert_eq!(resolver.resolve(&names[0]).await.unwrap(), names);
        }
    }
}
