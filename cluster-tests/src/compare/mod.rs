//! The same load and the same faults on Carillon, Redis Cluster and Redis Sentinel, in one run.

mod bench;
mod carillon;
mod contender;
mod faults;
pub mod floor;
mod growth;
mod loads;
mod nats_cluster;
mod procs;
mod redis_cluster;
mod sentinel;
mod server_process;
pub mod single;
mod table;
mod tcp_proxy;

pub use contender::{Contender, Kind, Process, Purpose, Servers};
pub use faults::faults;
pub use growth::grow;
pub use loads::{Loads, loads};
pub use table::{Cells, markdown};

/// How long everything is measured.
#[derive(Clone, Copy, Debug)]
pub struct Pace {
    /// Seconds measured in each round.
    pub seconds: u32,
    /// Rounds of each load; their median counts.
    pub rounds: u32,
}

/// The order of the contenders in a round: every second round is reversed, so that none is always first.
fn turns(contenders: usize, round: u32) -> Vec<usize> {
    let mut order: Vec<usize> = (0..contenders).collect();
    if round % 2 == 1 {
        order.reverse();
    }
    order
}

/// The median; `None` without values.
fn median(values: impl Iterator<Item = f64>) -> Option<f64> {
    let mut values: Vec<f64> = values.collect();
    values.sort_by(f64::total_cmp);
    let upper = *values.get(values.len() / 2)?;
    let lower = values[(values.len() - 1) / 2];
    Some(f64::midpoint(lower, upper))
}
