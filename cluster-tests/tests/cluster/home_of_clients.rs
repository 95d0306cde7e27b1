//! The Rust client meets the sidecars at their node.

use std::net::SocketAddr;

use carillon_client::{Client, Event, Subscription};
use carillon_cluster_tests::{Cable, Cluster, ClusterSettings, Running, Wire};
use tokio::{runtime::Runtime, time::timeout};

use crate::ms;

/// A client with both of its connections, which subscribes to the channel `a`.
struct User {
    client: Client,
    subscription: Subscription,
    runtime: Runtime,
}

impl User {
    fn of(servers: &[SocketAddr]) -> Self {
        let runtime = Runtime::new().expect("a runtime");
        let servers: Vec<_> = servers.iter().map(ToString::to_string).collect();
        let client = Client::new(&servers.join(",")).expect("addresses");
        let subscription = runtime.block_on(client.subscribe(["a"])).expect("it subscribes");
        runtime.block_on(client.request(["ping"])).expect("it connects");
        Self { client, subscription, runtime }
    }

    fn publish(&self, text: &str) {
        self.runtime.block_on(self.client.publish("a", text)).expect("it publishes");
    }

    fn hear(&mut self) -> String {
        let next = async {
            loop {
                match self.subscription.next().await.expect("it goes on").expect("no error") {
                    Event::Message(message) => return String::from_utf8_lossy(&message.payload).into_owned(),
                    event => assert!(!matches!(event, Event::Gap(_)), "{event:?}"),
                }
            }
        };
        self.runtime.block_on(async { timeout(ms(30_000), next).await }).expect("a message")
    }

    /// Publishes numbers and expects each once, until the condition holds.
    fn talk_until(&mut self, cluster: &Cluster, what: &str, mut is_done: impl FnMut() -> bool) {
        let mut count = 0;
        cluster.wait(what, || {
            count += 1;
            self.publish(&count.to_string());
            assert_eq!(self.hear(), count.to_string());
            is_done().then_some(())
        });
    }
}

fn connections_at(cluster: &Cluster, node: usize) -> usize {
    Wire::connect(cluster.nodes[node].client).say("client list").matches(" lib-name=carillon").count()
}

fn form() -> (Cluster, usize) {
    let cluster = Cluster::form(ClusterSettings::with_default_times(3));
    let home = cluster.wait_for_leader(&[0, 1, 2]);
    (cluster, home)
}

#[test]
fn new_clients_see_one_order_from_their_first_message() {
    let (cluster, home) = form();
    let addrs = cluster.client_addrs();
    let balancer = Cable::to(addrs[0]);
    balancer.balance(&addrs);
    let mut users = [&addrs[..], &addrs, &[balancer.addr]].map(User::of);
    assert_eq!(connections_at(&cluster, home), 6);
    for _ in 0..200 {
        for (user, value) in users.iter().zip(["1", "2", "3"]) {
            let client = user.client.clone();
            user.runtime.spawn(async move { client.publish("a", value).await });
        }
        let orders = users.each_mut().map(|user| [(); 3].map(|()| user.hear()));
        assert!(orders.iter().all(|order| *order == orders[0]), "{orders:?}");
    }
}

#[test]
fn clients_meet_at_the_next_home() {
    let (mut cluster, old) = form();
    let mut user = User::of(&cluster.client_addrs());
    cluster.nodes[old].kill();
    let new = cluster.wait_for_leader(&[(old + 1) % 3, (old + 2) % 3]);
    user.talk_until(&cluster, "both connections are there", || connections_at(&cluster, new) == 2);
}

#[test]
fn a_client_works_elsewhere_until_it_can_reach_the_home() {
    let (cluster, home) = form();
    let balancer = Cable::to(cluster.nodes[(home + 1) % 3].client);
    let mut user = User::of(&[balancer.addr]);
    let accepted = balancer.accepted();
    user.talk_until(&cluster, "it has searched in vain", || balancer.accepted() > accepted);
    balancer.balance(&cluster.client_addrs());
    user.talk_until(&cluster, "it has moved", || connections_at(&cluster, home) == 2);
}

#[test]
fn the_way_to_the_home_is_no_lost_connection_for_the_command_line() {
    let (cluster, home) = form();
    let balancer = Cable::to(cluster.nodes[(home + 1) % 3].client);
    let mut command = Running::subscribed(&["--server", &balancer.addr.to_string(), "--no-reconnect", "a"]);
    balancer.lead_to(cluster.nodes[home].client);
    command.errors_until(&["nothing was missed"]);
}

#[test]
fn a_crowded_home_keeps_its_last_places_for_sidecars() {
    let mut cluster = Cluster::prepare(ClusterSettings::with_default_times(3));
    cluster.nodes.iter_mut().for_each(|node| node.add_flag("--clients-max", "100"));
    cluster.start();
    let home = cluster.wait_for_leader(&[0, 1, 2]);
    let mut crowd: Vec<_> = (0..90).map(|_| Wire::connect(cluster.nodes[home].client)).collect();
    crowd.iter_mut().for_each(|wire| drop(wire.say("ping")));
    let _user = User::of(&cluster.client_addrs());
    cluster.wait("it is elsewhere", || (connections_at(&cluster, home) == 0).then_some(()));
}

/// The home completes each handshake, so only the client's memory of the silence keeps it away.
#[test]
fn a_client_does_not_return_at_once_to_a_home_that_was_silent() {
    let (cluster, home) = form();
    let mut addrs = cluster.client_addrs();
    let cable = Cable::to(addrs[home]);
    addrs[home] = cable.addr;
    let mut user = User::of(&addrs);
    cable.drop_replies();
    user.talk_until(&cluster, "it has left", || true);
    let accepted = cable.accepted();
    let has_searched_twice = || cable.accepted() > accepted + 2;
    user.talk_until(&cluster, "it has met the home again", has_searched_twice);
    let elsewhere = || (1..3).map(|other| connections_at(&cluster, (home + other) % 3)).sum::<usize>();
    cluster.wait("it has stayed", || (elsewhere() == 2).then_some(()));
}
