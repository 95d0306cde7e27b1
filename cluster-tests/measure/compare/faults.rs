//! Faults, each on servers that were just started.

use std::{thread, time::Duration};

use super::{
    Cells,
    bench::{self, Round, ServerView},
    contender::{Contender, Purpose, VICTIM},
    loads::words,
};

/// The fault happens this long after the start of the measured time.
const FAULT_AFTER: Duration = Duration::from_secs(2);

/// Duration of a cut link.
const CUT: Duration = Duration::from_secs(2);

/// Duration of a pause: longer than Carillon's lease and eviction time.
const PAUSE: Duration = Duration::from_secs(6);

/// Measured time after the fault; Sentinel needs a while to turn a former primary into a replica.
const AFTER_FAULT: Duration = Duration::from_secs(4);
const AFTER_PAUSE: Duration = Duration::from_secs(14);

/// Messages per second during a fault: few enough that no server is overloaded.
const RATE_OF_FAULTS: &str = "3000";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    Kill,
    Cut,
    Pause,
}

const FAULTS: [(&str, Fault); 3] = [
    ("kill -9 of one node", Fault::Kill),
    ("a link between two nodes cut for 2 s", Fault::Cut),
    ("one node paused for 6 s", Fault::Pause),
];

/// Causes each fault, and reports its progress on standard error.
pub(crate) fn faults(contenders: &[Contender]) -> Vec<Cells> {
    let row = |(name, fault)| {
        let cells = contenders.iter().map(|contender| {
            eprintln!("{name}: {}", contender.name);
            disturb(contender, fault)
        });
        Cells { name, cells: cells.collect() }
    };
    FAULTS.map(row).into()
}

fn disturb(contender: &Contender, fault: Fault) -> String {
    let mut servers = contender.start(if fault == Fault::Cut { Purpose::Cut } else { Purpose::Fault });
    let lasts = match fault {
        Fault::Kill => Duration::ZERO,
        Fault::Cut => CUT,
        Fault::Pause => PAUSE,
    };
    let after = if fault == Fault::Pause { AFTER_PAUSE } else { AFTER_FAULT };
    let seconds = (FAULT_AFTER + lasts + after).as_secs().to_string();
    let flags = ["--subscribers", "9", "--rate", RATE_OF_FAULTS, "--reconnect"];
    let words = words(servers.as_ref(), &flags, &seconds);
    let mut is_possible = true;
    let ended = bench::run(&words, || {
        thread::sleep(FAULT_AFTER);
        match fault {
            Fault::Kill => servers.victim().kill(),
            Fault::Cut => is_possible = servers.cut(),
            Fault::Pause => servers.victim().stop(),
        }
        thread::sleep(lasts);
        match fault {
            Fault::Kill => {}
            Fault::Cut => servers.heal(),
            Fault::Pause => servers.victim().go_on(),
        }
    });
    match ended {
        _ if !is_possible => "not measured".to_owned(),
        Ok((_, round)) => fault_cell(&round, fault),
        Err(error) => format!("failed: {error}"),
    }
}

fn fault_cell(round: &Round, fault: Fault) -> String {
    // With a single address all clients are the victim's.
    let of_victim = if round.servers.len() > VICTIM { VICTIM } else { 0 };
    let victim = &round.servers[of_victim];
    let others =
        || round.servers.iter().enumerate().filter(|(at, _)| *at != of_victim).map(|(_, server)| server);
    let gap = others().map(|server| server.gap_ms_max).fold(0.0, f64::max);
    let wait = others().map(|server| server.answer_wait_ms_max).fold(0.0, f64::max);
    let lost: u64 = round.servers.iter().map(|server| server.lost).sum();
    let mut parts = Vec::new();
    if others().next().is_some() {
        parts.push(format!("others: longest pause {gap:.0} ms, longest PUBLISH wait {wait:.0} ms"));
    } else {
        parts.push("no others: all clients are at the primary".to_owned());
    }
    if victim.closed > 0 {
        parts.push(format!(
            "its clients receive again after {:.0} ms (missed meanwhile: {})",
            victim.subscriber_outage_ms_max, victim.missed
        ));
    } else if fault == Fault::Pause {
        parts.push(format!("its clients stay connected, longest pause {:.0} ms", victim.gap_ms_max));
    }
    parts.push(format!(
        "lost on open connections: {}",
        if lost > 0 { format!("**{lost}**") } else { "0".to_owned() }
    ));
    let sum = |count: fn(&ServerView) -> u64| round.servers.iter().map(count).sum::<u64>();
    let (repeated, overtaken) = (sum(|server| server.repeated), sum(|server| server.overtaken));
    if repeated > 0 {
        parts.push(format!("seen again after reconnecting: {repeated}"));
    }
    if overtaken > 0 {
        parts.push(format!("arrived after messages of their publisher's next connection: {overtaken}"));
    }
    if round.doubled + round.reordered > 0 {
        parts.push(format!("**{} duplicated, {} reordered**", round.doubled, round.reordered));
    }
    parts.join("; ")
}
