//! Requests between nodes. Each gets a reply, or fails at its timeout.

use std::time::Duration;

use carillon_cluster::{Input, PendingQuestion};
use carillon_mesh::{Ask, quic::PeerError};
use carillon_proto::peer::{reply, request};
use carillon_raft::Command;

use super::{
    Happening, NodeEvent, World,
    streams::{Frame, StreamId},
};
use crate::{MILLISECOND, Nanos, network::Stream, raft};

/// Size of a request or reply on the network.
const MESSAGE_BYTES: u64 = 120;

/// What the network carries. Except for Raft, the contents are those of the broker.
#[derive(Debug)]
pub(super) enum Message {
    Raft(raft::Message<Command>),
    Request(u32, Box<request::Kind>),
    Reply(u32, Box<reply::Kind>),
    Stream(StreamId, Frame),
}

/// What waits for the reply to a request.
#[derive(Debug)]
pub(super) enum Call {
    Core(PendingQuestion),
    Departed(Ask),
    Join,
}

/// The sender of a request.
#[derive(Clone, Copy, Debug)]
pub(super) struct Asker {
    host: usize,
    call: u32,
}

impl World {
    /// Sends a request to a node, which may be on this host.
    pub(super) fn call(
        &mut self,
        host: usize,
        node: u64,
        request: request::Kind,
        time_max: Nanos,
        call: Call,
    ) {
        let of = &mut self.hosts[host];
        of.last_call += 1;
        let number = of.last_call;
        of.calls.insert(number, call);
        let to = self.host_of.get(&node).copied().filter(|to| self.hosts[*to].id == node);
        let is_sent = to.is_some_and(|to| self.post(host, to, Message::Request(number, Box::new(request))));
        self.plan(host, self.now + if is_sent { time_max } else { MILLISECOND }, NodeEvent::Timeout(number));
    }

    pub(super) fn reply(&mut self, host: usize, asker: Asker, reply: reply::Kind) {
        self.post(host, asker.host, Message::Reply(asker.call, Box::new(reply)));
    }

    fn post(&mut self, host: usize, to: usize, message: Message) -> bool {
        if to != host {
            return self.send(host, to, Stream::Single, MESSAGE_BYTES, message);
        }
        self.queue.push(self.now, (Some(host), Happening::Own(self.hosts[host].run, message)));
        true
    }

    pub(super) fn receive(&mut self, host: usize, from: usize, message: Message) {
        match message {
            Message::Raft(message) => self.raft.deliver(self.now, message),
            Message::Reply(number, reply) => self.end_call(host, number, Some(*reply)),
            _ if self.hosts[host].process.is_none() => {}
            Message::Request(call, request) => self.answer(host, Asker { host: from, call }, *request),
            Message::Stream(stream, frame) => self.take_frame(host, stream, frame),
        }
    }

    fn answer(&mut self, host: usize, asker: Asker, request: request::Kind) {
        if let request::Kind::Lease(request) = &request {
            self.check_echo(host, request);
        }
        match request {
            request::Kind::CompletionQuery(_)
            | request::Kind::CompletionFetch(_)
            | request::Kind::History(_)
            | request::Kind::HistoryFetch(_) => {
                self.hosts[host].running().queries.push((asker, request));
                self.answer_queries(host);
            }
            request => self.input(host, Input::Request(asker, request)),
        }
    }

    /// A request has this reply, or none in time.
    pub(super) fn end_call(&mut self, host: usize, number: u32, reply: Option<reply::Kind>) {
        match self.hosts[host].calls.remove(&number) {
            None => {}
            Some(Call::Core(pending)) => {
                let result = match reply {
                    None => Err(PeerError::Timeout(Duration::ZERO)),
                    Some(reply::Kind::Refusal(refusal)) => Err(PeerError::Refused(refusal)),
                    Some(reply) => Ok(reply),
                };
                self.input(host, Input::Reply(pending, result));
            }
            Some(Call::Departed(ask)) => self.take_missing(host, &ask, reply),
            Some(Call::Join) => self.end_join(host, reply.as_ref()),
        }
    }
}
