//! The bridges that have carried messages to this node, and have not ended in order. Pure: a tick stands for a second in which the node serves.

use std::collections::BTreeMap;

use bytes::Bytes;

/// A bridge speaks four times a second. After this many ticks it is gone, unless it or its standby is still subscribed.
const SILENT_TICKS: u32 = 3;

/// After this many it is gone in any case: it drops the messages that have waited for 10 s.
const GONE_TICKS: u32 = 15;

/// Limit for the bridges, which a publisher can invent. The most silent one gives way.
const CARRIERS_MAX: usize = 64;

/// Limit for a pattern, for the same reason. A longer one counts as `*`.
const PATTERN_BYTES_MAX: usize = 1024;

#[derive(Debug, Default)]
pub(super) struct Carriers(BTreeMap<u64, Carrier>);

#[derive(Debug)]
struct Carrier {
    pattern: Bytes,
    silent_ticks: u32,
    /// Its subscribers are closed. The entry stays for its successor, which closes those of the other broker.
    is_given_up: bool,
}

pub(super) fn kept(pattern: &[u8]) -> Bytes {
    Bytes::copy_from_slice(if pattern.len() > PATTERN_BYTES_MAX { b"*" } else { pattern })
}

impl Carriers {
    pub(super) fn hear(&mut self, bridge: u64, pattern: &[u8]) {
        self.0.insert(bridge, Carrier { pattern: kept(pattern), silent_ticks: 0, is_given_up: false });
        if self.0.len() > CARRIERS_MAX
            && let Some((&oldest, _)) = self.0.iter().max_by_key(|(_, carrier)| carrier.silent_ticks)
        {
            self.0.remove(&oldest);
        }
    }

    pub(super) fn end(&mut self, bridge: u64) {
        self.0.remove(&bridge);
    }

    /// A node that does not serve hears no bridge. Returns whether one may be gone.
    pub(super) fn tick(&mut self, is_serving: bool) -> bool {
        for carrier in self.0.values_mut().filter(|carrier| is_serving || !carrier.is_given_up) {
            carrier.silent_ticks = if is_serving { carrier.silent_ticks.saturating_add(1) } else { 0 };
        }
        self.0.values().any(|carrier| !carrier.is_given_up && carrier.silent_ticks >= SILENT_TICKS)
    }

    /// The patterns of the bridges that are gone, each once. `has_any` says whether a bridge is subscribed at any node.
    pub(super) fn give_up(&mut self, has_any: bool) -> Vec<Bytes> {
        let ticks_max = if has_any { GONE_TICKS } else { SILENT_TICKS };
        let gone =
            self.0.values_mut().filter(|carrier| !carrier.is_given_up && carrier.silent_ticks >= ticks_max);
        gone.map(|carrier| {
            carrier.is_given_up = true;
            carrier.pattern.clone()
        })
        .collect()
    }

    /// The silent bridges with this pattern.
    pub(super) fn silent(&self, pattern: &[u8]) -> Vec<u64> {
        let pattern = kept(pattern);
        let is_silent =
            |carrier: &Carrier| carrier.silent_ticks >= SILENT_TICKS && carrier.pattern == pattern;
        self.0.iter().filter_map(|(bridge, carrier)| is_silent(carrier).then_some(*bridge)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The ticks until a bridge is given up, if it is within a minute.
    fn ticks_until_loss(carriers: &mut Carriers, is_serving: bool, has_any: bool) -> Option<u32> {
        (1..=60).find(|_| carriers.tick(is_serving) && !carriers.give_up(has_any).is_empty())
    }

    #[test]
    fn a_silent_bridge_is_given_up_once_and_stays_known() {
        for (has_any, ticks) in [(false, SILENT_TICKS), (true, GONE_TICKS)] {
            let carriers = &mut Carriers::default();
            carriers.hear(7, b"a*");
            assert_eq!(ticks_until_loss(carriers, false, has_any), None, "the node has not served");
            assert_eq!(ticks_until_loss(carriers, true, has_any), Some(ticks));
            assert_eq!(ticks_until_loss(carriers, true, has_any), None);
            carriers.tick(false);
            assert_eq!((carriers.silent(b"a*"), carriers.silent(b"*")), (vec![7], Vec::new()));
        }
    }

    #[test]
    fn a_bridge_that_has_ended_is_no_loss() {
        let carriers = &mut Carriers::default();
        carriers.hear(7, b"*");
        carriers.end(7);
        assert_eq!((ticks_until_loss(carriers, true, false), carriers.silent(b"*")), (None, Vec::new()));
    }

    #[test]
    fn invented_bridges_need_limited_memory() {
        let mut carriers = Carriers::default();
        (0..1000).for_each(|bridge| carriers.hear(bridge, &[b'x'; 2000]));
        assert_eq!(carriers.0.values().map(|carrier| carrier.pattern.len()).sum::<usize>(), CARRIERS_MAX);
    }
}
