//! Leads clients without a sidecar to the home, where all subscribers see one order. See `docs/RESUME.md`.

use carillon_proto::link::Standing;
use carillon_system::lock::lock;

use super::relay;
use crate::{Node, Shard, connection::Connection};

/// From this share of `--clients-max` on, a home attracts no clients of other nodes. They would leave their place, and be refused.
const CROWDED_PERCENT: u64 = 90;

/// The longest time between two reminders, in seconds. A client may be unable to reach the home, and each search costs connections.
const REMINDER_S_MAX: u32 = 256;

/// The place of this node in its cluster.
pub(crate) fn standing(node: &Node) -> Standing {
    let mut standing = node.census.get().map_or_default(|census| census.standing());
    standing.misses_peer |= node.lacked.get().is_some();
    standing.lacks_history = lock(&node.resumable).time_max.is_zero();
    standing.is_crowded =
        node.clients() as u64 * 100 >= node.settings.live.clients_max.get() * CROWDED_PERCENT;
    standing
}

/// For how long a client could have been at the home instead of here.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Absence {
    /// The home to which the seconds refer.
    home: u64,
    seconds: u32,
}

impl Absence {
    /// One second later.
    fn next(self, standing: &Standing) -> Self {
        let may_leave = standing.rank > 0 && !standing.keeps_clients();
        let before = if self.home == standing.leader { self.seconds } else { 0 };
        Self { home: standing.leader, seconds: if may_leave { before.wrapping_add(1) } else { 0 } }
    }

    /// Never in the first second: after an election, this node needs that long to miss a dead leader.
    fn needs_reminder(self) -> bool {
        self.seconds > 1 && (self.seconds.is_power_of_two() || self.seconds.is_multiple_of(REMINDER_S_MAX))
    }
}

/// Reminds a client that has sent CARILLON HOME, if another node is the home. Called once a second.
pub(crate) fn tick(shard: &Shard, connection: &Connection, standing: &Standing) {
    // A backlog is safer here than in the history, which all channels share.
    let Some(mut state) = connection.relay.get().filter(|_| !connection.outflow.is_blocked()) else { return };
    state.absence = state.absence.map(|absence| absence.next(standing));
    connection.relay.set(Some(state));
    if state.absence.is_some_and(Absence::needs_reminder) {
        relay::notify(shard, connection, |push| {
            push.push(1);
            push.bulk("carillon-away");
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FOLLOWER: fn() -> Standing = || Standing { leader: 1, rank: 1, ..Standing::default() };

    /// The seconds with a reminder, of the next ones.
    fn reminders(absence: &mut Absence, standing: Standing, seconds: u32) -> Vec<u32> {
        let is_due = |_: &u32| {
            *absence = absence.next(&standing);
            absence.needs_reminder()
        };
        (1..=seconds).filter(is_due).collect()
    }

    #[test]
    fn reminders_become_rare_and_begin_again_for_a_new_home() {
        let absence = &mut Absence::default();
        assert_eq!(reminders(absence, FOLLOWER(), 800), [2, 4, 8, 16, 32, 64, 128, 256, 512, 768]);
        assert_eq!(reminders(absence, Standing { leader: 2, ..FOLLOWER() }, 5), [2, 4]);
    }

    #[test]
    fn nobody_is_sent_into_a_wait_or_a_gap() {
        for standing in [
            Standing { rank: 0, ..FOLLOWER() },
            Standing { misses_peer: true, ..FOLLOWER() },
            Standing { lacks_history: true, ..FOLLOWER() },
        ] {
            assert!(reminders(&mut Absence::default(), standing, 10).is_empty(), "{standing:?}");
        }
    }
}
