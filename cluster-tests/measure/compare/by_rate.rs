//! Charts of what each cluster needs at each rate of messages.

use std::{fs, io, path::Path};

use carillon_bench::{Axis, Chart};

use crate::{bench::Round, contender::Contender, pace::median};

/// For each rate, the rounds of each contender.
#[derive(Debug, Default)]
pub(crate) struct ByRate(pub(crate) Vec<(f64, Vec<Vec<Round>>)>);

impl ByRate {
    /// Writes both charts to a folder.
    pub(crate) fn draw(&self, contenders: &[Contender], folder: &Path) -> io::Result<()> {
        let cores = |round: &Round| Some(round.cpu_us_per_delivered? * round.delivered_per_s / 1e6);
        let cores = self.chart(contenders, "Processor time of all nodes", "cores", cores);
        fs::write(folder.join("cluster-cores.svg"), cores.draw())?;
        let p99 = self.chart(contenders, "Latency, p99", "ms", |round| Some(round.latency.p99_us / 1e3));
        fs::write(folder.join("cluster-latency.svg"), p99.draw())
    }

    /// Both axes are logarithmic.
    fn chart(
        &self,
        contenders: &[Contender],
        title: &str,
        unit: &str,
        of: fn(&Round) -> Option<f64>,
    ) -> Chart {
        let points = |at: usize| {
            self.0
                .iter()
                .filter_map(move |(rate, rounds)| Some((*rate, median(rounds[at].iter().filter_map(of))?)))
        };
        let values = (0..contenders.len()).flat_map(points).map(|(_, value)| value);
        let line = |at| points(at).map(|(rate, value)| (rate.log10(), value.log10())).collect();
        Chart {
            title: title.to_owned(),
            caption: "messages a second, each to ten subscribers".to_owned(),
            x: Axis::decades(self.0.iter().map(|(rate, _)| *rate), |rate| rate.to_string()),
            y: Axis::decades(values, |value| format!("{value} {unit}")),
            lines: contenders.iter().enumerate().map(|(at, one)| (one.name.clone(), line(at))).collect(),
        }
    }
}
