//! What a member asks the leader and the voters.

use std::time::Duration;

use carillon_mesh::{Nanos, NodeIncarnation, View, quic::PeerError};
use carillon_proto::peer::{AccuseRequest, DoneReply, Nodes, Refusal, ViewChangeRequest, reply, request};

use super::{Context, Event, Facts, LeaderTerm, Output, PendingQuestion, vouching};

/// Timeout for a change of the view.
const CHANGE_TIME_MAX: Duration = Duration::from_secs(2);

/// A question without a reply.
#[derive(Clone, Copy, Debug)]
pub(super) enum Question {
    Enter(u64),
    Lease {
        incarnation: u64,
        leader_term: LeaderTerm,
        asked: Nanos,
    },
    Vouch {
        incarnation: u64,
        voter: u64,
        asked: Nanos,
    },
    /// Of the leader, about another member.
    LastVouch {
        member: NodeIncarnation,
        voter: u64,
        asked: Nanos,
    },
    Leave,
    /// Requests about keys, with the number of the attempt.
    Keys(u64),
    /// The question's reply does not matter.
    Report,
}

/// Asks a node, which may be this one.
pub(super) fn ask<A>(to: u64, question: Question, request: request::Kind, cx: &mut Context<'_, A>) {
    let time_max = match question {
        // Requests overlap, so a late one delays no other. Its answer is of use as long as the lease that it brings.
        Question::Lease { .. } | Question::Vouch { .. } => Duration::from_nanos(cx.settings.times.lease),
        _ => CHANGE_TIME_MAX,
    };
    cx.outputs.push(Output::Ask { to, request, time_max, pending: PendingQuestion(question) });
}

/// Returns false if no leader is known.
pub(super) fn ask_leader<A>(question: Question, request: request::Kind, cx: &mut Context<'_, A>) -> bool {
    cx.facts.role.leader.map(|leader| ask(leader, question, request, cx)).is_some()
}

/// The voters with a link, and this node if it is one.
pub(super) fn reachable_voters<A>(cx: &Context<'_, A>) -> Vec<u64> {
    let Facts { role, links, .. } = *cx.facts;
    role.voters
        .all()
        .iter()
        .copied()
        .filter(|voter| *voter == cx.settings.node || links.contains_key(voter))
        .collect()
}

/// Asks to enter the view. Returns the result if it is known at once.
pub(super) fn enter<A>(incarnation: u64, cx: &mut Context<'_, A>) -> Option<Event> {
    let request = ViewChangeRequest {
        node: cx.settings.node,
        incarnation,
        addr: cx.settings.addr.clone(),
        linked: Nodes { nodes: cx.facts.links.keys().copied().collect() },
        log_end: cx.facts.log.end,
        kept: cx.facts.log.durable,
        applied: cx.facts.log.applied,
        ..ViewChangeRequest::default()
    };
    let is_asked = ask_leader(Question::Enter(incarnation), request::Kind::Enter(request), cx);
    (!is_asked)
        .then(|| not_entered(incarnation, &PeerError::Refused(Refusal::untouched("no leader is known"))))
}

/// Asks the voters to extend the lease.
pub(super) fn vouch<A>(incarnation: u64, cx: &mut Context<'_, A>) {
    let request = vouching::request((cx.settings.node, incarnation), cx.facts);
    for voter in reachable_voters(cx) {
        let question = Question::Vouch { incarnation, voter, asked: cx.facts.now };
        ask(voter, question, request::Kind::Vouch(request.clone()), cx);
    }
}

/// Reports a member that lacks messages of this node.
pub(super) fn accuse<A>(
    (node, incarnation): NodeIncarnation,
    is_awaited: bool,
    view: &View,
    cx: &mut Context<'_, A>,
) {
    let by = cx.settings.node;
    let by_incarnation = view.members.get(&by).copied().unwrap_or_default();
    let request = AccuseRequest { by, by_incarnation, node, incarnation, is_awaited };
    ask_leader(Question::Report, request::Kind::Accuse(request), cx);
}

/// Sent once, through the voters if the leader is out of reach. If it is lost, the leader evicts the incarnation after its lease.
pub(super) fn report_fence<A>(incarnation: u64, cx: &mut Context<'_, A>) {
    let (Facts { role, links, .. }, node) = (*cx.facts, cx.settings.node);
    let request = ViewChangeRequest { node, incarnation, is_fenced: true, ..ViewChangeRequest::default() };
    let leader = role.leader.filter(|leader| *leader == node || links.contains_key(leader));
    for to in leader.map_or_else(|| reachable_voters(cx), |leader| vec![leader]) {
        ask(to, Question::Report, request::Kind::Leave(request.clone()), cx);
    }
}

/// What the reply to a request to enter means.
pub(super) fn entered<A>(
    incarnation: u64,
    reply: Result<reply::Kind, PeerError>,
    cx: &mut Context<'_, A>,
) -> Event {
    match reply {
        Ok(reply::Kind::Done(DoneReply { epoch })) => {
            cx.outputs.push(Output::LogAccepted);
            Event::Entered { incarnation, epoch }
        }
        Ok(_) => {
            let reason = "this version does not know the leader's answer".to_owned();
            Event::NotEntered { incarnation, reason, is_removed: false, is_untouched: false }
        }
        Err(error) => not_entered(incarnation, &error),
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
