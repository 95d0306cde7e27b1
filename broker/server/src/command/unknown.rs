//! Counts and logs unsupported commands. Applications may hide these errors from their operators.

use std::{
    collections::{BTreeMap, btree_map::Entry},
    sync::Mutex,
};

use carillon_proto::{
    command::{is_absent, name_in_redis},
    incident::Incident,
};
use carillon_system::lock::lock;

use crate::{
    command::dispatch::{Call, Received},
    connection::Connection,
    observe::shown::Shown,
};

/// Limit for separately counted names, because clients choose them. All others are counted together.
const NAMES_MAX: usize = 64;

/// The name for all others, and for words that Redis does not know either.
pub(crate) const OTHERS: &str = "(others)";

/// Stored characters of a name. Redis's longest name is shorter.
const NAME_LEN_MAX: usize = 32;

/// Limit for the clients whose first use of a command is logged. After that, the counter is enough.
const CLIENTS_MAX: usize = 32;

/// Commands that some libraries always send and do not need: ioredis, node-redis and redis-py ask for notifications
/// when a server moves, and StackExchange.Redis for Sentinels.
const EXPECTED: [&str; 2] = ["client|maint_notifications", "sentinel"];

/// Unsupported commands, by name.
#[derive(Debug, Default)]
pub struct UnknownCommands {
    sent: Mutex<BTreeMap<String, Sent>>,
    /// The clients that have subscribed to keyspace events. They are not counted: behind a sidecar, a Redis can send them the events.
    wait_for_events: Mutex<LoggedClients>,
}

#[derive(Debug, Default)]
struct Sent {
    count: u64,
    clients: LoggedClients,
}

/// Clients by address and name.
#[derive(Debug, Default)]
struct LoggedClients(Vec<String>);

impl LoggedClients {
    /// Adds a client. Returns whether to log it.
    fn is_new(&mut self, client: &str) -> bool {
        let is_new = self.0.len() < CLIENTS_MAX && !self.0.iter().any(|known| known == client);
        if is_new {
            self.0.push(client.to_owned());
        }
        is_new
    }
}

impl UnknownCommands {
    /// Counts a command. Returns its name in the counters if this client has not sent it before.
    pub(crate) fn add(&self, name: &str, client: &str) -> Option<String> {
        let name: String = name.escape_default().take(NAME_LEN_MAX).collect();
        let mut all = lock(&self.sent);
        let name = if all.len() < NAMES_MAX || all.contains_key(&name) { name } else { OTHERS.to_owned() };
        let sent = match all.entry(name.clone()) {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(entry) => entry.insert(Sent::default()),
        };
        sent.count += 1;
        sent.clients.is_new(client).then_some(name)
    }

    /// The counters, by name.
    pub fn counts(&self) -> Vec<(String, u64)> {
        lock(&self.sent).iter().map(|(name, sent)| (name.clone(), sent.count)).collect()
    }
}

/// Counts a command or subcommand that the table does not contain.
pub(crate) fn note_asked_for(call: &Received<'_>) {
    let is_container = call.spec.is_some();
    let name = if is_container { [call.arg(0), call.arg(1)].join(&b'|') } else { call.arg(0).to_vec() };
    if !EXPECTED.iter().any(|expected| name.eq_ignore_ascii_case(expected.as_bytes())) {
        note(call, name_in_redis(&name).as_deref().unwrap_or(OTHERS));
    }
}

/// Counts an unsupported command, and logs the first one of each client. `command` may only contain [names of Redis](name_in_redis).
pub(crate) fn note<S>(call: &Call<'_, S>, command: &str) {
    let (connection, state) = (call.connection, call.connection.state.borrow());
    let name = String::from_utf8_lossy(&state.name);
    // Redis would reject a typing error, too. Commands of modules have a dot.
    if is_absent(command.as_bytes())
        || command.contains('.')
        || command.starts_with("eval|")
        || command.starts_with("client|tracking")
    {
        let detail = if command == "eval|other" { "a script with unsupported Lua" } else { command };
        call.shard.node.incidents.note(Incident::UnknownCommand, connection, detail);
    }
    if let Some(command) = call.shard.node.unknown.add(command, &identity(connection)) {
        let (client, addr, library) =
            (connection.id, &connection.peer, String::from_utf8_lossy(&state.lib_name));
        tracing::warn!(
            client, addr, %name, %library, command,
            "a client sent a command that a pub/sub broker does not support; see docs/REDIS.md"
        );
    }
}

/// Logs the first subscription of each client to [keyspace events](https://redis.io/docs/latest/develop/pubsub/keyspace-notifications/).
/// Redis accepts it while they are off, so it gets no error.
pub(crate) fn note_subscription(call: &Call<'_>, channel: &[u8]) {
    let Some(rest) = channel.strip_prefix(b"__key") else { return };
    let is_about_events = ["space", "event", "*", "?"].iter().any(|start| rest.starts_with(start.as_bytes()));
    if is_about_events && lock(&call.shard.node.unknown.wait_for_events).is_new(&identity(call.connection)) {
        tracing::warn!(
            client = call.connection.id,
            addr = call.connection.peer,
            name = %Shown(&call.connection.state.borrow().name),
            channel = %Shown(channel),
            "a client subscribed to keyspace events, which Carillon does not send; it needs a Redis for them, see docs/REDIS.md"
        );
    }
}

/// The host and the name of a client, which stay when it reconnects.
fn identity(connection: &Connection) -> String {
    let host = connection.peer.rsplit_once(':').map_or(&*connection.peer, |(host, _)| host);
    format!("{host} {}", String::from_utf8_lossy(&connection.state.borrow().name))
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
