//! Runs examples of the documentation with a real node, on free ports and in a temporary folder.

#![allow(clippy::missing_panics_doc, reason = "a failed expectation is a failed test")]

use std::{error::Error, time::Duration};

use carillon_broker::{Broker, Settings};
use tokio::time::{sleep, timeout};

type Outcome = Result<(), Box<dyn Error>>;

const TIME_MAX: Duration = Duration::from_secs(60);
const NEWS_INTERVAL: Duration = Duration::from_millis(20);

/// Runs an example that starts a node with these settings.
pub fn with_settings(example: impl AsyncFnOnce(Settings) -> Outcome) {
    let (data, any_port) = (tempfile::tempdir().expect("a temporary folder"), ([127, 0, 0, 1], 0));
    let settings = Settings::default().data_dir(data.path()).client_addr(any_port).admin_addr(any_port);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    let ended = runtime.block_on(async { timeout(TIME_MAX, example(settings)).await });
    ended.expect("the example ends").expect("the example succeeds");
}

/// Runs an example with the address of a node, where messages keep arriving on the channel `news`.
pub fn with_node(example: impl AsyncFnOnce(&str) -> Outcome) {
    with_settings(async |settings| {
        let broker = Broker::start(settings).await?;
        let publisher = broker.client();
        tokio::spawn(async move {
            while publisher.publish("news", "hello").await.is_ok() {
                sleep(NEWS_INTERVAL).await;
            }
        });
        example(&broker.client_addr().expect("a port without TLS").to_string()).await
    });
}
