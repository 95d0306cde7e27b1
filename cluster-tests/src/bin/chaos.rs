//! Injects random faults into a cluster and checks what its clients saw. Exits with 1 when a guarantee was
//! violated.

#![allow(clippy::print_stdout, reason = "a program for people")]

use std::{
    process::ExitCode,
    time::{Duration, Instant},
};

use carillon_cluster_tests::{
    ClusterSettings,
    applications::{Plan, Trial},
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
    /// Let the applications fail instead, for 1 to 120 seconds each, beside one Redis. Each trial takes the next seed.
    #[arg(long)]
    applications: bool,
    /// Continue after a violation.
    #[arg(long)]
    keep_going: bool,
}

impl Options {
    /// The command that repeats this run.
    fn repeated(&self, settings: &ChaosSettings) -> String {
        let shards = self.shards.map_or_default(|shards| format!(" --shards {shards}"));
        let long_cuts = if self.long_cuts { " --long-cuts" } else { "" };
        let (seconds, nodes, seed) = (self.seconds, self.nodes, settings.seed);
        format!("chaos --seconds {seconds} --nodes {nodes} --seed {seed}{shards}{long_cuts}")
    }
}

/// The longest fault of an application.
const TRIAL_TIME: Duration = Duration::from_secs(120);

fn try_applications(first_seed: u64, time: Duration, keeps_going: bool) -> ExitCode {
    let (start, time_of_one, mut violations) = (Instant::now(), time.min(TRIAL_TIME), 0);
    for seed in (first_seed..u64::MAX).take_while(|_| start.elapsed() < time) {
        println!("chaos --applications --seconds {} --seed {seed}", time_of_one.as_secs());
        let Some(trial) = Trial::run(Plan::random(seed, time_of_one)) else { return ExitCode::FAILURE };
        let found = trial.violations();
        println!("{trial}{}", found.join("\n"));
        violations += found.len();
        if violations > 0 && !keeps_going {
            break;
        }
    }
    println!("{violations} violations");
    if violations == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn main() -> ExitCode {
    carillon_not_checked::allow_skips_without_list();
    let options = Options::parse();
    let seed = options.seed.unwrap_or_else(seed);
    let time = Duration::from_secs(options.seconds);
    if options.applications {
        return try_applications(seed, time, options.keep_going);
    }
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
