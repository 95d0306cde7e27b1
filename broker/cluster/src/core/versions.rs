//! What the versions of the other members allow.

use std::collections::BTreeMap;

use carillon_mesh::Nanos;
use carillon_proto::peer::{VERSION, VERSION_WITH_VOUCHING};

use super::{Context, Facts};

/// The version of the peer protocol that each member had when it was linked last, and since when this node has known that.
#[derive(Debug, Default)]
pub(super) struct Versions(BTreeMap<u64, (u32, Nanos)>);

impl Versions {
    /// Remembers the versions of the present links.
    pub(super) fn note(&mut self, Facts { state, links, now, .. }: &Facts<'_>) {
        self.0.retain(|node, (version, _)| {
            links.get(node).map_or_else(|| state.members.contains_key(node), |linked| linked == version)
        });
        for (node, version) in *links {
            self.0.entry(*node).or_insert((*version, *now));
        }
    }

    fn last_linked(&self, node: u64) -> Option<&u32> {
        self.0.get(&node).map(|(version, _)| version)
    }

    /// Fails unless every member can read the log entries that a version has added. An absent member counts with its newest known
    /// version. If it returns with an older one, it is rejected, as all older nodes are after the first such entry.
    pub(super) fn all_support<A>(&self, version: u32, what: &str, cx: &Context<'_, A>) -> Result<(), String> {
        let Facts { state, links, .. } = *cx.facts;
        let version_of = |node: &u64| {
            let own = (*node == cx.settings.node).then_some(&VERSION);
            own.or(links.get(node)).or(self.last_linked(*node).max(state.versions.get(node)))
        };
        let old = state.members.iter().find(|(node, _)| version_of(node) < Some(&version));
        old.map_or(Ok(()), |(_, member)| {
            Err(format!(
                "the first change needs a version that supports {what} on every node; that of '{}' is older, or unknown until it is online",
                member.name
            ))
        })
    }

    /// Whether voters may vouch. One with an older version could become the leader, and evict a member without asking them.
    pub(super) fn allow_vouching<A>(&self, cx: &Context<'_, A>) -> bool {
        let Facts { state, role, .. } = *cx.facts;
        let version_of = |voter: &u64| self.last_linked(*voter).or(state.versions.get(voter));
        let mut others = role.voters.all().iter().filter(|voter| **voter != cx.settings.node);
        others.all(|voter| version_of(voter) >= Some(&VERSION_WITH_VOUCHING))
    }

    /// Since when a node has run a version that vouches for nobody, if it does.
    pub(super) fn never_vouches_since(&self, node: u64) -> Option<Nanos> {
        self.0.get(&node).filter(|(version, _)| *version < VERSION_WITH_VOUCHING).map(|(_, since)| *since)
    }
}
