//! Statistics of all rounds.

use std::{collections::BTreeMap, fmt};

use crate::{
    failover,
    history::{History, Verdict},
};

/// Statistics of all rounds.
#[derive(Clone, Debug, Default)]
pub struct Tally {
    /// Rounds.
    pub rounds: usize,
    /// Faults by kind.
    pub faults: BTreeMap<String, usize>,
    /// Messages published.
    pub published: usize,
    /// Messages answered.
    pub answered: usize,
    /// Reported numbers that were checked, including those of PUBSUB NUMSUB.
    pub counted: usize,
    /// Messages received.
    pub received: usize,
    /// Connections of subscribers.
    pub subscriptions: usize,
    /// Connections of subscribers that nodes closed.
    pub closed_by_nodes: usize,
    /// Messages of the client crate's publishers that were answered.
    pub positions_answered: usize,
    /// How often the client with positions resumed without a gap.
    pub positions_resumed: usize,
    /// Gaps that the client with positions was told about.
    pub positions_gaps: usize,
    /// Messages that the client with positions received after later ones that their publisher had sent on
    /// another connection.
    pub positions_reordered: usize,
    /// Acknowledged entries of streams that every node had.
    pub entries: usize,
    /// How often a node had to serve throughout a fault.
    pub spared: usize,
    /// Violated guarantees.
    pub violations: usize,
}

impl Tally {
    /// Adds a round.
    pub(super) fn add(&mut self, verdict: &Verdict, history: &History) {
        self.published += verdict.published;
        self.answered += verdict.answered;
        self.counted += verdict.counted;
        self.received += verdict.received;
        self.subscriptions += verdict.subscriptions;
        self.closed_by_nodes += history.closed_by_nodes();
        self.violations += verdict.violations_count;
    }

    /// Adds the checked entries of a round, or counts their violation and returns it.
    pub(super) fn add_entries(&mut self, checked: Result<usize, String>) -> Option<String> {
        match checked {
            Ok(entries) => self.entries += entries,
            Err(_) => self.violations += 1,
        }
        checked.err()
    }

    /// Adds what the client with positions saw in a round.
    pub(super) fn add_positions(&mut self, verdict: &failover::Verdict) {
        self.positions_answered += verdict.answered;
        self.positions_resumed += verdict.resumed;
        self.positions_gaps += verdict.gaps;
        self.positions_reordered += verdict.reordered - verdict.reordered_on_one_connection;
        self.violations += verdict.uncovered + verdict.doubled + verdict.reordered_on_one_connection;
    }
}

impl fmt::Display for Tally {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let faults: usize = self.faults.values().sum();
        writeln!(formatter, "{faults} faults in {} rounds: {:?}", self.rounds, self.faults)?;
        writeln!(
            formatter,
            "{} published, {} answered ({} numbers checked), {} received on {} connections, {} closed by nodes",
            self.published,
            self.answered,
            self.counted,
            self.received,
            self.subscriptions,
            self.closed_by_nodes
        )?;
        writeln!(formatter, "{} times a healthy node had to serve throughout a fault", self.spared)?;
        writeln!(formatter, "{} entries of streams checked on every node", self.entries)?;
        write!(
            formatter,
            "clients with positions: {} answered, went on {} times without a gap, {} gaps, {} messages behind later ones \
             of another connection",
            self.positions_answered, self.positions_resumed, self.positions_gaps, self.positions_reordered
        )
    }
}
