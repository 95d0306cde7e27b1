//! `simulate`: runs seeds of the simulation and shows violations.

#![allow(clippy::print_stdout, reason = "what it finds is its output")]

use std::{ops::Range, process::ExitCode, time::Instant};

use carillon_simulation::{
    SECOND,
    invariants::{Tally, Violation},
    shrink::shrink,
    trace::Keep,
    world::{Fault, Mode, World, WorldSettings},
};
use clap::{Parser, ValueEnum as _};

/// Limit for the runs of the search for fewer faults.
const SHRINKING_MAX: usize = 300;

/// Simulates clusters with faults, and checks that they keep their promises.
#[derive(Debug, Parser)]
struct Cli {
    /// The seeds: one, or a range `from..to`.
    #[arg(long, default_value = "0..1000", value_parser = seeds)]
    seeds: Range<u64>,
    /// Hosts in each cluster; by default 3, 5 and 7 in turn, and some that grow from 3 to 5.
    #[arg(long)]
    nodes: Option<usize>,
    /// The question to ask; by default each seed runs in every mode.
    #[arg(long)]
    mode: Option<Mode>,
    /// Continue after a failed seed, and count the failures.
    #[arg(long)]
    keep_going: bool,
    /// Print the whole trace of a seed.
    #[arg(long)]
    trace: bool,
}

fn seeds(text: &str) -> Result<Range<u64>, String> {
    let number =
        |text: &str| text.parse::<u64>().map_err(|error| format!("'{text}' is not a valid seed: {error}"));
    match text.split_once("..") {
        Some((from, to)) => Ok(number(from)?..number(to)?),
        None => number(text).map(|seed| seed..seed + 1),
    }
}

fn run(settings: &WorldSettings, seed: u64, faults: &[Fault], keep: Keep) -> World {
    let mut world = World::new(*settings, seed, faults, keep);
    world.run();
    world
}

fn main() -> ExitCode {
    let cli = Cli::parse();
    let start = Instant::now();
    let (mut total, mut events, mut seconds, mut failed) = (Tally::default(), 0, 0, Vec::new());
    let modes = Mode::ALL.into_iter().filter(|mode| cli.mode.is_none_or(|wanted| wanted == *mode));
    for (seed, mode) in cli.seeds.clone().flat_map(|seed| modes.clone().map(move |mode| (seed, mode))) {
        let (settings, faults) = mode.plan(seed, cli.nodes);
        let world = run(&settings, seed, &faults, if cli.trace { Keep::All } else { Keep::Nothing });
        if cli.trace {
            eprintln!("{}", world.trace);
        }
        let tally = world.judge.tally;
        total.faults += tally.faults;
        total.published += tally.published;
        total.answered += tally.answered;
        total.delivered += tally.delivered;
        total.completions += tally.completions;
        total.entries += tally.entries;
        total.through_sidecar += tally.through_sidecar;
        total.gaps += tally.gaps;
        total.moves += tally.moves;
        events += world.events;
        seconds += world.now() / SECOND;
        if let Some(violation) = world.judge.violation() {
            let mode = mode.to_possible_value().expect("every mode has a name");
            eprintln!("seed {seed}, {}, {} hosts: {violation}", mode.get_name(), settings.hosts);
            failed.push(seed);
            if !cli.keep_going {
                explain(&settings, seed, &faults, violation);
                let nodes = cli.nodes.map_or_default(|nodes| format!(" --nodes {nodes}"));
                eprintln!("repeat with: simulate --seeds {seed} --mode {}{nodes}", mode.get_name());
                break;
            }
        }
    }
    let elapsed = start.elapsed().as_secs_f64();
    println!(
        "{} seeds: {} faults, {} messages published, {} answered, {} delivered, {} completions, {} entries, \
         {} replies and messages through the sidecar, {} gaps, {} moves of sidecars; {} simulated hours, \
         {events} events in {elapsed:.1} s: {} failed{}",
        cli.seeds.end - cli.seeds.start,
        total.faults,
        total.published,
        total.answered,
        total.delivered,
        total.completions,
        total.entries,
        total.through_sidecar,
        total.gaps,
        total.moves,
        seconds / 3600,
        failed.len(),
        if failed.is_empty() {
            String::new()
        } else {
            format!(", seeds {:?}", &failed[..failed.len().min(20)])
        }
    );
    if failed.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// Finds a minimal set of faults that violates the same invariant, and prints what happens with them.
fn explain(settings: &WorldSettings, seed: u64, faults: &[Fault], violation: &Violation) {
    let is_same =
        |other: Option<&Violation>| other.is_some_and(|other| other.invariant == violation.invariant);
    let shrunk = shrink(faults, SHRINKING_MAX, |fewer| {
        is_same(run(settings, seed, fewer, Keep::Nothing).judge.violation())
    });
    let world = run(settings, seed, &shrunk.faults, Keep::All);
    eprintln!("{}", world.trace);
    eprintln!("{}", world.describe());
    eprintln!("{} of {} faults are enough:", shrunk.faults.len(), faults.len());
    for fault in &shrunk.faults {
        eprintln!("  {fault:?}");
    }
    if let Some(violation) = world.judge.violation() {
        eprintln!("{violation}");
    }
}
