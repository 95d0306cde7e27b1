//! All completions of a departed incarnation end at the same message, on the nodes that remain in the view.

use std::collections::BTreeMap;

use carillon_mesh::{NodeIncarnation, View};

#[derive(Debug, Default)]
pub(super) struct Completions {
    /// For each departed incarnation, the completions so far, each with its last message.
    ends: BTreeMap<NodeIncarnation, Vec<(NodeIncarnation, Option<u64>)>>,
}

impl Completions {
    /// A node that has left the view may have been the only one with the last messages, which then had no reply.
    pub(super) fn completed(
        &mut self,
        (by, view): (NodeIncarnation, &View),
        origin: NodeIncarnation,
        last: Option<u64>,
    ) -> Result<(), String> {
        let ends = self.ends.entry(origin).or_default();
        ends.push((by, last));
        let differs = |(other, end): &&(NodeIncarnation, Option<u64>)| {
            *end < last || *end > last && view.has(other.0, other.1)
        };
        ends.iter().find(differs).map_or(Ok(()), |(other, end)| {
            Err(format!("{other:?} has the departed {origin:?} up to {end:?}, but {by:?} up to {last:?}"))
        })
    }
}
