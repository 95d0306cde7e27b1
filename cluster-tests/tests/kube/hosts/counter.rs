//! The Rust client publishes numbers, and counts them at another address.

use std::{
    sync::{Arc, Mutex},
    time::{Duration, Instant},
};

use carillon_client::{Client, Event};
use tokio::runtime::Runtime;

use crate::namespace::wait_until;
use crate::users::Count;

const INTERVAL: Duration = Duration::from_millis(200);

#[derive(Default)]
struct Seen {
    sent: u64,
    received: Vec<(u64, Instant)>,
}

/// Runs until its runtime ends.
pub(super) struct Counter(Arc<Mutex<Seen>>);

impl Counter {
    pub(super) fn start(runtime: &Runtime, from: &str, to: &str) -> Self {
        let _inside = runtime.enter();
        let [publisher, subscriber] = [from, to].map(|url| Client::new(url).expect("an address"));
        let channel = format!("numbers-{}", fastrand::u64(..));
        let mut numbers = runtime.block_on(subscriber.subscribe([&channel])).expect("subscribes");
        let counter = Self(Arc::default());
        let seen = Arc::clone(&counter.0);
        runtime.spawn(async move {
            let _subscriber = subscriber;
            while let Some(event) = numbers.next().await {
                if let Event::Message(message) = event.expect("the subscription lasts") {
                    let number = String::from_utf8_lossy(&message.payload).parse().expect("a number");
                    seen.lock().expect("not poisoned").received.push((number, Instant::now()));
                }
            }
        });
        let seen = Arc::clone(&counter.0);
        runtime.spawn(async move {
            for number in 1..u64::MAX {
                seen.lock().expect("not poisoned").sent = number;
                publisher.publish(&channel, number.to_string()).await.expect("a server takes it");
                tokio::time::sleep(INTERVAL).await;
            }
        });
        counter.count();
        counter
    }

    /// Waits until a new number has arrived, and counts from the first one that did.
    pub(super) fn count(&self) -> Count {
        let seen = || self.0.lock().expect("not poisoned");
        let sent = seen().sent;
        wait_until("a new number arrives", || seen().received.last().is_some_and(|(last, _)| *last > sent));
        let mut count = Count { sent, ..Count::default() };
        for pair in seen().received.windows(2) {
            let ((before, since), (number, at)) = (pair[0], pair[1]);
            count.lost += number.saturating_sub(before + 1);
            count.twice += u64::from(number == before);
            count.reordered += u64::from(number < before);
            count.pause_ms = count.pause_ms.max((at - since).as_millis() as u64);
        }
        count
    }
}
