//! The channels of a shard and their subscribers.

use std::cell::Cell;

use ahash::RandomState;
use hashbrown::HashTable;
use slab::Slab;

use super::{Seat, id_set::IdSet};

/// A channel's index in its table. Reused when the channel has no more subscribers.
pub(super) type TopicId = usize;

#[derive(Debug)]
struct Topic {
    name: Box<[u8]>,
    /// Of the name, so that the removal need not compute it again. It takes the place of padding.
    hash: u32,
    seats: IdSet,
    /// Messages since the last query. Stored next to data that a publish reads anyway.
    messages: Cell<u32>,
}

/// An entry of the table that finds topics by name. Only the topic stores the name.
///
/// The table grows without reading the names, because each entry has its hash. Otherwise the growth at 917,504 channels stopped
/// all clients for 0.6 s.
#[derive(Clone, Copy, Debug)]
struct Entry {
    hash: u32,
    id: u32,
}

impl Entry {
    /// The table uses both ends of a hash of 64 bits.
    fn spread(hash: u32) -> u64 {
        u64::from(hash) << 32 | u64::from(hash)
    }
}

/// One name space of channels.
#[derive(Debug)]
pub(super) struct Topics {
    topics: Slab<Topic>,
    by_name: HashTable<Entry>,
    hasher: RandomState,
}

impl Topics {
    pub(super) fn new(hasher: RandomState) -> Self {
        Self { topics: Slab::new(), by_name: HashTable::new(), hasher }
    }

    fn hash(&self, name: &[u8]) -> u32 {
        self.hasher.hash_one(name) as u32
    }

    pub(super) fn find(&self, name: &[u8]) -> Option<TopicId> {
        self.find_hashed(self.hash(name), name)
    }

    fn find_hashed(&self, hash: u32, name: &[u8]) -> Option<TopicId> {
        let is_same = |entry: &Entry| *self.topics[entry.id as usize].name == *name;
        self.by_name.find(Entry::spread(hash), is_same).map(|entry| entry.id as usize)
    }

    /// Finds or creates the topic `name`.
    pub(super) fn intern(&mut self, name: &[u8]) -> TopicId {
        let hash = self.hash(name);
        if let Some(id) = self.find_hashed(hash, name) {
            return id;
        }
        let id = self.topics.insert(Topic {
            name: name.into(),
            hash,
            seats: IdSet::default(),
            messages: Cell::default(),
        });
        let entry = Entry { hash, id: id as u32 };
        self.by_name.insert_unique(Entry::spread(hash), entry, |entry| Entry::spread(entry.hash));
        id
    }

    pub(super) fn name(&self, id: TopicId) -> &[u8] {
        &self.topics[id].name
    }

    /// The name and the subscribers of a topic, if this id is in use.
    pub(super) fn get(&self, id: TopicId) -> Option<(&[u8], &IdSet)> {
        self.topics.get(id).map(|topic| (&*topic.name, &topic.seats))
    }

    /// All ids are below this one.
    pub(super) fn ids_end(&self) -> TopicId {
        self.topics.capacity()
    }

    pub(super) fn subscribers(&self, id: TopicId) -> &IdSet {
        &self.topics[id].seats
    }

    /// The subscribers of a topic. Counts the message.
    pub(super) fn hearing(&self, id: TopicId) -> &IdSet {
        let topic = &self.topics[id];
        topic.messages.set(topic.messages.get().wrapping_add(1));
        &topic.seats
    }

    /// Messages of a topic since the last query.
    pub(super) fn messages(&self, id: TopicId) -> u32 {
        self.topics[id].messages.get()
    }

    /// Takes the numbers of messages of all topics with traffic.
    pub(super) fn take_messages(&self) -> impl Iterator<Item = (&[u8], u32)> {
        let all = self.topics.iter().map(|(_, topic)| (&*topic.name, topic.messages.take()));
        all.filter(|(_, messages)| *messages > 0)
    }

    pub(super) fn add(&mut self, id: TopicId, seat: Seat) {
        self.topics[id].seats.insert(seat, &self.hasher);
    }

    /// Removes a subscriber. The topic ends with its last one.
    pub(super) fn remove(&mut self, id: TopicId, seat: Seat) {
        let topic = &mut self.topics[id];
        topic.seats.remove(seat);
        if topic.seats.is_empty() {
            let hash = topic.hash;
            if let Ok(entry) = self.by_name.find_entry(Entry::spread(hash), |other| other.id as usize == id) {
                entry.remove();
            }
            self.topics.remove(id);
        }
    }
}
