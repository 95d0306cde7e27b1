//! Prints a message that a client has sent over TCP to a broker inside this process.

use carillon_broker::{Broker, Settings};
use carillon_client::{Client, Event};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let any_port = ([127, 0, 0, 1], 0);
    let broker = Broker::start(Settings::default().client_addr(any_port).admin_addr(any_port)).await?;
    let mut news = broker.client().subscribe(["news"]).await?;
    let addr = broker.client_addr().ok_or("no port without TLS")?;
    Client::new(&addr.to_string())?.publish("news", "hello").await?;
    if let Some(Event::Message(message)) = news.next().await.transpose()? {
        println!("{}", String::from_utf8_lossy(&message.payload));
    }
    Ok(broker.shutdown().await?)
}
