//! The thread of a member's control plane: leases, Raft, and requests between nodes. Listeners, the admin port and an embedding
//! program run elsewhere, and cannot delay it.
//!
//! Leases share it with openraft on purpose: a member must learn of its own vote for a new leader before it asks the old one again.
//! While the thread sleeps, it [lends](carillon_system::lending) both to the first shard.

use std::{
    io,
    panic::{AssertUnwindSafe, catch_unwind},
    sync::Arc,
    time::Duration,
};

use carillon_config::Settings;
use carillon_raft::store::{Disk, DiskError};
use carillon_system::{chores, lending::Lender};
use tokio::sync::oneshot;

use super::{RunError, member::MemberNode};

/// How long a stopped node waits for a DNS lookup. It cannot be cancelled, and takes half a minute if the server does not answer.
pub(super) const LAST_LOOKUPS_TIME_MAX: Duration = Duration::from_millis(500);

/// Runs a member until it has left after a stop, or cannot continue. Dropping it ends the member without leaving.
pub(super) struct ClusterThread {
    abort: oneshot::Sender<()>,
    /// Sent when no task of the thread is left. `None` after that.
    result: Option<oneshot::Receiver<Result<(), RunError>>>,
}

impl ClusterThread {
    pub(super) fn start(
        member: Arc<MemberNode>,
        settings: Settings,
        disk: Result<Disk, DiskError>,
    ) -> io::Result<Self> {
        let ((abort, aborted), (done, result)) = (oneshot::channel(), oneshot::channel());
        let run = move || {
            chores::start();
            let lender = Arc::new(Lender::default());
            let (runtime, borrowing) = (lender.runtime()?, Arc::clone(&lender).borrow());
            member.node.on_shard(0, |shard| drop(shard.node().tasks.spawn("control plane", borrowing)));
            let running = AssertUnwindSafe(|| {
                carillon_system::block_on(&runtime, run(&member, &settings, disk, aborted))
            });
            let result = catch_unwind(running).unwrap_or_else(|_| {
                member.node.fence();
                member.forget_cluster();
                Err(panicked())
            });
            runtime.shutdown_timeout(LAST_LOOKUPS_TIME_MAX);
            result
        };
        std::thread::Builder::new().name("cluster".to_owned()).spawn(move || done.send(run()))?;
        Ok(Self { abort, result: Some(result) })
    }

    /// Waits until the member has left the cluster or has failed.
    pub(super) async fn ended(&mut self) -> Result<(), RunError> {
        let Some(result) = &mut self.result else { return Ok(()) };
        let result = result.await;
        self.result = None;
        result.unwrap_or_else(|_| Err(panicked()))
    }

    /// Ends the member without leaving, unless it has ended, and waits for that.
    pub(super) async fn end(self) {
        drop(self.abort);
        if let Some(result) = self.result {
            let _ = result.await;
        }
    }
}

fn panicked() -> RunError {
    RunError::Panicked("the thread \"cluster\" has failed".to_owned())
}

async fn run(
    member: &MemberNode,
    settings: &Settings,
    disk: Result<Disk, DiskError>,
    aborted: oneshot::Receiver<()>,
) -> Result<(), RunError> {
    let left = async {
        member.node.stopped().await;
        member.leave(Duration::from_millis(settings.drain_ms)).await;
    };
    let result = tokio::select! {
        result = member.run(settings, disk) => result,
        () = left => Ok(()),
        _ = aborted => {
            member.node.fence();
            Ok(())
        }
    };
    // While Raft runs, the others would follow a leader that grants no leases.
    let cluster = member.cluster.borrow().clone();
    if let Some(cluster) = cluster {
        cluster.stop().await;
    }
    member.forget_cluster();
    result
}
