//! The demo's clients. Each publishes numbered events and receives those of all, like a Socket.IO server.

use std::{
    sync::{Arc, Mutex},
    time::{Duration, Instant},
};

use carillon_client::{Client, Event, Subscription};
use carillon_system::lock::lock;

use super::{
    DemoError, DemoTasks,
    ledger::{EventId, Ledger},
    mistake::SERVER_CHANNELS,
};

pub(super) const CHANNEL: &str = "demo";

/// Between the events of one client. It waits for each reply, so this must exceed the grace period of 50 ms.
const INTERVAL: Duration = Duration::from_millis(100);

/// Starts the clients. All subscribe before the first one publishes.
pub(super) async fn start(
    addrs: &[String],
    ledger: &Arc<Mutex<Ledger>>,
    tasks: &mut DemoTasks,
) -> Result<(), DemoError> {
    let mut clients = Vec::new();
    for index in 0..addrs.len() {
        let client = Client::new(&addrs.join(","))?;
        let subscription =
            client.subscribe(SERVER_CHANNELS.into_iter().chain([CHANNEL])).await.map_err(Box::new)?;
        tasks.spawn(receive(index, subscription, Arc::clone(ledger)));
        clients.push(client);
    }
    for (index, client) in clients.into_iter().enumerate() {
        tasks.spawn(publish(index, client, Arc::clone(ledger)));
    }
    Ok(())
}

async fn publish(index: usize, client: Client, ledger: Arc<Mutex<Ledger>>) -> Result<!, DemoError> {
    let mut ticks = tokio::time::interval(INTERVAL);
    let mut number = 0;
    loop {
        let due = ticks.tick().await.into_std();
        lock(&ledger).send((index, number), due, Instant::now());
        // The ledger counts a failed event as lost, unless it arrives.
        let _ = client.publish(CHANNEL, format!("[{index},{number}]")).await;
        number += 1;
    }
}

async fn receive(index: usize, mut events: Subscription, ledger: Arc<Mutex<Ledger>>) -> Result<!, DemoError> {
    loop {
        let event = events.next().await.expect("a subscription returns an error before it ends");
        if let Event::Message(message) = event.map_err(Box::new)?
            && let Ok(id) = serde_json::from_slice::<EventId>(&message.payload)
        {
            lock(&ledger).receive(index, id, Instant::now());
        }
    }
}
