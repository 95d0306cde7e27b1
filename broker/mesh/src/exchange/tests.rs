use bytes::Bytes;
use carillon_proto::{
    message::Message,
    peer::{Ack, CompletionFetchReply, DataStart, PublishRef, reply, request},
    position::{Cursor, Origin, Position, Stamp},
};

use super::{
    Ask, AskFor, CompletionStep, Exchange, ExchangeSettings, Held, LossReason, NodeIncarnation, OriginReport,
    PlaneEvent, PublishOptions, completion::PAUSE, epoch_of, streams::ACK_DELAY,
};
use crate::{Inbound, Nanos, RecentBounds, View, Voters, ring::held_bytes};

pub(super) const EVICTION: Nanos = 3_500_000_000;

pub(super) const SETTINGS: ExchangeSettings = ExchangeSettings {
    grace: 50_000_000,
    unacked_bytes_max: 1024,
    lease: 2_500_000_000,
    eviction: EVICTION,
    ring_time: 3 * EVICTION,
    recent: RecentBounds { bytes_max: 4096, time: 1_000_000_000 },
};

pub(super) fn view(epoch: u64, members: &[NodeIncarnation]) -> View {
    View { epoch, members: members.iter().copied().collect() }
}

/// Node 1 in a view of three, with this many messages of node 3.
fn one_of_three(voters: Voters, messages_of_3: u64) -> Exchange<u32> {
    let mut exchange = Exchange::new(SETTINGS);
    exchange.begin(1, 10, 0);
    exchange.install(view(4, &[(1, 10), (2, 20)]), voters.clone(), 0);
    assert!(exchange.start((2, 20), 1));
    exchange.install(view(5, &[(1, 10), (2, 20), (3, 30)]), voters, 0);
    for _ in 0..messages_of_3 {
        exchange.keep((3, 30), Bytes::from_static(b"x"), 0, (0, 0));
    }
    exchange
}

fn asks(exchange: &mut Exchange<u32>, now: Nanos) -> Vec<Ask> {
    let only_asks = |step| match step {
        CompletionStep::Ask(ask) => ask,
        other => panic!("not a question: {other:?}"),
    };
    exchange.advance(now).into_iter().map(only_asks).collect()
}

#[test]
fn missing_messages_are_taken_from_another_survivor() {
    let mut exchange = one_of_three([1, 2, 3].into(), 2);
    exchange.install(view(6, &[(1, 10), (2, 20)]), [1, 2, 3].into(), 0);
    let ask = asks(&mut exchange, 0)[0];
    assert_eq!((ask.to, ask.about, ask.epoch, ask.what), (2, (3, 30), 6, AskFor::Held));
    assert!(asks(&mut exchange, 0).is_empty(), "the answer is awaited");
    exchange.take_held(&ask, Held { last: Some(4) }, 1);
    let ask = asks(&mut exchange, 1)[0];
    assert_eq!(ask.what, AskFor::Messages(3));
    for number in [3, 4] {
        assert!(exchange.is_missing(&ask, number));
        exchange.keep_missing((3, 30), Bytes::from_static(b"y"), 0);
    }
    exchange.given(&ask, true, 2);
    assert_eq!(exchange.advance(2), [CompletionStep::Complete((3, 30), 2)]);
    assert_eq!((exchange.holds((3, 30)).last, exchange.next_ask(0)), (Some(4), None));
}

/// The answer to a request to enter was lost. The node requested another incarnation, and then the log added
/// the first one. The node served at once, and treated the others as new nodes that start with their first
/// message.
#[test]
fn a_new_member_waits_for_those_before_it() {
    let mut exchange = Exchange::<u32>::new(SETTINGS);
    exchange.begin(1, 11, 0);
    let with_earlier_attempt = view(5, &[(1, 10), (2, 20)]);
    exchange.install(with_earlier_attempt.clone(), [1, 2].into(), 0);
    exchange.begin(1, 10, 0);
    assert!(!exchange.is_complete(), "it has heard of nobody yet");
    exchange.install(with_earlier_attempt, [1, 2].into(), 0);
    assert!(!exchange.is_complete(), "node 2 has not said where it starts");
    assert!(exchange.start((2, 20), 104));
    assert!(exchange.is_complete());
}

/// Two followers could not reach each other. One returned as a new incarnation. The other also asked it about
/// the messages of its old incarnation, could not reach it, and after 30 seconds treated the completion as
/// complete: 584 messages were lost without an error.
#[test]
fn a_new_incarnation_is_not_asked_for_earlier_messages() {
    let mut exchange = one_of_three([1, 2, 3].into(), 2);
    exchange.install(view(6, &[(1, 10), (2, 20), (3, 31)]), [1, 2, 3].into(), 0);
    let ask = asks(&mut exchange, 0)[0];
    assert_eq!(ask.to, 2);
    exchange.take_held(&ask, Held { last: Some(2) }, 1);
    assert_eq!(exchange.advance(1), [CompletionStep::Complete((3, 30), 0)]);
}

/// A script's message overtook earlier ones of its connection at a member that had not installed the view with their origin.
#[test]
fn a_member_in_an_older_view_does_not_confirm_a_message() {
    let query = one_of_three([1, 2, 3].into(), 1).query_for(stamp((3, 30), 1));
    let mut late = Exchange::<u32>::new(SETTINGS);
    late.begin(2, 20, 0);
    late.install(view(4, &[(1, 10), (2, 20)]), [1, 2, 3].into(), 0);
    assert_eq!(late.answer_query(&query).awaited, 0, "it would say that the message never comes");
    assert!(
        late.view().epoch < epoch_of(&request::Kind::CompletionQuery(query.clone())),
        "the question waits"
    );
    late.install(view(5, &[(1, 10), (2, 20), (3, 30)]), [1, 2, 3].into(), 0);
    assert_eq!(late.answer_query(&query).awaited, 1);
}

#[test]
fn an_unfinished_completion_never_expires() {
    let mut exchange = one_of_three([1, 2, 3].into(), 2);
    exchange.install(view(6, &[(1, 10), (2, 20)]), [1, 2, 3].into(), 0);
    let ask = asks(&mut exchange, 0)[0];
    exchange.unanswered(&ask, 1);
    assert_eq!(exchange.next_ask(0), Some(1 + 20_000_000));
    let limit = EVICTION + EVICTION / 2;
    exchange.tick(limit - 1);
    let ask = asks(&mut exchange, limit - 1)[0];
    exchange.unanswered(&ask, limit - 1);
    assert_eq!(exchange.advance(limit), [CompletionStep::Lost((3, 30), LossReason::Unanswered(2))]);
    exchange.tick(100 * EVICTION);
    assert_eq!(exchange.advance(100 * EVICTION), []);
}

/// A node left, and another one died at the same moment. The others disconnected all their clients just when
/// the dead one left the view.
#[test]
fn a_crash_during_a_completion_fences_no_other_node() {
    let mut exchange = one_of_three([1, 2, 3].into(), 2);
    exchange.install(view(6, &[(1, 10), (2, 20)]), [1, 2, 3].into(), 0);
    let ask = asks(&mut exchange, 0)[0];
    exchange.unanswered(&ask, EVICTION - 1);
    let removed = EVICTION + EVICTION / 4;
    assert!(!exchange.advance(removed).iter().any(|step| matches!(step, CompletionStep::Lost(..))));
}

#[test]
fn messages_are_completed_although_another_node_is_silent() {
    let mut exchange = one_of_three([1, 2, 3].into(), 0);
    let members = [(1, 10), (2, 20), (3, 30), (4, 40)];
    exchange.install(view(6, &members), [1, 2, 3].into(), 0);
    exchange.install(view(7, &[(1, 10), (2, 20), (4, 40)]), [1, 2, 3].into(), 0);
    let asked = asks(&mut exchange, 0);
    exchange.unanswered(&asked[0], 1);
    exchange.take_held(&asked[1], Held { last: Some(1) }, 1);
    let ask = asks(&mut exchange, 1)[0];
    assert_eq!((ask.to, ask.what), (4, AskFor::Messages(1)));
    exchange.keep_missing((3, 30), Bytes::from_static(b"y"), 0);
    exchange.given(&ask, true, 2);
    let ask = asks(&mut exchange, 30_000_000)[0];
    exchange.take_held(&ask, Held { last: Some(0) }, 30_000_000);
    assert_eq!(exchange.advance(30_000_000), [CompletionStep::Complete((3, 30), 1)]);
}

#[test]
fn messages_are_lost_when_a_majority_of_holders_is_gone() {
    let mut exchange = one_of_three([1, 2, 3].into(), 0);
    exchange.install(view(7, &[(1, 10), (2, 21)]), [1, 2, 3].into(), 0);
    // Node 2 does not know its own earlier messages, and node 3 has left.
    let lost = |key| CompletionStep::Lost(key, LossReason::HoldersGone);
    assert_eq!(exchange.advance(0), [lost((2, 20)), lost((3, 30))]);
}

/// Before its fence, the node recorded an end of the origin, which would have hidden a gap from resuming clients.
#[test]
fn skipped_views_prove_no_end_of_an_origin() {
    let mut exchange = one_of_three([1, 2, 3, 4, 5].into(), 2);
    exchange.install(view(9, &[(1, 10), (4, 40)]), [1, 2, 3, 4, 5].into(), 0);
    let lost = [(2, 20), (3, 30)].map(|origin| CompletionStep::Lost(origin, LossReason::HoldersGone));
    assert_eq!(exchange.advance(0), lost);
}

/// Found by the simulation. Two nodes that were cut off together continued to publish. One of them returned,
/// and sent messages of the other to a node whose completion was in progress; the remaining nodes did not
/// have them.
#[test]
fn a_restarted_node_is_not_asked() {
    let mut exchange = one_of_three([1, 2, 3].into(), 0);
    let members = [(1, 10), (2, 20), (3, 30), (4, 40)];
    exchange.install(view(6, &members), [1, 2, 3].into(), 0);
    exchange.install(view(7, &[(1, 10), (2, 20), (4, 40)]), [1, 2, 3].into(), 0);
    exchange.install(view(8, &[(1, 10), (2, 20), (4, 41)]), [1, 2, 3].into(), 0);
    let asked: Vec<(u64, NodeIncarnation)> =
        asks(&mut exchange, 0).iter().map(|ask| (ask.to, ask.about)).collect();
    assert_eq!(asked, [(2, (3, 30)), (2, (4, 40))]);
}

/// Nodes 1 to 3 vote while 4 and 5 are being added. Node 3 needed only node 2 for a majority then.
#[test]
fn holders_are_counted_per_configuration() {
    let joint = Voters::new([[1, 2, 3].into(), [1, 2, 3, 4, 5].into()]);
    let mut exchange = one_of_three([1, 2, 3].into(), 0);
    let members = [(1, 10), (2, 20), (3, 30), (4, 40), (5, 50)];
    exchange.install(view(6, &members), joint, 0);
    for node in [4, 5] {
        assert!(exchange.start((node, node * 10), 1));
    }
    // The change is complete here, but the publisher may not have known it.
    exchange.install(view(6, &members), [1, 2, 3, 4, 5].into(), 1);
    exchange.install(view(7, &[(1, 10), (4, 40), (5, 50)]), [1, 2, 3, 4, 5].into(), 2);
    for ask in asks(&mut exchange, 2) {
        exchange.take_held(&ask, Held { last: Some(0) }, 3);
    }
    let lost = |key| CompletionStep::Lost(key, LossReason::HoldersGone);
    assert_eq!(exchange.advance(3), [lost((2, 20)), lost((3, 30))]);
}

#[test]
fn former_voters_do_not_count() {
    let mut exchange = one_of_three([1, 2, 3].into(), 0);
    let members = [(1, 10), (2, 20), (3, 30), (4, 40), (5, 50)];
    exchange.install(view(6, &members), [1, 2, 3, 4, 5].into(), 0);
    exchange.tick(SETTINGS.ring_time);
    exchange.install(view(7, &[(1, 10), (4, 40), (5, 50)]), [1, 2, 3, 4, 5].into(), SETTINGS.ring_time);
    for ask in asks(&mut exchange, SETTINGS.ring_time) {
        exchange.take_held(&ask, Held { last: Some(0) }, SETTINGS.ring_time);
    }
    let complete = |key| CompletionStep::Complete(key, 0);
    assert_eq!(exchange.advance(SETTINGS.ring_time), [complete((2, 20)), complete((3, 30))]);
}

/// The origin of a message that only former voters had was evicted late, after a stall of the disks. Nobody noticed the loss.
#[test]
fn former_voters_count_until_the_origin_announces_later_ones() {
    let mut exchange = one_of_three(Voters::from([3]).at(4), 0);
    exchange.note_report((3, 30), OriginReport { voters: 4, stable: 0 });
    let (voters, late) = (Voters::from([1, 2, 3]).at(9), 2 * SETTINGS.ring_time);
    exchange.install(view(5, &[(1, 10), (2, 20), (3, 30)]), voters.clone(), 0);
    exchange.tick(late);
    exchange.install(view(6, &[(1, 10), (2, 20)]), voters, late);
    let ask = asks(&mut exchange, late)[0];
    exchange.take_held(&ask, Held { last: Some(0) }, late);
    assert_eq!(exchange.advance(late), [CompletionStep::Lost((3, 30), LossReason::HoldersGone)]);
}

/// A receiver lagged while the voters changed, and the origin published nothing more. The former voters counted for ever.
#[test]
fn former_voters_end_when_the_backlog_of_a_quiet_origin_has_arrived() {
    let mut exchange = one_of_three(Voters::from([3]).at(4), 0);
    exchange.install(exchange.view().clone(), Voters::from([1, 2, 3]).at(9), 0);
    exchange.note_report((2, 20), OriginReport { voters: 9, stable: 0 });
    let start = DataStart { first: 1, last: 2, voters_after_last: 9, ..DataStart::default() };
    exchange.start_stream((3, 30), &start).expect("there is no gap");
    for oldest in [4, 9] {
        exchange.keep((3, 30), Bytes::from_static(b"x"), 0, (0, 0));
        exchange.tick(1);
        assert_eq!(exchange.holdings(1).oldest_voters, oldest);
    }
}

/// A cluster of one node had just grown to three. When its first node died, the others had all its messages,
/// and still disconnected their clients.
#[test]
fn voters_before_the_announced_ones_do_not_count() {
    let mut exchange = one_of_three(Voters::from([3]).at(4), 0);
    let members = [(1, 10), (2, 20), (3, 30)];
    let (old, new) = (view(5, &members), Voters::from([1, 2, 3]).at(9));
    exchange.install(old, new.clone(), 1);
    let survivors = view(6, &[(1, 10), (2, 20)]);
    let end = |exchange: &mut Exchange<u32>| {
        let ask = asks(exchange, 2)[0];
        exchange.take_held(&ask, Held { last: Some(0) }, 3);
        exchange.advance(3)
    };
    exchange.note_report((3, 30), OriginReport { voters: 4, stable: 0 });
    exchange.note_report((3, 30), OriginReport { voters: 9, stable: 0 });
    exchange.install(survivors.clone(), new.clone(), 2);
    assert_eq!(end(&mut exchange), [CompletionStep::Complete((3, 30), 0)]);

    let mut unsaid = one_of_three(Voters::from([3]).at(4), 0);
    unsaid.install(view(5, &members), new.clone(), 1);
    unsaid.install(survivors, new, 2);
    assert_eq!(end(&mut unsaid), [CompletionStep::Lost((3, 30), LossReason::HoldersGone)]);
}

#[test]
fn a_change_of_voters_is_announced_with_the_next_message() {
    let mut exchange: Exchange<u32> = Exchange::new(SETTINGS);
    exchange.begin(1, 10, 0);
    exchange.install(view(1, &[(1, 10), (2, 20)]), Voters::from([1]).at(4), 0);
    assert_eq!((exchange.report().voters, exchange.voters_from(1)), (4, 4));
    exchange.publish(Bytes::from_static(b"x"), 1, 0);
    assert_eq!((exchange.report().voters, exchange.voters_from(1)), (0, 4), "it is not answered yet");
    exchange.complete(SETTINGS.grace, &mut Vec::new());
    exchange.install(view(1, &[(1, 10), (2, 20)]), Voters::from([1, 2]).at(9), 0);
    assert_eq!(exchange.report().voters, 9);
    assert_eq!((exchange.voters_from(1), exchange.voters_from(2)), (0, 9), "1 was answered with the others");
}

/// The first answer came before the asked node got the rest from a node that has left since.
#[test]
fn a_new_view_asks_everyone_again() {
    let mut exchange = one_of_three([1, 2, 3].into(), 0);
    let members = [(1, 10), (2, 20), (3, 30), (4, 40)];
    exchange.install(view(6, &members), [1, 2, 3].into(), 0);
    exchange.install(view(7, &[(1, 10), (2, 20), (4, 40)]), [1, 2, 3].into(), 0);
    let asked = asks(&mut exchange, 0);
    exchange.take_held(&asked[0], Held { last: Some(0) }, 1);
    exchange.install(view(8, &[(1, 10), (2, 20)]), [1, 2, 3].into(), 2);
    exchange.take_held(&asked[1], Held { last: Some(0) }, 3);
    let again: Vec<(u64, NodeIncarnation)> =
        asks(&mut exchange, 3).iter().map(|ask| (ask.to, ask.about)).collect();
    assert_eq!(again, [(2, (3, 30)), (2, (4, 40))]);
}

/// Found by the simulation. A node accepted messages from one that had left the view meanwhile. Another node
/// had asked it before, could no longer ask the departed one, and ended with fewer messages.
#[test]
fn replies_to_requests_of_an_earlier_view_are_ignored() {
    let mut exchange = one_of_three([1, 2, 3].into(), 0);
    let members = [(1, 10), (2, 20), (3, 30), (4, 40)];
    exchange.install(view(6, &members), [1, 2, 3].into(), 0);
    exchange.install(view(7, &[(1, 10), (2, 20), (4, 40)]), [1, 2, 3].into(), 0);
    let asked = asks(&mut exchange, 0);
    exchange.take_held(&asked[1], Held { last: Some(1) }, 1);
    let ask = asks(&mut exchange, 1)[0];
    assert!(exchange.is_missing(&ask, 1));
    exchange.install(view(8, &[(1, 10), (2, 20)]), [1, 2, 3].into(), 2);
    assert!(!exchange.is_missing(&ask, 1));
}

fn stamp((node, incarnation): NodeIncarnation, number: u64) -> Stamp {
    Stamp { origin: Origin { node, incarnation }, number }
}

/// A client came from a node that had completed the messages of a departed one, and got them again from a
/// node whose completion was in progress.
#[test]
fn a_client_ahead_of_a_completion_waits_for_it() {
    let mut exchange = one_of_three([1, 2, 3].into(), 2);
    exchange.install(view(6, &[(1, 10), (2, 20)]), [1, 2, 3].into(), 0);
    let past = Position { epoch: 6, seen: vec![stamp((1, 10), 0), stamp((2, 20), 0)] };
    assert!(exchange.recent(&mut Cursor::from(past.clone()), 0).is_early);
    let names_it = Position { seen: [past.seen.clone(), vec![stamp((3, 30), 1)]].concat(), ..past.clone() };
    let recent = exchange.recent(&mut Cursor::from(names_it), 0);
    assert_eq!((recent.is_early, recent.frames.len()), (false, 1), "it has not come to the end of it");
    let ask = asks(&mut exchange, 0)[0];
    exchange.take_held(&ask, Held { last: Some(2) }, 1);
    exchange.advance(1);
    let recent = exchange.recent(&mut Cursor::from(past), 0);
    assert_eq!((recent.is_early, recent.frames.len()), (false, 0));
}

/// A node was fenced during a completion, and later claimed to have all messages of the departed node.
#[test]
fn a_fence_aborts_a_completion() {
    let mut exchange = one_of_three([1, 2, 3].into(), 2);
    exchange.install(view(6, &[(1, 10), (2, 20)]), [1, 2, 3].into(), 0);
    let ask = asks(&mut exchange, 0)[0];
    exchange.begin(1, 11, 1);
    exchange.take_held(&ask, Held { last: Some(2) }, 1);
    assert_eq!((exchange.advance(1), exchange.next_ask(0)), (Vec::new(), None));
    exchange.install(view(7, &[(1, 11), (2, 20)]), [1, 2, 3].into(), 2);
    assert!(exchange.start((2, 20), 1));
    let mut cursor = Cursor::from(Position { epoch: 6, seen: vec![stamp((3, 30), 1)] });
    assert!(exchange.recent(&mut cursor, 2).is_early, "it asks the other nodes");
    let recent = exchange.recent(&mut cursor, 2 + EVICTION);
    assert_eq!((recent.frames.len(), recent.gaps[0].first, recent.gaps[0].last), (1, 3, None));
    assert_eq!(exchange.holds((3, 30)).last, Some(2), "others may still have what is here");
}

/// A fenced node that was asking for its next view accepted a message from a closing connection. The others
/// expected message 1, could not get it, and received nothing more from this node.
#[test]
fn messages_are_numbered_only_in_a_view() {
    let mut exchange: Exchange<u32> = Exchange::new(SETTINGS);
    exchange.begin(1, 10, 0);
    assert_eq!(exchange.publish(Bytes::from_static(b"late"), 1, 0), None);
    exchange.install(view(1, &[(1, 10), (2, 20)]), [1, 2].into(), 0);
    assert_eq!(exchange.resume((2, 20), Some(0)), Some((1, 0)));
    assert_eq!(exchange.publish(Bytes::from_static(b"first"), 2, 0), Some(1));
}

#[test]
fn a_peer_that_lacks_a_message_is_reported_and_given_up_much_later() {
    let mut exchange = one_of_three([1, 2, 3].into(), 0);
    exchange.publish(Bytes::from_static(b"x"), 1, 0);
    assert!(exchange.ack((2, 20), 1, &[0]));
    exchange.tick(100);
    exchange.complete(SETTINGS.grace, &mut Vec::new());
    assert_eq!(reported(&exchange, EVICTION + 99), []);
    assert_eq!(reported(&exchange, EVICTION + 100), [3]);
    let patience = 2 * EVICTION + SETTINGS.lease;
    let given_up = [patience + 99, patience + 100].map(|now| {
        exchange.tick(now);
        exchange.given_up().count()
    });
    assert_eq!(given_up, [0, 1]);
    assert!(
        exchange
            .holdings(patience + 100)
            .lacked_by((3, 30), &exchange.position(), |node| node.to_string())
            .is_some()
    );
}

fn reported(exchange: &Exchange<u32>, now: Nanos) -> Vec<u64> {
    let node = |event| match event {
        PlaneEvent::Lags { node, .. } => node,
        other => panic!("{other:?}"),
    };
    exchange.events(now).map(node).collect()
}

#[test]
fn a_member_may_lack_what_a_voter_has_for_three_eviction_times() {
    let (mut voter, member) = (one_of_three([1, 2, 3].into(), 2), one_of_three([1, 2, 3].into(), 1));
    voter.tick(100);
    let lacks = |now, position: &Position| {
        voter.holdings(now).lacked_by((2, 20), position, |node| node.to_string()).is_some()
    };
    assert!(!lacks(3 * EVICTION + 99, &member.position()) && lacks(3 * EVICTION + 100, &member.position()));
    assert!(!lacks(9 * EVICTION, &voter.position()));
    assert!(lacks(9 * EVICTION, &Position { epoch: 4, seen: Vec::new() }), "it does not know node 3");
    assert!(!lacks(9 * EVICTION, &Position { epoch: 6, seen: Vec::new() }), "it has completed its messages");
}

#[test]
fn a_new_voter_does_not_vouch_for_an_earlier_completion() {
    let mut voter = one_of_three([1, 2, 3].into(), 0);
    voter.tick(0);
    let mut position = voter.position();
    assert_eq!(voter.holdings(0).lacked_by((2, 20), &position, |node| node.to_string()), None);
    position.seen.push(Stamp { origin: Origin { node: 1, incarnation: 9 }, number: 19 });
    assert!(voter.holdings(0).lacked_by((2, 20), &position, |node| node.to_string()).is_some());
}

/// One slow node of five made all others disconnect their clients when another one left.
#[test]
fn a_slow_witness_is_reported_and_fences_no_other_node() {
    let voters = Voters::from([1, 2, 3, 4, 5]);
    let mut exchange = one_of_three(voters.clone(), 2);
    exchange.install(view(6, &[(1, 10), (2, 20), (3, 30), (4, 40), (5, 50)]), voters.clone(), 0);
    exchange.install(view(7, &[(1, 10), (2, 20), (4, 40), (5, 50)]), voters.clone(), 0);
    let asked = asks(&mut exchange, 0);
    exchange.unanswered(&asked[0], 1);
    asked[1..].iter().for_each(|ask| exchange.take_held(ask, Held { last: Some(2) }, 1));
    assert_eq!(asks(&mut exchange, 2 * EVICTION).len(), 1);
    assert_eq!(reported(&exchange, 2 * EVICTION), [2]);
    exchange.install(view(8, &[(1, 10), (4, 40), (5, 50)]), voters, 2 * EVICTION);
    for ask in asks(&mut exchange, 2 * EVICTION) {
        exchange.take_held(&ask, Held { last: Some(if ask.about == (3, 30) { 2 } else { 0 }) }, 2 * EVICTION);
    }
    assert!(exchange.advance(2 * EVICTION).contains(&CompletionStep::Complete((3, 30), 0)));
}

/// The founder entered soon after the voters had changed, and left before it had opened a stream.
#[test]
fn voters_before_the_entry_of_a_node_do_not_count() {
    let three = Voters::from([1, 2, 3]).at(9);
    let mut exchange = one_of_three(Voters::from([3]).at(1), 0);
    exchange.install(view(6, &[(1, 10), (2, 20)]), three.clone(), 0);
    exchange.set_voters_at_entry(9);
    exchange.install(view(7, &[(1, 10), (2, 20), (3, 31)]), three.clone(), 0);
    exchange.install(view(8, &[(1, 10), (2, 20)]), three, 0);
    for ask in asks(&mut exchange, 0) {
        exchange.take_held(&ask, Held { last: Some(0) }, 0);
    }
    let expected =
        [CompletionStep::Lost((3, 30), LossReason::HoldersGone), CompletionStep::Complete((3, 31), 0)];
    assert_eq!(exchange.advance(0), expected);
}

/// Each node once stored 64 MiB of messages of every other node, although no node needed them.
#[test]
fn recent_messages_of_all_origins_share_a_limit() {
    let frame = || Bytes::from_static(&[0; 64]);
    let mut exchange = one_of_three([1, 2, 3].into(), 0);
    let stable = |stable| OriginReport { voters: 0, stable };
    for number in 1..=100 {
        exchange.publish(frame(), 0, 0);
        exchange.keep((2, 20), frame(), 0, (0, 0));
        assert!(exchange.ack((2, 20), number, &[0]) && exchange.ack((3, 30), number, &[0]));
        exchange.complete(0, &mut Vec::new());
    }
    let size = held_bytes(&frame());
    let stored = |exchange: &Exchange<u32>| -> Vec<usize> {
        let others = exchange.origins.values().filter_map(|origin| origin.inbound.as_ref());
        others.map(Inbound::ring).chain([exchange.outbound.ring()]).map(|ring| ring.bytes() / size).collect()
    };
    exchange.tick(0);
    assert_eq!(stored(&exchange), [4096 / size, 0, 4096 / size], "node 3 may lack messages of node 2");
    exchange.note_report((2, 20), stable(100));
    exchange.keep((3, 30), frame(), 0, (0, 0));
    exchange.tick(0);
    assert_eq!(stored(&exchange), [16, 1, 16], "the oldest are dropped first");
}

/// A report costs bytes in each message, so it is rare.
#[test]
fn an_origin_reports_stable_messages_now_and_then() {
    let mut exchange = one_of_three([1, 2, 3].into(), 0);
    let mut reports = Vec::new();
    for number in 1..=6 {
        reports.push(exchange.report().stable);
        exchange.publish(Bytes::new(), 0, 0);
        assert!(exchange.ack((2, 20), number, &[0]));
        assert!(exchange.ack((3, 30), number - 1, &[0]) || number == 1);
        exchange.complete(u64::MAX / 2, &mut Vec::new());
    }
    assert_eq!(reports, [0, 0, 1, 2, 3, 4], "each message has more than a thirty-second of the limit");
}

/// A position without the origin tells a resuming client that it has all its messages.
#[test]
fn a_failed_completion_stays_in_positions_until_the_fence() {
    let mut exchange = one_of_three([1, 2, 3].into(), 2);
    exchange.install(view(6, &[(1, 10)]), [1, 2, 3].into(), 0);
    assert!(exchange.advance(0).contains(&CompletionStep::Lost((3, 30), LossReason::HoldersGone)));
    let stamp = Stamp { origin: Origin { node: 3, incarnation: 30 }, number: 2 };
    assert!(exchange.position().seen.contains(&stamp));
    exchange.begin(1, 11, 1);
    assert!(!exchange.position().seen.contains(&stamp));
}

/// Node 2 has entered late, and has only the second message. Node 4 has only the first.
#[test]
fn missing_messages_are_combined_from_two_survivors() {
    let mut exchange = one_of_three([1, 2, 3].into(), 0);
    exchange.install(view(6, &[(1, 10), (2, 20), (3, 30), (4, 40)]), [1, 2, 3].into(), 0);
    exchange.install(view(7, &[(1, 10), (2, 20), (4, 40)]), [1, 2, 3].into(), 0);
    for (ask, last) in asks(&mut exchange, 0).iter().zip([2, 1]) {
        exchange.take_held(ask, Held { last: Some(last) }, 0);
    }
    for (node, number, has_it) in [(2, 1, false), (4, 1, true), (2, 2, true)] {
        let ask = asks(&mut exchange, 0)[0];
        assert_eq!((ask.to, ask.what), (node, AskFor::Messages(number)));
        if has_it {
            exchange.keep_missing((3, 30), Bytes::from_static(b"y"), 0);
        }
        exchange.given(&ask, has_it, 0);
    }
    assert_eq!(exchange.advance(0), [CompletionStep::Complete((3, 30), 2)]);
}

/// Publishes a message, and returns its frame.
fn send(exchange: &mut Exchange<u32>, is_patient: bool) -> Bytes {
    let number = exchange.send(
        Message::new(b"c", b"x"),
        PublishOptions { is_patient, ..PublishOptions::default() },
        0,
        0,
    );
    exchange.outbound().frame(number.expect("it is in the view")).expect("it is in the view").clone()
}

#[test]
fn acknowledgements_wait_only_if_nobody_waits_and_a_message_is_likely() {
    let (mut exchange, from) = (one_of_three([1, 2, 3].into(), 0), (2, 20));
    let (patient, awaited) = (send(&mut exchange, true), send(&mut exchange, false));
    exchange.receive(from, 1, patient, true, |_, _| (1, 0)).expect("it is in the view");
    assert_eq!(exchange.holds_acks_until(ACK_DELAY / 2), Some(ACK_DELAY));
    assert_eq!(exchange.holds_acks_until(ACK_DELAY), None, "this node has stopped publishing");

    exchange.receive(from, 2, awaited, true, |_, _| (1, 1)).expect("it is in the view");
    assert!(exchange.next_ack(from, &mut Ack::default()));
    assert_eq!(exchange.holds_acks_until(0), None, "another shard still counts the awaited message");
    exchange.count(from, 2, 1);
    assert!(exchange.next_ack(from, &mut Ack::default()));
    assert!(exchange.holds_acks_until(0).is_some());
}

#[test]
fn with_a_short_grace_period_every_message_is_acknowledged_at_once() {
    let mut exchange = one_of_three([1, 2, 3].into(), 0);
    exchange.settings.grace = 2 * ACK_DELAY;
    assert!(!PublishRef::of_frame(&send(&mut exchange, true)).expect("it is in the view").is_patient);
}

/// How many messages of node 3 are left after some ticks, if every node has the first two of three.
fn left_after(seconds: u64, change: impl FnOnce(&mut Exchange<u32>)) -> u64 {
    let mut exchange = one_of_three([1, 2, 3].into(), 0);
    (0..3).for_each(|_| exchange.keep((3, 30), Bytes::from_static(b"x"), 0, (0, 0)));
    exchange.note_report((3, 30), OriginReport { voters: 0, stable: 2 });
    change(&mut exchange);
    (0..=4 * seconds).for_each(|tick| exchange.tick(tick * 250_000_000));
    4 - exchange.inbound((3, 30)).expect("it is in the view").ring().first()
}

#[test]
fn recent_messages_stay_for_their_whole_time_only_if_a_client_may_resume() {
    assert_eq!(left_after(5, |_| {}), 3, "news of a client may be on its way");
    assert_eq!(left_after(8, |_| {}), 1, "a node may lack the last one");
    assert_eq!(left_after(20, |exchange| exchange.keep_recent(0)), 3);
    let node_2_leaves = |exchange: &mut Exchange<u32>| {
        exchange.install(view(6, &[(1, 10), (3, 30)]), [1, 2, 3].into(), 0);
    };
    assert_eq!(left_after(20, node_2_leaves), 3, "it may have had such a client");
}

/// The few messages of a quiet origin stay for long, and once kept the chunks of a busy one in memory.
#[test]
fn origins_do_not_share_chunks() {
    let mut exchange = one_of_three([1, 2, 3].into(), 0);
    for number in [1, 2] {
        let frame = send(&mut exchange, true);
        for from in [(2, 20), (3, 30)] {
            exchange.receive(from, number, frame.clone(), true, |_, _| (1, 0)).expect("it is in the view");
        }
    }
    let ring = exchange.inbound((2, 20)).expect("it is in the view").ring();
    let [first, second] = [1, 2].map(|number| ring.get(number).expect("it is stored").as_ptr_range());
    assert_eq!(first.end, second.start);
}

fn in_log(number: u64) -> Stamp {
    Stamp { origin: Origin::of_log(7), number }
}

/// Whether a message of the log is delivered.
fn is_first(exchange: &mut Exchange<u32>, number: u64) -> bool {
    exchange.send_from_log(Message::new(b"c", b"x"), in_log(number), false, 0, 0).expect("it is in the view")
}

#[test]
fn an_entering_node_follows_copies_that_are_ahead_of_its_log() {
    let mut exchange = one_of_three([1, 2, 3].into(), 0);
    assert!(is_first(&mut exchange, 60));
    assert!(!exchange.continue_log_after(Some(in_log(50))));
    assert_eq!(
        [51, 61, 61, 63, 62].map(|number| is_first(&mut exchange, number)),
        [false, true, false, false, true]
    );
    assert!(exchange.continue_log_after(Some(in_log(63))), "a snapshot has replaced a message");
}

#[test]
fn a_completion_does_not_pass_an_early_copy() {
    let mut departed = one_of_three([1, 2, 3].into(), 0);
    assert!(is_first(&mut departed, 2));
    let frames =
        vec![departed.outbound().frame(1).expect("it is stored").clone(), send(&mut departed, false)];
    let reply = reply::Kind::CompletionFetch(CompletionFetchReply { first: 1, frames });

    let mut exchange = one_of_three([1, 2, 3].into(), 0);
    exchange.continue_log_after(None);
    exchange.install(view(6, &[(1, 10), (2, 20)]), [1, 2, 3].into(), 0);
    let ask = asks(&mut exchange, 0)[0];
    exchange.take_held(&ask, Held { last: Some(2) }, 0);
    let fetch = |exchange: &mut Exchange<u32>, now| {
        let (ask, mut numbers) = (asks(exchange, now)[0], Vec::new());
        exchange.take_reply(&ask, Some(reply.clone()), true, now, |number, _, _| numbers.push(number));
        numbers
    };
    assert_eq!(fetch(&mut exchange, 0), [0; 0]);
    assert!(is_first(&mut exchange, 1));
    assert_eq!(fetch(&mut exchange, PAUSE), [1, 2]);
}

#[test]
fn scripts_of_other_nodes_do_not_extend_a_full_backlog() {
    let mut exchange = one_of_three([1, 2, 3].into(), 0);
    assert!((1..=1000).all(|number| is_first(&mut exchange, number)));
    assert!(exchange.outbound().is_full() && exchange.outbound().last() < 20);
}
