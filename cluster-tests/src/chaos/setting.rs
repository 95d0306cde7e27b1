//! The settings of a run, and what the seed decides.

use std::time::Duration;

use crate::{ClusterSettings, NodeChoice, PublisherPlan, SubscriberPlan};

/// A run of at least this length has partitions of 45 s and more, unless set otherwise.
const LONG_CUTS_FROM: Duration = Duration::from_secs(600);

/// Settings of a run.
#[derive(Clone, Copy, Debug)]
pub struct ChaosSettings {
    /// Nodes in the cluster; two more join and leave now and then.
    pub nodes: usize,
    /// Seed of all randomness.
    pub seed: u64,
    /// Shards of each node; if not given, the seed chooses 1 or 2.
    pub shards: Option<usize>,
    /// Whether there are partitions of 45 s and more.
    pub has_long_cuts: bool,
}

impl ChaosSettings {
    /// Settings for a run of length `time`.
    pub fn of(nodes: usize, seed: u64, time: Duration) -> Self {
        Self { nodes, seed, shards: None, has_long_cuts: time >= LONG_CUTS_FROM }
    }

    pub(super) fn cluster(&self, random: &mut fastrand::Rng) -> ClusterSettings {
        let by_seed = if random.u32(0..3) == 0 { 2 } else { 1 };
        let shards = self.shards.unwrap_or(by_seed);
        let flush_interval = Duration::from_millis(random.u64(0..4).saturating_sub(1));
        ClusterSettings {
            seed: self.seed,
            spare: 2,
            shards,
            flush_interval,
            has_secret: true,
            ..ClusterSettings::of(self.nodes)
        }
    }
}

/// The payload of one publisher in four.
pub(super) const LARGE_BYTES: usize = 8192;

/// Publishers and subscribers of all kinds on random nodes. In one of four rounds all publishers are on one
/// node, so that only one side of a partition has publishers.
pub(super) fn clients(random: &mut fastrand::Rng, nodes: usize) -> (Vec<PublisherPlan>, Vec<SubscriberPlan>) {
    let place = |random: &mut fastrand::Rng| {
        let node = random.usize(0..nodes);
        if random.bool() { NodeChoice::Only(node) } else { NodeChoice::From(node) }
    };
    let only = (random.u32(0..4) == 0).then(|| NodeChoice::Only(random.usize(0..nodes)));
    let publishers = (0..nodes)
        .map(|node| PublisherPlan {
            channels: vec!["news".into(), "nets".into(), "weather".into()],
            every: Duration::from_millis(random.u64(1..6)),
            in_flight: random.usize(1..40),
            payload_bytes: if random.u32(0..4) == 0 { LARGE_BYTES } else { 64 },
            place: match only {
                Some(only) => only,
                None if node == 0 => NodeChoice::From(0),
                None => place(random),
            },
        })
        .collect();
    let subscribers = (0..2 * nodes)
        .map(|index| {
            let place = if index < nodes { NodeChoice::Only(index) } else { place(random) };
            if random.bool() { SubscriberPlan::news(place) } else { SubscriberPlan::pattern(place) }
        })
        .collect();
    (publishers, subscribers)
}
