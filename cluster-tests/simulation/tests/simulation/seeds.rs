//! Some hundred seeds, and situations that once failed. `simulate --seeds 0..10000` runs more.

use std::ops::Range;

use carillon_simulation::{
    MILLISECOND,
    invariants::Tally,
    trace::Keep,
    world::{
        Cue, Fault,
        FaultKind::{
            self, Arrive, CutAndKill, Kill, LateApply, Leave, Link, Move, OldDisk, OneWay, Partition,
            ThinLink,
        },
        Mode, Moment, World, WorldSettings,
    },
};

/// A situation that failed because of an earlier fault of the protocol or the simulation. The faults are
/// listed as `simulate` prints them, because the script of a seed can change.
struct Case {
    /// The cause.
    why: &'static str,
    /// Determines the cluster and all random values.
    seed: u64,
    faults: Vec<Fault>,
}

/// A fault that starts this many milliseconds after the cluster has formed.
fn fault(at: u64, lasts: u64, kind: FaultKind) -> Fault {
    Fault { at: at * MILLISECOND, cue: None, lasts: lasts * MILLISECOND, kind }
}

fn once_failed() -> Vec<Case> {
    vec![
        Case {
            why: "a publish waited while the voters changed",
            seed: 3,
            faults: vec![fault(20_000, 0, Arrive(3)), fault(21_000, 0, Arrive(4))],
        },
        Case {
            why: "a node that was leaving when all faults ended did not come back",
            seed: 0,
            faults: vec![fault(119_950, 10_000, Leave(1))],
        },
        Case {
            why: "a fault had its second part after all faults had ended",
            seed: 0,
            faults: vec![fault(119_950, 10_000, CutAndKill(1, 2))],
        },
        Case {
            why: "a disk put back to an older state was not recognised, and its node never applied anything again",
            seed: 0,
            faults: vec![fault(10_000, 30_000, OldDisk(1)), fault(15_000, 3_000, Leave(2))],
        },
        Case {
            why: "an older disk was brought up to date before its node asked to enter, and was not recognised",
            seed: 223,
            faults: vec![
                fault(19_000, 44_986, Partition(vec![0])),
                fault(40_000, 38_297, OldDisk(2)),
                fault(55_000, 48_715, Partition(vec![1])),
            ],
        },
        Case {
            why: "a node that had begun anew gave messages that the others had not got",
            seed: 173,
            faults: vec![
                Fault { at: 1_258_809_741, cue: None, lasts: 0, kind: Arrive(3) },
                Fault { at: 9_970_444_689, cue: None, lasts: 968_496_519, kind: Partition(vec![0, 4]) },
                Fault { at: 22_770_774_597, cue: None, lasts: 2_613_228_783, kind: Partition(vec![0, 1]) },
                Fault { at: 24_984_237_142, cue: None, lasts: 3_261_596_735, kind: Partition(vec![2, 4]) },
            ],
        },
        Case {
            why: "an entry whose answer was lost was taken for the first one, and the node served without the others",
            seed: 5007,
            faults: vec![
                Fault { at: 870_103_748, cue: None, lasts: 3_594_293_749, kind: OldDisk(1) },
                Fault {
                    at: 7_795_453_129,
                    cue: Some(Cue { moment: Moment::Elected, after: 944_256 }),
                    lasts: 3_334_808_383,
                    kind: Partition(vec![2, 1]),
                },
                Fault { at: 14_568_864_958, cue: None, lasts: 3_094_683_113, kind: OneWay(3, 4) },
                Fault {
                    at: 22_893_696_170,
                    cue: Some(Cue { moment: Moment::Leaves, after: 19_606_130 }),
                    lasts: 0,
                    kind: Move(vec![0, 1, 2, 3, 4]),
                },
                Fault { at: 24_682_943_475, cue: None, lasts: 13_421_746_687, kind: CutAndKill(3, 0) },
                Fault { at: 28_137_938_202, cue: None, lasts: 2_709_332_184, kind: Partition(vec![1, 3]) },
                Fault { at: 30_164_719_720, cue: None, lasts: 4_012_543_036, kind: Kill(vec![1, 3]) },
                Fault {
                    at: 32_721_822_743,
                    cue: Some(Cue { moment: Moment::Enters(1), after: 119_917_525 }),
                    lasts: 3_981_776_015,
                    kind: Link(1, 4),
                },
                Fault {
                    at: 40_361_357_870,
                    cue: Some(Cue { moment: Moment::Enters(4), after: 2_939_908 }),
                    lasts: 2_736_360_936,
                    kind: Kill(vec![4, 3]),
                },
                Fault { at: 48_478_926_749, cue: None, lasts: 3_913_921_103, kind: OneWay(0, 1) },
                Fault {
                    at: 58_234_081_931,
                    cue: Some(Cue { moment: Moment::Enters(3), after: 543_286 }),
                    lasts: 4_089_114_376,
                    kind: Leave(3),
                },
                Fault { at: 66_311_811_451, cue: None, lasts: 860_342_841, kind: Link(3, 0) },
                Fault { at: 71_465_864_541, cue: None, lasts: 5_077_220_887, kind: Partition(vec![1, 0]) },
            ],
        },
    ]
}

/// These situations are older than streams, and depend on each event.
fn run(seed: u64, faults: &[Fault]) -> World {
    let settings = WorldSettings { has_streams: false, ..WorldSettings::of_seed(seed, None) };
    let mut world = World::new(settings, seed, faults, Keep::Nothing);
    world.run();
    world
}

fn assert_kept(mode: Mode, seed: u64) -> Tally {
    let (settings, faults) = mode.plan(seed, None);
    let mut world = World::new(settings, seed, &faults, Keep::Nothing);
    world.run();
    if let Some(violation) = world.judge.violation() {
        panic!("seed {seed}, {mode:?}: {violation}\nsimulate --seeds {seed} shows the trace");
    }
    world.judge.tally
}

fn assert_guarantees(seeds: Range<u64>) {
    let (mut faults, mut answered, mut entries) = (0, 0, 0);
    for seed in seeds {
        let tally = assert_kept(Mode::Mixed, seed);
        faults += tally.faults;
        answered += tally.answered;
        entries += tally.entries;
    }
    eprintln!("{faults} faults, {answered} messages and {entries} entries answered");
    assert!(
        faults > 500 && answered > 25_000 && entries > 20_000,
        "the clusters were idle: {faults} faults, {answered} messages and {entries} entries answered"
    );
}

// Several tests share the seeds: one alone needed more than the two minutes of a test's time limit on a busy machine.

#[test]
fn guarantees_hold_for_seeds_0_to_49() {
    assert_guarantees(0..50);
}

#[test]
#[ignore = "takes a minute of processor time: ./test.sh release runs this"]
fn guarantees_hold_for_seeds_50_to_99() {
    assert_guarantees(50..100);
}

#[test]
#[ignore = "takes a minute of processor time: ./test.sh release runs this"]
fn guarantees_hold_for_seeds_100_to_149() {
    assert_guarantees(100..150);
}

#[test]
#[ignore = "takes a minute of processor time: ./test.sh release runs this"]
fn guarantees_hold_for_seeds_150_to_199() {
    assert_guarantees(150..200);
}

#[test]
fn a_healthy_majority_serves_for_seeds_0_to_49() {
    (0..50).for_each(|seed| _ = assert_kept(Mode::HealthyMajority, seed));
}

#[test]
fn without_a_culprit_all_serve_for_seeds_0_to_49() {
    (0..50).for_each(|seed| _ = assert_kept(Mode::NoCulprit, seed));
}

#[test]
fn a_shrinking_cluster_serves_for_seeds_0_to_49() {
    (0..50).for_each(|seed| _ = assert_kept(Mode::Shrinking, seed));
}

#[test]
fn outages_cause_no_gap_for_seeds_0_to_29() {
    (0..30).for_each(|seed| _ = assert_kept(Mode::Outages, seed));
}

/// Three nodes, for which nothing excuses a gap.
fn assert_no_gap(faults: &[Fault]) {
    for seed in 0..5 {
        let settings =
            WorldSettings { loses_nothing: true, faults: 40_000 * MILLISECOND, ..WorldSettings::of(3) };
        let mut world = World::new(settings, seed, faults, Keep::Nothing);
        world.run();
        assert_eq!(world.judge.violation(), None, "seed {seed}");
    }
}

/// The two dead nodes are a majority, but the first one has left the view before the messages that the third may lack.
#[test]
fn a_crash_long_after_another_one_causes_no_gap() {
    assert_no_gap(&[fault(6000, 30_000, Kill(vec![0])), fault(16_000, 3000, Kill(vec![1]))]);
}

/// A node still doubted the only voter of the first second, so that nothing could prove the end of the founder's later origins.
#[test]
fn voters_from_before_its_entry_do_not_count_for_an_origin() {
    assert_kept(Mode::Outages, 393);
    assert_kept(Mode::Outages, 829);
}

/// A snapshot replaced a message of a script, and the node looked for it in answers from before that message.
#[test]
fn a_skipped_message_of_the_log_renews_the_catch_up() {
    assert_kept(Mode::Outages, 8904);
}

/// The record of a node outside of the view had voters from long before the origin, of which the two crashed nodes were a majority.
#[test]
fn witnesses_of_an_origin_know_its_voters_best() {
    assert_kept(Mode::Mixed, 1718);
}

/// A restarted node dropped a message that it had just fetched: the leader had not yet told it of resuming clients.
#[test]
fn a_node_keeps_messages_for_its_own_resuming_client() {
    assert_kept(Mode::Mixed, 8005);
}

/// A node that had restarted during an outage dropped a message of the log, because no leader had told it of resuming clients.
#[test]
fn a_node_outside_of_the_view_keeps_recent_messages() {
    assert_kept(Mode::Outages, 10_008);
}

/// While a subscriber had no node, the messages of its neighbours pushed one that it had got out of their common record.
#[test]
fn a_copy_is_recognised_after_a_long_absence() {
    assert_kept(Mode::Sessions, 1163);
}

/// Most nodes stopped in order, and saved nothing because the history was off.
#[test]
fn stops_without_a_history_excuse_a_gap() {
    assert_kept(Mode::Sessions, 282);
}

/// Its node had no record of it during the replay, and then crashed.
#[test]
fn a_slow_subscriber_counts_after_a_crash_during_its_replay() {
    assert_kept(Mode::Sessions, 1402);
}

/// A step of its replay had skipped late copies beyond the place at which the next step began. The originals then looked like copies.
#[test]
fn a_slow_subscriber_gets_a_message_that_was_published_three_times() {
    let faults = [
        (93_703_787, None, 2_869_219_096, Kill(vec![2, 1])),
        (10_566_655_268, Some(Cue { moment: Moment::Enters(2), after: 76_903 }), 4_109_365_346, Leave(2)),
        (19_915_476_231, None, 4_279_052_383, FaultKind::Bad(1, 82_637_564, 0.076_274_404_720_465_05)),
        (23_462_563_583, None, 15_000_000_000, FaultKind::Bad(1, 100_000_000, 0.0)),
        (23_462_563_583, None, 5_000_000_000, Link(0, 1)),
        (25_457_091_121, None, 11_982_994_989, Kill(vec![0])),
        (
            25_457_091_121,
            Some(Cue { moment: Moment::Leaves, after: 344_749_739 }),
            3_064_437_453,
            Partition(vec![1]),
        ),
        (34_609_566_211, None, 3_993_851_257, OneWay(2, 1)),
        (42_060_451_174, None, 2_127_004_784, Kill(vec![0])),
        (48_042_481_574, None, 2_460_459_301, Partition(vec![1])),
        (54_504_063_236, None, 44_023_283_616, FaultKind::Thin(2, 3998)),
        (57_370_837_751, None, 26_709_999_067, ThinLink(0, 1, 1529)),
        (57_370_837_751, None, 26_709_999_067, FaultKind::Busy(0)),
    ]
    .map(|(at, cue, lasts, kind)| Fault { at, cue, lasts, kind });
    let mut world = World::new(Mode::Sessions.plan(550, None).0, 550, &faults, Keep::Nothing);
    world.run();
    assert_eq!(world.judge.violation().map(ToString::to_string), None);
}

/// A node that had been out of the view gave it up too early.
#[test]
fn a_stranded_subscriber_counts_for_its_whole_time() {
    assert_kept(Mode::Sessions, 121);
}

/// A snapshot replaced six views, and the node ended the completion before its fence.
#[test]
fn a_node_that_skips_views_completes_no_origin() {
    assert_kept(Mode::Sessions, 6632);
}

/// A node began to serve with the view that ended the origin; the only voter was dead for long; and two nodes crashed, returned, and were two of
/// three voters while the origin was still in the view.
#[test]
fn crashes_of_a_majority_excuse_a_gap() {
    assert_kept(Mode::Mixed, 425);
    assert_kept(Mode::Mixed, 835);
    assert_kept(Mode::Mixed, 1357);
}

/// The last voter left for good while the other members were out of the view, and the cluster never returned.
#[test]
fn the_last_voter_waits_for_members_outside_the_view() {
    assert_kept(Mode::Mixed, 4480);
}

/// A restarted leader that applied its log slowly stopped the replication to a member that it did not know yet.
#[test]
fn a_leader_changes_no_members_before_it_has_applied_its_log() {
    assert_kept(Mode::HealthyMajority, 2574);
}

/// Two members accused each other, and each passed leadership to the other. Each new leader granted a lease before it had heard the complaint.
#[test]
fn changing_leaders_keep_no_member_alive_that_lacks_messages() {
    assert_kept(Mode::Mixed, 1860);
}

/// A late eviction gave a node a new lease, although it still lacked the last messages of the evicted one.
#[test]
fn a_completion_does_not_extend_the_time_in_which_a_node_may_lack_a_message() {
    assert_kept(Mode::Mixed, 4866);
}

/// A sender with a thin uplink reported its own trouble so late that the voters had stopped vouching for a healthy receiver.
#[test]
fn a_slow_sender_leaves_before_its_receiver_loses_the_lease() {
    assert_kept(Mode::HealthyMajority, 556);
}

/// The streams of a node that lost packets stood still one by one, and it accused each receiver.
#[test]
fn a_sender_that_loses_packets_evicts_no_receiver() {
    [1334, 1401, 1652].into_iter().for_each(|seed| _ = assert_kept(Mode::HealthyMajority, seed));
}

/// Nodes restarted between their answer about a departed node and the request for its messages. The asking node rightly fenced itself,
/// and the judge took that for a ring that is too small.
#[test]
fn a_witness_may_restart_during_a_completion() {
    assert_kept(Mode::Mixed, 719);
}

/// A node that the majority needed still applied late after its fault had ended, and the simulation expected its eviction.
#[test]
fn a_late_application_of_the_log_outlasts_its_fault() {
    assert_kept(Mode::Mixed, 7231);
}

/// The voters that had stored a message left for good. The remaining one lacked it, and vouched for itself.
#[test]
fn a_message_with_a_reply_outlasts_the_voters_that_stored_it() {
    assert_kept(Mode::Mixed, 7917);
}

/// A node with a bad uplink accused a receiver and was removed. The accusation arrived when it had entered again with a clean record.
#[test]
fn a_late_accusation_does_not_count_for_the_next_incarnation() {
    assert_kept(Mode::HealthyMajority, 3042);
    assert_kept(Mode::HealthyMajority, 7262);
}

/// The stopping nodes had asked only the earlier leader. They got their votes back, and exited.
#[test]
fn a_new_leader_adds_no_votes_for_stopping_nodes() {
    assert_kept(Mode::Shrinking, 9039);
}

/// The stopping nodes gave up just before the eviction of a leader whose packets were late.
#[test]
fn stopping_nodes_outlast_a_slow_leader() {
    assert_kept(Mode::Shrinking, 7754);
}

/// An ephemeral node returned with its disk. The leader waited for ever for it to leave, and removed no other member.
#[test]
fn a_retiring_node_that_returns_holds_up_no_removal() {
    assert_kept(Mode::Mixed, 2786);
}

/// The messages of a congested sender had reached one voter long ago, and had no reply. Its report ended the lease of the other voter.
#[test]
fn a_lacked_message_without_a_reply_costs_no_lease() {
    assert_kept(Mode::HealthyMajority, 5875);
}

/// Three voters became one, which lacked messages of a dead node. The only node that had them exited before that one was evicted.
#[test]
fn a_retiring_node_stays_until_the_last_voter_has_its_messages() {
    assert_kept(Mode::Mixed, 960);
}

/// The origin of a message restarted, and vouched for a member that still lacked it.
#[test]
fn a_restarted_voter_extends_no_lease_of_a_member_that_lacks_its_messages() {
    assert_kept(Mode::Sessions, 1291);
}

/// A node with a hung disk was out of the view. When another one stopped, the leader forgot how far it lagged, and let it enter.
#[test]
fn a_node_with_a_hung_disk_does_not_enter_while_the_log_stands_still() {
    assert_kept(Mode::Sessions, 6380);
}

/// A survivor reported its lost link to the old leader before the next leader had evicted that, and had to leave the view itself.
#[test]
fn the_loss_of_the_leader_fences_no_survivor() {
    for seed in 0..100 {
        // Three hosts with fast disks, of which the first leads as node 1.
        let settings =
            WorldSettings { faults: 15_000 * MILLISECOND, ..WorldSettings::of_seed(20 * seed, None) };
        let mut world = World::new(settings, seed, &[fault(3000, 10_000, Partition(vec![0]))], Keep::All);
        world.run();
        let is_of_survivor = |line: &&str| line.split_whitespace().nth(1) != Some("1");
        let fence = world.trace.lines().filter(is_of_survivor).find(|line| line.contains("fenced:"));
        assert_eq!((fence, world.judge.violation()), (None, None), "seed {seed}");
    }
}

/// Only the node of the client published them, so that they raced with those of other nodes, and died with theirs.
#[test]
fn messages_of_scripts_follow_the_log_under_faults() {
    let seeds = std::env::var("CARILLON_TEST_SEEDS").map_or(5, |count| count.parse().expect("a number"));
    for seed in 0..seeds {
        let (settings, faults) = Mode::Mixed.plan(seed, None);
        let mut world =
            World::new(WorldSettings { has_counter: true, ..settings }, seed, &faults, Keep::Nothing);
        world.run();
        assert_eq!(world.judge.violation(), None, "seed {seed}");
        assert!(world.judge.tally.from_scripts > 0, "seed {seed}");
    }
}

/// A node dropped a copy that came before an earlier one, so the next PUBLISH of the script's client could overtake it.
#[test]
fn a_publish_does_not_overtake_the_message_of_a_script() {
    let faults = [
        fault(1000, 200, Kill(vec![1])),
        fault(1000, 12_000, LateApply(2, 500 * MILLISECOND)),
        fault(1000, 12_000, ThinLink(0, 2, 2000)),
    ];
    assert_counter_is_right(&faults, 14_000);
}

/// A transfer elects the next leader within milliseconds.
#[test]
fn no_read_is_stale_after_a_transfer_of_leadership() {
    let faults = [fault(1000, 1000, Leave(0)), fault(5000, 1000, Leave(1)), fault(9000, 1000, Leave(2))];
    assert_counter_is_right(&faults, 12_000);
}

/// Three nodes whose clients use the counter all the time, for this many milliseconds.
fn assert_counter_is_right(faults: &[Fault], ms: u64) {
    let (publish_every, time) = (30 * MILLISECOND, ms * MILLISECOND);
    for seed in 0..2 {
        let settings =
            WorldSettings { has_counter: true, publish_every, faults: time, ..WorldSettings::of(3) };
        let mut world = World::new(settings, seed, faults, Keep::Nothing);
        world.run();
        assert_eq!(world.judge.violation(), None, "seed {seed}");
    }
}

#[test]
fn earlier_failures_pass() {
    for Case { why, seed, faults } in once_failed() {
        let world = run(seed, &faults);
        assert_eq!(world.judge.violation(), None, "seed {seed} with {faults:?}: {why}");
        assert!(world.judge.tally.answered > 500, "the cluster was idle: {why}");
    }
}

#[test]
fn the_same_seed_gives_the_same_run() {
    for seed in [1, 2, 3, 4, 8] {
        let (settings, faults) = Mode::Mixed.plan(seed, None);
        let trace = |keep| {
            let mut world = World::new(settings, seed, &faults, keep);
            world.run();
            let lines: Vec<String> = world.trace.lines().map(str::to_owned).collect();
            (world.trace.hash(), world.events, lines)
        };
        let (one, other) = (trace(Keep::All), trace(Keep::All));
        assert_eq!(one, other, "seed {seed}");
        assert!(one.2.len() > 100, "the trace says something");
        assert_eq!(trace(Keep::Nothing).0, one.0, "whether it is kept or not");
    }
}

#[test]
fn applications_behind_the_sidecar_notice_no_fault() {
    let (mut heard, mut counts) = (0, 0);
    for seed in 20..40 {
        let (settings, faults) = Mode::Sessions.plan(seed, None);
        let mut world = World::new(settings, seed, &faults, Keep::Nothing);
        world.run();
        assert_eq!(world.judge.violation(), None, "repeat with: simulate --seeds {seed} --mode sessions");
        heard += world.judge.tally.through_sidecar;
        counts += world.judge.tally.counts;
    }
    assert!(heard > 10_000 && counts > 1000, "only {heard} replies and messages, and {counts} counts");
}
