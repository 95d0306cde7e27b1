//! The receivers of messages from the log, for the replies of transactions and scripts.
//!
//! A node delivers the first copy of such a message, from whichever node, so the copy of the client's node cannot bring the count back. Each
//! shard remembers its receivers instead, and a [notice](Notice::Count) after the message asks for them.

use std::{
    collections::{BTreeMap, VecDeque},
    rc::Rc,
};

use bytes::Bytes;
use carillon_hub::ChannelKind;
use carillon_keys::{OpenCounts, ScriptMessage};
use carillon_mesh::PublishOptions;
use carillon_proto::notice::Notice;

use crate::{Shard, shard::inbox::Ticket, subscriptions::rounds::channel_of};

/// Twice the messages of the largest transaction. They need 2 MiB.
const REMEMBERED_MAX: usize = 128 * 1024;

/// The channel of each count of a reply, unless its message is from an earlier attempt of the command.
type Channels = Vec<Option<(ChannelKind, Bytes)>>;

pub(super) fn channels_of(reply: &OpenCounts, published: &[ScriptMessage]) -> Channels {
    let channel = |number: u64| {
        let at = published.binary_search_by_key(&Some(number), |one| one.stamp.map(|stamp| stamp.number));
        Some(channel_of(published[at.ok()?].publish.as_message()))
    };
    reply.messages().map(channel).collect()
}

/// A reply that waits for its counts.
#[derive(Debug)]
struct OpenReply {
    ticket: Ticket,
    reply: OpenCounts,
    counts: Vec<u64>,
    channels: Channels,
    parts_left: u32,
}

/// What a shard knows of receivers.
#[derive(Debug, Default)]
pub(crate) struct Receivers {
    /// The last messages that had some on this shard, by their number in the log.
    remembered: VecDeque<(u64, u64)>,
    /// Only on the first shard: the replies by their first place. Each count has a place of its own.
    open: BTreeMap<u64, OpenReply>,
    next_place: u64,
}

impl Receivers {
    pub(crate) fn remember(&mut self, message: u64, receivers: u64) {
        // Another log numbers its messages anew.
        while self.remembered.pop_back_if(|(last, _)| *last >= message).is_some() {}
        if receivers > 0 {
            if self.remembered.len() == REMEMBERED_MAX {
                self.remembered.pop_front();
            }
            self.remembered.push_back((message, receivers));
        }
    }

    pub(crate) fn of(&self, message: u64) -> u64 {
        let found = self.remembered.binary_search_by_key(&message, |(number, _)| *number);
        found.map_or(0, |at| self.remembered[at].1)
    }

    /// The clients of these replies were closed by a fence, and the other nodes will not answer.
    pub(crate) fn drop_open_replies(&mut self) {
        self.open.clear();
    }
}

impl Shard {
    /// Asks all shards and nodes for the counts of a reply, and then gives it to its client. Only on the first shard, after its messages.
    pub(super) fn count_receivers(self: &Rc<Self>, reply: OpenCounts, channels: Channels, ticket: Ticket) {
        let messages: Vec<u64> = reply.messages().collect();
        let first = {
            let Receivers { open, next_place, .. } = &mut *self.receivers.borrow_mut();
            let first = std::mem::replace(next_place, *next_place + messages.len() as u64);
            let (counts, parts_left) = (vec![0; messages.len()], messages.len() as u32);
            open.insert(first, OpenReply { ticket, reply, counts, channels, parts_left });
            first
        };
        for (place, message) in (first..).zip(messages) {
            let payload = Notice::Count(message).payload();
            let (receivers, parts) =
                self.spread(Notice::message(&payload), None, PublishOptions::default(), Ticket::Count(place));
            self.add_receivers(place, receivers, parts);
        }
    }

    /// The channel of the message whose receivers belong to this place.
    pub(crate) fn counted_channel(&self, place: u64) -> Option<(ChannelKind, Bytes)> {
        let all = self.receivers.borrow();
        let (first, open) = all.open.range(..=place).next_back()?;
        open.channels.get((place - first) as usize)?.clone()
    }

    /// A part of a count is complete, and has begun this many further ones.
    pub(super) fn add_receivers(self: &Rc<Self>, place: u64, receivers: u64, further: u32) {
        let mut all = self.receivers.borrow_mut();
        let Some((&first, open)) = all.open.range_mut(..=place).next_back() else { return };
        let Some(count) = open.counts.get_mut((place - first) as usize) else { return };
        *count += receivers;
        open.parts_left = open.parts_left + further - 1;
        if open.parts_left == 0
            && let Some(OpenReply { ticket, reply, counts, .. }) = all.open.remove(&first)
        {
            drop(all);
            self.run_on(ticket.shard(), move |shard| shard.answer(ticket, reply.fill(&counts)));
        }
    }
}
