//! Publishes and receives with our Rust client or with the crate `redis`, for `breadth/rust.mjs`: `rust_clients carillon|redis ADDRESS`.
//!
//! Each line of the input has the size of a message, the number in flight, and how often to repeat that. The answer is the received bytes.

use std::{
    error::Error,
    io::{self, Write as _},
};

use carillon_client::{Client, Event};
use futures_util::{StreamExt as _, future::try_join_all};

const CHANNEL: &str = "news";

type Done<T> = Result<T, Box<dyn Error>>;

#[tokio::main(flavor = "multi_thread", worker_threads = 1)]
async fn main() -> Done<()> {
    let args: Vec<String> = std::env::args().skip(1).collect();
    match &args[..] {
        [kind, address] if kind == "carillon" => {
            let client = Client::new(address)?;
            let mut messages = client.subscribe([CHANNEL]).await?;
            let publish = async |payload: &[u8]| Ok(client.publish(CHANNEL, payload).await?);
            let receive = async || loop {
                match messages.next().await.ok_or("the subscription has ended")?? {
                    Event::Message(message) => break Ok(message.payload.len()),
                    Event::Gap(gap) => break Err(format!("messages are lost: {}", gap.cause).into()),
                    _ => {}
                }
            };
            serve(publish, receive).await
        }
        [kind, address] if kind == "redis" => {
            let client = redis::Client::open(address.as_str())?;
            let connection = client.get_multiplexed_async_connection().await?;
            let mut messages = client.get_async_pubsub().await?;
            messages.subscribe(CHANNEL).await?;
            let mut messages = messages.into_on_message();
            let publish = async |payload: &[u8]| {
                Ok(redis::Cmd::publish(CHANNEL, payload).query_async(&mut connection.clone()).await?)
            };
            let receive = async || {
                Ok(messages.next().await.ok_or("the subscription has ended")?.get_payload_bytes().len())
            };
            serve(publish, receive).await
        }
        _ => Err("usage: rust_clients carillon|redis ADDRESS".into()),
    }
}

async fn serve(
    publish: impl AsyncFn(&[u8]) -> Done<u64>,
    mut receive: impl AsyncFnMut() -> Done<usize>,
) -> Done<()> {
    // This blocks only the main thread. The connections run on the worker.
    for line in io::stdin().lines() {
        let numbers: Vec<usize> = line?.split(' ').map(str::parse).collect::<Result<_, _>>()?;
        let [bytes, in_flight, repeats] = numbers[..] else {
            return Err("a line needs three numbers".into());
        };
        let (payload, mut received) = (vec![b'x'; bytes], 0);
        for _ in 0..repeats {
            let receive_all = async {
                for _ in 0..in_flight {
                    received += receive().await?;
                }
                Ok(())
            };
            tokio::try_join!(try_join_all((0..in_flight).map(|_| publish(&payload))), receive_all)?;
        }
        writeln!(io::stdout(), "{received}")?;
    }
    Ok(())
}
