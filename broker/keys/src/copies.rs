//! Copies of the keys for readers. The last owner of a copy frees all keys that were removed meanwhile, which can take seconds. That must
//! not be a thread that delivers messages or extends leases.

use std::{ops::Deref, sync::Arc, thread, time::Duration};

use tokio::runtime::Handle;

use crate::{Keyspace, Replica};

/// Freeing keys of this size takes about a millisecond.
const QUICKLY_FREED_BYTES: usize = 1024 * 1024;

/// About how long a [brief read](crate::View::briefly) holds its copy.
const READ_TIME: Duration = Duration::from_millis(1);

/// Earlier copies that are still read, at most one for each thread.
#[derive(Default)]
pub(crate) struct Retired(Vec<Arc<Replica>>);

impl Retired {
    /// Adds the copy from before a change that has removed so many bytes, and frees those without readers.
    pub(crate) fn add(&mut self, copy: Arc<Replica>, removed_bytes: usize) {
        self.0.push(copy);
        if removed_bytes > QUICKLY_FREED_BYTES
            && let Ok(runtime) = Handle::try_current()
        {
            let mut all = std::mem::take(self);
            runtime.spawn_blocking(move || {
                while !all.0.is_empty() {
                    thread::sleep(READ_TIME);
                    all.free_unread();
                }
            });
        }
        self.free_unread();
    }

    fn free_unread(&mut self) {
        self.0.retain(|copy| Arc::strong_count(copy) > 1);
    }
}

/// The keys of a [long read](crate::NodeKeys::read_at_length). Another thread frees them.
#[derive(Debug)]
pub struct KeysCopy(pub(crate) Box<Keyspace>);

impl Deref for KeysCopy {
    type Target = Keyspace;

    fn deref(&self) -> &Keyspace {
        &self.0
    }
}

impl Drop for KeysCopy {
    fn drop(&mut self) {
        if let Ok(runtime) = Handle::try_current() {
            let empty = Keyspace::new(self.limits());
            let keys = std::mem::replace(&mut *self.0, empty);
            runtime.spawn_blocking(move || drop(keys));
        }
    }
}
