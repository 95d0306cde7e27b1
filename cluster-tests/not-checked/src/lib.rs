//! Passes the skips of Rust tests to `cluster-tests/not-checked.sh`. A Rust test cannot skip itself: if it returns early, it passes.

use std::{
    env,
    process::Command,
    sync::atomic::{AtomicBool, Ordering},
};

static IS_OUTPUT_VISIBLE: AtomicBool = AtomicBool::new(false);

/// Records that the check `name` is skipped. `reason` says what is missing, and how to get it.
///
/// # Panics
///
/// If nobody would see the skip, because `CARILLON_NOT_CHECKED` names no list. With `CI=true` also if `not-checked.txt` lacks `name`.
pub fn not_checked(name: &str, reason: &str) {
    assert!(
        env::var_os("CARILLON_NOT_CHECKED").is_some() || IS_OUTPUT_VISIBLE.load(Ordering::Relaxed),
        "NOT CHECKED: {name}: {reason}\nTo skip this check, use ./test.sh, or name a file for the list of skips in CARILLON_NOT_CHECKED."
    );
    let recorder = concat!(env!("CARGO_MANIFEST_DIR"), "/../not-checked.sh");
    let status = Command::new(recorder).args([name, reason]).status().expect("the script is in the checkout");
    assert!(status.success(), "{name} must not be skipped: {reason}");
}

/// Lets [`not_checked`] return without a list. For programs, whose standard error no test runner hides.
pub fn allow_skips_without_list() {
    IS_OUTPUT_VISIBLE.store(true, Ordering::Relaxed);
}
