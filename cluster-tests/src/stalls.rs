//! Records when a test or its nodes had no processor, to distinguish these delays from those of the broker.

use std::{
    collections::HashMap,
    fs,
    path::PathBuf,
    process,
    sync::mpsc::{RecvTimeoutError, Sender, channel},
    thread::{self, JoinHandle},
    time::{Duration, Instant},
};

use crate::{ProcessorWait, history::Stall};

/// Time between two samples.
const SAMPLE: Duration = Duration::from_millis(10);

/// Samples between two searches for new threads.
const LOOK_EVERY: u32 = 20;

/// Watches the threads of this process and the shard threads of its children.
#[derive(Debug)]
pub struct StallWatch {
    end: Sender<()>,
    thread: JoinHandle<Vec<Stall>>,
}

impl StallWatch {
    /// Starts watching.
    pub fn start() -> Self {
        let (end, ended) = channel();
        let thread = thread::spawn(move || {
            let mut threads = HashMap::new();
            let (mut stalls, mut before) = (Vec::new(), Instant::now());
            for sample in 0_u32.. {
                if sample.is_multiple_of(LOOK_EVERY) {
                    find_threads(&mut threads);
                }
                let is_over = ended.recv_timeout(SAMPLE) != Err(RecvTimeoutError::Timeout);
                let now = Instant::now();
                let longest = threads.values_mut().map(Watched::waited).max().unwrap_or_default();
                let late = (now - before).saturating_sub(SAMPLE);
                stalls.push(Stall { from: before, to: now, lost: Duration::ZERO });
                note_wait(&mut stalls, longest.max(late));
                before = now;
                if is_over {
                    break;
                }
            }
            stalls
        });
        Self { end, thread }
    }

    /// Stops watching. Returns all samples in order.
    pub fn finish(self) -> Vec<Stall> {
        drop(self.end);
        self.thread.join().expect("the watch does not panic")
    }
}

/// Linux counts a wait when it ends, so a long one also belongs to the samples before the last.
fn note_wait(stalls: &mut [Stall], mut wait: Duration) {
    for stall in stalls.iter_mut().rev() {
        let part = wait.min(stall.to - stall.from);
        stall.lost = stall.lost.max(part);
        wait = wait.saturating_sub(part);
        if wait.is_zero() {
            break;
        }
    }
}

/// A thread, and how long it had waited for a processor at the last sample.
struct Watched {
    wait: ProcessorWait,
    before: Duration,
}

impl Watched {
    fn waited(&mut self) -> Duration {
        let total = self.wait.total();
        total.saturating_sub(std::mem::replace(&mut self.before, total))
    }
}

fn find_threads(threads: &mut HashMap<PathBuf, Watched>) {
    let own = folders("/proc/self/task");
    let children = folders("/proc").into_iter().filter(|folder| is_child(folder));
    let serving = children.flat_map(|folder| folders(folder.join("task"))).filter(|folder| {
        fs::read_to_string(folder.join("comm")).is_ok_and(|name| name.starts_with("shard-"))
    });
    let found: Vec<PathBuf> = own.into_iter().chain(serving).collect();
    threads.retain(|folder, _| found.contains(folder));
    for folder in found {
        threads.entry(folder).or_insert_with_key(|folder| {
            let wait = ProcessorWait::of_thread(folder);
            Watched { before: wait.total(), wait }
        });
    }
}

fn folders(parent: impl Into<PathBuf>) -> Vec<PathBuf> {
    fs::read_dir(parent.into()).into_iter().flatten().flatten().map(|entry| entry.path()).collect()
}

/// Whether a folder of /proc belongs to a child process.
fn is_child(folder: &std::path::Path) -> bool {
    let status = fs::read_to_string(folder.join("status")).unwrap_or_default();
    let parent = status.lines().find_map(|line| line.strip_prefix("PPid:"));
    parent.is_some_and(|parent| parent.trim().parse() == Ok(process::id()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wait_that_is_longer_than_a_sample_counts_in_full() {
        let start = Instant::now();
        let mut stalls = [0, 1, 2, 3].map(|index| Stall {
            from: start + SAMPLE * index,
            to: start + SAMPLE * (index + 1),
            lost: Duration::ZERO,
        });
        note_wait(&mut stalls, SAMPLE * 5 / 2);
        assert_eq!(stalls.map(|stall| stall.lost), [Duration::ZERO, SAMPLE / 2, SAMPLE, SAMPLE]);
    }
}
