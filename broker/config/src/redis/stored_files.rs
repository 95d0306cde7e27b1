//! The files in which a Redis has left its keys. A node does not read them, and must not start empty in their place.

use std::path::{Path, PathBuf};

use crate::ConfigError;

/// The directives that name them, each with Redis's default.
const NAMES: [(&str, &str); 3] =
    [("dbfilename", "dump.rdb"), ("appenddirname", "appendonlydir"), ("appendfilename", "appendonly.aof")];

/// Where they are in a volume: directly, or as in Bitnami's images.
const IN_VOLUME: [&str; 3] = ["", "redis/data", "valkey/data"];

/// Where the directives so far put them.
#[derive(Clone, Default)]
pub(crate) struct StoredFiles {
    /// Empty for the working directory.
    folder: PathBuf,
    names: [Option<String>; NAMES.len()],
}

impl StoredFiles {
    pub(super) fn note(&mut self, directive: &str, value: &str) {
        if directive == "dir" {
            self.folder = value.into();
        } else if let Some(at) = NAMES.iter().position(|(name, _)| *name == directive) {
            self.names[at] = Some(value.to_owned());
        }
    }

    /// Fails if a node with this data folder has never run, and such a file exists.
    pub(crate) fn check(&self, data_dir: &Path) -> Result<(), ConfigError> {
        if data_dir.join("format").exists() {
            return Ok(());
        }
        // The image gives a node this folder in the volume of a Redis.
        let volume = data_dir.parent().filter(|_| data_dir.ends_with("carillon"));
        let folders = volume.into_iter().flat_map(|volume| IN_VOLUME.map(|folder| volume.join(folder)));
        let names =
            NAMES.iter().zip(&self.names).map(|((_, default), given)| given.as_deref().unwrap_or(default));
        let paths = folders
            .chain([self.folder.clone()])
            .flat_map(|folder| names.clone().map(move |name| folder.join(name)));
        let found: std::collections::BTreeSet<_> =
            paths.filter_map(|path| Some(path.canonicalize().ok()?.display().to_string())).collect();
        if found.is_empty() {
            return Ok(());
        }
        Err(ConfigError::Redis {
            place: Vec::from_iter(found).join(" and "),
            what: "Carillon cannot read the keys that Redis has stored there, and would start without them. If you do not need them, \
                move that away or use an empty volume. If you do, keep that Redis behind a sidecar with --keys-at (docs/KEYS_AT.md)"
                .to_owned(),
        })
    }
}
