//! Metrics in Prometheus's format
//! ([OpenMetrics](https://github.com/prometheus/OpenMetrics/blob/main/specification/OpenMetrics.md)).

use prometheus_client::{
    collector::Collector,
    encoding::{DescriptorEncoder, MetricEncoder, NoLabelSet, text::encode},
    metrics::MetricType,
    registry::Registry,
};

/// The type of a metric.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// A number that only grows, from the start of the process.
    Counter,
    /// A number that can also shrink.
    Gauge,
    /// A histogram.
    Histogram,
}

/// The labels of a sample.
pub(crate) type Labels = Vec<(&'static str, String)>;

/// One metric with its samples.
#[derive(Clone, Debug)]
pub(crate) struct Metric {
    name: &'static str,
    help: &'static str,
    kind: Kind,
    samples: Vec<(Labels, f64)>,
    /// For a histogram: the upper limit and the count of each bucket, and the sum.
    buckets: Vec<(f64, u64)>,
    sum: f64,
}

impl Metric {
    /// A number that only grows. Its name gets the suffix `_total`.
    pub(crate) fn counter(name: &'static str, help: &'static str, value: u64) -> Self {
        Self::family(name, help, Kind::Counter, [(Vec::new(), value as f64)])
    }

    /// A number that can also shrink.
    pub(crate) fn gauge(name: &'static str, help: &'static str, value: f64) -> Self {
        Self::family(name, help, Kind::Gauge, [(Vec::new(), value)])
    }

    /// Several samples with one name.
    pub(crate) fn family(
        name: &'static str,
        help: &'static str,
        kind: Kind,
        samples: impl IntoIterator<Item = (Labels, f64)>,
    ) -> Self {
        Self { name, help, kind, samples: samples.into_iter().collect(), buckets: Vec::new(), sum: 0.0 }
    }

    /// A histogram: for each bucket its upper limit, the last infinite, and the number of values up to it.
    pub(crate) fn histogram(
        name: &'static str,
        help: &'static str,
        cumulative: &[(f64, u64)],
        sum: f64,
    ) -> Self {
        let mut below = 0;
        let buckets =
            cumulative.iter().map(|(end, count)| (*end, count - std::mem::replace(&mut below, *count)));
        Self { buckets: buckets.collect(), sum, ..Self::family(name, help, Kind::Histogram, []) }
    }
}

/// The [format](https://prometheus.io/docs/instrumenting/content_negotiation/) of a scrape.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Format {
    OpenMetrics,
    /// The older format of Prometheus, which some collectors require.
    Plain,
}

impl Format {
    /// The format for these `Accept` headers: `OpenMetrics`, unless they prefer the other one.
    pub(super) fn accepted<'a>(headers: impl Iterator<Item = &'a str>) -> Self {
        let (mut open, mut plain) = (0.0_f32, 0.0_f32);
        for range in headers.flat_map(|header| header.split(',')).map(str::to_ascii_lowercase) {
            let mut parts = range.split(';').map(str::trim);
            let best = match parts.next() {
                Some("application/openmetrics-text") => &mut open,
                Some("text/plain" | "text/*") => &mut plain,
                _ => continue,
            };
            *best = best.max(parts.find_map(|part| part.strip_prefix("q=")?.parse().ok()).unwrap_or(1.0));
        }
        if plain > open { Self::Plain } else { Self::OpenMetrics }
    }

    pub(super) fn content_type(self) -> &'static str {
        match self {
            Self::OpenMetrics => "application/openmetrics-text; version=1.0.0; charset=utf-8",
            Self::Plain => "text/plain; version=0.0.4; charset=utf-8",
        }
    }

    /// Converts the result of [`render`]. The older format has no last line, and describes a counter by the name of its samples.
    pub(super) fn convert(self, text: String) -> String {
        if self == Self::OpenMetrics {
            return text;
        }
        let counters = text.lines().filter_map(|line| line.strip_prefix("# TYPE ")?.strip_suffix(" counter"));
        let counters: Vec<&str> = counters.collect();
        let lines = text.lines().filter(|line| *line != "# EOF");
        let lines = lines.map(|line| match line.splitn(4, ' ').collect::<Vec<_>>()[..] {
            ["#", what, name, rest] if counters.contains(&name) => format!("# {what} {name}_total {rest}\n"),
            _ => format!("{line}\n"),
        });
        lines.collect()
    }
}

/// The text for a scrape, in `OpenMetrics`.
pub(super) fn render(metrics: Vec<Metric>) -> Result<String, std::fmt::Error> {
    let mut registry = Registry::with_prefix("carillon");
    registry.register_collector(Box::new(Metrics(metrics)));
    let mut text = String::new();
    encode(&mut text, &registry)?;
    Ok(text)
}

#[derive(Debug)]
struct Metrics(Vec<Metric>);

impl Collector for Metrics {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> Result<(), std::fmt::Error> {
        for metric in &self.0 {
            let metric_type = match metric.kind {
                Kind::Counter => MetricType::Counter,
                Kind::Gauge => MetricType::Gauge,
                Kind::Histogram => MetricType::Histogram,
            };
            let mut described = encoder.encode_descriptor(metric.name, metric.help, None, metric_type)?;
            if metric.kind == Kind::Histogram {
                let count = metric.buckets.iter().map(|(_, count)| count).sum();
                described.encode_histogram::<NoLabelSet>(metric.sum, count, &metric.buckets, None)?;
            }
            for (labels, value) in &metric.samples {
                if labels.is_empty() {
                    encode_value(&mut described, metric.kind, *value)?;
                } else {
                    encode_value(&mut described.encode_family(labels)?, metric.kind, *value)?;
                }
            }
        }
        Ok(())
    }
}

fn encode_value(encoder: &mut MetricEncoder<'_>, kind: Kind, value: f64) -> Result<(), std::fmt::Error> {
    match kind {
        Kind::Counter => encoder.encode_counter::<NoLabelSet, f64, f64>(&value, None),
        Kind::Gauge | Kind::Histogram => encoder.encode_gauge(&value),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_have_the_prometheus_format() {
        let text = render(vec![
            Metric::counter("messages_published", "Messages", 3),
            Metric::family("link_up", "Links", Kind::Gauge, [(vec![("peer", "a\"b".to_owned())], 1.0)]),
        ])
        .unwrap();
        assert_eq!(
            text,
            "# HELP carillon_messages_published Messages\n\
             # TYPE carillon_messages_published counter\n\
             carillon_messages_published_total 3.0\n\
             # HELP carillon_link_up Links\n\
             # TYPE carillon_link_up gauge\n\
             carillon_link_up{peer=\"a\\\"b\"} 1.0\n\
             # EOF\n"
        );
    }

    #[test]
    fn the_last_bucket_of_a_histogram_contains_everything() {
        let cumulative = [(0.5, 1), (1.0, 3), (f64::INFINITY, 4)];
        let text = render(vec![Metric::histogram("time_seconds", "Time", &cumulative, 7.5)]).unwrap();
        assert_eq!(
            text,
            "# HELP carillon_time_seconds Time\n\
             # TYPE carillon_time_seconds histogram\n\
             carillon_time_seconds_sum 7.5\n\
             carillon_time_seconds_count 4\n\
             carillon_time_seconds_bucket{le=\"0.5\"} 1\n\
             carillon_time_seconds_bucket{le=\"1.0\"} 3\n\
             carillon_time_seconds_bucket{le=\"+Inf\"} 4\n\
             # EOF\n"
        );
    }
}
