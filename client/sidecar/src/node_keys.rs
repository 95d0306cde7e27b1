//! The keys of `--node-streams`, which stay at the nodes although there is a Redis.

use carillon_hub::Glob;
use carillon_proto::{
    command::{CommandId, CommandSpec, Keys},
    resp::Request,
};

/// The Streams adapter stores sessions on the connection of its events, which would otherwise wait for the Redis, and end with it.
const SESSIONS: &str = "sio:session:*";

#[derive(Debug)]
pub(crate) struct NodeKeys(Vec<Glob>);

impl NodeKeys {
    /// `None` without a pattern.
    pub(crate) fn new(patterns: &[String]) -> Option<Self> {
        let all = patterns.iter().map(|pattern| pattern.trim()).chain([SESSIONS]);
        (!patterns.is_empty()).then(|| Self(all.map(|pattern| Glob::new(pattern.as_bytes())).collect()))
    }

    pub(crate) fn contains(&self, key: &[u8]) -> bool {
        self.0.iter().any(|pattern| pattern.matches(key))
    }

    /// Whether the command is about these keys, or why it can run at neither server.
    pub(crate) fn claim(
        &self,
        spec: Option<&CommandSpec>,
        request: Request<'_>,
    ) -> Result<bool, &'static str> {
        let positions = |keys: Keys| keys.positions(request.len(), |at| request.arg(at));
        let is_ours = |at| request.get(at).is_some_and(|key| self.contains(key));
        let Some(spec) = spec else {
            // At the Redis, it would create a second key with that name.
            let is_claimed = if request.is(0, "XREADGROUP") {
                positions(Keys::Streams).any(is_ours)
            } else {
                is_ours(if request.is(0, "XGROUP") { 2 } else { 1 })
            };
            return if is_claimed {
                Err("ERR the key matches --node-streams, and the nodes lack this command; narrow the pattern")
            } else {
                Ok(false)
            };
        };
        if !positions(spec.keys).any(is_ours) {
            Ok(false)
        } else if spec.id == CommandId::Watch || matches!(spec.keys, Keys::OfScript(_)) {
            Err(
                "ERR a key matches --node-streams, and scripts and WATCH run at the Redis; narrow the pattern",
            )
        } else if positions(spec.keys).all(is_ours) {
            Ok(true)
        } else {
            Err("ERR only some keys match --node-streams; send one command for those, and one for the others")
        }
    }
}
