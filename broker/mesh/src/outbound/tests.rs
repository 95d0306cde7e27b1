use super::*;
use crate::RecentBounds;

const GRACE: Nanos = 50;
const EVICTION: Nanos = 3000;
const SLOW: Nanos = EVICTION / 4;

/// It takes 100 bytes in a ring.
const FRAME: [u8; 100 - crate::ring::ENTRY_BYTES] = [0; 100 - crate::ring::ENTRY_BYTES];

fn outbound(peers: &[u64], voters: &[u64]) -> Outbound<u32> {
    let recent = RecentBounds { bytes_max: 0, time: 10 };
    let settings = ExchangeSettings {
        grace: GRACE,
        unacked_bytes_max: 32_000,
        lease: 2000,
        eviction: EVICTION,
        ring_time: 0,
        recent,
    };
    let mut outbound = Outbound::new(1, settings);
    install(&mut outbound, peers, voters);
    outbound
}

fn install(outbound: &mut Outbound<u32>, peers: &[u64], voters: &[u64]) {
    let members = peers.iter().map(|peer| (*peer, *peer * 10)).chain([(1, 10)]).collect();
    outbound.install(&View { epoch: 1, members }, voters.iter().copied().collect(), 0);
}

fn completed(outbound: &mut Outbound<u32>, now: Nanos) -> Vec<(u32, u64)> {
    let mut answered = Vec::new();
    outbound.complete(now, &mut answered);
    answered.iter().map(|one| (one.ticket, one.receivers)).collect()
}

#[test]
fn a_publish_is_answered_with_all_receivers_when_all_nodes_have_it() {
    let mut outbound = outbound(&[2, 3], &[1, 2, 3]);
    outbound.publish("a".into(), 0, 100, 0);
    outbound.publish("b".into(), 0, 101, 0);
    assert!(outbound.ack(2, 20, 2, &[1, 2]));
    assert!(completed(&mut outbound, 1).is_empty(), "node 3 keeps up and is waited for");
    assert!(outbound.ack(3, 30, 1, &[4]));
    assert_eq!(completed(&mut outbound, 2), [(100, 5)]);
    assert!(outbound.ack(3, 30, 2, &[8]));
    assert_eq!(completed(&mut outbound, 3), [(101, 10)]);
    assert_eq!((outbound.ring.needed_bytes(), outbound.stable()), (0, 2), "all have it");
}

#[test]
fn after_the_grace_a_majority_is_enough_until_the_slow_node_has_caught_up() {
    let mut outbound = outbound(&[2, 3], &[1, 2, 3]);
    outbound.publish("a".into(), 0, 100, 0);
    assert!(outbound.ack(2, 20, 1, &[1]));
    assert!(completed(&mut outbound, GRACE - 1).is_empty());
    assert_eq!(completed(&mut outbound, GRACE), [(100, 1)]);
    outbound.publish("b".into(), 0, 101, GRACE);
    assert!(outbound.ack(2, 20, 2, &[1]));
    assert_eq!(completed(&mut outbound, GRACE), [(101, 1)], "without a grace of its own");
    assert!(outbound.ack(3, 30, 2, &[1, 1]));
    outbound.publish("c".into(), 0, 102, GRACE + 2);
    assert!(outbound.ack(2, 20, 3, &[1]));
    assert!(completed(&mut outbound, GRACE + 2).is_empty(), "node 3 has caught up: it is waited for again");
}

#[test]
fn a_sender_is_stranded_when_a_majority_of_changed_voters_lacks_a_message_with_a_reply() {
    let mut outbound = outbound(&[2, 3, 4], &[1, 2, 3]);
    outbound.publish("a".into(), 0, 100, 0);
    outbound.tick(0);
    assert!(!outbound.is_stranded(EVICTION), "it has no reply");
    assert!(outbound.ack(2, 20, 1, &[1]));
    assert_eq!(completed(&mut outbound, GRACE), [(100, 1)]);
    install(&mut outbound, &[3, 4], &[1, 2, 3]);
    assert!(!outbound.is_stranded(EVICTION), "node 3 needs this node to vouch for it");
    install(&mut outbound, &[3, 4], &[1, 3, 4]);
    assert_eq!([EVICTION - 1, EVICTION].map(|now| outbound.is_stranded(now)), [false, true]);
    assert!(outbound.ack(4, 40, 1, &[1]));
    assert!(!outbound.is_stranded(EVICTION));
    install(&mut outbound, &[3, 4], &[3]);
    outbound.give_up((3, 30));
    assert!(outbound.is_stranded(GRACE), "it will never get the message");
}

/// It had to have all messages at one moment. Under constant load this never happened, and replies lacked its receivers for ever.
#[test]
fn a_slow_node_catches_up_under_constant_load() {
    let mut outbound = outbound(&[2, 3], &[1, 2, 3]);
    let mut answered = Vec::new();
    for number in 1..20 {
        let now = number * GRACE / 10;
        outbound.publish("a".into(), 0, number as u32, now);
        assert!(outbound.ack(2, 20, number, &[1]));
        if number > 12 {
            assert!(outbound.ack(3, 30, number - 1, &[1]));
        }
        answered.extend(completed(&mut outbound, now));
    }
    let receivers: Vec<u64> = answered.iter().map(|(_, receivers)| *receivers).collect();
    assert!(receivers.contains(&1), "nobody waited while it was silent");
    assert_eq!(receivers.last(), Some(&2), "{receivers:?}");
}

#[test]
fn without_a_majority_no_publish_is_answered() {
    let mut outbound = outbound(&[2, 3], &[1, 2, 3]);
    outbound.publish("a".into(), 0, 100, 0);
    assert!(completed(&mut outbound, 1000 * GRACE).is_empty());
    install(&mut outbound, &[], &[1, 2, 3]);
    assert!(completed(&mut outbound, 1000 * GRACE).is_empty(), "a view alone does not make a majority");
    install(&mut outbound, &[], &[1]);
    assert_eq!(completed(&mut outbound, 1000 * GRACE), [(100, 0)]);
}

#[test]
fn a_new_peer_must_acknowledge_unanswered_messages_and_a_returning_one_those_it_lacks() {
    let mut outbound = outbound(&[2], &[1, 2]);
    for ticket in 100..103 {
        outbound.publish("a".into(), 0, ticket, 0);
    }
    assert!(outbound.ack(2, 20, 1, &[0]));
    assert_eq!(completed(&mut outbound, 1), [(100, 0)]);
    install(&mut outbound, &[2, 3], &[1, 2]);
    assert_eq!(outbound.resume(3, 30, None), Some((2, 1)));
    assert_eq!(outbound.resume(2, 20, Some(2)), Some((3, 1)), "it has more than it could acknowledge");
    assert_eq!(outbound.resume(2, 20, Some(0)), None, "it cannot have less");
    assert_eq!(outbound.resume(2, 21, None), None, "another incarnation is not in the view");
    assert_eq!(outbound.resume(3, 30, Some(9)), None, "nobody has what was never sent");
}

/// Without peers it once stored everything, until publishers had to wait.
#[test]
fn a_single_node_needs_no_answered_messages() {
    let mut outbound = outbound(&[], &[1]);
    for ticket in 0..100 {
        outbound.publish(Bytes::from_static(&FRAME), 0, ticket, 0);
        assert_eq!(completed(&mut outbound, 0), [(ticket, 0)]);
    }
    assert!(!outbound.is_full());
    assert_eq!(outbound.ring.needed_bytes(), 0);
}

#[test]
fn messages_kept_for_resuming_clients_delay_no_publisher() {
    let mut outbound = outbound(&[2], &[1, 2]);
    for number in 1..=30 {
        outbound.publish(Bytes::from_static(&FRAME), number, 0, 0);
        assert!(outbound.ack(2, 20, number, &[0]));
        completed(&mut outbound, 0);
    }
    assert_eq!((outbound.ring.recent_bytes(), outbound.ring.oldest_recent()), (3000, Some(1)));
    assert!(!outbound.is_full() && outbound.has_room());
    for number in 31..=351 {
        outbound.publish(Bytes::from_static(&FRAME), number, 0, 0);
    }
    assert!(outbound.is_full(), "what is not acknowledged does");
    for now in [100, 110, 120] {
        outbound.tick(now);
    }
    assert_eq!(outbound.ring.first(), 31, "age does not take what the peer needs");
}

/// A peer with a slow network sent an acknowledgement from time to time and was never late, although its
/// subscribers were late by more than ten seconds.
#[test]
fn slow_acknowledgements_still_count_as_lag() {
    let mut outbound = outbound(&[2, 3], &[1, 2, 3]);
    for second in 0..10_u64 {
        outbound.publish("a".into(), 0, 0, second * 1000);
        outbound.tick(second * 1000);
        assert!(outbound.ack(2, 20, second + 1, &[0]));
        // Node 3 receives one of two messages.
        assert!(outbound.ack(3, 30, second / 2, &[]));
        completed(&mut outbound, second * 1000 + GRACE);
    }
    assert_eq!(outbound.laggards(9000).collect::<Vec<_>>(), [(3, 30)]);
    assert_eq!(outbound.lags(9000).find(|(node, _)| *node == 3).map(|(_, lag)| lag.messages), Some(6));
    assert_eq!(outbound.given_up().count(), 0);
    assert!(outbound.ack(3, 30, 10, &[]));
    assert_eq!(outbound.laggards(9000).count(), 0);
}

fn fill(outbound: &mut Outbound<u32>, now: Nanos) {
    while !outbound.is_full() {
        outbound.publish(Bytes::from_static(&[0; 10]), 0, 0, now);
    }
}

/// Node 2 has all messages, and the grace period for node 3 is over.
fn leave_behind(outbound: &mut Outbound<u32>, now: Nanos) {
    let last = outbound.last();
    assert!(outbound.ack(2, 20, last, &[]));
    (0..2).for_each(|_| drop(completed(outbound, now + GRACE)));
}

#[test]
fn a_peer_that_fills_the_backlog_is_reported_and_given_up_only_on_request() {
    let mut outbound = outbound(&[2, 3], &[1, 2, 3]);
    fill(&mut outbound, 0);
    leave_behind(&mut outbound, 0);
    assert!(
        !outbound.is_filled_by_a_peer(33 * GRACE - 1),
        "a burst needs a grace period for each of 32 steps"
    );
    assert_eq!(outbound.laggards(33 * GRACE).collect::<Vec<_>>(), [(3, 30)]);
    outbound.tick(EVICTION);
    assert_eq!((outbound.given_up().count(), outbound.has_room()), (0, false));
    outbound.give_up((3, 30));
    assert!(outbound.has_room());
    assert_eq!(outbound.resume(3, 30, Some(0)), None, "it gets nothing more");
    assert_eq!(
        outbound.laggards(EVICTION).collect::<Vec<_>>(),
        [(3, 30)],
        "the next leader must know it, too"
    );
    install(&mut outbound, &[2], &[1, 2, 3]);
    assert_eq!(outbound.given_up().count(), 0);
}

#[test]
fn a_peer_that_pauses_during_a_flood_is_not_reported_at_once() {
    let mut outbound = outbound(&[2, 3], &[1, 2, 3]);
    outbound.publish("a".into(), 0, 0, 0);
    leave_behind(&mut outbound, 0);
    fill(&mut outbound, GRACE);
    leave_behind(&mut outbound, GRACE);
    assert_eq!([SLOW - 1, SLOW].map(|time| outbound.is_filled_by_a_peer(GRACE + time)), [false, true]);
}

/// A flood slowed all peers at once. The one that lacked the last answered message was reported before a tick had measured the others.
#[test]
fn a_peer_is_not_reported_while_the_majority_stands_still_too() {
    let mut outbound = outbound(&[2, 3], &[1, 2, 3]);
    outbound.publish("a".into(), 0, 0, 0);
    leave_behind(&mut outbound, 0);
    fill(&mut outbound, 2 * GRACE);
    assert!(!outbound.is_filled_by_a_peer(GRACE + SLOW));
}

/// The other nodes complete its messages if this node must leave.
#[test]
fn messages_that_a_dropped_peer_lacks_are_not_stable() {
    let mut outbound = outbound(&[2, 3], &[1, 2, 3]);
    outbound.publish("a".into(), 0, 0, 0);
    assert!(outbound.ack(2, 20, 1, &[]) && outbound.ack(3, 30, 1, &[]));
    completed(&mut outbound, 0);
    fill(&mut outbound, 0);
    leave_behind(&mut outbound, 0);
    outbound.give_up((3, 30));
    assert_eq!((outbound.has_room(), outbound.stable()), (true, 1));
}

/// Under more load than they could carry, all nodes gave each other up.
#[test]
fn the_slowest_of_equal_peers_sets_the_pace() {
    let mut outbound = outbound(&[2, 3], &[1, 2, 3]);
    // It needs two thirds of the eviction time for the backlog.
    for round in 0..200_u64 {
        let now = round * GRACE;
        fill(&mut outbound, now);
        outbound.tick(now);
        leave_behind(&mut outbound, now);
        assert!(outbound.ack(3, 30, 11 * (round + 1), &[]));
        assert_eq!(outbound.laggards(now + GRACE).count(), 0, "round {round}");
    }
}

/// A node with a thin uplink accused its healthy receivers.
#[test]
fn with_a_slow_majority_publishers_wait_and_nobody_is_reported() {
    let mut outbound = outbound(&[2, 3], &[1, 2, 3]);
    (0..60).for_each(|_| _ = outbound.publish("a".into(), 0, 0, 0));
    for second in 1..=30 {
        let now = second * 1000;
        outbound.tick(now);
        assert!(outbound.is_full() && !outbound.has_room());
        assert_eq!(outbound.laggards(now).count(), 0, "after {second} s");
        assert!(outbound.ack(2, 20, (3 * second).min(60), &[]) && outbound.ack(3, 30, 2 * second, &[]));
        assert_eq!(completed(&mut outbound, now).len(), 2, "replies wait for both");
    }
    assert!(!outbound.is_full() && outbound.has_room());
}

#[test]
fn a_silent_peer_is_reported_after_a_congestion() {
    let mut outbound = outbound(&[2, 3], &[1, 2, 3]);
    outbound.publish("a".into(), 0, 0, 0);
    [0, 1000].into_iter().for_each(|now| outbound.tick(now));
    leave_behind(&mut outbound, 1000);
    assert_eq!(outbound.laggards(2000 + EVICTION - 1).count(), 0);
    assert_eq!(outbound.laggards(2000 + EVICTION).collect::<Vec<_>>(), [(3, 30)]);
    outbound.give_up((3, 30));
    assert_eq!((completed(&mut outbound, 6000).len(), outbound.has_room()), (1, true));
}

/// A node that entered the view inherited the age of the backlog, and was accused at once.
#[test]
fn the_lag_of_a_new_peer_begins_when_it_enters() {
    let mut outbound = outbound(&[2], &[1, 2, 3]);
    outbound.publish("a".into(), 0, 0, 0);
    outbound.tick(0);
    let view = View { epoch: 2, members: [(1, 10), (2, 20), (3, 30)].into() };
    outbound.install(&view, [1, 2, 3].into(), 9000);
    leave_behind(&mut outbound, 9000);
    assert_eq!([EVICTION - 1, EVICTION].map(|time| outbound.laggards(9000 + time).count()), [0, 1]);
}

#[test]
fn an_acknowledgement_of_an_unsent_message_is_rejected() {
    let mut outbound = outbound(&[2], &[1, 2]);
    outbound.publish("a".into(), 0, 100, 0);
    assert!(!outbound.ack(2, 20, 2, &[1, 1]));
    assert!(!outbound.ack(2, 20, 1, &[1, 1]), "more counts than messages");
    assert!(outbound.ack(9, 90, 7, &[]), "a node outside the view is not listened to");
}
