//! Programs from conda-forge.

use std::{
    path::{Path, PathBuf},
    process::Command,
};

use crate::not_checked;

/// The exit code of `conda-forge.sh` without micromamba.
const EX_UNAVAILABLE: i32 = 69;

/// Installs a set of programs that `conda-forge.sh` names, and returns their folder. Records a skip without
/// micromamba.
pub fn conda_forge(name: &str) -> Option<PathBuf> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR"));
    let status = Command::new(folder.join("conda-forge.sh")).arg(name).status().expect("the script runs");
    if status.code() == Some(EX_UNAVAILABLE) {
        not_checked(name, "install micromamba, which gets it from conda-forge");
        return None;
    }
    assert!(status.success(), "{name} cannot be installed; the reason is above");
    Some(folder.join(format!("../target/tools/{name}/bin")))
}
