//! The table of settings. Each row defines the field of [`Settings`], the flag, the environment variable, the
//! key of the configuration file, the documentation, and the name for CONFIG.
//!
//! To add a setting, add a row and use its field. `CARILLON_BLESS=1 cargo nextest run --workspace
//! what_is_written` generates the sample file and the reference.

use std::{fmt, net::SocketAddr, path::PathBuf};

use carillon_proto::{
    limits::{ARGUMENT_BYTES_MAX_CEILING, ARGUMENT_BYTES_MAX_DEFAULT},
    session::PATIENCE,
};
use carillon_system::Contents;

use super::{
    Group, Kind, LogFormat, StringsWhenFull, TlsClientAuth,
    bytes::{KIB, MIB, TIB},
    forms::{ADDR, HOST, HOST_PORT, LOG_FILTER, NAME, PATTERN, PEERS, SERVER, UNIX_MODE},
    row::{self, Row, UsedBy, settings},
    typed::{IntoSetting, Typed, loopback, loopbacks},
};

/// Limit for times in milliseconds: an hour.
const MS_MAX: u64 = 3_600_000;
/// Limit for times in seconds, as in Redis's settings.
const S_MAX: u64 = i32::MAX as u64;

/// Redis has one setting for outbox limits, with four words for each class of clients.
pub const OUTBOX_LIMIT: &str = "client-output-buffer-limit";

settings! {
    /// Addresses that clients connect to. Port 0 selects a free port. A node skips an IPv6 address in a list if the machine
    /// has no IPv6.
    client_addr: Vec<SocketAddr> = loopbacks(6379), {
        group: Group::Clients,
        used_by: UsedBy::Both,
        kind: Kind::List(ADDR),
        why: Some("Redis's port; loopback only, so a fresh node is not exposed"),
    }
    /// Unix socket for clients, in addition to the addresses.
    client_unix: Option<PathBuf> = None, {
        group: Group::Clients,
        used_by: UsedBy::Both,
        kind: Kind::Path,
        redis: Some("unixsocket"),
    }
    /// Permissions of the Unix socket. The default follows the umask of the process.
    client_unix_mode: Option<String> = None, {
        group: Group::Clients,
        used_by: UsedBy::Both,
        kind: Kind::Text(UNIX_MODE),
        redis: Some("unixsocketperm"),
    }
    /// Address for clients with TLS, in addition to `--client-addr`. Port 0 selects a free port.
    tls_addr: Option<SocketAddr> = None, {
        group: Group::Clients,
        kind: Kind::Addr,
    }
    /// Accept no clients without TLS.
    tls_only: bool = false, {
        group: Group::Clients,
        kind: Kind::Bool,
    }
    /// PEM file with the server certificate and its intermediate certificates. A node reloads it when it changes.
    tls_cert_file: Option<Contents> = None, {
        group: Group::Clients,
        kind: Kind::Path,
    }
    /// PEM file with the private key of the certificate.
    tls_key_file: Option<Contents> = None, {
        group: Group::Clients,
        kind: Kind::Path,
    }
    /// PEM file with the certificate by which sidecars recognise the nodes if `--to` has no `rediss://`. A node shows the first certificate
    /// of the file, and a sidecar accepts each, whatever its names and dates are. Without it, a sidecar encrypts its link, but accepts any node.
    link_cert_file: Option<Contents> = None, {
        group: Group::Clients,
        used_by: UsedBy::Both,
        kind: Kind::Path,
    }
    /// PEM file with the private key of `--link-cert-file`, for the nodes.
    link_key_file: Option<Contents> = None, {
        group: Group::Clients,
        kind: Kind::Path,
    }
    /// PEM file with the authorities that sign client certificates.
    tls_ca_file: Option<Contents> = None, {
        group: Group::Clients,
        kind: Kind::Path,
    }
    /// Whether clients need a certificate: `no`, `optional` (checked if present) or `required`.
    tls_client_auth: TlsClientAuth = TlsClientAuth::No, {
        group: Group::Clients,
        kind: Kind::Choice(&["no", "optional", "required"]),
    }
    /// File with the users, in Redis's format. Without it, the nodes of a cluster store the users together, in their data
    /// folders.
    acl_file: Option<PathBuf> = None, {
        group: Group::Clients,
        kind: Kind::Path,
    }
    /// File with the password of the default user in its first line. It has no effect after ACL SETUSER has changed that user.
    password_file: Option<Contents> = None, {
        group: Group::Clients,
        kind: Kind::Path,
    }
    /// File with a second valid password in its first line, for the time of a password change. The file may be missing.
    previous_password_file: Option<Contents> = None, {
        group: Group::Clients,
        kind: Kind::Path,
    }
    /// File with the password of the user `carillon-app`, which can use channels and keys, but cannot operate the node. If the file is
    /// missing, there is no such user.
    app_password_file: Option<Contents> = None, {
        group: Group::Clients,
        kind: Kind::Path,
    }
    /// File with a second valid password of `carillon-app`, for the time of a password change. The file may be missing.
    previous_app_password_file: Option<Contents> = None, {
        group: Group::Clients,
        kind: Kind::Path,
    }
    /// Accept clients from other machines without a password.
    allow_anonymous: bool = false, {
        group: Group::Clients,
        kind: Kind::Bool,
        why: Some("a client without a password has all rights"),
    }
    /// Answer CLUSTER, so that clients that are configured for a Redis Cluster can connect. They see a cluster of one node
    /// that has all slots.
    cluster_facade: bool = false, {
        group: Group::Clients,
        kind: Kind::Bool,
        why: Some("some clients behave differently when a server answers CLUSTER"),
    }
    /// Address for clients that ask Redis Sentinel for their server, usually with port 26379. It answers SENTINEL and carries
    /// no messages. It uses TLS if `--tls-only` is set. Port 0 selects a free port.
    sentinel_addr: Option<SocketAddr> = None, {
        group: Group::Clients,
        kind: Kind::Addr,
    }
    /// Name of the server in SENTINEL MASTERS. All other commands accept any name.
    sentinel_master: String = "mymaster".to_owned(), {
        group: Group::Clients,
        kind: Kind::Text(NAME),
        why: Some("the name in Redis's documentation"),
    }
    /// Answer Sentinel clients without a password. They can only ask for the address.
    sentinel_allow_anonymous: bool = false, {
        group: Group::Clients,
        kind: Kind::Bool,
        why: Some("everyone who reaches the port can then occupy connections"),
    }
    /// The node's address in replies to Sentinel and Cluster clients. It should be one name for all nodes, such as a
    /// Kubernetes Service. The default port is that of `--client-addr`. Without this setting, it is the address that the
    /// client has connected to.
    announce_client_addr: Option<String> = None, {
        group: Group::Clients,
        kind: Kind::Text(HOST),
    }
    /// The same for clients with TLS. The default is the host of `--announce-client-addr` with the port of `--tls-addr`.
    announce_tls_addr: Option<String> = None, {
        group: Group::Clients,
        kind: Kind::Text(HOST),
    }
    /// Maximum number of clients. Choose twice the expected number: when all reconnect at once, their old connections can still count.
    clients_max: usize = 10_000, {
        group: Group::Limits,
        used_by: UsedBy::Both,
        kind: Kind::Number { min: 1, max: u32::MAX as u64 },
        why: Some("Redis's"),
        is_live: true,
        redis: Some("maxclients"),
    }
    /// Seconds after which a node disconnects an idle client without subscriptions; 0 disables it.
    client_idle_s: u64 = 0, {
        group: Group::Limits,
        kind: Kind::Number { min: 0, max: S_MAX },
        why: Some("Redis's"),
        is_live: true,
        redis: Some("timeout"),
    }
    /// Bytes that may wait for one client; above that the node disconnects it. 0 disables the limit.
    outbox_bytes_max: u64 = 32 * MIB, {
        group: Group::Limits,
        kind: Kind::Bytes { min: 0, max: TIB },
        working_min: 4 * KIB,
        why: Some("Redis's for subscribers"),
        is_live: true,
        redis: Some(OUTBOX_LIMIT),
    }
    /// Bytes that may wait for one client longer than `--outbox-soft-s`; above that the node disconnects it. 0 disables the
    /// limit.
    outbox_soft_bytes: u64 = 8 * MIB, {
        group: Group::Limits,
        kind: Kind::Bytes { min: 0, max: TIB },
        working_min: 4 * KIB,
        why: Some("Redis's for subscribers"),
        is_live: true,
        redis: Some(OUTBOX_LIMIT),
    }
    /// Seconds for which `--outbox-soft-bytes` may be exceeded.
    outbox_soft_s: u64 = 60, {
        group: Group::Limits,
        kind: Kind::Number { min: 0, max: S_MAX },
        why: Some("Redis's for subscribers"),
        is_live: true,
        redis: Some(OUTBOX_LIMIT),
    }
    /// Maximum length of a payload in bytes. A longer message reaches nobody, and its subscribers are disconnected.
    payload_bytes_max: u64 = ARGUMENT_BYTES_MAX_DEFAULT as u64, {
        group: Group::Limits,
        used_by: UsedBy::Both,
        kind: Kind::Bytes { min: 1024, max: ARGUMENT_BYTES_MAX_CEILING as u64 },
        why: Some("as much as Redis delivers to a subscriber; on a 200 Mbit/s network, two other nodes receive such a message before the eviction time"),
        redis: Some("proto-max-bulk-len"),
    }
    /// Seconds of silence before the node probes a client's host; 0 disables it. The node varies the time between half and all of it, so that it does not
    /// probe all clients at once.
    tcp_keepalive_s: u64 = 4, {
        group: Group::Limits,
        kind: Kind::Number { min: 0, max: S_MAX },
        why: Some("counts leave out a subscriber 50 s after its last answer"),
        is_live: true,
        redis: Some("tcp-keepalive"),
    }
    /// Milliseconds after which the node disconnects a client whose host acknowledges nothing; 0 uses the kernel's default. A
    /// client that only reads slowly stays connected.
    tcp_user_timeout_ms: u64 = PATIENCE.as_millis() as u64, {
        group: Group::Limits,
        kind: Kind::Number { min: 0, max: MS_MAX },
        // A healthy host can delay an acknowledgement by 200 ms, and TCP needs as long to repeat a packet.
        working_min: 500,
        why: Some("about what TCP gives a client of Redis; a client that is cut off would never see the close"),
    }
    /// Maximum number of connections from one address; 0 disables the limit.
    clients_per_address_max: u64 = 0, {
        group: Group::Limits,
        kind: Kind::Number { min: 0, max: u32::MAX as u64 },
        why: Some("in Kubernetes many clients can share an address"),
        is_live: true,
    }
    /// New connections that the node accepts in a second. More wait in the kernel's queue. 0 disables the limit.
    accepts_per_s_max: u64 = 4_000, {
        group: Group::Limits,
        kind: Kind::Number { min: 0, max: u32::MAX as u64 },
        why: Some("10,000 clients reconnect within 2.5 seconds, for a fifth of a core"),
        is_live: true,
    }
    /// Seconds within which a client must authenticate, if the node requires it; 0 disables the limit.
    auth_timeout_s: u64 = 5, {
        group: Group::Limits,
        kind: Kind::Number { min: 0, max: S_MAX },
        why: Some("libraries authenticate at once; others must not occupy connections"),
        is_live: true,
    }
    /// Bytes that a client may send before it authenticates; above that the node disconnects it. 0 disables the limit.
    unauthenticated_input_bytes_max: u64 = 16 * 1024, {
        group: Group::Limits,
        kind: Kind::Bytes { min: 0, max: TIB },
        working_min: 128,
        why: Some("Redis's for one argument, enough for HELLO and AUTH"),
        is_live: true,
    }
    /// Bytes that may wait for a client that has not authenticated; above that the node disconnects it. 0 disables the limit.
    unauthenticated_output_bytes_max: u64 = 1024, {
        group: Group::Limits,
        kind: Kind::Bytes { min: 0, max: TIB },
        why: Some("Redis's"),
        is_live: true,
    }
    /// Memory budget for all clients together, in bytes: unread replies and messages, incomplete requests, queued
    /// transactions, subscriptions. Above it the node disconnects the client with the most unread or incomplete data. When incomplete
    /// requests fill an eighth of the budget, the node reads large ones one after the other. 0 means half of the memory of the machine or container.
    clients_bytes_max: u64 = 0, {
        group: Group::Limits,
        used_by: UsedBy::Both,
        kind: Kind::Bytes { min: 0, max: TIB },
        working_min: 64 * KIB,
        why: Some("the other half is for the node and the messages of other nodes"),
        is_live: true,
        redis: Some("maxmemory-clients"),
    }
    /// Memory for all strings, in bytes. A node that starts with this setting sets it for the whole cluster. Without it, the cluster keeps
    /// its last value. 0, as in a new cluster, means a sixth of a node's memory, between 32 MiB and 1 GiB.
    strings_bytes_max: Option<u64> = None, {
        group: Group::Limits,
        kind: Kind::Bytes { min: 0, max: 1024 * MIB },
        working_min: MIB,
        redis: Some("maxmemory"),
    }
    /// Above `--strings-bytes-max`, `refuse` answers a change with an error, `evict` removes the strings that did not change for the
    /// longest time, and `evict-expiring` only those with a deadline. The value applies to the whole cluster until another one is set, and a new cluster has `refuse`.
    strings_when_full: Option<StringsWhenFull> = None, {
        group: Group::Limits,
        kind: Kind::Choice(&["refuse", "evict", "evict-expiring"]),
        redis: Some("maxmemory-policy"),
    }
    /// Memory for all streams, in bytes. Above it, streams with MAXLEN lose their oldest entries sooner, and XADD to another one gets an error.
    /// The value applies to the whole cluster. 0, as in a new cluster, means a twelfth of a node's memory, between 32 MiB and 1 GiB.
    streams_bytes_max: Option<u64> = None, {
        group: Group::Limits,
        kind: Kind::Bytes { min: 0, max: 1024 * MIB },
        working_min: MIB,
        redis: Some("maxmemory-streams"),
    }
    /// Bytes of commands that one client may queue after MULTI.
    transaction_bytes_max: u64 = 33 * MIB, {
        group: Group::Limits,
        kind: Kind::Bytes { min: 0, max: TIB },
        working_min: 4 * KIB,
        why: Some("one payload of maximum length, and small commands"),
        is_live: true,
    }
    /// Maximum number of clients in MONITOR mode.
    monitors_max: u64 = 10, {
        group: Group::Limits,
        kind: Kind::Number { min: 0, max: u32::MAX as u64 },
        why: Some("each receives a copy of every command"),
        is_live: true,
    }
    /// Name of the node, unique in its cluster. The default is for a node that runs alone. In a cluster, `carillon serve` takes the name of its host, and keeps
    /// that name in its data folder.
    name: String = "carillon".to_owned(), {
        group: Group::Node,
        kind: Kind::Text(NAME),
    }
    /// Data folder. The node creates it if it is missing.
    data_dir: PathBuf = PathBuf::from("carillon-data"), {
        group: Group::Node,
        kind: Kind::Path,
    }
    /// Threads that serve clients.
    shards: u8 = 1, {
        group: Group::Node,
        kind: Kind::Number { min: 1, max: 64 },
        why: Some("one thread serves as much as one Redis, at the lowest cost"),
        redis: Some("io-threads"),
    }
    /// Shortest time between two writes to clients and other nodes, in milliseconds. Messages of that time are sent together, which costs
    /// less processor time but delays them. With 0, only a busy node gathers messages, for up to 2 ms.
    flush_interval_ms: u64 = 0, {
        group: Group::Node,
        kind: Kind::Number { min: 0, max: 10 },
        why: Some("the lowest latency"),
        is_live: true,
    }
    /// Bytes of recent messages from all nodes that clients can resume from. 0 keeps only what the nodes need themselves.
    recent_bytes_max: u64 = 32 * MIB, {
        group: Group::Node,
        kind: Kind::Bytes { min: 0, max: TIB },
        working_min: 4 * KIB,
        why: Some("the same as for a connected client"),
    }
    /// Milliseconds for which clients can resume from recent messages, if these fit into `--recent-bytes-max`.
    recent_ms: u64 = PATIENCE.as_millis() as u64, {
        group: Group::Node,
        // No client notices a failure and reconnects in less time.
        kind: Kind::Number { min: 100, max: MS_MAX },
        why: Some("as long as a sidecar waits for a node"),
    }
    /// UDP address for other nodes. Without it the node runs alone.
    peer_addr: Option<SocketAddr> = None, {
        group: Group::Cluster,
        kind: Kind::Addr,
    }
    /// Host and port at which other nodes reach this one. The default is `--peer-addr`. If that has the IP address 0.0.0.0 or `::`,
    /// the node uses its own address on the route to `--peers`.
    advertise_addr: Option<String> = None, {
        group: Group::Cluster,
        kind: Kind::Text(HOST_PORT),
    }
    /// Addresses of the nodes, with or without this one: `host:port`, or `_service._udp.domain` for SRV records, separated by commas. A DNS name
    /// can stand for several nodes.
    peers: Vec<String> = Vec::new(), {
        group: Group::Cluster,
        kind: Kind::List(PEERS),
    }
    /// Number of nodes that form a new cluster. The default is the number of other entries in `--peers`, plus this node. You
    /// must set it if `--peers` has a DNS name, unless the list also contains this node's `--advertise-addr`.
    expect: Option<u32> = None, {
        group: Group::Cluster,
        kind: Kind::Number { min: 1, max: 64 },
    }
    /// Name of the host that this node runs on. If voters share a host whose loss would leave no majority, `carillon status`
    /// and the metric `carillon_critical_host` report it.
    machine: Option<String> = None, {
        group: Group::Cluster,
        kind: Kind::Text(NAME),
    }
    /// File with the secret that all nodes share, at least 22 bytes (`openssl rand -hex 32`). A node reloads it when it
    /// changes, for new links.
    cluster_secret_file: Option<Contents> = None, {
        group: Group::Cluster,
        kind: Kind::Path,
    }
    /// File with a second valid cluster secret, for the time of a change of the secret. The file may be missing or empty.
    previous_cluster_secret_file: Option<Contents> = None, {
        group: Group::Cluster,
        kind: Kind::Path,
    }
    /// Has no effect: a node always rejects nodes from before the previous release.
    refuse_old_peers: bool = false, {
        group: Group::Cluster,
        kind: Kind::Bool,
    }
    /// PEM file with the authorities that sign the certificates of the nodes, instead of a cluster secret.
    peer_ca_file: Option<Contents> = None, {
        group: Group::Cluster,
        kind: Kind::Path,
    }
    /// PEM file with the certificate of this node, valid for client and server use. A node reloads it when it changes, for
    /// new links.
    peer_cert_file: Option<Contents> = None, {
        group: Group::Cluster,
        kind: Kind::Path,
    }
    /// PEM file with the private key of this node's certificate.
    peer_key_file: Option<Contents> = None, {
        group: Group::Cluster,
        kind: Kind::Path,
    }
    /// DNS name in the certificates of all nodes.
    peer_cert_name: String = "carillon".to_owned(), {
        group: Group::Cluster,
        kind: Kind::Text(NAME),
    }
    /// Milliseconds for which a node serves without contact to the majority.
    lease_ms: u64 = 2_500, {
        group: Group::Cluster,
        kind: Kind::Number { min: 1, max: MS_MAX },
        narrowed: Some("a whole number from about 6 × --election-ms + 150 up to 4545"),
        why: Some("long enough for a failed and a second election, and for a short pause of the network"),
    }
    /// Milliseconds of silence after which the leader removes a node from the view.
    eviction_ms: u64 = 3_500, {
        group: Group::Cluster,
        kind: Kind::Number { min: 1, max: MS_MAX },
        narrowed: Some("a whole number up to 4999 that exceeds --lease-ms by 10 % or by 200, whichever is more"),
        why: Some("longer than the lease, with a margin for clock drift"),
    }
    /// Minimum number of milliseconds for which a node waits for a silent leader before it starts an election. A node waits longer if
    /// --lease-ms leaves time for that, so that a slow disk causes no election.
    election_ms: u64 = 150, {
        group: Group::Cluster,
        kind: Kind::Number { min: 3, max: MS_MAX },
        narrowed: Some("a whole number from 3 to what --lease-ms allows"),
        why: Some("with the default lease, a new leader is elected within a second, with any disk"),
    }
    /// Grace period: milliseconds for which a PUBLISH waits for all nodes. After that, a majority is enough for its reply.
    grace_ms: u64 = 50, {
        group: Group::Cluster,
        kind: Kind::Number { min: 0, max: MS_MAX },
    }
    /// Milliseconds of silence after which the link between two nodes counts as broken.
    link_idle_ms: u64 = 600, {
        group: Group::Cluster,
        kind: Kind::Number { min: 4, max: MS_MAX },
        narrowed: Some("a whole number from 4, below --lease-ms"),
    }
    /// Bytes of messages that a node may leave unacknowledged before publishers wait for it. Set it to at least the bytes
    /// published during `--eviction-ms`, so that no publisher waits for a dead node. While a node lags, the others store up to twice as
    /// much for each of their peers.
    unacked_bytes_max: u64 = 32 * MIB, {
        group: Group::Cluster,
        kind: Kind::Bytes { min: MIB, max: 64 * 1024 * MIB },
    }
    /// Seconds of absence after which the cluster removes a node permanently. To keep absent nodes, give a long time, such as `8760h`.
    dead_after_s: u64 = 600, {
        group: Group::Cluster,
        // A new member is absent until its link is up.
        kind: Kind::Number { min: 1, max: S_MAX },
        why: Some("a machine that restarts returns earlier"),
    }
    /// The data folder does not outlive the process, as in a container without a volume. When the node stops, its cluster forgets it.
    /// Restarting the nodes one by one keeps all keys. If a majority is lost at once, the remaining nodes form a new, empty cluster with
    /// the replacements.
    ephemeral: bool = false, {
        group: Group::Cluster,
        kind: Kind::Bool,
    }
    /// Milliseconds over which a stopping node disconnects its clients, so that they do not all reconnect at once.
    drain_ms: u64 = 2_000, {
        group: Group::Cluster,
        kind: Kind::Number { min: 0, max: MS_MAX },
    }
    /// Address of the admin port for operators: console, metrics, health, status. Port 0 selects a free port.
    admin_addr: SocketAddr = loopback(9379), {
        group: Group::Operators,
        used_by: UsedBy::Both,
        kind: Kind::Addr,
        why: Some("loopback only, since operators can stop the node"),
    }
    /// File with the token for operators (`Authorization: Bearer TOKEN`). `/livez` and `/readyz` need none. Without a token, only
    /// root and the node's own user are operators. A node reloads the file when it changes.
    admin_token_file: Option<Contents> = None, {
        group: Group::Operators,
        used_by: UsedBy::Both,
        kind: Kind::Path,
    }
    /// Accept operators of other accounts and machines without a token.
    admin_allow_anonymous: bool = false, {
        group: Group::Operators,
        used_by: UsedBy::Both,
        kind: Kind::Bool,
        why: Some("everyone who reaches the admin port can then stop the node"),
    }
    /// Serve `/metrics` without the token, so that Prometheus has none of its rights. Metrics contain no messages, keys, channels or
    /// users.
    metrics_allow_anonymous: bool = false, {
        group: Group::Operators,
        used_by: UsedBy::Both,
        kind: Kind::Bool,
        why: Some("everyone who reaches the admin port then sees the load and the names of the nodes"),
    }
    /// Format of the log on standard error: `text`, or `json` with one object a line.
    log_format: LogFormat = LogFormat::Text, {
        group: Group::Operators,
        used_by: UsedBy::Both,
        kind: Kind::Choice(&["text", "json"]),
    }
    /// Log level, or a filter with levels of modules.
    log_level: String = "info".to_owned(), {
        group: Group::Operators,
        used_by: UsedBy::Both,
        kind: Kind::Text(LOG_FILTER),
        is_live: true,
        redis: Some("loglevel"),
    }
    /// The nodes that a sidecar connects to, separated by commas: each node, a name for all of them, or a load balancer.
    to: Vec<String> = Vec::new(), {
        used_by: UsedBy::Sidecar,
        kind: Kind::List(SERVER),
    }
    /// The Redis to which a sidecar sends all commands but those of pub/sub. The URL may contain its password. With
    /// `redis+sentinel://:PASSWORD@HOST:PORT,HOST:PORT/NAME`, the sidecar follows the primary of these Sentinels.
    keys_at: Option<String> = None, {
        used_by: UsedBy::Sidecar,
        kind: Kind::Text(SERVER),
    }
    /// File with the password for that Redis, instead of one in the URL. The URL can name the user, as in `redis://USER:@HOST`.
    keys_password_file: Option<Contents> = None, {
        used_by: UsedBy::Sidecar,
        kind: Kind::Path,
    }
    /// File with the password for its Sentinels, if they have their own.
    keys_sentinel_password_file: Option<Contents> = None, {
        used_by: UsedBy::Sidecar,
        kind: Kind::Path,
    }
    /// PEM file with the authorities of that Redis, or with its own certificate, which is then accepted under any name. The default is
    /// `--ca-file` together with the system's authorities.
    keys_ca_file: Option<PathBuf> = None, {
        used_by: UsedBy::Sidecar,
        kind: Kind::Path,
    }
    /// PEM file with the certificate that a sidecar shows to that Redis. The default is `--cert-file`.
    keys_cert_file: Option<PathBuf> = None, {
        used_by: UsedBy::Sidecar,
        kind: Kind::Path,
    }
    /// PEM file with the private key of `--keys-cert-file`.
    keys_key_file: Option<PathBuf> = None, {
        used_by: UsedBy::Sidecar,
        kind: Kind::Path,
    }
    /// Milliseconds of an outage of that Redis after which its commands get an error; 0 lets a cache fail at once. By default they wait
    /// until it is back.
    keys_wait_ms: Option<u64> = None, {
        used_by: UsedBy::Sidecar,
        kind: Kind::Number { min: 0, max: MS_MAX },
    }
    /// Patterns for the streams that stay at the nodes in spite of `--keys-at`, such as `socket.io` for the Streams adapter. All keys that
    /// match stay there. So do that adapter's sessions, which need no pattern. All pods of an application need the same value.
    node_streams: Vec<String> = Vec::new(), {
        used_by: UsedBy::Sidecar,
        kind: Kind::List(PATTERN),
    }
    /// Name of the host whose pods share this sidecar. Each client address then gets a fair share, and appears in traces. After
    /// SIGTERM the sidecar serves until its last client has left, however long that takes.
    for_host: Option<String> = None, {
        used_by: UsedBy::Sidecar,
        kind: Kind::Text(NAME),
    }
    /// Seconds without a node after which a sidecar disconnects a client. After SIGTERM it waits as long for its clients to leave, but at most 30 s.
    patience_s: u64 = PATIENCE.as_secs(), {
        used_by: UsedBy::Sidecar,
        // Subscribers recognise the copy of a message only for that long.
        kind: Kind::Number { min: 1, max: PATIENCE.as_secs() },
        why: Some("about what TCP gives a client of Redis, which has no other way either"),
    }
    /// PEM file with the authorities that a sidecar trusts for `rediss://` in `--to`, instead of the system's.
    ca_file: Option<PathBuf> = None, {
        used_by: UsedBy::Sidecar,
        kind: Kind::Path,
    }
    /// PEM file with the certificate that a sidecar shows to servers that ask for one.
    cert_file: Option<PathBuf> = None, {
        used_by: UsedBy::Sidecar,
        kind: Kind::Path,
    }
    /// PEM file with the private key of that certificate.
    key_file: Option<PathBuf> = None, {
        used_by: UsedBy::Sidecar,
        kind: Kind::Path,
    }
}

/// As in the table, so that logs contain no secrets.
impl fmt::Debug for Settings {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let rows = TABLE.iter().map(|row| (row.name, row.show(self)));
        formatter.debug_map().entries(rows).finish()
    }
}
