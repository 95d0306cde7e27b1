//! A stopping node asks to leave the view, until the leader agrees or the time is over.

use carillon_mesh::{Nanos, quic::PeerError};
use carillon_proto::peer::{ViewChangeRequest, reply, request};

use super::{
    Context, Output, Question,
    autopilot::VOTERS_LEFT_MIN,
    questions::{ask_leader, reachable_voters},
};

/// Timeout for a node that may return.
const TIME_MAX: Nanos = 2_000_000_000;

/// Timeout for a node that will not return. Another node must take over its vote, and perhaps become the leader.
const FINAL_TIME_MAX: Nanos = 5_000_000_000;

/// Timeout while a cluster that can shrink may [need the node](super::leavers), in eviction times: two to replace a slow leader, one to evict
/// it, and two to complete its messages.
const NEEDED_MAX: u64 = 5;

/// Pause between two attempts.
const PAUSE: Nanos = 50_000_000;

/// The departure of this node.
#[derive(Debug, Default)]
pub(super) struct Departure {
    /// `None` before and after it.
    request: Option<ViewChangeRequest>,
    /// The next attempt; `None` while a reply is pending.
    next: Option<Nanos>,
    until: Nanos,
    /// It continues until this later time while the cluster [can shrink](can_shrink).
    needed_until: Nanos,
    /// Why the last attempt has failed.
    reason: Option<String>,
}

impl Departure {
    pub(super) fn begin<A>(&mut self, incarnation: u64, is_final: bool, cx: &mut Context<'_, A>) {
        if incarnation == 0 {
            // It is fenced, and has reported that.
            return self.end(false, cx);
        }
        let request = ViewChangeRequest {
            node: cx.settings.node,
            incarnation,
            is_final,
            ..ViewChangeRequest::default()
        };
        let until = cx.facts.now + if is_final { FINAL_TIME_MAX } else { TIME_MAX };
        let needed_until = cx.facts.now + NEEDED_MAX * cx.settings.times.eviction;
        *self = Self { request: Some(request), next: Some(cx.facts.now), until, needed_until, reason: None };
    }

    pub(super) fn next_wake(&self) -> Option<Nanos> {
        self.request.as_ref().map(|_| self.next.map_or(self.until, |next| next.min(self.until)))
    }

    /// Does what is due.
    pub(super) fn proceed<A>(&mut self, cx: &mut Context<'_, A>) {
        let (Some(request), now) = (&self.request, cx.facts.now) else { return };
        if can_shrink(cx) {
            self.until = self.until.max(self.needed_until.min(now + TIME_MAX));
        }
        if now >= self.until {
            tracing::warn!(
                reason = self.reason,
                "stopping without leaving the view; the leader will evict this node"
            );
            self.end(false, cx);
        } else if self.next.is_some_and(|next| now >= next) {
            let is_asked = ask_leader(Question::Leave, request::Kind::Leave(request.clone()), cx);
            self.next = (!is_asked).then_some(now + PAUSE);
        }
    }

    pub(super) fn take_reply<A>(&mut self, reply: Result<reply::Kind, PeerError>, cx: &mut Context<'_, A>) {
        match reply {
            _ if self.request.is_none() => {}
            Ok(_) => self.end(true, cx),
            Err(error) => {
                if self.reason.replace(error.to_string()) != self.reason {
                    tracing::info!(reason = self.reason, "waiting to leave the view");
                }
                self.next = Some(cx.facts.now + PAUSE);
            }
        }
    }

    fn end<A>(&mut self, is_confirmed: bool, cx: &mut Context<'_, A>) {
        self.request = None;
        cx.outputs.push(Output::Left { is_confirmed });
    }
}

/// Whether the votes can still move to fewer or other nodes, or have moved away from this one.
fn can_shrink<A>(cx: &Context<'_, A>) -> bool {
    let (voters, reachable) = (&cx.facts.role.voters, reachable_voters(cx));
    let learners = cx.facts.state.view.members.keys().filter(|node| !voters.contains(**node));
    (voters.all().len() + learners.count() > VOTERS_LEFT_MIN || !voters.contains(cx.settings.node))
        && voters.have_majority(|voter| reachable.contains(&voter))
}
