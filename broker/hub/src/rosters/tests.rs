use std::collections::BTreeSet;

use proptest::prelude::*;

use super::{
    subscriber::{ABSENCE, MOVE_TIME},
    *,
};
use crate::{
    ChannelKind,
    SubscriptionKind::{Channel, Pattern},
};

const OWNERS: [Owner; 3] = [(1, 10), (2, 20), (3, 30)];

fn node(own: Owner) -> Rosters {
    let mut rosters = Rosters::new(&RandomState::with_seeds(1, 2, 3, 4));
    rosters.begin(own, 0);
    rosters.follow_view(OWNERS, 0);
    rosters
}

/// One call. Returns whether another one is needed.
fn call(asker: &mut Rosters, peer: &mut Rosters, now: Nanos) -> bool {
    let held = peer.request(&[], now).held;
    let answer = peer.answer(&asker.request(&held, now), now);
    asker.apply(&answer, now);
    answer.has_more || !asker.request(&answer.held, now).parts.is_empty()
}

fn round(asker: &mut Rosters, peer: &mut Rosters, now: Nanos) {
    while call(asker, peer, now) {}
}

fn three() -> [Rosters; 3] {
    let [mut a, mut b, mut c] = OWNERS.map(node);
    round(&mut a, &mut b, 0);
    round(&mut c, &mut a, 0);
    round(&mut b, &mut a, 0);
    [a, b, c]
}

fn session(generation: u64, presence: Presence, since: Nanos) -> Subscriber {
    Subscriber { session: 7, generation, outlives_node: true, presence, since }
}

fn arrive(rosters: &mut Rosters, generation: u64, now: Nanos) {
    rosters.set(generation, session(generation, Presence::Present, now), now);
    rosters.subscribe(generation, Channel, b"a", now);
}

fn count(rosters: &Rosters, now: Nanos) -> (u64, u64) {
    rosters.tally(Channel, b"a", now).sum(std::iter::empty())
}

fn receivers(rosters: &Rosters, published: Nanos) -> u64 {
    rosters.receivers_elsewhere(
        ChannelKind::Channel,
        b"a",
        &Acknowledgements { published, receivers: 0, silent: vec![1, 2, 3] },
    )
}

#[test]
fn a_third_node_passes_on_the_roster_of_a_silent_one() {
    let [mut a, mut b, mut c] = three();
    arrive(&mut a, 1, 0);
    a.subscribe(1, Pattern, b"*", 0);
    round(&mut a, &mut b, 0);
    assert_eq!(count(&c, 0), (0, 0));
    round(&mut c, &mut b, 5);
    assert_eq!((count(&c, 5), receivers(&c, 1)), ((1, 0), 2));
}

#[test]
fn a_session_counts_once_at_each_moment_of_a_move() {
    let [mut a, mut b, mut c] = three();
    arrive(&mut a, 1, 0);
    round(&mut a, &mut b, 0);
    b.set(2, session(2, Presence::Restoring, 10), 10);
    assert_eq!(count(&b, 10), (1, 0), "it has no name here yet");
    arrive(&mut b, 2, 20);
    round(&mut c, &mut b, 30);
    assert_eq!([count(&b, 30), count(&c, 30)], [(1, 0); 2]);
    assert_eq!([19, 20].map(|published| receivers(&b, published)), [1, 0], "then the hub counts it");
    assert_eq!([19, 30].map(|published| receivers(&c, published)), [1, 1]);
    assert!(c.is_unsettled(ChannelKind::Channel, b"a") && !c.is_unsettled(ChannelKind::Channel, b"b"));
    a.set(1, session(1, Presence::Moving, 40), 40);
    a.expire(40 + MOVE_TIME);
    round(&mut a, &mut c, 40 + MOVE_TIME);
    assert!(!c.has_unsettled());
}

#[test]
fn acknowledged_receivers_count_once_although_they_have_left_or_moved() {
    let [mut a, mut b, mut c] = three();
    let of_b = |c: &Rosters, receivers, silent: &[u64]| {
        let acks = Acknowledgements { published: 10, receivers, silent: silent.to_vec() };
        c.receivers_elsewhere(ChannelKind::Channel, b"a", &acks)
    };
    arrive(&mut a, 1, 0);
    round(&mut c, &mut a, 0);
    assert_eq!(of_b(&c, 1, &[1]), 2, "another subscriber has got it, and left");
    arrive(&mut b, 2, 20);
    round(&mut c, &mut b, 20);
    assert_eq!([of_b(&c, 1, &[1]), of_b(&c, 2, &[]), of_b(&c, 0, &[])], [1; 3]);
}

/// It has repeated its SUBSCRIBE at the next node. The stalled one runs the first attempt after the message.
#[test]
fn a_session_counts_although_its_earlier_connection_has_lacked_the_name() {
    for subscribes_late in [false, true] {
        let [mut a, mut b, _] = three();
        a.set(1, session(1, Presence::Present, 0), 0);
        arrive(&mut b, 2, 0);
        if subscribes_late {
            a.subscribe(1, Channel, b"a", 20);
        }
        round(&mut a, &mut b, 30);
        assert_eq!(receivers(&a, 10), 1);
    }
}

#[test]
fn a_session_that_is_being_restored_counts_once() {
    let [mut a, mut b, _] = three();
    arrive(&mut a, 1, 0);
    round(&mut a, &mut b, 0);
    b.set(2, session(2, Presence::Restoring, 10), 10);
    b.subscribe(2, Channel, b"a", 10);
    assert!(b.is_unsettled(ChannelKind::Channel, b"a"));
    assert_eq!([9, 10].map(|published| receivers(&b, published)), [1, 0]);
}

#[test]
fn a_node_can_return_to_an_earlier_incarnation() {
    let [mut a, mut b, _] = three();
    a.begin((1, 11), 0);
    a.begin(OWNERS[0], 0);
    assert_eq!(a.all.len(), OWNERS.len(), "the failed attempt leaves nothing");
    arrive(&mut a, 1, 2 * ABSENCE);
    round(&mut a, &mut b, 2 * ABSENCE);
    assert_eq!([count(&a, 2 * ABSENCE), count(&b, 2 * ABSENCE)], [(1, 0); 2]);
}

#[test]
fn an_older_copy_replaces_a_partial_one_when_the_owner_ends() {
    let [mut a, mut b, mut c] = OWNERS.map(node);
    arrive(&mut a, 1, 0);
    round(&mut a, &mut b, 0);
    (0..5000_u32).for_each(|number| a.subscribe(1, Channel, &number.to_le_bytes(), 0));
    assert!(call(&mut c, &mut a, 0));
    c.note_ended(OWNERS[0], 0);
    round(&mut c, &mut b, 0);
    assert!(c.knows(OWNERS[0]) && count(&c, 0) == (1, 0));
}

#[test]
fn a_count_waits_for_a_session_that_has_left_without_a_word() {
    let [mut a, ..] = three();
    arrive(&mut a, 1, 0);
    a.set(1, session(1, Presence::Moving, 10), 10);
    assert!(!a.unsubscribe(1, Channel, b"a"));
    a.quit(2, session(2, Presence::Quit, 10), 10);
    assert_eq!([9, 10].map(|time| a.names(Channel, 0, time + MOVE_TIME).expect("a part").0.len()), [1, 0]);
    assert_eq!([9, 10].map(|time| count(&a, time + MOVE_TIME)), [(0, 1), (0, 0)]);
    assert_eq!([9, 10].map(|published| receivers(&a, published)), [0, 1]);
    assert_eq!(a.receivers_just_left(ChannelKind::Channel, b"a", 10), 1);
    assert_eq!((a.expire(10 + MOVE_TIME), a.presence(1)), (0, None));
}

#[test]
fn a_stranded_subscriber_counts_until_it_is_given_up() {
    let [mut a, mut b, _] = three();
    arrive(&mut a, 1, 0);
    round(&mut a, &mut b, 0);
    b.follow_view(OWNERS[1..].iter().copied(), 0);
    let mut restarted = Rosters::new(&RandomState::with_seeds(1, 2, 3, 4));
    round(&mut restarted, &mut b, ABSENCE / 2);
    for mut rosters in [b, restarted] {
        assert_eq!([1, 0].map(|early| count(&rosters, ABSENCE - early)), [(1, 0), (0, 0)]);
        assert_eq!([ABSENCE - 1, ABSENCE, ABSENCE].map(|now| rosters.expire(now)), [0, 1, 0]);
        assert!(!rosters.free_some() && rosters.entries.is_empty());
    }
}

#[test]
fn an_old_copy_does_not_bring_back_a_session_that_has_quit() {
    let [mut a, mut b, mut c] = three();
    arrive(&mut a, 1, 0);
    round(&mut a, &mut b, 0);
    b.quit(2, session(2, Presence::Quit, 10), 10);
    round(&mut c, &mut b, 10);
    round(&mut c, &mut a, 10);
    assert_eq!([count(&b, 10), count(&c, 10)], [(0, 0); 2]);
}

/// The others have long forgotten that the session has moved and quit.
#[test]
fn a_node_that_was_paused_for_long_brings_back_nobody() {
    let [mut a, mut b, _] = three();
    a.note_lease(5);
    arrive(&mut a, 1, 0);
    a.begin((1, 11), 2 * ABSENCE);
    round(&mut b, &mut a, 2 * ABSENCE);
    assert_eq!([count(&a, 2 * ABSENCE), count(&b, 2 * ABSENCE)], [(0, 0); 2]);
}

#[test]
fn a_node_that_was_away_does_not_shorten_the_time_of_a_stranded_subscriber() {
    for away in [ABSENCE / 2, 2 * ABSENCE] {
        let [mut a, mut b, mut c] = three();
        arrive(&mut a, 1, 0);
        round(&mut a, &mut b, 0);
        round(&mut a, &mut c, 0);
        c.note_lease(1);
        [&mut b, &mut c].into_iter().for_each(|one| one.follow_view(OWNERS[1..].iter().copied(), away));
        round(&mut c, &mut b, away);
        assert_eq!(count(&c, away + ABSENCE - 1), (1, 0));
    }
}

#[test]
fn a_subscriber_without_a_session_ends_with_its_node() {
    let [mut a, mut b, _] = three();
    a.set(1, Subscriber { presence: Presence::Present, ..Subscriber::default() }, 0);
    a.subscribe(1, Channel, b"a", 0);
    round(&mut a, &mut b, 0);
    assert_eq!((b.tally(Channel, b"a", 0).bound_to, receivers(&b, 0)), (vec![OWNERS[0]], 1));
    b.note_ended(OWNERS[0], 0);
    assert!(b.tally(Channel, b"a", 0).is_reconnecting && b.awaits_reconnects(0));
    assert_eq!((b.tally(Channel, b"a", MOVE_TIME), receivers(&b, 0)), (Tally::default(), 0));
}

fn names_of(rosters: &Rosters, owner: Owner) -> BTreeSet<(u64, Vec<u8>)> {
    let of_client = |(client, slot): (&u64, &Slot)| {
        let names = rosters.entries[*slot].names.keys();
        names.map(|(kind, topic)| (*client, rosters.tables.name(*kind, *topic).to_vec())).collect::<Vec<_>>()
    };
    rosters.all[&owner].clients.iter().flat_map(of_client).collect()
}

#[test]
fn a_copy_that_is_too_far_behind_begins_anew_in_parts() {
    let [mut a, mut b, _] = three();
    let names = || (0..2 * REMOVALS_MAX).map(|number| number.to_string().into_bytes());
    arrive(&mut a, 1, 0);
    names().for_each(|name| a.subscribe(1, Channel, &name, 0));
    round(&mut a, &mut b, 0);
    names().skip(REMOVALS_MAX / 2).for_each(|name| assert!(a.unsubscribe(1, Channel, &name)));
    assert!(call(&mut b, &mut a, 0) && !b.knows(OWNERS[0]));
    assert!(a.unsubscribe(1, Channel, b"0"));
    round(&mut b, &mut a, 0);
    while b.free_some() {}
    assert!(b.knows(OWNERS[0]) && names_of(&b, OWNERS[0]) == names_of(&a, OWNERS[0]));
    assert_eq!((count(&b, 0), b.entries.len()), ((1, 0), 1));
}

proptest! {
    /// Names of 50 KB split the changes into parts, and answers arrive late, in any order.
    #[test]
    fn all_copies_end_like_their_rosters(steps in prop::collection::vec((0..7_u8, 0..3_usize, 0..3_u64, 0..4_u8), 0..120)) {
        let (mut nodes, mut late) = (OWNERS.map(node), Vec::new());
        let who = Subscriber { presence: Presence::Present, ..Subscriber::default() };
        for (what, at, client, number) in steps {
            let (name, other) = (vec![number; 50_000], (at + 1 + number as usize % 2) % 3);
            match what {
                0..3 if !nodes[at].unsubscribe(client, Channel, &name) => {
                    nodes[at].set(client, who, 0);
                    nodes[at].subscribe(client, Channel, &name, 0);
                }
                3 => nodes[at].quit(client, who, 0),
                4 => {
                    let request = nodes[at].request(&[], 0);
                    late.push((at, nodes[other].answer(&request, 0)));
                }
                5 if !late.is_empty() => {
                    let (to, answer) = late.swap_remove(number as usize % late.len());
                    nodes[to].apply(&answer, 0);
                }
                _ => _ = nodes[at].free_some(),
            }
        }
        let [a, b, c] = &mut nodes;
        round(a, b, 0);
        round(c, a, 0);
        round(b, a, 0);
        for (own, owner) in nodes.iter().zip(OWNERS) {
            prop_assert!(nodes.iter().all(|copy| copy.knows(owner) && names_of(copy, owner) == names_of(own, owner)));
        }
    }
}
