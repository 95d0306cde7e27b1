//! The machine or container in which the process runs.

/// Its name, unless that is not UTF-8.
pub fn name() -> Option<String> {
    rustix::system::uname().nodename().to_str().ok().map(str::to_owned)
}
