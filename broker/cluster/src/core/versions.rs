//! Whether the leader may write what older versions cannot read.

use std::collections::BTreeMap;

use carillon_proto::peer::VERSION;

use super::{Context, Facts};

/// The version of the peer protocol that each member had when it was linked last.
#[derive(Debug, Default)]
pub(super) struct Versions(BTreeMap<u64, u32>);

impl Versions {
    /// Remembers the versions of the present links.
    pub(super) fn note(&mut self, facts: &Facts<'_>) {
        self.0.retain(|node, _| facts.state.members.contains_key(node));
        self.0.extend(facts.links);
    }

    /// Fails unless every member can read the log entries that a version has added. An absent member counts with its newest known
    /// version. If it returns with an older one, it is rejected, as all older nodes are after the first such entry.
    pub(super) fn all_support<A>(&self, version: u32, what: &str, cx: &Context<'_, A>) -> Result<(), String> {
        let Facts { state, links, .. } = *cx.facts;
        let version_of = |node: &u64| {
            let own = (*node == cx.settings.node).then_some(&VERSION);
            own.or(links.get(node)).or(self.0.get(node).max(state.versions.get(node)))
        };
        let old = state.members.iter().find(|(node, _)| version_of(node) < Some(&version));
        old.map_or(Ok(()), |(_, member)| {
            Err(format!(
                "the first change needs a version that supports {what} on every node; that of '{}' is older, or unknown until it is online",
                member.name
            ))
        })
    }
}
