//! Shows the progress of a run on standard error.

use std::{
    io::{self, IsTerminal as _, Write as _},
    time::Duration,
};

/// Interval of the lines in a log.
const LINE_EVERY: Duration = Duration::from_secs(10);

/// Interval of the updates on a terminal.
const CHANGE_EVERY: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(super) struct Progress {
    is_terminal: bool,
    /// The current round and target.
    label: String,
    seconds: f64,
    told: Duration,
    delivered: u64,
}

impl Progress {
    pub(super) fn new(seconds: f64) -> Self {
        let is_terminal = io::stderr().is_terminal();
        Self { is_terminal, label: String::new(), seconds, told: Duration::ZERO, delivered: 0 }
    }

    /// Starts another round.
    pub(super) fn set_label(&mut self, label: String) {
        self.label = label;
    }

    pub(super) fn begin(&mut self) {
        (self.told, self.delivered) = (Duration::ZERO, 0);
    }

    /// Reports that all clients are connected and the measured time starts. Scripts that disturb a server
    /// wait for this line.
    pub(super) fn measuring(&mut self) {
        let end = if self.is_terminal { "\r" } else { "\n" };
        write(&format!("carillon bench: {}: measuring for {} s{end}", self.label, self.seconds));
    }

    /// Reports the number of deliveries after this part of the measured time.
    pub(super) fn tell(&mut self, elapsed: Duration, delivered: u64) {
        let every = if self.is_terminal { CHANGE_EVERY } else { LINE_EVERY };
        let since = elapsed.saturating_sub(self.told);
        if since < every {
            return;
        }
        let rate = delivered.saturating_sub(self.delivered) as f64 / since.as_secs_f64();
        (self.told, self.delivered) = (elapsed, delivered);
        let (seconds, end) = (elapsed.as_secs(), if self.is_terminal { "\x1b[K\r" } else { "\n" });
        write(&format!(
            "carillon bench: {}: {seconds} of {} s, {rate:.0} deliveries/s{end}",
            self.label, self.seconds
        ));
    }

    /// Clears the line.
    pub(super) fn end(&self) {
        if self.is_terminal {
            write("\x1b[K");
        }
    }
}

/// Errors are ignored: there is no other place to report them.
fn write(text: &str) {
    let _ = io::stderr().write_all(text.as_bytes());
}
