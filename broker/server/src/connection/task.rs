//! A connection's task, from its first byte to its last.

use std::{io, rc::Rc, time::Duration};

use crate::{
    CloseReason, Shard,
    connection::{Connection, reader::Reader},
    observe::{label::describe, monitor},
    resume::relay,
    shard::turn::READ_BYTES,
    subscriptions::change,
    transport::Stream,
};

/// How long a client may take to read its last replies.
const LAST_REPLIES_TIME_MAX: Duration = Duration::from_secs(2);

/// How long the client may then take to close its side. Closing a socket with unread input makes the kernel
/// send a reset, and the client could lose its last replies.
const LINGER_TIME_MAX: Duration = Duration::from_secs(1);

/// Serves a connection from start to end.
pub(crate) async fn serve(shard: Rc<Shard>, connection: Rc<Connection>) {
    tracing::debug!(client = connection.id, addr = connection.peer, "connected");
    let _departure = Departure { shard: &shard, connection: &connection };
    let mut reader = Reader::new(&shard, &connection);
    let reason = reader.run().await;
    shard.note_end(&connection, reason);
    if connection.has_become_link.get() {
        return;
    }
    connection.stream.set_end(reason);
    if !reason.answers_first() {
        relay::tell_refused(&shard, &connection, reason);
    }
    // The kernel repeats the last data and the close for as long as the node would have waited.
    connection.stream.give_up_after(Duration::from_millis(shard.node.settings.user_timeout_ms));
    shard.hub.borrow_mut().stop_withholding(connection.seat);
    // Removing subscriptions can take a while. A client that gets only some messages meanwhile would resume after the last of them.
    shard.hub.borrow_mut().silence(connection.seat);
    change::unsubscribe_from_everything_in_turns(&shard, &connection).await;
    end_subscriptions(&shard, &connection);
    if matches!(reason, CloseReason::ClientClosed | CloseReason::ClientReset) {
        connection.hold_rest_of_transaction(&shard);
    }
    // The connection's changes are stored even if the client has left, and others may wait for the messages between them.
    while connection.has_held_publishes() {
        reader.wait_for_room().await;
    }
    if reason.answers_first() {
        finish(&reader, reason).await;
    }
    report(&shard, &connection, reason);
}

/// Removes the connection however its task ends: after a panic, the socket must not stay open without a
/// reader.
struct Departure<'a> {
    shard: &'a Rc<Shard>,
    connection: &'a Rc<Connection>,
}

impl Drop for Departure<'_> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let (client, addr) = (self.connection.id, &self.connection.peer);
            tracing::error!(client, addr, "a command caused a panic; closed its connection");
            self.shard.stats().closed[CloseReason::Panic.index()].add(1);
            self.shard.note_end(self.connection, CloseReason::Panic);
        }
        end_subscriptions(self.shard, self.connection);
        self.connection.stream.lane().inspect(|lane| lane.close());
        self.shard.leave(self.connection.seat);
    }
}

pub(crate) fn end_subscriptions(shard: &Shard, connection: &Connection) {
    change::unsubscribe_from_everything(shard, connection);
    shard.trails.borrow_mut().left(connection);
    if std::mem::take(&mut connection.state.borrow_mut().is_monitor) {
        monitor::stop(shard, connection.seat);
    }
}

fn report(shard: &Shard, connection: &Connection, reason: CloseReason) {
    shard.stats().closed[reason.index()].add(1);
    shard.node.incidents.note_end(reason, || describe(connection));
    let state = connection.state.borrow();
    let name = String::from_utf8_lossy(&state.name);
    let (client, addr, reason_label) = (connection.id, &connection.peer, reason.label());
    if reason.is_notable() {
        tracing::info!(client, addr, %name, reason = reason_label, "connection closed");
    } else {
        tracing::debug!(client, addr, %name, reason = reason_label, "connection closed");
    }
}

/// Sends the last replies and waits for the client to close the connection.
async fn finish(reader: &Reader<'_>, reason: CloseReason) {
    let (shard, connection) = (reader.shard, reader.connection);
    let sent = async {
        while connection.requests_in_flight() > 0 {
            reader.wait_for_room().await;
        }
        relay::tell_closed(shard, connection, reason);
        loop {
            // No pause follows a part, because it would use up the client's time.
            shard.write(connection);
            let is_sent =
                shard.hub.borrow().outbox(connection.seat).is_empty() && !connection.stream.has_unsent();
            if is_sent || connection.ending.is_cut_off() {
                return;
            }
            let ready = std::future::poll_fn(|context| connection.stream.poll_write_ready(context));
            if ready.await.is_err() {
                return;
            }
        }
    };
    let _ = tokio::time::timeout(LAST_REPLIES_TIME_MAX, sent).await;
    linger(&connection.stream).await;
}

/// Closes this side, and waits for the other one.
pub(crate) async fn linger(stream: &Stream) {
    if stream.finish().is_ok() {
        let _ = tokio::time::timeout(LINGER_TIME_MAX, discard_input(stream)).await;
    }
}

/// Reads until the client has closed its side.
async fn discard_input(stream: &Stream) {
    while std::future::poll_fn(|context| stream.poll_read_ready(context)).await.is_ok() {
        let read = stream.try_read(&mut Vec::with_capacity(READ_BYTES));
        match read {
            Ok(0) => return,
            Err(error) if error.kind() != io::ErrorKind::WouldBlock => return,
            // A client can send faster than this reads. Other clients, and the caller's timeout, must still get their turn.
            _ => tokio::task::yield_now().await,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::{
        io::{Read as _, Write as _},
        os::unix::net::UnixStream,
        sync::Arc,
    };

    use ahash::RandomState;
    use futures_util::FutureExt as _;

    use super::*;
    use crate::{
        Node, NodeSettings,
        transport::{Ends, SocketKind},
    };

    fn ask(client: &mut UnixStream, request: &str, answer: &str) {
        client.write_all(request.as_bytes()).unwrap();
        let mut received = vec![0; answer.len()];
        client.read_exact(&mut received).unwrap();
        assert_eq!(String::from_utf8_lossy(&received), answer);
    }

    #[test]
    fn a_rejected_client_that_keeps_sending_does_not_hold_its_shard() {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(async {
            let (client, server) = tokio::net::UnixStream::pair().unwrap();
            socket2::SockRef::from(&client).set_send_buffer_size(4 * READ_BYTES).unwrap();
            client.writable().await.unwrap();
            assert_eq!(client.try_write(&vec![b'a'; 2 * READ_BYTES]).unwrap(), 2 * READ_BYTES);
            drop(client);
            server.readable().await.unwrap();

            let stream = Stream::Unix(server);
            let mut discarded = std::pin::pin!(discard_input(&stream));
            assert!((&mut discarded).now_or_never().is_none(), "all was read without a break");
            discarded.await;
        });
    }

    /// No known command panics. An unknown bug must affect only its own client.
    #[test]
    fn a_panic_closes_only_its_connection_and_is_counted() {
        let node = Node::new(NodeSettings::of_test(1), false, RandomState::new(), String::new());
        let shards = node.start().unwrap();
        let connect = || {
            let (client, server) = UnixStream::pair().unwrap();
            server.set_nonblocking(true).unwrap();
            node.adopt(SocketKind::Unix(server), Ends::named("a test"), None).unwrap();
            client
        };
        let mut victim = connect();
        ask(&mut victim, "SUBSCRIBE c\r\n", "*3\r\n$9\r\nsubscribe\r\n$1\r\nc\r\n:1\r\n");
        let mut other = connect();
        ask(&mut other, "PUBSUB NUMSUB c\r\n", "*2\r\n$1\r\nc\r\n:1\r\n");
        // Borrowed permanently, so that the next access panics.
        node.on_shard(0, |shard| {
            let victim = Rc::clone(&shard.connections.all()[0]);
            victim.wake();
            std::mem::forget(victim.waiting.waker.borrow_mut());
        });
        assert_eq!(victim.read(&mut [0; 1]).unwrap(), 0, "it is closed");
        ask(&mut other, "PUBSUB NUMSUB c\r\n", "*2\r\n$1\r\nc\r\n:0\r\n");
        assert_eq!(node.total(|shard| shard.closed[CloseReason::Panic.index()].get()), 1);
        assert_eq!(node.clients(), 1);
        node.end();
        shards.into_iter().for_each(|shard| shard.join().unwrap());
        assert_eq!(Arc::strong_count(&node), 1, "nothing is left of it");
    }

    /// The node once ran on without the shard, and could not be stopped.
    #[test]
    fn a_panic_outside_of_a_connection_stops_the_node() {
        let node = Node::new(NodeSettings::of_test(2), false, RandomState::new(), String::new());
        let shards = node.start().unwrap();
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        node.on_shard(1, |_| panic!("a bug"));
        runtime.block_on(async {
            node.stopped().await;
            node.close_clients(Duration::ZERO).await;
        });
        node.end();
        let ended: Vec<bool> = shards.into_iter().map(|shard| shard.join().is_ok()).collect();
        assert_eq!(ended, [true, false]);
    }
}
