//! Brings the requests of a node's clients about keys to the leader. One question at a time keeps them in order, and collects those that
//! arrive meanwhile. After a failure, the next one repeats what the node has not applied; each request runs once.
//!
//! While a member is behind, changes rest in proportion to the time that the last ones have taken. That slows an import down, and is over before
//! the next change of an ordinary client.

use std::{fmt::Display, time::Duration};

use carillon_keys::{Batch, WaitingReader};
use carillon_mesh::{Nanos, quic::PeerError};
use carillon_proto::peer::{KeysReply, KeysRequest, reply, request};
use carillon_raft::transfer_time_max;
use prost::Message as _;

use super::{ChangeTimes, Context, Facts, Output, PendingQuestion, Question, slow_leader::transfer_time};

/// Timeout for an answer of the same leader, and for applying what it has written. It is long, because a request that is repeated to a
/// slow disk makes it slower.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(10);

/// Pause before the next attempt to reach the leader, beside the time that its requests have taken on the network.
const PAUSE: Nanos = 20_000_000;

/// How long requests fail before the log says why, which is longer than an election. The report is repeated.
const PATIENCE: Nanos = 3_000_000_000;
const REPEAT: Nanos = 60_000_000_000;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Stage {
    #[default]
    Idle,
    /// This leader has the present question.
    Asked(u64),
    /// This node must apply the log up to `index`. `now_ms` is the leader's time.
    Written { index: u64, now_ms: u64, rest_percent: u64, until: Nanos },
    /// The last attempt has failed.
    Paused { until: Nanos },
}

/// How long the last batches of changes have taken. An import has long ones again and again, perhaps between the short ones of other clients.
#[derive(Debug, Default)]
struct BatchTimes([Nanos; 4]);

impl BatchTimes {
    /// Records the time of a batch, and returns the rest after it. A batch counts as at most twice as long as those before it: a single
    /// long one shows a stall of the disk or the machine, and the rest would multiply that for every client.
    fn rest_after(&mut self, time: Nanos, percent: u64) -> Nanos {
        let usual = self.0.into_iter().max().unwrap_or_default();
        self.0.rotate_right(1);
        self.0[0] = time;
        time.min(2 * usual).saturating_mul(percent) / 100
    }
}

/// The requests about keys that are on their way.
#[derive(Debug, Default)]
pub(super) struct Forwarding {
    stage: Stage,
    /// The number of the present question, its start, and the size of its changes.
    number: u64,
    began: Nanos,
    bytes: usize,
    /// Clients that began to wait before the present question. Its answer covers all that they may know.
    readers: Vec<WaitingReader>,
    /// Changes wait until then. Reads do not.
    rests_until: Option<Nanos>,
    batch_times: BatchTimes,
    /// When to report that requests fail.
    report_at: Option<Nanos>,
}

impl Forwarding {
    /// Whether a new request of a client would be sent at once.
    pub(super) fn is_idle(&self) -> bool {
        self.stage == Stage::Idle
    }

    pub(super) fn next_wake(&self) -> Option<Nanos> {
        match self.stage {
            Stage::Idle => self.rests_until,
            Stage::Asked(_) => None,
            Stage::Written { until, .. } | Stage::Paused { until } => Some(until),
        }
    }

    /// Ends an attempt that takes too long, and starts the next one.
    pub(super) fn proceed<A>(&mut self, cx: &mut Context<'_, A>) {
        let Facts { role, now, .. } = *cx.facts;
        match self.stage {
            Stage::Idle => self.ask(cx),
            Stage::Paused { until } if now >= until => self.ask(cx),
            // A dead or slow leader may never answer.
            Stage::Asked(asked) if role.leader.is_some_and(|leader| leader != asked) => self.ask(cx),
            Stage::Written { until, .. } if now >= until => self.fail("this node lacks the entry", now),
            Stage::Paused { .. } | Stage::Asked(_) | Stage::Written { .. } => {}
        }
    }

    fn ask<A>(&mut self, cx: &mut Context<'_, A>) {
        let Facts { role, keys, now, .. } = *cx.facts;
        self.readers.append(&mut keys.take_readers());
        self.rests_until.take_if(|until| now >= *until);
        let proposals =
            if self.rests_until.is_some() { Vec::new() } else { keys.unapplied(cx.settings.batch_bytes_max) };
        if proposals.is_empty() && self.readers.is_empty() {
            self.stage = Stage::Idle;
            return;
        }
        let Some(leader) = role.leader else { return self.fail("no leader is known", now) };
        let batch = Batch { proposals, ..Batch::default() }.encode_to_vec();
        (self.stage, self.began, self.bytes) = (Stage::Asked(leader), now, batch.len());
        self.number += 1;
        cx.outputs.push(Output::Ask {
            to: leader,
            request: request::Kind::Keys(KeysRequest { batch: batch.into() }),
            time_max: self.time_max(),
            pending: PendingQuestion(Question::Keys(self.number)),
        });
    }

    /// The question with this number has ended.
    pub(super) fn take_reply<A>(
        &mut self,
        number: u64,
        reply: Result<reply::Kind, PeerError>,
        cx: &mut Context<'_, A>,
    ) {
        if number != self.number || !matches!(self.stage, Stage::Asked(_)) {
            return;
        }
        let (now, time_max) = (cx.facts.now, self.time_max());
        match reply {
            Ok(reply::Kind::Keys(KeysReply { index, now_ms, rest_percent })) => {
                self.stage =
                    Stage::Written { index, now_ms, rest_percent, until: now + time_max.as_nanos() as Nanos };
                cx.outputs.push(Output::AwaitApplied { index, time_max });
            }
            Ok(_) => self.fail("the leader's version does not support keys", now),
            Err(error) => self.fail(error, now),
        }
    }

    /// This node has applied the log up to an index.
    pub(super) fn applied<A>(
        &mut self,
        applied: u64,
        own_delay: Nanos,
        change_times: &mut ChangeTimes,
        cx: &mut Context<'_, A>,
    ) {
        let Stage::Written { index, now_ms, rest_percent, .. } = self.stage else { return };
        if applied < index {
            return;
        }
        (self.stage, self.report_at) = (Stage::Idle, None);
        if self.bytes > 0 {
            let (now, time) = (cx.facts.now, cx.facts.now - self.began);
            change_times.note(time, self.bytes, own_delay);
            let rest = self.batch_times.rest_after(time, rest_percent).min(cx.settings.times.eviction / 2);
            self.rests_until = (rest > 0).then_some(now + rest);
        }
        if !self.readers.is_empty() {
            cx.outputs.push(Output::Read(std::mem::take(&mut self.readers), now_ms));
        }
    }

    fn time_max(&self) -> Duration {
        ANSWER_TIME_MAX + transfer_time_max(self.bytes)
    }

    fn fail(&mut self, error: impl Display, now: Nanos) {
        self.stage = Stage::Paused { until: now + PAUSE + transfer_time(std::mem::take(&mut self.bytes)) };
        if now >= *self.report_at.get_or_insert(now + PATIENCE) {
            self.report_at = Some(now + REPEAT);
            tracing::warn!(%error, "clients wait: changes of keys cannot be written yet");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::BatchTimes;

    fn rests<const N: usize>(times: [u64; N]) -> [u64; N] {
        let mut batches = BatchTimes::default();
        times.map(|time| batches.rest_after(time, 500))
    }

    /// Beside a sick member, a stall of 250 ms made the clients of healthy nodes wait for 1.5 s.
    #[test]
    fn a_rest_does_not_multiply_a_stall() {
        assert_eq!(rests([6, 6, 250, 6]), [0, 30, 60, 30]);
    }

    #[test]
    fn an_import_rests_also_between_short_batches() {
        assert_eq!(rests([300, 2, 2, 400, 2, 300]), [0, 10, 10, 2000, 10, 1500]);
    }
}
