//! What a sidecar answers at its admin port.

use std::time::UNIX_EPOCH;

use carillon_sidecar::{CloseReason, Count, MoveCause, Sidecar};
use carillon_status::{SidecarStatus, Trouble};
use serde_json::{Value, json};

use crate::{
    admin::{Kind, Metric, Observed, SidecarSource},
    app::metrics,
};

impl SidecarSource for Sidecar {
    fn start_problem(&self) -> Option<String> {
        self.health().start_problem().map(ToString::to_string)
    }

    fn drain(&self) -> bool {
        Self::drain(self)
    }
}

impl Observed for Sidecar {
    fn readiness(&self) -> Result<(), String> {
        self.health().problem().map_or(Ok(()), |trouble| Err(trouble.to_string()))
    }

    fn metrics(&self) -> Vec<Metric> {
        let (stats, health, host) = (self.stats(), self.health(), &self.settings().for_host);
        let by = |key, labels: &[&str], counts: &[Count]| -> Vec<_> {
            let sample =
                |(label, count): (&&str, &Count)| (vec![(key, (*label).to_owned())], count.get() as f64);
            labels.iter().zip(counts).map(sample).collect()
        };
        let closed = by("reason", &CloseReason::ALL.map(CloseReason::label), &stats.closed);
        let moves = by("cause", &MoveCause::ALL.map(MoveCause::label), &stats.moves);
        let mistakes = [("to", false), ("keys-at", true)].map(|(setting, is_of_redis)| {
            let is_wrong =
                health.mistakes().any(|mistake| matches!(mistake, Trouble::Redis(_)) == is_of_redis);
            (vec![("setting", setting.to_owned())], is_wrong.into())
        });
        let mut all = vec![
            Metric::gauge(
                "sidecar_ready",
                "Whether a node answers, and there is no mistake",
                health.problem().is_none().into(),
            ),
            Metric::gauge(
                "sidecar_at_home",
                "Whether it uses the node at which all sidecars meet",
                self.is_at_home().into(),
            ),
            Metric::gauge(
                "sidecar_links",
                "Its links to nodes: the main one, and the spare one",
                self.links() as f64,
            ),
            Metric::family(
                "sidecar_mistake",
                "Whether `--to` or `--keys-at` is wrong; `/readyz` has the reason",
                Kind::Gauge,
                mistakes.to_vec(),
            ),
            Metric::gauge(
                "sidecar_keys_at",
                "Whether it has `--keys-at`",
                self.settings().keys_at.is_some().into(),
            ),
            Metric::gauge(
                "sidecar_redis_up",
                "Whether there is a Redis of `--keys-at` that answers",
                health.redis.is_some().into(),
            ),
            Metric::gauge(
                "sidecar_unreachable_addresses",
                "Addresses of `--to` that do not answer, if it has several",
                stats.unreachable.get() as f64,
            ),
            Metric::gauge(
                "sidecar_start_time_seconds",
                "When it has started, as Unix time",
                self.started_at().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs_f64(),
            ),
            Metric::family(
                "sidecar_for_host",
                "Whether it has `--for-host`",
                Kind::Gauge,
                [(vec![("host", host.clone().unwrap_or_default())], host.is_some().into())],
            ),
            Metric::gauge("sidecar_clients", "Connected clients", self.clients() as f64),
            Metric::gauge("sidecar_clients_bytes", "Memory of all clients", self.clients_bytes() as f64),
            Metric::counter("sidecar_messages", "Messages from nodes to clients", stats.messages.get()),
            Metric::family("sidecar_moves", "Times that a client has left its node", Kind::Counter, moves),
            Metric::family("sidecar_closed", "Connections of clients that have ended", Kind::Counter, closed),
            Metric::counter(
                "sidecar_unknown_outcomes",
                "Commands that got an error because they may have run at a failed node",
                stats.unknown_outcomes.get(),
            ),
            Metric::counter(
                "sidecar_redis_interruptions",
                "Times that a subscriber stopped getting messages that arise in the Redis of `--keys-at`, such as keyspace notifications",
                stats.redis_interruptions.get(),
            ),
        ];
        all.extend(metrics::of_process());
        all
    }

    async fn status(&self) -> Value {
        let (settings, stats) = (self.settings(), self.stats());
        let by = |labels: &[&str], counts: &[Count]| {
            labels.iter().zip(counts).map(|(label, count)| ((*label).to_owned(), count.get())).collect()
        };
        json!(SidecarStatus {
            version: env!("CARGO_PKG_VERSION").to_owned(),
            to: settings.to.iter().map(ToString::to_string).collect::<Vec<_>>().join(","),
            keys_at: settings.keys_at.as_ref().map(ToString::to_string),
            unreachable_addresses: stats.unreachable.get(),
            clients: self.clients(),
            moves: by(&MoveCause::ALL.map(MoveCause::label), &stats.moves),
            closed: by(&CloseReason::ALL.map(CloseReason::label), &stats.closed),
            ..self.health().status()
        })
    }
}
