//! Tests the driver with a node in this process, and with one that restarts.

use std::{net::SocketAddr, path::Path, process::Command, time::Duration};

use carillon_broker::{Broker, config::Settings};
use carillon_client::{Client, ClientError, GapCause};
use carillon_socketioxide::CarillonDriver;
use futures_util::StreamExt as _;
use socketioxide_redis::drivers::{ChanItem, Driver as _, MessageStream};
use tokio::sync::mpsc;

const PATIENCE: Duration = Duration::from_secs(30);

async fn start(data: &Path, client_addr: SocketAddr) -> Broker {
    let settings =
        Settings::default().client_addr(client_addr).admin_addr(([127, 0, 0, 1], 0)).data_dir(data);
    Broker::start(settings).await.expect("starts")
}

async fn next(stream: &mut MessageStream<ChanItem>) -> ChanItem {
    tokio::time::timeout(PATIENCE, stream.next()).await.expect("in time").expect("goes on")
}

#[tokio::test]
async fn instances_receive_each_others_messages_and_are_counted_until_they_unsubscribe() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let broker = start(folder.path(), ([127, 0, 0, 1], 0).into()).await;
    let over_loopback = Client::new(&broker.client_addr().expect("a port").to_string()).expect("an address");
    let (one, other) = (CarillonDriver::new(broker.client()), CarillonDriver::new(over_loopback));
    let mut heard = Vec::new();
    for driver in [&one, &other] {
        heard.push(driver.subscribe("c".to_owned(), 16).await.expect("subscribes"));
    }
    assert_eq!((one.num_serv("c").await, one.num_serv("d").await).0.expect("counts"), 2);
    other.publish("c".to_owned(), b"hello".to_vec()).await.expect("publishes");
    for stream in &mut heard {
        assert_eq!(next(stream).await, ("c".to_owned(), b"hello".to_vec()));
    }
    one.unsubscribe("c".to_owned()).await.expect("unsubscribes");
    let counted = async {
        while other.num_serv("c").await.expect("counts") != 1 {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(PATIENCE, counted).await.expect("in time");
    assert!(heard[0].next().await.is_none(), "and its stream has ended");
    assert_eq!((one.gaps(), other.gaps()), (0, 0));
    broker.shutdown().await.expect("ends in order");
}

#[tokio::test]
async fn gaps_are_reported_by_channel() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let broker = start(folder.path(), ([127, 0, 0, 1], 0).into()).await;
    let addr = broker.client_addr().expect("a port");
    let (tell, mut told) = mpsc::unbounded_channel();
    let driver = CarillonDriver::new(Client::new(&addr.to_string()).expect("an address"));
    let driver = driver.on_gap(move |channel, gap| {
        let _ = tell.send((channel.to_owned(), matches!(gap.cause, GapCause::Forgotten(_))));
    });
    let mut heard = driver.subscribe("c".to_owned(), 16).await.expect("subscribes");
    driver.publish("c".to_owned(), b"1".to_vec()).await.expect("publishes");
    assert_eq!(next(&mut heard).await.1, b"1");
    broker.shutdown().await.expect("ends in order");
    // Without its folder, the node has lost all messages, and cannot know which they were.
    let folder = tempfile::tempdir().expect("a temporary folder");
    let broker = start(folder.path(), addr).await;
    let gap = tokio::time::timeout(PATIENCE, told.recv()).await.expect("in time").expect("a gap");
    assert_eq!((gap, driver.gaps()), (("c".to_owned(), true), 1));
    driver.publish("c".to_owned(), b"2".to_vec()).await.expect("publishes");
    assert_eq!(next(&mut heard).await.1, b"2");
    broker.shutdown().await.expect("ends in order");
}

/// The driver dropped what exceeded the 8 MiB of its subscription.
#[tokio::test]
async fn a_slow_instance_loses_nothing() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let broker = start(folder.path(), ([127, 0, 0, 1], 0).into()).await;
    let driver = CarillonDriver::new(
        Client::new(&broker.client_addr().expect("a port").to_string()).expect("an address"),
    );
    let mut heard = driver.subscribe("c".to_owned(), 1).await.expect("subscribes");
    for number in 0..=u8::MAX {
        driver.publish("c".to_owned(), vec![number; 64 * 1024]).await.expect("publishes");
    }
    for number in 0..=u8::MAX {
        assert_eq!(next(&mut heard).await.1[0], number);
    }
    assert_eq!(driver.gaps(), 0);
}

/// Lets a driver meet a gap. Returns whether its stream then ends.
async fn ends_at_a_gap(folder: &Path, with_handlers: impl FnOnce(CarillonDriver) -> CarillonDriver) -> bool {
    let broker = start(&folder.join("lost"), ([127, 0, 0, 1], 0).into()).await;
    let addr = broker.client_addr().expect("a port");
    let driver = with_handlers(CarillonDriver::new(Client::new(&addr.to_string()).expect("an address")));
    let mut heard = driver.subscribe("c".to_owned(), 16).await.expect("subscribes");
    broker.shutdown().await.expect("ends in order");
    let _broker = start(&folder.join("new"), addr).await;
    tokio::time::timeout(PATIENCE, heard.next()).await == Ok(None)
}

/// It was only logged, and the users stayed connected.
#[tokio::test]
async fn a_gap_without_a_handler_ends_the_process() {
    const FOLDER: &str = "CARILLON_TEST_FOLDER_OF_INSTANCE";
    if let Some(folder) = std::env::var_os(FOLDER) {
        ends_at_a_gap(folder.as_ref(), |driver| driver).await;
        return;
    }
    let folder = tempfile::tempdir().expect("a temporary folder");
    let mut instance = Command::new(std::env::current_exe().expect("this program"));
    instance.args(["--exact", "a_gap_without_a_handler_ends_the_process"]).env(FOLDER, folder.path());
    let ended = instance.output().expect("runs");
    let errors = String::from_utf8_lossy(&ended.stderr);
    assert!(ended.status.code() == Some(1) && errors.contains("set on_gap or on_end"), "{ended:?}");
}

#[tokio::test]
async fn a_gap_ends_the_stream_of_an_instance_that_handles_only_ends() {
    let (folder, (tell, mut told)) =
        (tempfile::tempdir().expect("a temporary folder"), mpsc::unbounded_channel());
    let on_end = move |_: &str, error: &ClientError| _ = tell.send(matches!(error, ClientError::Gap(_)));
    assert!(ends_at_a_gap(folder.path(), |driver| driver.on_end(on_end)).await);
    assert_eq!(told.try_recv(), Ok(true));
}

#[tokio::test]
async fn an_instance_is_told_when_its_subscription_has_ended() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let broker = start(folder.path(), ([127, 0, 0, 1], 0).into()).await;
    let (tell, mut told) = mpsc::unbounded_channel();
    let driver = CarillonDriver::new(broker.client()).on_end(move |channel, error| {
        let _ = tell.send((channel.to_owned(), error.to_string()));
    });
    let mut heard = driver.subscribe("c".to_owned(), 16).await.expect("subscribes");
    broker.shutdown().await.expect("ends in order");
    let (channel, error) =
        tokio::time::timeout(PATIENCE, told.recv()).await.expect("in time").expect("an end");
    assert_eq!(channel, "c");
    assert!(error.contains("has stopped for good"), "{error}");
    assert!(heard.next().await.is_none());
}
