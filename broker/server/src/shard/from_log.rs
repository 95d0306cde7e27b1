//! What the log has for clients: replies, and the messages of scripts and transactions. All such messages pass the first shard, which keeps their order.

use std::{rc::Rc, sync::Arc, time::Instant};

use carillon_keys::{Applied, Keyspace, LogEvent, ScriptMessage};
use carillon_mesh::PublishOptions;
use carillon_proto::notice::Notice;

use crate::{
    CloseReason, Node, Shard,
    command::{oversized, script},
    connection::Connection,
    observe::{fill, trail::Fact},
    settings::key_limits,
    shard::{
        inbox::{Envelope, Ticket},
        receivers::channels_of,
    },
};

impl Node {
    /// Passes the result of a proposal to its connection. Messages are published even if that has ended: others may wait for them.
    pub(crate) fn answer_proposal(&self, ticket: Ticket, applied: Option<Applied>) {
        match applied {
            Some(mut applied) if !applied.published.is_empty() || applied.open_counts.is_some() => {
                self.on_shard(0, move |first| {
                    let open_counts = applied
                        .open_counts
                        .take()
                        .map(|reply| (channels_of(&reply, &applied.published), reply));
                    let parts =
                        first.publish_from_log(&applied.published, ticket) + u32::from(open_counts.is_some());
                    // Not at the end of the turn: it must arrive before the results of these parts.
                    match ticket.shard() {
                        0 => first.changed(ticket, Some(applied), parts),
                        other => {
                            first.node.inboxes[other].push(Envelope::Changed(ticket, Some(applied), parts));
                        }
                    }
                    open_counts
                        .into_iter()
                        .for_each(|(channels, reply)| first.count_receivers(reply, channels, ticket));
                });
            }
            applied => self.inboxes[ticket.shard()].push(Envelope::Changed(ticket, applied, 0)),
        }
    }
}

impl Shard {
    /// Submits the proposals when the connections that are ready have added theirs.
    pub(crate) fn submit_soon(&self) {
        if !self.has_proposed.replace(true) {
            self.node.on_shard(self.index, |shard| {
                shard.has_proposed.set(false);
                shard.node.keys.submit();
            });
        }
    }

    /// A proposal is applied. Its reply waits for this many parts of its messages.
    pub(super) fn changed(&self, ticket: Ticket, applied: Option<Applied>, parts: u32) {
        let Some((connection, number)) = self.request_of(ticket) else { return };
        let Some(Applied { reply, published, is_replaced: false, .. }) = applied else {
            // The client would wait for ever. If the cause is a fence, that closes it first.
            self.check_gate();
            connection.drop_held_publishes();
            return connection.close(if applied.is_some() {
                CloseReason::Replaced
            } else {
                CloseReason::ReplyLost
            });
        };
        for ScriptMessage { publish, .. } in &published {
            if let Some(Notice::TooLong { kind, channel, bytes }) = Notice::of(publish.as_message()) {
                oversized::note_message(self, &connection, (kind, channel), bytes);
                continue;
            }
            if !publish.command.is_empty() {
                script::note_published(self, &connection, publish);
            }
            self.trails.borrow_mut().published(
                &connection,
                publish.as_message(),
                (Instant::now(), false),
                Fact::Stored,
            );
        }
        connection.changed(self, number, reply, parts);
    }

    /// Gives a proposal the reply that has waited for its counts.
    pub(super) fn answer(&self, ticket: Ticket, reply: Vec<u8>) {
        if let Some((connection, number)) = self.request_of(ticket) {
            connection.changed(self, number, reply, 0);
        }
    }

    /// The connection of a ticket, and the number of its request.
    fn request_of(&self, ticket: Ticket) -> Option<(Rc<Connection>, u64)> {
        let Ticket::Client { seat, client, number, .. } = ticket else { return None };
        Some((self.connections.of_client(seat, client)?, number))
    }

    /// Only on the first shard.
    pub(crate) fn follow_log(self: &Rc<Self>, event: LogEvent) {
        let plane = self.plane.borrow().clone().filter(|_| self.node.is_member);
        let lacks_some = |last| plane.as_ref().is_some_and(|plane| plane.continue_log_after(last));
        match event {
            LogEvent::Published(messages) => _ = self.publish_from_log(&messages, Ticket::Log),
            LogEvent::Unserved(messages) => {
                for ScriptMessage { publish, stamp } in &messages {
                    if let (Some(plane), Some(stamp)) = (&plane, stamp) {
                        plane.keep_from_log(publish.as_message(), *stamp);
                    }
                }
            }
            LogEvent::Serving(last) => {
                lacks_some(last);
                self.receivers.borrow_mut().drop_open_replies();
                let is_start = !self.has_served.replace(true);
                if is_start {
                    self.node.tasks.spawn_local_endless("evictions", fill::watch(Arc::clone(&self.node)));
                }
                // The same process may have formed a new cluster.
                if is_start || !self.node.keys.read(Keyspace::has_chosen_limits) {
                    key_limits::propose_settings(&self.node);
                }
            }
            LogEvent::Snapshot(last) if lacks_some(last) => {
                tracing::warn!("a snapshot has replaced messages of scripts; disconnecting all subscribers");
                for shard in 0..self.node.settings.shards {
                    self.run_on(shard, |shard| shard.cut_off_subscribers());
                }
            }
            LogEvent::Snapshot(_) => {}
        }
    }

    fn cut_off_subscribers(&self) {
        let mut subscribers = self.connections.all();
        subscribers.retain(|connection| self.hub.borrow().counts(connection.seat).any());
        subscribers.iter().for_each(|connection| self.cut_off(connection, CloseReason::Fenced));
    }

    /// Returns the number of parts that will answer `ticket`.
    fn publish_from_log(&self, messages: &[ScriptMessage], ticket: Ticket) -> u32 {
        let (plane, mut parts) = (self.plane.borrow().clone().filter(|_| self.node.is_member), 0);
        for ScriptMessage { publish, stamp } in messages {
            let (message, in_log) = (publish.as_message(), stamp.map(|stamp| stamp.number));
            if let (Some(plane), Some(stamp)) = (&plane, stamp) {
                let is_own = matches!(ticket, Ticket::Client { .. });
                self.stats().published.add(is_own.into());
                parts += 1;
                if plane.publish_from_log(message, *stamp, is_own, ticket) {
                    self.deliver_here(message, in_log);
                    parts += self.hand_to_shards(message, in_log, ticket);
                }
            } else {
                let notice = oversized::notice_for(self, message);
                let message = notice.as_deref().map_or(message, Notice::message);
                self.stats().published.add(1);
                parts += self.spread(message, in_log, PublishOptions::default(), ticket).1;
            }
        }
        self.note_awaited();
        self.send(ticket.shard(), Envelope::Delivered(ticket, 0, self.backpressure.take()));
        parts + 1
    }
}
