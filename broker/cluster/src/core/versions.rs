//! What the versions of the other members allow.

use std::collections::BTreeMap;

use carillon_proto::peer::VERSION_WITH_SESSIONS;

use super::Facts;

/// The version of the peer protocol that each member had when it was last linked. The log can have a lower one: that of an old leader.
#[derive(Debug, Default)]
pub(super) struct Versions(BTreeMap<u64, u32>);

impl Versions {
    /// Lets the keys of this node take sessions if every member can apply their entries, also the absent ones.
    pub(super) fn follow(&mut self, me: u64, Facts { state, links, keys, .. }: &Facts<'_>) {
        self.0.extend(*links);
        self.0.retain(|node, _| state.members.contains_key(node));
        let version = |node| self.0.get(node).or(state.versions.get(node));
        let mut others = state.members.keys().filter(|node| **node != me);
        // A member without a version is new, or too old for a link. It holds back no client.
        keys.allow_sessions(
            others.all(|node| version(node).is_none_or(|known| *known >= VERSION_WITH_SESSIONS)),
        );
    }
}
