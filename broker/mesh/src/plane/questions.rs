//! Asks other nodes for messages. `../exchange/completion.rs` and `catch_up.rs` decide what to ask.

use std::{
    rc::Rc,
    time::{Duration, Instant},
};

use carillon_proto::peer::{HistoryReply, VERSION_WITH_HISTORY, reply};
use carillon_system::clock;
use futures_util::{StreamExt as _, stream::FuturesUnordered};

use super::{FirstShard, Plane};
use crate::{Ask, AskFor, CompletionStep, PlaneEvent};

/// Timeout for an answer. The asked node waits for the view of the question.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(1);

/// Without questions, the task waits for a change of the view.
const FAR: Duration = Duration::from_secs(3600);

impl<S: FirstShard> Plane<S> {
    /// Completes the messages of all departed nodes, and fetches what resuming clients need.
    pub(super) async fn ask_peers(self: Rc<Self>) {
        let mut asked = FuturesUnordered::new();
        loop {
            let steps = self.state.borrow_mut().exchange.advance(clock::now_ns());
            for step in steps {
                match step {
                    CompletionStep::Ask(ask) => asked.push(self.ask(ask)),
                    CompletionStep::Complete(key, taken) => {
                        let node = key.0;
                        self.state.borrow_mut().left.remove(&key);
                        tracing::info!(node, taken, "completed the messages of a departed node");
                        self.tell_position();
                    }
                    CompletionStep::Lost((node, _), reason) => {
                        let by = self.state.borrow().exchange.me().1;
                        self.outlet.tell(PlaneEvent::Hole { by, node, reason });
                    }
                }
            }
            let next = self.state.borrow().exchange.next_ask(clock::now_ns());
            let wait = next.map_or(FAR, |at| Duration::from_nanos(at.saturating_sub(clock::now_ns())));
            tokio::select! {
                Some((ask, answer)) = asked.next() => self.take_reply(&ask, answer),
                () = tokio::time::sleep(wait) => {}
                () = self.asks.notified() => {}
            }
        }
    }

    async fn ask(&self, ask: Ask) -> (Ask, Option<reply::Kind>) {
        let Some(link) = self.links.get(ask.to) else { return (ask, None) };
        if ask.what == AskFor::History && link.peer.version < VERSION_WITH_HISTORY {
            return (ask, Some(reply::Kind::History(HistoryReply::default())));
        }
        match link.call(ask.request(), ANSWER_TIME_MAX).await {
            Ok(answer) => (ask, Some(answer)),
            Err(error) => {
                tracing::debug!(
                    peer = ask.to,
                    %error,
                    "no answer from a peer about missing messages",
                );
                (ask, None)
            }
        }
    }

    /// Delivers missing messages to subscribers that existed when their origin left, and, with their numbers, to clients that recognise
    /// duplicates.
    fn take_reply(&self, ask: &Ask, reply: Option<reply::Kind>) {
        let mut state = self.state.borrow_mut();
        let left = state.left.get(&ask.about).copied().unwrap_or_else(Instant::now);
        state.exchange.take_reply(
            ask,
            reply,
            self.shard.has_lease(),
            clock::now_ns(),
            |_, message, label| {
                let Some(label) = label else { return };
                // The log has not left. Later subscribers need its message, too: all other copies will be dropped.
                self.shard.deliver_missing(
                    message,
                    if label.stamp.origin.is_log() { Instant::now() } else { left },
                );
                self.deliver_numbered(label, message);
            },
        );
    }
}
