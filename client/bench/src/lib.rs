//! `carillon bench`: loads any server with Redis's pub/sub, and measures it.
//!
//! The figures are reliable for these reasons. Each message contains its publisher, its number and the time
//! at which it was due, so that subscribers detect errors, and an open loop measures from the intended time.
//! The servers' CPU time for each delivery depends little on other processes, unlike throughput. The report
//! shows the load generator's own usage, and so which side is the bottleneck. Comparisons use alternating
//! rounds, because the speed of a machine changes within minutes.

mod client;
mod clock;
mod control;
mod driver;
mod error;
mod frame;
mod histogram;
mod ledger;
mod link;
mod nats;
mod outcome;
mod payload;
mod plan;
mod procs;
mod progress;
mod publisher;
mod report;
mod run;
mod sentinel;
mod settings;
mod subscriber;
mod target;

use std::{
    fmt::Write as _,
    io::{self, Write as _},
};

use carillon_system::open_files;

pub use error::BenchError;
pub use report::{Axis, Chart};
pub use settings::BenchSettings;

use self::{
    outcome::Outcome,
    progress::Progress,
    report::{Report, Results},
    target::Target,
};

/// Open files of the tool itself, besides its connections.
const SPARE_FILES: u64 = 64;

/// Loads the servers and prints the results.
pub async fn bench(settings: BenchSettings) -> Result<(), BenchError> {
    settings.check()?;
    allow_connections(&settings)?;
    let mut targets = vec![Target::find(&settings.server, &settings, &settings.pids).await?];
    if !settings.against.is_empty() {
        targets.push(Target::find(&settings.against, &settings, &settings.against_pids).await?);
    }
    let report = Report::new(&settings, rounds(&settings, targets)?);
    if let Some(path) = &settings.plot {
        let written = std::fs::write(path, report.plot());
        written.map_err(|error| BenchError::Failed(format!("cannot write {}: {error}", path.display())))?;
    }
    let text = if settings.json { report.json() } else { report.table() };
    // A reader like `| head` may have closed the pipe.
    let _ = writeln!(io::stdout(), "{}", text.trim_end());
    let problems = report.problems();
    if problems.is_empty() { Ok(()) } else { Err(BenchError::Failed(problems)) }
}

/// Runs all rounds. Every second one has the opposite order, so that no target always comes first.
fn rounds(settings: &BenchSettings, targets: Vec<Target>) -> Result<Vec<Results>, BenchError> {
    let mut outcomes: Vec<Vec<Outcome>> = targets.iter().map(|_| Vec::new()).collect();
    let mut progress = Progress::new(settings.seconds);
    let count = settings.rounds();
    for round in 0..count {
        let mut order: Vec<usize> = (0..targets.len()).collect();
        if round % 2 == 1 {
            order.reverse();
        }
        for index in order {
            let target = &targets[index];
            let mut label = format!("round {} of {count}", round + 1);
            if targets.len() > 1 {
                let _ = write!(label, ", {}", target.addresses.join(","));
            }
            progress.set_label(label);
            let outcome = run::run(settings, target, rand::random(), &mut progress);
            progress.end();
            let failed = |reason| BenchError::Failed(format!("{}: {reason}", target.addresses.join(",")));
            outcomes[index].push(outcome.map_err(failed)?);
        }
    }
    Ok(targets.into_iter().zip(outcomes).map(|(target, rounds)| Results { target, rounds }).collect())
}

/// Raises the limit on open files to what the connections need.
fn allow_connections(settings: &BenchSettings) -> Result<(), BenchError> {
    let needed = u64::from(settings.publishers) + u64::from(settings.subscribers) + SPARE_FILES;
    let allowed = open_files::allow(needed);
    if allowed >= needed {
        return Ok(());
    }
    Err(BenchError::Failed(format!(
        "the load needs {needed} open files, and the limit is {allowed}; raise it with ulimit -n"
    )))
}
