//! What one client can do to the others: the same attacks on Carillon and on redis-server, while a well-behaved publisher and
//! subscriber measure their delays.

mod attacker;
mod list;

use std::{fmt, io::Write, thread, time::Duration};

use self::{attacker::Attacker, list::ATTACKS};
use carillon_cluster_tests::{Canary, Server, raise_open_files_limit};
use clap::Parser;

/// Attacks Carillon and redis-server with the rights of an ordinary client, and prints a table in Markdown.
#[derive(Debug, Parser)]
struct Options {
    /// Only attacks whose description contains this text.
    #[arg(default_value = "")]
    filter: String,
}

fn main() {
    raise_open_files_limit();
    compare(&Options::parse().filter, &mut std::io::stdout());
}

const MIB: u64 = 1024 * 1024;

/// Carillon's memory budget for all clients. redis-server 7.0 has none by default.
const CLIENTS_BYTES_MAX: &str = "268435456";

/// How long the canary continues after the attack. Cleaning up can be the worst part.
const AFTER: Duration = Duration::from_secs(2);

/// One way to misuse a server.
struct Attack {
    /// As the table shows it.
    description: &'static str,
    run: fn(&Attacker),
}

/// The effect of an attack.
struct Outcome {
    /// The longest time from a publish to its delivery; `None` if the server rejected or lost a message.
    longest: Option<Duration>,
    peak_bytes: u64,
}

impl Outcome {
    fn of(attack: &Attack, server: &Server) -> Self {
        let canary = Canary::start(server);
        (attack.run)(&Attacker::new(server.addr));
        thread::sleep(AFTER);
        let longest = canary.try_end().map(|seen| seen.longest);
        Self { longest, peak_bytes: server.resident_bytes_peak() }
    }
}

impl fmt::Display for Outcome {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.longest {
            Some(longest) => write!(out, "{} ms", longest.as_millis())?,
            None => write!(out, "**not served**")?,
        }
        write!(out, " | {} MiB", self.peak_bytes / MIB)
    }
}

/// Runs the attacks whose description contains `filter`, each on new servers, and writes one row of the table for each.
fn compare(filter: &str, out: &mut impl Write) {
    let mut line = |text: String| writeln!(out, "{text}").expect("the output can be written");
    line(
        "| attack | Carillon: longest wait of others | memory | redis-server: longest wait | memory |"
            .to_owned(),
    );
    line("|---|---|---|---|---|".to_owned());
    for attack in ATTACKS.iter().filter(|attack| attack.description.contains(filter)) {
        let carillon = Outcome::of(attack, &Server::carillon(&["--clients-bytes-max", CLIENTS_BYTES_MAX]));
        let redis = Outcome::of(attack, &Server::redis());
        line(format!("| {} | {carillon} | {redis} |", attack.description));
    }
}
