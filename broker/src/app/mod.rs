//! The composition root: the only folder that knows every layer.

mod admin_api;
#[cfg_attr(not(feature = "admin"), path = "no_admin_port.rs")]
mod admin_port;
mod census;
mod clients;
mod cluster_thread;
mod cluster_users;
mod configured_users;
#[cfg(feature = "admin")]
mod data_api;
mod embedded;
mod history;
mod in_process;
mod member;
#[cfg(feature = "admin")]
mod metrics;
mod node_builder;
#[cfg_attr(not(feature = "service"), expect(dead_code, reason = "a service reads certificates again"))]
mod ports;
mod recorder;
#[cfg(feature = "admin")]
mod restore;
#[cfg(feature = "admin")]
mod restore_settings;
#[cfg(feature = "service")]
mod service;
#[cfg(feature = "admin")]
mod trace;
#[cfg_attr(not(feature = "service"), expect(dead_code, reason = "a service reads passwords again"))]
mod users;

use std::io;

use carillon_cluster::StartError;
use carillon_config::{Settings, SettingsError};
use carillon_mesh::quic::EndpointError;
use carillon_raft::{RaftStartError, store::DiskError};
use carillon_server::{ListenError, TlsError};
use carillon_system::Contents;

#[cfg(feature = "admin")]
use crate::admin::AdminError;

pub use embedded::Broker;
pub use in_process::InProcess;
#[cfg(feature = "service")]
pub use member::election_warning;
#[cfg(feature = "service")]
pub use service::{check, serve_here, serve_here_with, sidecar_here};
pub(crate) use users::AccessError;

/// Why a node did not start, or ended with an error.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RunError {
    /// Contradictory settings.
    #[error(transparent)]
    Settings(#[from] SettingsError),
    /// The client port cannot listen.
    #[error(transparent)]
    Listen(#[from] ListenError),
    /// The users or passwords are invalid.
    #[error(transparent)]
    Access(#[from] AccessError),
    /// The client port's certificates.
    #[error(transparent)]
    Tls(#[from] TlsError),
    /// The admin port cannot listen.
    #[cfg(feature = "admin")]
    #[error(transparent)]
    Admin(#[from] AdminError),
    /// The peer port cannot listen, or its credentials are invalid.
    #[error(transparent)]
    Endpoint(#[from] EndpointError),
    /// The data folder cannot be used.
    #[error(transparent)]
    Disk(#[from] DiskError),
    /// The membership has failed.
    #[error(transparent)]
    Cluster(#[from] StartError),
    /// The data folder is corrupt, and no other node has its data. Only its owner may set it aside.
    #[error(
        "{error}; 'carillon set-aside --data-dir {path}' \
         renames it, so that the node starts with an empty one"
    )]
    Corrupt {
        /// The problem.
        error: DiskError,
        /// The folder.
        path: String,
    },
    /// A node without a cluster was started on the data folder of a member.
    #[error(
        "the data folder {path} belongs to a member of a cluster, and a node without --peer-addr would serve without its keys and users; \
         to keep them, start this node with its earlier settings, run 'carillon rescue' if the other nodes are lost, and then \
         'carillon backup' for a node with another --data-dir; to start empty, run 'carillon set-aside --data-dir {path}'{}",
        if *has_run_alone { ". A node has also run alone on this folder: to keep what that has stored, first make a backup with version 0.4.0" } else { "" }
    )]
    FolderOfMember {
        /// The folder.
        path: String,
        /// It also has keys or users of a single node. Versions up to 0.3.0 allowed that.
        has_run_alone: bool,
    },
    /// A write to the disk has failed.
    #[error("cannot write to the data folder; the node stops because it cannot store what it acknowledges")]
    DiskFailed,
    /// The node was stopped before it accepted clients.
    #[error("the node was stopped before it accepted clients")]
    Ended,
    /// The runtime of the node has ended before the node.
    #[error("the node's runtime has ended; shut the node down before its runtime")]
    RuntimeEnded,
    /// A task of the node has panicked, which is a bug in Carillon.
    #[error("the node panicked: {0}")]
    Panicked(String),
    /// The file of a setting is unreadable or invalid.
    #[error("{setting} {file}: {error}")]
    File {
        /// The setting.
        setting: &'static str,
        /// The setting's value.
        file: Contents,
        /// The problem.
        error: io::Error,
    },
    /// A sidecar cannot run with its settings.
    #[error("{0}")]
    Sidecar(String),
    /// Another error of the system.
    #[error("the system denied a resource that the node needs: {0}")]
    Io(#[from] io::Error),
}

impl RunError {
    fn corrupt(error: DiskError, settings: &Settings) -> Self {
        Self::Corrupt { error, path: settings.data_dir.display().to_string() }
    }

    /// The damage of the data folder, whichever part of the node has found it. Any other error stays.
    fn into_damage(self) -> Result<DiskError, Self> {
        match self {
            Self::Disk(error @ DiskError::Corrupt { .. })
            | Self::Cluster(
                StartError::Disk(error @ DiskError::Corrupt { .. })
                | StartError::Raft(RaftStartError::Disk(error @ DiskError::Corrupt { .. })),
            ) => Ok(error),
            other => Err(other),
        }
    }

    /// The exit code, from sysexits.h: 64 for settings, 70 for a corrupt store, otherwise 1.
    pub fn exit_code(&self) -> u8 {
        match self {
            Self::Settings(_)
            | Self::Sidecar(_)
            | Self::FolderOfMember { .. }
            | Self::Access(_)
            | Self::Tls(_)
            | Self::File { .. }
            | Self::Endpoint(EndpointError::Credentials(_)) => 64,
            Self::Corrupt { .. } => 70,
            _ => 1,
        }
    }
}
