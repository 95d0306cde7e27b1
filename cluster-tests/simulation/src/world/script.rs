//! Creates the faults of a seed: a list that stays meaningful when it is shortened.

use fastrand::Rng;

use super::WorldSettings;
use crate::{MILLISECOND, Nanos, SECOND, below};

/// A fault, from its beginning to its end.
#[derive(Clone, Debug, PartialEq)]
pub struct Fault {
    /// When it starts, after the cluster has formed.
    pub at: Nanos,
    /// The change in the protocol for which it then waits, if any.
    pub cue: Option<Cue>,
    /// Its duration.
    pub lasts: Nanos,
    /// Its kind.
    pub kind: FaultKind,
}

/// Faults are most effective while the protocol changes something. A fault with a cue starts at this time
/// after a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Cue {
    /// The change.
    pub moment: Moment,
    /// The time after it.
    pub after: Nanos,
}

/// Changes in the protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Moment {
    /// The leader has added the node of this host to the view.
    Enters(usize),
    /// The leader has removed a node from the view.
    Leaves,
    /// The leader starts to change the voters.
    VotersChange,
    /// A leader is elected.
    Elected,
}

/// The packets of a host that a fault affects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Way {
    /// Those that it sends.
    Out,
    /// Those that it receives.
    In,
    /// All.
    Both,
}

/// What happens to packets.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Impairment {
    /// They arrive this much later.
    Delay(Nanos),
    /// This fraction is lost.
    Loss(f64),
    /// About this many bytes a second pass on each path. Links never share a bottleneck evenly.
    Rate(u64),
    /// None arrives.
    Cut,
}

/// Kinds of faults. Hosts are identified by their index.
#[derive(Clone, Debug, PartialEq)]
pub enum FaultKind {
    /// These hosts cannot reach the others.
    Partition(Vec<usize>),
    /// Two hosts cannot reach each other.
    Link(usize, usize),
    /// One host cannot reach another, but the reverse works.
    OneWay(usize, usize),
    /// A host's network is slow and lossy: delay, and fraction of lost packets.
    Bad(usize, Nanos, f64),
    /// A fault of a host's own connection to the network.
    Impaired(usize, Way, Impairment),
    /// The whole network has this delay.
    Far(Nanos),
    /// A host has little bandwidth, in bytes a second.
    Thin(usize, u64),
    /// Two hosts have little bandwidth between them, in bytes a second.
    ThinLink(usize, usize, u64),
    /// Processes are paused.
    Pause(Vec<usize>),
    /// Processes die, and restart at the end.
    Kill(Vec<usize>),
    /// The link between two hosts breaks, and shortly afterwards the first process dies.
    CutAndKill(usize, usize),
    /// A process stops gracefully, and restarts at the end.
    Leave(usize),
    /// Processes with ephemeral disks stop gracefully. New nodes replace them at the end.
    Retire(Vec<usize>),
    /// A process dies, and returns with an empty disk.
    Wipe(usize),
    /// A process dies, and returns with the disk from the start of the fault.
    OldDisk(usize),
    /// Each sync of a disk takes this long.
    SlowDisk(usize, Nanos),
    /// A node applies the log with this delay.
    LateApply(usize, Nanos),
    /// A process runs for this many percent of each period, like a container at its limit.
    Throttle(usize, u64),
    /// The task that extends the lease and fences the node is blocked. The shards continue.
    Block(usize),
    /// A disk is full: its node stops, and cannot start until the end.
    FullDisk(usize),
    /// A clock deviates by this many parts per million.
    Clock(usize, i32),
    /// The clients of these hosts do not publish.
    Quiet(Vec<usize>),
    /// The clients of a host publish ten times as much.
    Busy(usize),
    /// They publish forty times as much.
    Flood(usize),
    /// Resuming clients leave these hosts, as during the restart of a load balancer.
    Move(Vec<usize>),
    /// A new host starts.
    Arrive(usize),
}

/// The faults of a seed.
pub(super) fn script(settings: &WorldSettings, seed: u64) -> Vec<Fault> {
    let mut rng = Rng::with_seed(seed ^ 0x5eed);
    let mut faults = Vec::new();
    for host in settings.first_hosts..settings.hosts {
        let at = rng.u64(..settings.faults / 2);
        faults.push(Fault { at, cue: None, lasts: 0, kind: FaultKind::Arrive(host) });
    }
    faults.extend(cut_while_growing(settings, &mut rng, &faults));
    // At most one disk is lost: two of three contain the cluster.
    let (mut at, mut has_lost_disk) = (0, false);
    loop {
        at += below(&mut rng, 12 * SECOND);
        if at >= settings.faults {
            break;
        }
        let lasts = lasts(settings, &mut rng);
        let kind = any(&mut rng, settings.hosts);
        let cue = cue(&mut rng, &kind, settings.hosts);
        let loses_disk = matches!(kind, FaultKind::OldDisk(_) | FaultKind::Wipe(_));
        if loses_disk && std::mem::replace(&mut has_lost_disk, true) {
            continue;
        }
        faults.push(Fault { at, cue, lasts, kind });
    }
    for _ in 0..STORIES {
        let at = rng.u64(..settings.faults);
        faults.extend(story(settings, &mut rng, at));
    }
    faults.extend(slow_member(settings, &mut rng));
    if !has_lost_disk && rng.u32(..4) == 0 {
        // A deployment replaces a majority of the pods at once.
        let kind =
            FaultKind::Retire(rng.choose_multiple(0..settings.first_hosts, settings.first_hosts / 2 + 1));
        faults.push(Fault {
            at: rng.u64(..settings.faults),
            cue: None,
            lasts: lasts(settings, &mut rng),
            kind,
        });
    }
    faults.sort_by_key(|fault| fault.at);
    faults
}

/// Cuts off two of the first voters just before the last new node changes the voters: the leader and the new
/// nodes are a majority of the new voters, but not of the old ones.
fn cut_while_growing(settings: &WorldSettings, rng: &mut Rng, arrivals: &[Fault]) -> Option<Fault> {
    let last = arrivals.iter().max_by_key(|fault| fault.at)?;
    let FaultKind::Arrive(newcomer) = last.kind else { return None };
    let mut cut: Vec<usize> = (0..settings.first_hosts).collect();
    rng.shuffle(&mut cut);
    cut.truncate(2);
    let cue = Cue { moment: Moment::Enters(newcomer), after: below(rng, 50 * MILLISECOND) };
    let lasts = rng.u64(5 * SECOND..30 * SECOND);
    Some(Fault { at: last.at, cue: Some(cue), lasts, kind: FaultKind::Partition(cut) })
}

/// A member that answers but cannot keep up, for two reasons one after the other.
fn slow_member(settings: &WorldSettings, rng: &mut Rng) -> [Fault; 2] {
    let (host, mut next) = (rng.usize(..settings.first_hosts), rng.u64(..settings.faults));
    [(); 2].map(|()| {
        let kind = match rng.u32(..6) {
            0 => FaultKind::Thin(host, rng.u64(200..5_000)),
            1 | 2 => FaultKind::SlowDisk(host, up_to(rng, 600 * SECOND)),
            3 => FaultKind::Throttle(host, rng.u64(1..50)),
            4 => FaultKind::Block(host),
            _ => FaultKind::FullDisk(host),
        };
        let (at, lasts) = (next, rng.u64(SECOND..30 * SECOND));
        next += lasts + MILLISECOND;
        Fault { at, cue: None, lasts, kind }
    })
}

/// Number of stories in each script.
const STORIES: usize = 3;

/// Faults that belong together in production, but rarely occur in this order at random.
fn story(settings: &WorldSettings, rng: &mut Rng, at: Nanos) -> Vec<Fault> {
    let hosts = settings.hosts;
    let one = rng.usize(..hosts);
    let other = (one + rng.usize(1..hosts)) % hosts;
    let fault = |at, lasts, kind| Fault { at, cue: None, lasts, kind };
    match rng.u32(..7) {
        // A machine restarts, and its network is unstable when its node enters the view.
        0 => {
            let cue = Cue { moment: Moment::Enters(one), after: below(rng, 20 * MILLISECOND) };
            let kind = if rng.bool() { FaultKind::Partition(vec![one]) } else { FaultKind::Link(one, other) };
            let cut = Fault { at, cue: Some(cue), lasts: about(settings, rng), kind };
            vec![cut, fault(at, below(rng, SECOND), FaultKind::Kill(vec![one]))]
        }
        // The link between two hosts breaks while their clients are silent.
        1 => {
            let cut = rng.u64(10 * SECOND..40 * SECOND);
            let quiet = fault(at, cut + 2 * SECOND, FaultKind::Quiet(vec![one, other]));
            vec![quiet, fault(at + SECOND, cut, FaultKind::Link(one, other))]
        }
        // A rolling update continues although a host is unreachable.
        2 => {
            let cut = fault(at, about(settings, rng), FaultKind::Partition(vec![one]));
            let leaves = at + below(rng, settings.times.eviction);
            vec![cut, fault(leaves, below(rng, 10 * SECOND), FaultKind::Leave(other))]
        }
        // A rack loses its network, and perhaps its power.
        3 => {
            let mut rack: Vec<usize> = (0..hosts).collect();
            rng.shuffle(&mut rack);
            rack.truncate((hosts - 1) / 2);
            let cut = fault(at, about(settings, rng), FaultKind::Partition(rack.clone()));
            let dies = at + below(rng, settings.times.lease);
            let kill = fault(dies, below(rng, 20 * SECOND), FaultKind::Kill(rack));
            [cut].into_iter().chain(rng.bool().then_some(kill)).collect()
        }
        // Publishers exceed the bandwidth to another host.
        4 => {
            let lasts = rng.u64(15 * SECOND..40 * SECOND);
            let thin = fault(at, lasts, FaultKind::ThinLink(one, other, rng.u64(1_500..6_000)));
            vec![thin, fault(at, lasts, FaultKind::Busy(one))]
        }
        // A link breaks, then one end dies, and then the other, distant end is cut off during its completion.
        5 => {
            let cue = Some(Cue { moment: Moment::Leaves, after: below(rng, 400 * MILLISECOND) });
            let dies = at + rng.u64(SECOND..3 * SECOND);
            vec![
                fault(at, 15 * SECOND, FaultKind::Bad(other, 100 * MILLISECOND, 0.0)),
                fault(at, 5 * SECOND, FaultKind::Link(one, other)),
                fault(dies, rng.u64(5 * SECOND..20 * SECOND), FaultKind::Kill(vec![one])),
                Fault { at: dies, cue, lasts: about(settings, rng), kind: FaultKind::Partition(vec![other]) },
            ]
        }
        // Clients change nodes during the completion of a departed one's messages.
        _ => {
            let cue = Cue { moment: Moment::Leaves, after: below(rng, 300 * MILLISECOND) };
            vec![Fault { at, cue: Some(cue), lasts: 0, kind: FaultKind::Move((0..hosts).collect()) }]
        }
    }
}

/// About a lease or the eviction time: some nodes have given others up, and others have not.
fn about(settings: &WorldSettings, rng: &mut Rng) -> Nanos {
    let time = [settings.times.lease, settings.times.eviction][rng.usize(..2)];
    time + below(rng, SECOND) - 200 * MILLISECOND
}

fn lasts(settings: &WorldSettings, rng: &mut Rng) -> Nanos {
    if rng.u32(..3) == 0 {
        return about(settings, rng);
    }
    let longest = [SECOND, 5 * SECOND, 15 * SECOND, 60 * SECOND][rng.usize(..4)];
    rng.u64(MILLISECOND..longest)
}

/// A third of the faults wait for a change in the protocol.
pub(super) fn cue(rng: &mut Rng, kind: &FaultKind, hosts: usize) -> Option<Cue> {
    let concerned = kind.hosts(hosts);
    let moment = match rng.u32(..12) {
        0 if !concerned.is_empty() => Moment::Enters(concerned[rng.usize(..concerned.len())]),
        1 => Moment::Leaves,
        2 => Moment::VotersChange,
        3 => Moment::Elected,
        _ => return None,
    };
    let longest = [MILLISECOND, 100 * MILLISECOND, SECOND][rng.usize(..3)];
    Some(Cue { moment, after: below(rng, longest) })
}

/// A duration of any order of magnitude, from a millisecond on.
pub(super) fn up_to(rng: &mut Rng, longest: Nanos) -> Nanos {
    let magnitude = (longest / MILLISECOND) as f64;
    (MILLISECOND as f64 * magnitude.powf(rng.f64())) as Nanos
}

fn any(rng: &mut Rng, hosts: usize) -> FaultKind {
    let one = rng.usize(..hosts);
    let other = (one + rng.usize(1..hosts)) % hosts;
    let some = |rng: &mut Rng, most: usize| {
        let mut all: Vec<usize> = (0..hosts).collect();
        rng.shuffle(&mut all);
        all.truncate(rng.usize(1..=most));
        all
    };
    let minority = (hosts - 1) / 2;
    match rng.u32(..100) {
        0..10 => FaultKind::Partition(some(rng, minority)),
        10..26 => FaultKind::Link(one, other),
        26..34 => FaultKind::OneWay(one, other),
        34..40 => FaultKind::Bad(one, below(rng, 150 * MILLISECOND), rng.f64() * 0.3),
        40..43 => FaultKind::Far(below(rng, 150 * MILLISECOND)),
        43..46 => FaultKind::Thin(one, rng.u64(200..5_000)),
        46..50 => FaultKind::ThinLink(one, other, rng.u64(100..1_000)),
        50..58 => FaultKind::Pause(some(rng, minority)),
        58..70 => FaultKind::Kill(some(rng, minority)),
        70..73 => FaultKind::Kill(some(rng, hosts)),
        73..80 => FaultKind::CutAndKill(one, other),
        80..84 => FaultKind::Leave(one),
        84..86 => FaultKind::Wipe(one),
        86..87 => FaultKind::OldDisk(one),
        // Up to a disk that hangs, and a node without processor time.
        87..90 => FaultKind::SlowDisk(one, up_to(rng, 60 * SECOND)),
        90..94 => FaultKind::LateApply(one, up_to(rng, 30 * SECOND)),
        94..96 => FaultKind::Clock(one, rng.i32(-300..300)),
        96..98 => FaultKind::Move((0..hosts).collect()),
        _ => FaultKind::Quiet(some(rng, hosts)),
    }
}

impl FaultKind {
    /// The affected hosts.
    pub(super) fn hosts(&self, all: usize) -> Vec<usize> {
        match self {
            Self::Partition(hosts) | Self::Pause(hosts) | Self::Kill(hosts) | Self::Retire(hosts) => {
                hosts.clone()
            }
            Self::Link(one, other)
            | Self::OneWay(one, other)
            | Self::ThinLink(one, other, _)
            | Self::CutAndKill(one, other) => vec![*one, *other],
            Self::Bad(host, ..)
            | Self::Impaired(host, ..)
            | Self::Thin(host, _)
            | Self::Leave(host)
            | Self::Wipe(host)
            | Self::OldDisk(host)
            | Self::SlowDisk(host, _)
            | Self::Throttle(host, _)
            | Self::Block(host)
            | Self::FullDisk(host)
            | Self::LateApply(host, _)
            | Self::Clock(host, _) => vec![*host],
            Self::Far(_) => (0..all).collect(),
            Self::Quiet(_) | Self::Busy(_) | Self::Flood(_) | Self::Move(_) | Self::Arrive(_) => Vec::new(),
        }
    }
}
