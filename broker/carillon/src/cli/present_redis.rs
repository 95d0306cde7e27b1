//! `carillon doctor --redis`: says whether Carillon can replace a Redis, belongs beside it, or is of no use there. It sends only INFO,
//! CLIENT LIST and PUBSUB.

use std::{cmp::Reverse, collections::BTreeMap, time::Duration};

use carillon_client::{Connection, RequestError};
use carillon_proto::command::{self, Flags};
use carillon_trace::{doctor::counted, escaped};
use serde::Serialize;
use serde_json::json;

use super::{CliError, ServerSettings, print_line, redis_cli::raw};

/// Commands of operators, replicas and handshakes. They say nothing about an application.
const OF_OPERATORS: &str = "acl auth bgrewriteaof bgsave client cluster command commandlog config debug failover hello info lastsave latency lolwut memory \
    module object psync replconf replicaof role save slaveof slowlog sync";

/// The commands inside of which a PUBLISH runs at the Redis of `--keys-at`.
const WRAPPERS: [&str; 3] = ["eval", "evalsha", "fcall"];
const STAY: &str = "Messages of scripts would still go through this Redis, and stop with it.";

/// With more changes of keys in a second, their wait for a majority matters.
const CHANGES_A_SECOND_MAX: u64 = 1000;

/// Younger statistics can lack the commands of a daily job.
const DAY_S: u64 = 24 * 3600;

/// The keys that the Streams adapter can explain.
const STREAMS_MAX: u64 = 16;

/// A sentence names this many commands.
const NAMED_MAX: usize = 8;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
enum Way {
    Sidecar,
    KeysAt,
    SecondAddress,
    NoGain,
}

/// The answers of a Redis. Providers forbid some commands, whose answers are then `None`.
#[derive(Debug)]
struct Answers {
    info: String,
    clients: Option<String>,
    keyspace_channels: Option<String>,
    classic_channels: Option<String>,
    /// Those of the main namespace of any adapter for Node.js.
    main_channels: Option<String>,
    python_channels: Option<String>,
}

/// Prints the way that fits, and the reasons.
pub(super) async fn advise(server: ServerSettings, as_json: bool) -> Result<(), CliError> {
    let redis = server.connect().await?;
    let answers = Answers {
        info: text(&redis, &["INFO", "all"]).await?,
        clients: text(&redis, &["CLIENT", "LIST"]).await.ok(),
        keyspace_channels: text(&redis, &["PUBSUB", "CHANNELS", "__key*"]).await.ok(),
        classic_channels: text(&redis, &["PUBSUB", "CHANNELS", "*-request#/*#"]).await.ok(),
        main_channels: text(&redis, &["PUBSUB", "CHANNELS", "*#/#"]).await.ok(),
        python_channels: text(&redis, &["PUBSUB", "CHANNELS", "*socketio"]).await.ok(),
    };
    if let Some(what) = answers.wrong_server() {
        return Err(CliError::Usage(format!("{} is {what}", redis.endpoint())));
    }
    let (way, reasons) = answers.way();
    let advice = match way {
        Way::Sidecar => "The sidecar alone fits: Carillon can replace this Redis. See docs/CONNECTING.md.",
        Way::KeysAt => {
            "Keep this Redis, and name it in the sidecar's --keys-at: only pub/sub moves to Carillon. See docs/KEYS_AT.md."
        }
        Way::SecondAddress => {
            "Keep this Redis Cluster for keys, and give the adapter the sidecar as a second address: --keys-at needs a single Redis."
        }
        Way::NoGain => {
            "You would gain nothing: Carillon would protect no message of this Redis. Keep it as it is."
        }
    };
    let notes = match way {
        Way::Sidecar => answers.notes(),
        Way::NoGain => answers.notes_on_statistics(),
        Way::KeysAt | Way::SecondAddress => answers.notes_for_keeping(),
    };
    if as_json {
        print_line(&escaped(
            &json!({"way": way, "advice": advice, "reasons": reasons, "notes": notes}).to_string(),
        ));
        return Ok(());
    }
    print_line(advice);
    for (word, lines) in [("because", reasons), ("note", notes)] {
        lines.iter().for_each(|line| print_line(&format!("{word:>9}  {}", escaped(line))));
    }
    Ok(())
}

async fn text(redis: &Connection, words: &[&str]) -> Result<String, RequestError> {
    Ok(String::from_utf8_lossy(&raw(redis.request(words).await?)).into_owned())
}

/// A value in `a=1,b=2` or `a=1 b=2`.
fn value<'a>(line: &'a str, key: &str) -> Option<&'a str> {
    line.split([',', ' ']).find_map(|pair| pair.strip_prefix(key)?.strip_prefix('='))
}

fn number(text: Option<&str>) -> u64 {
    text.and_then(|text| text.parse().ok()).unwrap_or(0)
}

impl Answers {
    fn fields(&self) -> impl Iterator<Item = (&str, &str)> {
        self.info.lines().filter_map(|line| line.split_once(':'))
    }

    fn field(&self, key: &str) -> Option<&str> {
        self.fields().find(|(name, _)| *name == key).map(|(_, value)| value)
    }

    fn wrong_server(&self) -> Option<&'static str> {
        self.fields().find_map(|field| match field {
            ("redis_mode" | "server_mode", "sentinel") => {
                Some("a Sentinel; name the primary, which runs the commands")
            }
            ("role", "slave" | "replica") => Some("a replica; name the primary, which runs the commands"),
            ("carillon_version", _) => Some("Carillon; examine it with --admin-addr"),
            _ => None,
        })
    }

    /// The calls of each command. The last commands of the clients also count, because statistics can be reset.
    fn commands(&self) -> BTreeMap<&str, u64> {
        let last = self.client_lines().filter_map(|line| Some((value(line, "cmd")?, 1)));
        let counted = self
            .fields()
            .filter_map(|(name, line)| Some((name.strip_prefix("cmdstat_")?, number(value(line, "calls")))));
        let is_of_operators =
            |name: &str| OF_OPERATORS.split(' ').any(|word| name.split('|').next() == Some(word));
        last.chain(counted)
            .filter(|(name, calls)| *calls > 0 && *name != "NULL" && !is_of_operators(name))
            .collect()
    }

    /// The sum of a number over all databases.
    fn keys(&self, key: &str) -> u64 {
        self.fields()
            .filter(|(name, _)| name.starts_with("db"))
            .map(|(_, line)| number(value(line, key)))
            .sum()
    }

    fn way(&self) -> (Way, Vec<String>) {
        let needs = self.needs();
        if let Some(reason) = self.no_gain(!needs.is_empty()) {
            return (Way::NoGain, [vec![reason], needs].concat());
        }
        match (needs.is_empty(), self.field("cluster_enabled")) {
            (true, _) => (
                Way::Sidecar,
                vec![format!("Carillon has all commands that it has run: {}.", by_calls(self.commands()))],
            ),
            (false, Some("1")) => (Way::SecondAddress, needs),
            (false, _) => (Way::KeysAt, needs),
        }
    }

    fn calls(&self, names: &[&str]) -> u64 {
        let commands = self.commands();
        names.iter().filter_map(|name| commands.get(name)).sum()
    }

    fn client_lines(&self) -> impl Iterator<Item = &str> {
        self.clients.iter().flat_map(|list| list.lines())
    }

    /// Why no message would move to Carillon. The statistics count a PUBLISH in a script like any other.
    fn no_gain(&self, is_kept: bool) -> Option<String> {
        let is_sentinel = |line: &str| value(line, "name").is_some_and(|name| name.starts_with("sentinel-"));
        let of_applications = || self.client_lines().filter(|line| !is_sentinel(line));
        let has_names = |names: &Option<String>| names.as_ref().is_some_and(|names| !names.is_empty());
        let (messages, wrappers) = (self.calls(&["publish"]), self.calls(&WRAPPERS));
        // Adapters count also while they send nothing. Queues read streams, too, but write them in scripts.
        let is_plain = has_names(&self.main_channels)
            || has_names(&self.python_channels)
            || self.calls(&["ssubscribe", "spublish"]) > 0
            || self.calls(&["xread"]) > 0 && wrappers + self.calls(&["exec"]) == 0
            || of_applications().any(|line| matches!(value(line, "cmd"), Some("publish" | "xadd")));
        if is_plain || !self.has_statistics() {
            return None;
        }
        let subscribes = |line: &str| ["sub", "psub"].iter().any(|key| number(value(line, key)) > 0);
        if self.client_lines().any(is_sentinel) && !of_applications().any(subscribes) {
            Some("Only its Sentinels use pub/sub.".to_owned())
        } else if messages == 0 {
            Some("No client has published a message.".to_owned())
        } else {
            (is_kept && self.clients.is_some() && messages <= wrappers).then(|| {
                format!(
                    "Its {} can all come from its {wrappers} scripts, and no client shows a plain PUBLISH. {STAY}",
                    counted(messages as usize, "message")
                )
            })
        }
    }

    fn has_statistics(&self) -> bool {
        self.info.to_ascii_lowercase().contains("# commandstats")
    }

    /// The reasons for keeping it.
    fn needs(&self) -> Vec<String> {
        let (commands, mut needs) = (self.commands(), Vec::new());
        let mut lacking = commands.clone();
        lacking.retain(|name, _| command::find_full(name.as_bytes()).is_none());
        if !lacking.is_empty() {
            needs.push(format!("It runs commands that Carillon lacks: {}.", by_calls(lacking)));
        }
        if !self.has_statistics() {
            needs.push("It does not tell which commands it runs, so only keeping it is safe.".to_owned());
        }
        let with_keys = self.fields().filter_map(|(name, _)| name.strip_prefix("db")?.parse().ok());
        let selected = self.client_lines().filter_map(|line| value(line, "db")?.parse().ok());
        if let Some(database) =
            with_keys.chain(selected).filter(|one| carillon_keys::database(*one).is_none()).max()
        {
            needs.push(format!(
                "It uses database {database}, and Carillon has only 0 to 15, so that SELECT would fail."
            ));
        }
        if self.keyspace_channels.as_ref().is_some_and(|names| !names.is_empty()) {
            needs.push("Clients subscribe to keyspace events, which Carillon does not send.".to_owned());
        }
        if number(self.field("tracking_clients")) > 0 {
            needs.push("Clients cache keys with CLIENT TRACKING, which Carillon lacks.".to_owned());
        }
        if commands.keys().any(|name| name.starts_with("eval")) {
            needs.push("It runs scripts, and Carillon has only a part of Lua. If docs/REDIS.md lists their libraries, this is no reason.".to_owned());
        }
        let writes = |name: &str| {
            command::find_full(name.as_bytes()).is_some_and(|spec| spec.flags.contains(Flags::WRITE))
        };
        let has_other_keys = commands.keys().any(|name| writes(name) && *name != "xadd");
        let of_adapters = self.classic_channels.as_ref().map_or(0, |names| names.lines().count());
        if has_other_keys && number(self.field("pubsub_patterns")) > of_adapters as u64 {
            needs.push("Clients have patterns that Redis does not list. They can be for keyspace events, which Carillon does not send.".to_owned());
        }
        let streams = u64::from(commands.contains_key("xadd")) * if has_other_keys { 1 } else { STREAMS_MAX };
        let lasting = self.keys("keys").saturating_sub(self.keys("expires"));
        if lasting > streams {
            needs.push(format!(
                "It has {} without an expiry, and Carillon starts empty.",
                counted(lasting as usize, "key")
            ));
        }
        let (bytes, bytes_max) =
            (number(self.field("used_memory_dataset")), carillon_keys::LIMITS.string_bytes_max as u64);
        if self.keys("keys") > 0 && bytes > bytes_max {
            needs.push(format!(
                "It has {} MiB of data. By default, strings may take a sixth of a node's memory, and at least {} MiB.",
                bytes >> 20,
                bytes_max >> 20
            ));
        }
        let changes: u64 = commands.iter().filter(|(name, _)| writes(name)).map(|(_, calls)| calls).sum();
        let rate = changes / number(self.field("uptime_in_seconds")).max(1);
        if rate > CHANGES_A_SECOND_MAX {
            needs.push(format!("It changes keys {rate} times a second, and in Carillon each change waits for the disks of a majority."));
        }
        needs
    }

    /// What could still speak against replacing it.
    fn notes(&self) -> Vec<String> {
        let mut notes = self.notes_on_statistics();
        if self.keys("keys") > 0 {
            notes.push(format!(
                "Carillon starts without its {}, such as sessions, locks and streams.",
                counted(self.keys("keys") as usize, "key")
            ));
        }
        if self.clients.is_none() || self.keyspace_channels.is_none() {
            notes.push(
                "It has refused CLIENT LIST or PUBSUB, so subscribers of keyspace events can be hidden."
                    .to_owned(),
            );
        }
        notes
    }

    /// What the statistics can lack.
    fn notes_on_statistics(&self) -> Vec<String> {
        let (uptime, mut notes) = (number(self.field("uptime_in_seconds")), Vec::new());
        if uptime < DAY_S {
            let time = humantime::format_duration(Duration::from_secs(uptime));
            notes.push(format!("Its statistics cover only {time}. Ask again when all your jobs have run."));
        }
        if self.field("cluster_enabled") == Some("1") {
            notes.push("This is one node of a Redis Cluster. Ask the other primaries, too.".to_owned());
        }
        notes
    }

    fn notes_for_keeping(&self) -> Vec<String> {
        let commands = self.commands();
        let has = |name| commands.contains_key(name);
        [
            (
                has("xadd") && has("xread"),
                "The Streams adapter would still stop with this Redis. Use another adapter, or --node-streams if its load is none of these reasons.",
            ),
            (
                has("publish") || has("spublish"),
                "Give the adapter its own connections, so that events continue when this Redis fails.",
            ),
            (has("publish") && self.calls(&WRAPPERS) > 0, STAY),
        ]
        .into_iter()
        .filter(|(applies, _)| *applies)
        .map(|(_, note)| note.to_owned())
        .collect()
    }
}

fn by_calls(commands: BTreeMap<&str, u64>) -> String {
    let mut all = Vec::from_iter(commands);
    all.sort_by_key(|(_, calls)| Reverse(*calls));
    let mut named: Vec<_> = all
        .iter()
        .take(NAMED_MAX)
        .map(|(name, calls)| format!("{} ({calls})", name.to_uppercase().replace('|', " ")))
        .collect();
    named.extend((all.len() > NAMED_MAX).then(|| format!("and {} more", all.len() - NAMED_MAX)));
    if named.is_empty() { "none so far".to_owned() } else { named.join(", ") }
}
