//! What was lost lately: refused changes, evicted keys, messages that were too long, and sidecars. Each is a trouble for some minutes, and a metric.

use std::{
    sync::Mutex,
    time::{Duration, Instant},
};

use carillon_status::Trouble;
use carillon_system::lock::lock;

/// As long as the alerts look back.
const TROUBLE_TIME: Duration = Duration::from_mins(5);

/// Shortest time between two lines of the log about one kind.
const LOG_PAUSE: Duration = Duration::from_mins(1);

/// The kinds, each with a counter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Loss {
    /// A change of keys has got an error.
    Refusal,
    /// A string was evicted.
    String,
    /// An entry of a stream was evicted.
    Entry,
    /// A whole stream was evicted, which only happens until all nodes are upgraded from 0.4.0.
    Stream,
    /// A reader was closed for an evicted entry.
    Reader,
    /// A message was too long.
    Message,
    /// A sidecar has ended without handing its subscribers over.
    Sidecar,
}

#[derive(Debug)]
struct Record {
    loss: Loss,
    count: u64,
    last: (Instant, Trouble),
    logged: Instant,
}

/// The losses since the start of this node.
#[derive(Debug, Default)]
pub struct Losses(Mutex<Vec<Record>>);

impl Losses {
    pub(crate) fn note(&self, loss: Loss, count: u64, trouble: Trouble) {
        let (mut records, now) = (lock(&self.0), Instant::now());
        let earlier = records.extract_if(.., |record| record.loss == loss).next();
        let logged =
            earlier.as_ref().map(|earlier| earlier.logged).filter(|logged| now < *logged + LOG_PAUSE);
        if logged.is_none() {
            carillon_status::log!(trouble);
        }
        let count = count + earlier.map_or(0, |earlier| earlier.count);
        records.push(Record { loss, count, last: (now, trouble), logged: logged.unwrap_or(now) });
    }

    /// How many of a kind there were.
    pub fn count(&self, loss: Loss) -> u64 {
        lock(&self.0).iter().find(|record| record.loss == loss).map_or(0, |record| record.count)
    }

    pub(crate) fn troubles(&self) -> Vec<Trouble> {
        let records = lock(&self.0);
        let recent = records.iter().map(|record| &record.last).filter(|(at, _)| at.elapsed() < TROUBLE_TIME);
        recent.map(|(_, trouble)| trouble.clone()).collect()
    }
}
