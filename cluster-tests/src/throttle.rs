//! Limits the processor time of a process, as a container's limit does: it runs for a part of each period.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    thread::{self, JoinHandle},
    time::Duration,
};

use rustix::process::{Pid, Signal, kill_process};

/// The period of Linux's own limit (`cpu.max` in cgroups(7)).
const PERIOD: Duration = Duration::from_millis(100);

/// A limit for one process. Dropping it lets the process run.
#[derive(Debug)]
pub(crate) struct Throttle {
    is_over: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

impl Throttle {
    /// Lets a child of this process run for this part of the time.
    pub(crate) fn start(pid: u32, percent: u32) -> Self {
        let pid = i32::try_from(pid).ok().and_then(Pid::from_raw).expect("a process id");
        let is_over = Arc::new(AtomicBool::new(false));
        let ends = Arc::clone(&is_over);
        let thread = thread::spawn(move || {
            // The process may have ended.
            let tell = |signal| {
                let _ = kill_process(pid, signal);
            };
            while !ends.load(Ordering::Relaxed) {
                let runs = PERIOD * percent / 100;
                tell(Signal::CONT);
                thread::sleep(runs);
                tell(Signal::STOP);
                thread::sleep(PERIOD.saturating_sub(runs));
            }
            tell(Signal::CONT);
        });
        Self { is_over, thread: Some(thread) }
    }
}

impl Drop for Throttle {
    fn drop(&mut self) {
        self.is_over.store(true, Ordering::Relaxed);
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}
