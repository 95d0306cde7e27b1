//! How long and in which order the servers are measured.

/// How long everything is measured.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Pace {
    /// Seconds measured in each round.
    pub(crate) seconds: u32,
    /// Rounds of each load; their median counts.
    pub(crate) rounds: u32,
}

/// The order of the contenders in a round: every second round is reversed, so that none is always first.
pub(crate) fn turns(contenders: usize, round: u32) -> Vec<usize> {
    let mut order: Vec<usize> = (0..contenders).collect();
    if round % 2 == 1 {
        order.reverse();
    }
    order
}

/// The median; `None` without values.
pub(crate) fn median(values: impl Iterator<Item = f64>) -> Option<f64> {
    let mut values: Vec<f64> = values.collect();
    values.sort_by(f64::total_cmp);
    let upper = *values.get(values.len() / 2)?;
    let lower = values[(values.len() - 1) / 2];
    Some(f64::midpoint(lower, upper))
}
