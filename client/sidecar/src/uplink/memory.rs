//! The memory of what has come over a link. Its receivers share it, so it counts once.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering::Relaxed},
};

use bytes::Bytes;

/// A window has at least the size of a frame, and at most what 100 MiB a second need at a distance of 10 ms.
const WINDOW_BYTES: (usize, usize) = (32 * 1024, 1024 * 1024);

/// The windows of all lanes together get this fraction of the clients' memory.
const WINDOWS_SHARE: usize = 8;

#[derive(Debug)]
pub(crate) struct SharedMemory {
    clients_bytes_max: usize,
    bytes: AtomicUsize,
    pub(super) lanes: AtomicUsize,
}

/// Bytes that count until their last receiver has written them.
struct Counted(Box<[u8]>, Arc<SharedMemory>);

impl SharedMemory {
    pub(crate) fn new(clients_bytes_max: usize) -> Self {
        Self { clients_bytes_max, bytes: AtomicUsize::new(0), lanes: AtomicUsize::new(0) }
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes.load(Relaxed)
    }

    pub(crate) fn keep(self: &Arc<Self>, bytes: &[u8]) -> Bytes {
        self.bytes.fetch_add(bytes.len(), Relaxed);
        Bytes::from_owner(Counted(bytes.into(), Arc::clone(self)))
    }

    /// How much a node may send for a client that does not read. The rest waits at the node, under its limits.
    pub(super) fn window_bytes(&self) -> u32 {
        let share = self.clients_bytes_max / WINDOWS_SHARE / self.lanes.load(Relaxed).max(1);
        share.clamp(WINDOW_BYTES.0, WINDOW_BYTES.1) as u32
    }
}

impl AsRef<[u8]> for Counted {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        self.1.bytes.fetch_sub(self.0.len(), Relaxed);
    }
}
