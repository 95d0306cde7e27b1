//! Questions before a step that loses data.

use std::{
    io::{self, IsTerminal as _},
    time::{Duration, UNIX_EPOCH},
};

use serde_json::Value;

/// The last second that RFC 3339 can express.
const SECONDS_MAX: u64 = 253_402_300_799;

/// Asks on standard error. Only yes counts.
pub(super) fn is_confirmed(question: &str) -> bool {
    eprint!("{question} [y/N] ");
    let mut answer = String::new();
    io::stdin().read_line(&mut answer).is_ok() && matches!(answer.trim().to_lowercase().as_str(), "y" | "yes")
}

/// Fails unless `--force` is given, or a person agrees.
pub(super) fn require(is_forced: bool, question: &str) -> Result<(), String> {
    if is_forced {
        Ok(())
    } else if io::stdin().is_terminal() && io::stderr().is_terminal() {
        is_confirmed(question).then_some(()).ok_or_else(|| "nothing has changed".to_owned())
    } else {
        Err("nothing has changed; add --force, because a question needs a terminal for input and output"
            .to_owned())
    }
}

/// The fields `keys` and `users` in words.
pub(super) fn amounts(counts: &Value) -> String {
    let amount = |noun| {
        let count = counts[format!("{noun}s")].as_u64()?;
        Some(format!("{count} {noun}{}", if count == 1 { "" } else { "s" }))
    };
    ["key", "user"].into_iter().filter_map(amount).collect::<Vec<_>>().join(" and ")
}

/// A time in milliseconds since 1970, in UTC.
pub(super) fn date(ms: u64) -> String {
    humantime::format_rfc3339_seconds(UNIX_EPOCH + Duration::from_secs((ms / 1000).min(SECONDS_MAX)))
        .to_string()
}
