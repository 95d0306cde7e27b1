//! Carillon, Redis Cluster and Redis Sentinel under the same load and the same faults; prints a Markdown table.

#![allow(clippy::print_stdout, reason = "a program for people")]

mod bench;
mod by_rate;
mod carillon;
mod contender;
mod faults;
mod growth;
mod loads;
mod nats_cluster;
mod pace;
mod procs;
mod redis_cluster;
mod sentinel;
mod server_process;
mod single;
mod table;

use std::{
    env, io, iter,
    path::{self, Path, PathBuf},
    process::{Command, ExitCode},
    thread,
};

use clap::Parser;

use crate::{
    contender::{Contender, Kind},
    faults::faults,
    growth::grow,
    loads::{Loads, loads},
    pace::{Pace, median, turns},
    table::{Cells, markdown},
};

/// What was asked for cannot be run: the value is from sysexits.h.
const EXIT_USAGE: u8 = 64;

/// Runs the same load and the same faults on Carillon, Redis Cluster and Redis Sentinel, three nodes each.
#[derive(Debug, Parser)]
struct Options {
    /// Compare single servers instead, under more loads, with the ratio to the best of the others.
    #[arg(long)]
    single: bool,
    /// With --single: run only scenarios whose name contains this text.
    #[arg(long, requires = "single", default_value = "", value_name = "TEXT")]
    only: String,
    /// Measure only how the processor time grows with subscribers, channels and nodes, and write charts to this folder.
    #[arg(long, conflicts_with = "single", value_name = "FOLDER")]
    growth: Option<PathBuf>,
    /// Also write charts of the clusters' processor time and latency to this folder.
    #[arg(long, conflicts_with_all = ["single", "growth"], value_name = "FOLDER")]
    charts: Option<PathBuf>,
    /// Measure for a few seconds only, to check that everything works.
    #[arg(long)]
    quick: bool,
    /// Seconds in each round of a load; 5, or 2 with --quick, 1 with --single --quick.
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=3600))]
    seconds: Option<u32>,
    /// Rounds of each load, in alternating order; 5, or 1 with --quick.
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=1000))]
    rounds: Option<u32>,
    /// The redis-server binary for Redis Cluster and Sentinel.
    #[arg(long, default_value = "redis-server", value_name = "BINARY")]
    redis: PathBuf,
    /// More servers compatible with redis-server, such as valkey-server, which is also taken from PATH.
    #[arg(long, value_name = "BINARY")]
    also: Vec<PathBuf>,
    /// The nats-server binary; taken from PATH if it is there.
    #[arg(long, value_name = "BINARY")]
    nats: Option<PathBuf>,
}

fn main() -> ExitCode {
    let mut options = Options::parse();
    let (seconds, rounds) = match (options.quick, options.single) {
        (false, _) => (5, 5),
        (true, false) => (2, 1),
        (true, true) => (1, 1),
    };
    let pace = Pace { seconds: options.seconds.unwrap_or(seconds), rounds: options.rounds.unwrap_or(rounds) };
    let valkey = PathBuf::from("valkey-server");
    let nats = PathBuf::from("nats-server");
    if options.nats.is_none() && Command::new(&nats).arg("--version").output().is_ok() {
        options.nats = Some(nats);
    }
    if options.also.is_empty() && Command::new(&valkey).arg("--version").output().is_ok() {
        options.also.push(valkey);
    }
    for binary in iter::once(&mut options.redis).chain(&mut options.also).chain(&mut options.nats) {
        // Each server runs in its own folder, so a relative path would not work; a bare name is searched on
        // PATH.
        if let (true, Ok(absolute)) = (binary.components().count() > 1, path::absolute(&binary)) {
            *binary = absolute;
        }
    }
    for binary in iter::once(&options.redis).chain(&options.also).chain(&options.nats) {
        if let Err(error) = Command::new(binary).arg("--version").output() {
            eprintln!("compare: {} cannot be run: {error}", binary.display());
            return ExitCode::from(EXIT_USAGE);
        }
    }
    let cores = thread::available_parallelism().map_or(0, std::num::NonZero::get);
    print!(
        "{cores} cores, load and servers on the same machine; {} rounds of {} s, medians. ",
        pace.rounds, pace.seconds
    );
    if let Some(folder) = options.growth.take() {
        println!("Processor time of the servers for each delivery.");
        match grow(&single_servers(options), pace, &folder) {
            Ok(text) => print!("{text}"),
            Err(error) => {
                eprintln!("compare: cannot write to {}: {error}", folder.display());
                return ExitCode::from(EXIT_USAGE);
            }
        }
    } else if options.single {
        compare_single(options, pace);
    } else if let Err(error) = compare_clusters(options, pace) {
        eprintln!("compare: cannot write to the folder of --charts: {error}");
        return ExitCode::from(EXIT_USAGE);
    }
    ExitCode::SUCCESS
}

fn with(name: String, kind: single::Kind) -> single::Contender {
    single::Contender { name, kind }
}

/// Carillon, and the servers compatible with Redis.
fn single_servers(options: Options) -> Vec<single::Contender> {
    let mut contenders = vec![with("Carillon".to_owned(), single::Kind::Carillon(1))];
    for binary in iter::once(options.redis).chain(options.also) {
        contenders.push(with(name_of(&binary), single::Kind::LikeRedis(binary)));
    }
    contenders
}

fn compare_single(mut options: Options, pace: Pace) {
    let (nats, only) = (options.nats.take(), std::mem::take(&mut options.only));
    let mut contenders = single_servers(options);
    if let Some(binary) = nats {
        contenders.push(with(name_of(&binary), single::Kind::Nats(binary)));
    }
    // Built next to this program.
    if let Some(floor) =
        env::current_exe().ok().map(|own| own.with_file_name("floor")).filter(|path| path.exists())
    {
        contenders.push(with("the floor".to_owned(), single::Kind::Floor(floor)));
    }
    println!(
        "CPU: processor time of the server for each delivered message or operation. Ratios are those of the same round: \
         median (least..most).\n"
    );
    print!("{}", single::compare(&contenders, pace, &only));
}

fn compare_clusters(options: Options, pace: Pace) -> io::Result<()> {
    let mut contenders = vec![
        contender("Carillon ×3", Kind::Carillon),
        contender("Redis Cluster ×3", Kind::RedisCluster(options.redis.clone())),
        contender("Redis Sentinel 1+2+3", Kind::Sentinel(options.redis)),
    ];
    for binary in options.also {
        contenders.push(contender(&format!("{} cluster ×3", name_of(&binary)), Kind::RedisCluster(binary)));
    }
    if let Some(binary) = options.nats {
        contenders.push(contender("NATS cluster ×3", Kind::NatsCluster(binary)));
    }
    println!(
        "Loads: processor time of all nodes for each delivered message; latency; deliveries a second; resident memory of \
         all nodes.\n"
    );
    let Loads { mut rows, software, goals, by_rate } = loads(&contenders, pace);
    rows.extend(faults(&contenders));
    print!("{}\n{goals}", markdown(&contenders, &software, &rows));
    options.charts.map_or(Ok(()), |folder| by_rate.draw(&contenders, &folder))
}

fn name_of(binary: &Path) -> String {
    binary.file_name().map_or(binary, Path::new).display().to_string()
}

fn contender(name: &str, kind: Kind) -> Contender {
    Contender { name: name.to_owned(), kind }
}
