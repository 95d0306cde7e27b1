//! Judges the numbered messages that one receiver has got from one sender.

use std::collections::{HashMap, HashSet};

/// What is wrong with a message that arrives.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Flaw {
    /// The message has arrived before.
    Doubled,
    /// The message follows this later message of the same connection.
    Reordered(u64),
}

/// The numbers that have arrived.
#[derive(Clone, Debug, Default)]
pub struct Tally {
    seen: HashSet<u64>,
    /// For each connection of the sender.
    highest: HashMap<usize, u64>,
}

impl Tally {
    /// Adds a message. Only those of one connection have an order; with `None` it may arrive at any time.
    pub fn add(&mut self, number: u64, connection: Option<usize>) -> Option<Flaw> {
        if !self.seen.insert(number) {
            return Some(Flaw::Doubled);
        }
        let highest = self.highest.entry(connection?).or_default();
        *highest = number.max(*highest);
        (number < *highest).then_some(Flaw::Reordered(*highest))
    }

    /// Whether a message has arrived.
    pub fn has(&self, number: u64) -> bool {
        self.seen.contains(&number)
    }
}
