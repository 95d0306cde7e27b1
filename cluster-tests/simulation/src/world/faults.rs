//! Applies the faults of a script.

use carillon_cluster::Input;

use super::{
    Happening, SETTLING, World,
    host::Process,
    script::{Fault, FaultKind, Impairment, Moment, Way},
};
use crate::{
    MILLISECOND, Nanos,
    network::Path,
    raft::{DiskTimes, Payload},
    trace_line,
};

/// The period of Linux's limit for processor time.
const THROTTLE_PERIOD: Nanos = 100 * MILLISECOND;

/// Active faults, by their index in the script.
#[derive(Debug, Default)]
pub(super) struct Active {
    faults: Vec<usize>,
    /// Faults that wait for a change in the protocol.
    waiting: Vec<usize>,
    copies: Vec<(usize, u64, crate::raft::DiskCopy<carillon_raft::Command>)>,
    is_over: bool,
}

impl World {
    /// The time of a fault has come: it starts, or waits for its change.
    pub(super) fn due(&mut self, index: usize) {
        if self.script[index].cue.is_some() {
            self.active.waiting.push(index);
        } else {
            self.begin_fault(index);
        }
    }

    /// A change in the protocol for which faults may wait.
    pub(super) fn moment(&mut self, moment: Moment) {
        let script = self.script.clone();
        let cue = |index: usize| script[index].cue.filter(|cue| cue.moment == moment);
        for index in self.active.waiting.extract_if(.., |index| cue(*index).is_some()) {
            let after = cue(index).map_or(0, |cue| cue.after);
            self.queue.push(self.now + after, (None, Happening::Begin(index)));
        }
    }

    pub(super) fn begin_fault(&mut self, index: usize) {
        if self.active.is_over {
            return;
        }
        let Fault { lasts, kind, .. } = self.script[index].clone();
        trace_line!(self.trace, self.now, "", "FAULT {kind:?} for {} ms", lasts / MILLISECOND);
        self.active.faults.push(index);
        for host in kind.hosts(self.hosts.len()) {
            self.hosts[host].faults += 1;
            self.judge.troubled(self.now, self.hosts[host].id);
        }
        self.queue.push(self.now + lasts, (None, Happening::End(index)));
        self.judge.fault(&kind);
        match &kind {
            FaultKind::Pause(hosts) => hosts.iter().for_each(|host| self.pause(*host)),
            FaultKind::Kill(hosts) => hosts.iter().for_each(|host| self.take_down(*host)),
            FaultKind::Wipe(host) => {
                self.take_down(*host);
                self.forget_disk(*host);
            }
            FaultKind::Leave(host) => self.terminate(*host, false),
            FaultKind::Retire(hosts) => hosts.iter().for_each(|host| self.terminate(*host, true)),
            FaultKind::OldDisk(host) => {
                let id = self.hosts[*host].id;
                if id != 0 {
                    let copy = self.raft.copy_disk(id);
                    self.active.copies.push((index, id, copy));
                }
            }
            FaultKind::SlowDisk(host, sync) => {
                let until = (self.now + lasts).min(SETTLING + self.settings.faults);
                self.set_disk(*host, DiskTimes { until, ..DiskTimes::constant(*sync) });
            }
            FaultKind::LateApply(host, lag) => self.set_apply_lag(*host, (0, *lag)),
            FaultKind::Throttle(..) => self.throttle(index, false),
            FaultKind::Block(host) => {
                self.hosts[*host].process.iter_mut().for_each(|process| process.is_blocked = true);
            }
            FaultKind::FullDisk(host) => {
                self.hosts[*host].process.iter_mut().for_each(|process| process.role.has_failed = true);
                self.input(*host, Input::Role);
                self.run_core(*host);
                self.take_down(*host);
            }
            FaultKind::Clock(host, rate) => self.hosts[*host].clock.set_rate(self.now, *rate),
            FaultKind::Quiet(hosts) => hosts.iter().for_each(|host| self.hosts[*host].is_quiet = true),
            FaultKind::Busy(host) => self.hosts[*host].load = 10,
            FaultKind::Flood(host) => self.hosts[*host].load = 40,
            FaultKind::Move(hosts) => self.leave_clients(hosts),
            FaultKind::Arrive(host) => self.start(*host),
            _ => self.paint_paths(),
        }
        if let FaultKind::CutAndKill(host, _) = kind {
            // The link is already broken, for long enough that some replies only waited for the grace period.
            let dies = self.now + 2 * self.settings.exchange.grace.min(lasts / 4);
            self.queue.push(dies, (None, Happening::Die(host)));
        }
    }

    pub(super) fn end_fault(&mut self, index: usize) {
        if self.active.is_over {
            return;
        }
        let Some(place) = self.active.faults.iter().position(|active| *active == index) else { return };
        self.active.faults.remove(place);
        let kind = self.script[index].kind.clone();
        trace_line!(self.trace, self.now, "", "END of {kind:?}");
        for host in kind.hosts(self.hosts.len()) {
            self.hosts[host].faults -= 1;
            if self.hosts[host].faults == 0 {
                self.hosts[host].healthy_since = self.now;
            }
        }
        match &kind {
            FaultKind::Pause(hosts) => hosts.iter().for_each(|host| self.go_on(*host)),
            FaultKind::Kill(hosts) | FaultKind::Retire(hosts) => {
                hosts.iter().for_each(|host| self.bring_up(*host));
            }
            FaultKind::Wipe(host) | FaultKind::Leave(host) | FaultKind::FullDisk(host) => {
                self.bring_up(*host);
            }
            FaultKind::Throttle(host, _) => self.go_on(*host),
            FaultKind::Block(host) => {
                self.hosts[*host].process.iter_mut().for_each(|process| process.is_blocked = false);
            }
            FaultKind::CutAndKill(host, _) => {
                self.paint_paths();
                self.bring_up(*host);
            }
            FaultKind::OldDisk(host) => {
                let copy = self.active.copies.extract_if(.., |(of, ..)| *of == index).next();
                if let Some((_, id, copy)) = copy.filter(|(_, id, _)| *id == self.hosts[*host].id) {
                    self.take_down(*host);
                    self.raft.put_back(id, copy);
                    let states = self.hosts.iter().filter_map(|host| Some(&host.process.as_ref()?.state));
                    let durable = states.filter_map(|state| state.durable.get(&id).copied()).max();
                    let log_end = self.raft.log_len(id).saturating_sub(1);
                    self.judge.disk_was_put_back(id, log_end, durable.unwrap_or_default());
                    self.bring_up(*host);
                }
            }
            FaultKind::SlowDisk(host, _) => self.set_disk(*host, self.settings.disk),
            FaultKind::LateApply(host, _) => self.set_apply_lag(*host, (0, 2 * MILLISECOND)),
            FaultKind::Clock(host, _) => self.hosts[*host].clock.set_rate(self.now, 0),
            FaultKind::Quiet(hosts) => hosts.iter().for_each(|host| self.hosts[*host].is_quiet = false),
            FaultKind::Busy(host) | FaultKind::Flood(host) => self.hosts[*host].load = 1,
            FaultKind::Move(_) | FaultKind::Arrive(_) => {}
            _ => self.paint_paths(),
        }
    }

    /// Ends all faults, and starts all wanted processes.
    pub(super) fn restore(&mut self) {
        trace_line!(self.trace, self.now, "", "ALL FAULTS END");
        while let Some(index) = self.active.faults.last().copied() {
            self.end_fault(index);
        }
        self.active.is_over = true;
        for host in 0..self.hosts.len() {
            self.go_on(host);
            self.hosts[host].is_wanted = true;
            self.start(host);
        }
        self.judge.healed(self.now);
    }

    /// Begins the part of a period in which a throttled process runs, or the other one.
    pub(super) fn throttle(&mut self, index: usize, runs: bool) {
        let FaultKind::Throttle(host, percent) = self.script[index].kind else { return };
        if !self.active.faults.contains(&index) {
            return;
        }
        let part = if runs {
            self.go_on(host);
            percent
        } else {
            // Links do not notice such a short pause: packets wait in the socket.
            if self.hosts[host].is_alive {
                self.hosts[host].pause.begin(self.now);
            }
            100 - percent
        };
        self.queue.push(self.now + THROTTLE_PERIOD * part / 100, (None, Happening::Throttle(index, !runs)));
    }

    fn pause(&mut self, host: usize) {
        if self.hosts[host].is_alive {
            self.hosts[host].pause.begin(self.now);
            self.network.set_paused(self.now, host, true, &mut self.net);
        }
    }

    fn go_on(&mut self, host: usize) {
        if self.hosts[host].pause.since().is_none() {
            return;
        }
        self.hosts[host].runs_since = self.now;
        for happening in self.hosts[host].pause.end() {
            self.queue.push(self.now, (Some(host), happening));
        }
        // Tasks run in any order: received messages can be processed before the timers of the links.
        if self.rng.bool() {
            self.queue.push(self.now, (None, Happening::Awake(host)));
        } else {
            self.awake(host);
        }
    }

    pub(super) fn awake(&mut self, host: usize) {
        if self.hosts[host].pause.since().is_none() {
            self.network.set_paused(self.now, host, false, &mut self.net);
        }
    }

    pub(super) fn take_down(&mut self, host: usize) {
        self.hosts[host].is_wanted = false;
        self.kill(host);
    }

    /// Whether a fault prevents a process from running.
    pub(super) fn is_held_down(&self, host: usize) -> bool {
        self.active.faults.iter().any(|index| match &self.script[*index].kind {
            FaultKind::Kill(hosts) | FaultKind::Retire(hosts) => hosts.contains(&host),
            FaultKind::Wipe(down)
            | FaultKind::Leave(down)
            | FaultKind::FullDisk(down)
            | FaultKind::CutAndKill(down, _) => *down == host,
            _ => false,
        })
    }

    fn bring_up(&mut self, host: usize) {
        if !self.is_held_down(host) {
            self.hosts[host].is_wanted = true;
            self.queue.push(self.now, (Some(host), Happening::Start));
        }
    }

    /// Whether a majority of the voters serves and can commit without a host.
    fn can_do_without(&self, host: usize, serving: &[usize]) -> bool {
        let commits = |other: usize| {
            other != host
                && serving.contains(&other)
                && self.hosts[other].disk.sync <= self.settings.disk.sync
                && self.has_timely_heartbeats(other)
        };
        let voters = self.hosts[host].process.as_ref().map(|process| &process.role.voters);
        voters.is_some_and(|voters| voters.have_majority(|voter| self.host_with(voter).is_some_and(commits)))
    }

    fn set_disk(&mut self, host: usize, times: DiskTimes) {
        (self.hosts[host].disk, self.hosts[host].disk_since) = (times, self.now);
        if self.hosts[host].id != 0 {
            self.raft.set_disk(self.hosts[host].id, times);
        }
    }

    fn set_apply_lag(&mut self, host: usize, lag: (Nanos, Nanos)) {
        if self.hosts[host].id != 0 {
            self.raft.set_apply_lag(self.hosts[host].id, lag);
        }
    }

    /// Sets every path according to the active faults.
    fn paint_paths(&mut self) {
        let hosts = self.hosts.len();
        for from in 0..hosts {
            for to in (0..hosts).filter(|to| *to != from) {
                let path = self.painted(from, to);
                if path != self.network.path(from, to) {
                    self.network.set_path(self.now, from, to, path, &mut self.net);
                }
            }
        }
    }

    fn painted(&self, from: usize, to: usize) -> Path {
        let mut path = self.hosts[from].path;
        let is_pair = |one: usize, other: usize| (from, to) == (one, other) || (from, to) == (other, one);
        for index in &self.active.faults {
            match &self.script[*index].kind {
                FaultKind::Partition(part) => path.is_open &= part.contains(&from) == part.contains(&to),
                FaultKind::Link(one, other) | FaultKind::CutAndKill(one, other) => {
                    path.is_open &= !is_pair(*one, *other);
                }
                FaultKind::OneWay(one, other) => path.is_open &= (from, to) != (*one, *other),
                FaultKind::Bad(host, delay, loss) if from == *host || to == *host => {
                    path.delay = path.delay.max(*delay);
                    path.loss = path.loss.max(*loss);
                }
                FaultKind::Impaired(host, way, impairment)
                    if from == *host && *way != Way::In || to == *host && *way != Way::Out =>
                {
                    match *impairment {
                        Impairment::Delay(delay) => path.delay = path.delay.max(delay),
                        Impairment::Loss(loss) => path.loss = path.loss.max(loss),
                        Impairment::Rate(rate) => {
                            path.bytes_per_second = rate + rate / 8 * ((from + to) % 3) as u64;
                        }
                        Impairment::Cut => path.is_open = false,
                    }
                }
                FaultKind::Far(delay) => path.delay = path.delay.max(*delay),
                FaultKind::ThinLink(one, other, rate) if is_pair(*one, *other) => {
                    path.bytes_per_second = *rate;
                }
                FaultKind::Thin(host, rate) if from == *host || to == *host => path.bytes_per_second = *rate,
                _ => {}
            }
        }
        path
    }

    /// Checks the whole world once a second.
    pub(super) fn look(&mut self) {
        for host in &self.hosts {
            let is_late = host.id != 0 && self.raft.still_applies_late(self.now, host.id);
            if host.faults > 0 || !host.is_alive || is_late {
                self.judge.troubled(self.now, host.id);
            }
            if let Some(Process { exchange, .. }) = &host.process {
                self.judge.runs(self.now, exchange.voters(), exchange.progress().is_complete);
            }
        }
        self.move_clients();
        let open = |host: &usize| self.hosts[*host].process.as_ref().is_some_and(|process| process.is_open);
        let serving: Vec<usize> = (0..self.hosts.len()).filter(open).collect();
        for (index, one) in serving.iter().enumerate() {
            for other in &serving[index + 1..] {
                let is_linked =
                    self.network.link(*one, *other).is_some() && self.network.link(*other, *one).is_some();
                let is_paused = [one, other].iter().any(|host| self.hosts[**host].pause.since().is_some());
                let must_stay = ![one, other].iter().any(|host| self.can_do_without(**host, &serving));
                self.judge.linked(self.now, (*one, *other), is_linked || is_paused || must_stay);
            }
        }
        for host in 0..self.hosts.len() {
            if self.hosts[host].pause.since().is_some() {
                self.judge.stands_still(self.now, host);
            }
        }
        let is_well = |voter: u64| {
            self.host_with(voter).is_some_and(|host| serving.contains(&host) && self.hosts[host].faults == 0)
                && !self.raft.still_applies_late(self.now, voter)
        };
        let mut processes = serving.iter().filter_map(|host| self.hosts[*host].process.as_ref());
        let can_evict =
            self.settings.has_streams && processes.all(|process| process.role.voters.have_majority(is_well));
        self.judge.committed(self.now, can_evict.then(|| self.raft.committed()));
        for &host in &serving {
            let local = self.local(host);
            let (id, Some(process)) = (self.hosts[host].id, &self.hosts[host].process) else { continue };
            self.judge.keeps_log(self.now, id, self.raft.kept_bytes(id));
            if local < process.lease_until {
                self.judge.serves_with(self.now, id, process.applied.min(self.raft.synced(id)));
            } else if self.hosts[host].pause.since().is_none() {
                // A process that was paused first has to notice that its lease has expired.
                let late = (local - process.lease_until).min(self.now - self.hosts[host].runs_since);
                self.judge.has_clients(self.now, id, late, self.settings.tick);
            }
        }
        if self.settings.has_streams && !serving.is_empty() {
            let host = serving[self.rng.usize(..serving.len())];
            self.read_entries(host);
        }
        self.judge.look(self.now);
        let all_serve = serving.len() == self.hosts.len() && {
            let view = |host: usize| self.hosts[host].process.as_ref().map(|process| process.exchange.view());
            serving.iter().all(|host| view(*host) == view(serving[0]))
        };
        self.judge.recovery(self.now, all_serve);
    }

    pub(super) fn final_look(&mut self) {
        self.look();
        if self.settings.has_streams {
            self.compare_keys();
        }
        self.judge.at_the_end(self.now);
    }

    /// Describes the state of the nodes.
    pub fn describe(&self) -> String {
        let hosts = self.hosts.iter().enumerate().map(|(index, host)| {
            let Some(process) = &host.process else {
                return format!("host {index}: node {}, alive: {}\n", host.id, host.is_alive);
            };
            format!(
                "host {index}: node {}, serves: {}, incarnation {}, view {:?}, voters {:?}, leads: {}, leader {:?}, linked {:?}\n",
                host.id,
                process.is_open,
                process.core.incarnation(),
                process.exchange.view(),
                process.role.voters.configurations(),
                process.role.is_leader,
                process.role.leader,
                self.linked(index)
            )
        });
        let committed = self.raft.committed();
        let tail = self.raft.entries(committed.saturating_sub(6), committed).iter().map(|entry| match &entry
            .payload
        {
            Payload::Command(command) => format!("{}: {command:?}\n", entry.index),
            payload => format!("{}: {payload:?}\n", entry.index),
        });
        hosts.chain(tail).collect()
    }
}
