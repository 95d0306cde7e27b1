//! What a member asks the leader, and what the replies mean for its [`Lifecycle`](super::Lifecycle).

use std::time::Duration;

use carillon_mesh::{Nanos, quic::PeerError};
use carillon_proto::peer::{
    AccuseRequest, DoneReply, EnterRequest, LeaseRequest, Nodes, Refusal, reply, request,
};

use super::{ChangeTimes, Context, Event, LeaderTerm, Output, PendingQuestion, lifecycle::LeaseQuestion};

/// Timeout for a change of the view.
const CHANGE_TIME_MAX: Duration = Duration::from_secs(2);

/// Timeout for a lease, in intervals of its renewal. Requests overlap: a lost or late one must not delay the next.
const LEASE_RENEWALS_MAX: u64 = 4;

/// A question without a reply.
#[derive(Clone, Copy, Debug)]
pub(super) enum Question {
    Enter(u64),
    Lease {
        incarnation: u64,
        leader_term: LeaderTerm,
        asked: Nanos,
    },
    Leave,
    /// Requests about keys, with the number of the attempt.
    Keys(u64),
    /// Its reply does not matter.
    Report,
}

/// Returns false if no leader is known.
pub(super) fn ask_leader<A>(question: Question, request: request::Kind, cx: &mut Context<'_, A>) -> bool {
    let Some(to) = cx.facts.role.leader else { return false };
    cx.outputs.push(Output::Ask {
        to,
        request,
        time_max: CHANGE_TIME_MAX,
        pending: PendingQuestion(question),
    });
    true
}

/// Asks to enter the view. Returns the result if it is known at once.
pub(super) fn enter<A>(incarnation: u64, cx: &mut Context<'_, A>) -> Option<Event> {
    let request = EnterRequest {
        node: cx.settings.node,
        incarnation,
        addr: cx.settings.addr.clone(),
        linked: Some(Nodes { nodes: cx.facts.links.keys().copied().collect() }),
        log_end: Some(cx.facts.log.end),
        kept: cx.facts.log.durable,
        applied: Some(cx.facts.log.applied),
        ..EnterRequest::default()
    };
    let is_asked = ask_leader(Question::Enter(incarnation), request::Kind::Enter(request), cx);
    (!is_asked)
        .then(|| not_entered(incarnation, &PeerError::Refused(Refusal::untouched("no leader is known"))))
}

pub(super) fn lease<A>(question: LeaseQuestion, change_times: &mut ChangeTimes, cx: &mut Context<'_, A>) {
    let LeaseQuestion { incarnation, leader_term, echo, asked, unlinked } = question;
    let request = LeaseRequest {
        node: cx.settings.node,
        incarnation,
        term: leader_term.term,
        echo_ns: echo,
        kept: cx.facts.log.durable,
        voters_index: Some(cx.facts.role.voters_index),
        unlinked,
        applied: Some(cx.facts.log.applied),
        are_changes_slow: change_times.are_slow(cx.settings.times.eviction, asked),
        has_resuming_clients: Some(cx.facts.has_resuming_clients),
    };
    cx.outputs.push(Output::Ask {
        to: leader_term.leader,
        request: request::Kind::Lease(request),
        time_max: Duration::from_nanos(cx.settings.renewal * LEASE_RENEWALS_MAX),
        pending: PendingQuestion(Question::Lease { incarnation, leader_term, asked }),
    });
}

/// Reports a member that lacks messages of this node.
pub(super) fn accuse<A>(node: u64, incarnation: u64, cx: &mut Context<'_, A>) {
    let request = AccuseRequest { by: cx.settings.node, node, incarnation };
    ask_leader(Question::Report, request::Kind::Accuse(request), cx);
}

/// Sent once. If it is lost, the leader evicts the incarnation after its lease.
pub(super) fn report_fence<A>(incarnation: u64, cx: &mut Context<'_, A>) {
    let request =
        EnterRequest { node: cx.settings.node, incarnation, is_fenced: true, ..EnterRequest::default() };
    ask_leader(Question::Report, request::Kind::Leave(request), cx);
}

pub(super) fn take_reply<A>(
    question: Question,
    reply: Result<reply::Kind, PeerError>,
    cx: &mut Context<'_, A>,
) -> Event {
    match (question, reply) {
        (Question::Enter(incarnation), Ok(reply::Kind::Done(DoneReply { epoch }))) => {
            cx.outputs.push(Output::LogAccepted);
            Event::Entered { incarnation, epoch }
        }
        (Question::Enter(incarnation), Ok(_)) => {
            let reason = "this version does not know the leader's answer".to_owned();
            Event::NotEntered { incarnation, reason, is_removed: false, is_untouched: false }
        }
        (Question::Enter(incarnation), Err(error)) => not_entered(incarnation, &error),
        (Question::Lease { incarnation, leader_term, asked }, Ok(reply::Kind::Lease(reply))) => {
            // The next leader needs this if the current one dies. Older versions do not send it.
            if reply.leader != 0 {
                cx.outputs.push(Output::NoteDurable { node: reply.leader, index: reply.kept });
            }
            if reply.has_resuming_clients != Some(false) {
                cx.outputs.push(Output::KeepRecent);
            }
            Event::Lease { incarnation, leader_term, asked, reply }
        }
        (Question::Lease { .. } | Question::Leave | Question::Keys(_) | Question::Report, _) => Event::Wake,
    }
}

fn not_entered(incarnation: u64, error: &PeerError) -> Event {
    let (is_removed, is_untouched) = match error {
        PeerError::Refused(refusal) => (refusal.is_removed, refusal.is_untouched),
        _ => (false, false),
    };
    if is_removed {
        tracing::error!(%error, "this node is no longer a member");
    }
    Event::NotEntered { incarnation, reason: error.to_string(), is_removed, is_untouched }
}
