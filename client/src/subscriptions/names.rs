//! The names and their subscriptions.

use std::collections::{HashMap, HashSet};

use super::Name;

/// The state of a name on the current connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Wanted,
    Requested,
    Confirmed,
}

#[derive(Debug)]
struct Entry {
    subs: Vec<u64>,
    stage: Stage,
    /// The name was confirmed on the previous connection, so messages may be missing since then.
    was_confirmed: bool,
}

/// The names to request next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Choice<'a> {
    /// All names.
    All,
    /// Those of the previous connection.
    Again,
    /// Those of one subscription.
    Of(&'a [Name]),
}

/// All names of all subscriptions.
#[derive(Debug, Default)]
pub(super) struct Names {
    entries: HashMap<Name, Entry>,
    /// Names without a subscription that the server still sends.
    unwanted: HashSet<Name>,
    /// The names at [`Stage::Wanted`], so that a change needs no search among all names.
    due: HashSet<Name>,
}

impl Names {
    /// Adds the names of a subscription.
    pub(super) fn want(&mut self, sub: u64, names: &[Name]) {
        for name in names {
            let is_there = self.unwanted.remove(name);
            let stage = if is_there { Stage::Confirmed } else { Stage::Wanted };
            let entry = || Entry { subs: Vec::new(), stage, was_confirmed: false };
            let entry = self.entries.entry(name.clone()).or_insert_with(entry);
            entry.subs.push(sub);
            if entry.stage == Stage::Wanted {
                self.due.insert(name.clone());
            }
        }
    }

    /// Removes the names of a subscription.
    pub(super) fn release(&mut self, sub: u64, names: &[Name]) {
        for name in names {
            let Some(entry) = self.entries.get_mut(name) else { continue };
            entry.subs.retain(|other| *other != sub);
            if !entry.subs.is_empty() {
                continue;
            }
            match entry.stage {
                Stage::Wanted => {
                    self.entries.remove(name);
                    self.due.remove(name);
                }
                // Handled when the request is answered.
                Stage::Requested => {}
                Stage::Confirmed => {
                    self.entries.remove(name);
                    self.unwanted.insert(name.clone());
                }
            }
        }
    }

    /// The subscriptions of a name.
    pub(super) fn subs(&self, name: &Name) -> &[u64] {
        self.entries.get(name).map_or(&[], |entry| &entry.subs)
    }

    pub(super) fn are_confirmed(&self, names: &[Name]) -> bool {
        let is_confirmed = |entry: &Entry| entry.stage == Stage::Confirmed;
        names.iter().all(|name| self.entries.get(name).is_some_and(is_confirmed))
    }

    /// Resets all names after the connection was lost. Returns the subscriptions whose new names were being
    /// requested.
    pub(super) fn lost(&mut self) -> Vec<u64> {
        self.unwanted.clear();
        self.entries.retain(|_, entry| !entry.subs.is_empty());
        self.due = self.entries.keys().cloned().collect();
        let mut asked = Vec::new();
        for entry in self.entries.values_mut() {
            if entry.stage == Stage::Requested && !entry.was_confirmed {
                asked.extend(&entry.subs);
            }
            entry.was_confirmed |= entry.stage == Stage::Confirmed;
            entry.stage = Stage::Wanted;
        }
        asked.sort_unstable();
        asked.dedup();
        asked
    }

    /// Takes the names to request.
    pub(super) fn request(&mut self, choice: Choice<'_>) -> Vec<Name> {
        if self.due.is_empty() {
            return Vec::new();
        }
        let was_confirmed = |name: &Name| self.entries.get(name).is_some_and(|entry| entry.was_confirmed);
        let names: Vec<Name> = match choice {
            Choice::All => std::mem::take(&mut self.due).into_iter().collect(),
            Choice::Again => self.due.extract_if(was_confirmed).collect(),
            Choice::Of(names) => names.iter().filter_map(|name| self.due.take(name)).collect(),
        };
        for name in &names {
            if let Some(entry) = self.entries.get_mut(name) {
                entry.stage = Stage::Requested;
            }
        }
        names
    }

    /// Marks these names for another request, because they were not confirmed.
    pub(super) fn put_back(&mut self, names: &[Name]) {
        for name in names {
            if let Some(entry) = self.entries.get_mut(name) {
                entry.stage = Stage::Wanted;
                if entry.subs.is_empty() {
                    self.entries.remove(name);
                } else {
                    self.due.insert(name.clone());
                }
            }
        }
    }

    /// Marks these names as confirmed. Returns their subscriptions.
    pub(super) fn confirmed(&mut self, names: &[Name]) -> Vec<u64> {
        let mut subs = Vec::new();
        for name in names {
            let Some(entry) = self.entries.get_mut(name) else { continue };
            if entry.subs.is_empty() {
                self.entries.remove(name);
                self.unwanted.insert(name.clone());
                continue;
            }
            (entry.stage, entry.was_confirmed) = (Stage::Confirmed, false);
            subs.extend(&entry.subs);
        }
        subs.sort_unstable();
        subs.dedup();
        subs
    }

    /// Takes the names without a subscription.
    pub(super) fn take_unwanted(&mut self) -> Option<Vec<Name>> {
        (!self.unwanted.is_empty()).then(|| std::mem::take(&mut self.unwanted).into_iter().collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::SubscriptionKind;

    fn name(name: &'static str) -> Name {
        (SubscriptionKind::Channel, name.into())
    }

    #[test]
    fn a_name_is_subscribed_once_and_unsubscribed_with_its_last_subscriber() {
        let mut names = Names::default();
        names.want(1, &[name("a")]);
        names.want(2, &[name("a"), name("b")]);
        assert_eq!(names.request(Choice::All).len(), 2);
        assert!(names.request(Choice::All).is_empty(), "they are under way");
        assert_eq!(names.confirmed(&[name("a"), name("b")]), [1, 2]);
        names.release(2, &[name("a"), name("b")]);
        assert_eq!(names.subs(&name("a")), [1]);
        assert_eq!(names.take_unwanted(), Some(vec![name("b")]));
        assert_eq!(names.take_unwanted(), None);
    }

    #[test]
    fn a_subscriber_dropped_before_its_confirmation_leaves_nothing_behind() {
        let mut names = Names::default();
        names.want(1, &[name("a")]);
        let requested = names.request(Choice::All);
        names.release(1, &[name("a")]);
        assert!(names.confirmed(&requested).is_empty());
        assert_eq!(names.take_unwanted(), Some(vec![name("a")]));
    }

    #[test]
    fn after_a_lost_connection_confirmed_names_come_first() {
        let mut names = Names::default();
        names.want(1, &[name("a")]);
        let requested = names.request(Choice::All);
        names.confirmed(&requested);
        names.want(2, &[name("b")]);
        assert!(names.lost().is_empty(), "nothing was being asked for");
        assert!(!names.are_confirmed(&[name("a")]));
        assert_eq!(names.request(Choice::Again), [name("a")]);
        assert_eq!(names.request(Choice::All), [name("b")]);
        assert_eq!(names.lost(), [2]);
        names.put_back(&[name("a"), name("b")]);
        assert_eq!(names.request(Choice::Of(&[name("b")])), [name("b")], "of one subscription");
        assert_eq!(names.request(Choice::Of(&[name("a"), name("b")])), [name("a")]);
        assert!(names.request(Choice::All).is_empty());
    }
}
