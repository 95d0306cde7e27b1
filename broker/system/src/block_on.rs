//! The event loop of a thread.

use std::pin::{Pin, pin};

use tokio::runtime::Runtime;

/// Like [`Runtime::block_on`], whose loop is compiled again for each type of future, and only as optimised as the crate that calls it.
///
/// # Panics
///
/// If the future does.
pub fn block_on<T>(runtime: &Runtime, future: impl Future<Output = T>) -> T {
    let mut output = None;
    run(runtime, pin!(async { output = Some(future.await) }));
    output.expect("the future has ended")
}

#[inline(never)]
fn run(runtime: &Runtime, future: Pin<&mut dyn Future<Output = ()>>) {
    runtime.block_on(future);
}
