//! A sleeping thread lends its tasks to another one, which is awake anyway.
//!
//! A node's control plane has a thread of its own, but its datagrams and clients are on the first shard. Each of them would wake one thread
//! for the other, which costs more than the work.
//!
//! - The two threads never run the lender's tasks at the same time, so those can rely on having one thread.
//! - Timers, new tasks and tasks that are not [`lendable`] stay with the lender. When it wakes up, it takes back what the borrower has not begun.
//! - If the work is more than a moment's, or the borrower [is busy](decline), it returns the work, and takes none for a while.

use std::{
    cell::{Cell, RefCell},
    collections::VecDeque,
    future::poll_fn,
    io,
    panic::{AssertUnwindSafe, catch_unwind, resume_unwind},
    pin::Pin,
    sync::{
        Arc, Mutex, OnceLock, Weak,
        atomic::{AtomicBool, Ordering},
    },
    task::{Context, Poll, Wake, Waker},
    thread::{self, ThreadId},
    time::{Duration, Instant},
};

use tokio::{
    runtime::{Builder, Handle, Runtime},
    sync::{Notify, oneshot},
};

use crate::lock::lock;

/// After this time, the borrower begins no further task: its own work waits.
const BORROWED_TIME_MAX: Duration = Duration::from_millis(1);

/// How long the lender then keeps its tasks.
const PAUSE: Duration = Duration::from_millis(100);

thread_local! {
    /// Set on the lender's thread, where every task begins.
    static LENDER: RefCell<Weak<Lender>> = const { RefCell::new(Weak::new()) };
    /// Set on the borrower's thread.
    static DECLINES: Cell<bool> = const { Cell::new(false) };
}

/// The tasks that one thread lends to another.
#[derive(Debug, Default)]
pub struct Lender {
    home: OnceLock<(ThreadId, Handle)>,
    offer: Mutex<Offer>,
    offered: Notify,
    /// Locked while the borrower runs tasks.
    borrowed: Mutex<()>,
}

#[derive(Debug, Default)]
struct Offer {
    /// The borrower takes tasks from this time on; `None` without one.
    wanted_from: Option<Instant>,
    /// The lender sleeps, and the borrower takes tasks.
    is_open: bool,
    ready: VecDeque<Arc<Task>>,
}

impl Lender {
    /// Builds the runtime of the lender. Call it on the thread that will run it.
    pub fn runtime(self: &Arc<Self>) -> io::Result<Runtime> {
        let while_alive = |hook: fn(&Self)| {
            let lender = Arc::downgrade(self);
            move || lender.upgrade().iter().for_each(|lender| hook(lender))
        };
        let runtime = Builder::new_current_thread()
            .enable_all()
            .on_thread_park(while_alive(Self::fall_asleep))
            .on_thread_unpark(while_alive(Self::wake_up))
            .build()?;
        self.home.get_or_init(|| (thread::current().id(), runtime.handle().clone()));
        LENDER.set(Arc::downgrade(self));
        Ok(runtime)
    }

    /// The borrower's task, which never ends.
    pub async fn borrow(self: Arc<Self>) {
        struct Borrowing<'a>(&'a Lender);
        impl Drop for Borrowing<'_> {
            fn drop(&mut self) {
                self.0.take_back(|offer| offer.wanted_from = None);
            }
        }
        let _borrowing = Borrowing(&self);
        lock(&self.offer).wanted_from = Some(Instant::now());
        loop {
            self.offered.notified().await;
            if DECLINES.take() {
                self.pause();
            } else {
                self.run_ready();
            }
        }
    }

    fn run_ready(&self) {
        let Some((_, runtime)) = self.home.get() else { return };
        let (_borrowed, _runtime) = (lock(&self.borrowed), runtime.enter());
        let (began, next) = (Instant::now(), || lock(&self.offer).ready.pop_front());
        while let Some(task) = next() {
            task.is_offered.store(false, Ordering::SeqCst);
            if task.run().is_ready() {
                task.wake_at_home();
            }
            if began.elapsed() > BORROWED_TIME_MAX {
                self.pause();
            }
        }
    }

    fn pause(&self) {
        self.take_back(|offer| offer.wanted_from = Some(Instant::now() + PAUSE));
    }

    fn fall_asleep(&self) {
        let mut offer = lock(&self.offer);
        offer.is_open = offer.wanted_from.is_some_and(|from| from <= Instant::now());
    }

    fn wake_up(&self) {
        self.take_back(|_| {});
        drop(lock(&self.borrowed));
    }

    /// Lends nothing until the lender falls asleep again.
    fn take_back(&self, change: impl FnOnce(&mut Offer)) {
        let mut offer = lock(&self.offer);
        change(&mut offer);
        offer.is_open = false;
        let ready = std::mem::take(&mut offer.ready);
        drop(offer);
        for task in ready {
            task.is_offered.store(false, Ordering::SeqCst);
            task.wake_at_home();
        }
    }

    /// Returns false if the task must run at home.
    fn offer(&self, task: &Arc<Task>) -> bool {
        // Its timers expire before the lender counts as awake.
        let is_at_home = self.home.get().is_none_or(|(home, _)| *home == thread::current().id());
        let mut offer = lock(&self.offer);
        if is_at_home || !offer.is_open {
            return false;
        }
        if !task.is_offered.swap(true, Ordering::SeqCst) {
            offer.ready.push_back(Arc::clone(task));
            drop(offer);
            self.offered.notify_one();
        }
        true
    }
}

/// This thread has enough work of its own. If it is a borrower, it returns the next tasks.
pub fn decline() {
    DECLINES.set(true);
}

/// A future that either thread can poll.
struct Task {
    lender: Weak<Lender>,
    state: Mutex<TaskState>,
    /// Of the task in the lender's runtime that waits for it.
    home: Mutex<Waker>,
    is_offered: AtomicBool,
}

enum TaskState {
    Running(Pin<Box<dyn Future<Output = ()> + Send>>),
    /// With its panic, which continues at home.
    Ended(thread::Result<()>),
}

impl std::fmt::Debug for Task {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("Task").finish_non_exhaustive()
    }
}

impl Task {
    fn run(self: &Arc<Self>) -> Poll<()> {
        let mut state = lock(&self.state);
        if let TaskState::Running(future) = &mut *state {
            let waker = Waker::from(Arc::clone(self));
            match catch_unwind(AssertUnwindSafe(|| future.as_mut().poll(&mut Context::from_waker(&waker)))) {
                Ok(Poll::Pending) => return Poll::Pending,
                ended => *state = TaskState::Ended(ended.map(drop)),
            }
        }
        Poll::Ready(())
    }

    fn wake_at_home(&self) {
        lock(&self.home).wake_by_ref();
    }

    /// Ends the future, whose wakers would keep it alive. Returns its last state.
    fn end(&self) -> TaskState {
        std::mem::replace(&mut lock(&self.state), TaskState::Ended(Ok(())))
    }
}

impl Wake for Task {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        if !self.lender.upgrade().is_some_and(|lender| lender.offer(self)) {
            self.wake_at_home();
        }
    }
}

/// Runs a future, on the borrower's thread whenever that saves a wake-up. It must not block, and no step may take long.
/// Outside of a [`Lender`]'s runtime, it only runs the future.
///
/// # Panics
///
/// If the future does.
pub async fn lendable<T: Send + 'static>(future: impl Future<Output = T> + Send + 'static) -> T {
    let (done, output) = oneshot::channel();
    run_lendable(Box::pin(async { drop(done.send(future.await)) })).await;
    output.await.expect("the future has ended")
}

async fn run_lendable(future: Pin<Box<dyn Future<Output = ()> + Send>>) {
    struct Owned(Arc<Task>);
    impl Drop for Owned {
        fn drop(&mut self) {
            drop(self.0.end());
        }
    }
    let task = Owned(Arc::new(Task {
        lender: LENDER.with_borrow(Weak::clone),
        state: Mutex::new(TaskState::Running(future)),
        home: Mutex::new(Waker::noop().clone()),
        is_offered: AtomicBool::new(false),
    }));
    poll_fn(|context| {
        lock(&task.0.home).clone_from(context.waker());
        task.0.run()
    })
    .await;
    if let TaskState::Ended(Err(panic)) = task.0.end() {
        resume_unwind(panic);
    }
}

#[expect(clippy::disallowed_methods, reason = "a test needs no other tasks")]
#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    /// A lender's thread whose task runs each job that it gets.
    struct Home {
        lender: Arc<Lender>,
        jobs: tokio::sync::mpsc::UnboundedSender<Box<dyn FnOnce() + Send>>,
        thread: thread::JoinHandle<()>,
    }

    impl Home {
        /// With the borrower on the runtime of the test.
        async fn start() -> Self {
            let lender = Arc::new(Lender::default());
            tokio::spawn(Arc::clone(&lender).borrow());
            tokio::task::yield_now().await;
            let (jobs, mut waiting) = tokio::sync::mpsc::unbounded_channel::<Box<dyn FnOnce() + Send>>();
            let work = lendable(async move {
                while let Some(job) = waiting.recv().await {
                    job();
                }
            });
            let own = Arc::clone(&lender);
            Self { lender, jobs, thread: thread::spawn(move || own.runtime().unwrap().block_on(work)) }
        }

        /// Waits until the lender lends. It decides that only when it falls asleep.
        fn sleeps(&self) {
            while !lock(&self.lender.offer).is_open {
                self.wake();
                thread::sleep(Duration::from_millis(10));
            }
        }

        fn wake(&self) {
            self.lender.home.get().iter().for_each(|(_, runtime)| drop(runtime.spawn(async {})));
        }

        /// Runs a job that takes this long, and returns its thread.
        async fn run(&self, time: Duration) -> ThreadId {
            let (done, thread) = oneshot::channel();
            let job = move || {
                thread::sleep(time);
                done.send(thread::current().id()).unwrap();
            };
            self.jobs.send(Box::new(job)).unwrap();
            thread.await.unwrap()
        }

        /// The same on this thread. The lender can wake up for no reason, and then runs the job itself.
        async fn run_borrowed(&self, time: Duration) {
            for _ in 0..10 {
                self.sleeps();
                if self.run(time).await == thread::current().id() {
                    return;
                }
            }
            panic!("the borrower gets no job");
        }
    }

    #[tokio::test]
    async fn the_borrower_runs_a_task_and_pauses_after_a_long_step() {
        let home = Home::start().await;
        home.run_borrowed(2 * BORROWED_TIME_MAX).await;
        assert_eq!(home.run(Duration::ZERO).await, home.thread.thread().id());
        home.run_borrowed(Duration::ZERO).await;
    }

    /// Beside many changes of keys, messages took twice as long.
    #[tokio::test]
    async fn a_busy_borrower_returns_a_task() {
        let home = Home::start().await;
        home.sleeps();
        decline();
        assert_eq!(home.run(Duration::ZERO).await, home.thread.thread().id());
    }

    #[tokio::test]
    async fn the_lender_takes_tasks_back_from_a_stalled_borrower() {
        let (home, (done, ran)) = (Home::start().await, mpsc::channel());
        home.sleeps();
        home.jobs.send(Box::new(move || done.send(()).unwrap())).unwrap();
        home.wake();
        ran.recv_timeout(Duration::from_secs(10)).expect("it runs although this thread is blocked");
    }

    #[tokio::test]
    async fn the_lender_runs_nothing_during_a_step_of_the_borrower() {
        let (home, (done, ran)) = (Home::start().await, oneshot::channel());
        home.sleeps();
        let job = move || {
            let (begun, has_begun) = mpsc::channel();
            let other = tokio::spawn(async move { begun.send(()) });
            done.send((has_begun.recv_timeout(Duration::from_millis(100)).is_ok(), other)).unwrap();
        };
        home.jobs.send(Box::new(job)).unwrap();
        let (has_overlapped, other) = ran.await.unwrap();
        assert!(!has_overlapped);
        assert!(other.await.is_ok(), "it runs afterwards");
    }

    #[tokio::test]
    async fn a_panic_ends_the_task_and_not_the_borrower() {
        let (home, (held, dropped)) = (Home::start().await, oneshot::channel::<()>());
        home.sleeps();
        home.jobs.send(Box::new(move || panic!("this test causes it: {held:?}"))).unwrap();
        dropped.await.unwrap_err();
        home.thread.join().unwrap_err();
        assert!(lock(&home.lender.offer).wanted_from.is_some());
    }
}
