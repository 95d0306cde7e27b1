//! Loads on three nodes, for which the contenders take turns, and Carillon's goals for them.

use std::{fmt::Write as _, thread, time::Duration};

use super::{
    Cells, Pace,
    bench::{self, Round},
    by_rate::ByRate,
    contender::{Contender, Purpose, Servers},
    median, procs, turns,
};

const MIB: f64 = 1_048_576.0;

/// A row of the table.
struct Load {
    name: &'static str,
    flags: &'static [&'static str],
    /// Goals for Carillon's figures, divided by those of Redis Cluster.
    goals: &'static [(Figure, f64)],
}

type Figure = (&'static str, fn(&Round) -> f64);

const TIME: Figure = ("processor time", |round| round.cpu_us_per_delivered.unwrap_or(f64::NAN));
const LATENCY: Figure = ("p50", |round| round.latency.p50_us);

const LOADS: [Load; 9] = [
    Load { name: "1,000 messages/s", flags: &["--rate", "1000"], goals: &[(TIME, 1.8)] },
    Load { name: "5,000 messages/s", flags: &["--rate", "5000"], goals: &[(TIME, 1.6), (LATENCY, 0.33)] },
    Load { name: "20,000 messages/s", flags: &["--rate", "20000"], goals: &[(TIME, 0.8)] },
    Load { name: "50,000 messages/s", flags: &["--rate", "50000"], goals: &[] },
    Load { name: "100,000 messages/s", flags: &["--rate", "100000"], goals: &[] },
    Load { name: "one in flight", flags: &[], goals: &[] },
    Load { name: "16 in flight", flags: &["--pipeline", "16"], goals: &[(TIME, 0.8)] },
    Load {
        name: "99 subscribers, 16 in flight",
        flags: &["--subscribers", "99", "--pipeline", "16"],
        goals: &[(TIME, 1.0)],
    },
    Load { name: "16 KiB, 16 in flight", flags: &["--pipeline", "16", "--size", "16384"], goals: &[] },
];

/// The results of all loads.
#[derive(Debug)]
pub(crate) struct Loads {
    /// The rows of the table.
    pub(crate) rows: Vec<Cells>,
    /// The software and version of each contender.
    pub(crate) software: Vec<String>,
    /// Carillon's goals, as a Markdown table.
    pub(crate) goals: String,
    /// The loads with a fixed rate.
    pub(crate) by_rate: ByRate,
}

/// Runs each load, and reports its progress on standard error. The first two contenders are Carillon and Redis Cluster.
pub(crate) fn loads(contenders: &[Contender], pace: Pace) -> Loads {
    let running: Vec<Box<dyn Servers>> =
        contenders.iter().map(|contender| contender.start(Purpose::Load)).collect();
    let mut loads = Loads {
        rows: Vec::new(),
        by_rate: ByRate::default(),
        software: vec!["unknown".to_owned(); contenders.len()],
        goals: "| Carillon | measured | goal |\n|---|---|---|\n".to_owned(),
    };
    let (percent, mib) = loads.idle("idle", &running, pace);
    loads.goal("idle: % of a core", percent, 1.5);
    loads.goal("idle: MiB", mib, 60.0);
    let mut other_cores: Vec<Vec<f64>> = contenders.iter().map(|_| Vec::new()).collect();
    for Load { name, flags, goals } in LOADS {
        let mut rounds: Vec<Vec<Result<Round, String>>> = contenders.iter().map(|_| Vec::new()).collect();
        for round in 0..pace.rounds {
            for index in turns(contenders.len(), round) {
                eprintln!("{name}: {}, round {}", contenders[index].name, round + 1);
                let ended =
                    bench::run(&words(running[index].as_ref(), flags, &pace.seconds.to_string()), || {});
                other_cores[index].extend(ended.iter().map(|(_, round)| round.machine.other_cores));
                rounds[index].push(ended.map(|(told, round)| {
                    loads.software[index] = told;
                    round
                }));
            }
        }
        loads.rows.push(Cells { name, cells: rounds.iter().map(|rounds| load_cell(rounds)).collect() });
        for ((figure, of), goal) in goals {
            let pairs = rounds[0].iter().zip(&rounds[1]);
            let ratios =
                pairs.filter_map(|(own, redis)| Some(of(own.as_ref().ok()?) / of(redis.as_ref().ok()?)));
            loads.goal(
                &format!("{name}: {figure}, × Redis Cluster"),
                median(ratios).unwrap_or(f64::NAN),
                *goal,
            );
        }
        if let ["--rate", rate] = flags {
            let whole = |rounds: Vec<Result<Round, _>>| {
                rounds.into_iter().flatten().filter(|round| round.closed == 0).collect()
            };
            loads.by_rate.0.push((rate.parse().expect("a number"), rounds.into_iter().map(whole).collect()));
        }
    }
    let (_, mib) = loads.idle("idle after these loads", &running, pace);
    loads.goal("idle after these loads: MiB", mib, 150.0);
    let busy =
        other_cores.into_iter().map(|cores| format!("{:.2}", median(cores.into_iter()).unwrap_or(f64::NAN)));
    loads.rows.push(Cells { name: "cores that other processes used", cells: busy.collect() });
    loads
}

impl Loads {
    /// Adds a goal. A figure that misses it is bold.
    fn goal(&mut self, name: &str, measured: f64, goal: f64) {
        let mark = if measured <= goal { "" } else { "**" };
        let digits = if goal < 10.0 { 2 } else { 0 };
        // Writing to a string does not fail.
        let _ = writeln!(self.goals, "| {name} | {mark}{measured:.digits$}{mark} | ≤ {goal} |");
    }

    /// Adds a row without clients, for the time of all rounds. Returns Carillon's percent of a core, and its MiB at the end.
    fn idle(&mut self, name: &'static str, running: &[Box<dyn Servers>], pace: Pace) -> (f64, f64) {
        let sums = |of: fn(u32) -> Result<f64, String>| -> Vec<f64> {
            let pids = running.iter().map(|servers| servers.pids());
            pids.map(|pids| pids.into_iter().map(|pid| of(pid).unwrap_or(f64::NAN)).sum()).collect()
        };
        let (before, seconds) = (sums(procs::process_us), pace.seconds * pace.rounds);
        thread::sleep(Duration::from_secs(seconds.into()));
        let (after, bytes) = (sums(procs::process_us), sums(procs::resident));
        let of = |at: usize| ((after[at] - before[at]) / f64::from(seconds) / 1e4, bytes[at] / MIB);
        let cells = (0..running.len())
            .map(of)
            .map(|(percent, mib)| format!("{percent:.1} % of a core; {mib:.0} MiB"));
        self.rows.push(Cells { name, cells: cells.collect() });
        of(0)
    }
}

/// The arguments of `carillon bench`, which has ten subscribers by default.
pub(super) fn words(servers: &dyn Servers, flags: &[&str], seconds: &str) -> Vec<String> {
    let mut words = servers.bench_args();
    words.extend(["--publishers", "3", "--seconds", seconds].map(str::to_owned));
    words.extend(flags.iter().map(|flag| (*flag).to_owned()));
    words
}

fn load_cell(rounds: &[Result<Round, String>]) -> String {
    let fine: Vec<&Round> = rounds.iter().flatten().collect();
    if let (true, Some(Err(error))) = (fine.is_empty(), rounds.first()) {
        return format!("failed: {error}");
    }
    let of = |value: fn(&Round) -> f64| median(fine.iter().map(|round| value(round))).unwrap_or(f64::NAN);
    let cpu = of(TIME.1);
    let cut = fine.iter().map(|round| round.closed).max().unwrap_or(0);
    let mut cell = if cut > 0 {
        // Figures from before the fault would be misleading.
        format!("stopped after {:.0} deliveries", of(|round| round.delivered as f64))
    } else if of(|round| round.delivered as f64) > 0.0 {
        let rate = of(|round| round.delivered_per_s);
        let (p50, p99) = (of(|round| round.latency.p50_us / 1e3), of(|round| round.latency.p99_us / 1e3));
        format!("{cpu:.2} µs; p50 {p50:.2}, p99 {p99:.2} ms; {rate:.0}/s")
    } else {
        "nothing delivered".to_owned()
    };
    let mib = of(|round| round.machine.server_rss_bytes_max.unwrap_or(0) as f64 / MIB);
    // Writing to a string does not fail.
    let _ = write!(cell, "; {mib:.0} MiB");
    let most = |value: fn(&Round) -> u64| fine.iter().map(|round| value(round)).max().unwrap_or(0);
    let wrong = [
        (cut, "connections closed by the server"),
        (most(|round| round.lost), "lost"),
        (most(|round| round.doubled), "duplicated"),
        (most(|round| round.reordered), "reordered"),
    ];
    for (count, what) in wrong.iter().filter(|(count, _)| *count > 0) {
        let _ = write!(cell, "; **{count} {what}**");
    }
    cell
}
