//! Runs the broker's [`Core`](carillon_cluster::Core), and executes its outputs with simulated links, Raft and clients.

use carillon_cluster::{Ended, Facts, Input, LogPositions, Output};
use carillon_proto::peer::{LeaseReply, LeaseRequest, reply};

use super::{
    Happening, Moment, NodeEvent, World,
    calls::{Asker, Call},
};
use crate::{MILLISECOND, Nanos, SECOND, trace_line};

/// Pause before a removed member starts as a new one.
const RESTART_PAUSE: Nanos = SECOND;

impl World {
    pub(super) fn input(&mut self, host: usize, input: Input<Asker>) {
        if let Some(process) = &mut self.hosts[host].process {
            process.inbox.push_back(input);
        }
    }

    /// Processes the next input of a core. Returns false if it has none, or cannot run.
    pub(super) fn run_core(&mut self, host: usize) -> bool {
        let (of, is_first) = (&mut self.hosts[host], self.host_of.len() == 1);
        let Some(process) = &mut of.process else { return false };
        // The core of the first node starts when it has founded the cluster.
        if process.is_blocked || of.pause.since().is_some() || is_first && process.state.cluster_id.is_empty()
        {
            return false;
        }
        let Some(input) = process.inbox.pop_front() else { return false };
        self.update_positions(host);
        let (now, synced) = (self.local(host), self.raft.synced(self.hosts[host].id));
        let has_resuming_clients = self.has_resuming_clients(host);
        let write_time = self.hosts[host].write_time(self.now);
        let process = self.hosts[host].running();
        let (role, own) = (&process.role, &process.own_log);
        let applied = process.applied.min(synced).saturating_sub(1);
        let log = LogPositions { end: own.tell(role.last_log_index), durable: own.tell(applied), applied };
        let facts = Facts {
            now,
            unix_ms: now / MILLISECOND,
            renewal_slack: self.settings.renewal_slack,
            role,
            state: &process.state,
            keys: &process.keys,
            has_resuming_clients,
            links: &process.links,
            slow_links: &process.slow_links,
            holdings: &process.holdings,
            write_time,
            lateness: 0,
            log,
            logs: &process.logs,
        };
        let mut fresh = || {
            self.incarnations += 1;
            self.incarnations
        };
        let mut outputs = Vec::new();
        process.core.handle(&facts, input, &mut fresh, &mut outputs);
        process.keys.set_authority(process.core.read_authority(&facts));
        let wake = process.core.next_wake(&facts);
        self.set_timer(host, NodeEvent::Wake, wake);
        outputs.into_iter().for_each(|output| self.execute(host, output));
        true
    }

    fn execute(&mut self, host: usize, output: Output<Asker>) {
        let (id, now) = (self.hosts[host].id, self.now);
        let Some(process) = &mut self.hosts[host].process else { return };
        match output {
            Output::Begin(incarnation) => {
                trace_line!(self.trace, now, id, "starts as incarnation {incarnation}");
                process.keys.begin(id, incarnation);
                self.begin_exchange(host, incarnation);
            }
            Output::Install { view, voters, voters_at_entry } => {
                process.exchange.set_voters_at_entry(voters_at_entry);
                self.install(host, view, voters);
            }
            Output::GiveUp(peer) => {
                process.exchange.give_up(peer);
                self.complete(host);
            }
            Output::KeepRecent => {
                let local = self.local(host);
                self.hosts[host].running().exchange.keep_recent(local);
            }
            Output::Prolong(until) => {
                if std::mem::replace(&mut process.lease_until, until) == 0 {
                    self.acknowledge_all(host);
                }
            }
            Output::Open if process.leaves_for_good.is_none() => {
                trace_line!(self.trace, now, id, "serves");
                (process.is_open, process.open_since) = (true, now);
                process.keys.serve(now);
                self.judge.opened(now, host, id);
                self.follow_log(host);
            }
            Output::Fence(reason) => {
                trace_line!(self.trace, now, id, "fenced: {reason}");
                if reason.contains("must leave the view") || reason.contains("does not contain this node") {
                    self.judge.unwanted(now, host, id);
                }
                process.lease_until = 0;
                process.keys.begin(id, 0);
                self.close_clients(host);
                self.begin_exchange(host, 0);
            }
            Output::Show(condition) => trace_line!(self.trace, now, id, "{condition:?}"),
            Output::Ask { to, request, time_max, pending } => {
                self.call(host, to, request, time_max.as_nanos() as Nanos, Call::Core(pending));
            }
            Output::Reply(asker, reply) => {
                if let reply::Kind::Lease(lease) = &reply {
                    self.check_grant(host, lease);
                }
                self.reply(host, asker, reply);
            }
            Output::Write(change, pending) => self.write(host, change, pending),
            Output::AwaitApplied { index, .. } => {
                process.awaited_index = Some(index);
                self.tell_applied(host);
            }
            Output::Transfer(successor) => {
                trace_line!(self.trace, now, id, "hands over leadership to {successor}");
                self.raft.transfer(now, id, successor);
            }
            Output::NoteDurable { node, index } => process.logs.note(node, index),
            Output::LogAccepted => process.own_log.entered(),
            Output::Elected => {
                trace_line!(self.trace, now, id, "leads in term {}", process.role.term);
                self.judge.took_office(now, process.role.term, id);
                self.moment(Moment::Elected);
            }
            Output::Read(readers, now_ms) => readers.into_iter().for_each(|reader| _ = reader.send(now_ms)),
            Output::Open | Output::Evicted => {}
            Output::Left { is_confirmed } => self.stop(host, is_confirmed),
            Output::End(Ended::Removed) => {
                trace_line!(self.trace, now, id, "is no longer a member");
                self.kill(host);
                self.forget_disk(host);
                self.queue.push(now + RESTART_PAUSE, (Some(host), Happening::Start));
            }
            Output::End(Ended::DiskFailed) => self.kill(host),
        }
    }

    fn check_grant(&mut self, host: usize, lease: &LeaseReply) {
        let until = self.hosts[host].clock.when(lease.stamp_ns + lease.lease_ns, self.now);
        let process = self.hosts[host].running();
        process.stamps.insert(lease.stamp_ns);
        if lease.lease_ns > 0 {
            self.judge.granted(self.now, (process.role.term, lease.leader), until);
        }
    }

    /// A leader must get only its own time stamps back.
    pub(super) fn check_echo(&mut self, host: usize, request: &LeaseRequest) {
        let process = self.hosts[host].running();
        let leads = process.role.is_leader && process.role.term == request.term;
        if leads && request.echo_ns != 0 && !process.stamps.contains(&request.echo_ns) {
            self.judge
                .protocol(self.now, format!("node {} repeats a time stamp of another leader", request.node));
        }
    }
}
