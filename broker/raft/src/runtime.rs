//! tokio for openraft, with two differences: its tasks belong to the node, and the first shard may run them.
//!
//! openraft does not watch the tasks that replicate, apply and keep time. After a panic of one, the node would continue without it.

use std::time::Duration;

use carillon_system::{Tasks, lending::lendable};
use futures_util::FutureExt as _;
use openraft::{AsyncRuntime, OptionalSend, impls::TokioRuntime};

tokio::task_local! {
    /// One process can have several nodes.
    static TASKS: Tasks;
}

/// Runs a future. The tasks that openraft starts from it, and their tasks, belong to `tasks`.
pub(super) async fn with_tasks<T>(tasks: Tasks, future: impl Future<Output = T>) -> T {
    TASKS.scope(tasks, future).await
}

/// openraft's runtime.
#[derive(Debug)]
pub struct WatchedRuntime(TokioRuntime);

impl AsyncRuntime for WatchedRuntime {
    type JoinError = tokio::task::JoinError;
    type JoinHandle<T: OptionalSend + 'static> = tokio::task::JoinHandle<T>;
    type Timeout<R, T: Future<Output = R> + OptionalSend> = tokio::time::Timeout<T>;
    type Mutex<T: OptionalSend + 'static> = <TokioRuntime as AsyncRuntime>::Mutex<T>;
    type Sleep = <TokioRuntime as AsyncRuntime>::Sleep;
    type Instant = <TokioRuntime as AsyncRuntime>::Instant;
    type TimeoutError = <TokioRuntime as AsyncRuntime>::TimeoutError;
    type ThreadLocalRng = <TokioRuntime as AsyncRuntime>::ThreadLocalRng;
    type Mpsc = <TokioRuntime as AsyncRuntime>::Mpsc;
    type Watch = <TokioRuntime as AsyncRuntime>::Watch;
    type Oneshot = <TokioRuntime as AsyncRuntime>::Oneshot;

    fn spawn<T>(future: T) -> Self::JoinHandle<T::Output>
    where
        T: Future + OptionalSend + 'static,
        T::Output: OptionalSend + 'static,
    {
        let tasks = TASKS.try_with(Tasks::clone).unwrap_or_default();
        tasks.spawn("Raft", lendable(with_tasks(tasks.clone(), future.boxed())))
    }

    fn sleep(time: Duration) -> Self::Sleep {
        TokioRuntime::sleep(time)
    }

    fn sleep_until(end: Self::Instant) -> Self::Sleep {
        TokioRuntime::sleep_until(end)
    }

    fn timeout<R, F: Future<Output = R> + OptionalSend>(time: Duration, future: F) -> Self::Timeout<R, F> {
        TokioRuntime::timeout(time, future)
    }

    fn timeout_at<R, F: Future<Output = R> + OptionalSend>(
        end: Self::Instant,
        future: F,
    ) -> Self::Timeout<R, F> {
        TokioRuntime::timeout_at(end, future)
    }

    fn is_panic(error: &Self::JoinError) -> bool {
        TokioRuntime::is_panic(error)
    }

    fn thread_rng() -> Self::ThreadLocalRng {
        TokioRuntime::thread_rng()
    }

    fn new(threads: usize) -> Self {
        Self(TokioRuntime::new(threads))
    }

    fn block_on<F: Future<Output = T>, T>(&mut self, future: F) -> T {
        self.0.block_on(future)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_panic_in_a_task_of_a_task_is_reported() {
        let tasks = Tasks::default();
        let core = async { drop(WatchedRuntime::spawn(async { panic!("this test causes it") })) };
        with_tasks(tasks.clone(), async { drop(WatchedRuntime::spawn(core)) }).await;
        assert_eq!(tasks.failed().await, "Raft");
    }
}
