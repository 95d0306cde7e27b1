//! The limits for the memory of keys. They belong to the cluster: a node's settings and CONFIG SET only propose a change.

use std::{sync::Arc, time::Duration};

use carillon_config::{Settings, StringsWhenFull};
use carillon_keys::{ChosenLimits, KeyError, Proposal, Rules, WhenFull};
use carillon_system::os;

use crate::Node;

/// Pause between the attempts while the node does not serve, or the leader uses older rules.
const RETRY_PAUSE: Duration = Duration::from_secs(5);

/// A node needs this many times the size of its keys: a snapshot keeps the earlier values while it is written or replaced.
const MEMORY_FACTOR: u64 = 3;

/// The setting with this effect.
pub fn setting_for(when_full: WhenFull) -> StringsWhenFull {
    match when_full {
        WhenFull::Refuse => StringsWhenFull::Refuse,
        WhenFull::Evict => StringsWhenFull::Evict,
        WhenFull::EvictExpiring => StringsWhenFull::EvictExpiring,
    }
}

/// The limits that are set.
pub fn chosen_by(settings: &Settings) -> ChosenLimits {
    let when_full = settings.strings_when_full.map(|choice| match choice {
        StringsWhenFull::Evict => WhenFull::Evict,
        StringsWhenFull::EvictExpiring => WhenFull::EvictExpiring,
        _ => WhenFull::Refuse,
    });
    let (string_bytes_max, stream_bytes_max) = (settings.strings_bytes_max, settings.streams_bytes_max);
    ChosenLimits { string_bytes_max, stream_bytes_max, ..ChosenLimits::default() }.with_when_full(when_full)
}

/// The size of keys that a node must hold after a change, if that raises it. A default limit counts with its lowest value, because it follows
/// the node.
fn raised_bytes(node: &Node, change: ChosenLimits) -> Option<u64> {
    let bytes = |change| node.keys.read(|keys| keys.least_limits(change).bytes_max());
    Some(bytes(change)).filter(|after| *after > bytes(ChosenLimits::default()))
}

/// Fails if these limits are higher than the present ones, and do not fit on the volume of this node.
pub(crate) fn check_volume(node: &Node, change: ChosenLimits) -> Result<(), String> {
    match raised_bytes(node, change).zip(node.keys.capacity()) {
        Some((bytes, capacity)) if bytes > capacity => Err(format!(
            "{} MiB of strings and streams do not fit: the volume can hold {} MiB of keys, a third of its space; \
             enlarge the volumes first",
            bytes >> 20,
            capacity >> 20
        )),
        _ => Ok(()),
    }
}

/// Fails if keys of this size can need more memory than this node has.
pub(crate) fn check_memory(bytes: u64) -> Result<(), String> {
    let [bytes, needed, available] =
        [bytes, MEMORY_FACTOR * bytes, os::memory_bytes()].map(|bytes| bytes >> 20);
    if needed <= available {
        return Ok(());
    }
    Err(format!("{bytes} MiB of keys can need {needed} MiB of memory, and the node has {available}"))
}

/// Fails if these limits are higher than the present ones, and do not fit on the volume or into the memory of this node.
pub fn check_key_limits(node: &Node, change: ChosenLimits) -> Result<(), String> {
    check_volume(node, change)?;
    raised_bytes(node, change).map_or(Ok(()), check_memory)
}

/// Fails while a member is too old for this.
pub fn check_upgraded(node: &Node, what: &'static str) -> Result<(), String> {
    if node.keys.rules() != Rules::Fourth {
        return Ok(());
    }
    Err(KeyError::NeedsUpgrade(what).to_string().trim_start_matches("ERR ").to_owned())
}

/// Changes the limits of all nodes. The proposal precedes all that follow this call.
pub(crate) fn change(node: &Node, limits: ChosenLimits) -> impl Future<Output = Result<(), String>> + use<> {
    // An older node would take 0 as the limit.
    let limits = if node.keys.rules() < Rules::Fifth { limits.without_resets() } else { limits };
    let proposal = Proposal { limits: Some(limits), ..Proposal::default() };
    let applied = node.keys.run(node.gate.fences(), proposal);
    async move { applied.await.ok_or("this node does not serve; try again")?.into_result() }
}

/// Proposes the node's settings until the cluster has taken them by the newest rules. Without settings, the entry still brings those rules,
/// and the default limits for the memory that the nodes have now.
pub(crate) fn propose_settings(node: &Arc<Node>) {
    let limits = chosen_by(&node.settings.live.current());
    if limits == ChosenLimits::default() && node.keys.is_new() {
        return;
    }
    let (mut rules, mut proposed, node) = (node.keys.rules(), change(node, limits), Arc::clone(node));
    node.tasks.clone().spawn_local("limits for keys", async move {
        while let is_taken = proposed.await.is_ok()
            && !(is_taken && rules == Rules::NEWEST)
        {
            if !is_taken || node.keys.rules() < Rules::NEWEST {
                tokio::time::sleep(RETRY_PAUSE).await;
            }
            (rules, proposed) = (node.keys.rules(), change(&node, limits));
        }
    });
}
