//! The real network, for the session of one client.

use std::{
    collections::VecDeque,
    io,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use bytes::Bytes;
use carillon_client::relay::{Failed, Link};
use carillon_session::{Buffer, Greeted, NodeNetwork, Serial};
use tokio::time::Instant;

use super::router::Router;
use crate::{
    CloseReason, MoveCause, Sidecar,
    attempt::{Dial, is_full},
    nodes::Finding,
    pod::Pod,
    uplink::Lane,
};

/// The nodes count as full after this many refusals in a row, or this time. A load balancer may lead the next attempt to one with room.
const REFUSALS_MAX: u32 = 6;
const REFUSED_TIME_MAX: Duration = Duration::from_secs(1);

pub(super) type Turn<'a, 'b> = carillon_session::Turn<'a, Sockets<'a, 'b>>;

pub(super) struct Sockets<'a, 'b> {
    pub(super) sidecar: &'a Sidecar,
    pub(super) pod: &'a Pod,
    pub(super) context: &'a mut Context<'b>,
    pub(super) search: &'a mut Search,
    pub(super) router: &'a mut Router,
    /// What waits for the client before the turn's output.
    pub(super) shared: &'a mut VecDeque<Bytes>,
}

#[derive(Default)]
pub(super) struct Search {
    /// The client's attempt to reach a node.
    dial: Option<Dial<(Serial, Lane), Arc<Failed>>>,
    /// The link of its last lane.
    last: Serial,
    /// The node of that link lacks messages that the client has missed.
    needs_another: bool,
    /// A node has answered the client.
    was_served: bool,
    /// The last node has refused the client for a gap, and no message has arrived since.
    is_refused: bool,
    /// Since when the attempts have found only full nodes, and how many have.
    found_full: Option<(Instant, u32)>,
}

/// Fails if a client that has had no node since this time would wait in vain: patience is for outages, not for refusals.
pub(super) fn check_search(since: Instant, turn: &mut Turn<'_, '_>) -> Result<(), CloseReason> {
    let (sidecar, now) = (turn.io.sidecar, turn.now);
    let is_full = |(since, count)| count >= REFUSALS_MAX || now >= since + REFUSED_TIME_MAX;
    // A client that has had a node keeps waiting: the place of its old connection becomes free.
    if turn.io.search.found_full.is_some_and(is_full) && !turn.io.search.was_served {
        turn.output.push(b"-ERR max number of clients reached\r\n");
        return Err(CloseReason::TooManyClients);
    }
    // After a refusal, the successor of this sidecar may serve the client. And only its clients keep an old sidecar from ending.
    if turn.is_due(since + sidecar.settings.leaving_time())
        && (matches!(sidecar.survey.finding(&sidecar.nodes), Finding::Refusal(_))
            || sidecar.is_draining() && sidecar.nodes.are_gone())
    {
        return Err(CloseReason::NoNode);
    }
    Ok(())
}

impl Search {
    fn note_full(&mut self) {
        let (since, count) = self.found_full.unwrap_or((Instant::now(), 0));
        self.found_full = Some((since, count.saturating_add(1)));
    }
}

impl NodeNetwork for Sockets<'_, '_> {
    type Link = Lane;

    fn search(&mut self, failures: u32, present: Option<&Lane>) -> Poll<Option<Greeted<Lane>>> {
        let (nodes, search) = (&self.sidecar.nodes, &mut *self.search);
        let start = || {
            present.iter().for_each(|lane| nodes.avoid(&lane.uplink.endpoint));
            nodes.lane(self.pod.number, failures, if search.needs_another { search.last } else { 0 })
        };
        Poll::Ready(match std::task::ready!(poll_dial(&mut search.dial, start, self.context)) {
            Ok((serial, lane)) => {
                (search.last, search.needs_another) = (serial, false);
                Some(Greeted {
                    period: Some(lane.uplink.node(|node| node.period)),
                    link: lane,
                    sent_bytes: 0,
                })
            }
            Err(failed) => {
                tracing::debug!(error = %failed.error, "no node answers");
                // The link that it has left is better than none.
                search.needs_another = false;
                if failed.errors().any(is_full) {
                    search.note_full();
                } else {
                    search.found_full = None;
                }
                None
            }
        })
    }

    fn stop_search(&mut self) {
        self.search.dial = None;
    }

    fn read(&mut self, lane: &mut Lane) -> Poll<io::Result<()>> {
        lane.poll_read(self.context)
            .map_ok(|()| (self.search.was_served, self.search.found_full) = (true, None))
    }

    fn write(&mut self, lane: &mut Lane) {
        lane.write(self.context);
    }

    fn leave(&mut self, node: Lane, cause: MoveCause) {
        if cause == MoveCause::Silent {
            // All other clients move with this one. Otherwise a slow reader could keep the link, and old commands in it, for minutes.
            node.uplink.give_up();
        }
        let cause = match cause {
            MoveCause::Lost if node.uplink.is_given_up() => MoveCause::Silent,
            MoveCause::Drained if !node.uplink.node(|node| node.is_leaving) && node.uplink.is_deserted() => {
                MoveCause::Home
            }
            cause => cause,
        };
        self.search.needs_another = cause == MoveCause::Gap;
        if self.search.needs_another || !node.uplink.is_usable() {
            self.sidecar.nodes.avoid(&node.uplink.endpoint);
        }
        if node.is_refused {
            return self.search.note_full();
        }
        // A client asks node after node for the messages that it has missed. That search is one move.
        if std::mem::replace(&mut self.search.is_refused, cause == MoveCause::Gap) && cause == MoveCause::Gap
        {
            return tracing::debug!(%node, "this node lacks the missed messages, too");
        }
        self.sidecar.stats.moves[cause as usize].add(1);
        tracing::info!(%node, cause = cause.label(), "a client leaves its node: {}", cause.meaning());
    }

    fn is_client_busy_elsewhere(&self) -> bool {
        self.router.uses_redis()
    }

    fn pass_on(&mut self, payload: &[Bytes], output: &mut Buffer) {
        self.shared.push_back(std::mem::take(output).into());
        self.shared.extend(payload.iter().cloned());
    }

    fn note_messages(&mut self, count: u64) {
        self.search.is_refused &= count == 0;
        self.sidecar.stats.messages.add(count);
    }
}

/// Reads once. Returns whether there is new input.
pub(super) fn read(turn: &mut Turn<'_, '_>, link: &mut Link) -> io::Result<bool> {
    let read = link.poll_read(turn.io.context);
    turn.has_progress |= read.is_ready();
    Ok(read?.is_ready())
}

/// The client's user at the nodes, for an error.
pub(super) fn user_name<'a>(turn: &'a Turn<'_, '_>) -> &'a [u8] {
    turn.io.router.rights().map_or_default(|rights| rights.user(&turn.session.identity).name)
}

/// Starts or continues an attempt to connect.
pub(super) fn poll_dial<T, E>(
    dial: &mut Option<Dial<T, E>>,
    start: impl FnOnce() -> Dial<T, E>,
    context: &mut Context<'_>,
) -> Poll<Result<T, E>> {
    let result = std::task::ready!(dial.get_or_insert_with(start).as_mut().poll(context));
    *dial = None;
    Poll::Ready(result)
}
