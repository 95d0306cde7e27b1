//! `carillon set-aside`.

use std::{
    io::{self, IsTerminal as _},
    path::Path,
    process::ExitCode,
};

use carillon_raft::store;

use super::{confirm::is_confirmed, status::fail};

/// Renames a data folder. Asks first if a person can answer, unless `is_forced`.
///
/// It does not check whether the folder is corrupt: opening a store writes to it.
pub fn set_aside(data_dir: &Path, is_forced: bool) -> ExitCode {
    let folder = data_dir.display();
    let has_person = io::stdin().is_terminal() && io::stdout().is_terminal() && io::stderr().is_terminal();
    let question = format!(
        "The node will start without the users, streams and strings in {folder}.\n\
         This is only needed if its log advises it. Rename the folder?"
    );
    if has_person && !is_forced && !is_confirmed(&question) {
        return fail(&format!("{folder} is unchanged; --force renames it without the question"));
    }
    if store::is_in_use(data_dir) {
        return fail(&format!("a running node uses {folder}; stop it first"));
    }
    match store::set_aside(data_dir) {
        Ok(aside) => {
            eprintln!("carillon: {folder} is now {}", aside.display());
            ExitCode::SUCCESS
        }
        Err(error) => fail(&format!("cannot set {folder} aside: {error}")),
    }
}
