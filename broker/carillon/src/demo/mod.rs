//! `carillon demo`: three nodes under a small load, and a page on which a visitor causes faults.
//!
//! The nodes are processes with default times, a kill is SIGKILL, and the counters come from ordinary clients.

mod ledger;
mod links;
mod load;
mod mistake;
mod node;
mod page;
mod stage;

use std::{io, net::Ipv4Addr, process::ExitStatus, sync::Arc, time::Duration};

use carillon_client::{AddressError, ClientError};
use clap::Args;
use tokio::{
    net::TcpListener,
    sync::{mpsc, watch},
    task::{JoinError, JoinSet},
};

use self::stage::Stage;
use crate::{cli::print_line, stop_signal::stop_signal};

pub use node::end_with_demo;

/// The smallest cluster that survives a fault. The load has as many clients.
const NODES: usize = 3;

/// The demo ends when one of these tasks fails.
type DemoTasks = JoinSet<Result<!, DemoError>>;

/// Settings of `carillon demo`.
#[derive(Args, Clone, Copy, Debug)]
pub struct DemoSettings {
    /// Port of the page, on 127.0.0.1; 0 for any free port.
    #[arg(long, default_value_t = 9378)]
    pub port: u16,
    /// Run one of the demo's nodes.
    #[arg(long, hide = true)]
    pub as_node: bool,
}

/// Why the demo cannot continue.
#[derive(Debug, thiserror::Error)]
pub enum DemoError {
    /// The page's port is not available.
    #[error("cannot listen on port {0}: {1}; choose another one with --port")]
    Listen(u16, io::Error),
    /// The cluster did not form.
    #[error("the nodes formed no cluster within {0:?}; allow UDP on 127.0.0.1, and start the demo again")]
    NoCluster(Duration),
    /// A node has ended unexpectedly.
    #[error("node {0} has ended ({1}); start the demo again")]
    NodeEnded(&'static str, ExitStatus),
    /// A client has given up.
    #[error("a client has failed: {0}; start the demo again")]
    Client(#[from] Box<ClientError>),
    /// The client rejects the address of a node.
    #[error(transparent)]
    Address(#[from] AddressError),
    /// A bug.
    #[error("{0}; please report this")]
    Panicked(#[from] JoinError),
    /// An error of the system.
    #[error("the system denied a process, a socket or a temporary file: {0}")]
    Io(#[from] io::Error),
}

/// Runs the demo until SIGINT or SIGTERM. Leaves no process and no file.
pub fn run(settings: DemoSettings) -> Result<(), DemoError> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    carillon_system::block_on(&runtime, async {
        let stop = stop_signal()?;
        tokio::select! {
            () = stop => Ok(()),
            failed = show(settings.port) => failed,
        }
    })
}

async fn show(port: u16) -> Result<(), DemoError> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port)).await;
    let listener = listener.map_err(|error| DemoError::Listen(port, error))?;
    let mut tasks = DemoTasks::new();
    let mut stage = Stage::start(&mut tasks).await?;
    let ledger = Arc::default();
    load::start(&stage.client_addrs(), &ledger, &mut tasks).await?;
    let (faults, wanted) = mpsc::channel(1);
    let (scenes, scene) = watch::channel(stage.scene());
    print_line(&format!(
        "Three nodes run, and three clients exchange events.\n\n  Open  http://{}/\n  Stop  Ctrl-C\n\n\
         For your own application at redis://localhost:6379, run in another terminal:\n\n  carillon sidecar --to {}\n",
        listener.local_addr()?,
        stage.client_addrs().join(",")
    ));
    tokio::select! {
        served = axum::serve(listener, page::routes(scene, ledger, faults)) => Ok(served?),
        failed = stage.run(wanted, scenes) => failed.map(drop),
        Some(failed) = tasks.join_next() => failed?.map(drop),
    }
}
