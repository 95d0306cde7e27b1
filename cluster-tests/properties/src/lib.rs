//! Properties that hold for any bytes from strangers. Each module checks one kind of input, and panics if its property does not
//! hold.
//!
//! libFuzzer searches for such inputs, guided by coverage (`fuzz/run.sh`). The tests of this package try mutations of the same
//! seeds for some seconds, without the special build that libFuzzer needs.

#![allow(clippy::missing_panics_doc, reason = "a property that does not hold panics")]

use peak_alloc::PeakAlloc;

pub mod acl;
pub mod admin;
pub mod backup;
pub mod configuration;
pub mod glob;
pub mod hub;
pub mod keys;
pub mod link;
pub mod requests;
pub mod scripts;
pub mod trace;
pub mod values;

/// Records the peak: memory allocated for a declared length is visible there, used or not.
#[global_allocator]
static ALLOCATOR: PeakAlloc = PeakAlloc;

/// Returns the result of `run`, and the most bytes that were allocated while it ran.
fn allocated_by<T>(run: impl FnOnce() -> T) -> (T, usize) {
    ALLOCATOR.reset_peak_usage();
    let before = ALLOCATOR.current_usage();
    let result = run();
    (result, ALLOCATOR.peak_usage().saturating_sub(before))
}
