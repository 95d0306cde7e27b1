//! The voters and their majorities.

use std::collections::BTreeSet;

/// Raft's voters: one configuration, or two during a change (joint consensus, section 4.3 of the Raft
/// dissertation).
///
/// A majority of a joint configuration is a majority of *each* of the two. A majority of their union is not
/// sufficient: it may share no node with a majority of the old voters, so that both could exist at the same
/// time.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Voters {
    configurations: Vec<BTreeSet<u64>>,
    all: BTreeSet<u64>,
    /// Index of the log entry that defined them; 0 if unknown.
    index: u64,
}

impl Voters {
    /// Creates voters from these configurations. Empty and repeated ones are ignored.
    pub fn new(configurations: impl IntoIterator<Item = BTreeSet<u64>>) -> Self {
        let mut voters = Self::default();
        for configuration in configurations {
            if !configuration.is_empty() && !voters.configurations.contains(&configuration) {
                voters.all.extend(&configuration);
                voters.configurations.push(configuration);
            }
        }
        voters
    }

    /// The configurations of both.
    #[must_use]
    pub fn with(&self, other: &Self) -> Self {
        Self::new(self.configurations.iter().chain(&other.configurations).cloned())
    }

    /// The same voters, defined by the log entry with this index.
    #[must_use]
    pub fn at(self, index: u64) -> Self {
        Self { index, ..self }
    }

    /// Index of the log entry that defined them; 0 if unknown.
    pub fn index(&self) -> u64 {
        self.index
    }

    /// The nodes of all configurations.
    pub fn all(&self) -> &BTreeSet<u64> {
        &self.all
    }

    /// Each configuration.
    pub fn configurations(&self) -> &[BTreeSet<u64>] {
        &self.configurations
    }

    /// Whether a node votes in any configuration.
    pub fn contains(&self, node: u64) -> bool {
        self.all.contains(&node)
    }

    /// Whether the voters are changing.
    pub fn is_joint(&self) -> bool {
        self.configurations.len() > 1
    }

    /// The highest number that a majority has reached, if each voter is at `number`; 0 without voters.
    pub fn reached(&self, number: impl Fn(u64) -> u64) -> u64 {
        let in_one = |configuration: &BTreeSet<u64>| {
            let majority = configuration.len() / 2 + 1;
            let is_reached = |wanted: &u64| {
                configuration.iter().filter(|node| number(**node) >= *wanted).count() >= majority
            };
            // For a few nodes, counting for each is faster than sorting.
            configuration.iter().map(|node| number(*node)).filter(is_reached).max().unwrap_or_default()
        };
        self.configurations.iter().map(in_one).min().unwrap_or_default()
    }

    /// Whether the voters for which `is_there` is true are a majority.
    pub fn have_majority(&self, is_there: impl Fn(u64) -> bool) -> bool {
        !self.configurations.is_empty()
            && self.configurations.iter().all(|nodes| has_majority(nodes, &is_there))
    }

    /// Whether the voters for which `is_there` is true are a majority of any configuration: it decided alone
    /// before the change, or will after it.
    pub fn have_majority_of_any(&self, is_there: impl Fn(u64) -> bool) -> bool {
        self.configurations.iter().any(|nodes| has_majority(nodes, &is_there))
    }
}

fn has_majority(nodes: &BTreeSet<u64>, is_there: impl Fn(u64) -> bool) -> bool {
    nodes.iter().filter(|node| is_there(**node)).count() > nodes.len() / 2
}

/// A single configuration.
impl FromIterator<u64> for Voters {
    fn from_iter<I: IntoIterator<Item = u64>>(nodes: I) -> Self {
        Self::new([nodes.into_iter().collect()])
    }
}

impl<const N: usize> From<[u64; N]> for Voters {
    fn from(nodes: [u64; N]) -> Self {
        nodes.into_iter().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn joint() -> Voters {
        Voters::new([[1, 2, 3].into(), [1, 2, 3, 4, 5].into()])
    }

    #[test]
    fn a_majority_of_one_configuration_is_counted() {
        let voters = Voters::from([1, 2, 3, 4]);
        assert_eq!(voters.reached(|node| node * 10), 20, "three of four have reached 20");
        assert!(voters.have_majority(|node| node < 4));
        assert!(!voters.have_majority(|node| node < 3));
        assert_eq!(Voters::default().reached(|_| 7), 0);
        assert!(!Voters::default().have_majority(|_| true));
    }

    /// While three voters became five, {1, 4, 5} and {2, 3} both counted as a majority: 4,874 messages were
    /// lost without an error.
    #[test]
    fn majority_of_the_union_is_not_a_joint_majority() {
        let here = |node| [1, 4, 5].contains(&node);
        assert!(!joint().have_majority(here));
        assert!(!joint().have_majority(|node| !here(node)));
        assert!(joint().have_majority(|node| [1, 2, 4].contains(&node)));
        assert_eq!(joint().reached(|node| u64::from(here(node)) * 9), 0);
        assert_eq!(joint().reached(|node| if [1, 2, 4].contains(&node) { 9 } else { 3 }), 9);
        assert!(joint().have_majority_of_any(here));
        assert!(joint().have_majority_of_any(|node| [2, 3].contains(&node)));
        assert!(!joint().have_majority_of_any(|node| [2, 4].contains(&node)));
    }

    #[test]
    fn empty_and_repeated_configurations_do_not_count() {
        let voters = Voters::new([BTreeSet::new(), [1, 2].into(), [1, 2].into()]);
        assert_eq!(voters, Voters::from([1, 2]));
        assert!(!voters.is_joint() && joint().is_joint());
    }
}
