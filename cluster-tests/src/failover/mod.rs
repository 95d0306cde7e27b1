//! The client crate during failures: publishers and one subscriber that record what they do, and a check that
//! finds messages that are missing, duplicated, reordered, or not covered by a gap.

mod judge;
mod kills;
mod partition;

use std::{
    net::SocketAddr,
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
    time::{Duration, SystemTime},
};

use carillon_client::{
    Address, Client, ClientSettings, Endpoint, Event, GapCause, Network, Opening, Socket, Transport,
};
use tokio::{runtime::Runtime, task::JoinHandle};

pub use judge::{Heard, Sent, Verdict, judge};
pub use kills::{KillPlan, kill_the_subscribers_node};
use partition::Partition;

use crate::{Wire, eventually};

/// How long the subscriber may take to receive the last answered messages.
const LAST_TIME_MAX: Duration = Duration::from_secs(15);

/// Silence of a server after which the client connects to another one.
pub const SILENCE: Duration = Duration::from_secs(2);

/// The load that publishers generate.
#[derive(Clone, Copy, Debug)]
pub struct Load {
    /// Number of publishers: the first publishes to a channel, the second to one that matches a pattern, the
    /// third to a shard channel, and so on.
    pub publishers: usize,
    /// Bytes of each payload in addition to the message's identity.
    pub payload: usize,
    /// Pause between two messages of one publisher.
    pub pause: Duration,
}

/// Running publishers and a subscriber.
#[derive(Debug)]
pub struct Traffic {
    runtime: Runtime,
    stop: Arc<AtomicBool>,
    publishers: Vec<JoinHandle<Vec<Sent>>>,
    heard: Arc<Mutex<Vec<Heard>>>,
    where_to: Arc<WhereTo>,
    answered: Arc<AtomicUsize>,
}

/// The network of the subscriber.
#[derive(Debug, Default)]
struct WhereTo {
    network: Network,
    partition: Partition,
    is_down: AtomicBool,
}

impl Transport for WhereTo {
    fn open<'a>(&'a self, endpoint: &'a Endpoint) -> Opening<'a, Socket> {
        Box::pin(async move {
            if self.is_down.load(Ordering::SeqCst) {
                return Err(std::io::ErrorKind::NetworkUnreachable.into());
            }
            self.partition.connect(endpoint.to_string().parse().expect("an IP address and a port")).await
        })
    }

    fn resolve<'a>(&'a self, endpoint: &'a Endpoint) -> Opening<'a, Vec<Endpoint>> {
        self.network.resolve(endpoint)
    }
}

/// The network, which also counts the connections: messages of one publisher are ordered per connection.
#[derive(Debug, Default)]
struct Counted {
    network: Network,
    opened: AtomicUsize,
}

impl Transport for Counted {
    fn open<'a>(&'a self, endpoint: &'a Endpoint) -> Opening<'a, Socket> {
        self.opened.fetch_add(1, Ordering::SeqCst);
        self.network.open(endpoint)
    }

    fn resolve<'a>(&'a self, endpoint: &'a Endpoint) -> Opening<'a, Vec<Endpoint>> {
        self.network.resolve(endpoint)
    }
}

impl Traffic {
    /// Subscribes at one of `servers`; then each publisher starts at the first one that it can reach.
    pub fn start(servers: &[SocketAddr], load: Load) -> Self {
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build();
        let runtime = runtime.expect("a runtime");
        let addresses: Vec<Address> =
            servers.iter().map(|server| server.to_string().parse().expect("an address")).collect();
        let (where_to, heard, stop) = (Arc::<WhereTo>::default(), Arc::default(), Arc::default());
        let answered: Arc<AtomicUsize> = Arc::default();
        let subscriber = client(&addresses, Arc::clone(&where_to) as _);
        runtime.block_on(listen(subscriber, Arc::clone(&heard)));
        let publish = |number| {
            let network = Arc::<Counted>::default();
            let client = client(&addresses, Arc::clone(&network) as _);
            let shared = (Arc::clone(&stop), Arc::clone(&answered));
            runtime.spawn(publish((client, network), number, load, shared))
        };
        let publishers = (0..load.publishers).map(publish).collect();
        Self { runtime, stop, publishers, heard, where_to, answered }
    }

    /// Cuts the subscriber's connection and refuses new ones until `answered` more messages were answered.
    pub fn cut_off(&self, answered: usize) {
        let wanted = self.answered.load(Ordering::SeqCst) + answered;
        self.where_to.is_down.store(true, Ordering::SeqCst);
        Wire::connect(self.subscribed_at()).ask(&["client", "kill", "type", "pubsub"]);
        let is_enough = || (self.answered.load(Ordering::SeqCst) >= wanted).then_some(());
        eventually(Duration::from_secs(60), is_enough).expect("publishers go on");
        self.where_to.is_down.store(false, Ordering::SeqCst);
    }

    /// Drops everything between the subscriber and a server from now on, without closing a connection.
    pub fn lose(&self, server: SocketAddr) {
        self.where_to.partition.lose(server);
    }

    /// Lets the subscriber connect to the server again.
    pub fn find(&self, server: SocketAddr) {
        self.where_to.partition.find(server);
    }

    /// Waits until the subscriber has a connection, and returns its server.
    pub fn subscribed_at(&self) -> SocketAddr {
        eventually(LAST_TIME_MAX, || self.where_to.partition.present()).expect("the subscriber is somewhere")
    }

    /// What the subscriber has received so far.
    pub fn heard(&self) -> Vec<Heard> {
        self.heard.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Waits until the subscriber has received an item that `wanted` accepts after the first `from` items.
    pub fn wait_until_heard(&self, what: &str, from: usize, wanted: impl Fn(&Heard) -> bool) {
        let found = || {
            let heard = self.heard.lock().unwrap_or_else(PoisonError::into_inner);
            heard[from.min(heard.len())..].iter().any(&wanted).then_some(())
        };
        eventually(Duration::from_secs(30), found)
            .unwrap_or_else(|| panic!("the subscriber does not hear {what}"));
    }

    /// Stops the publishers, waits until the subscriber has received everything that was answered, or for a
    /// time limit, and checks the result.
    pub fn finish(self) -> Verdict {
        self.finish_with_sent().0
    }

    /// Like [`finish`](Self::finish), and returns everything that was published.
    pub fn finish_with_sent(self) -> (Verdict, Vec<Sent>) {
        self.stop.store(true, Ordering::SeqCst);
        let Self { runtime, publishers, heard, .. } = self;
        let sent: Vec<Sent> = runtime.block_on(async {
            let mut sent = Vec::new();
            for publisher in publishers {
                sent.extend(publisher.await.expect("a publisher ends"));
            }
            sent
        });
        let now = || judge(&sent, &heard.lock().unwrap_or_else(PoisonError::into_inner));
        eventually(LAST_TIME_MAX, || (now().missing == 0).then_some(()));
        (now(), sent)
    }
}

fn client(addresses: &[Address], transport: Arc<dyn Transport>) -> Client {
    let mut settings = ClientSettings::default();
    settings.connection.silence_time_max = SILENCE;
    Client::with(addresses.to_vec(), transport, settings)
}

async fn listen(client: Client, heard: Arc<Mutex<Vec<Heard>>>) {
    let subscription =
        client.subscription().channels(["channel"]).patterns(["pattern.*"]).shard_channels(["shard"]);
    let mut subscription = subscription.open().await.expect("may subscribe");
    tokio::spawn(async move {
        while let Some(event) = subscription.next().await {
            let item = match event.expect("the subscription does not end") {
                Event::Message(message) => Heard::message(&message.payload),
                Event::Gap(gap) => {
                    let is_forgotten = matches!(gap.cause, GapCause::Forgotten(_));
                    Heard::Gap { since: gap.since, until: gap.until, is_forgotten }
                }
                Event::Interrupted(_) => Heard::Interrupted,
                Event::Unreachable(_) => continue,
                Event::Resumed => Heard::Resumed,
                other => panic!("an event that this test does not know: {other:?}"),
            };
            heard.lock().unwrap_or_else(PoisonError::into_inner).push(item);
        }
    });
}

async fn publish(
    (client, network): (Client, Arc<Counted>),
    publisher: usize,
    load: Load,
    (stop, total): (Arc<AtomicBool>, Arc<AtomicUsize>),
) -> Vec<Sent> {
    let mut all = Vec::new();
    while !stop.load(Ordering::SeqCst) {
        let number = all.len() as u64;
        let payload = format!("{publisher} {number} {}", "x".repeat(load.payload));
        let before = network.opened.load(Ordering::SeqCst);
        let sent = SystemTime::now();
        let result = match publisher % 3 {
            0 => client.publish("channel", payload).await,
            1 => client.publish(format!("pattern.{publisher}"), payload).await,
            _ => client.spublish("shard", payload).await,
        };
        let answered = result.is_ok().then(SystemTime::now);
        total.fetch_add(usize::from(answered.is_some()), Ordering::SeqCst);
        let after = network.opened.load(Ordering::SeqCst);
        // The first message opens its own connection.
        let is_one = before == after || number == 0 && after == 1;
        all.push(Sent { publisher, number, sent, answered, connection: is_one.then_some(after) });
        tokio::time::sleep(load.pause).await;
    }
    all
}
