//! The log filter.

use std::str::FromStr;

use tracing::level_filters::LevelFilter;

/// A log filter: `info`, or `info,carillon_cluster=debug`. If a target appears twice, the later part
/// applies.
///
/// It accepts less than `tracing_subscriber::EnvFilter`: no spans, no values of fields, and no target without
/// a level, so that a misspelled level is an error and not an unknown target.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LogFilter {
    /// The level for all other targets. Without it, they are not logged.
    pub others: Option<LevelFilter>,
    /// Targets, which are modules with their content, and their levels.
    pub targets: Vec<(String, LevelFilter)>,
}

/// An invalid part of a [`LogFilter`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("'{0}' is neither a level nor target=level")]
pub struct LogFilterError(String);

/// openraft warns about each missing heartbeat, and calls it an error when a new leader interrupts a change of the voters.
/// Carillon logs the important events itself.
const QUIET: &str = "openraft=error,openraft::raft::api::management=off";

impl LogFilter {
    /// The filter of a node with this setting `log-level`.
    pub fn of_node(text: &str) -> Result<Self, LogFilterError> {
        format!("{QUIET},{text}").parse()
    }
}

impl FromStr for LogFilter {
    type Err = LogFilterError;

    fn from_str(text: &str) -> Result<Self, LogFilterError> {
        let mut filter = Self::default();
        for part in text.split(',').map(str::trim) {
            let (target, word) =
                part.split_once('=').map_or((None, part), |(target, word)| (Some(target), word));
            let level = level(word.trim()).ok_or_else(|| LogFilterError(part.to_owned()))?;
            match target.map(str::trim) {
                None => filter.others = Some(level),
                Some(target) if is_target(target) => filter.targets.push((target.to_owned(), level)),
                Some(_) => return Err(LogFilterError(part.to_owned())),
            }
        }
        Ok(filter)
    }
}

fn level(word: &str) -> Option<LevelFilter> {
    match &*word.to_ascii_lowercase() {
        // The parser of levels would take it for `error`.
        "" => None,
        // Redis's names.
        "warning" => Some(LevelFilter::WARN),
        "notice" => Some(LevelFilter::INFO),
        "verbose" => Some(LevelFilter::DEBUG),
        word => word.parse().ok(),
    }
}

fn is_target(text: &str) -> bool {
    !text.is_empty() && text.chars().all(|char| char.is_alphanumeric() || "_:-.".contains(char))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn levels_and_targets_are_parsed() {
        let filter: LogFilter = "Warning, carillon_cluster=debug ,\thyper = off".parse().unwrap();
        assert_eq!(filter.others, Some(LevelFilter::WARN));
        let targets = [("carillon_cluster", LevelFilter::DEBUG), ("hyper", LevelFilter::OFF)];
        assert_eq!(filter.targets, targets.map(|(target, level)| (target.to_owned(), level)));
        assert_eq!("a=trace".parse::<LogFilter>().unwrap().others, None);
        assert_eq!("info,Error".parse::<LogFilter>().unwrap().others, Some(LevelFilter::ERROR));
    }

    #[test]
    fn an_unknown_level_is_rejected_by_name() {
        for (text, part) in [
            ("inof", "inof"),
            ("info,carillon=wran", "carillon=wran"),
            ("info,carillon_cluster", "carillon_cluster"),
            ("a=b=c", "a=b=c"),
            ("info,[span]=debug", "[span]=debug"),
            ("=debug", "=debug"),
            ("info,", ""),
            ("", ""),
            ("a=", "a="),
        ] {
            assert_eq!(text.parse::<LogFilter>(), Err(LogFilterError(part.to_owned())), "{text}");
        }
    }

    /// An earlier parser panicked on these, or took minutes.
    #[test]
    fn fields_and_spans_are_rejected() {
        for text in
            ["info, 0.5\u{5e45b}[++[", "x[{\"a\"=1?}],y,x[{\"a\"=1?}]", "info,x[{field=1p....a?b}]=debug"]
        {
            assert!(text.parse::<LogFilter>().is_err(), "{text}");
        }
    }
}
