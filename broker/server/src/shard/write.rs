//! Writes an outbox to its socket.

use std::io::{self, IoSlice};

use crate::{CloseReason, Shard, connection::Connection, transport::Stream};

/// Highest number of pieces in one write.
const SLICES: usize = 64;

/// A longer reply is written in parts. The socket of a fast reader never blocks, so all other clients would wait for the whole reply.
const AT_ONCE_BYTES_MAX: usize = 2 * 1024 * 1024;
const PART_BYTES: usize = 512 * 1024;

/// How far a write got.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use]
pub(crate) enum Written {
    /// All that the socket and the lease allow.
    AllPossible,
    /// A part of a long reply. The connection's task must continue, after the shard has checked the other sockets.
    Part,
}

impl Shard {
    /// Writes the outbox of a connection.
    pub(crate) fn write(&self, connection: &Connection) -> Written {
        while !connection.is_cut_off.get() {
            let is_empty = self.hub.borrow().outbox(connection.seat).is_empty();
            if is_empty && !connection.stream.has_unsent() {
                if connection.waits_for_room.get() {
                    connection.wake();
                }
                break;
            }
            if !self.check_gate() {
                break;
            }
            let result = if is_empty {
                connection.stream.send_unsent().map(|()| (0, Written::AllPossible))
            } else {
                self.write_once(connection)
            };
            match result {
                Ok((bytes, written)) => {
                    connection.may_be_unacknowledged.set(true);
                    self.stats().writes.add(1);
                    self.stats().output_bytes.add(bytes as u64);
                    if written == Written::Part {
                        connection.is_write_blocked.set(true);
                        return written;
                    }
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    connection.is_write_blocked.set(true);
                    connection.wake();
                    self.close_if_outbox_is_full(connection);
                    break;
                }
                Err(error) => self.cut_off(connection, CloseReason::from_io(&error)),
            }
        }
        Written::AllPossible
    }

    /// Writes once, and removes the written bytes from the outbox.
    fn write_once(&self, connection: &Connection) -> io::Result<(usize, Written)> {
        let seat = connection.seat;
        let mut hub = self.hub.borrow_mut();
        if let Stream::Pipe(pipe) = &connection.stream {
            return Ok((
                pipe.try_send(|room, pieces| hub.take_pieces(seat, room, pieces))?,
                Written::AllPossible,
            ));
        }
        let (outbox, mut slices) = (hub.outbox(seat), [IoSlice::new(&[]); SLICES]);
        let filled = outbox.slices(&mut slices);
        let slices = &slices[..filled];
        let (bytes, written) = match long_reply(slices, outbox.pending_bytes()) {
            None => (connection.stream.try_write(slices)?, Written::AllPossible),
            Some(0) => {
                (connection.stream.try_write(&[IoSlice::new(&slices[0][..PART_BYTES])])?, Written::Part)
            }
            Some(index) => (connection.stream.try_write(&slices[..index])?, Written::AllPossible),
        };
        hub.advance(seat, bytes);
        Ok((bytes, written))
    }
}

/// The index of a long piece that is nearly the whole output. A subscriber with a backlog of messages has none, because it must catch up
/// as fast as it can.
fn long_reply(slices: &[IoSlice<'_>], pending_bytes: usize) -> Option<usize> {
    if pending_bytes <= AT_ONCE_BYTES_MAX {
        return None;
    }
    slices
        .iter()
        .position(|slice| slice.len() > AT_ONCE_BYTES_MAX && pending_bytes - slice.len() < AT_ONCE_BYTES_MAX)
}

#[cfg(test)]
mod tests {
    use std::{
        io::{Read as _, Write as _},
        net::{TcpListener, TcpStream},
        sync::mpsc,
        time::Duration,
    };

    use ahash::RandomState;
    use carillon_hub::Message;

    use super::*;
    use crate::{
        Node, NodeSettings,
        transport::{Ends, SocketKind},
    };

    fn with_subscriber(test: impl FnOnce(&Node, TcpStream)) {
        let node = Node::new(NodeSettings::of_test(1), false, RandomState::new(), String::new());
        let shards = node.start().unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let mut client = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        let (server, _) = listener.accept().unwrap();
        server.set_nonblocking(true).unwrap();
        node.adopt(SocketKind::Tcp(server), Ends::named("a test"), None).unwrap();
        client.write_all(b"SUBSCRIBE c\r\n").unwrap();
        client.read_exact(&mut [0; b"*3\r\n$9\r\nsubscribe\r\n$1\r\nc\r\n:1\r\n".len()]).unwrap();
        client.set_read_timeout(Some(Duration::from_secs(20))).unwrap();
        test(&node, client);
        node.end();
        shards.into_iter().for_each(|shard| shard.join().unwrap());
    }

    /// All turns are in one task, so the runtime never reports that the socket has room again. The subscriber was disconnected.
    #[test]
    fn a_busy_shard_writes_to_a_subscriber_that_is_far_behind() {
        with_subscriber(|node, mut client| {
            let (sender, outcome) = mpsc::channel();
            node.on_shard(0, move |shard| {
                let mut payload = vec![0; 32 * 1024];
                let turns = (0..2048).try_for_each(|turn| {
                    shard.deliver_here(Message::new(b"c", &payload));
                    shard.flush(&mut Vec::new());
                    // It begins to read when it is 16 MiB behind, and then keeps the pace.
                    if turn < 512 { Ok(()) } else { client.read_exact(&mut payload) }
                });
                sender.send(turns).unwrap();
            });
            outcome.recv().unwrap().expect("the subscriber gets its messages");
        });
    }

    #[test]
    fn long_output_does_not_hold_the_shard() {
        with_subscriber(|node, mut client| {
            let payload: Vec<u8> = (0..=250).cycle().take(4 * AT_ONCE_BYTES_MAX).collect();
            let head = format!("*3\r\n$7\r\nmessage\r\n$1\r\nc\r\n${}\r\n", payload.len());
            let expected = [head.as_bytes(), &payload, b"\r\n"].concat();
            let (sender, in_one_turn) = mpsc::channel();
            node.on_shard(0, move |shard| {
                let before = shard.stats().output_bytes.get();
                shard.deliver_here(Message::new(b"c", &payload));
                shard.flush(&mut Vec::new());
                sender.send(shard.stats().output_bytes.get() - before).unwrap();
            });
            let mut received = vec![0; expected.len()];
            client.read_exact(&mut received).unwrap();
            assert!(received == expected, "the parts make up the message");
            assert!(in_one_turn.recv().unwrap() <= (head.len() + PART_BYTES) as u64);
        });
    }
}
