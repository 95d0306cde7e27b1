//! Soon after the last fault, all sidecars share one node. While none of them moves, their subscribers see one order. No fault causes a storm of moves.

use std::collections::VecDeque;

use carillon_mesh::NodeIncarnation;

use crate::{Nanos, SECOND};

/// The number of sidecars in a world.
pub(crate) const SIDECARS: usize = 3;

/// The longest probation of a home, and some attempts to connect.
const MEETING_TIME: Nanos = 12 * SECOND;

/// Limit for the moves of a sidecar in a minute.
const MOVES_MAX: usize = 24;

#[derive(Debug, Default)]
pub(super) struct Home {
    sidecars: [Sidecar; SIDECARS],
    /// The end of the last fault, or of the recovery from it.
    troubled: Nanos,
}

#[derive(Debug, Default)]
struct Sidecar {
    host: Option<usize>,
    /// The messages that its subscriber has got since the last move of any sidecar, and that another one has not got yet.
    ahead: VecDeque<(NodeIncarnation, u64)>,
    moves: VecDeque<Nanos>,
}

impl Home {
    pub(super) fn troubled(&mut self, until: Nanos) {
        self.troubled = self.troubled.max(until);
    }

    fn is_calm(&self, at: Nanos) -> bool {
        at >= self.troubled + MEETING_TIME
    }

    /// Returns whether this is a move.
    pub(super) fn uses(&mut self, at: Nanos, sidecar: usize, host: Option<usize>) -> bool {
        let is_move = std::mem::replace(&mut self.sidecars[sidecar].host, host) != host;
        if is_move {
            self.sidecars.iter_mut().for_each(|sidecar| sidecar.ahead.clear());
            self.sidecars[sidecar].moves.extend(host.map(|_| at));
        }
        is_move
    }

    /// A node gives its subscribers a message.
    pub(super) fn delivered(
        &mut self,
        at: Nanos,
        host: usize,
        message: (NodeIncarnation, u64),
    ) -> Result<(), String> {
        if !self.is_calm(at) {
            self.sidecars.iter_mut().for_each(|sidecar| sidecar.ahead.clear());
            return Ok(());
        }
        let there = self.sidecars.iter_mut().filter(|sidecar| sidecar.host == Some(host));
        there.for_each(|sidecar| sidecar.ahead.push_back(message));
        if !self.sidecars.iter().all(|sidecar| sidecar.ahead.contains(&message)) {
            return Ok(());
        }
        let earlier = |sidecar: &mut Sidecar| {
            sidecar
                .ahead
                .drain(..=sidecar.ahead.iter().position(|other| *other == message).unwrap_or_default())
                .collect::<Vec<_>>()
        };
        let orders = self.sidecars.each_mut().map(earlier);
        if orders.iter().all(|order| *order == orders[0]) {
            return Ok(());
        }
        Err(format!(
            "no client has moved, and the subscribers behind the sidecars have seen the orders {orders:?}"
        ))
    }

    /// Called once a second.
    pub(super) fn look(&mut self, at: Nanos) -> Result<(), String> {
        for (index, Sidecar { moves, .. }) in self.sidecars.iter_mut().enumerate() {
            moves.retain(|moved| at < moved + 60 * SECOND);
            if moves.len() > MOVES_MAX {
                return Err(format!("sidecar {index} has moved {} times in a minute", moves.len()));
            }
        }
        let hosts = self.sidecars.each_ref().map(|sidecar| sidecar.host);
        if !self.is_calm(at) || hosts.iter().all(|host| host.is_some() && *host == hosts[0]) {
            return Ok(());
        }
        Err(format!(
            "{} s after the last fault, the sidecars use the hosts {hosts:?}",
            (at - self.troubled) / SECOND
        ))
    }
}
