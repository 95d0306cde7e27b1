//! The tasks of a node, none of which may disappear.
//!
//! The runtime catches the panic of a task, and the others continue. Without this, a node that has lost its Raft or the task that writes to
//! its clients would still report that it is ready.

use std::pin::Pin;

use tokio::{sync::watch, task::JoinHandle};

/// Watches the tasks of a node. If one fails, the node has to end.
#[derive(Clone, Debug, Default)]
pub struct Tasks(watch::Sender<Option<&'static str>>);

/// Reports a task when it is dropped by a panic, or when it has ended although it should not.
struct Guard {
    tasks: Tasks,
    name: &'static str,
    has_ended: bool,
}

// Each task is boxed: otherwise the compiler would repeat tokio's code around it for each type of future.
#[expect(clippy::disallowed_methods, reason = "the only place that may start tasks")]
impl Tasks {
    /// Starts a task that ends at some time. Only its panic is a failure.
    pub fn spawn<F>(&self, name: &'static str, task: F) -> JoinHandle<F::Output>
    where
        F: Future<Output: Send + 'static> + Send + 'static,
    {
        tokio::spawn(self.watch::<dyn Future<Output = _> + Send>(name, Box::pin(task), true))
    }

    /// Starts a task that must run until it is aborted.
    pub fn spawn_endless<F>(&self, name: &'static str, task: F) -> JoinHandle<()>
    where
        F: Future<Output: Send> + Send + 'static,
    {
        let task = Box::pin(async { drop(task.await) });
        tokio::spawn(self.watch::<dyn Future<Output = ()> + Send>(name, task, false))
    }

    /// Like [`spawn`](Self::spawn), on this thread.
    pub fn spawn_local<F>(&self, name: &'static str, task: F) -> JoinHandle<F::Output>
    where
        F: Future<Output: 'static> + 'static,
    {
        tokio::task::spawn_local(self.watch::<dyn Future<Output = _>>(name, Box::pin(task), true))
    }

    /// Like [`spawn_endless`](Self::spawn_endless), on this thread.
    pub fn spawn_local_endless<F>(&self, name: &'static str, task: F) -> JoinHandle<()>
    where
        F: Future + 'static,
    {
        let task = Box::pin(async { drop(task.await) });
        tokio::task::spawn_local(self.watch::<dyn Future<Output = ()>>(name, task, false))
    }

    fn watch<F: Future + ?Sized>(
        &self,
        name: &'static str,
        task: Pin<Box<F>>,
        may_end: bool,
    ) -> impl Future<Output = F::Output> + use<F> {
        let guard = Guard { tasks: self.clone(), name, has_ended: false };
        async move {
            let mut guard = guard;
            let output = task.await;
            guard.has_ended = !may_end;
            output
        }
    }

    /// Waits until a task has failed. Returns its name.
    pub async fn failed(&self) -> &'static str {
        // The sender exists as long as `self`.
        self.0.subscribe().wait_for(Option::is_some).await.ok().and_then(|failed| *failed).unwrap_or_default()
    }
}

impl Drop for Guard {
    fn drop(&mut self) {
        if self.has_ended || std::thread::panicking() {
            tracing::error!(
                task = self.name,
                "a task of this node has failed, which is a bug; the node stops"
            );
            self.tasks.0.send_modify(|failed| _ = failed.get_or_insert(self.name));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_task_that_panics_or_ends_is_reported() {
        let tasks = Tasks::default();
        tasks.spawn("short", async {}).await.unwrap();
        tasks.spawn_endless("aborted", std::future::pending::<()>()).abort();
        assert_eq!(*tasks.0.borrow(), None);
        let panics = async { panic!("this test causes it") };
        tasks.spawn("short", panics).await.unwrap_err();
        assert_eq!(tasks.failed().await, "short");
        let tasks = Tasks::default();
        tasks.spawn_endless("endless", async {}).await.unwrap();
        assert_eq!(tasks.failed().await, "endless");
    }
}
