//! All sidecars meet at one node, and there give the answers of one Redis.

use std::{
    net::SocketAddr,
    thread,
    time::{Duration, Instant},
};

use carillon_cluster_tests::{Cable, Cluster, ClusterSettings, Node, Path, Server, Signal, Wire, http, run};

use crate::ms;

const ROUNDS: usize = 600;

/// Three nodes with three sidecars, of which one reaches them through a load balancer.
struct Site {
    cluster: Cluster,
    sidecars: [Server; 3],
    _balancer: Cable,
}

impl Site {
    fn start() -> Self {
        let cluster = Cluster::form(ClusterSettings::with_default_times(3));
        let nodes = cluster.client_addrs();
        let balancer = Cable::to(nodes[0]);
        balancer.balance(&nodes);
        let sidecars = [&nodes[..], &nodes, &[balancer.addr]].map(|to| Server::sidecar(to, &[]));
        let site = Self { cluster, sidecars, _balancer: balancer };
        site.wait_until_home();
        site
    }

    fn addrs(&self) -> [SocketAddr; 3] {
        self.sidecars.each_ref().map(|sidecar| sidecar.addr)
    }

    fn home(&self) -> usize {
        self.cluster.wait_for_leader(&[0, 1, 2])
    }

    fn wait_until_home(&self) {
        let is_home = |sidecar: &Server| sidecar.metric("carillon_sidecar_at_home") > 0.0;
        self.cluster.wait("all sidecars are at the home", || self.sidecars.iter().all(is_home).then_some(()));
    }

    /// A subscriber of the channel `a` behind each sidecar.
    fn subscribers(&self) -> [Wire; 3] {
        self.addrs().map(|addr| subscriber(addr, "a"))
    }

    /// Waits until this node has all three subscribers.
    fn wait_for_subscribers_at(&self, node: usize) {
        self.cluster.wait("the subscribers meet", || {
            let clients = Wire::try_connect(self.cluster.nodes[node].client).ok()?.say("client list");
            (clients.matches(" sub=1 ").count() == 3).then_some(())
        });
    }

    fn moves(&self, cause: &str) -> f64 {
        let name = format!("carillon_sidecar_moves_total{{cause=\"{cause}\"}}");
        self.sidecars.iter().map(|sidecar| sidecar.metric(&name)).sum()
    }
}

fn subscriber(addr: SocketAddr, channels: &str) -> Wire {
    let mut wire = Wire::connect(addr);
    channels.split(' ').for_each(|channel| drop(wire.say(&format!("subscribe {channel}"))));
    wire
}

/// Runs a check at a Redis, and then through the sidecars.
fn beside_redis(check: impl Fn([SocketAddr; 3], &mut dyn FnMut(usize, bool))) {
    let redis = Server::redis();
    check([redis.addr; 3], &mut |_, is_stalled| {
        redis.signal(if is_stalled { Signal::STOP } else { Signal::CONT });
    });
    let mut site = Site::start();
    check(site.addrs(), &mut |node, is_stalled| {
        if is_stalled { site.cluster.stop(node) } else { site.cluster.go_on(node) }
    });
}

#[test]
fn an_answer_does_not_overtake_its_question() {
    beside_redis(|[first, second, third], _| {
        let [mut asker, mut answerer] = [first, second].map(Wire::connect);
        let (mut asked, mut witness) = (subscriber(second, "question"), subscriber(third, "question answer"));
        for round in 0..ROUNDS {
            asker.tell(&format!("publish question {round}"));
            asked.hear(1);
            answerer.say(&format!("publish answer {round}"));
            assert_eq!(witness.hear(2), format!("message question {round};message answer {round}"));
            asker.hear(1);
        }
    });
}

#[test]
fn all_subscribers_end_with_the_same_value() {
    beside_redis(|addrs, _| {
        let (mut publishers, mut subscribers) =
            (addrs.map(Wire::connect), addrs.map(|addr| subscriber(addr, "a")));
        for _ in 0..ROUNDS {
            publishers.iter_mut().zip(1..).for_each(|(wire, value)| wire.tell(&format!("publish a {value}")));
            let orders = subscribers.each_mut().map(|wire| wire.hear(3));
            assert!(orders.iter().all(|order| *order == orders[0]), "{orders:?}");
            publishers.iter_mut().for_each(|wire| assert_eq!(wire.hear(1), "3"));
        }
    });
}

/// python-socketio publishes like this.
#[test]
fn a_pool_of_connections_keeps_its_order_beside_a_stalled_node() {
    beside_redis(|addrs, stall| {
        let mut pool = [addrs[0]; 4].map(Wire::connect);
        let mut subscribers = addrs.map(|addr| subscriber(addr, "a"));
        for node in (0..3).cycle().take(9) {
            stall(node, true);
            thread::scope(|scope| {
                scope.spawn(|| {
                    (0..8).for_each(|number| drop(pool[number % 4].say(&format!("publish a {number}"))));
                });
                thread::sleep(ms(150));
                stall(node, false);
            });
            for wire in &mut subscribers {
                (0..8).for_each(|number| assert_eq!(wire.hear(1), format!("message a {number}")));
            }
        }
    });
}

#[test]
fn a_new_reader_gets_no_entry_from_before() {
    beside_redis(|addrs, _| {
        let mut writer = Wire::connect(addrs[0]);
        for round in 0..100 {
            let mut reader = Wire::connect(addrs[1 + round % 2]);
            reader.say("ping");
            writer.say("xadd s * f v");
            assert_eq!(reader.say("xread block 5 streams s $"), "null");
        }
    });
}

#[test]
fn client_list_has_the_clients_of_all_sidecars() {
    beside_redis(|addrs, _| {
        let _subscribers = addrs.map(|addr| subscriber(addr, "a"));
        for addr in addrs {
            assert_eq!(Wire::connect(addr).say("client list").matches(" sub=1 ").count(), 3);
        }
    });
}

/// Publishes through the last sidecar, and waits until all subscribers have the message.
fn assert_delivered(site: &Site, subscribers: &mut [Wire; 3], text: &str) {
    Wire::connect(site.sidecars[2].addr).say(&format!("publish a {text}"));
    subscribers.iter_mut().for_each(|wire| assert_eq!(wire.hear(1), format!("message a {text}")));
}

#[test]
fn sidecars_meet_again_and_a_restarted_node_does_not_attract_them() {
    let mut site = Site::start();
    let (mut subscribers, old) = (site.subscribers(), site.home());
    site.cluster.nodes[old].kill();
    assert_delivered(&site, &mut subscribers, "without");
    let new = site.cluster.wait_for_leader(&[(old + 1) % 3, (old + 2) % 3]);
    site.cluster.nodes[old].start();
    site.cluster.wait_until_serving(&[0, 1, 2]);
    site.wait_for_subscribers_at(new);
    assert_delivered(&site, &mut subscribers, "with");
    assert_eq!(site.home(), new);
}

#[test]
fn sidecars_leave_a_hung_home_and_follow_the_next_leader() {
    let mut site = Site::start();
    let (mut subscribers, old) = (site.subscribers(), site.home());
    site.cluster.stop(old);
    assert_delivered(&site, &mut subscribers, "hung");
    site.wait_for_subscribers_at(site.cluster.wait_for_leader(&[(old + 1) % 3, (old + 2) % 3]));
    site.cluster.go_on(old);
    assert_delivered(&site, &mut subscribers, "awake");
}

/// They do not wait for the end of its lease.
#[test]
fn sidecars_leave_a_home_that_is_cut_off_from_the_other_nodes() {
    let settings =
        ClusterSettings { lease: ms(3800), eviction: ms(4900), ..ClusterSettings::with_default_times(3) };
    let cluster = Cluster::form(settings);
    let (home, sidecar) =
        (cluster.wait_for_leader(&[0, 1, 2]), Server::sidecar(&cluster.client_addrs(), &[]));
    cluster.wait("it is at the home", || (sidecar.metric("carillon_sidecar_at_home") > 0.0).then_some(()));
    let (mut publisher, mut subscriber) = (Wire::connect(sidecar.addr), subscriber(sidecar.addr, "a"));
    (1..3).for_each(|other| cluster.network.set_both(home, (home + other) % 3, Path::CUT));
    publisher.say("publish a 1;publish a 2");
    assert_eq!(subscriber.hear(2), "message a 1;message a 2");
    assert_eq!(cluster.nodes[home].readiness(), Ok(()));
}

#[test]
fn a_sidecar_returns_after_a_fault_of_its_own_link() {
    let cluster = Cluster::form(ClusterSettings::with_default_times(3));
    let (home, mut to) = (cluster.wait_for_leader(&[0, 1, 2]), cluster.client_addrs());
    let cable = Cable::to(to[home]);
    to[home] = cable.addr;
    let sidecar = Server::sidecar(&to, &[]);
    let moves = |cause| sidecar.metric(&format!("carillon_sidecar_moves_total{{cause=\"{cause}\"}}"));
    cluster.wait("it is at the home", || (sidecar.metric("carillon_sidecar_at_home") > 0.0).then_some(()));
    let (mut subscriber, mut reader) = (subscriber(sidecar.addr, "a"), Wire::connect(sidecar.addr));
    reader.say("ping");
    reader.tell("xread block 0 streams s 0");
    cable.drop_replies();

    let (mut publisher, mut count) = (Wire::connect(cluster.nodes[home].client), 0);
    cluster.wait("both clients have left and returned", || {
        count += 1;
        publisher.say(&format!("publish a {count}"));
        assert_eq!(subscriber.hear(1), format!("message a {count}"));
        (moves("silent") >= 2.0 && moves("home") >= 2.0).then_some(())
    });
    let id = publisher.say("xadd s * f v");
    assert_eq!(reader.hear(1), format!("s {id} f v"));
}

#[test]
fn a_pause_of_the_sidecars_moves_nobody() {
    let site = Site::start();
    let mut subscribers = site.subscribers();
    for round in 0..3 {
        site.sidecars[..2].iter().for_each(|sidecar| sidecar.signal(Signal::STOP));
        thread::sleep(ms(700));
        site.sidecars[..2].iter().for_each(|sidecar| sidecar.signal(Signal::CONT));
        assert_delivered(&site, &mut subscribers, &round.to_string());
    }
    assert_eq!(site.moves("silent"), 0.0);
}

#[test]
fn the_next_connection_of_a_pod_does_not_overtake_what_a_cut_link_delays() {
    let mut cluster = Cluster::form(ClusterSettings::with_default_times(3));
    let leader = cluster.wait_for_leader(&[0, 1, 2]);
    let (first, behind, addrs) = ((leader + 1) % 3, (leader + 2) % 3, cluster.client_addrs());
    let cable = Cable::to(addrs[first]);
    let sidecar = Server::sidecar(&[cable.addr], &[]);
    let mut subscriber = subscriber(addrs[behind], "a");

    cluster.network.set_both(first, behind, Path::CUT);
    Wire::connect(sidecar.addr).say("publish a 1");
    cluster.nodes[first].vanish();
    cable.lead_to(addrs[leader]);
    Wire::connect(sidecar.addr).say("publish a 2");
    assert_eq!(subscriber.hear(2), "message a 1;message a 2");
}

#[test]
fn status_names_a_sidecar_that_cannot_reach_the_home() {
    let cluster = Cluster::form(ClusterSettings::with_default_times(3));
    let home = cluster.wait_for_leader(&[0, 1, 2]);
    let balancer = Cable::to(cluster.nodes[(home + 1) % 3].client);
    let sidecar = Server::sidecar(&[balancer.addr], &[]);
    assert_eq!(Wire::connect(sidecar.addr).say("incr n"), "1");
    let is_away =
        |admin| http::get(admin, "/status").is_some_and(|(_, status)| status.contains("sidecar_away"));
    cluster.wait("the sidecar says so", || is_away(sidecar.admin).then_some(()));
    cluster.wait("the doctor says so", || {
        let doctor = run(&["doctor", "--admin-addr", &cluster.nodes[home].admin.to_string()], &[], b"");
        doctor.output.contains("another node than the home").then_some(())
    });
    balancer.balance(&cluster.client_addrs());
    cluster.wait("it has found the home", || (!is_away(sidecar.admin)).then_some(()));
}

#[test]
fn clients_that_a_full_home_has_refused_stay_at_their_node() {
    let mut cluster = Cluster::prepare(ClusterSettings::with_default_times(3));
    cluster.nodes.iter_mut().for_each(|node| node.add_flag("--clients-max", "20"));
    cluster.start();
    let sidecar = Server::sidecar(&cluster.client_addrs(), &[]);
    cluster.wait("it is at the home", || (sidecar.metric("carillon_sidecar_at_home") > 0.0).then_some(()));
    let mut subscribers: Vec<_> = (0..30).map(|_| subscriber(sidecar.addr, "a")).collect();
    let mut publisher = Wire::connect(sidecar.addr);
    // Longer than the first probations.
    for round in 0..40 {
        publisher.say(&format!("publish a {round}"));
        subscribers.iter_mut().for_each(|wire| assert_eq!(wire.hear(1), format!("message a {round}")));
        thread::sleep(ms(100));
    }
    assert_eq!(sidecar.metric("carillon_sidecar_moves_total{cause=\"home\"}"), 0.0);
}

/// The node that the sidecar had left named the messages of a direct client as lacked, and the home then held those of the sidecar.
#[test]
fn other_clients_of_the_spare_node_delay_nobody_beside_a_hung_node() {
    let mut cluster = Cluster::form(ClusterSettings::with_default_times(3));
    let (home, addrs) = (cluster.wait_for_leader(&[0, 1, 2]), cluster.client_addrs());
    let (spare, hung) = ((home + 1) % 3, (home + 2) % 3);
    let balancer = Cable::to(addrs[spare]);
    let sidecar = Server::sidecar(&[balancer.addr], &[]);
    let [mut publisher, mut direct] = [sidecar.addr, addrs[spare]].map(Wire::connect);
    publisher.say("publish a x");
    balancer.lead_to(addrs[home]);
    let moves = || sidecar.metric("carillon_sidecar_moves_total{cause=\"home\"}");
    cluster.wait("the client is at the home", || (moves() > 0.0).then_some(()));

    cluster.stop(hung);
    for _ in 0..3 {
        direct.say("publish a x");
        thread::sleep(ms(120));
        publisher.say("publish a x");
    }
    assert_eq!(
        cluster.status(home).expect("it runs").view().len(),
        3,
        "no reply has waited for the eviction"
    );
}

/// Counts and publishes through a sidecar, from a fault until the eviction. Returns the longest wait of a count.
fn count_during(site: &mut Site, fault: impl FnOnce(&mut Cluster)) -> Duration {
    let (_subscribers, mut asker) = (site.subscribers(), Wire::connect(site.addrs()[0]));
    let end = Instant::now() + site.cluster.settings.eviction + ms(1000);
    let count = || {
        let receivers = asker.say("publish a x");
        assert!(
            ("3"..="6").contains(&&receivers[..]),
            "{receivers}: only a moving subscriber may count twice"
        );
        let began = Instant::now();
        assert_eq!(asker.say("pubsub numsub a;pubsub channels"), "a 3;a");
        began.elapsed()
    };
    thread::scope(|scope| {
        let longest =
            scope.spawn(|| std::iter::repeat_with(count).take_while(|_| Instant::now() < end).max());
        fault(&mut site.cluster);
        longest.join().expect("all counts are whole").expect("a count has ended")
    })
}

/// A count waited for the lease of the silent node, and PUBLISH left out those that had not arrived yet.
#[test]
fn counts_are_whole_without_a_wait_for_a_hung_node() {
    for distance in 0..2 {
        let mut site = Site::start();
        let node = (site.home() + distance) % 3;
        let longest = count_during(&mut site, |cluster| cluster.stop(node));
        assert!(longest < site.cluster.settings.lease, "{longest:?}");
    }
}

#[test]
fn counts_are_whole_when_the_home_is_killed_or_stopped() {
    let faults: [fn(&mut Node); 2] = [Node::kill, |node| assert_eq!(node.terminate(), Some(0))];
    for fault in faults {
        let mut site = Site::start();
        let home = site.home();
        count_during(&mut site, |cluster| fault(&mut cluster.nodes[home]));
    }
}
