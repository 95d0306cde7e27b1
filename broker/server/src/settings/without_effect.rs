//! Redis's settings for keys, persistence and slow commands. They have no effect, but operators' scripts set
//! them and read them again.

use std::{collections::BTreeMap, sync::Mutex};

use carillon_system::lock::lock;

/// The format of a setting.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Form {
    YesNo,
    Number(i64),
    Words(&'static [&'static str]),
    /// Pairs of seconds and changes.
    Save,
    /// Classes of keyspace events. They are rejected, because clients would wait for them in vain.
    Events,
}

/// Settings with the default values of Redis, except that nothing is saved.
const SETTINGS: [(&str, &str, Form); 16] = [
    ("activedefrag", "no", Form::YesNo),
    ("appendfsync", "everysec", Form::Words(&["everysec", "always", "no"])),
    ("appendonly", "no", Form::YesNo),
    ("busy-reply-threshold", "5000", Form::Number(0)),
    ("latency-monitor-threshold", "0", Form::Number(0)),
    ("lazyfree-lazy-eviction", "no", Form::YesNo),
    ("lazyfree-lazy-expire", "no", Form::YesNo),
    ("lazyfree-lazy-server-del", "no", Form::YesNo),
    ("lazyfree-lazy-user-del", "no", Form::YesNo),
    ("lazyfree-lazy-user-flush", "no", Form::YesNo),
    ("lua-time-limit", "5000", Form::Number(0)),
    ("notify-keyspace-events", "", Form::Events),
    ("save", "", Form::Save),
    ("slowlog-log-slower-than", "10000", Form::Number(-1)),
    ("slowlog-max-len", "128", Form::Number(0)),
    ("stop-writes-on-bgsave-error", "yes", Form::YesNo),
];

/// Limit for a value, in bytes: real ones have a few numbers.
const VALUE_BYTES_MAX: usize = 256;

/// The values that CONFIG SET has changed.
#[derive(Debug, Default)]
pub(crate) struct SettingsWithoutEffect(Mutex<BTreeMap<&'static str, String>>);

impl SettingsWithoutEffect {
    /// All settings with their values.
    pub(crate) fn all(&self) -> Vec<(&'static str, String)> {
        let set = lock(&self.0);
        let value = |name, default: &str| set.get(name).cloned().unwrap_or_else(|| default.to_owned());
        SETTINGS.iter().map(|(name, default, _)| (*name, value(name, default))).collect()
    }

    /// The value of a setting.
    pub(crate) fn get(&self, name: &str) -> Option<String> {
        self.all().into_iter().find(|(known, _)| *known == name).map(|(_, value)| value)
    }

    /// Sets a value that has been [checked](find).
    pub(crate) fn set(&self, name: &'static str, value: String) {
        lock(&self.0).insert(name, value);
    }
}

/// The setting with this name, and its format.
pub(crate) fn find(name: &str) -> Option<(&'static str, Form)> {
    SETTINGS.iter().find(|(known, ..)| *known == name).map(|(name, _, form)| (*name, *form))
}

impl Form {
    /// Converts a value to the form that CONFIG GET returns. Errors have the texts of Redis's config.c.
    pub(crate) fn read(self, value: &str) -> Result<String, String> {
        if value.len() > VALUE_BYTES_MAX {
            return Err(format!("argument of more than {VALUE_BYTES_MAX} bytes"));
        }
        let lower = value.to_ascii_lowercase();
        match self {
            Self::YesNo if lower == "yes" || lower == "no" => Ok(lower),
            Self::YesNo => Err("argument must be 'yes' or 'no'".to_owned()),
            Self::Number(min) => match value.parse::<i64>() {
                Ok(number) if number >= min => Ok(number.to_string()),
                Ok(_) => Err(format!("argument must be between {min} and {} inclusive", i64::MAX)),
                Err(_) => Err("argument couldn't be parsed into an integer".to_owned()),
            },
            Self::Words(words) if words.contains(&&*lower) => Ok(lower),
            Self::Words(words) => {
                Err(format!("argument(s) must be one of the following: {}", words.join(", ")))
            }
            Self::Save => {
                let numbers: Option<Vec<u32>> = value.split(' ').map(|word| word.parse().ok()).collect();
                let is_plan =
                    numbers.is_some_and(|numbers| numbers.len().is_multiple_of(2) && !numbers.contains(&0));
                if value.is_empty() || is_plan {
                    Ok(value.to_owned())
                } else {
                    Err("Invalid save parameters".to_owned())
                }
            }
            Self::Events if value.is_empty() => Ok(String::new()),
            Self::Events => {
                Err("keyspace events are not supported: Carillon does not report changes of keys; see docs/REDIS.md".to_owned())
            }
        }
    }
}
