//! Chooses the node for all clients of a sidecar. Pure.
//!
//! All sidecars meet at the *home*, so that their subscribers see one order. Each also has a link to the home's successor. That link is the clock
//! for the other one: a node counts as hung only while another one keeps speaking. A pause of the sidecar, or of all nodes, therefore moves nobody.

use std::{cmp::Reverse, time::Duration};

use carillon_proto::link::Standing;
use tokio::time::Instant;

/// A longer silence is a break in the signs of life. A node that is throttled for a whole beat has none.
const BREAK: Duration = Duration::from_millis(250);

/// After a false alarm, the home must speak for this long without a break before the clients return.
const PROBATION: Duration = Duration::from_secs(1);

/// Each false alarm doubles the silence for the next move, and the probation, up to this many times.
const DOUBLINGS_MAX: u32 = 3;

/// After an election, the nodes need this long to [miss](Standing::misses_peer) a dead leader. A move before that could wait for its eviction.
const SETTLING_TIME: Duration = Duration::from_secs(1);

/// False alarms are forgotten after this time without one.
const ALARM_TIME: Duration = Duration::from_secs(60);

/// Links are numbered from 1, in the order in which they were made.
pub type Serial = u64;

/// The signs of life on a link.
#[derive(Clone, Copy, Debug)]
pub struct Signs {
    /// When the node has last sent something.
    pub heard: Instant,
    /// The end of the last break.
    steady_since: Instant,
}

impl Signs {
    /// For a link that begins now, or whose node has just refused a client.
    pub fn since(now: Instant) -> Self {
        Self { heard: now, steady_since: now }
    }

    /// The node has sent something.
    pub fn note(&mut self, now: Instant) {
        if now > std::mem::replace(&mut self.heard, now) + BREAK {
            self.steady_since = now;
        }
    }
}

/// What a sidecar knows about an open link.
#[derive(Clone, Copy, Debug)]
pub struct Sight {
    /// The link.
    pub serial: Serial,
    /// What its node has last said.
    pub standing: Standing,
    /// Its signs of life.
    pub signs: Signs,
    /// Its node takes new clients.
    pub is_usable: bool,
    /// It has had a client.
    pub was_used: bool,
}

impl Sight {
    /// The last time at which its node could serve. A home that is cut off from the other nodes still speaks.
    fn served(&self) -> Instant {
        let overdue = Duration::from_millis(self.standing.overdue_ms.into());
        self.signs.heard.checked_sub(overdue).unwrap_or(self.signs.steady_since)
    }

    /// For how long its node has served without a break, after this time.
    fn steady_after(&self, time: Instant) -> Duration {
        self.served().saturating_duration_since(time.max(self.signs.steady_since))
    }

    /// Grows with each new leader.
    fn leadership(&self) -> (u64, u64) {
        (self.standing.term, self.standing.leader)
    }
}

/// What a sidecar does with its links.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Placement {
    /// The link for new clients. It stays if it is not usable, until another one is: its node may only be stalled.
    pub main: Option<Serial>,
    /// The link that stays open for the next move.
    pub spare: Option<Serial>,
    /// The main link leads to the home.
    pub is_home: bool,
    /// The links whose clients follow it, unless their node [keeps them](Standing::keeps_clients).
    pub left: Vec<Serial>,
    /// The links whose nodes hang. Closing them moves their clients.
    pub hung: Vec<Serial>,
    /// The sidecar lacks a link to the home or to its successor, and looks among the nodes of this view.
    pub search: Option<Search>,
}

/// The view in which a sidecar looks for a node. If that changes, the search begins again without a pause.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Search {
    /// The number of nodes.
    pub nodes: usize,
    leadership: (u64, u64),
}

/// What a sidecar remembers of its choices.
#[derive(Debug, Default)]
pub struct Homing {
    /// The main link, as it was last seen.
    main: Option<Sight>,
    /// The newest leadership so far.
    leadership: (u64, u64),
    /// When it has replaced another one.
    elected: Option<Instant>,
    /// How often the clients had to leave a node under that leadership, and when they last did.
    alarms: Option<(u32, Instant)>,
}

impl Homing {
    /// Decides about the open links. Call it whenever one of them has news.
    pub fn place(&mut self, links: &[Sight], now: Instant) -> Placement {
        let usable = || links.iter().filter(|link| link.is_usable);
        let leadership = usable().map(Sight::leadership).max().unwrap_or(self.leadership);
        // With a new leader, the alarms were not false.
        let is_new = std::mem::replace(&mut self.leadership, leadership) != leadership;
        self.elected = if is_new && self.main.is_some() { Some(now) } else { self.elected };
        self.alarms.take_if(|(_, last)| is_new || now >= *last + ALARM_TIME);
        let alarms = self.alarms.map_or(0, |(count, _)| count);

        let is_behind = |link: &Sight, time| usable().any(|other| other.steady_after(link.served()) >= time);
        let is_hung = |link: &Sight| {
            is_behind(link, doubled(BREAK, if link.standing.lacks_history { DOUBLINGS_MAX } else { alarms }))
        };
        let works = |link: &Sight| link.is_usable && !is_behind(link, BREAK);
        let leads = |link: &Sight| link.standing.rank == 0 && link.leadership() == leadership;
        let merit =
            |link: &&Sight| (works(link), leads(link), Reverse(link.standing.rank), Reverse(link.serial));
        let probation = alarms.checked_sub(1).map_or(Duration::ZERO, |more| doubled(PROBATION, more));
        let attracts = |link: &Sight| {
            let is_proven =
                link.standing.overdue_ms == 0 && link.steady_after(link.signs.steady_since) >= probation;
            leads(link) && works(link) && is_proven && !link.standing.is_crowded
        };

        let is_main = |link: &Sight| self.main.is_some_and(|main| main.serial == link.serial);
        let hung = links.iter().filter(|link| (link.was_used || is_main(link)) && is_hung(link));
        let hung: Vec<Serial> = hung.map(|link| link.serial).collect();
        let present = links.iter().find(|link| is_main(link));
        let main = match (present, usable().filter(|link| !is_hung(link)).max_by_key(merit)) {
            (Some(present), Some(best)) if present.is_usable && !is_hung(present) => {
                let is_settling = self.elected.is_some_and(|at| now < at + SETTLING_TIME);
                let stays =
                    leads(present) || present.was_used && (is_settling || present.standing.keeps_clients());
                Some(if !stays && attracts(best) { best } else { present })
            }
            (_, Some(best)) => {
                // Load balancers and nodes end old links now and then. That says nothing about the next one.
                let is_alarm = |left: &Sight| {
                    left.leadership() == leadership && hung.contains(&left.serial)
                        || leads(left) && now < left.signs.steady_since + doubled(PROBATION, DOUBLINGS_MAX)
                };
                if present.or(self.main.as_ref()).is_some_and(is_alarm) {
                    self.alarms = Some((alarms + 1, now));
                }
                Some(best)
            }
            (present, None) => present,
        };
        self.main = main.copied();
        let Some(main) = main else { return Placement::default() };

        let others = links
            .iter()
            .filter(|link| link.standing.node != main.standing.node && !hung.contains(&link.serial));
        let spare = others.max_by_key(merit);
        let has_both = spare.is_some_and(|spare| {
            main.is_usable && spare.is_usable && (leads(spare) || leads(main) && spare.standing.rank == 1)
        });
        let nodes = main.standing.peers as usize + 1;
        let is_home = main.is_usable && leads(main);
        // Two links can lead to one node. If that is full, a client would lose its place on the way from one to the other.
        let stays = |link: &Sight| {
            link.serial == main.serial
                || link.standing.node == main.standing.node && (!link.is_usable || link.standing.is_crowded)
        };
        Placement {
            main: Some(main.serial),
            spare: spare.map(|spare| spare.serial),
            is_home,
            left: links.iter().filter(|link| is_home && !stays(link)).map(|link| link.serial).collect(),
            hung,
            search: (nodes > 1 && !has_both).then_some(Search { nodes, leadership }),
        }
    }
}

fn doubled(time: Duration, times: u32) -> Duration {
    time * (1 << times.min(DOUBLINGS_MAX))
}

#[cfg(test)]
mod tests {
    use carillon_proto::link::BEAT;

    use super::*;

    /// A sidecar with links 1 to 3, to the nodes with the ranks 0 to 2.
    struct Sidecar {
        homing: Homing,
        links: Vec<Sight>,
        now: Instant,
    }

    impl Sidecar {
        fn new() -> Self {
            let now = Instant::now();
            let link = |node: u64| Sight {
                serial: node,
                standing: Standing {
                    node,
                    leader: 1,
                    rank: node as u32 - 1,
                    peers: 2,
                    ..Standing::default()
                },
                signs: Signs::since(now),
                is_usable: true,
                was_used: true,
            };
            let mut sidecar = Self { homing: Homing::default(), links: (1..=3).map(link).collect(), now };
            assert_eq!(sidecar.run(10, &[1, 2, 3]), [1]);
            sidecar
        }

        /// These links speak for some beats, in this order. Returns the main links meanwhile.
        fn run(&mut self, beats: u32, speakers: &[Serial]) -> Vec<Serial> {
            let mut mains = Vec::new();
            for _ in 0..beats {
                self.now += BEAT;
                for speaker in speakers {
                    self.links[*speaker as usize - 1].signs.note(self.now);
                    mains.extend(self.homing.place(&self.links, self.now).main);
                }
            }
            mains.dedup();
            mains
        }

        fn elect(&mut self, leader: u64) {
            for Sight { standing, .. } in &mut self.links {
                (standing.term, standing.leader, standing.rank) =
                    (standing.term + 1, leader, u32::from(standing.node != leader));
            }
        }
    }

    #[test]
    fn three_missed_beats_lead_to_the_successor() {
        let mut sidecar = Sidecar::new();
        assert_eq!(sidecar.run(2, &[3, 2]), [1]);
        assert_eq!(sidecar.run(1, &[3, 2]), [2]);
    }

    #[test]
    fn a_pause_of_everything_moves_nobody() {
        let mut sidecar = Sidecar::new();
        sidecar.run(15, &[]);
        assert_eq!(sidecar.run(10, &[2, 3, 1]), [1]);
    }

    #[test]
    fn a_home_that_stalls_again_and_again_causes_few_moves() {
        let mut sidecar = Sidecar::new();
        let mut mains: Vec<_> =
            (0..20).flat_map(|_| [sidecar.run(6, &[2, 3]), sidecar.run(24, &[1, 2, 3])].concat()).collect();
        mains.dedup();
        assert_eq!(mains, [1, 2, 1, 2, 1]);
    }

    #[test]
    fn a_home_without_a_majority_counts_as_hung() {
        let mut sidecar = Sidecar::new();
        sidecar.links[0].standing.overdue_ms = 300;
        assert_eq!(sidecar.run(50, &[1, 2, 3]), [1, 2]);
    }

    #[test]
    fn clients_follow_a_new_leader_when_their_node_lets_them() {
        let mut sidecar = Sidecar::new();
        sidecar.elect(3);
        assert_eq!(sidecar.run(7, &[1, 2, 3]), [1], "their node may not have missed the old leader yet");
        sidecar.links[0].standing.misses_peer = true;
        assert_eq!(sidecar.run(50, &[1, 2, 3]), [1]);
        sidecar.links[0].standing.misses_peer = false;
        assert_eq!(sidecar.run(1, &[1, 2, 3]), [3]);
    }

    #[test]
    fn a_full_home_attracts_nobody_until_it_has_room() {
        let mut sidecar = Sidecar::new();
        (sidecar.links[0].is_usable, sidecar.links[0].standing.is_crowded) = (false, true);
        assert_eq!(sidecar.run(1, &[1, 2, 3]), [2]);
        sidecar.links[0].is_usable = true;
        assert_eq!(sidecar.run(1000, &[1, 2, 3]), [2]);
        sidecar.links[0].standing.is_crowded = false;
        assert_eq!(sidecar.run(1, &[1, 2, 3]), [1]);
    }

    /// The second link had not been refused yet, so it became the main one, and the clients of the first followed.
    #[test]
    fn a_second_link_to_a_full_home_moves_nobody() {
        let Sidecar { mut homing, mut links, now } = Sidecar::new();
        links.push(Sight { serial: 4, was_used: false, ..links[0] });
        for (is_usable, is_crowded, left) in
            [(false, false, &[2, 3][..]), (true, true, &[2, 3]), (true, false, &[1, 2, 3])]
        {
            (links[0].is_usable, links[0].standing.is_crowded) = (is_usable, is_crowded);
            let placement = homing.place(&links, now);
            assert_eq!((placement.main, &placement.left[..]), (Some(4), left));
        }
    }

    #[test]
    fn without_a_history_a_short_stall_moves_nobody() {
        let mut sidecar = Sidecar::new();
        sidecar.links[0].standing.lacks_history = true;
        assert_eq!(sidecar.run(19, &[2, 3]), [1]);
    }

    #[test]
    fn a_real_failure_does_not_slow_down_the_next_move() {
        let mut sidecar = Sidecar::new();
        sidecar.run(10, &[2, 3]);
        sidecar.elect(2);
        assert_eq!(sidecar.run(10, &[2, 3]), [2]);
        assert_eq!(sidecar.run(3, &[3]), [2, 3]);
    }
}
