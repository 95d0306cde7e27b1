//! Computes election times for a lease, a disk and a network. Pure.
//!
//! openraft's rules: a follower grants no vote for `election_max_ms` after it last heard from the leader. It
//! becomes a candidate between `election_min_ms` and `election_max_ms` later. A candidate asks whether it
//! would be elected, writes its vote to disk, asks for votes, and waits `election_min_ms` for each answer.
//! Before that, the other node must write the vote to *its* disk. The shortest time must therefore cover a
//! slow disk on any node, and two elections of the longest time must end before leases expire.
//!
//! openraft reads its times only at startup. A disk can become slow at any time, and the disk of another node
//! decides. The times are therefore not computed from measurements alone. They are as long as the lease
//! allows, up to the needs of a disk with syncs of [`DISK_SYNC_ASSUMED_MS`].

use std::time::Duration;

/// Assumed sync time. Cloud volumes need 1 to 10 ms, with peaks of 100 ms and more.
const DISK_SYNC_ASSUMED_MS: u64 = 200;

/// Time for a vote besides disk and network, on a busy machine.
const ANSWER_MARGIN_MS: u64 = 20;

/// Elections that may fail before leases expire, for instance because there are two candidates.
const FAILED_ELECTIONS: u64 = 1;

/// This fraction of a heartbeat interval is a reserve for late timers.
const TICKS_PER_HEARTBEAT: u64 = 4;

/// Raft's times, in milliseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RaftTimes {
    /// Interval of the leader's heartbeats, and the timeout for their answers.
    pub heartbeat_ms: u64,
    /// Shortest silence after which a follower becomes a candidate.
    pub election_min_ms: u64,
    /// Longest such silence, and the time for which a follower grants no vote after it heard from the leader.
    pub election_max_ms: u64,
}

/// The time limits for a new leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeaseBudget {
    /// Length of a lease.
    pub lease_ms: u64,
    /// Interval of the requests for a lease.
    pub renewal_ms: u64,
}

impl RaftTimes {
    /// The times for a start. `configured_ms` is the minimum from the settings, `disk_sync` the slowest
    /// measured sync, and `round_trip` the longest known one. The last two may be zero if they are unknown.
    ///
    /// If no times fit the lease, returns those with which a leader can be elected at all. The voters extend the leases
    /// meanwhile.
    pub fn fitting(
        configured_ms: u64,
        disk_sync: Duration,
        round_trip: Duration,
        budget: LeaseBudget,
    ) -> Self {
        let measured = ms(disk_sync);
        let assumed = (0..=DISK_SYNC_ASSUMED_MS).rev().step_by(10);
        let allowed = assumed.map(|sync| (sync, Self::raised(configured_ms, sync, ms(round_trip)))).find(
            |(sync, times)| times.disk_sync_max(round_trip, budget).is_some_and(|max| ms(max) >= *sync),
        );
        let times = match allowed {
            Some((sync, times)) if measured <= sync => times,
            _ => Self::raised(configured_ms, measured.min(budget.lease_ms), ms(round_trip)),
        };
        times.with_rare_heartbeats(round_trip, budget)
    }

    /// The same with fewer heartbeats, if disks may then be as slow as before: an idle node wakes up less often. A follower becomes a
    /// candidate after more than twice the longest time, so one heartbeat can be late.
    fn with_rare_heartbeats(self, round_trip: Duration, budget: LeaseBudget) -> Self {
        let rare = Self { heartbeat_ms: self.heartbeat_ms.max(self.election_min_ms * 3 / 4), ..self };
        let sync_max = |times: Self| times.disk_sync_max(round_trip, budget);
        if sync_max(rare) == sync_max(self) { rare } else { self }
    }

    /// Times in which votes are answered, without regard to the lease.
    fn raised(configured_ms: u64, sync_ms: u64, round_trip_ms: u64) -> Self {
        // A heartbeat without an answer before the next one counts as lost, and the leader could not prove
        // its leadership.
        let heartbeat_floor = if round_trip_ms == 0 { 1 } else { round_trip_ms * 9 / 8 + 5 };
        let election_min_ms =
            configured_ms.max(vote_ms(sync_ms, round_trip_ms)).max(heartbeat_floor * 5 / 4 + 1);
        Self {
            heartbeat_ms: (election_min_ms / 2).max(heartbeat_floor),
            election_min_ms,
            election_max_ms: election_min_ms + configured_ms.max(round_trip_ms),
        }
    }

    /// The time in which followers without a leader become candidates, and do so again after a failed election.
    pub fn two_elections(&self) -> Duration {
        Duration::from_millis(3 * self.election_max_ms)
    }

    /// Whether the answer to a heartbeat may come too late. A leader with such links to a majority can write nothing.
    pub fn is_too_far(&self, round_trip: Duration) -> bool {
        round_trip >= Duration::from_millis(self.heartbeat_ms) * 3 / 4
    }

    /// The slowest sync with which a new leader is elected before leases expire, even after a failed
    /// election. `None` if that is impossible with any disk.
    pub fn disk_sync_max(&self, round_trip: Duration, budget: LeaseBudget) -> Option<Duration> {
        let round_trip = ms(round_trip);
        let without_disk = self.slowest_ms(0, round_trip, budget.renewal_ms, FAILED_ELECTIONS);
        let of_lease = budget.lease_ms.checked_sub(without_disk + 1)? / 2;
        let of_vote = self.election_min_ms.checked_sub(vote_ms(0, round_trip))? * 2 / 3;
        Some(Duration::from_millis(of_lease.min(of_vote)))
    }

    /// How long a request for a lease that is due may wait for a heartbeat, whose answer it can accompany. Disks may still be as slow as
    /// [`disk_sync_max`](Self::disk_sync_max), with this node's `disk_sync` as a reserve.
    pub fn renewal_slack(&self, disk_sync: Duration, round_trip: Duration, budget: LeaseBudget) -> Duration {
        let Some(sync_max) = self.disk_sync_max(round_trip, budget) else { return Duration::ZERO };
        let sync = ms(sync_max.saturating_add(disk_sync));
        let slowest = self.slowest_ms(sync, ms(round_trip), budget.renewal_ms, FAILED_ELECTIONS);
        let spare = budget.lease_ms.saturating_sub(slowest + 1) / 2;
        let needed = (self.heartbeat_ms * 9 / 8).saturating_sub(budget.renewal_ms);
        Duration::from_millis(spare.min(needed))
    }

    /// The longest time from a member's last lease of a dead leader to its first lease of a new one.
    fn slowest_ms(&self, sync_ms: u64, round_trip_ms: u64, renewal_ms: u64, failed_elections: u64) -> u64 {
        let stand_again = self.election_max_ms + self.heartbeat_ms / TICKS_PER_HEARTBEAT + round_trip_ms;
        // A lease starts with the request, and lasts only as far as the previous answer allows.
        let spent_lease = 2 * renewal_ms + 2 * round_trip_ms;
        // The candidate writes its own vote, and another node writes one, too.
        let election = 2 * sync_ms + round_trip_ms;
        // The first answer of a new leader contains no lease, only the time stamp to repeat.
        let first_lease = 5 * round_trip_ms / 2;
        spent_lease + self.election_max_ms + (1 + failed_elections) * stand_again + election + first_lease
    }
}

/// How long the answer to a request for a vote may take. The other disk may be busy with another sync.
fn vote_ms(sync_ms: u64, round_trip_ms: u64) -> u64 {
    sync_ms * 3 / 2 + round_trip_ms + ANSWER_MARGIN_MS
}

fn ms(duration: Duration) -> u64 {
    duration.as_millis().try_into().unwrap_or(u64::MAX / 8)
}

#[cfg(test)]
mod tests {
    use super::*;

    const DEFAULT: LeaseBudget = LeaseBudget { lease_ms: 2500, renewal_ms: 147 };
    const SHORT: LeaseBudget = LeaseBudget { lease_ms: 1200, renewal_ms: 70 };

    fn fitting(configured_ms: u64, sync_ms: u64, round_trip_ms: u64, budget: LeaseBudget) -> RaftTimes {
        let [sync, round_trip] = [sync_ms, round_trip_ms].map(Duration::from_millis);
        let times = RaftTimes::fitting(configured_ms, sync, round_trip, budget);
        assert!(times.heartbeat_ms < times.election_min_ms, "{times:?}: openraft refuses it");
        assert!(times.election_min_ms < times.election_max_ms, "{times:?}: openraft refuses it");
        times
    }

    fn sync_max(times: RaftTimes, round_trip_ms: u64, budget: LeaseBudget) -> Option<u64> {
        times.disk_sync_max(Duration::from_millis(round_trip_ms), budget).map(ms)
    }

    #[test]
    fn the_default_lease_allows_200_ms_per_sync() {
        let times = fitting(150, 1, 0, DEFAULT);
        assert_eq!(times, RaftTimes { heartbeat_ms: 240, election_min_ms: 320, election_max_ms: 470 });
        assert_eq!(sync_max(times, 0, DEFAULT), Some(200));
        assert_eq!(fitting(150, 200, 0, DEFAULT), times, "what is assumed is not exceeded");
        // Unknown at startup: the other nodes may be on another continent.
        assert!(sync_max(times, 60, DEFAULT) > Some(100), "{:?}", sync_max(times, 60, DEFAULT));
    }

    #[test]
    fn leases_wait_for_heartbeats_only_with_a_fast_disk_and_near_nodes() {
        let times = fitting(150, 1, 0, DEFAULT);
        let interval = |sync_ms, round_trip_ms| {
            let [sync, round_trip] = [sync_ms, round_trip_ms].map(Duration::from_millis);
            DEFAULT.renewal_ms + ms(times.renewal_slack(sync, round_trip, DEFAULT))
        };
        assert!(interval(10, 5) > times.heartbeat_ms, "zones of one region");
        assert_eq!(interval(200, 0), DEFAULT.renewal_ms);
        assert_eq!(interval(1, 60), DEFAULT.renewal_ms);
    }

    #[test]
    fn a_short_lease_keeps_the_configured_times() {
        let times = fitting(150, 1, 0, SHORT);
        assert_eq!((times.election_min_ms, times.election_max_ms), (150, 300));
        assert!(sync_max(times, 0, SHORT) >= Some(60), "{:?}", sync_max(times, 0, SHORT));
    }

    #[test]
    fn a_heartbeat_is_answered_before_the_next_one() {
        for round_trip in [60, 150] {
            let times = fitting(150, 1, round_trip, DEFAULT);
            assert!(times.heartbeat_ms > round_trip && times.election_min_ms > round_trip, "{times:?}");
        }
        assert!(sync_max(fitting(150, 1, 60, DEFAULT), 60, DEFAULT) > Some(50));
    }

    #[test]
    fn a_slow_disk_beyond_the_lease_still_elects_a_leader() {
        let times = fitting(150, 600, 0, DEFAULT);
        assert!(times.election_min_ms >= vote_ms(600, 0), "{times:?}");
        assert!(sync_max(times, 0, DEFAULT) < Some(600), "and that is told");
        let times = fitting(150, 3_600_000, 0, DEFAULT);
        assert!(times.election_min_ms < 2 * DEFAULT.lease_ms, "{times:?}: bounded");
    }

    #[test]
    fn longer_configured_times_are_kept() {
        let times = fitting(800, 1, 0, LeaseBudget { lease_ms: 6_000, renewal_ms: 150 });
        assert_eq!((times.election_min_ms, times.election_max_ms), (800, 1600));
    }

    /// The times leave enough room for the promised sync time, whatever the settings.
    #[test]
    fn the_allowed_sync_time_fits_election_and_lease() {
        for configured in [3, 50, 150, 400] {
            for lease_ms in [500, 1200, 2500, 4500] {
                for round_trip in [0, 1, 20, 60, 150] {
                    let budget = LeaseBudget { lease_ms, renewal_ms: lease_ms / 17 };
                    let times = fitting(configured, 1, round_trip, budget);
                    let Some(sync) = sync_max(times, round_trip, budget) else { continue };
                    let slack =
                        times.renewal_slack(Duration::ZERO, Duration::from_millis(round_trip), budget);
                    assert!(times.slowest_ms(sync, round_trip, budget.renewal_ms + ms(slack), 1) < lease_ms);
                    assert!(vote_ms(sync, round_trip) <= times.election_min_ms);
                }
            }
        }
    }
}
