//! Whether the leader may write what older versions cannot read.

use carillon_raft::ClusterState;

/// Fails unless every member can read the log entries that a version of the peer protocol has added. For an absent member,
/// `version_of` may return its last version. If it returns with an older one, it is rejected, as all older nodes are after the first
/// such entry.
pub(crate) fn all_support(
    state: &ClusterState,
    version_of: impl Fn(u64) -> Option<u32>,
    version: u32,
    what: &str,
) -> Result<(), String> {
    let is_new = |node| version_of(node) >= Some(version);
    let old = state.members.iter().find(|(node, _)| !is_new(**node));
    old.map_or(Ok(()), |(_, member)| {
        Err(format!(
            "the first change needs a version that supports {what} on every node; that of '{}' is older, or unknown until it is online",
            member.name
        ))
    })
}
