//! Counts and logs unsupported commands. Applications may hide these errors from their operators.

use std::{
    collections::{BTreeMap, btree_map::Entry},
    sync::Mutex,
};

use carillon_system::lock::lock;

use crate::command::dispatch::{Call, Received};

/// Limit for separately counted names, because clients choose them. All others are counted together.
const NAMES_MAX: usize = 64;

/// The name for all others.
const OTHERS: &str = "(others)";

/// Stored characters of a name. Redis's longest name is shorter.
const NAME_LEN_MAX: usize = 32;

/// Limit for the clients whose first use of a command is logged. After that, the counter is enough.
const CLIENTS_MAX: usize = 32;

/// Commands that some libraries always send and do not need: ioredis, node-redis and redis-py ask for notifications
/// when a server moves, and StackExchange.Redis for Sentinels.
const EXPECTED: [&str; 2] = ["client|maint_notifications", "sentinel"];

/// Unsupported commands, by name.
#[derive(Debug, Default)]
pub struct UnknownCommands(Mutex<BTreeMap<String, Sent>>);

#[derive(Debug, Default)]
struct Sent {
    count: u64,
    /// The clients that sent it, by address and name.
    clients: Vec<String>,
}

impl UnknownCommands {
    /// Counts a command. Returns its name in the counters if this client has not sent it before.
    pub(crate) fn add(&self, name: &str, client: &str) -> Option<String> {
        if EXPECTED.contains(&name) {
            return None;
        }
        let name: String = name.escape_default().take(NAME_LEN_MAX).collect();
        let mut all = lock(&self.0);
        let name = if all.len() < NAMES_MAX || all.contains_key(&name) { name } else { OTHERS.to_owned() };
        let sent = match all.entry(name.clone()) {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(entry) => entry.insert(Sent::default()),
        };
        sent.count += 1;
        let is_new = sent.clients.len() < CLIENTS_MAX && !sent.clients.iter().any(|known| known == client);
        if is_new {
            sent.clients.push(client.to_owned());
        }
        is_new.then_some(name)
    }

    /// The counters, by name.
    pub fn counts(&self) -> Vec<(String, u64)> {
        lock(&self.0).iter().map(|(name, sent)| (name.clone(), sent.count)).collect()
    }
}

/// Counts a command or subcommand that the table does not contain.
pub(crate) fn note_asked_for(call: &Received<'_>) {
    let text = |at| String::from_utf8_lossy(call.arg(at)).to_ascii_lowercase();
    let is_container = call.spec.is_some();
    note(call, &if is_container { format!("{}|{}", text(0), text(1)) } else { text(0) });
}

/// Counts an unsupported command, and logs the first one of each client. Clients are identified by host and
/// name.
pub(crate) fn note<S>(call: &Call<'_, S>, command: &str) {
    let (connection, session) = (call.connection, call.connection.session.borrow());
    let host = connection.peer.rsplit_once(':').map_or(&*connection.peer, |(host, _)| host);
    let name = String::from_utf8_lossy(&session.name);
    if let Some(command) = call.shard.node.unknown.add(command, &format!("{host} {name}")) {
        let (client, addr, library) =
            (connection.id, &connection.peer, String::from_utf8_lossy(&session.lib_name));
        tracing::warn!(
            client, addr, %name, %library, command,
            "a client sent a command that a pub/sub broker does not support; see docs/MIGRATION.md"
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unknown_command_is_logged_once_per_client() {
        let unknown = UnknownCommands::default();
        assert_eq!(unknown.add("xread", "10.0.0.1 chat").as_deref(), Some("xread"));
        assert_eq!(unknown.add("xread", "10.0.0.1 chat"), None);
        assert!(unknown.add("xread", "10.0.0.2 chat").is_some());
        assert!(unknown.add("get", "10.0.0.1 chat").is_some());
        assert_eq!(unknown.add("client|maint_notifications", "10.0.0.1 chat"), None);
        assert_eq!(unknown.counts(), [("get".into(), 1), ("xread".into(), 3)]);
    }

    #[test]
    fn the_memory_for_unknown_commands_is_limited() {
        let unknown = UnknownCommands::default();
        let told = (0..1000).filter(|number| unknown.add("get", &number.to_string()).is_some()).count();
        assert_eq!(told, CLIENTS_MAX);
        for number in 0..1000 {
            unknown.add(&format!("{number}\n{}", "x".repeat(1000)), "a client");
        }
        let counts = unknown.counts();
        assert_eq!(counts.len(), NAMES_MAX + 1);
        assert!(counts.iter().all(|(name, _)| name.len() <= NAME_LEN_MAX && !name.contains('\n')));
        assert_eq!(counts.iter().map(|(_, count)| count).sum::<u64>(), 2000);
    }
}
