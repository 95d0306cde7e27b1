//! Tests of links over broken, slow or lossy paths, with processes that die or pause.

use carillon_simulation::{
    MILLISECOND, Nanos, Queue, SECOND,
    network::{Effect, LinkSettings, Network, Path, Stream, Wake},
};
use fastrand::Rng;

enum Happening {
    Wake(Wake),
    Arrival { from: usize, to: usize, generation: u32, message: u64 },
}

/// A network and its recorded events.
struct World {
    network: Network<u64>,
    queue: Queue<Happening>,
    now: Nanos,
    /// Time, sender, receiver and content of each message.
    arrived: Vec<(Nanos, usize, usize, u64)>,
    /// Time, host, and whether it has a link from then on.
    changes: Vec<(Nanos, usize, bool)>,
}

impl World {
    fn new(hosts: usize, seed: u64) -> Self {
        // The expected times follow from these.
        let settings = LinkSettings {
            idle: 600 * MILLISECOND,
            keep_alive: 150 * MILLISECOND,
            ..LinkSettings::default()
        };
        let mut world = Self {
            network: Network::new(hosts, settings, Rng::with_seed(seed)),
            queue: Queue::new(),
            now: 0,
            arrived: Vec::new(),
            changes: Vec::new(),
        };
        for host in 0..hosts {
            world.call(|network, now, out| network.set_alive(now, host, true, out));
        }
        world.run(200 * MILLISECOND);
        world
    }

    fn call<T>(&mut self, call: impl FnOnce(&mut Network<u64>, Nanos, &mut Vec<Effect<u64>>) -> T) -> T {
        let mut out = Vec::new();
        let result = call(&mut self.network, self.now, &mut out);
        for effect in out {
            match effect {
                Effect::Wake(wake) => self.queue.push(wake.at(), Happening::Wake(wake)),
                Effect::Arrival { at, from, to, generation, message } => {
                    self.queue.push(at, Happening::Arrival { from, to, generation, message });
                }
                Effect::Up { host, .. } => self.changes.push((self.now, host, true)),
                Effect::Down { host, .. } => self.changes.push((self.now, host, false)),
                Effect::Reach { from, to, is_reached } => {
                    assert_eq!(self.network.reaches(from, to), is_reached);
                }
            }
        }
        result
    }

    fn run(&mut self, time: Nanos) -> usize {
        let end = self.now + time;
        let mut events = 0;
        while self.queue.next_at().is_some_and(|at| at <= end) {
            let (now, happening) = self.queue.pop().expect("there is one");
            self.now = now;
            events += 1;
            match happening {
                Happening::Wake(wake) => self.call(|network, now, out| network.wake(now, wake, out)),
                Happening::Arrival { from, to, generation, message } => {
                    if self.network.takes(from, to, generation) {
                        self.arrived.push((now, from, to, message));
                    }
                }
            }
        }
        self.now = end;
        events
    }

    fn send(&mut self, from: usize, to: usize, stream: Stream, message: u64) -> bool {
        self.call(|network, now, out| network.send(now, (from, to), stream, 100, message, out))
    }

    fn path(&mut self, from: usize, to: usize, change: impl Fn(Path) -> Path) {
        self.call(|network, now, out| network.set_path(now, from, to, change(network.path(from, to)), out));
    }

    fn both(&mut self, a: usize, b: usize, change: impl Fn(Path) -> Path) {
        self.path(a, b, &change);
        self.path(b, a, &change);
    }

    fn paused(&mut self, host: usize, is_paused: bool) {
        self.call(|network, now, out| network.set_paused(now, host, is_paused, out));
    }

    fn alive(&mut self, host: usize, is_alive: bool) {
        self.call(|network, now, out| network.set_alive(now, host, is_alive, out));
    }

    /// When the host lost its link after `since`.
    fn lost(&self, host: usize, since: Nanos) -> Option<Nanos> {
        let is_it = |change: &&(Nanos, usize, bool)| change.0 >= since && change.1 == host && !change.2;
        self.changes.iter().find(is_it).map(|change| change.0 - since)
    }

    fn messages(&self) -> Vec<u64> {
        self.arrived.iter().map(|arrival| arrival.3).collect()
    }
}

#[test]
fn every_pair_links_and_is_then_idle() {
    let mut world = World::new(5, 1);
    for (a, b) in (0..5).flat_map(|a| (0..5).map(move |b| (a, b))).filter(|(a, b)| a != b) {
        assert_eq!(world.network.link(a, b), Some(1));
        assert!(world.network.reaches(a, b));
    }
    assert!(world.changes.iter().all(|change| change.0 <= 110 * MILLISECOND));
    assert_eq!(world.run(3600 * SECOND), 0);
}

#[test]
fn a_short_cut_delays_and_loses_nothing() {
    for seed in 0..100 {
        let mut world = World::new(2, seed);
        (0..5).for_each(|message| assert!(world.send(0, 1, Stream::Ordered(1), message)));
        world.path(0, 1, Path::cut);
        world.run(MILLISECOND);
        (5..10).for_each(|message| assert!(world.send(0, 1, Stream::Ordered(1), message)));
        world.run(400 * MILLISECOND);
        assert_eq!(world.messages(), [0, 1, 2, 3, 4], "what was under way arrives");
        world.path(0, 1, Path::open);
        (10..15).for_each(|message| assert!(world.send(0, 1, Stream::Ordered(1), message)));
        world.run(SECOND);
        assert_eq!(world.messages(), (0..15).collect::<Vec<_>>(), "seed {seed}");
        assert_eq!(world.network.link(0, 1), Some(1));
    }
}

#[test]
fn a_long_cut_loses_the_link_at_both_ends_and_what_was_sent() {
    for seed in 0..100 {
        let mut world = World::new(2, seed);
        let cut = world.now;
        world.both(0, 1, Path::cut);
        assert!(world.send(0, 1, Stream::Single, 1), "the sender does not know");
        world.run(2 * SECOND);
        for host in [0, 1] {
            let took = world.lost(host, cut).expect("a lost link");
            assert!((450..=750).contains(&(took / MILLISECOND)), "seed {seed}: {took}");
        }
        assert!(!world.send(0, 1, Stream::Single, 2), "there is no link");
        world.both(0, 1, Path::open);
        let healed = world.now;
        world.run(3 * SECOND);
        assert_eq!(world.network.link(0, 1), Some(2));
        let up = world.changes.last().expect("links").0 - healed;
        assert!(
            up < 1500 * MILLISECOND,
            "seed {seed}: the next attempt of a dial that waits longer each time"
        );
        assert!(world.send(0, 1, Stream::Single, 3));
        world.run(SECOND);
        assert_eq!(world.messages(), [3]);
    }
}

#[test]
fn a_one_way_cut_is_noticed_first_by_the_receiving_end() {
    for seed in 0..100 {
        let mut world = World::new(2, seed);
        let cut = world.now;
        world.path(0, 1, Path::cut);
        assert!(world.send(1, 0, Stream::Single, 1));
        world.run(5 * SECOND);
        assert_eq!(world.messages(), [1], "the other direction passes");
        let (deaf, other) = (world.lost(1, cut).expect("lost"), world.lost(0, cut).expect("lost"));
        assert!(deaf <= 750 * MILLISECOND && other > deaf && other <= 1500 * MILLISECOND, "{deaf} {other}");
        assert_eq!(world.network.link(1, 0), None, "a handshake needs both directions");
    }
}

#[test]
fn a_crash_is_noticed_by_silence_and_a_restart_immediately() {
    for seed in 0..100 {
        let mut world = World::new(3, seed);
        let died = world.now;
        world.alive(2, false);
        assert_eq!((world.network.link(2, 0), world.network.link(0, 2)), (None, Some(1)));
        world.run(2 * SECOND);
        let noticed = world.lost(0, died).expect("lost");
        assert!((450..=750).contains(&(noticed / MILLISECOND)), "{noticed}");
        assert_eq!(world.network.link(0, 1), Some(1), "others are not touched");
        world.alive(2, true);
        world.run(200 * MILLISECOND);
        assert_eq!(world.network.link(0, 2), Some(2));

        let died = world.now;
        world.alive(2, false);
        world.run(50 * MILLISECOND);
        world.alive(2, true);
        world.run(300 * MILLISECOND);
        assert!(world.lost(0, died).expect("lost") < 210 * MILLISECOND);
        assert_eq!(world.network.link(0, 2), Some(3));
    }
}

#[test]
fn a_pause_longer_than_the_idle_time_loses_the_link() {
    let mut world = World::new(2, 1);
    world.paused(0, true);
    assert!(world.send(1, 0, Stream::Single, 1));
    assert!(!world.network.reaches(1, 0) && !world.network.reaches(0, 1));
    world.run(300 * MILLISECOND);
    world.paused(0, false);
    world.run(5 * SECOND);
    assert_eq!(world.network.link(0, 1), Some(1), "a short one does not");
    world.paused(0, true);
    world.run(5 * SECOND);
    assert_eq!((world.network.link(1, 0), world.network.link(0, 1)), (None, Some(1)), "it has not noticed");
    world.paused(0, false);
    assert_eq!(world.network.link(0, 1), None, "its timers are due at once");
    world.run(3 * SECOND);
    assert_eq!(world.network.link(0, 1), Some(2));
}

#[test]
fn streams_keep_their_order_and_requests_overtake() {
    let mut world = World::new(2, 1);
    world.both(0, 1, |path| Path { loss: 0.3, jitter: 5 * MILLISECOND, ..path });
    for message in 0..2000 {
        world.send(0, 1, Stream::Ordered(message % 2), message);
        world.send(0, 1, Stream::Single, 10_000 + message);
        world.run(100_000);
    }
    world.run(600 * SECOND);
    let of = |is_it: &dyn Fn(u64) -> bool| -> Vec<u64> {
        world.messages().into_iter().filter(|message| is_it(*message)).collect()
    };
    assert!(of(&|message| message < 10_000 && message % 2 == 0).is_sorted());
    assert!(of(&|message| message < 10_000 && message % 2 == 1).is_sorted());
    assert!(!of(&|message| message < 10_000).is_sorted(), "streams do not wait for each other");
    assert!(!of(&|message| message >= 10_000).is_sorted());
    let mut all = world.messages();
    all.sort_unstable();
    assert_eq!(all, (0..2000).chain(10_000..12_000).collect::<Vec<_>>(), "nothing is lost or doubled");
}

#[test]
fn a_narrow_path_delays_streams_and_drops_datagrams() {
    let mut world = World::new(2, 1);
    world.path(0, 1, |path| Path { bytes_per_second: 100_000, queue_bytes: 1000, jitter: 0, ..path });
    let begin = world.now;
    (0..100).for_each(|message| assert!(world.send(0, 1, Stream::Single, message)));
    assert_eq!(world.network.backlog(world.now, 0, 1), 10_000);
    assert_eq!(world.network.backlog(world.now, 1, 0), 0);
    world.run(SECOND);
    assert_eq!(world.arrived.last().expect("all").0 - begin, 100_050_000, "10 kB at 100 kB/s, and the delay");
    let before = world.arrived.len();
    for message in 0..100 {
        world.call(|network, now, out| network.send_datagram(now, (0, 1), 100, message, out));
    }
    world.run(SECOND);
    assert_eq!(world.arrived.len() - before, 11, "those that fit the queue, and the one that fills it");
}

/// The messages of a dead process occupied the path for a minute, and its successor seemed unable to enter the view.
#[test]
fn a_backlog_ends_with_its_link() {
    let mut world = World::new(2, 1);
    world.path(0, 1, |path| Path { bytes_per_second: 1000, ..path });
    (0..1000).for_each(|message| assert!(world.send(0, 1, Stream::Single, message)));
    world.alive(0, false);
    world.run(2 * SECOND);
    assert_eq!(world.network.backlog(world.now, 0, 1), 0);
}

#[test]
fn datagrams_are_lost_and_duplicated() {
    let mut world = World::new(2, 1);
    world.path(0, 1, |path| Path { loss: 0.5, duplication: 0.5, ..path });
    for message in 0..1000 {
        world.call(|network, now, out| network.send_datagram(now, (0, 1), 100, message, out));
    }
    world.run(SECOND);
    assert!((650..850).contains(&world.arrived.len()), "{}", world.arrived.len());
    world.path(0, 1, Path::cut);
    world.call(|network, now, out| network.send_datagram(now, (0, 1), 100, 1, out));
    world.run(SECOND);
    assert!((650..850).contains(&world.arrived.len()));
}

#[test]
fn a_pair_without_need_creates_no_link() {
    let mut world = World::new(2, 1);
    world.call(|network, now, out| network.set_wanted(now, 0, 1, false, out));
    world.run(SECOND);
    assert_eq!(world.network.link(0, 1), Some(1), "the one that stands is left alone");
    world.alive(1, false);
    world.run(SECOND);
    world.alive(1, true);
    world.run(10 * SECOND);
    assert_eq!(world.network.link(0, 1), None);
    world.call(|network, now, out| network.set_wanted(now, 0, 1, true, out));
    world.run(SECOND);
    assert_eq!(world.network.link(0, 1), Some(2));
}
