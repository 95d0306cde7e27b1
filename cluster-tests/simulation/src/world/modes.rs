//! The questions that a run asks, each with its own faults.

use fastrand::Rng;

use super::{
    Fault, FaultKind, Impairment, Way, WorldSettings,
    script::{self, cue, up_to},
};
use crate::{MILLISECOND, Nanos, SECOND, below};

/// Except in the modes `mixed` and `sessions`, faults start after this time, when the slowest cluster has its voters.
pub(super) const QUIET: Nanos = 6 * SECOND;

/// What a run asks. All check safety, and the recovery after the last fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Mode {
    /// Any fault hits any host, and heals.
    Mixed,
    /// A minority has faults of any size, most of them until the end. The other nodes must serve all the time.
    HealthyMajority,
    /// All hosts are equally slow or busy. All nodes must serve all the time, except one that is stopped.
    NoCulprit,
    /// The cluster shrinks to three hosts, and one of those fails at about that time. The other two must serve all the time.
    Shrinking,
    /// As `mixed`, with applications behind a sidecar, whose connections fail, too. In half of the seeds, the subscriber reads slowly.
    /// Each command must run once, and no message may follow a hole.
    Sessions,
    /// The majority is cut off, paused or stopped for up to 20 s, and at most one node crashes. No client may get a gap.
    Outages,
}

impl Mode {
    /// Every mode.
    pub const ALL: [Self; 6] =
        [Self::Mixed, Self::HealthyMajority, Self::NoCulprit, Self::Shrinking, Self::Sessions, Self::Outages];

    /// The cluster and the faults of a seed. `hosts` overrides the number of hosts.
    pub fn plan(self, seed: u64, hosts: Option<usize>) -> (WorldSettings, Vec<Fault>) {
        let hosts = hosts.or((self == Self::Shrinking).then_some([4, 5, 5, 5, 7][seed as usize % 5]));
        let mut settings = WorldSettings::of_seed(seed, hosts);
        settings.has_sessions = self == Self::Sessions;
        settings.has_slow_reader = settings.has_sessions && matches!(seed % 4, 1 | 2);
        if matches!(self, Self::Mixed | Self::Sessions) {
            return (settings, script::script(&settings, seed));
        }
        // A cluster that grows has no fixed majority.
        settings.first_hosts = settings.hosts;
        let rng = &mut Rng::with_seed(seed ^ 0x5e21);
        let mut faults = match self {
            Self::HealthyMajority if rng.u32(..8) == 0 => without_disks(&mut settings, rng),
            Self::HealthyMajority => of_minority(&mut settings, rng),
            Self::Shrinking => shrinking(&mut settings, rng),
            Self::Outages => outages(&mut settings, rng),
            _ => of_all(&mut settings, rng),
        };
        faults.sort_by_key(|fault| fault.at);
        (settings, faults)
    }
}

fn fault(at: Nanos, lasts: Nanos, kind: FaultKind) -> Fault {
    Fault { at, cue: None, lasts, kind }
}

/// A host. Half of the time it is the first leader.
fn victim(settings: &WorldSettings, rng: &mut Rng) -> usize {
    if rng.bool() { 0 } else { rng.usize(..settings.hosts) }
}

/// Faults of one or two hosts: there are five voters at most.
fn of_minority(settings: &mut WorldSettings, rng: &mut Rng) -> Vec<Fault> {
    // Longer than the absence after which a member is removed.
    settings.faults = 90 * SECOND;
    settings.has_streams = rng.bool();
    let mut faulty = vec![victim(settings, rng)];
    if settings.hosts >= 5 && rng.u32(..4) > 0 {
        faulty.push((faulty[0] + rng.usize(1..settings.hosts)) % settings.hosts);
    }
    settings.spare_all_but(&faulty);
    let mut faults = Vec::new();
    for &host in &faulty {
        for _ in 0..rng.u32(1..=3) {
            let at = QUIET + up_to(rng, 30 * SECOND);
            faults.extend(of_host(settings, rng, host, at));
        }
    }
    if rng.bool() {
        faults.push(fault(QUIET, 30 * SECOND, FaultKind::Busy(victim(settings, rng))));
    }
    faults
}

/// A fault of a host. It affects all links of the host: a single bad link would leave two healthy majorities.
fn of_host(settings: &WorldSettings, rng: &mut Rng, host: usize, at: Nanos) -> Vec<Fault> {
    let way = [Way::Out, Way::In, Way::Both][rng.usize(..3)];
    let impaired = |impairment| FaultKind::Impaired(host, way, impairment);
    let kind = match rng.u32(..14) {
        0 | 1 => impaired(Impairment::Delay(rng.u64(100 * MILLISECOND..SECOND))),
        2 => impaired(Impairment::Delay(up_to(rng, 8 * SECOND))),
        3 | 4 => impaired(Impairment::Rate(rng.u64(200..10_000))),
        5 => return lossy(settings, rng, host, way, at),
        6 => impaired(Impairment::Cut),
        7 | 8 => FaultKind::SlowDisk(host, up_to(rng, 600 * SECOND)),
        9 => FaultKind::Throttle(host, rng.u64(1..50)),
        10 => FaultKind::LateApply(host, up_to(rng, 30 * SECOND)),
        11 => FaultKind::Pause(vec![host]),
        12 => FaultKind::Kill(vec![host]),
        _ => [FaultKind::Leave(host), FaultKind::FullDisk(host)][rng.usize(..2)].clone(),
    };
    if rng.u32(..4) > 0 {
        return vec![fault(at, settings.faults, kind)];
    }
    // The fault comes and goes, also directly after elections.
    let mut next = at;
    let again = |_| {
        let (at, lasts) = (next, up_to(rng, 5 * SECOND));
        next += lasts + below(rng, 3 * SECOND);
        Fault { at, cue: cue(rng, &kind, settings.hosts), lasts, kind: kind.clone() }
    };
    (0..12).map(again).collect()
}

/// With much loss, the links of a host break again and again, each at its own times.
fn lossy(settings: &WorldSettings, rng: &mut Rng, host: usize, way: Way, at: Nanos) -> Vec<Fault> {
    let loss = rng.f64() * 0.8;
    let kind = FaultKind::Impaired(host, way, Impairment::Loss(loss.min(0.3)));
    let mut faults = vec![fault(at, settings.faults, kind)];
    for other in (0..settings.hosts).filter(|other| *other != host && loss > 0.3) {
        let mut next = at;
        while next < settings.faults {
            let lasts = rng.u64(600 * MILLISECOND..1500 * MILLISECOND);
            faults.push(fault(next, lasts, FaultKind::Link(host, other)));
            next += lasts + below(rng, (3.0 * (1.0 - loss) * SECOND as f64) as Nanos);
        }
    }
    faults
}

/// Pub/sub needs no disk: one of the majority hangs, and then another node stops or dies.
fn without_disks(settings: &mut WorldSettings, rng: &mut Rng) -> Vec<Fault> {
    (settings.faults, settings.has_streams) = (50 * SECOND, false);
    let gone = victim(settings, rng);
    let hung = (gone + rng.usize(1..settings.hosts)) % settings.hosts;
    // With learners, the voters change. A node cannot learn that without its disk, and the others then do not need it.
    settings.spare_all_but(&[gone, hung][..if settings.hosts > 5 { 2 } else { 1 }]);
    let at = QUIET + up_to(rng, 10 * SECOND);
    vec![
        fault(QUIET, settings.faults, FaultKind::SlowDisk(hung, 600 * SECOND)),
        fault(at, rng.u64(SECOND..30 * SECOND), stop(rng, gone)),
    ]
}

fn stop(rng: &mut Rng, host: usize) -> FaultKind {
    if rng.bool() { FaultKind::Leave(host) } else { FaultKind::Kill(vec![host]) }
}

/// All hosts but three stop, at once or soon after each other. One of the three fails before, meanwhile or just after.
fn shrinking(settings: &mut WorldSettings, rng: &mut Rng) -> Vec<Fault> {
    (settings.faults, settings.has_streams) = (40 * SECOND, rng.bool());
    let mut hosts: Vec<usize> = (0..settings.hosts).collect();
    rng.shuffle(&mut hosts);
    let [_, _, failing, ref stopping @ ..] = hosts[..] else { return Vec::new() };
    settings.spare_all_but(&hosts[2..]);
    let start = QUIET + 5 * SECOND;
    let at = if rng.bool() { start - up_to(rng, 5 * SECOND) } else { start + below(rng, 2 * SECOND) };
    let mut faults = if rng.bool() {
        vec![fault(at, settings.faults, FaultKind::Kill(vec![failing]))]
    } else {
        of_host(settings, rng, failing, at)
    };
    let is_final = rng.u32(..4) == 0;
    for &host in stopping {
        let kind = if is_final { FaultKind::Retire(vec![host]) } else { FaultKind::Leave(host) };
        faults.push(fault(start + up_to(rng, 2 * SECOND), settings.faults, kind));
    }
    faults
}

/// Two outages of the majority, perhaps while one more node is dead. The second one can begin before all nodes serve again.
fn outages(settings: &mut WorldSettings, rng: &mut Rng) -> Vec<Fault> {
    (settings.faults, settings.loses_nothing) = (55 * SECOND, true);
    (settings.has_sessions, settings.has_counter) =
        [(true, false), (false, true), (false, false)][rng.usize(..3)];
    settings.exchange.recent.bytes_max = 1 << 20;
    let (mut faults, mut at) = (Vec::new(), QUIET + below(rng, 4 * SECOND));
    let mut ends = vec![settings.faults];
    for _ in 0..2 {
        // Two hosts could be a majority of the voters, and serve without the others.
        let count = settings.hosts - rng.usize(..2);
        let (hosts, kind, lasts) =
            (rng.choose_multiple(0..settings.hosts, count), rng.u32(..3), rng.u64(SECOND..20 * SECOND));
        for host in hosts {
            let kind = match kind {
                0 => FaultKind::Impaired(host, Way::Both, Impairment::Cut),
                1 => FaultKind::Pause(vec![host]),
                _ => FaultKind::Leave(host),
            };
            faults.push(fault(
                at + up_to(rng, 500 * MILLISECOND),
                lasts + up_to(rng, 500 * MILLISECOND),
                kind,
            ));
        }
        ends.push(at + lasts);
        at += lasts + SECOND + below(rng, 5 * SECOND);
    }
    if rng.bool() {
        // If it returned during an outage, it could form a majority without the only other node that has its last messages.
        let end = ends[rng.usize(..ends.len())];
        let dies = rng.u64(QUIET..end);
        faults.push(fault(dies, end - dies, FaultKind::Kill(vec![victim(settings, rng)])));
    }
    faults
}

/// The same fault on all hosts, which begins and ends at slightly different times.
fn of_all(settings: &mut WorldSettings, rng: &mut Rng) -> Vec<Fault> {
    settings.faults = 50 * SECOND;
    let (at, lasts) = (QUIET + below(rng, SECOND), rng.u64(5 * SECOND..35 * SECOND));
    let kinds: Vec<FaultKind> = match rng.u32(..4) {
        0 => disks(settings, rng.u64(200 * MILLISECOND..2 * SECOND)),
        1 => disks(settings, 600 * SECOND),
        2 => (0..settings.hosts).map(|host| FaultKind::Throttle(host, 10)).collect(),
        _ => overload(settings, rng),
    };
    let has_slow_disks = matches!(kinds[0], FaultKind::SlowDisk(..));
    let mut skew = || below(rng, 300 * MILLISECOND);
    let mut faults: Vec<Fault> =
        kinds.into_iter().map(|kind| fault(at + skew(), lasts + skew(), kind)).collect();
    let mut stopped = Vec::new();
    if has_slow_disks && rng.bool() {
        let host = victim(settings, rng);
        faults.push(fault(at + below(rng, lasts), rng.u64(SECOND..20 * SECOND), stop(rng, host)));
        stopped.push(host);
    }
    settings.spare_all_but(&stopped);
    faults
}

fn disks(settings: &WorldSettings, sync: Nanos) -> Vec<FaultKind> {
    (0..settings.hosts).map(|host| FaultKind::SlowDisk(host, sync)).collect()
}

/// The clients of one host, or of all, publish more than the links carry. Those differ by up to a third.
fn overload(settings: &WorldSettings, rng: &mut Rng) -> Vec<FaultKind> {
    let rate = rng.u64(8_000..20_000);
    let pairs = (0..settings.hosts).flat_map(|one| (0..one).map(move |other| (one, other)));
    let mut kinds: Vec<FaultKind> =
        pairs.map(|(one, other)| FaultKind::ThinLink(one, other, rate + rng.u64(..rate / 3))).collect();
    if rng.bool() {
        kinds.push(FaultKind::Flood(victim(settings, rng)));
    } else {
        kinds.extend((0..settings.hosts).map(FaultKind::Flood));
    }
    kinds
}
