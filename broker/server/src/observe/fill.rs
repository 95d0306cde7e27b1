//! Watches how full the keys are, and what their limits refuse and remove.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use carillon_keys::{ChosenLimits, KeyCounts, Keyspace};
use carillon_status::Trouble;
use carillon_system::{chores, lock::lock};

use super::losses::Loss;
use crate::{Node, settings::key_limits};

/// From this part of a limit on, there is a trouble. The alert has the same number.
const NEARLY_FULL_PERCENT: u64 = 80;

/// Shortest time between two warnings about keys near a limit or the capacity.
const WARNING_PAUSE: Duration = Duration::from_mins(1);

impl Node {
    /// For the strings and for the streams: that word, their size, and how far they may grow.
    pub fn fill(&self) -> [(&'static str, u64, u64); 2] {
        let ((strings, streams), (limits, _)) = (self.keys.read(Keyspace::bytes_by_type), self.keys.limits());
        [("strings", strings, limits.string_bytes_max), ("streams", streams, limits.stream_bytes_max)]
            .map(|(what, bytes, bytes_max)| (what, bytes as u64, bytes_max as u64))
    }

    /// What is wrong with the keys and the files, and what was lost lately.
    pub fn troubles(&self) -> Vec<Trouble> {
        self.nearly_full().chain(self.losses.troubles()).chain(lock(&self.rejected_files).clone()).collect()
    }

    /// A full volume has a trouble of its own.
    fn nearly_full(&self) -> impl Iterator<Item = Trouble> {
        let types = self.fill().into_iter().filter(|_| !self.keys.is_volume_nearly_full());
        types.filter_map(|(what, bytes, bytes_max)| {
            let percent = bytes * 100 / bytes_max.max(1);
            (percent >= NEARLY_FULL_PERCENT).then_some(Trouble::KeysNearlyFull { what, percent, bytes_max })
        })
    }
}

/// Warns when the limits begin to exceed the capacity, and when the keys come near either.
#[derive(Default)]
struct Warnings {
    is_volume_small: bool,
    next: Option<Instant>,
}

impl Warnings {
    fn look(&mut self, node: &Node) {
        let Some(capacity) = node.keys.capacity() else { return };
        let (bytes, bytes_max) = node
            .keys
            .read(|keys| (keys.bytes() as u64, keys.least_limits(ChosenLimits::default()).bytes_max()));
        if !std::mem::replace(&mut self.is_volume_small, capacity < bytes_max) && self.is_volume_small {
            tracing::warn!(
                capacity,
                bytes_max,
                "the volume cannot hold as many keys as their limits allow; enlarge it, or lower --strings-bytes-max and \
                 --streams-bytes-max"
            );
        }
        if self.next.is_some_and(|next| Instant::now() < next) {
            return;
        }
        let of_volume = || Trouble::VolumeNearlyFull { node: "this node".to_owned(), bytes, capacity };
        for trouble in node.nearly_full().chain(node.keys.is_volume_nearly_full().then(of_volume)) {
            self.next = Some(Instant::now() + WARNING_PAUSE);
            carillon_status::log!(trouble);
        }
    }
}

fn log_limits(node: &Node) {
    let (limits, when_full) = node.keys.read(|keys| (keys.limits(), keys.when_full()));
    tracing::info!(
        strings_bytes_max = limits.string_bytes_max,
        streams_bytes_max = limits.stream_bytes_max,
        policy = key_limits::setting_for(when_full).policy(),
        "the limits for keys have changed"
    );
    if let Err(reason) = key_limits::check_memory(limits.bytes_max()) {
        tracing::warn!(
            reason,
            "full keys may need more memory than this node has; lower their limits, or add memory"
        );
    }
}

fn note_losses(node: &Node, before: &KeyCounts, now: &KeyCounts) {
    let reason = "the strings or the streams are at their limit, or the volumes are full".to_owned();
    for (loss, count, trouble) in [
        (Loss::Refusal, now.refused - before.refused, Trouble::ChangesRefused { reason }),
        (
            Loss::String,
            now.evicted.strings - before.evicted.strings,
            Trouble::KeysEvicted { what: "strings" },
        ),
        (Loss::Entry, now.evicted.entries - before.evicted.entries, Trouble::KeysEvicted { what: "streams" }),
        (
            Loss::Stream,
            now.evicted.streams - before.evicted.streams,
            Trouble::KeysEvicted { what: "streams" },
        ),
    ] {
        if count > 0 {
            node.losses.note(loss, count, trouble);
        }
    }
}

/// Runs as long as the node. Call it when the node has applied the log of earlier runs, whose losses are past.
pub(crate) fn watch(node: Arc<Node>) -> impl Future<Output = ()> {
    let look = |node: &Node| node.keys.read(|keys| (keys.chosen_limits(), keys.counts()));
    let (mut known, mut warnings, mut ticks) =
        (look(&node), Warnings::default(), chores::every(chores::SECOND));
    async move {
        loop {
            ticks.tick().await;
            let (chosen, counts) = std::mem::replace(&mut known, look(&node));
            warnings.look(&node);
            if chosen != known.0 {
                log_limits(&node);
            }
            note_losses(&node, &counts, &known.1);
        }
    }
}
