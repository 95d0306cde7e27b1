//! Work that takes longer with more keys.

use std::io;

/// Runs it on a thread of its own: leases are extended on the caller's thread, and would expire meanwhile.
pub(crate) async fn run<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    tokio::task::spawn_blocking(work).await?
}

/// Frees a value in the same way. The last copy of millions of keys takes a second.
pub(crate) fn free<T: Send + 'static>(value: Option<T>) {
    if let (Some(value), Ok(runtime)) = (value, tokio::runtime::Handle::try_current()) {
        runtime.spawn_blocking(move || drop(value));
    }
}
