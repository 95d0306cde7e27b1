//! Async client for Carillon and any other server with Redis's pub/sub protocol.
//!
//! A [`Client`] has several servers and connects to the next one when a connection is lost. Its
//! [`Subscription`]s continue: with Carillon where they were interrupted, so that each message arrives once
//! and in order; with other servers after a [`Gap`] that reports what may be missing. Requests without
//! a reply go to the next node, and Carillon runs each once. Other servers get only publishes again.
//!
//! ```
//! use carillon_client::{Client, Event};
//!
//! let nodes = "10.0.0.1:6379,10.0.0.2:6379,10.0.0.3:6379";
//! # carillon_doctests::with_node(async |nodes| {
//! let client = Client::new(nodes)?;
//! let mut news = client.subscribe(["news"]).await?;
//! let receivers = client.publish("news", "hello").await?;
//! println!("{receivers} received it, in the whole cluster");
//!
//! while let Some(event) = news.next().await {
//!     match event? {
//!         Event::Message(message) => println!("{:?} {:?}", message.channel, message.payload),
//!         Event::Gap(gap) => println!("missed from {:?} to {:?}: {}", gap.since, gap.until, gap.cause),
//!         // The connection was lost, or is back, with nothing missed.
//!         _ => {}
//!     }
//! # break;
//! }
//! # Ok(()) });
//! ```
//!
//! # Lost connections
//!
//! The stream reports a lost connection with [`Event::Interrupted`]. Then follows [`Event::Resumed`] if all
//! missed messages have arrived, otherwise [`Event::Gap`]. Carillon's nodes store the messages of the last
//! seconds, so a client that reconnects in time, to any node, misses nothing. A stream never ends without an
//! error.
//!
//! All clients meet at the cluster's leader, so that they see one order of messages. The move to a new leader is such an
//! interruption, too.
//!
//! # Slow readers
//!
//! Each subscription has a buffer of [`unread_bytes_max`](ClientSettings::unread_bytes_max). When it is full,
//! the [`SlowReader`] policy decides: the connection waits, messages are dropped and counted in a gap, or the
//! subscription ends.
//!
//! # Errors
//!
//! The client retries for [`patience`](ClientSettings::patience) if that is safe. It also
//! [publishes again](ClientSettings::repeats_publishes) what had no reply. After that,
//! [`ClientError::is_unsent`] says whether a request was certainly not sent, so that you can repeat it.
//!
//! # Passwords, TLS, sockets
//!
//! An [`Address`] contains the credentials and the kind of connection: `redis://user:password@host`,
//! `rediss://host` for TLS with the system's authorities, or `unix:///path`. [`Network::with_tls`] sets your
//! own authorities and certificates. A [`Transport`] provides any other kind of stream. For a node in this
//! process, use the client that its broker provides.
//!
//! # Single connections
//!
//! A [`Connection`] is one socket: it publishes, sends requests, and has at most one [`Subscriber`]. Clones
//! share the socket. RESP3 allows all of this at the same time. With a server that supports only RESP2, a
//! connection either subscribes or sends requests; other uses return an error. A connection never retries.
//! When it ends, every pending request gets the reason, and so does the subscriber after the earlier
//! messages.
//!
//! # Requirements
//!
//! A Unix system, and a tokio runtime with time and IO.

#[cfg(not(unix))]
compile_error!("this client needs a Unix system: it can connect to Unix sockets");

mod address;
mod client;
mod client_settings;
mod completeness;
mod connection;
mod connection_settings;
mod dialer;
mod driver;
mod error;
mod event;
mod handshake;
mod home;
mod known_nodes;
mod line;
mod link;
mod message;
mod order;
mod outlet;
mod pending_replies;
mod publisher;
mod pushes;
mod queue;
#[doc(hidden)]
pub mod relay;
mod roaming;
mod socket;
mod subscriber;
mod subscription;
mod subscriptions;
mod tls;
mod transport;
mod trusted_file;

/// Runs the example of the README.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;

pub use address::{Address, Credentials, Endpoint};
pub use carillon_proto::resp::{Protocol, Value, ValueError};
pub use carillon_session::SubscriptionKind;
pub use client::Client;
pub use client_settings::ClientSettings;
pub use connection::{Connection, Reply};
pub use connection_settings::ConnectionSettings;
pub use error::{AddressError, ConnectError, ConnectionLost, LossCause, RequestError};
pub use event::{ClientError, Event, Gap, GapCause};
pub use message::{Message, Via};
pub use outlet::SlowReader;
pub use socket::Socket;
pub use subscriber::Subscriber;
pub use subscription::{Subscription, SubscriptionBuilder};
pub use tls::{Tls, TlsFileError};
pub use transport::{Network, Opening, ServerEnded, TlsFailed, Transport};
