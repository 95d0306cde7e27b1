//! Which node may form a cluster. Two nodes that see different new nodes could otherwise each form one.

use std::{
    sync::Mutex,
    time::{Duration, Instant},
};

use carillon_system::lock::lock;

/// How long an agreement lasts. It is not extended: two nodes that each lack the consent of some others would keep it for ever.
const TIME: Duration = Duration::from_secs(10);

/// A node that gets consent forms its cluster within this time. After that, it must ask again later.
const USE_WITHIN: Duration = Duration::from_secs(5);

/// The agreement of a new node that another one forms the cluster. It is for one node at a time.
#[derive(Debug, Default)]
pub(super) struct Consent {
    /// The name of the node, and the start of the agreement.
    given: Mutex<Option<(String, Instant)>>,
    /// The address of the last other node. It may have formed its cluster, and `--peers` may not contain it.
    former: Mutex<Option<String>>,
}

impl Consent {
    /// Agrees that the node with this name forms the cluster. If there is another agreement, returns the name of that node.
    pub(super) fn give(&self, name: &str, now: Instant) -> Result<(), String> {
        let mut given = lock(&self.given);
        match &*given {
            Some((other, since)) if now < *since + TIME => {
                let is_usable = other == name && now + USE_WITHIN <= *since + TIME;
                if is_usable { Ok(()) } else { Err(other.clone()) }
            }
            _ => {
                *given = Some((name.to_owned(), now));
                Ok(())
            }
        }
    }

    /// The same for another node, whose address is remembered.
    pub(super) fn give_to(&self, name: &str, addr: String, now: Instant) -> Result<(), String> {
        self.give(name, now)?;
        *lock(&self.former) = Some(addr);
        Ok(())
    }

    /// The address of the last other node with an agreement.
    pub(super) fn former(&self) -> Option<String> {
        lock(&self.former).clone()
    }

    /// Ends an agreement with the node of this name.
    pub(super) fn withdraw(&self, name: &str) {
        lock(&self.given).take_if(|(other, _)| other == name);
    }
}

/// How many of the new nodes must agree: all that are expected, and more than half of those that are present.
pub(super) fn needed(expect: u32, present: usize) -> usize {
    (expect as usize).max(present / 2 + 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_agrees_with_one_node_at_a_time() {
        let (consent, now) = (Consent::default(), Instant::now());
        assert_eq!(consent.give("a", now), Ok(()));
        assert_eq!(consent.give("b", now), Err("a".to_owned()));
        assert_eq!(consent.give("a", now + TIME / 2), Ok(()));
        assert_eq!(consent.give("a", now + TIME / 4 * 3), Err("a".to_owned()), "it would end too early");
        assert_eq!(consent.give("b", now + TIME), Ok(()));
        consent.withdraw("a");
        assert_eq!(consent.give("a", now + TIME), Err("b".to_owned()));
        consent.withdraw("b");
        assert_eq!(consent.give("a", now + TIME), Ok(()));
    }

    /// Five new nodes of which three form a cluster: nodes 2 to 4 saw each other, and node 1 saw nodes 2, 3 and 5. Both groups once formed a
    /// cluster.
    #[test]
    fn two_groups_cannot_both_agree() {
        for expect in 1..6 {
            for present in 1..10_usize {
                let needed = needed(expect, present);
                assert!(needed * 2 > present && needed >= expect as usize);
            }
        }
    }
}
