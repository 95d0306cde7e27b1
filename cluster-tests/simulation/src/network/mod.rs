//! The network: a path for each direction between two hosts, and a link for each pair.
//!
//! A link behaves like a QUIC connection: reliable, ordered within each stream, and dropped by each end after
//! the idle timeout without packets. Idle links need no events: when a path, a process or a pause changes,
//! the network computes when each end will notice it, and asks to be woken then.

mod link;
mod path;
mod review;

use fastrand::Rng;

pub use self::{
    link::LinkSettings,
    path::{Path, Stream},
};
use self::{
    link::Pair,
    path::{Lane, WaitingMessage},
};
use crate::Nanos;

/// A pending check of a pair of hosts. Pass it to [`Network::wake`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Wake {
    lower: u16,
    higher: u16,
    at: Nanos,
}

impl Wake {
    /// When it is due.
    pub fn at(&self) -> Nanos {
        self.at
    }
}

/// An effect of a call, for the world.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect<M> {
    /// Call [`Network::wake`] at the returned time.
    Wake(Wake),
    /// A message arrives. The world passes it to the host if [`Network::takes`] returns true at that time;
    /// otherwise it is lost with its link.
    Arrival {
        /// When.
        at: Nanos,
        /// The sender.
        from: usize,
        /// The receiver.
        to: usize,
        /// Its link; 0 for a datagram.
        generation: u32,
        /// The message.
        message: M,
    },
    /// A host has a new link.
    Up {
        /// The host.
        host: usize,
        /// The host at the other end.
        peer: usize,
        /// The generation of the link. It grows with each new one.
        generation: u32,
    },
    /// A host has lost its link.
    Down {
        /// The host.
        host: usize,
        /// The host at the other end.
        peer: usize,
        /// The generation of the link.
        generation: u32,
    },
    /// The regular messages of `from`, such as heartbeats, now reach `to`, or no longer do. Both need a link,
    /// an open path and running processes. No simulated node has this information; it replaces the
    /// heartbeats.
    Reach {
        /// The host that sends.
        from: usize,
        /// The receiving host.
        to: usize,
        /// Whether they arrive.
        is_reached: bool,
    },
}

/// The process on a host.
#[derive(Clone, Copy, Debug, Default)]
struct Host {
    is_alive: bool,
    paused: Option<Nanos>,
}

impl Host {
    fn runs(&self) -> bool {
        self.is_alive && self.paused.is_none()
    }
}

/// All paths and links. Hosts are identified by their index. Initially no process is running.
#[derive(Debug)]
pub struct Network<M> {
    settings: LinkSettings,
    rng: Rng,
    hosts: Vec<Host>,
    /// By sender, then receiver.
    lanes: Vec<Lane<M>>,
    /// By lower, then higher index.
    pairs: Vec<Pair>,
    reached: Vec<bool>,
}

impl<M> Network<M> {
    /// A network of this many hosts, with default paths.
    pub fn new(hosts: usize, settings: LinkSettings, rng: Rng) -> Self {
        Self {
            settings,
            rng,
            hosts: vec![Host::default(); hosts],
            lanes: (0..hosts * hosts).map(|_| Lane::new()).collect(),
            pairs: vec![Pair::new(); hosts * hosts],
            reached: vec![false; hosts * hosts],
        }
    }

    /// The number of hosts.
    pub fn hosts(&self) -> usize {
        self.hosts.len()
    }

    /// The path from one host to another.
    pub fn path(&self, from: usize, to: usize) -> Path {
        self.lanes[self.at(from, to)].path
    }

    /// Changes a path.
    pub fn set_path(&mut self, now: Nanos, from: usize, to: usize, path: Path, out: &mut Vec<Effect<M>>) {
        let lane = self.at(from, to);
        let was_open = std::mem::replace(&mut self.lanes[lane].path, path).is_open;
        if was_open && !path.is_open {
            self.lanes[lane].cut_at = now;
        }
        self.review(now, from, to, out);
        if !was_open && path.is_open {
            self.release(now, from, to, out);
        }
    }

    /// Starts or kills a process. A killed process loses its links and unsent data; the other ends notice it
    /// by themselves.
    pub fn set_alive(&mut self, now: Nanos, host: usize, is_alive: bool, out: &mut Vec<Effect<M>>) {
        self.hosts[host] = Host { is_alive, paused: None };
        self.review_all(now, host, out);
    }

    /// Pauses or continues a process.
    pub fn set_paused(&mut self, now: Nanos, host: usize, is_paused: bool, out: &mut Vec<Effect<M>>) {
        if is_paused {
            self.hosts[host].paused.get_or_insert(now);
        } else if let Some(since) = self.hosts[host].paused.take()
            && now - since >= self.settings.idle
        {
            // Its timers expire before it has read the socket.
            for peer in (0..self.hosts.len()).filter(|peer| *peer != host) {
                let (pair, side) = self.end(host, peer);
                let end = &mut self.pairs[pair].ends[side];
                if end.generation > 0 {
                    end.lost_at = now;
                }
            }
        }
        self.review_all(now, host, out);
    }

    /// Sets whether the pair connects when it has no link; initially true. An existing link stays.
    pub fn set_wanted(&mut self, now: Nanos, a: usize, b: usize, is_wanted: bool, out: &mut Vec<Effect<M>>) {
        let (pair, _) = self.end(a, b);
        self.pairs[pair].is_wanted = is_wanted;
        self.review(now, a, b, out);
    }

    /// The link to `peer`, as seen by `host`.
    pub fn link(&self, host: usize, peer: usize) -> Option<u32> {
        let (pair, side) = self.end(host, peer);
        Some(self.pairs[pair].ends[side].generation).filter(|generation| *generation > 0)
    }

    /// Whether a message that arrives now is accepted: the receiver must still have the link.
    pub fn takes(&self, from: usize, to: usize, generation: u32) -> bool {
        self.hosts[to].is_alive && (generation == 0 || self.link(to, from) == Some(generation))
    }

    /// The last value of [`Effect::Reach`].
    pub fn reaches(&self, from: usize, to: usize) -> bool {
        self.reached[self.at(from, to)]
    }

    /// The round trip without other traffic, as a link measures it.
    pub fn round_trip(&self, a: usize, b: usize) -> Nanos {
        let way = |from, to| {
            let path = self.path(from, to);
            path.delay + path.jitter / 2
        };
        way(a, b) + way(b, a)
    }

    /// Bytes that wait at the sender of a path with limited bandwidth. The sender should stop at its own
    /// limit, like QUIC's windows.
    pub fn backlog(&self, now: Nanos, from: usize, to: usize) -> u64 {
        self.lanes[self.at(from, to)].backlog(now)
    }

    /// Sends a message on the link of `from`. Returns false without a link. Otherwise the message arrives, or
    /// is lost with the link.
    pub fn send(
        &mut self,
        now: Nanos,
        (from, to): (usize, usize),
        stream: Stream,
        bytes: u64,
        message: M,
        out: &mut Vec<Effect<M>>,
    ) -> bool {
        let Some(generation) = self.link(from, to) else { return false };
        let retry = self.round_trip(from, to) + self.settings.retry_slack;
        let lane = self.at(from, to);
        let lane = &mut self.lanes[lane];
        if lane.path.is_open {
            let at = lane.deliver(now, stream, bytes, retry, &mut self.rng);
            out.push(Effect::Arrival { at, from, to, generation, message });
        } else {
            lane.held.push_back(WaitingMessage { stream, bytes, generation, message });
        }
        true
    }

    /// Sends a datagram. It can be lost, and can arrive twice.
    pub fn send_datagram(
        &mut self,
        now: Nanos,
        (from, to): (usize, usize),
        bytes: u64,
        message: M,
        out: &mut Vec<Effect<M>>,
    ) where
        M: Clone,
    {
        let lane = self.at(from, to);
        let lane = &mut self.lanes[lane];
        if !lane.path.is_open || lane.backlog(now) > lane.path.queue_bytes || lane.path.is_lost(&mut self.rng)
        {
            return;
        }
        let is_double = lane.path.duplication > 0.0 && self.rng.f64() < lane.path.duplication;
        if is_double {
            let at = lane.transit(now, Stream::Single, bytes, &mut self.rng);
            out.push(Effect::Arrival { at, from, to, generation: 0, message: message.clone() });
        }
        let at = lane.transit(now, Stream::Single, bytes, &mut self.rng);
        out.push(Effect::Arrival { at, from, to, generation: 0, message });
    }

    /// Checks a pair again.
    pub fn wake(&mut self, now: Nanos, wake: Wake, out: &mut Vec<Effect<M>>) {
        let (lower, higher) = (usize::from(wake.lower), usize::from(wake.higher));
        let (pair, _) = self.end(lower, higher);
        if self.pairs[pair].wake_at == wake.at {
            self.pairs[pair].wake_at = Nanos::MAX;
            self.review(now, lower, higher, out);
        }
    }

    fn at(&self, from: usize, to: usize) -> usize {
        from * self.hosts.len() + to
    }

    /// The index of a pair, and the host's end in it.
    fn end(&self, host: usize, peer: usize) -> (usize, usize) {
        (self.at(host.min(peer), host.max(peer)), usize::from(host > peer))
    }
}
