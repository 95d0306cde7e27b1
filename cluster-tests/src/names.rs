//! Names that resolve only while a DNS server is up, for single processes (`preload/names.c`).

use std::{ffi::OsString, fs, path::PathBuf};

use tempfile::TempDir;

use crate::preload;

/// A DNS server that knows every name below `.test` but `missing.test`: each stands for 127.0.0.1.
#[derive(Debug)]
pub struct NameServer {
    library: PathBuf,
    folder: TempDir,
}

impl NameServer {
    /// A server that is up. Needs a C compiler.
    pub fn start() -> Self {
        let folder = tempfile::tempdir().expect("a temporary folder");
        let library = preload::compile(folder.path(), "names", include_str!("../preload/names.c"));
        let server = Self { library: library.expect("cc can be run: install a C compiler"), folder };
        server.set_up(true);
        server
    }

    fn file(&self) -> PathBuf {
        self.folder.path().join("is-up")
    }

    /// The environment variables for a node, for [`Node::set_environment`](crate::Node::set_environment).
    pub fn environment(&self) -> [(&'static str, OsString); 2] {
        [("LD_PRELOAD", self.library.clone().into()), ("NAMES_FILE", self.file().into())]
    }

    /// Starts or stops the server.
    pub fn set_up(&self, is_up: bool) {
        let done = if is_up { fs::write(self.file(), "") } else { fs::remove_file(self.file()) };
        done.expect("a file in the folder");
    }
}
