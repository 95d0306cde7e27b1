//! Injects random faults into a cluster and checks what its clients saw. Exits with 1 when a guarantee was
//! violated.

#![allow(clippy::print_stdout, reason = "a program for people")]

use std::{
    process::ExitCode,
    time::{Duration, Instant},
};

use carillon_cluster_tests::{
    ClusterSettings,
    chaos::{Chaos, ChaosSettings},
    seed,
};
use clap::Parser;

/// Injects random faults into a cluster and checks what its clients saw.
#[derive(Debug, Parser)]
struct Options {
    /// How long to run.
    #[arg(long, default_value_t = 60)]
    seconds: u64,
    /// Nodes in the cluster.
    #[arg(long, default_value_t = 3)]
    nodes: usize,
    /// Seed of all randomness; random if not given.
    #[arg(long)]
    seed: Option<u64>,
    /// Shards of each node; if not given, the seed chooses 1 or 2.
    #[arg(long)]
    shards: Option<usize>,
    /// Include partitions of 45 to 75 seconds; a run of ten minutes or more always does.
    #[arg(long)]
    long_cuts: bool,
    /// Continue after a violation.
    #[arg(long)]
    keep_going: bool,
}

impl Options {
    /// The command that repeats this run.
    fn repeated(&self, settings: &ChaosSettings) -> String {
        let shards = self.shards.map(|shards| format!(" --shards {shards}")).unwrap_or_default();
        let long_cuts = if self.long_cuts { " --long-cuts" } else { "" };
        let (seconds, nodes, seed) = (self.seconds, self.nodes, settings.seed);
        format!("chaos --seconds {seconds} --nodes {nodes} --seed {seed}{shards}{long_cuts}")
    }
}

fn main() -> ExitCode {
    carillon_not_checked::allow_skips_without_list();
    let options = Options::parse();
    let seed = options.seed.unwrap_or_else(seed);
    let time = Duration::from_secs(options.seconds);
    let mut settings = ChaosSettings::of(options.nodes, seed, time);
    settings.shards = options.shards;
    settings.has_long_cuts |= options.long_cuts;
    println!("{}", options.repeated(&settings));
    let deadline = Instant::now() + time;
    let mut chaos = Chaos::new(settings);
    let ClusterSettings { shards, flush_interval, .. } = chaos.cluster();
    println!(
        "shards: {shards}; flush interval: {flush_interval:?}; cuts of 45 s and more: {}",
        settings.has_long_cuts
    );
    while Instant::now() < deadline {
        if let Some(problems) = chaos.round() {
            println!("{problems}\n{}", chaos.report());
            if !options.keep_going {
                break;
            }
        }
    }
    let tally = &chaos.tally;
    println!("{tally}");
    println!("{} violations; seed {seed}", tally.violations);
    if tally.violations == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}
