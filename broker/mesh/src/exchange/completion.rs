//! Completion: all remaining nodes deliver the same messages of a departed one.
//!
//! When a node has installed a view, it accepts nothing more from nodes that are not in it. It can then only
//! get their messages from the other remaining nodes. It asks each node that was in the view with the
//! departed one how many messages it has, and fetches missing ones from any of them. The completion ends when
//! all have answered and nothing is missing. After a change of the view, it asks the remaining nodes again.
//! It never asks a node that entered later: its previous incarnation may have had more messages, which nodes
//! that have already finished never got.
//!
//! A node that cannot complete the messages is fenced:
//!
//! - if the nodes that may have a message and do not answer could be a majority of the voters;
//! - if the nodes that had it have dropped it;
//! - if it has skipped views, whose members may have had more;
//! - if it may still lack a message with a reply after one and a half eviction times.
//!
//! A node that is slow to answer harms only itself: it is reported to the leader, and the completion ends when it has left.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use carillon_proto::peer::{LastMessage, MessageRange};

use super::{Exchange, NodeIncarnation, Origin, origin};
use crate::{Inbound, Nanos, Voters};

/// Pause before a node that did not answer is asked again.
pub(super) const PAUSE: Nanos = 20_000_000;

/// Longest such pause. It doubles each time.
pub(super) const PAUSE_MAX: Nanos = 320_000_000;

/// Size of the messages in one answer.
const FETCH_BYTES: usize = 1024 * 1024;

/// A departed incarnation whose messages may be incomplete. Positions must contain it: without it, they say that it has ended.
#[derive(Debug)]
pub(super) struct Departed {
    pub(super) inbound: Inbound,
    since: Nanos,
    /// `None` when the completion has failed, and the node is about to be fenced.
    questions: Option<Questions>,
    /// The nodes that were in a view with it: only they can have its messages.
    companions: BTreeSet<u64>,
    /// The voters of which a majority had to have a message before its publisher got a reply.
    pub(super) voters: Voters,
}

/// The state of a completion.
#[derive(Debug, Default)]
struct Questions {
    /// The asked nodes with their answers.
    asked: BTreeMap<u64, Witness>,
    /// Number of messages from other nodes.
    taken: u64,
    /// This node has every message with a reply: too few nodes can have more.
    has_answered: bool,
    /// The origin has left in a view that this node has skipped, so its companions are unknown.
    has_skipped_views: bool,
}

#[derive(Clone, Copy, Debug)]
struct Witness {
    incarnation: u64,
    said: Said,
    /// When to ask next; `None` while an answer is pending.
    due: Option<Nanos>,
    pause: Nanos,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Said {
    /// No answer yet.
    Nothing,
    /// The peer has never had any of the messages.
    None,
    /// The peer has all messages up to this number.
    Through(u64),
    /// The peer has messages up to this number, but not the first missing one.
    Forgotten(u64),
}

impl Witness {
    /// The next question, if this node has all messages up to `last`.
    fn question(&self, last: u64) -> Option<AskFor> {
        match self.said {
            Said::Nothing => Some(AskFor::Held),
            Said::Through(through) if through > last => Some(AskFor::Messages(last + 1)),
            Said::None | Said::Through(_) | Said::Forgotten(_) => None,
        }
    }
}

impl Questions {
    /// The next questions, with their times. Only one node at a time sends messages, because the others may
    /// have the same ones. After a failure, another one has its turn.
    fn next(&self, last: u64) -> impl Iterator<Item = (u64, AskFor, Nanos)> {
        let gives = move |witness: &Witness| matches!(witness.question(last), Some(AskFor::Messages(_)));
        let givers = self.asked.iter().filter(|(_, witness)| gives(witness));
        let giver = givers.min_by_key(|(_, witness)| witness.due.map(|due| (witness.pause, due)));
        self.asked.iter().filter_map(move |(node, witness)| {
            let has_turn = !gives(witness) || giver.is_some_and(|(giver, _)| giver == node);
            has_turn.then_some((*node, witness.question(last)?, witness.due?))
        })
    }
}

/// The messages of a departed incarnation that a node has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Held {
    /// The last number without a gap before it; `None` if the node never knew the first number.
    pub last: Option<u64>,
}

/// A question to another node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ask {
    /// The asking incarnation. Answers to an earlier one do not count.
    pub by: u64,
    /// The asked node.
    pub to: u64,
    /// The origin, if the question is about one.
    pub about: NodeIncarnation,
    /// The epoch of the view in which it is asked.
    pub epoch: u64,
    /// The question.
    pub what: AskFor,
}

/// The kinds of questions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AskFor {
    /// The last number. The node answers when it has installed the view.
    Held,
    /// The messages from this number on.
    Messages(u64),
    /// For [a catch-up](super::catch_up): what the node's history contains.
    History,
    /// For a catch-up: these messages.
    Stored(MessageRange),
}

/// Why messages of a departed node are lost to this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LossReason {
    /// Too many nodes that may have them have left.
    #[error("the departed nodes that may have stored them may have been a majority of the voters")]
    HoldersGone,
    /// Other nodes had them.
    #[error("the nodes that stored them no longer keep them")]
    Forgotten,
    /// A node of the view has not answered.
    #[error("a node did not report in time which of them it has")]
    Unanswered(u64),
}

/// The next step for a departed incarnation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CompletionStep {
    /// Ask another node. Pass its answer, or the failure, to [`Exchange::take_reply`].
    Ask(Ask),
    /// All messages are here. The number of those that came from other nodes.
    Complete(NodeIncarnation, u64),
    /// This node cannot know whether it has all messages, and must be fenced.
    Lost(NodeIncarnation, LossReason),
}

impl Departed {
    /// Whether the nodes that were in a view with it, except this one and those whose answer is `is_counted`, may be a majority of the voters.
    fn may_be_majority(&self, me: u64, questions: &Questions, is_counted: impl Fn(u64) -> bool) -> bool {
        let is_here = |node: u64| {
            let said = questions.asked.get(&node).map(|witness| witness.said);
            node == me
                || matches!(said, Some(Said::Through(last) | Said::Forgotten(last)) if is_counted(last))
        };
        self.voters.have_majority_of_any(|node| self.companions.contains(&node) && !is_here(node))
    }

    /// Notices when this node has every message with a reply. That stays true when the view changes.
    fn note_answered(&mut self, me: u64) {
        let (Some(questions), last) = (&self.questions, self.inbound.last()) else { return };
        let has_answered = !self.may_be_majority(me, questions, |through| through <= last);
        self.questions.iter_mut().for_each(|questions| questions.has_answered |= has_answered);
    }

    /// The result of the completion at `now`; `None` if it is in progress.
    fn verdict(&self, key: NodeIncarnation, me: u64, deadline: Nanos, now: Nanos) -> Option<CompletionStep> {
        let (questions, last) = (self.questions.as_ref()?, self.inbound.last());
        if questions.has_skipped_views {
            return Some(CompletionStep::Lost(key, LossReason::HoldersGone));
        }
        let unanswered = |node: &u64| {
            let is_over = now >= deadline && !questions.has_answered;
            is_over.then_some(CompletionStep::Lost(key, LossReason::Unanswered(*node)))
        };
        if let Some((node, _)) = questions.asked.iter().find(|(_, witness)| witness.said == Said::Nothing) {
            return unanswered(node);
        }
        if !questions.has_answered && self.may_be_majority(me, questions, |_| true) {
            return Some(CompletionStep::Lost(key, LossReason::HoldersGone));
        }
        let has_more = |witness: &Witness| matches!(witness.said, Said::Through(through) if through > last);
        if let Some((node, _)) = questions.asked.iter().find(|(_, witness)| has_more(witness)) {
            return unanswered(node);
        }
        let has_forgotten =
            |witness: &Witness| matches!(witness.said, Said::Forgotten(through) if through > last);
        if questions.asked.values().any(has_forgotten) {
            return Some(CompletionStep::Lost(key, LossReason::Forgotten));
        }
        Some(CompletionStep::Complete(key, questions.taken))
    }
}

impl<T> Exchange<T> {
    /// Starts to ask the nodes that were in the view with a departed incarnation and still are: the current
    /// origins.
    pub(super) fn depart(
        &mut self,
        key: NodeIncarnation,
        origin: Origin,
        has_skipped_views: bool,
        now: Nanos,
    ) {
        // The departed node may have had clients of which nobody has heard yet.
        self.expect_clients(now);
        // A node that does not serve yet owes these messages only to resuming clients.
        let Origin { inbound: Some(inbound), companions, voters_index, .. } = origin else { return };
        let voters = self.voters_since(voters_index);
        let witness =
            |incarnation| Witness { incarnation, said: Said::Nothing, due: Some(now), pause: PAUSE };
        let asked = self.origins.keys().map(|(node, incarnation)| (*node, witness(*incarnation))).collect();
        let questions = Some(Questions { asked, has_skipped_views, ..Questions::default() });
        self.departed.insert(key, Departed { inbound, since: now, questions, companions, voters });
    }

    /// The voters from which an origin can have got replies: those that it last reported, and later ones. They have the index of the oldest.
    pub(super) fn voters_since(&self, reported: u64) -> Voters {
        let before = self.voters_before.iter().map(|(voters, _)| voters);
        // A node starts without voters, and a new learner changes only their index.
        let differ = |voters: &Voters| {
            !voters.all().is_empty() && voters.configurations() != self.voters.configurations()
        };
        let all = before.filter(|voters| voters.index() >= reported && differ(voters)).chain([&self.voters]);
        let oldest = all.clone().map(Voters::index).min().unwrap_or_default();
        Voters::new(all.flat_map(|voters| voters.configurations().iter().cloned())).at(oldest)
    }

    /// Log index of the oldest voters that a completion needs, or would need if a member died now.
    pub(super) fn oldest_voters(&self) -> u64 {
        let reported = self.origins.values().map(|origin| origin.voters_index).min().unwrap_or(u64::MAX);
        let open = self.completions().filter(|(_, questions)| !questions.has_answered);
        open.map(|(departed, _)| departed.voters.index()).fold(self.voters_since(reported).index(), u64::min)
    }

    /// After a change of the view, asks the remaining nodes again.
    pub(super) fn ask_again(&mut self, now: Nanos) {
        for questions in self.departed.values_mut().filter_map(|departed| departed.questions.as_mut()) {
            questions.asked.retain(|node, witness| self.view.has(*node, witness.incarnation));
            for witness in questions.asked.values_mut() {
                *witness = Witness { said: Said::Nothing, due: Some(now), pause: PAUSE, ..*witness };
            }
        }
    }

    /// The steps that are due. Call it after each change, and at [`next_ask`](Self::next_ask).
    pub fn advance(&mut self, now: Nanos) -> Vec<CompletionStep> {
        let mut steps = Vec::new();
        let (me, by, epoch, time) =
            (self.node, self.incarnation, self.view.epoch, self.settings.completion());
        for (key, departed) in &mut self.departed {
            departed.note_answered(me);
            if let Some(step) = departed.verdict(*key, me, departed.since + time, now) {
                departed.questions = None;
                steps.push(step);
                continue;
            }
            let (Some(questions), last) = (&mut departed.questions, departed.inbound.last()) else {
                continue;
            };
            let due: Vec<_> = questions.next(last).filter(|(_, _, due)| *due <= now).collect();
            for (to, what, _) in due {
                questions.asked.get_mut(&to).into_iter().for_each(|witness| witness.due = None);
                steps.push(CompletionStep::Ask(Ask { by, to, about: *key, epoch, what }));
            }
        }
        for step in &steps {
            if let CompletionStep::Complete(key, _) = step
                && let Some(Departed { inbound, voters, .. }) = self.departed.remove(key)
                && let Some(record) = self.history.keep(origin(*key), inbound.into_ring(), voters, now)
            {
                record.end = record.acked;
            }
        }
        steps.extend(self.advance_catch_up(now).into_iter().map(CompletionStep::Ask));
        steps
    }

    /// When to call [`advance`](Self::advance) again without a change.
    pub fn next_ask(&self, now: Nanos) -> Option<Nanos> {
        self.completions()
            .flat_map(|(departed, questions)| {
                let due = questions.next(departed.inbound.last()).map(|(_, _, due)| due);
                due.chain((!questions.has_answered).then(|| departed.since + self.settings.completion()))
            })
            .chain(self.catch_up_questions(now).into_iter().map(|(_, due)| due))
            .min()
    }

    /// The nodes for which a completion has waited for the eviction time, although enough others have answered.
    pub(super) fn late_witnesses(&self, now: Nanos) -> impl Iterator<Item = NodeIncarnation> {
        let is_late = move |(departed, questions): &(&Departed, &Questions)| {
            questions.has_answered && now.saturating_sub(departed.since) >= self.settings.eviction
        };
        self.completions().filter(is_late).flat_map(|(departed, questions)| {
            let last = departed.inbound.last();
            let is_failing =
                move |witness: &Witness| witness.question(last).is_some() && witness.pause > PAUSE;
            let failing = questions.asked.iter().filter(move |(_, witness)| is_failing(witness));
            failing.map(|(node, witness)| (*node, witness.incarnation))
        })
    }

    fn completions(&self) -> impl Iterator<Item = (&Departed, &Questions)> {
        self.departed.values().filter_map(|departed| Some((departed, departed.questions.as_ref()?)))
    }

    /// A member has published up to here when it has the present view. The nodes outside of that view have acknowledged nothing later.
    pub(super) fn take_published(
        &mut self,
        ask: &Ask,
        LastMessage { origin: node, incarnation, last }: LastMessage,
    ) {
        if ask.epoch == self.view.epoch
            && self.view.has(node, incarnation)
            && let Some(record) = self.history.records.get_mut(&origin((node, incarnation)))
        {
            (record.companions, record.acked_by_others) =
                (self.view.members.keys().copied().collect(), Some(last));
        }
    }

    /// A node has reported which messages it has.
    pub(super) fn take_held(&mut self, ask: &Ask, held: Held, now: Nanos) {
        if let Some(witness) = self.witness(ask) {
            let said = held.last.map_or(Said::None, Said::Through);
            *witness = Witness { said, due: Some(now), pause: PAUSE, ..*witness };
        }
    }

    /// A node has sent messages, which were passed to [`keep_missing`](Self::keep_missing), or no longer has
    /// them. Its next question is due at this time.
    pub(super) fn given(&mut self, ask: &Ask, has_given: bool, due: Nanos) {
        let Some(witness) = self.witness(ask) else { return };
        witness.due = Some(due);
        if let (false, Said::Through(through)) = (has_given, witness.said) {
            witness.said = Said::Forgotten(through);
        }
    }

    /// A node has not answered. It is asked again after a pause.
    pub(super) fn unanswered(&mut self, ask: &Ask, now: Nanos) {
        if let Some(witness) = self.witness(ask) {
            witness.due = Some(now + witness.pause);
            witness.pause = (2 * witness.pause).min(PAUSE_MAX);
        }
    }

    fn witness(&mut self, ask: &Ask) -> Option<&mut Witness> {
        if (ask.by, ask.epoch) != (self.incarnation, self.view.epoch) {
            return None;
        }
        let questions = self.departed.get_mut(&ask.about)?.questions.as_mut()?;
        questions.asked.get_mut(&ask.to).filter(|witness| witness.due.is_none())
    }

    /// Whether message `number` from another node is the next missing one. If so, deliver it and pass it to
    /// [`keep_missing`](Self::keep_missing). Messages that were requested in an earlier view are rejected:
    /// the node that sent them may have left, and the others can no longer ask it, and may have asked this
    /// node before it had them.
    pub(super) fn is_missing(&self, ask: &Ask, number: u64) -> bool {
        if (ask.by, ask.epoch) != (self.incarnation, self.view.epoch) {
            return false;
        }
        self.departed
            .get(&ask.about)
            .is_some_and(|departed| departed.questions.is_some() && number == departed.inbound.last() + 1)
    }

    /// Stores a message of a departed incarnation that came from another node and has been delivered.
    pub(super) fn keep_missing(&mut self, key: NodeIncarnation, frame: Bytes, order: u64) {
        let place = self.make_room(&frame, order);
        let Some(Departed { inbound, questions: Some(questions), .. }) = self.departed.get_mut(&key) else {
            return;
        };
        inbound.push(frame, place, 0, 0);
        questions.taken += 1;
        // A node that entered late lacks the first missing message, but may be the only one with the following ones.
        for witness in questions.asked.values_mut() {
            if let Said::Forgotten(through) = witness.said {
                witness.said = Said::Through(through);
            }
        }
    }

    /// The messages of a departed incarnation that this node has.
    pub fn holds(&self, key: NodeIncarnation) -> Held {
        Held { last: self.acked(origin(key)) }
    }

    /// The messages of a departed incarnation from `first` on, or the first part of them; none if they are not here. Those of a catch-up do not
    /// count, because the other remaining nodes may never get them.
    pub(super) fn missing(&self, key: NodeIncarnation, first: u64) -> Vec<Bytes> {
        let last = self.holds(key).last.unwrap_or_default();
        self.messages(origin(key), MessageRange { first, last }, FETCH_BYTES).frames
    }
}
