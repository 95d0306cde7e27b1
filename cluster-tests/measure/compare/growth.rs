//! How the cost of a delivery grows with subscribers, channels and nodes, as charts.

use std::{fs, io, path::Path};

use carillon_bench::{Axis, Chart};

use super::{Pace, bench, carillon::Carillon, contender::Servers, median, single::Contender};
use carillon_cluster_tests::{Wire, raise_open_files_limit};

/// A load that depends on a number.
struct Load {
    /// Name of the chart's file.
    file: &'static str,
    title: &'static str,
    caption: &'static str,
    sizes: &'static [u32],
    /// The arguments of `carillon bench` for a size.
    args: fn(u32) -> Vec<String>,
}

fn words(text: &str) -> Vec<String> {
    text.split(' ').map(str::to_owned).collect()
}

const OF_ONE_NODE: [Load; 2] = [
    Load {
        file: "growth-subscribers.svg",
        title: "Processor time for each delivery, one channel",
        caption: "subscribers",
        sizes: &[1, 10, 100, 1_000, 10_000],
        args: |size| words(&format!("--subscribers {size} --pipeline 16")),
    },
    Load {
        file: "growth-channels.svg",
        title: "Processor time for each delivery, ten subscribers, each channel has one of them",
        caption: "channels",
        sizes: &[10, 100, 1_000, 10_000, 100_000],
        args: |size| {
            let each = size / 10;
            words(&format!(
                "--subscribers 10 --channels {size} --channels-per-subscriber {each} --pipeline 16"
            ))
        },
    },
];

const OF_A_CLUSTER: Load = Load {
    file: "growth-nodes.svg",
    title: "Processor time of all nodes for each delivery, 3 publishers and 21 subscribers",
    caption: "nodes",
    sizes: &[1, 3, 5, 7],
    args: |_| words("--publishers 3 --subscribers 21"),
};

/// The median processor time for each delivery, in microseconds.
fn measure(pace: Pace, args: &[String]) -> Option<f64> {
    let seconds = ["--seconds".to_owned(), pace.seconds.to_string()];
    let rounds = (0..pace.rounds).filter_map(|_| {
        let (_, round) = bench::run(&[args, &seconds].concat(), || {})
            .inspect_err(|error| eprintln!("growth: {error}"))
            .ok()?;
        round.cpu_us_per_delivered
    });
    median(rounds.collect::<Vec<_>>().into_iter())
}

fn draw(load: &Load, lines: Vec<(String, Vec<(u32, f64)>)>) -> Chart {
    let logarithmic = |(size, cost): &(u32, f64)| (f64::from(*size).log10(), cost.log10());
    let y = Axis::decades(lines.iter().flat_map(|(_, points)| points.iter().map(|point| point.1)), |cost| {
        format!("{cost} µs")
    });
    let sizes = load.sizes.iter().map(|size| f64::from(*size));
    let ticks: Vec<(f64, String)> = sizes.map(|size| (size.log10(), size.to_string())).collect();
    let range = (ticks[0].0, ticks[ticks.len() - 1].0);
    let lines =
        lines.into_iter().map(|(name, points)| (name, points.iter().map(logarithmic).collect())).collect();
    Chart { title: load.title.into(), caption: load.caption.into(), x: Axis { range, ticks }, y, lines }
}

/// Measures all loads, and writes a chart of each to a folder. Returns the figures as Markdown.
pub(crate) fn grow(contenders: &[Contender], pace: Pace, folder: &Path) -> io::Result<String> {
    raise_open_files_limit();
    let mut text = String::new();
    for load in &OF_ONE_NODE {
        let mut lines = Vec::new();
        for contender in contenders {
            let server = contender.start();
            // The default is 10,000, with the publisher.
            Wire::connect(server.addr).ask(&["config", "set", "maxclients", "12000"]);
            let points = load.sizes.iter().filter_map(|size| {
                eprintln!("{} {}: {}", size, load.caption, contender.name);
                let target = ["--server".to_owned(), server.addr.to_string()];
                Some((*size, measure(pace, &[&target[..], &(load.args)(*size)].concat())?))
            });
            lines.push((contender.name.clone(), points.collect()));
        }
        text += &write(load, lines, folder)?;
    }
    let points = OF_A_CLUSTER.sizes.iter().filter_map(|size| {
        eprintln!("{size} nodes");
        let servers = Carillon::start(*size as usize, false);
        Some((*size, measure(pace, &[servers.bench_args(), (OF_A_CLUSTER.args)(*size)].concat())?))
    });
    let lines = vec![("Carillon".to_owned(), points.collect())];
    Ok(text + &write(&OF_A_CLUSTER, lines, folder)?)
}

fn write(load: &Load, lines: Vec<(String, Vec<(u32, f64)>)>, folder: &Path) -> io::Result<String> {
    let row = |name: &str, cells: Vec<String>| format!("| {name} | {} |\n", cells.join(" | "));
    let mut text = format!("\n{}", row(load.caption, load.sizes.iter().map(u32::to_string).collect()));
    text += &row("---", vec!["---".to_owned(); load.sizes.len()]);
    for (name, points) in &lines {
        let cell = |size: &u32| {
            let cost = points.iter().find(|(of, _)| of == size);
            cost.map_or("failed".to_owned(), |(_, cost)| format!("{cost:.2} µs"))
        };
        text += &row(name, load.sizes.iter().map(cell).collect());
    }
    fs::write(folder.join(load.file), draw(load, lines).draw())?;
    Ok(text)
}
