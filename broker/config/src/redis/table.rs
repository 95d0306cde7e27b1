//! What each setting of Redis means for a node.

use Effect::{
    Bind, Folder, Ignored, Loopback, Outbox, Password, Policy, Port, Refused, Setting, TlsPort, Unless, Words,
};

use crate::{OUTBOX_LIMIT, TABLE};

/// What a node does with a directive.
#[derive(Clone, Copy)]
pub(super) enum Effect {
    /// The value is that of this setting.
    Setting(&'static str),
    /// The same for pairs of Redis's word and ours. Other words are rejected.
    Words(&'static str, &'static [(&'static str, &'static str)]),
    /// These values need nothing. Others have the effect.
    Unless(&'static [&'static str], &'static Effect),
    /// The node does not start: the reason, and what to do.
    Refused(&'static str),
    /// The log names the directive.
    Ignored,
    Password,
    Bind,
    /// As `bind` with the loopback addresses.
    Loopback,
    Port,
    TlsPort,
    Folder,
    Outbox,
    /// `maxmemory-policy`: it keeps which strings may go, and each of Redis's orders becomes the one that a node has.
    Policy,
}

const NO_REPLICAS: Effect = Refused(
    "Carillon has no replicas; remove it, and join three nodes with CARILLON_PEERS (docs/OPERATION.md)",
);
const NO_RENAMING: Effect = Refused(
    "Carillon cannot rename or hide commands; deny them with --aclfile FILE and a line such as \
     'user default on >PASSWORD ~* &* +@all -flushall'",
);

/// Directives that need more than the `redis` name in the table of settings.
const DIRECTIVES: &[(&str, Effect)] = &[
    ("requirepass", Password),
    ("aclfile", Setting("acl-file")),
    ("protected-mode", Unless(&["yes"], &Words("allow-anonymous", &[("no", "true")]))),
    ("bind", Bind),
    ("port", Port),
    ("tls-port", TlsPort),
    ("tls-ca-cert-file", Setting("tls-ca-file")),
    (
        "tls-auth-clients",
        Words("tls-client-auth", &[("yes", "required"), ("optional", "optional"), ("no", "no")]),
    ),
    ("dir", Folder),
    (OUTBOX_LIMIT, Outbox),
    // Even with `nothing`, the log must say why a node does not start.
    (
        "loglevel",
        Words(
            "log-level",
            &[
                ("debug", "trace"),
                ("verbose", "debug"),
                ("notice", "info"),
                ("warning", "warn"),
                ("nothing", "error"),
            ],
        ),
    ),
    ("maxmemory-policy", Policy),
    ("maxmemory", Setting("strings-bytes-max")),
    ("log-format", Unless(&["legacy", "logfmt"], &Setting("log-format"))),
    (
        "acl-pubsub-default",
        Unless(
            &["resetchannels"],
            &Refused("a new user has no channels; remove it, and give each user the rule &*"),
        ),
    ),
    ("replicaof", NO_REPLICAS),
    ("slaveof", NO_REPLICAS),
    ("rename-command", NO_RENAMING),
    ("sentinel", Refused("each node can be a Sentinel; use --sentinel-addr 0.0.0.0:26379 there instead")),
    ("cluster-enabled", Unless(&["no"], &Refused("Carillon has no slots; use --cluster-facade instead"))),
    ("user", Refused("users need a file; move each 'user ...' to a line of it, and use --aclfile FILE")),
    ("include", Refused("Carillon reads one file; copy the included lines into it")),
    ("loadmodule", Refused("Carillon has no modules; remove it, and keep a Redis for their commands")),
    (
        "notify-keyspace-events",
        Unless(
            &[""],
            &Refused("Carillon does not report changes of keys; remove it, or keep a Redis for that"),
        ),
    ),
];

/// Beginnings of directives that tune Redis's own storage, replication, process and statistics.
const IGNORED: &str = "acllog- active always-show-logo aof append array- auto-aof- availability-zone bgsave \
    bind-source-addr bio busy-reply- cluster- commandlog- crash- daemonize databases dbfilename disable-thp \
    dual-channel- dynamic-hz enable-debug- enable-module- enable-protected- extended-redis- hash-max- \
    hash-seed hide-user-data- hll- hz ignore-warnings import-mode io-threads- jemalloc- key-memory- latency- \
    lazyfree- lfu- list- locale- log-timestamp- logfile lookahead lua- masterauth masteruser max-new- \
    maxmemory-eviction- maxmemory-samples min-replicas- min-slaves- mptcp no-appendfsync- oom- pidfile \
    prefetch- primaryauth primaryuser proc-title- propagation- rdb repl- replica- sanitize-dump- save \
    server-cpulist server_cpulist set-max- set-proc-title shutdown- slave- slot-migration- slowlog- \
    stop-writes- stream- supervised syslog- tcp-backlog tracking-table- vset- zset-max-";

const OFF: &[&str] = &["no", "false", "0"];

/// Variables of the images of Redis. Those of Valkey have `VALKEY` in place of `REDIS`.
pub(super) const VARIABLES: &[(&str, Effect)] = &[
    ("REDIS_PASSWORD", Password),
    ("REDIS_PASSWORD_FILE", Setting("password-file")),
    ("REDIS_ACLFILE", Setting("acl-file")),
    ("REDIS_PORT_NUMBER", Port),
    (
        "ALLOW_EMPTY_PASSWORD",
        Unless(OFF, &Words("allow-anonymous", &[("yes", "true"), ("true", "true"), ("1", "true")])),
    ),
    ("REDIS_ALLOW_REMOTE_CONNECTIONS", Unless(&["yes", "true", "1"], &Loopback)),
    ("REDIS_REPLICATION_MODE", Unless(&["master", "primary"], &NO_REPLICAS)),
    ("REDIS_DISABLE_COMMANDS", NO_RENAMING),
    (
        "REDIS_TLS_ENABLED",
        Unless(
            OFF,
            &Refused("use CARILLON_TLS_ADDR, CARILLON_TLS_CERT_FILE and CARILLON_TLS_KEY_FILE instead"),
        ),
    ),
];

/// Variables that hold more arguments.
pub(super) const ARGUMENT_VARIABLES: [&str; 3] = ["REDIS_ARGS", "REDIS_EXTRA_FLAGS", "VALKEY_EXTRA_FLAGS"];

/// The effect of a directive. The node's own settings are directives, too. An unknown one may restrict access, so it is not ignored.
pub(super) fn effect(name: &str) -> Effect {
    if let Some((_, effect)) = DIRECTIVES.iter().find(|(known, _)| *known == name) {
        *effect
    } else if let Some(row) = TABLE.iter().find(|row| row.redis == Some(name) || row.name == name) {
        Setting(row.name)
    } else if IGNORED.split(' ').any(|start| name.starts_with(start)) {
        Ignored
    } else {
        Refused("Carillon has no such setting; remove it, or use one of 'carillon serve --help'")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Given, row};

    #[test]
    fn effects_name_settings_and_their_values() {
        for (name, effect) in DIRECTIVES.iter().chain(VARIABLES) {
            let (setting, words) = match *effect {
                Setting(setting) | Unless(_, &Setting(setting)) => (setting, &[][..]),
                Words(setting, words) | Unless(_, &Words(setting, words)) => (setting, words),
                _ => continue,
            };
            let kind = row(setting).expect(name).kind;
            assert!(
                words.iter().all(|(_, own)| kind.parse(&Given::Text((*own).to_owned())).is_some()),
                "{name}"
            );
        }
    }
}
