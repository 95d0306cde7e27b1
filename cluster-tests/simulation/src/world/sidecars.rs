//! Sidecars that choose their node with the real [`Homing`]. Each runs on a host, and has a subscriber that hears all messages of its node.

use std::time::Duration;

use carillon_proto::link::{BEAT, Standing};
use carillon_session::{Homing, SILENCE, Serial, Sight, Signs};
use fastrand::Rng;
use tokio::time::Instant;

use super::{Happening, SETTLING, World};
use crate::{Nanos, SECOND, invariants::SIDECARS, trace_line};

const STEP: Nanos = BEAT.as_nanos() as Nanos;

/// The mean number of steps between two faults of a sidecar.
const STRUCK_EVERY: u32 = 400;

#[derive(Debug)]
pub(super) struct Sidecars {
    /// Stands for the simulated time 0.
    start: Instant,
    /// Its own, so that sidecars change nothing else in the run of a seed.
    rng: Rng,
    all: [Sidecar; SIDECARS],
}

#[derive(Debug, Default)]
struct Sidecar {
    homing: Homing,
    links: Vec<Link>,
    made: Serial,
    paused_until: Nanos,
}

#[derive(Debug)]
struct Link {
    host: usize,
    /// When its node began to serve.
    open_since: Nanos,
    stalled_until: Nanos,
    sight: Sight,
}

impl Sidecars {
    pub(super) fn new(seed: u64) -> Self {
        Self { start: Instant::now(), rng: Rng::with_seed(seed), all: Default::default() }
    }
}

impl World {
    /// Gives each sidecar a beat.
    pub(super) fn step_sidecars(&mut self) {
        for index in 0..SIDECARS {
            let mut sidecar = std::mem::take(&mut self.sidecars.all[index]);
            self.strike(&mut sidecar);
            if self.now >= sidecar.paused_until {
                self.step_sidecar(index, &mut sidecar);
            }
            self.sidecars.all[index] = sidecar;
        }
        self.queue.push(self.now + STEP, (None, Happening::Sidecars));
    }

    /// Now and then, the sidecar is paused, or one of its links stalls or is reset.
    fn strike(&mut self, sidecar: &mut Sidecar) {
        let rng = &mut self.sidecars.rng;
        if !(SETTLING..SETTLING + self.settings.faults).contains(&self.now) || rng.u32(..STRUCK_EVERY) > 0 {
            return;
        }
        let (until, link) = (self.now + rng.u64(..3 * SECOND), rng.choice(0..sidecar.links.len()));
        match link.filter(|_| rng.bool()) {
            Some(link) if rng.bool() => sidecar.links[link].stalled_until = until,
            Some(link) => drop(sidecar.links.remove(link)),
            None => sidecar.paused_until = until,
        }
        self.judge.sidecar_troubled(until);
    }

    fn step_sidecar(&mut self, index: usize, sidecar: &mut Sidecar) {
        let (now, own) = (self.sidecars.start + Duration::from_nanos(self.now), index % self.hosts.len());
        sidecar.links.retain_mut(|link| {
            let is_heard = self.now >= link.stalled_until && self.speaks_to(link.host, own);
            if is_heard {
                link.sight.signs.note(now);
                link.sight.standing = self.standing(link.host);
            }
            let leaves = self.hosts[link.host]
                .process
                .as_ref()
                .is_some_and(|process| process.leaves_for_good.is_some());
            link.sight.is_usable = now < link.sight.signs.heard + SILENCE && !leaves;
            !is_heard || self.serves(link.host) == Some(link.open_since)
        });
        let sights: Vec<Sight> = sidecar.links.iter().map(|link| link.sight).collect();
        let placement = sidecar.homing.place(&sights, now);
        sidecar.links.retain(|link| [placement.main, placement.spare].contains(&Some(link.sight.serial)));
        let main = sidecar.links.iter_mut().find(|link| Some(link.sight.serial) == placement.main);
        let (host, has_node) =
            (main.as_ref().map(|main| main.host), main.as_ref().is_some_and(|main| main.sight.is_usable));
        main.into_iter().for_each(|main| main.sight.was_used = true);
        if self.judge.sidecar_uses(self.now, index, host) {
            trace_line!(self.trace, self.now, 0, "sidecar {index} uses host {host:?}");
        }
        if placement.search.is_some() || !has_node {
            // As through a load balancer.
            let host = self.sidecars.rng.usize(..self.hosts.len());
            if let Some(open_since) = self.serves(host).filter(|_| self.speaks_to(host, own)) {
                sidecar.made += 1;
                let (standing, signs) = (self.standing(host), Signs::since(now));
                let sight = Sight { serial: sidecar.made, standing, signs, is_usable: true, was_used: false };
                sidecar.links.push(Link { host, open_since, stalled_until: 0, sight });
            }
        }
    }

    fn speaks_to(&self, host: usize, other: usize) -> bool {
        self.hosts[host].pause.since().is_none() && (host == other || self.network.path(host, other).is_open)
    }

    fn standing(&self, host: usize) -> Standing {
        self.hosts[host].process.as_ref().map_or_default(|process| {
            let mut standing = process.core.standing().at(self.local(host));
            standing.misses_peer |= process.exchange.outbound().lacked().is_some();
            standing
        })
    }
}
