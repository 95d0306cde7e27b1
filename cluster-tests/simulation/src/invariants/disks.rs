//! A node with an older disk joins as a new node, if the replicated state shows that entries are missing.

use std::collections::BTreeMap;

/// Nodes that must not serve again, each with the end of its log and its earlier end.
#[derive(Debug, Default)]
pub(super) struct OlderDisks(BTreeMap<u64, (u64, u64)>);

impl OlderDisks {
    pub(super) fn put_back(&mut self, node: u64, log_end: u64, durable: u64) {
        if log_end < durable {
            self.0.insert(node, (log_end, durable));
        }
    }

    pub(super) fn opened(&self, node: u64) -> Result<(), String> {
        let Some((log_end, durable)) = self.0.get(&node) else { return Ok(()) };
        Err(format!(
            "node {node} serves with a log up to entry {log_end}, although its disk once had entries up to {durable}"
        ))
    }
}
