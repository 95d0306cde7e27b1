//! Counters of a shard, which only its thread writes.

use std::sync::atomic::{AtomicU64, Ordering};

use carillon_proto::command::CommandId;

use crate::{CloseReason, Histogram, observe::error_counts::ErrorCounts};

/// A number with one writer: adding to it needs no atomic read-modify-write instruction.
#[derive(Debug, Default)]
pub struct Counter(AtomicU64);

impl Counter {
    /// Adds `count`. Only for the counter's own thread.
    pub fn add(&self, count: u64) {
        self.0.store(self.0.load(Ordering::Relaxed).wrapping_add(count), Ordering::Relaxed);
    }

    /// Resets the counter. Only for the counter's own thread.
    pub(crate) fn reset(&self) {
        self.0.store(0, Ordering::Relaxed);
    }

    /// The current number.
    pub fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

/// Statistics of a command.
#[derive(Debug, Default)]
pub struct CommandStats {
    /// Executed calls.
    pub calls: Counter,
    /// Executed calls with an error.
    pub failed: Counter,
    /// Rejected calls.
    pub rejected: Counter,
    /// Calls whose time was measured.
    pub timed: Counter,
    /// Their total time in nanoseconds.
    pub timed_ns: Counter,
}

/// The time of one call in this many is measured: reading the clock costs as much as a publish without subscribers.
pub(crate) const CALLS_PER_TIMED: u64 = 16;

impl CommandStats {
    /// Whether the next call must be measured.
    pub(crate) fn is_due(&self) -> bool {
        self.calls.get().is_multiple_of(CALLS_PER_TIMED)
    }

    fn reset(&self) {
        let Self { calls, failed, rejected, timed, timed_ns } = self;
        [calls, failed, rejected, timed, timed_ns].into_iter().for_each(Counter::reset);
    }
}

/// Statistics of a shard.
#[derive(Debug, Default)]
pub struct ShardStats {
    /// Accepted connections.
    pub connections: Counter,
    /// Executed commands, without rejected ones.
    pub commands: Counter,
    /// Error replies.
    pub errors: Counter,
    /// Error replies by code.
    pub errors_by_code: ErrorCounts,
    /// Reads that were delayed because the client repeats rejected commands.
    pub slowed: Counter,
    /// Reads from sockets.
    pub reads: Counter,
    /// Writes to sockets.
    pub writes: Counter,
    /// Bytes read.
    pub input_bytes: Counter,
    /// Bytes written.
    pub output_bytes: Counter,
    /// Messages that clients of this shard published.
    pub published: Counter,
    /// Messages appended to outboxes of this shard.
    pub delivered: Counter,
    /// Gaps in the messages that resuming clients got.
    pub resume_gaps: Counter,
    /// Closed connections, by reason.
    pub closed: [Counter; CloseReason::ALL.len()],
    /// Calls of each command, by [`CommandId`].
    pub by_command: CommandTable,
    /// Time from a message's arrival at the shard until the kernel has it for every subscriber of the shard
    /// that reads. Excludes earlier waiting times in queues or on other nodes.
    pub delivery_time: Histogram,
    /// Time from a PUBLISH of a client to its reply, if other shards or nodes were involved. Measured for
    /// every 16th of a connection.
    pub publish_time: Histogram,
    /// Time from a change of keys to its reply.
    pub change_time: Histogram,
    /// Age of the oldest entry that a waiting XREAD returned.
    pub read_delay: Histogram,
    /// Turns with output.
    pub turns: Counter,
    /// Sleeps of a busy shard, in which messages gather.
    pub rests: Counter,
    /// Clients whose sockets accepted no more data at the last check, once a second.
    pub blocked: AtomicU64,
    /// Clients that counts leave out at that time, because their hosts are silent.
    pub given_up: AtomicU64,
    /// The most unread data that waits for one client at that time.
    pub largest_outbox: AtomicU64,
    /// Subscriptions of the shard's clients at that time.
    pub subscriptions: AtomicU64,
    /// Memory of the shard's clients at the end of its last turn.
    pub held_bytes: AtomicU64,
}

/// Statistics of all commands.
#[derive(Debug)]
pub struct CommandTable([CommandStats; CommandId::COUNT]);

impl Default for CommandTable {
    fn default() -> Self {
        Self(std::array::from_fn(|_| CommandStats::default()))
    }
}

impl CommandTable {
    /// The statistics of a command.
    pub fn of(&self, id: CommandId) -> &CommandStats {
        &self.0[id as usize]
    }
}

impl ShardStats {
    /// Counts an error by its text.
    pub(crate) fn count_error(&self, text: &[u8]) {
        self.errors.add(1);
        self.errors_by_code.add(text);
    }

    /// Counts an encoded reply, if it is an error.
    pub(crate) fn count_reply(&self, reply: &[u8]) {
        if let Some(text) = reply.strip_prefix(b"-") {
            self.count_error(text);
        }
    }

    /// CONFIG RESETSTAT. Only on the shard's own thread.
    pub(crate) fn reset(&self) {
        let Self {
            connections,
            commands,
            errors,
            errors_by_code,
            slowed,
            reads,
            writes,
            input_bytes,
            output_bytes,
            published,
            delivered,
            resume_gaps,
            closed,
            by_command,
            delivery_time,
            publish_time,
            change_time,
            read_delay,
            turns,
            rests,
            blocked: _,
            largest_outbox: _,
            subscriptions: _,
            given_up: _,
            held_bytes: _,
        } = self;
        let counters = [
            connections,
            commands,
            errors,
            slowed,
            reads,
            writes,
            input_bytes,
            output_bytes,
            published,
            delivered,
            resume_gaps,
            turns,
            rests,
        ];
        counters.into_iter().chain(closed).for_each(Counter::reset);
        errors_by_code.reset();
        delivery_time.reset();
        publish_time.reset();
        change_time.reset();
        read_delay.reset();
        by_command.0.iter().for_each(CommandStats::reset);
    }
}
