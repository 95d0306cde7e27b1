//! Clients that increment a counter with a script that publishes the number, and clients that read it at the leader.

use std::sync::mpsc::{Receiver, Sender, channel};

use carillon_cluster::Input;
use carillon_keys::{Applied, LogEvent, NodeKeys, Proposal, ScriptMessage};
use carillon_proto::{
    position::{Label, Stamp},
    resp::Protocol,
};
use carillon_raft::{Outcome, WriteError};

use super::{World, keys::request};

const SCRIPT: &str = "redis.call('publish', 'c', redis.call('incr', 'n'))";

/// The way from a node's log to its subscribers.
#[derive(Debug)]
pub(super) struct Subscriber {
    sender: Sender<LogEvent>,
    events: Receiver<LogEvent>,
    /// The last number; `None` before the first.
    heard: Option<u64>,
}

impl Subscriber {
    /// Also creates the keys of its node.
    pub(super) fn new() -> (Self, NodeKeys) {
        let (sender, events) = channel();
        let of_keys = sender.clone();
        (Self { sender, events, heard: None }, NodeKeys::new(move |event| drop(of_keys.send(event))))
    }
}

impl World {
    /// A client of this node runs the script, or reads.
    pub(super) fn use_counter(&mut self, host: usize) {
        let Some(process) = self.hosts[host].process.as_ref().filter(|process| process.is_open) else {
            return;
        };
        if process.role.is_leader && self.rng.u32(..8) > 0 {
            process.keys.queue_readers(vec![tokio::sync::oneshot::channel().0]);
        } else if process.keys.unapplied(0).is_empty() && !process.exchange.outbound().is_full() {
            let sender = process.subscriber.sender.clone();
            let answer = move |applied: Option<Applied>| {
                applied
                    .into_iter()
                    .for_each(|applied| drop(sender.send(LogEvent::Published(applied.published))));
            };
            process.keys.propose(process.open_since, Protocol::Resp2, Box::new(answer), |me, number| {
                Proposal::new(me, number, request(&["eval", SCRIPT, "0"]).as_request())
            });
        }
        self.input(host, Input::Wake);
    }

    /// A round to the voters. It takes no time and needs no link, so the leader has authority as late as it ever can.
    pub(super) fn confirm_leader(&mut self, host: usize) -> Result<Outcome, WriteError> {
        let id = self.hosts[host].id;
        let follows =
            |voter: u64| self.host_of.contains_key(&voter) && self.raft.vote(voter) == self.raft.vote(id);
        if self.raft.is_leader(id) && self.hosts[host].running().role.voters.have_majority(follows) {
            Ok(Outcome::At(self.raft.log_len(id) - 1))
        } else {
            Err(WriteError::NotLeader(None))
        }
    }

    /// A node has applied a change of keys at this index, and may reply. No node may answer a read without it.
    pub(super) fn check_reads(&mut self, index: u64) {
        for (host, of) in self.hosts.iter().enumerate() {
            let known = of.process.as_ref().and_then(|process| process.keys.newest_index(self.local(host)));
            if known.is_some_and(|known| known < index) {
                self.judge.protocol(self.now, format!("node {} answers reads without entry {index}", of.id));
            }
        }
    }

    /// Does what the first shard does with the events of its log.
    pub(super) fn follow_log(&mut self, host: usize) {
        while let Ok(event) = self.hosts[host].running().subscriber.events.try_recv() {
            match event {
                LogEvent::Published(messages) => {
                    messages.iter().for_each(|message| self.publish_from_log(host, message));
                }
                LogEvent::Unserved(messages) => {
                    let exchange = &mut self.hosts[host].running().exchange;
                    for ScriptMessage { publish, stamp } in &messages {
                        exchange.keep_from_log(
                            publish.as_message(),
                            stamp.expect("all nodes have the newest rules"),
                        );
                    }
                    self.pass_unserved(host);
                }
                LogEvent::Serving(last) | LogEvent::Snapshot(last) => {
                    let process = self.hosts[host].running();
                    if process.exchange.continue_log_after(last) {
                        process.subscriber.heard = last.map(|last| last.number);
                        self.leave_clients(&[host]);
                    }
                }
            }
        }
    }

    /// A node without subscribers has kept messages of the log for later ones.
    pub(super) fn pass_unserved(&mut self, host: usize) {
        let process = self.hosts[host].running();
        let last = process.exchange.position().seen.into_iter().find(|stamp| stamp.origin.is_log());
        process.subscriber.heard = last.map(|last| last.number);
    }

    fn publish_from_log(&mut self, host: usize, ScriptMessage { publish, stamp }: &ScriptMessage) {
        let stamp = stamp.expect("all nodes have the newest rules");
        assert_eq!(
            publish.payload,
            stamp.number.to_string(),
            "the log numbers messages in the order of their changes"
        );
        self.check_gate(host);
        let (local, process) = (self.local(host), self.hosts[host].running());
        let before = process.exchange.outbound().last();
        let Some(is_first) =
            process.exchange.send_from_log(publish.as_message(), stamp, false, self.now, local)
        else {
            return self.pass_unserved(host);
        };
        let number = process.exchange.outbound().last();
        self.hear(host, is_first.then(|| stamp.into()));
        self.check_heard(host, stamp);
        if number > before {
            self.published(host, number);
        }
    }

    /// A node has taken a message of the log, from there or from a peer. The next message may be a PUBLISH of the same client.
    pub(super) fn check_heard(&mut self, host: usize, Stamp { number, .. }: Stamp) {
        if self.hosts[host].running().subscriber.heard < Some(number) {
            self.judge
                .protocol(self.now, format!("host {host} has passed number {number} without delivering it"));
        }
    }

    /// The subscribers of a node get a message, if it is one of a session or of the log.
    pub(super) fn hear(&mut self, host: usize, label: Option<Label>) {
        label.iter().for_each(|label| self.deliver_to_sessions(host, label));
        let Some(Stamp { origin, number }) =
            label.map(|label| label.stamp).filter(|stamp| stamp.origin.is_log())
        else {
            return;
        };
        let process = self.hosts[host].running();
        if let Some(last) =
            process.subscriber.heard.replace(number).filter(|last| process.is_open && last + 1 != number)
        {
            self.judge
                .protocol(self.now, format!("subscribers of host {host} get number {number} after {last}"));
        }
        self.judge.heard_from_log(self.now, number);
        self.deliver_to_clients(host, (origin.node, origin.incarnation), number);
    }
}
