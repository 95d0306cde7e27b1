//! Hands the frames of a sidecar to their lanes.

use std::{io, rc::Rc, task::Context};

use carillon_proto::link::{Frame, Kind, LaneId, LinkError, write, write_numbers};

use super::{Lane, Link, lane::Backlog, links::state_of};
use crate::{
    CloseReason, Shard,
    transport::{Caller, Ends, Stream},
};

/// After this many reads in a row, the lanes run their commands.
const READS_MAX: usize = 16;

impl Link {
    /// Reads what has arrived. Returns whether there may be more.
    pub(super) fn read(
        self: &Rc<Self>,
        shard: &Rc<Shard>,
        context: &mut Context<'_>,
    ) -> Result<bool, CloseReason> {
        for _ in 0..READS_MAX {
            if self.stream.poll_read_ready(context).is_pending() {
                return Ok(false);
            }
            let mut buffer = shard.scratch.borrow_mut();
            buffer.clear();
            buffer.extend(self.unfinished.take());
            match self.stream.try_read(&mut buffer) {
                Ok(0) => return Err(CloseReason::ClientClosed),
                Err(error) if error.kind() != io::ErrorKind::WouldBlock => {
                    return Err(CloseReason::from_io(&error));
                }
                read => self.received_bytes.update(|before| before + read.unwrap_or(0) as u64),
            }
            if self.told.borrow().is_none() {
                self.tell_state(&state_of(shard), true);
            }
            let rest = self.take_frames(shard, &buffer).map_err(|error| {
                tracing::info!(addr = self.ends.peer, %error, "closing a link");
                CloseReason::ProtocolError
            })?;
            self.unfinished.replace(rest.to_vec());
            self.note_memory();
        }
        Ok(true)
    }

    /// Returns the beginning of an incomplete frame.
    fn take_frames<'a>(
        self: &Rc<Self>,
        shard: &Rc<Shard>,
        mut input: &'a [u8],
    ) -> Result<&'a [u8], LinkError> {
        while let Some(frame) = Frame::take(&mut input)? {
            if frame.kind == Kind::After {
                self.order.publish_after(frame.stamp()?)?;
                continue;
            }
            let id = frame.lane()?;
            // A lane is found only in its own link. One that the node has closed may still get frames.
            let connection = self.lanes.borrow().get(&id).and_then(std::rc::Weak::upgrade);
            let lane =
                connection.as_ref().and_then(|connection| Some((connection, connection.stream.lane()?)));
            match (frame.kind, lane) {
                (Kind::Open, None) => self.open(shard, id, frame.numbers()?),
                (Kind::Data, Some((_, lane))) => lane.receive(frame.content)?,
                (Kind::Credit, Some((connection, lane))) => {
                    let [more] = frame.numbers()?;
                    shard.hub.borrow_mut().add_credit(connection.seat, more);
                    if lane.backlog.get() == Backlog::Parked {
                        self.note_new_credit();
                    }
                }
                (Kind::Finish, Some((_, lane))) => lane.note_finished(),
                (Kind::Close, Some((connection, lane))) => {
                    lane.forget();
                    shard.cut_off(connection, CloseReason::ClientReset);
                }
                (Kind::Data | Kind::Credit | Kind::Finish | Kind::Close, None) => {}
                (kind, _) => return Err(LinkError::Unexpected(kind)),
            }
        }
        Ok(input)
    }

    fn open(self: &Rc<Self>, shard: &Rc<Shard>, id: LaneId, [pod, credit]: [u32; 2]) {
        self.tell_state(&state_of(shard), false);
        let ip = self.addrs.map(|(_, sidecar)| sidecar.ip());
        let Ok(address_slot) = shard.node.take_place(&self.ends.peer, ip) else {
            return self.send(|out| write(out, Kind::Refuse, &[id], b""));
        };
        let seat = shard.hub.borrow_mut().connect_lane(id, pod, credit);
        // CLIENT KILL finds a client by its address, so each lane gets a port of its own.
        let port = seat * shard.node.settings.shards + shard.index + 1;
        let host = self.ends.peer.rsplit_once(':').map_or("", |(host, _)| host);
        let ends = Ends { peer: format!("{host}:{port}"), ..self.ends.clone() };
        let stream = Stream::Lane(Box::new(Lane::new(id, Rc::clone(self), shard.memory_account.part())));
        let connection = shard.serve(shard.next_client(), seat, stream, Caller { ends, address_slot });
        self.lanes.borrow_mut().insert(id, Rc::downgrade(&connection));
    }

    pub(super) fn send_credit(self: &Rc<Self>, id: LaneId, credit: u32) {
        self.send(|out| write_numbers(out, Kind::Credit, id, [credit]));
    }
}
