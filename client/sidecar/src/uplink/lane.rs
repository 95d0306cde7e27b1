//! One client's way through a link. It behaves like a connection of its own.

use std::{
    fmt,
    future::poll_fn,
    io,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use bytes::Bytes;
use carillon_proto::{link::LaneId, resp::FrameScanner};
use carillon_session::{Buffer, NodeLink, Pulse};
use carillon_system::lock::lock;

use super::{
    Uplink,
    switch::{End, Read},
};
use crate::clients::Held;

/// How long a node may take to close its side.
const CLOSE_TIME_MAX: Duration = Duration::from_secs(2);

/// Dropping a lane resets it.
#[derive(Debug)]
pub(crate) struct Lane {
    pub(crate) uplink: Arc<Uplink>,
    id: LaneId,
    input: Buffer,
    /// The long payload that follows the input.
    pub(crate) payload: Option<Vec<Bytes>>,
    is_drained: bool,
    /// The bytes that wait for credit.
    pub(crate) output: Buffer,
    writing: Writing,
    /// The node had no room for it.
    pub(crate) is_refused: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Writing {
    Open,
    /// The end of the stream follows the output.
    Finishing,
    Over,
}

impl Lane {
    /// Its data can follow at once: the node does not confirm a lane.
    pub(crate) fn open(uplink: Arc<Uplink>, pod: u32) -> Self {
        let id = lock(&uplink.switch).open_lane(pod);
        let (input, output) = Default::default();
        Self {
            uplink,
            id,
            input,
            payload: None,
            is_drained: false,
            output,
            writing: Writing::Open,
            is_refused: false,
        }
    }

    /// Reads once. The end of the lane is an error.
    pub(crate) fn poll_read(&mut self, context: &Context<'_>) -> Poll<io::Result<()>> {
        match lock(&self.uplink.switch).read(self.id, &mut self.input, context.waker()) {
            Read::Input { payload, is_all } => (self.payload, self.is_drained) = (payload, is_all),
            Read::Nothing => return Poll::Pending,
            Read::End(end) => {
                self.is_refused = end == End::Refused;
                return Poll::Ready(Err(io::ErrorKind::UnexpectedEof.into()));
            }
        }
        Poll::Ready(Ok(()))
    }

    /// Hands the link as much as the node has allowed.
    pub(crate) fn write(&mut self, context: &Context<'_>) {
        let finishes = self.writing == Writing::Finishing;
        if self.writing == Writing::Over {
            self.output.clear();
        } else if (finishes || !self.output.is_empty())
            && lock(&self.uplink.switch).write(self.id, &mut self.output, finishes, context.waker())
        {
            self.writing = Writing::Over;
        }
    }

    /// The memory that the link holds for it.
    pub(crate) fn held(&self) -> Held {
        lock(&self.uplink.switch).held_by(self.id)
    }

    /// Writes the output, and returns the next reply. It skips pushes.
    pub(crate) async fn next_reply(&mut self) -> io::Result<Vec<u8>> {
        loop {
            if let Some(len) = FrameScanner::default().scan(&self.input).map_err(io::Error::other)? {
                let reply = self.input[..len].to_vec();
                self.input.advance(len);
                if !reply.starts_with(b">") {
                    return Ok(reply);
                }
            } else if self.payload.take().is_some() {
                self.input.clear();
            } else {
                self.exchange().await?;
            }
        }
    }

    /// Sends requests, and returns the reply to the last one.
    pub(crate) async fn ask_and_close(mut self, requests: &[Vec<u8>]) -> Option<Vec<u8>> {
        requests.iter().for_each(|request| self.output.push(request));
        let mut last = None;
        for _ in requests {
            last = Some(self.next_reply().await.ok()?);
        }
        tokio::spawn(self.close());
        last
    }

    /// Ends both directions in order, so that the node runs what it has got.
    pub(crate) async fn close(mut self) {
        self.finish();
        let closed = async {
            while self.exchange().await.is_ok() {
                self.input.clear();
            }
        };
        let _ = tokio::time::timeout(CLOSE_TIME_MAX, closed).await;
    }

    async fn exchange(&mut self) -> io::Result<()> {
        poll_fn(|context| {
            self.write(context);
            self.poll_read(context)
        })
        .await
    }
}

impl NodeLink for Lane {
    fn buffers(&mut self) -> (&mut Buffer, &mut Buffer) {
        (&mut self.input, &mut self.output)
    }

    fn finish(&mut self) {
        if self.is_open() {
            self.writing = Writing::Finishing;
        }
    }

    fn is_open(&self) -> bool {
        self.writing == Writing::Open
    }

    fn note_commands(&self, count: usize) {
        lock(&self.uplink.switch).commands += count;
    }

    fn is_drained(&self) -> bool {
        self.is_drained
    }

    fn pulse(&self) -> Option<Pulse> {
        let switch = lock(&self.uplink.switch);
        Some(Pulse { heard: switch.signs.heard, intake: switch.intake })
    }

    fn is_deserted(&self) -> bool {
        self.uplink.is_deserted()
    }

    fn take_payload(&mut self) -> Option<Vec<Bytes>> {
        self.payload.take()
    }
}

impl fmt::Display for Lane {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.uplink.endpoint.fmt(formatter)
    }
}

impl Drop for Lane {
    fn drop(&mut self) {
        lock(&self.uplink.switch).close_lane(self.id);
    }
}
