//! Settings that SIGHUP and CONFIG SET change at run time. Reading one costs a plain load.

pub mod key_limits;
pub(crate) mod limits;
pub(crate) mod machine;
pub(crate) mod without_effect;

use std::sync::{
    Arc, Mutex, MutexGuard,
    atomic::{AtomicU64, Ordering},
};

use carillon_config::{Row, Settings};
use carillon_system::lock::lock;

use crate::Limits;

const MIB: u64 = 1024 * 1024;

/// A number that all threads can read and change.
#[derive(Debug, Default)]
pub struct Setting(AtomicU64);

impl Setting {
    /// A setting with its initial value.
    pub fn new(value: u64) -> Self {
        Self(value.into())
    }

    /// The current value.
    pub fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }

    /// Whether `count` is above the limit; 0 means no limit.
    pub(crate) fn is_exceeded_by(&self, count: usize) -> bool {
        let max = self.get();
        max > 0 && count as u64 > max
    }

    /// Changes the value for later reads.
    pub fn set(&self, value: u64) {
        self.0.store(value, Ordering::Relaxed);
    }
}

/// The limit for a client's outbox, above which its connection is closed.
#[derive(Debug, Default)]
pub struct OutboxLimit {
    /// Bytes above which the connection closes at once; 0 for no limit.
    pub hard_bytes: Setting,
    /// Bytes above which the connection closes after `soft_s`; 0 for no limit.
    pub soft_bytes: Setting,
    /// Seconds for which the outbox may exceed `soft_bytes`.
    pub soft_s: Setting,
}

impl OutboxLimit {
    /// A limit with its initial values.
    pub fn new(hard_bytes: u64, soft_bytes: u64, soft_s: u64) -> Self {
        Self {
            hard_bytes: Setting::new(hard_bytes),
            soft_bytes: Setting::new(soft_bytes),
            soft_s: Setting::new(soft_s),
        }
    }

    /// Whether `pending` bytes are above the hard limit.
    pub(crate) fn is_above_hard(&self, pending: usize) -> bool {
        self.hard_bytes.is_exceeded_by(pending)
    }

    /// Whether `pending` bytes are above the soft limit.
    pub(crate) fn is_above_soft(&self, pending: usize) -> bool {
        self.soft_bytes.is_exceeded_by(pending)
    }
}

/// Redis's classes of clients with limits, with their names in CONFIG GET.
pub(crate) const OUTBOX_CLASSES: [&str; 3] = ["normal", "slave", "pubsub"];

/// Settings that can change at run time.
#[derive(Debug)]
pub struct LiveSettings {
    /// All current settings. Those that are read often, or by other threads, have a separate number.
    current: Mutex<Settings>,
    /// Limit for connections.
    pub clients_max: Setting,
    /// Limits for outboxes. The limit for `pubsub` applies to every client. The others are stored and
    /// returned without effect: there are no replicas, and the unread data of other clients is limited
    /// anyway.
    pub outbox_limits: [OutboxLimit; OUTBOX_CLASSES.len()],
    /// Seconds of silence after which a client that is not a subscriber is disconnected; 0 for never.
    pub idle_s: Setting,
    /// Seconds of silence before the first keep-alive probe of new connections; 0 for no probes.
    pub keepalive_s: Setting,
    /// Milliseconds between two writes of a shard; 0 to write after each turn.
    pub flush_interval_ms: Setting,
    /// Limits for clients.
    pub limits: Limits,
    log: Log,
}

impl LiveSettings {
    /// The initial settings. `log` changes the log level.
    pub fn new(settings: &Settings, log: Log) -> Self {
        let live = Self {
            clients_max: Setting::default(),
            // Redis's defaults. Only that of `pubsub` is a setting.
            outbox_limits: [
                OutboxLimit::default(),
                OutboxLimit::new(256 * MIB, 64 * MIB, 60),
                OutboxLimit::default(),
            ],
            idle_s: Setting::default(),
            keepalive_s: Setting::default(),
            flush_interval_ms: Setting::default(),
            limits: Limits::default(),
            current: Mutex::new(settings.clone()),
            log,
        };
        live.apply(settings);
        live
    }

    /// Updates all users of the settings. Every row of the table that can change at run time needs a line
    /// here, or in [`change`](Self::change).
    fn apply(&self, settings: &Settings) {
        self.clients_max.set(machine::clients_max(settings.clients_max as u64, settings.shards.into()));
        self.idle_s.set(settings.client_idle_s);
        self.keepalive_s.set(settings.tcp_keepalive_s);
        self.flush_interval_ms.set(settings.flush_interval_ms);
        let outbox = self.outbox_limit();
        outbox.hard_bytes.set(settings.outbox_bytes_max);
        outbox.soft_bytes.set(settings.outbox_soft_bytes);
        outbox.soft_s.set(settings.outbox_soft_s);
        self.limits.apply(settings);
    }

    /// All current settings.
    pub fn current(&self) -> Settings {
        self.lock().clone()
    }

    /// Changes these settings to their wanted values, if they can change at run time. Calls `tell` for each
    /// difference before it applies, because the change may disable the log.
    pub fn change(&self, wanted: &Settings, rows: &[&'static Row], mut tell: impl FnMut(&Changed)) {
        let mut current = self.lock();
        for row in rows.iter().filter(|row| row.is_live) {
            if row.get(&current) == row.get(wanted) {
                continue;
            }
            let old = row.show(&current);
            row.set(&mut current, row.get(wanted));
            tell(&Changed { name: row.name, old, new: row.show(&current) });
        }
        self.apply(&current);
        // Even without a difference, because nodes in one process share a log.
        if rows.iter().any(|row| row.name == "log-level") {
            self.log.set_filter(&current.log_level);
        }
    }

    fn lock(&self) -> MutexGuard<'_, Settings> {
        lock(&self.current)
    }

    /// The limit that applies.
    pub(crate) fn outbox_limit(&self) -> &OutboxLimit {
        let [_, _, pubsub] = &self.outbox_limits;
        pubsub
    }
}

/// A changed setting, for the log.
#[derive(Debug)]
pub struct Changed {
    /// Its name.
    pub name: &'static str,
    /// The old value.
    pub old: String,
    /// The new value.
    pub new: String,
}

/// Changes the log level. The owner of the log provides it.
#[derive(Clone)]
pub struct Log(Arc<dyn Fn(&str) + Send + Sync>);

impl Log {
    /// `set_filter` gets the new value of the setting `log-level`.
    pub fn new(set_filter: impl Fn(&str) + Send + Sync + 'static) -> Self {
        Self(Arc::new(set_filter))
    }

    fn set_filter(&self, filter: &str) {
        (self.0)(filter);
    }
}

impl std::fmt::Debug for Log {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("Log").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::AtomicUsize;

    use carillon_config::{TABLE, Value};

    use super::*;

    /// Any other value for this setting.
    fn another(row: &Row, settings: &Settings) -> Option<Value> {
        match row.get(settings) {
            Value::Number(number) => Some(Value::Number(number + 1)),
            Value::Bool(is_on) => Some(Value::Bool(!is_on)),
            Value::Text(_) if row.name == "log-level" => Some(Value::Text("warn".into())),
            Value::Text(text) => Some(Value::Text(format!("{text}x"))),
            Value::List(_) => Some(Value::List(vec!["a:1".into()])),
            Value::Unset | Value::Hidden(_) => None,
        }
    }

    /// The numbers that exist besides the settings.
    fn published(live: &LiveSettings) -> String {
        let all = format!("{live:?}");
        all.split_once("clients_max: ").expect("follows the settings").1.to_owned()
    }

    #[test]
    fn changeable_settings_take_effect() {
        for row in TABLE {
            let filters = Arc::new(AtomicUsize::new(0));
            let log = Log::new({
                let filters = Arc::clone(&filters);
                move |_| {
                    filters.fetch_add(1, Ordering::Relaxed);
                }
            });
            let mut wanted = Settings::default();
            let live = LiveSettings::new(&wanted, log);
            let before = published(&live);
            let value = another(row, &wanted);
            if !value.is_some_and(|value| row.set(&mut wanted, value)) {
                assert!(!row.is_live, "{}: try another value", row.name);
                continue;
            }
            let mut told = Vec::new();
            live.change(&wanted, &[row], |changed| told.push(changed.name));
            let is_changed = live.current() == wanted;
            assert_eq!((is_changed, told.len()), (row.is_live, usize::from(row.is_live)), "{}", row.name);
            let reaches = published(&live) != before || filters.load(Ordering::Relaxed) > 0;
            assert_eq!(reaches, row.is_live, "{} has to be in apply or in change", row.name);
        }
    }
}
