//! Values in the order of their digests. A copy takes constant time, and shares everything that does not change afterwards.
//!
//! Digests are evenly distributed, so the tree branches by their bits and needs no balancing. With other numbers it has at most 16 levels.

use std::sync::Arc;

/// The bits of a digest that choose a child.
const BITS: u32 = 4;
const CHILDREN: usize = 1 << BITS;

/// A longer leaf becomes a branch. The first change after a copy duplicates one leaf and the branches above it.
const LEAF_LEN_MAX: usize = 64;

/// Values with their digests. Several can have the same.
#[derive(Clone, Debug)]
pub(crate) struct Tree<T>(Arc<Node<T>>);

#[derive(Clone, Debug)]
enum Node<T> {
    /// Sorted by digest.
    Leaf(Vec<(u64, T)>),
    /// The number of values, and the children.
    Branch(usize, Vec<Tree<T>>),
}

/// The child with a digest, below branches that have used this many of its bits.
fn child(digest: u64, used: u32) -> usize {
    (digest << used >> (u64::BITS - BITS)) as usize
}

impl<T> Default for Tree<T> {
    fn default() -> Self {
        Self(Arc::new(Node::Leaf(Vec::new())))
    }
}

impl<T: Clone> Tree<T> {
    pub(crate) fn len(&self) -> usize {
        match &*self.0 {
            Node::Leaf(values) => values.len(),
            Node::Branch(len, _) => *len,
        }
    }

    /// The number of values with a lower digest. It reads one path of the tree.
    pub(crate) fn count_below(&self, digest: u64) -> usize {
        let (mut tree, mut used, mut count) = (self, 0, 0);
        loop {
            match &*tree.0 {
                Node::Leaf(values) => return count + values.partition_point(|(other, _)| *other < digest),
                Node::Branch(_, children) => {
                    let at = child(digest, used);
                    count += children[..at].iter().map(Self::len).sum::<usize>();
                    (tree, used) = (&children[at], used + BITS);
                }
            }
        }
    }

    /// The values of a digest's leaf from that digest on, and the lowest digest of the next leaf.
    fn leaf_from(&self, digest: u64) -> (&[(u64, T)], Option<u64>) {
        let (mut tree, mut used) = (self, 0);
        loop {
            match &*tree.0 {
                Node::Branch(_, children) => (tree, used) = (&children[child(digest, used)], used + BITS),
                Node::Leaf(values) => {
                    let highest = digest | u64::MAX.unbounded_shr(used);
                    return (
                        &values[values.partition_point(|(other, _)| *other < digest)..],
                        highest.checked_add(1),
                    );
                }
            }
        }
    }

    /// The values with at least this digest, in order.
    pub(crate) fn starting_at(&self, digest: u64) -> impl Iterator<Item = &(u64, T)> {
        std::iter::successors(Some(self.leaf_from(digest)), |(_, next)| Some(self.leaf_from((*next)?)))
            .flat_map(|(values, _)| values)
    }

    pub(crate) fn get(&self, digest: u64, is_meant: impl Fn(&T) -> bool) -> Option<&T> {
        let same = self.leaf_from(digest).0.iter().take_while(|(other, _)| *other == digest);
        same.map(|(_, value)| value).find(|value| is_meant(value))
    }

    pub(crate) fn get_mut(&mut self, digest: u64, is_meant: impl Fn(&T) -> bool) -> Option<&mut T> {
        let (mut tree, mut used) = (self, 0);
        loop {
            match Arc::make_mut(&mut tree.0) {
                Node::Branch(_, children) => (tree, used) = (&mut children[child(digest, used)], used + BITS),
                Node::Leaf(values) => {
                    let found = values.iter_mut().find(|(other, value)| *other == digest && is_meant(value));
                    return found.map(|(_, value)| value);
                }
            }
        }
    }

    pub(crate) fn insert(&mut self, digest: u64, value: T) {
        self.insert_below(0, digest, value);
    }

    fn insert_below(&mut self, used: u32, digest: u64, value: T) {
        match Arc::make_mut(&mut self.0) {
            Node::Branch(len, children) => {
                *len += 1;
                children[child(digest, used)].insert_below(used + BITS, digest, value);
            }
            Node::Leaf(values) => {
                // A duplicated leaf is full, and would double its memory.
                values.reserve_exact(1);
                values.insert(values.partition_point(|(other, _)| *other <= digest), (digest, value));
                if values.len() > LEAF_LEN_MAX && used < u64::BITS {
                    let values = std::mem::take(values);
                    self.0 = Arc::new(Node::Branch(0, vec![Self::default(); CHILDREN]));
                    values.into_iter().for_each(|(digest, value)| self.insert_below(used, digest, value));
                }
            }
        }
    }

    /// Removes a value. The last one with the same digest takes its position.
    pub(crate) fn remove(&mut self, digest: u64, is_meant: impl Fn(&T) -> bool) -> Option<T> {
        self.remove_below(0, digest, is_meant)
    }

    fn remove_below(&mut self, used: u32, digest: u64, is_meant: impl Fn(&T) -> bool) -> Option<T> {
        let node = Arc::make_mut(&mut self.0);
        match node {
            Node::Leaf(values) => {
                let at = values.iter().position(|(other, value)| *other == digest && is_meant(value))?;
                let last = values.partition_point(|(other, _)| *other <= digest) - 1;
                values.swap(at, last);
                Some(values.remove(last).1)
            }
            Node::Branch(len, children) => {
                let value = children[child(digest, used)].remove_below(used + BITS, digest, is_meant)?;
                *len -= 1;
                if *len <= LEAF_LEN_MAX / 2 {
                    // Its children have no more values than that, so they are leaves.
                    *node =
                        Node::Leaf(children.iter().flat_map(|leaf| leaf.leaf_from(0).0).cloned().collect());
                }
                Some(value)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn copies_keep_their_values_while_the_tree_changes() {
        // Evenly distributed, with long common prefixes, and with many equal digests.
        for (ones, zeros) in [(0, 0), (u64::MAX << 12, 0), (0, u64::MAX << 2)] {
            let digest = |value: u64| (carillon_hub::digest(&value.to_be_bytes()) | ones) & !zeros;
            let (mut tree, mut model, mut copies) = (Tree::default(), BTreeSet::new(), Vec::new());
            for value in (0..3000).chain(0..3000) {
                if model.remove(&(digest(value), value)) {
                    assert_eq!(tree.get_mut(digest(value), |other| *other == value).copied(), Some(value));
                    assert_eq!(tree.remove(digest(value), |other| *other == value), Some(value));
                } else {
                    assert_eq!(tree.remove(digest(value), |other| *other == value), None);
                    model.insert((digest(value), value));
                    tree.insert(digest(value), value);
                }
                if value % 199 == 0 {
                    copies.push((tree.clone(), model.clone(), digest(value)));
                }
            }
            assert!(matches!(&*tree.0, Node::Leaf(values) if values.is_empty()), "no branch is left");
            for (tree, model, from) in copies {
                assert_eq!(tree.len(), model.len());
                assert_eq!(tree.count_below(from), model.range(..(from, 0)).count());
                assert!(
                    model.iter().all(|(digest, value)| tree.get(*digest, |other| other == value).is_some())
                );
                assert!(
                    tree.starting_at(from).map(|pair| pair.0).eq(model.range((from, 0)..).map(|pair| pair.0))
                );
            }
        }
    }
}
