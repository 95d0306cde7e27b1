//! The keys and their values.

use std::{collections::BTreeMap, sync::Arc};

use crate::{
    ChosenLimits, KeyLimits, Rules, StreamId,
    backup::Restores,
    commands::Published,
    compiled::CompiledScripts,
    creations::Creations,
    deadlines::Deadlines,
    item::{Handle, Item, KEY_BYTES, Value, place},
    old::OldOrders,
    orders::Orders,
    sessions::Sessions,
    stream::Stream,
    tree::Tree,
    undo::{Step, Undo},
};

/// Numbers about the keys, for operators.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct KeyCounts {
    /// Keys of all types.
    pub keys: usize,
    /// Keys with a deadline.
    pub with_deadline: usize,
    /// Streams.
    pub streams: usize,
    /// Entries of all streams.
    pub entries: u64,
    /// Approximate memory.
    pub bytes: usize,
    /// What was removed because of the limits.
    pub evicted: Evicted,
    /// Changes for which the keys had no room.
    pub refused: u64,
}

/// What was removed because of the limits.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Evicted {
    /// Entries of streams.
    pub entries: u64,
    /// Streams.
    pub streams: u64,
    /// Strings.
    pub strings: u64,
}

/// What the requests of a transaction or a script may read together, in bytes. All nodes run them, and the changes of others wait
/// meanwhile.
pub(crate) const READ_BYTES_MAX: usize = 48 * 1024 * 1024;

/// Number of groups of keys for which the last creation is known. WATCH of a missing key depends on its group only if
/// [`Creations`] does not reach back far enough.
const GROUPS: usize = 256;

/// Expired keys that are removed before a request.
const EXPIRED_AT_ONCE: usize = 1000;

/// Sums over all keys. INFO returns them, and some clients send it on every new connection.
#[derive(Clone, Debug, Default)]
pub(crate) struct Sizes {
    pub(crate) string_bytes: usize,
    pub(crate) stream_bytes: usize,
    /// The entries of streams that their writers trim.
    pub(crate) trimmed_bytes: usize,
    pub(crate) streams: usize,
    entries: usize,
    /// How often a stream was counted, which happens with each change of it.
    pub(crate) stream_changes: u64,
    /// The number of keys in each database that has some, and of those with a deadline.
    databases: BTreeMap<u8, (usize, usize)>,
    deadlines: Deadlines,
}

impl Sizes {
    /// Adds or subtracts a key.
    fn count(&mut self, item: &Item, change: impl Fn(&mut usize, usize)) {
        change(&mut self.string_bytes, item.string_bytes());
        change(&mut self.stream_bytes, item.stream_bytes());
        if let Value::Stream(stream) = &item.value {
            self.stream_changes += 1;
            change(&mut self.streams, 1);
            change(&mut self.trimmed_bytes, stream.trimmed_bytes());
            change(&mut self.entries, stream.len() as usize);
        }
        let (keys, with_deadline) = self.databases.entry(item.database).or_default();
        change(keys, 1);
        change(with_deadline, item.deadline.is_some().into());
        if *keys == 0 {
            self.databases.remove(&item.database);
        }
    }
}

/// All keys of all databases, with what follows from them.
pub(crate) type Items = (Tree<Arc<Item>>, Option<Orders>, Sizes);

/// All keys. Every node applies the same requests in the same order, and has the same keys.
#[derive(Debug)]
pub struct Keyspace {
    items: Tree<Arc<Item>>,
    /// Missing until a change needs them.
    orders: Option<Orders>,
    pub(crate) sizes: Sizes,
    /// The rules of the present request.
    pub(crate) rules: Rules,
    /// Grows with each change. All nodes count the same.
    pub(crate) revision: u64,
    /// The revisions at which keys were last created, by a part of their digest. Otherwise WATCH would not notice a key that was created and
    /// removed.
    pub(crate) created: Vec<u64>,
    /// The same for single keys, from the third rules on.
    pub(crate) creations: Creations,
    /// The sessions are here so that a reader sees them and the keys at the same entry of the log.
    pub(crate) sessions: Sessions,
    pub(crate) restores: Restores,
    /// Copies have none.
    pub(crate) scripts: CompiledScripts,
    /// The time of the present request, in milliseconds since 1970. It goes back if a wrong clock was corrected, so that keys expire in
    /// time from then on.
    now_ms: u64,
    /// The lowest id of the highest millisecond so far that no stream has had.
    unused_id: StreamId,
    /// The database of the present request.
    database: u8,
    /// They follow from the next three fields.
    pub(crate) limits: KeyLimits,
    /// The lowest default limits.
    pub(crate) least: KeyLimits,
    /// The [room](crate::Batch::room) of the last batch.
    pub(crate) room: usize,
    /// The limits that differ from the defaults.
    pub(crate) chosen: ChosenLimits,
    /// The [capacity](crate::Batch::capacity) of the present batch.
    pub(crate) capacity: Option<usize>,
    /// By the old rules, the present proposal may not add to the strings.
    pub(crate) is_full: bool,
    /// For the old rules, the size of the strings before the first change of the present proposal. Only known with a capacity.
    pub(crate) strings_before: Option<usize>,
    pub(crate) evicted: Evicted,
    pub(crate) refused: u64,
    pub(crate) undo: Undo,
    /// A stream got entries since the last call of [`take_grown`](Self::take_grown).
    has_grown: bool,
    /// Bytes that requests have read since the last call of [`take_read`](Self::take_read). All nodes count the same.
    read_bytes: usize,
    pub(crate) published: Published,
}

impl Clone for Keyspace {
    /// Takes constant time: the copy shares the keys, and has no orders.
    fn clone(&self) -> Self {
        Self {
            items: self.items.clone(),
            orders: None,
            sizes: self.sizes.clone(),
            created: self.created.clone(),
            creations: self.creations.clone(),
            sessions: self.sessions.clone(),
            restores: self.restores.clone(),
            scripts: CompiledScripts::default(),
            undo: Undo::default(),
            published: Published::default(),
            ..*self
        }
    }
}

impl Keyspace {
    /// Without keys, and with the newest rules.
    pub fn new(limits: KeyLimits) -> Self {
        Self {
            items: Tree::default(),
            orders: None,
            sizes: Sizes::default(),
            rules: Rules::NEWEST,
            revision: 0,
            created: vec![0; GROUPS],
            creations: Creations::default(),
            sessions: Sessions::default(),
            restores: Restores::default(),
            scripts: CompiledScripts::default(),
            now_ms: 0,
            unused_id: StreamId::MIN,
            database: 0,
            limits,
            least: limits,
            room: 0,
            chosen: ChosenLimits::default(),
            is_full: false,
            capacity: None,
            strings_before: None,
            evicted: Evicted::default(),
            refused: 0,
            has_grown: false,
            read_bytes: 0,
            undo: Undo::default(),
            published: Published::default(),
        }
    }

    /// Sets the time of a snapshot.
    pub(crate) fn set_time(&mut self, now_ms: u64, unused_id: StreamId) {
        (self.now_ms, self.unused_id) = (now_ms, unused_id);
    }

    /// Sets the time of the next requests, and removes keys that have expired: some at a time, so that the requests of others do not
    /// wait. The others count as removed, too.
    pub fn advance(&mut self, now_ms: u64) {
        self.now_ms = now_ms;
        self.sessions.advance(now_ms);
        self.unused_id = self.unused_id.max(StreamId { ms: now_ms, seq: 0 });
        for _ in 0..EXPIRED_AT_ONCE {
            if !self.remove_next_expired() {
                return;
            }
        }
    }

    /// Returns whether a key had expired.
    pub(crate) fn remove_next_expired(&mut self) -> bool {
        let now_ms = self.now_ms;
        let next = self.orders().deadlines.first().filter(|(deadline, ..)| *deadline <= now_ms).cloned();
        next.is_some_and(|(_, database, key)| self.remove_from(database, &key).is_some())
    }

    /// Continues with these rules, if they are newer.
    pub(crate) fn raise_rules(&mut self, rules: Rules) {
        if self.rules < Rules::Fifth && rules >= Rules::Fifth {
            self.drop_orders();
        }
        self.rules = self.rules.max(rules);
    }

    /// The time of the last request, in milliseconds since 1970.
    pub fn now_ms(&self) -> u64 {
        self.now_ms
    }

    pub(crate) fn unused_id(&self) -> StreamId {
        self.unused_id
    }

    /// The first id for a new stream. While the clock is behind, no id repeats: readers of an earlier stream with the same name continue
    /// after its last id.
    pub(crate) fn first_id(&self) -> StreamId {
        if self.unused_id.ms > self.now_ms { self.unused_id } else { StreamId { ms: self.now_ms, seq: 0 } }
    }

    /// Records the id of an entry.
    pub(crate) fn note_id(&mut self, id: StreamId) {
        if id.ms == self.unused_id.ms {
            self.unused_id = self.unused_id.max(id.next().unwrap_or(id));
        }
    }

    /// Sets the database of the next requests.
    pub fn select(&mut self, database: u8) {
        self.database = database;
    }

    /// The database of the present request.
    pub(crate) fn database(&self) -> u8 {
        self.database
    }

    /// Number of keys.
    pub fn len(&self) -> usize {
        self.items.len()
    }

    /// Whether there are no keys.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Approximate memory.
    pub fn bytes(&self) -> usize {
        self.sizes.string_bytes + self.sizes.stream_bytes
    }

    /// Numbers about the keys.
    pub fn counts(&self) -> KeyCounts {
        KeyCounts {
            keys: self.len(),
            with_deadline: self.sizes.databases.values().map(|(_, with_deadline)| with_deadline).sum(),
            streams: self.sizes.streams,
            entries: self.sizes.entries as u64,
            bytes: self.bytes(),
            evicted: self.evicted,
            refused: self.refused,
        }
    }

    /// The number of sessions, and the size of their stored replies.
    pub fn session_counts(&self) -> (usize, usize) {
        (self.sessions.len(), self.sessions.bytes())
    }

    /// The number of keys in each database that has some at this time, and of those with a deadline.
    pub fn databases(&self, now_ms: u64) -> BTreeMap<u8, (usize, usize)> {
        let live = self.sizes.databases.iter().map(|(database, (keys, with_deadline))| {
            let expired = self.expired_of(*database, now_ms);
            (*database, (keys - expired, with_deadline - expired))
        });
        live.filter(|(_, (keys, _))| *keys > 0).collect()
    }

    /// The streams with the most entries: name, number of entries, and approximate memory.
    pub fn longest_streams(&self, max: usize) -> Vec<(&[u8], u64, usize)> {
        let mut all: Vec<_> =
            self.streams().map(|(stream, item)| (&item.key[..], stream.len(), stream.bytes())).collect();
        all.sort_unstable_by_key(|(_, len, _)| std::cmp::Reverse(*len));
        all.truncate(max);
        all
    }

    /// Whether a stream got entries since the last call.
    pub fn take_grown(&mut self) -> bool {
        std::mem::take(&mut self.has_grown)
    }

    /// The number of bytes that requests have read since the last call.
    pub(crate) fn take_read(&mut self) -> usize {
        std::mem::take(&mut self.read_bytes)
    }

    /// Whether the next request must not run, because the others since the last call of [`take_read`](Self::take_read) have read too much.
    pub(crate) fn has_read_enough(&self) -> bool {
        self.read_bytes > READ_BYTES_MAX
    }

    /// A number that changes when a request reads or writes. It is the same on all nodes.
    pub(crate) fn progress(&self) -> u64 {
        self.revision + self.read_bytes as u64
    }

    pub(crate) fn note_read(&mut self, bytes: usize) {
        self.read_bytes += bytes;
    }

    /// A key that has not expired.
    pub(crate) fn get(&self, key: &[u8]) -> Option<&Item> {
        self.get_from(self.database, key, self.now_ms)
    }

    /// A key of this database that has not expired at this time.
    pub(crate) fn get_from(&self, database: u8, key: &[u8], now_ms: u64) -> Option<&Item> {
        self.find(database, key).filter(|item| item.is_live(now_ms))
    }

    /// A key, also if it has expired.
    fn find(&self, database: u8, key: &[u8]) -> Option<&Item> {
        self.items.get(place(database, key), |item| item.is(database, key)).map(Arc::as_ref)
    }

    pub(crate) fn item_of(&self, handle: Handle) -> Option<&Item> {
        self.items.get(handle.place, |item| item.handle() == handle).map(Arc::as_ref)
    }

    /// The orders no longer fit the rules or the limits.
    pub(crate) fn drop_orders(&mut self) {
        self.orders = None;
    }

    /// The orders of the keys. The first call sorts all of them.
    pub(crate) fn orders(&mut self) -> &Orders {
        let when_full = self.when_full();
        self.orders.get_or_insert_with(|| {
            let old = (self.rules < Rules::Fifth).then(|| OldOrders::new(self.limits));
            Orders::new(when_full, old, self.items.starting_at(0).map(|(_, item)| &**item))
        })
    }

    /// The revision at which a missing key, or another one of its group, was last created. No key ever has this revision itself.
    pub(crate) fn creation_of(&self, database: u8, key: &[u8]) -> u64 {
        self.created[place(database, key) as usize % GROUPS]
    }

    /// Replaces the value and the deadline of a key.
    pub(crate) fn put(&mut self, key: &[u8], value: Value, deadline: Option<u64>) {
        let mut item = Item::new(self.database, key, value, deadline, 0);
        let before = self.take(item.place, |other| other.is(item.database, key));
        if before.is_none_or(|before| !before.is_live(self.now_ms)) {
            self.revision += 1;
            if self.rules >= Rules::Third {
                self.creations.add(item.place, self.revision, &self.created);
            }
            self.created[item.place as usize % GROUPS] = self.revision;
        }
        self.revision += 1;
        item.revision = self.revision;
        self.insert(item);
    }

    /// Adds a missing key as it is.
    pub(crate) fn insert(&mut self, item: impl Into<Arc<Item>>) {
        let item = item.into();
        self.undo.record(|| Step::Remove(item.database, Arc::clone(&item.key)));
        register(&mut self.sizes, self.orders.as_mut(), &item);
        self.items.insert(item.place, item);
    }

    /// Undoes a change.
    pub(crate) fn take_step(&mut self, step: Step) {
        match step {
            Step::Remove(database, key) => _ = self.remove_from(database, &key),
            Step::Put(item) => {
                self.remove_from(item.database, &item.key);
                self.insert(item);
            }
            Step::PutAll(all) => (self.items, self.orders, self.sizes) = *all,
        }
    }

    /// Removes a key and returns its value.
    pub(crate) fn remove(&mut self, key: &[u8]) -> Option<Value> {
        self.remove_from(self.database, key)
    }

    fn remove_from(&mut self, database: u8, key: &[u8]) -> Option<Value> {
        self.take(place(database, key), |item| item.is(database, key)).map(|item| item.value.clone())
    }

    fn take(&mut self, place: u64, is_meant: impl Fn(&Arc<Item>) -> bool) -> Option<Arc<Item>> {
        let item = self.items.remove(place, is_meant)?;
        self.undo.keep(&item);
        unregister(&mut self.sizes, self.orders.as_mut(), &item);
        Some(item)
    }

    /// Whether a command gives its key a new revision, which aborts a WATCH. Older rules do that even if the command has no effect.
    pub(crate) fn counts_as_change(&self, has_effect: bool) -> bool {
        has_effect || self.rules < Rules::Fourth
    }

    /// Changes the deadline of a key, if it exists.
    pub(crate) fn set_deadline(&mut self, key: &[u8], deadline: Option<u64>) {
        let Some(handle) = self.find(self.database, key).map(Item::handle) else { return };
        self.revision += 1;
        self.change_item(handle, self.revision, |item| item.deadline = deadline);
    }

    /// Changes a stream; `None` if the key has none.
    pub(crate) fn change_stream<T>(
        &mut self,
        key: &[u8],
        change: impl FnOnce(&mut Stream) -> T,
    ) -> Option<T> {
        let handle = self.get(key).filter(|item| matches!(item.value, Value::Stream(_)))?.handle();
        self.revision += 1;
        self.change_item(handle, self.revision, |item| item.value.stream_mut().map(change))?
    }

    /// The same for an eviction or a restore: without a new revision, and also if the key has expired.
    pub(crate) fn edit_stream<T>(
        &mut self,
        handle: Handle,
        change: impl FnOnce(&mut Stream) -> T,
    ) -> Option<T> {
        self.change_item(handle, handle.revision, |item| item.value.stream_mut().map(change))?
    }

    fn change_item<T>(
        &mut self,
        handle: Handle,
        revision: u64,
        change: impl FnOnce(&mut Item) -> T,
    ) -> Option<T> {
        let item = self.items.get_mut(handle.place, |item| item.handle() == handle)?;
        self.undo.keep(item);
        let item = Arc::make_mut(item);
        unregister(&mut self.sizes, self.orders.as_mut(), item);
        item.revision = revision;
        let changed = change(item);
        register(&mut self.sizes, self.orders.as_mut(), item);
        Some(changed)
    }

    /// Removes all keys of the present database.
    pub(crate) fn clear_database(&mut self) {
        self.note_read(self.len() * KEY_BYTES);
        match self.len_of(self.database) {
            0 => return,
            all if all == self.len() => return self.clear(),
            _ => {}
        }
        let handles = self.items().filter(|item| item.database == self.database).map(Item::handle);
        self.remove_all(&handles.collect::<Vec<_>>());
    }

    /// Removes these keys. Returns their number.
    pub(crate) fn remove_all(&mut self, handles: &[Handle]) -> u64 {
        for handle in handles {
            self.take(handle.place, |item| item.handle() == *handle);
        }
        handles.len() as u64
    }

    /// Removes all keys.
    pub(crate) fn clear(&mut self) {
        let all = (std::mem::take(&mut self.items), self.orders.take(), std::mem::take(&mut self.sizes));
        self.undo.record(|| Step::PutAll(all.into()));
    }

    /// Takes these keys instead of its own. For WATCH, any missing key may have been created at the present revision.
    pub(crate) fn replace_items(&mut self, other: Self) {
        let fits = other.rules == self.rules && other.when_full() == self.when_full();
        let orders =
            other.orders.filter(|_| fits && (self.rules >= Rules::Fifth || other.limits == self.limits));
        (self.items, self.orders, self.sizes) = (other.items, orders, other.sizes);
        (self.created, self.creations) = (vec![self.revision; GROUPS], Creations::default());
        self.note_grown();
    }

    /// The number of keys in a database that have expired and are not removed yet.
    pub(crate) fn expired_of(&self, database: u8, now_ms: u64) -> usize {
        self.sizes.deadlines.passed(database, now_ms)
    }

    /// The number of keys in a database, with those that have expired.
    pub(crate) fn len_of(&self, database: u8) -> usize {
        self.sizes.databases.get(&database).map_or(0, |(keys, _)| *keys)
    }

    /// All keys whose digest is at least `from`, in the order of their digests.
    pub(crate) fn items_from(&self, from: u64) -> impl Iterator<Item = (u64, &Item)> {
        self.items.starting_at(from).map(|(place, item)| (*place, &**item))
    }

    pub(crate) fn items(&self) -> impl Iterator<Item = &Item> {
        self.items_from(0).map(|(_, item)| item)
    }

    pub(crate) fn note_grown(&mut self) {
        self.has_grown = true;
    }

    /// All streams with their items.
    pub(crate) fn streams(&self) -> impl Iterator<Item = (&Stream, &Item)> {
        let streams = self.items().filter_map(|item| match &item.value {
            Value::Stream(stream) => Some((&**stream, item)),
            Value::Text(_) => None,
        });
        streams.take(self.sizes.streams)
    }
}

fn register(sizes: &mut Sizes, orders: Option<&mut Orders>, item: &Item) {
    sizes.count(item, |sum, part| *sum += part);
    sizes.deadlines.add(item);
    if let Some(orders) = orders {
        orders.change(item, true);
    }
}

fn unregister(sizes: &mut Sizes, orders: Option<&mut Orders>, item: &Item) {
    sizes.count(item, |sum, part| *sum -= part);
    sizes.deadlines.remove(item);
    if let Some(orders) = orders {
        orders.change(item, false);
    }
}
