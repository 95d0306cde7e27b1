//! The commands of the binary.

use std::path::PathBuf;

use carillon_bench::BenchSettings;
use clap::{Parser, Subcommand};

use super::{
    AdminSettings, BackupSettings, BridgeArgs, ClientsSettings, CompletionShell, DevSettings, DoctorSettings,
    LogLevelSettings, PublishSettings, RedisCliArgs, RescueSettings, RestoreSettings, SettingFlags,
    SidecarFlags, StatusSettings, SubscribeSettings, SubscribersSettings, TraceSettings, overview,
};
use crate::demo::DemoSettings;

/// A pub/sub broker that speaks Redis's protocol.
#[derive(Debug, Parser)]
#[command(name = "carillon", version, args_conflicts_with_subcommands = true, help_template = overview::template())]
pub struct CommandLine {
    /// The command; `serve` by default.
    #[command(subcommand)]
    pub command: Option<Command>,
    /// Settings of `serve`.
    #[command(flatten)]
    pub serve: SettingFlags,
}

/// The commands of the binary.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Run a broker node.
    Serve(Box<SettingFlags>),
    /// Check the settings, and print their values and sources, without starting a node.
    Check {
        /// Do not read the files that the settings name. The chart checks new values before it mounts them.
        #[arg(long, hide = true)]
        without_files: bool,
        /// The settings.
        #[command(flatten)]
        flags: Box<SettingFlags>,
    },
    /// Run beside an application, as a Redis that keeps its connections when a node fails.
    Sidecar(Box<SidecarFlags>),
    /// Rename a corrupt or unwanted data folder, so that the node starts with an empty one.
    SetAside {
        /// The folder.
        #[arg(long, env = "CARILLON_DATA_DIR", default_value = "carillon-data")]
        data_dir: PathBuf,
        /// Do not ask. Without a terminal it never asks.
        #[arg(long)]
        force: bool,
    },
    /// Run a cluster in one process, for development.
    Dev(Box<DevSettings>),
    /// Run three nodes under load, with a page on which you kill a node or cut a link.
    Demo(DemoSettings),
    /// Show the status of a node and its cluster, or of a sidecar.
    Status(StatusSettings),
    /// List the nodes of a cluster.
    Nodes(StatusSettings),
    /// List the clients of a node that are furthest behind or use the most memory.
    Clients(ClientsSettings),
    /// List the subscribers of a channel in the whole cluster.
    Subscribers(SubscribersSettings),
    /// Show recent and new messages of the whole cluster, and who got them.
    Trace(TraceSettings),
    /// Find out why events do not arrive, or what your present Redis is used for.
    Doctor(Box<DoctorSettings>),
    /// Change the log level of a running node.
    LogLevel(LogLevelSettings),
    /// Stop a node in order, or wait until the clients of a sidecar have left it.
    Drain(AdminSettings),
    /// Save the keys, users and limits of a cluster in a file, while it serves.
    Backup(BackupSettings),
    /// Replace the keys, users and limits of a cluster by those of a backup.
    Restore(RestoreSettings),
    /// Form a new cluster from a running node whose majority is lost for good.
    Rescue(RescueSettings),
    /// Publish to a channel and print the number of receivers.
    Pub(Box<PublishSettings>),
    /// Subscribe to channels and print one message a line, until Ctrl-C.
    Sub(Box<SubscribeSettings>),
    /// Join the pub/sub of two brokers, to move applications while both are in use.
    Bridge(Box<BridgeArgs>),
    /// Measure servers under load.
    Bench(Box<BenchSettings>),
    /// Run a node with the arguments of redis-server and the variables of its images.
    RedisServer {
        /// A redis.conf, then directives such as `--requirepass PASSWORD`.
        #[arg(allow_hyphen_values = true, trailing_var_arg = true)]
        args: Vec<String>,
    },
    /// Send commands like redis-cli, for health checks.
    RedisCli(Box<RedisCliArgs>),
    /// Let the old sidecars of a `DaemonSet` keep their last clients. The manifests run this in a pod.
    #[command(hide = true)]
    RetireSidecars {
        /// The name of the `DaemonSet`, in the namespace of this pod.
        name: String,
    },
    /// Print a completion script for a shell.
    Completions {
        /// The shell.
        shell: CompletionShell,
    },
    /// Print the man page.
    Man,
}
