//! Finds the name with subscribers that is most like one without any.
//!
//! Empty rooms are normal, so this can run for each message, beside 100,000 names. It therefore compares only neighbours: a wrong
//! room leaves the start of a name as it is, and a wrong prefix its end.

use std::{cmp::Ordering, collections::BTreeSet};

use crate::name::{Name, Space};

/// The candidates on each side of a name, in each order.
const NEIGHBOURS: usize = 4;

/// Further bytes of a difference all count as wrong, because the time of a comparison is quadratic.
const COMPARED_BYTES_MAX: usize = 48;

#[derive(Debug, Default)]
pub(crate) struct Nearest {
    by_start: BTreeSet<Name>,
    by_end: BTreeSet<Backwards>,
    /// A pattern shares no end with its channels. Those of Socket.IO share the namespace: `prefix#namespace#*`.
    patterns: BTreeSet<Backwards>,
}

#[derive(Debug, PartialEq, Eq)]
struct Backwards(Name);

impl Ord for Backwards {
    fn cmp(&self, Self(other): &Self) -> Ordering {
        self.0.text.iter().rev().cmp(other.text.iter().rev()).then(self.0.space.cmp(&other.space))
    }
}

impl PartialOrd for Backwards {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Nearest {
    pub(crate) fn insert(&mut self, name: &Name) {
        self.by_start.insert(name.clone());
        self.backwards(name).insert(Backwards(name.clone()));
    }

    pub(crate) fn remove(&mut self, name: &Name) {
        self.by_start.remove(name);
        self.backwards(name).remove(&Backwards(name.clone()));
    }

    fn backwards(&mut self, name: &Name) -> &mut BTreeSet<Backwards> {
        if name.space == Space::Pattern { &mut self.patterns } else { &mut self.by_end }
    }

    pub(crate) fn find(&self, name: &Name, has_subscribers: impl Fn(&Name) -> bool) -> Option<&Name> {
        let namespace = name.text.split_inclusive(|byte| *byte == b'#').take(2).flatten();
        let pattern =
            Backwards(Name { text: namespace.chain(b"*").copied().collect(), space: Space::Pattern });
        let backwards = Backwards(name.clone());
        let by_end = around(&self.by_end, &backwards).chain(around(&self.patterns, &pattern));
        let mut candidates: Vec<_> = around(&self.by_start, name)
            .chain(by_end.map(|other| &other.0))
            .map(|other| {
                let as_pattern =
                    (other.space == Space::Pattern).then(|| distance(&pattern.0.text, &other.text));
                let distance = distance(&name.text, &other.text).min(as_pattern.unwrap_or(usize::MAX));
                (other.space.is_stream() != name.space.is_stream(), distance, other)
            })
            .collect();
        candidates.sort_unstable();
        candidates.into_iter().map(|(.., other)| other).find(|other| *other != name && has_subscribers(other))
    }
}

fn around<'a, T: Ord>(all: &'a BTreeSet<T>, one: &T) -> impl Iterator<Item = &'a T> + use<'a, T> {
    all.range(..one).rev().take(NEIGHBOURS).chain(all.range(one..).take(NEIGHBOURS))
}

fn distance(one: &[u8], other: &[u8]) -> usize {
    let start = one.iter().zip(other).take_while(|(one, other)| one == other).count();
    let (one, other) = (&one[start..], &other[start..]);
    let end = one.iter().rev().zip(other.iter().rev()).take_while(|(one, other)| one == other).count();
    let rest = (one.len().max(other.len()) - end).saturating_sub(COMPARED_BYTES_MAX);
    let [one, other] = [one, other].map(|text| text[..(text.len() - end).min(COMPARED_BYTES_MAX)].to_vec());
    strsim::generic_levenshtein(&one, &other) + rest
}
