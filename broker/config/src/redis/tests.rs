//! Command lines and variables in the forms that Compose files have.

use crate::{Configuration, Sources, row};

/// Loads a line of a shell: variables, then the arguments of redis-server.
fn load(line: &str) -> Result<Configuration, String> {
    let words = super::directive::words("test", line).expect("closed quotes");
    let variables = words.iter().map_while(|word| word.split_once('=').filter(|_| !word.starts_with('-')));
    let variables: Vec<_> = variables.map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
    let variable = |name: &str| variables.iter().find(|(own, _)| own == name).map(|(_, value)| value.clone());
    let sources = Sources::default().with_variables(variables.clone());
    let sources = sources.with_redis_server(&words[variables.len()..], variable);
    sources.and_then(|sources| sources.load()).map_err(|error| error.to_string())
}

#[test]
fn each_form_of_a_password_is_used_and_not_shown() {
    for line in [
        "--requirepass --hush --appendonly yes",
        "'--save 60 1' '--requirepass --hush'",
        "--save --requirepass=--hush",
        "REDIS_PASSWORD=--hush",
        "VALKEY_PASSWORD=--hush",
        "REDIS_ARGS='--requirepass --hush'",
        "REDIS_PASSWORD=other --requirepass --hush",
        "REDIS_PASSWORD=other CARILLON_PASSWORD=--hush",
    ] {
        let loaded = load(line).expect(line);
        assert!(!format!("{loaded:?}{}", loaded.to_toml()).contains("hush"), "{line}");
        assert_eq!(loaded.settings.password_file.expect(line).text().expect(line), b"--hush", "{line}");
    }
}

#[test]
fn directives_become_settings() {
    const TLS: &str = "--port 0 --tls-port 1 --tls-cert-file c --tls-key-file k --tls-ca-cert-file a";
    for (line, setting, value) in [
        ("", "client-addr", "0.0.0.0:6379,[::]:6379"),
        ("", "allow-anonymous", "false"),
        ("--requirepass ''", "password-file", ""),
        ("--port 1 --bind localhost -::1", "client-addr", "127.0.0.1:1,[::1]:1"),
        ("REDIS_PORT_NUMBER=1 --bind *", "client-addr", "0.0.0.0:1"),
        ("CARILLON_CLIENT_ADDR=127.0.0.1:1", "client-addr", "127.0.0.1:1"),
        (
            "CARILLON_TLS_ADDR=[::]:1 CARILLON_TLS_CERT=c CARILLON_TLS_KEY=k",
            "client-addr",
            "127.0.0.1:6379,[::1]:6379",
        ),
        ("REDIS_ALLOW_REMOTE_CONNECTIONS=no REDIS_PORT_NUMBER=1", "client-addr", "127.0.0.1:1,[::1]:1"),
        ("REDIS_ALLOW_REMOTE_CONNECTIONS=yes", "client-addr", "0.0.0.0:6379,[::]:6379"),
        ("ALLOW_EMPTY_PASSWORD=yes", "allow-anonymous", "true"),
        ("--protected-mode no", "allow-anonymous", "true"),
        ("--protected-mode no --protected-mode yes", "allow-anonymous", "false"),
        ("--cluster-facade", "cluster-facade", "true"),
        ("--loglevel WARNING", "log-level", "warn"),
        ("--maxclients 5", "clients-max", "5"),
        ("CARILLON_DATA_DIR=d --dir /data/", "data-dir", "/data/carillon"),
        ("CARILLON_DATA_DIR=d --dir ./", "data-dir", "d"),
        ("--client-output-buffer-limit 'pubsub 64mb 16mb 5'", "outbox-soft-bytes", "16MiB"),
        ("--client-output-buffer-limit normal 0 0 0", "outbox-soft-bytes", "8MiB"),
        (TLS, "tls-addr", "0.0.0.0:1"),
        (TLS, "tls-only", "true"),
        (TLS, "tls-client-auth", "required"),
    ] {
        assert_eq!(row(setting).expect(setting).show(&load(line).expect(line).settings), value, "{line}");
    }
}

#[test]
fn a_refusal_names_the_cure_and_no_password() {
    for (line, words) in [
        ("--requirepass", "--requirepass: the value is missing"),
        ("--requirepass hush hush", "in quotes"),
        ("'--requirepass\u{a0}hush'", "no-break space"),
        ("--requirepas=hush", "--requirepas: Carillon has no such setting"),
        ("--user ann on >hush", "--aclfile FILE"),
        ("--replicaof primary 6379", "CARILLON_PEERS"),
        ("REDIS_REPLICATION_MODE=slave", "CARILLON_PEERS"),
        ("--notify-keyspace-events Ex", "keep a Redis"),
        ("--port 0", "no client can connect"),
        ("--bind ''", "use IP addresses"),
        ("--maxclients many", "--maxclients 'many' is invalid"),
    ] {
        let error = load(line).expect_err(line);
        assert!(error.contains(words) && !error.contains("hush"), "{error}");
    }
}

#[test]
fn arguments_override_a_redis_conf() {
    let file = tempfile::NamedTempFile::new().expect("a temporary file");
    let text =
        "# It's a comment.\r\nTimeout 5\nmaxclients 6\n\nsave 60 1\nhz 10\nnotify-keyspace-events \"\"";
    std::fs::write(&file, text).expect("writes");
    let loaded = load(&format!("'{}' --maxclients 7", file.path().display())).expect("is right");
    assert_eq!((loaded.settings.client_idle_s, loaded.settings.clients_max), (5, 7));
    assert_eq!(loaded.warnings().collect::<String>(), "these settings of Redis have no effect: hz, save");
}

#[test]
fn other_policies_of_eviction_are_mapped_with_a_warning() {
    for (policy, choice, warns) in [
        ("allkeys-lru", "evict", true),
        ("volatile-lfu", "evict-expiring", true),
        ("allkeys-lrm", "evict", false),
        ("allkeys-lru --maxmemory-policy noeviction", "refuse", false),
    ] {
        let loaded = load(&format!("--maxmemory-policy {policy}")).expect(policy);
        assert_eq!(row("strings-when-full").expect("a setting").show(&loaded.settings), choice);
        assert_eq!(loaded.warnings().any(|line| line.contains("works as")), warns, "{policy}");
    }
    assert!(load("--maxmemory-policy lru").is_err());
}
