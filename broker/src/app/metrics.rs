//! The metrics of a node.

use std::sync::atomic::Ordering;

use carillon_cluster::{ClusterNode, Condition, PeerChecks};
use carillon_hub::SubscriptionKind;
use carillon_keys::{KeyCounts, Keyspace};
use carillon_mesh::Lag;
use carillon_server::{CloseReason, Histogram, Loss, Node, ShardStats};
use carillon_system::{clock, lock::lock, open_files, os};

use super::admin_api::AdminApi;
use crate::admin::{Kind, Metric};

impl AdminApi {
    /// All metrics.
    pub(super) fn numbers(&self) -> Vec<Metric> {
        let mut metrics = of_node(&self.node);
        metrics.extend(of_resuming(&self.node));
        metrics.extend(of_keys(&self.node));
        metrics.extend(of_process());
        let cluster = self.member.as_ref().and_then(|member| member.cluster.borrow().clone());
        if let Some(cluster) = cluster {
            metrics.extend(of_cluster(&cluster));
            metrics.extend(of_peer_checks(&cluster.checks));
            metrics.push(Metric::counter(
                "subscribers_given_up",
                "Subscribers that lost their node and did not return within 50 s, so that counts leave them out",
                cluster.subscribers_given_up(),
            ));
        }
        if let Some(member) = &self.member {
            metrics.push(Metric::counter(
                "counts_incomplete",
                "Counts of subscribers that are estimates, because a node did not answer or subscribers kept moving",
                member.census.incomplete(),
            ));
        }
        metrics
    }
}

fn of_node(node: &Node) -> Vec<Metric> {
    let subscriptions = [
        ("channel", SubscriptionKind::Channel),
        ("pattern", SubscriptionKind::Pattern),
        ("shard_channel", SubscriptionKind::ShardChannel),
    ];
    let closed = CloseReason::ALL
        .map(|reason| (vec![("reason", reason.label().to_owned())], node.closed(reason) as f64));
    vec![
        Metric::gauge(
            "uptime_seconds",
            "Seconds since the node started",
            node.started.elapsed().as_secs_f64(),
        ),
        Metric::gauge(
            "resident_memory_bytes",
            "Resident memory of the process",
            os::resident_bytes().unwrap_or_default() as f64,
        ),
        Metric::gauge("clients", "Client connections", node.clients() as f64),
        Metric::counter("connections", "Accepted connections", node.total(|stats| stats.connections.get())),
        Metric::family(
            "connections_closed",
            "Closed and rejected connections, by reason",
            Kind::Counter,
            closed,
        ),
        Metric::family(
            "subscribed_names",
            "Different channels and patterns with subscribers on this node",
            Kind::Gauge,
            subscriptions
                .map(|(label, kind)| (vec![("kind", label.to_owned())], node.directory.len(kind) as f64)),
        ),
        Metric::gauge(
            "clients_held_bytes",
            "Memory that clients use: unread data, unfinished requests, subscriptions",
            node.total(|stats| stats.held_bytes.load(Ordering::Relaxed)) as f64,
        ),
        Metric::gauge(
            "clients_held_bytes_max",
            "Memory budget for all clients; above it the client with the most unread or incomplete data is disconnected",
            node.settings.live.limits.clients_bytes.get() as f64,
        ),
        Metric::gauge(
            "clients_blocked",
            "Clients whose sockets accept no more data at the moment",
            node.total(|stats| stats.blocked.load(Ordering::Relaxed)) as f64,
        ),
        Metric::gauge(
            "outbox_bytes_largest",
            "The most unread data that waits for one client",
            node.stats.iter().map(|stats| stats.largest_outbox.load(Ordering::Relaxed)).max().unwrap_or(0)
                as f64,
        ),
        Metric::gauge(
            "subscriptions",
            "Subscriptions of clients",
            node.total(|stats| stats.subscriptions.load(Ordering::Relaxed)) as f64,
        ),
        Metric::counter("errors", "Commands answered with an error", node.total(|stats| stats.errors.get())),
        Metric::counter(
            "reads_slowed",
            "Times that the node has slowed down a client that repeats rejected commands",
            node.total(|stats| stats.slowed.get()),
        ),
        Metric::family(
            "unknown_commands",
            "Commands that clients have sent and a pub/sub broker does not support: see docs/REDIS.md",
            Kind::Counter,
            node.unknown.counts().into_iter().map(|(name, count)| (vec![("command", name)], count as f64)),
        ),
        Metric::counter(
            "resume_gaps",
            "Gaps in the messages that resuming clients got: the missing messages were no longer stored",
            node.total(|stats| stats.resume_gaps.get()),
        ),
        Metric::counter(
            "shard_turns",
            "Event-loop turns of the shards that sent something",
            node.total(|stats| stats.turns.get()),
        ),
        Metric::counter(
            "shard_rests",
            "Times that a busy shard has waited up to 2 ms to send more messages at once; normal under load",
            node.total(|stats| stats.rests.get()),
        ),
        Metric::counter("reads", "Reads from clients' sockets", node.total(|stats| stats.reads.get())),
        Metric::counter("writes", "Writes to clients' sockets", node.total(|stats| stats.writes.get())),
        time(
            node,
            |stats| &stats.delivery_time,
            "delivery_seconds",
            "Time from a message's arrival at a shard until the \
             kernel has it for all subscribers of the shard",
        ),
        time(
            node,
            |stats| &stats.publish_time,
            "publish_seconds",
            "Time from a PUBLISH to its reply, measured for every 16th",
        ),
        Metric::counter("commands", "Commands run", node.total(|stats| stats.commands.get())),
        Metric::counter(
            "messages_published",
            "Messages published by clients of this node",
            node.total(|stats| stats.published.get()),
        ),
        Metric::counter(
            "messages_delivered",
            "Messages delivered to subscribers of this node",
            node.total(|stats| stats.delivered.get()),
        ),
        Metric::counter(
            "sidecars_lost",
            "Sidecars that ended without handing their subscribers over",
            node.losses.count(Loss::Sidecar),
        ),
        Metric::gauge(
            "files_rejected",
            "Whether the node could not start with its present settings, passwords and certificates",
            lock(&node.rejected_files).is_some().into(),
        ),
        Metric::counter(
            "messages_too_long",
            "Messages above `--payload-bytes-max`, which have reached nobody",
            node.losses.count(Loss::Message),
        ),
        Metric::counter(
            "input_bytes",
            "Bytes read from clients",
            node.total(|stats| stats.input_bytes.get()),
        ),
        Metric::counter(
            "output_bytes",
            "Bytes written to clients",
            node.total(|stats| stats.output_bytes.get()),
        ),
    ]
}

fn of_resuming(node: &Node) -> [Metric; 2] {
    let [seconds, seconds_max] = node.resumable().map(|time| time.as_secs_f64());
    [
        Metric::gauge(
            "resumable_seconds",
            "How long a client can be away without a gap, at the present traffic",
            seconds,
        ),
        Metric::gauge(
            "resumable_seconds_max",
            "How long a client can be away without a gap, with little traffic: `--recent-ms`",
            seconds_max,
        ),
    ]
}

fn of_keys(node: &Node) -> Vec<Metric> {
    let KeyCounts { keys, streams, entries, bytes, .. } = node.keys.read(Keyspace::counts);
    let (sessions, reply_bytes) = node.keys.read(Keyspace::session_counts);
    let what = |what: &str, value: u64| (vec![("what", what.to_owned())], value as f64);
    let evicted = [("entries", Loss::Entry), ("streams", Loss::Stream), ("strings", Loss::String)];
    vec![
        Metric::gauge("keys", "Keys: streams and strings", keys as f64),
        Metric::gauge("key_bytes", "Approximate memory of all keys", bytes as f64),
        Metric::family(
            "key_used_bytes",
            "Approximate memory of the strings, and of the streams",
            Kind::Gauge,
            node.fill().map(|(name, bytes, _)| what(name, bytes)),
        ),
        Metric::family(
            "key_limit_bytes",
            "How far each of them may grow: its limit, or its part of the volumes if that is less",
            Kind::Gauge,
            node.fill().map(|(name, _, bytes_max)| what(name, bytes_max)),
        ),
        Metric::gauge(
            "key_capacity_bytes",
            "Size of keys that the volume can hold",
            node.keys.capacity().unwrap_or_default() as f64,
        ),
        Metric::gauge(
            "volume_nearly_full",
            "1 if the keys will soon reach the size that the volume can hold",
            f64::from(u8::from(node.keys.is_volume_nearly_full())),
        ),
        Metric::gauge(
            "sessions",
            "Clients whose last changes of keys the cluster remembers, so that none runs twice after a failover",
            sessions as f64,
        ),
        Metric::gauge(
            "session_reply_bytes",
            "Size of the replies that are stored in case a client changes its node",
            reply_bytes as f64,
        ),
        Metric::gauge("streams", "Streams", streams as f64),
        Metric::gauge("stream_entries", "Entries of all streams", entries as f64),
        Metric::gauge(
            "stream_readers",
            "Clients that wait for entries with XREAD",
            node.keys.readers() as f64,
        ),
        Metric::family(
            "keys_evicted",
            "Entries, streams and strings that were removed because of the limits",
            Kind::Counter,
            evicted.map(|(name, loss)| what(name, node.losses.count(loss))),
        ),
        Metric::counter(
            "key_changes_refused",
            "Changes of keys that have got an error because of a limit",
            node.losses.count(Loss::Refusal),
        ),
        time(
            node,
            |stats| &stats.change_time,
            "key_change_seconds",
            "Time from a change of keys to its reply, after a majority has it on disk",
        ),
        time(
            node,
            |stats| &stats.read_delay,
            "stream_read_delay_seconds",
            "Age of the oldest entry that a waiting XREAD returned: how far readers are behind",
        ),
    ]
}

fn time(node: &Node, of: fn(&ShardStats) -> &Histogram, name: &'static str, help: &'static str) -> Metric {
    let (buckets, sum) = Histogram::cumulative(node.stats.iter().map(of));
    Metric::histogram(name, help, &buckets, sum)
}

/// Metrics of the process from the kernel, with the names of Prometheus's own libraries.
pub(super) fn of_process() -> Vec<Metric> {
    let cpu_s = os::cpu_time().map(|time| {
        let seconds = (time.user + time.system).as_millis() as f64 / 1000.0;
        Metric::family("process_cpu_seconds", "Processor time used", Kind::Counter, [(Vec::new(), seconds)])
    });
    let open = os::open_file_count()
        .map(|files| Metric::gauge("process_open_fds", "Open file descriptors", files as f64));
    let limit = open_files::limit();
    let max = Metric::gauge("process_max_fds", "File descriptors that may be open", limit as f64);
    cpu_s.into_iter().chain(open).chain([max]).collect()
}

fn of_peer_checks(checks: &PeerChecks) -> [Metric; 3] {
    [
        Metric::gauge(
            "clock_skew_seconds",
            "Largest difference to the clock of another node",
            checks.clock_skew().as_secs_f64(),
        ),
        Metric::gauge(
            "peers_with_other_secret",
            "Other nodes with a different cluster secret",
            checks.other_secrets() as f64,
        ),
        Metric::gauge(
            "links_unsupported",
            "Links with a longer round trip or more loss than is supported",
            checks.unsupported_links() as f64,
        ),
    ]
}

fn of_cluster(cluster: &ClusterNode) -> Vec<Metric> {
    let (role, state, counters) = (cluster.role(), cluster.state().unwrap_or_default(), &cluster.counters);
    let count = |counter: &std::sync::atomic::AtomicU64| counter.load(Ordering::Relaxed);
    let is_serving = cluster.condition() == Condition::Serving;
    let left = cluster.lease_until().saturating_sub(clock::now_ns());
    let me = cluster.identity().map_or(0, |identity| identity.node);
    let links: Vec<_> = state
        .members
        .iter()
        // Nodes that were removed by scaling stay members for a while, but are not expected.
        .filter(|(node, _)| state.view.members.contains_key(node) || role.voters.contains(**node))
        .filter(|(node, _)| **node != me)
        .map(|(node, member)| (vec![("peer", member.name.clone())], cluster.links.get(*node)))
        .collect();
    let up = links.iter().map(|(labels, link)| (labels.clone(), f64::from(u8::from(link.is_some()))));
    let round_trips = links
        .iter()
        .filter_map(|(labels, link)| Some((labels.clone(), link.as_ref()?.round_trip().as_secs_f64())));
    let lags = cluster.lags.borrow();
    let of_peers = |value: fn(&Lag) -> f64| {
        let name =
            |node| state.members.get(node).map_or_else(|| node.to_string(), |member| member.name.clone());
        let values = lags.iter().map(|(node, lag)| (vec![("peer", name(node))], value(lag)));
        values.collect::<Vec<_>>()
    };
    let delays = cluster.delays();
    let [disk_sync, disk_sync_max] = delays.map_or([0.0; 2], |delays| {
        [delays.disk_sync, delays.disk_sync_max.unwrap_or_default()].map(|time| time.as_secs_f64())
    });
    vec![
        Metric::gauge(
            "in_view",
            "1 while the node is in the view and serves clients",
            f64::from(u8::from(is_serving)),
        ),
        Metric::gauge("view_epoch", "Epoch of the view", state.view.epoch as f64),
        Metric::gauge("view_members", "Nodes in the view", state.view.members.len() as f64),
        Metric::gauge("members", "Members of the cluster", state.members.len() as f64),
        Metric::gauge("members_expected", "The value of --expect", f64::from(cluster.settings.expect)),
        Metric::gauge("lease_seconds", "Seconds until the lease expires", left as f64 / 1e9),
        Metric::gauge("raft_term", "Raft's term", role.term as f64),
        Metric::gauge("raft_is_leader", "1 on the leader", f64::from(u8::from(role.is_leader))),
        Metric::gauge("raft_voters", "Voters", role.voters.all().len() as f64),
        Metric::gauge(
            "raft_commit_wait_seconds",
            "On the leader, seconds for which changes of the cluster have waited without a commit",
            cluster.commit_wait().as_secs_f64(),
        ),
        Metric::gauge(
            "disk_sync_seconds",
            "The slowest sync of the data folder in the last 30 to 60 seconds",
            disk_sync,
        ),
        Metric::gauge(
            "disk_sync_seconds_max",
            "Limit for a sync of the disk: above it, leases can expire during an election",
            disk_sync_max,
        ),
        Metric::counter("views", "Changes of the view that this node has seen", count(&counters.views)),
        Metric::counter("fences", "Times that this node was fenced", count(&counters.fences)),
        Metric::counter(
            "evictions",
            "Nodes that this node has evicted as the leader",
            count(&counters.evictions),
        ),
        Metric::counter("elections_won", "Elections that this node has won", count(&counters.elections_won)),
        Metric::gauge(
            "foreign_clusters",
            "Other clusters found at the addresses of this cluster",
            cluster.foreign_clusters() as f64,
        ),
        Metric::gauge(
            "critical_host",
            "1 if voters share a host whose loss would leave no majority",
            f64::from(u8::from(cluster.critical_host().is_some())),
        ),
        Metric::counter("links_lost", "Lost links to other nodes", count(&counters.links_lost)),
        Metric::family(
            "link_up",
            "1 if there is a link, for each other node of the view and each voter",
            Kind::Gauge,
            up,
        ),
        Metric::family("link_round_trip_seconds", "Round-trip time of each link", Kind::Gauge, round_trips),
        Metric::family(
            "peer_lag_seconds",
            "Age of the oldest message that a peer has not acknowledged; \
             if it reaches `--eviction-ms`, the peer must leave the view",
            Kind::Gauge,
            of_peers(|lag| lag.time as f64 / 1e9),
        ),
        Metric::family(
            "peer_lag_messages",
            "Messages that a peer has not acknowledged",
            Kind::Gauge,
            of_peers(|lag| lag.messages as f64),
        ),
    ]
}
