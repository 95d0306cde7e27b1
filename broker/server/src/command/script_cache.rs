//! The scripts that a node stores for EVALSHA.

use std::{
    collections::{HashMap, VecDeque},
    sync::{Arc, Mutex},
};

use bytes::Bytes;
use carillon_script::{CompileError, Script, digest};
use carillon_system::lock::lock;

use crate::Node;

/// Limit for scripts. An application that publishes with scripts has one or two.
const SCRIPTS_MAX: usize = 500;

/// Limit for the size of their texts. Compiled scripts need a few times as much.
const SCRIPTS_BYTES_MAX: usize = 1024 * 1024;

/// Scripts by digest. A new one replaces the oldest; clients send a missing one again.
#[derive(Debug, Default)]
pub(crate) struct Scripts(Mutex<Cached>);

#[derive(Debug, Default)]
struct Cached {
    by_digest: HashMap<String, Arc<Script>>,
    /// From the oldest to the newest.
    order: VecDeque<Arc<Script>>,
    bytes: usize,
}

impl Scripts {
    /// The compiled script with this text. A stored script is compiled only once.
    pub(crate) fn load(&self, source: &[u8]) -> Result<Arc<Script>, CompileError> {
        let digest = digest(source);
        if let Some(known) = self.get(&digest) {
            return Ok(known);
        }
        let script = Arc::new(Script::compile(Bytes::copy_from_slice(source), digest)?);
        lock(&self.0).keep(&script);
        Ok(script)
    }

    /// The script with this digest, in any case.
    pub(crate) fn get(&self, digest: &str) -> Option<Arc<Script>> {
        let cache = lock(&self.0);
        let found = cache.by_digest.get(digest);
        found.or_else(|| cache.by_digest.get(&digest.to_ascii_lowercase())).cloned()
    }

    /// Asks the other nodes for a script. The connections of a client can be on several nodes, and some
    /// clients load a script on one connection and run it on another.
    pub(crate) async fn fetch(&self, node: &Node, digest: String) -> Option<Arc<Script>> {
        let digest = digest.to_ascii_lowercase();
        let source = node.census.get()?.script(digest.clone()).await?;
        // Only accepted if the node computes the same digest.
        self.load(&source).ok().filter(|script| script.digest == digest)
    }

    /// Removes all scripts.
    pub(crate) fn flush(&self) {
        *lock(&self.0) = Cached::default();
    }
}

impl Cached {
    fn keep(&mut self, script: &Arc<Script>) {
        if self.by_digest.insert(script.digest.clone(), Arc::clone(script)).is_some() {
            // Another shard has added it meanwhile.
            return;
        }
        self.order.push_back(Arc::clone(script));
        self.bytes += script.source.len();
        while self.order.len() > SCRIPTS_MAX || self.bytes > SCRIPTS_BYTES_MAX {
            let Some(oldest) = self.order.pop_front() else { break };
            self.by_digest.remove(&oldest.digest);
            self.bytes -= oldest.source.len();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_scripts_are_dropped() {
        let scripts = Scripts::default();
        let source = |number: usize| format!("return {number}").into_bytes();
        for number in 0..2 * SCRIPTS_MAX {
            scripts.load(&source(number)).unwrap();
            scripts.load(&source(number)).unwrap();
        }
        assert!(scripts.get(&digest(&source(SCRIPTS_MAX - 1))).is_none());
        assert!(scripts.get(&digest(&source(SCRIPTS_MAX)).to_uppercase()).is_some());
        for number in 0..40 {
            scripts.load(format!("return {number} -- {}", "x".repeat(60_000)).as_bytes()).unwrap();
        }
        let cache = lock(&scripts.0);
        assert!(cache.bytes <= SCRIPTS_BYTES_MAX && cache.by_digest.len() == cache.order.len());
    }
}
