//! A connection inside one process, which replaces the socket between a client and its node.
//!
//! Requests and replies are the same bytes as on a socket. Messages are passed as values, with a payload that
//! all subscribers in the process share. Both directions have a limit, like a socket's buffers: if the reader
//! is slow, the writer must wait.

use std::{
    collections::VecDeque,
    io,
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicBool, Ordering},
    },
    task::{Context, Poll, Waker},
};

use bytes::{Buf as _, Bytes};

use crate::position::Label;

/// Limit for each direction, in bytes: about what the kernel buffers for a socket.
const WAITING_BYTES_MAX: usize = 256 * 1024;

/// Approximate size of a message without channel and payload, so that the limit also covers empty messages.
const MESSAGE_OVERHEAD_BYTES: usize = 128;

/// A message with its number, as in `docs/RESUME.md`. Clones share its content.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Delivery {
    /// Its numbers.
    pub label: Label,
    /// Whether its channel is a shard channel.
    pub is_shard: bool,
    /// The matching subscriptions: patterns, and `None` for the channel itself.
    pub by: Arc<[Option<Bytes>]>,
    /// The channel.
    pub channel: Bytes,
    /// The payload.
    pub payload: Bytes,
}

impl Delivery {
    /// Its approximate size in memory, in bytes.
    pub fn weight(&self) -> usize {
        self.channel.len() + self.payload.len() + MESSAGE_OVERHEAD_BYTES
    }
}

/// A piece of data for the client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Piece {
    /// Bytes as on a socket. A message never interrupts a value.
    Bytes(Bytes),
    /// A message.
    Message(Delivery),
}

impl Piece {
    /// Its approximate size in memory, in bytes.
    pub fn weight(&self) -> usize {
        match self {
            Self::Bytes(bytes) => bytes.len(),
            Self::Message(message) => message.weight(),
        }
    }
}

/// One direction.
#[derive(Debug)]
struct Lane<T> {
    waiting: VecDeque<T>,
    bytes: usize,
    /// The writer has finished.
    is_finished: bool,
    /// The reader is gone.
    is_deserted: bool,
    reader: Option<Waker>,
    writer: Option<Waker>,
}

impl<T> Default for Lane<T> {
    fn default() -> Self {
        Self {
            waiting: VecDeque::new(),
            bytes: 0,
            is_finished: false,
            is_deserted: false,
            reader: None,
            writer: None,
        }
    }
}

impl<T> Lane<T> {
    /// How many bytes fit now.
    fn room(&self) -> io::Result<usize> {
        if self.is_deserted || self.is_finished {
            return Err(io::ErrorKind::BrokenPipe.into());
        }
        match WAITING_BYTES_MAX.saturating_sub(self.bytes) {
            0 => Err(io::ErrorKind::WouldBlock.into()),
            room => Ok(room),
        }
    }

    fn poll_writable(&mut self, context: &Context<'_>) -> Poll<()> {
        match self.room() {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                self.writer = Some(context.waker().clone());
                Poll::Pending
            }
            _ => Poll::Ready(()),
        }
    }

    fn poll_readable(&mut self, context: &Context<'_>) -> Poll<()> {
        if !self.waiting.is_empty() || self.is_finished {
            return Poll::Ready(());
        }
        self.reader = Some(context.waker().clone());
        Poll::Pending
    }
}

/// Both directions, and the reason if the node has closed the connection.
#[derive(Debug, Default)]
struct Lanes {
    to_node: Mutex<Lane<Bytes>>,
    to_client: Mutex<Lane<Piece>>,
    end: Mutex<Option<&'static str>>,
    /// The node has sent the replies to all requests. Changed with the lock of `to_node`.
    is_answered: AtomicBool,
}

/// Changes one direction, then wakes the waiting side. It does so without the lock, which that side may need
/// at once.
fn change<T, R>(
    lane: &Mutex<Lane<T>>,
    wake: impl FnOnce(&mut Lane<T>) -> Option<Waker>,
    change: impl FnOnce(&mut Lane<T>) -> R,
) -> R {
    let mut locked = locked(lane);
    let result = change(&mut locked);
    let waker = wake(&mut locked);
    drop(locked);
    if let Some(waker) = waker {
        waker.wake();
    }
    result
}

fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The client's end. Dropping it closes the connection.
#[derive(Debug)]
pub struct ClientEnd(Arc<Lanes>);

/// The node's end. Dropping it closes the connection.
#[derive(Debug)]
pub struct NodeEnd(Arc<Lanes>, Form);

/// How a client gets messages with numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Form {
    /// As values.
    Values,
    /// As bytes, like everything else.
    Bytes,
}

/// Both ends of a new connection.
pub fn pipe(form: Form) -> (ClientEnd, NodeEnd) {
    let lanes = Arc::new(Lanes::default());
    (ClientEnd(Arc::clone(&lanes)), NodeEnd(lanes, form))
}

impl ClientEnd {
    /// Waits until there is room, then sends all bytes that `take` returns. If the node has closed the
    /// connection, returns an error and does not call `take`.
    pub fn poll_send(&self, context: &Context<'_>, take: impl FnOnce() -> Bytes) -> Poll<io::Result<usize>> {
        change(
            &self.0.to_node,
            |lane| lane.reader.take(),
            |lane| {
                if lane.poll_writable(context).is_pending() {
                    return Poll::Pending;
                }
                Poll::Ready(lane.room().map(|_| {
                    self.0.is_answered.store(false, Ordering::Release);
                    let bytes = take();
                    let len = bytes.len();
                    lane.bytes += len;
                    lane.waiting.push_back(bytes);
                    len
                }))
            },
        )
    }

    /// Waits for data and appends it to `pieces`. Returns its approximate size, or 0 after the end of the
    /// connection.
    pub fn poll_receive(&self, context: &Context<'_>, pieces: &mut VecDeque<Piece>) -> Poll<usize> {
        change(
            &self.0.to_client,
            |lane| lane.writer.take(),
            |lane| {
                if lane.poll_readable(context).is_pending() {
                    return Poll::Pending;
                }
                pieces.append(&mut lane.waiting);
                Poll::Ready(std::mem::take(&mut lane.bytes))
            },
        )
    }

    /// Whether the client has received the replies to all its requests. The node reports that about once a second.
    pub fn is_answered(&self) -> bool {
        self.0.is_answered.load(Ordering::Acquire) && locked(&self.0.to_client).waiting.is_empty()
    }

    /// Why the node has closed the connection, in a word.
    pub fn end(&self) -> Option<&'static str> {
        *locked(&self.0.end)
    }
}

impl Drop for ClientEnd {
    fn drop(&mut self) {
        change(&self.0.to_node, |lane| lane.reader.take(), |lane| lane.is_finished = true);
        let left = change(
            &self.0.to_client,
            |lane| lane.writer.take(),
            |lane| {
                lane.is_deserted = true;
                std::mem::take(&mut lane.waiting)
            },
        );
        drop(left);
    }
}

impl NodeEnd {
    /// How the client gets messages with numbers.
    pub fn form(&self) -> Form {
        self.1
    }

    /// Waits until [`try_read`](Self::try_read) has data or reports the end.
    pub fn poll_readable(&self, context: &Context<'_>) -> Poll<()> {
        locked(&self.0.to_node).poll_readable(context)
    }

    /// Reads into the free capacity of `buffer`. Returns 0 if the client has closed the connection.
    pub fn try_read(&self, buffer: &mut Vec<u8>) -> io::Result<usize> {
        change(
            &self.0.to_node,
            |lane| lane.writer.take(),
            |lane| {
                let before = buffer.len();
                while let Some(first) = lane.waiting.front_mut() {
                    let count = first.len().min(buffer.capacity() - buffer.len());
                    buffer.extend_from_slice(&first[..count]);
                    lane.bytes -= count;
                    if count < first.len() {
                        first.advance(count);
                        break;
                    }
                    lane.waiting.pop_front();
                }
                let count = buffer.len() - before;
                if count == 0 && !lane.is_finished {
                    return Err(io::ErrorKind::WouldBlock.into());
                }
                Ok(count)
            },
        )
    }

    /// Waits until [`try_send`](Self::try_send) can send.
    pub fn poll_writable(&self, context: &Context<'_>) -> Poll<()> {
        locked(&self.0.to_client).poll_writable(context)
    }

    /// Lets `fill` append pieces for which there is room. `fill` returns the sum of their sizes, and so does
    /// this method. Wakes the client once.
    pub fn try_send(&self, fill: impl FnOnce(usize, &mut VecDeque<Piece>) -> usize) -> io::Result<usize> {
        change(
            &self.0.to_client,
            |lane| lane.reader.take(),
            |lane| {
                let room = lane.room()?;
                let added = fill(room, &mut lane.waiting);
                lane.bytes += added;
                Ok(added)
            },
        )
    }

    /// Reports that the node has sent the replies to all requests that it has read.
    pub fn set_answered(&self) {
        let requests = locked(&self.0.to_node);
        self.0.is_answered.store(requests.waiting.is_empty(), Ordering::Release);
    }

    /// Sets the reason before the connection is closed. Only the first call has an effect.
    pub fn set_end(&self, reason: &'static str) {
        locked(&self.0.end).get_or_insert(reason);
    }

    /// Ends this direction.
    pub fn finish(&self) {
        change(&self.0.to_client, |lane| lane.reader.take(), |lane| lane.is_finished = true);
    }
}

impl Drop for NodeEnd {
    fn drop(&mut self) {
        self.finish();
        let left = change(
            &self.0.to_node,
            |lane| lane.writer.take(),
            |lane| {
                lane.is_deserted = true;
                std::mem::take(&mut lane.waiting)
            },
        );
        drop(left);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::position::{Origin, Stamp};

    fn context() -> Context<'static> {
        Context::from_waker(Waker::noop())
    }

    fn send(client: &ClientEnd, bytes: &'static [u8]) -> Poll<io::Result<usize>> {
        client.poll_send(&context(), || Bytes::from_static(bytes))
    }

    fn message(len: usize) -> Piece {
        Piece::Message(Delivery {
            label: Stamp { origin: Origin { node: 1, incarnation: 2 }, number: 3 }.into(),
            is_shard: false,
            by: [None].into(),
            channel: "c".into(),
            payload: vec![0; len].into(),
        })
    }

    fn hand_over(node: &NodeEnd, piece: Piece) -> io::Result<usize> {
        node.try_send(|_, pieces| {
            let weight = piece.weight();
            pieces.push_back(piece);
            weight
        })
    }

    #[test]
    fn bytes_are_read_into_free_space_and_followed_by_the_end() {
        let (client, node) = pipe(Form::Values);
        assert!(matches!(send(&client, b"hello"), Poll::Ready(Ok(5))));
        assert!(matches!(send(&client, b" world"), Poll::Ready(Ok(6))));
        drop(client);
        let mut buffer = Vec::with_capacity(8);
        assert_eq!(node.try_read(&mut buffer).unwrap(), 8);
        assert_eq!(buffer, b"hello wo");
        buffer.clear();
        assert_eq!(node.try_read(&mut buffer).unwrap(), 3);
        assert!(node.poll_readable(&context()).is_ready());
        assert_eq!(node.try_read(&mut buffer).unwrap(), 0);
        assert_eq!(hand_over(&node, message(0)).unwrap_err().kind(), io::ErrorKind::BrokenPipe);
    }

    #[test]
    fn the_pipe_to_a_client_that_does_not_read_is_limited() {
        let (client, node) = pipe(Form::Values);
        let mut handed = 0;
        let error = loop {
            match hand_over(&node, message(1000)) {
                Ok(weight) => handed += weight,
                Err(error) => break error,
            }
        };
        assert_eq!(error.kind(), io::ErrorKind::WouldBlock);
        assert!((WAITING_BYTES_MAX..WAITING_BYTES_MAX + 2000).contains(&handed), "{handed}");
        assert!(node.poll_writable(&context()).is_pending());
        let mut pieces = VecDeque::new();
        assert!(
            matches!(client.poll_receive(&context(), &mut pieces), Poll::Ready(count) if count == handed)
        );
        assert!(node.poll_writable(&context()).is_ready());
        assert!(client.poll_receive(&context(), &mut pieces).is_pending());
    }

    #[test]
    fn a_node_that_does_not_read_makes_the_client_wait() {
        let (client, node) = pipe(Form::Values);
        let large = Bytes::from(vec![0; WAITING_BYTES_MAX]);
        assert!(client.poll_send(&context(), || large).is_ready());
        assert!(send(&client, b"x").is_pending());
        assert_eq!(node.try_read(&mut Vec::with_capacity(10)).unwrap(), 10);
        assert!(matches!(send(&client, b"x"), Poll::Ready(Ok(1))));
    }

    #[test]
    fn the_end_follows_sent_data_and_has_a_reason() {
        let (client, node) = pipe(Form::Values);
        hand_over(&node, message(1)).unwrap();
        node.set_end("fenced");
        node.set_end("client_closed");
        drop(node);
        let mut pieces = VecDeque::new();
        assert!(matches!(client.poll_receive(&context(), &mut pieces), Poll::Ready(1..)));
        assert_eq!(pieces.len(), 1);
        assert!(matches!(client.poll_receive(&context(), &mut pieces), Poll::Ready(0)));
        assert_eq!(client.end(), Some("fenced"));
        let Poll::Ready(Err(error)) = send(&client, b"x") else { panic!("nobody reads it") };
        assert_eq!(error.kind(), io::ErrorKind::BrokenPipe);
    }
}
