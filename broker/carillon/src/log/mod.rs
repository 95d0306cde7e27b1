//! The log on standard error. The node never waits for it, and strangers cannot fill it.

mod lines;
mod throttle;

use std::io::{IsTerminal as _, stderr};

use carillon_broker::{
    Log,
    config::{LogFilter, LogFilterError, LogFormat, Settings},
};
use carillon_proto::secret;
use tracing_subscriber::{
    Layer as _, filter::Targets, layer::SubscriberExt as _, reload, util::SubscriberInitExt as _,
};

use self::{lines::Lines, throttle::Throttle};

/// Why the log cannot start.
#[derive(Debug, thiserror::Error)]
pub enum LogError {
    /// The setting is invalid.
    #[error("--log-level {}", secret::or_hidden(&format!("'{}': {}", .0, .1)))]
    Filter(String, LogFilterError),
    /// The thread cannot start.
    #[error("cannot start the log's thread: {0}")]
    Thread(#[from] std::io::Error),
}

/// Writes the last lines before the process ends.
#[derive(Clone, Debug)]
pub struct LastLines(Lines, Throttle);

impl LastLines {
    /// Waits until all lines are written, for a limited time.
    pub fn write(&self) {
        self.1.tell();
        self.0.flush();
    }
}

/// Starts the log. The first result changes the log level; the second one is for the end of the process.
pub fn start(settings: &Settings) -> Result<(Log, LastLines), LogError> {
    let targets_now = targets(&settings.log_level);
    let targets_now = targets_now.map_err(|error| LogError::Filter(settings.log_level.clone(), error))?;
    let (filter, handle) = reload::Layer::new(targets_now);
    let throttle = Throttle::default();
    let often = throttle.clone();
    let lines = Lines::start(stderr(), move || often.tell())?;
    // Only a terminal gets colours.
    let format =
        tracing_subscriber::fmt::layer().with_ansi(stderr().is_terminal()).with_writer(lines.clone());
    let is_json = settings.log_format == LogFormat::Json;
    let format = if is_json { format.json().boxed() } else { format.boxed() };
    tracing_subscriber::registry().with(filter).with(throttle.clone()).with(format).init();
    let log = Log::new(move |text| {
        let targets = targets(text).map_err(|error| error.to_string());
        let changed = targets.and_then(|new| handle.reload(new).map_err(|error| error.to_string()));
        if let Err(error) = changed {
            tracing::warn!(error, "cannot change the log level");
        }
    });
    Ok((log, LastLines(lines, throttle)))
}

fn targets(text: &str) -> Result<Targets, LogFilterError> {
    let filter = LogFilter::of_node(text)?;
    let targets = Targets::new().with_targets(filter.targets);
    Ok(filter.others.into_iter().fold(targets, Targets::with_default))
}
