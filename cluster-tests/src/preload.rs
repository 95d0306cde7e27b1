//! Libraries that are loaded before the C library, and replace some of its functions in a single process.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

/// Compiles a library into `folder` once. `None`, with a recorded skip, without a C compiler.
pub(crate) fn compile(folder: &Path, name: &str, source: &str) -> Option<PathBuf> {
    let library = folder.join(format!("{name}.so"));
    if !library.exists() {
        let file = folder.join(format!("{name}.c"));
        fs::write(&file, source).expect("a file in the folder");
        let mut compiler = Command::new("cc");
        compiler.args(["-shared", "-fPIC", "-O2", "-o"]).arg(&library).arg(&file).arg("-ldl");
        match compiler.output() {
            Ok(output) => {
                let told = String::from_utf8_lossy(&output.stderr);
                assert!(output.status.success(), "cc cannot compile {name}.c: {told}");
            }
            Err(error) => {
                crate::not_checked("preloaded-faults", &format!("{name}.c needs a C compiler (cc): {error}"));
                return None;
            }
        }
    }
    Some(library)
}
