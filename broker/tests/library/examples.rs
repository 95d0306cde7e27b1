//! Runs the examples.

use std::{
    io::{BufRead as _, BufReader},
    process::{Child, Command, Stdio},
    time::Duration,
};

use futures_util::{SinkExt as _, StreamExt as _};
use tokio_tungstenite::{MaybeTlsStream, WebSocketStream, tungstenite::Message};

const PATIENCE: Duration = Duration::from_secs(60);

/// From the folder of this test's profile. How deep a test lies in it is up to cargo.
fn example(name: &str) -> Command {
    let own = std::env::current_exe().expect("a test has a path");
    let path = own.ancestors().map(|folder| folder.join("examples").join(name)).find(|path| path.exists());
    let path =
        path.unwrap_or_else(|| panic!("the example {name} is not built; run the tests of the whole package"));
    Command::new(path)
}

fn printed(name: &str) -> String {
    let output = example(name).output().expect("runs");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).expect("text")
}

#[test]
fn the_minimal_example_runs() {
    let lines = printed("embedded");
    assert!(lines.starts_with("1 received it\nhello\nredis://127.0.0.1:"), "{lines}");
}

#[test]
fn the_cluster_example_survives_a_crash() {
    let lines = printed("embedded_cluster");
    let expected = "three nodes are one\nfrom the second node\nwith the third node gone, to 1 receiver\n";
    assert_eq!(lines, expected);
}

struct Running(Child);

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

type Page = WebSocketStream<MaybeTlsStream<tokio::net::TcpStream>>;

async fn page(url: &str, room: &str) -> Page {
    let url = format!("{}rooms/{room}", url.replace("http", "ws"));
    let mut page = tokio_tungstenite::connect_async(url).await.expect("the instance upgrades").0;
    assert_eq!(line(&mut page).await, "* you are in");
    page
}

async fn line(page: &mut Page) -> String {
    let next = tokio::time::timeout(PATIENCE, page.next()).await.expect("in time");
    next.expect("goes on").expect("goes on").into_text().expect("text").to_string()
}

#[tokio::test]
async fn the_chat_example_shares_rooms_between_two_instances() {
    let mut chat = example("embedded_chat");
    let mut chat = Running(chat.arg("0").stdout(Stdio::piped()).spawn().expect("runs"));
    let lines = BufReader::new(chat.0.stdout.take().expect("is piped")).lines();
    let urls: Vec<String> = lines.take(2).map(|line| line.expect("text")).collect();
    assert_eq!(urls.len(), 2, "the chat ended early");
    let (mut ann, mut bob) = (page(&urls[0], "lobby").await, page(&urls[1], "lobby").await);
    let mut elsewhere = page(&urls[1], "attic").await;
    ann.send(Message::text("ann: hello")).await.expect("is sent");
    assert_eq!([line(&mut ann).await, line(&mut bob).await], ["ann: hello", "ann: hello"]);
    bob.send(Message::text("bob: hi")).await.expect("is sent");
    assert_eq!([line(&mut ann).await, line(&mut bob).await], ["bob: hi", "bob: hi"]);
    elsewhere.send(Message::text("alone")).await.expect("is sent");
    assert_eq!(line(&mut elsewhere).await, "alone", "and nothing of the other room");
}
