//! Situations in which the cluster's own defences disconnected the clients of healthy nodes.

use carillon_simulation::{
    MILLISECOND, SECOND,
    trace::Keep,
    world::{
        Cue, Fault,
        FaultKind::{
            self, Arrive, Busy, CutAndKill, Flood, Impaired, Kill, Leave, Link, Partition, Quiet, Retire,
            SlowDisk, ThinLink,
        },
        Impairment::{Delay, Rate},
        Moment, Way, World, WorldSettings,
    },
};

/// The first leader of three hosts, and its followers.
const LEADER: usize = 0;
const FOLLOWERS: [usize; 2] = [1, 2];

const HUNG: u64 = 600 * SECOND;

/// A fault that starts this many milliseconds after the quiet time, and lasts for so many.
fn fault(at: u64, lasts: u64, kind: FaultKind) -> Fault {
    Fault { at: (10_000 + at) * MILLISECOND, cue: None, lasts: lasts * MILLISECOND, kind }
}

fn all_disks(lasts: u64, sync: u64) -> impl Iterator<Item = Fault> {
    (0..3).map(move |host| fault(0, lasts, SlowDisk(host, sync)))
}

/// With any timing, all hosts except the faulty ones serve all the time.
fn assert_service(faulty: &[usize], has_streams: bool, faults: impl IntoIterator<Item = Fault>) {
    assert_service_in(WorldSettings { has_streams, ..WorldSettings::of(3) }, faulty, faults);
}

fn assert_service_in(mut settings: WorldSettings, faulty: &[usize], faults: impl IntoIterator<Item = Fault>) {
    let faults: Vec<Fault> = faults.into_iter().collect();
    settings.faults = 50 * SECOND;
    settings.spare_all_but(faulty);
    for seed in 0..10 {
        let mut world = World::new(settings, seed, &faults, Keep::All);
        world.run();
        assert_eq!(world.judge.violation(), None, "seed {seed}:\n{}", world.trace);
    }
}

/// With any timing, no node is fenced until the first fault ends. Publishers may wait, or be absent.
fn assert_no_fence(hosts: usize, faults: &[Fault]) {
    let settings = WorldSettings { faults: 50 * SECOND, has_streams: false, ..WorldSettings::of(hosts) };
    for seed in 0..10 {
        let mut world = World::new(settings, seed, faults, Keep::All);
        world.run();
        let mut during_faults = world.trace.lines().take_while(|line| !line.contains("END of"));
        let fence = during_faults.find(|line| line.contains("fenced:"));
        assert_eq!((world.judge.violation(), fence), (None, None), "seed {seed}:\n{}", world.trace);
    }
}

#[test]
fn a_delayed_leader_fences_no_follower() {
    for ms in [600, 750, 900] {
        let delayed = Impaired(LEADER, Way::Out, Delay(ms * MILLISECOND));
        assert_service(&[LEADER], false, [fault(0, 40_000, delayed)]);
    }
}

#[test]
fn overload_fences_no_node() {
    let links = [ThinLink(0, 1, 16_000), ThinLink(1, 2, 14_000), ThinLink(0, 2, 12_000)];
    let kinds = links.into_iter().chain((0..3).map(Flood));
    assert_service(&[], false, kinds.map(|kind| fault(0, 30_000, kind)));
}

#[test]
fn a_thin_uplink_evicts_no_receiver() {
    for slow in 0..3 {
        let kinds = [Impaired(slow, Way::Out, Rate(4000)), Busy(slow)];
        assert_service(&[slow], false, kinds.map(|kind| fault(0, 40_000, kind)));
    }
}

/// The links that a node had lacked during its restart made it the cause of its own complaint.
#[test]
fn a_restarted_node_is_not_blamed_for_a_slow_receiver() {
    let [restarted, slow] = FOLLOWERS;
    let restart = Fault { at: 4 * SECOND, ..fault(0, 1000, Kill(vec![restarted])) };
    let kinds = [Impaired(slow, Way::In, Rate(16_000)), Flood(restarted)];
    assert_service(&[slow], false, kinds.map(|kind| fault(0, 10_000, kind)).into_iter().chain([restart]));
}

/// The newcomers got votes while they waited for the dead node's stream. They could vouch for nobody, and with the dead node they counted as a
/// majority that may have had its messages.
#[test]
fn a_death_while_two_nodes_join_fences_no_other() {
    let [dead, other] = FOLLOWERS;
    // The dead node's new process has links to the newcomers before it can replace the old one in the view.
    let death = [fault(0, 500, Kill(vec![dead])), fault(0, 5000, Link(dead, other))];
    let arrivals = [3, 4].map(|host| fault(1000, 0, Arrive(host)));
    let growing = WorldSettings { first_hosts: 3, ..WorldSettings::of(5) };
    assert_service_in(growing, &[dead, 3, 4], death.into_iter().chain(arrivals));
}

/// The dead node was still in the view, so both were let go. The other two had no majority, and could not know its last messages.
#[test]
fn a_death_while_two_of_five_leave_fences_no_other() {
    for (death, [dead, one, other]) in [(0, [2, 3, 4]), (1100, [LEADER, 3, 4]), (1100, [2, LEADER, 4])] {
        let stops = [one, other].map(|host| fault(1000, 40_000, Leave(host)));
        let faults = stops.into_iter().chain([fault(death, 40_000, Kill(vec![dead]))]);
        assert_service_in(WorldSettings::of(5), &[dead, one, other], faults);
    }
}

/// The dead node was still in the view, and a retiring leader made it the only voter.
#[test]
fn the_last_vote_goes_to_no_dead_node() {
    for (hosts, dead, healthy) in
        [(3, 0, 1), (3, 0, 2), (3, 1, 2), (3, 2, 1), (4, 0, 3), (4, 1, 2), (5, 0, 4), (5, 1, 2)]
    {
        let faulty: Vec<usize> = (0..hosts).filter(|host| *host != healthy).collect();
        let retiring = faulty.iter().copied().filter(|host| *host != dead).collect();
        let faults = [fault(0, 40_000, Kill(vec![dead])), fault(1500, 40_000, Retire(retiring))];
        assert_service_in(WorldSettings::of(hosts), &faulty, faults);
    }
}

/// A node lacks the last messages of a dead one, and cannot ask one of the witnesses. The disks stall, so no eviction ends its completion.
#[test]
fn a_silent_witness_keeps_no_message_from_a_node() {
    let [witness, lacking, dead] = [2, 3, 4];
    let eviction = Some(Cue { moment: Moment::Leaves, after: 100 * MILLISECOND });
    let mut faults = vec![
        fault(0, 40_000, Flood(dead)),
        // Otherwise they would lack each other's messages, and rightly be fenced.
        fault(0, 40_000, Quiet(vec![witness, lacking])),
        fault(1000, 40_000, CutAndKill(dead, lacking)),
        fault(3000, 20_000, Link(witness, lacking)),
    ];
    faults.extend((0..5).map(|host| Fault { cue: eviction, ..fault(0, 30_000, SlowDisk(host, HUNG)) }));
    assert_no_fence(5, &faults);
}

/// Without members that serve, a leader is unfit. Each one stepped aside just before it could evict the dead nodes.
#[test]
fn an_outage_ends_with_the_first_election() {
    let isolated = FOLLOWERS.map(|host| fault(0, 5000, Partition(vec![host])));
    let faults: Vec<Fault> = isolated.into_iter().chain([fault(0, 40_000, Kill(vec![LEADER, 4]))]).collect();
    let settings = WorldSettings { faults: 50 * SECOND, has_streams: false, ..WorldSettings::of(5) };
    for seed in 0..10 {
        let mut world = World::new(settings, seed, &faults, Keep::All);
        world.run();
        let healed = world.trace.lines().skip_while(|line| !line.contains("END of Partition"));
        let elections =
            healed.take_while(|line| !line.ends_with("serves")).filter(|line| line.contains("leads in term"));
        assert_eq!((world.judge.violation(), elections.count()), (None, 1), "seed {seed}:\n{}", world.trace);
    }
}

#[test]
fn slow_disks_and_a_stopping_leader_fence_no_follower() {
    let restart = fault(2000, 12_000, Leave(LEADER));
    assert_service(&[LEADER], false, all_disks(40_000, 500 * MILLISECOND).chain([restart]));
}

/// Its request to enter timed out, and it asked again. The second entry then replaced the first, with which it had begun to serve.
#[test]
fn a_node_that_restarts_while_all_disks_are_slow_enters_once() {
    let restart = fault(2000, 1000, Kill(vec![FOLLOWERS[0]]));
    let faults: Vec<Fault> = all_disks(60_000, 2200 * MILLISECOND).chain([restart]).collect();
    for seed in 0..10 {
        let settings = WorldSettings { faults: 50 * SECOND, has_streams: false, ..WorldSettings::of(3) };
        let mut world = World::new(settings, seed, &faults, Keep::All);
        world.run();
        let fence = world.trace.lines().find(|line| line.contains("fenced:"));
        assert_eq!((world.judge.violation(), fence), (None, None), "seed {seed}:\n{}", world.trace);
    }
}

#[test]
fn a_stall_of_all_disks_fences_no_node() {
    for first in 0..3 {
        let stall = |host| fault(if host == first { 0 } else { 900 }, 16_000, SlowDisk(host, HUNG));
        assert_service(&[], true, (0..3).map(stall));
    }
}

/// The sender's replies wait for the dead node. The other voter, which had its messages, took them for lacked.
#[test]
fn a_congested_sender_keeps_its_lease_when_the_leader_dies_during_a_stall() {
    let [sender, other] = FOLLOWERS;
    let load = [Quiet(vec![LEADER]), ThinLink(sender, other, 1500), Flood(sender)];
    let mut faults = Vec::from(load.map(|kind| fault(0, 30_000, kind)));
    faults.extend(all_disks(30_000, HUNG).chain([fault(0, 30_000, Kill(vec![LEADER]))]));
    // Publishers wait for longer than those of a spared host may.
    assert_no_fence(3, &faults);
}

#[test]
fn a_hung_disk_and_a_stopping_node_fence_no_other() {
    let [one, other] = FOLLOWERS;
    for (hung, gone) in [(one, other), (one, LEADER), (other, LEADER), (LEADER, one)] {
        for stop in [Leave(gone), Kill(vec![gone])] {
            assert_service(
                &[gone],
                false,
                [fault(0, 40_000, SlowDisk(hung, HUNG)), fault(1000, 20_000, stop)],
            );
        }
    }
}

/// Two healthy nodes served nobody, because one of them sat out its pause.
#[test]
fn a_pause_ends_when_the_view_lacks_a_majority() {
    let [one, other] = FOLLOWERS;
    let flaps = [0, 8000, 18_000, 30_000, 45_000].map(|at| fault(at, 6500, Link(LEADER, one)));
    let faults: Vec<Fault> = flaps.into_iter().chain([fault(52_000, 9000, Kill(vec![other]))]).collect();
    let settings = WorldSettings { faults: 80 * SECOND, has_streams: false, ..WorldSettings::of(3) };
    for seed in 0..10 {
        let mut world = World::new(settings, seed, &faults, Keep::All);
        world.run();
        let after_death = world.trace.lines().skip_while(|line| !line.contains("Kill"));
        let returns =
            after_death.take_while(|line| !line.contains("END of Kill")).any(|line| line.ends_with("serves"));
        assert_eq!((world.judge.violation(), returns), (None, true), "seed {seed}:\n{}", world.trace);
    }
}
