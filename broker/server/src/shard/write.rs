//! Writes an outbox to its socket.

use std::io::{self, IoSlice};

use carillon_hub::Outbox;

use crate::{CloseReason, Shard, connection::Connection, transport::Stream};

/// Highest number of pieces in one write.
const SLICES: usize = 64;

/// A long reply or message is written in parts, because the socket of a fast reader never blocks, and all other clients would wait. A
/// part is about as large as a socket's buffer: smaller ones would slow the reader down on a busy shard.
const PART_BYTES: usize = 2 * 1024 * 1024;

/// How far a write got.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Written {
    /// All that the socket and the lease allow.
    AllPossible,
    /// One part. The connection counts as blocked, and its task must continue.
    Part,
}

impl Shard {
    /// Writes the outbox of a connection.
    ///
    /// It checks the lease before each write, not once for all connections: a process that is paused during a
    /// fan-out must not continue it afterwards.
    pub(crate) fn write(&self, connection: &Connection) -> Written {
        if let Some(lane) = connection.stream.lane() {
            lane.write(self, connection);
            self.schedule_flush();
            return Written::AllPossible;
        }
        let mut bytes_left = bytes_at_once(self.hub.borrow().outbox(connection.seat));
        while !connection.ending.is_cut_off() {
            let is_empty = self.hub.borrow().outbox(connection.seat).is_empty();
            if is_empty && !connection.stream.has_unsent() {
                if connection.waiting.needs_room() {
                    connection.wake();
                }
                break;
            }
            if bytes_left == 0 {
                connection.outflow.block();
                return Written::Part;
            }
            if !self.check_gate() {
                break;
            }
            let result = if is_empty {
                connection.stream.send_unsent().map(|()| 0)
            } else {
                self.write_once(connection, bytes_left)
            };
            match result {
                Ok(written) => {
                    connection.outflow.note_write();
                    self.stats().writes.add(1);
                    self.stats().output_bytes.add(written as u64);
                    bytes_left = bytes_left.saturating_sub(written);
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    self.note_blocked(connection);
                    connection.wake();
                    break;
                }
                Err(error) => self.cut_off(connection, CloseReason::from_io(&error)),
            }
        }
        Written::AllPossible
    }

    /// The connection's output cannot be written now, so the limit for its outbox applies.
    pub(crate) fn note_blocked(&self, connection: &Connection) {
        connection.outflow.block();
        self.close_if_outbox_is_full(connection);
    }

    /// Writes once, and removes the written bytes from the outbox. A pipe copies nothing, and takes whole pieces of any size.
    fn write_once(&self, connection: &Connection, bytes_max: usize) -> io::Result<usize> {
        let seat = connection.seat;
        let mut hub = self.hub.borrow_mut();
        if let Stream::Pipe(pipe) = &connection.stream {
            return pipe.try_send(|room, pieces| hub.take_pieces(seat, room, pieces));
        }
        let (outbox, mut slices) = (hub.outbox(seat), [IoSlice::new(&[]); SLICES]);
        let filled = outbox.slices(&mut slices);
        let written = if outbox.pending_bytes() <= bytes_max {
            connection.stream.try_write(&slices[..filled])?
        } else {
            let first = &slices[0];
            connection.stream.try_write(&[IoSlice::new(&first[..first.len().min(bytes_max)])])?
        };
        hub.advance(seat, written);
        Ok(written)
    }
}

/// Only a single long piece is written in parts. A subscriber with a backlog of messages must catch up as fast as it can.
fn bytes_at_once(outbox: &Outbox) -> usize {
    let is_one_piece =
        outbox.pending_bytes() > 2 * PART_BYTES && outbox.pending_bytes_beside_largest() < PART_BYTES;
    if is_one_piece { PART_BYTES } else { usize::MAX }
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
                    shard.deliver_here(Message::new(b"c", &payload), None);
                    shard.flush(&mut Vec::new());
                    // The client begins to read when it is 16 MiB behind, and then keeps the pace.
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
            let payload: Vec<u8> = (0..=250).cycle().take(8 * PART_BYTES).collect();
            let head = format!("*3\r\n$7\r\nmessage\r\n$1\r\nc\r\n${}\r\n", payload.len());
            let expected = [head.as_bytes(), &payload, b"\r\n"].concat();
            let (sender, in_one_turn) = mpsc::channel();
            node.on_shard(0, move |shard| {
                let before = shard.stats().output_bytes.get();
                shard.deliver_here(Message::new(b"c", &payload), None);
                shard.flush(&mut Vec::new());
                sender.send(shard.stats().output_bytes.get() - before).unwrap();
            });
            let mut received = vec![0; expected.len()];
            client.read_exact(&mut received).unwrap();
            assert!(received == expected, "the parts make up the message");
            assert!(in_one_turn.recv().unwrap() <= PART_BYTES as u64);
        });
    }
}
