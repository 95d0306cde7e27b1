//! Decides which other nodes a question about subscribers waits for, and how silent nodes count. Pure: no
//! sockets, no clock.
//!
//! PUBSUB asks other nodes instead of storing their subscriptions. Its answers are therefore exact while all
//! nodes answer: a subscription counts everywhere as soon as it is confirmed. `cluster/DESIGN.md` explains
//! more.

use std::{
    collections::{BTreeMap, HashMap},
    time::{Duration, Instant},
};

use bytes::Bytes;
use carillon_hub::SubscriptionKind;
use carillon_mesh::NodeIncarnation;

/// The last numbers of a silent node count for this many grace periods. A node that was busy for a moment
/// keeps its subscribers: a container's CPU quota can pause it for up to 100 ms. A node that is silent for
/// longer cannot reach its subscribers, and waiting for their answers would be useless. The subscribers of a
/// dead node have reconnected elsewhere by then, and would be counted twice.
const STALE_GRACES: u32 = 4;

/// A question waits at least this long for a node, whatever the grace period. Even a healthy node needs some
/// time.
const PATIENCE_MIN: Duration = Duration::from_millis(10);

/// Limit for the stored answers of each node, in bytes: the numbers for about 8,000 names. An application
/// that counts its servers asks for a few.
const ANSWERS_BYTES_MAX: usize = 1024 * 1024;

/// Size of an entry without its name.
const ENTRY_BYTES: usize = 96;

/// A question to the other nodes.
#[derive(Clone, Debug)]
pub(super) enum Question {
    /// The number of subscribers of each name.
    Counts(SubscriptionKind, Vec<Bytes>),
    /// The names with subscribers, which match the pattern if it is set.
    Names(SubscriptionKind, Option<Bytes>),
    /// The patterns with subscribers, to count them.
    Patterns,
}

/// The answer of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum NodeAnswer {
    /// A number for each name.
    Counts(Vec<u64>),
    /// The names.
    Names(Vec<Bytes>),
    /// Digests of its patterns.
    Digests(Vec<u64>),
    /// The node is reachable, but reports an error.
    Failed(String),
}

/// What to do with a node for a question.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Treatment {
    /// Ask it and wait.
    Wait,
    /// It still owes an answer. Its last answer counts.
    Skip,
}

/// The other nodes of the view and their answers.
#[derive(Debug)]
pub(super) struct CensusAnswers {
    patience: Duration,
    nodes: BTreeMap<NodeIncarnation, AskedNode>,
    asked: u64,
    overlooked: u64,
}

#[derive(Debug, Default)]
struct AskedNode {
    /// Since when it has owed an answer that came too late.
    silent_since: Option<Instant>,
    /// Questions without an answer for which nobody waits.
    overdue: usize,
    answers: Memory,
}

impl CensusAnswers {
    /// Without nodes. `grace` is the grace period.
    pub(super) fn new(grace: Duration) -> Self {
        Self { patience: grace.max(PATIENCE_MIN), nodes: BTreeMap::new(), asked: 0, overlooked: 0 }
    }

    /// How long a question waits for a node.
    pub(super) fn patience(&self) -> Duration {
        self.patience
    }

    /// Number of answers that were replaced by a node's last numbers, or by none.
    pub(super) fn overlooked(&self) -> u64 {
        self.overlooked
    }

    /// Starts a question to these nodes: all nodes of the view with a link. Drops the state of others.
    /// Returns the number of the question, and what to do with each node.
    pub(super) fn ask(&mut self, nodes: &[NodeIncarnation]) -> (u64, Vec<Treatment>) {
        self.nodes.retain(|key, _| nodes.contains(key));
        self.asked += 1;
        let turns = nodes.iter().map(|key| {
            let node = self.nodes.entry(*key).or_default();
            if node.silent_since.is_none() { Treatment::Wait } else { Treatment::Skip }
        });
        (self.asked, turns.collect())
    }

    /// A node has not answered in time. It may still answer.
    pub(super) fn missed(&mut self, key: NodeIncarnation, asked: Instant) {
        if let Some(node) = self.nodes.get_mut(&key) {
            if node.silent_since.is_none() {
                tracing::debug!(node = key.0, "a node did not answer a query for subscriptions in time");
            }
            node.silent_since.get_or_insert(asked);
            node.overdue += 1;
        }
    }

    /// A node has answered in time.
    pub(super) fn answered(
        &mut self,
        key: NodeIncarnation,
        number: u64,
        question: &Question,
        answer: &NodeAnswer,
    ) {
        if let Some(node) = self.nodes.get_mut(&key) {
            node.silent_since = None;
            node.answers.keep(number, question, answer);
        }
    }

    /// A question for which nobody waits has ended, with or without an answer.
    pub(super) fn ended(
        &mut self,
        key: NodeIncarnation,
        number: u64,
        question: &Question,
        answer: Option<&NodeAnswer>,
    ) {
        if let Some(node) = self.nodes.get_mut(&key) {
            node.overdue = node.overdue.saturating_sub(1);
            // Its link broke, or it refused. The next question waits again: it comes when there is a new link.
            if answer.is_none() && node.overdue == 0 {
                node.silent_since = None;
            }
        }
        if let Some(answer) = answer {
            self.answered(key, number, question, answer);
        }
    }

    /// The substitute for the answer of a node. `None` if nothing is known, or if it has been silent for too
    /// long.
    pub(super) fn last(
        &mut self,
        key: NodeIncarnation,
        question: &Question,
        now: Instant,
    ) -> Option<NodeAnswer> {
        self.overlooked += 1;
        let stale = self.patience * STALE_GRACES;
        let node = self.nodes.get_mut(&key)?;
        let is_silent = node.silent_since.is_some_and(|since| now.saturating_duration_since(since) >= stale);
        if is_silent { None } else { node.answers.recall(question) }
    }
}

/// Names and lists, by kind.
type Entries = HashMap<(u32, Entry), LastAnswer>;

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Entry {
    Count(Bytes),
    Names(Option<Bytes>),
    Patterns,
}

#[derive(Clone, Debug)]
struct LastAnswer {
    /// The number of the question, because answers can overtake each other.
    number: u64,
    answer: AnswerState,
}

#[derive(Clone, Debug)]
enum AnswerState {
    Count(u64),
    Names(Vec<Bytes>),
    Digests(Vec<u64>),
}

/// The last answers of a node, in two generations. When the new one reaches half of the limit, it replaces
/// the old one. Answers to repeated questions stay.
#[derive(Debug, Default)]
struct Memory {
    young: Entries,
    young_bytes: usize,
    old: Entries,
}

impl Memory {
    fn keep(&mut self, number: u64, question: &Question, answer: &NodeAnswer) {
        match (question, answer) {
            (Question::Counts(kind, names), NodeAnswer::Counts(counts)) => {
                for (name, count) in names.iter().zip(counts) {
                    self.put(
                        (*kind as u32, Entry::Count(name.clone())),
                        LastAnswer { number, answer: AnswerState::Count(*count) },
                    );
                }
            }
            (Question::Names(kind, pattern), NodeAnswer::Names(names)) => {
                if bytes_of(names) > ANSWERS_BYTES_MAX {
                    let entry = (*kind as u32, Entry::Names(pattern.clone()));
                    self.young_bytes -=
                        self.young.remove(&entry).map_or(0, |last| entry.1.bytes() + last.bytes());
                    self.old.remove(&entry);
                    return;
                }
                let answer = AnswerState::Names(names.clone());
                self.put((*kind as u32, Entry::Names(pattern.clone())), LastAnswer { number, answer });
            }
            (Question::Patterns, NodeAnswer::Digests(digests)) => {
                let answer = AnswerState::Digests(digests.clone());
                self.put((SubscriptionKind::Pattern as u32, Entry::Patterns), LastAnswer { number, answer });
            }
            _ => {}
        }
    }

    fn put(&mut self, entry: (u32, Entry), last: LastAnswer) {
        if let Some(before) = self.young.get_mut(&entry) {
            if before.number <= last.number {
                self.young_bytes = self.young_bytes - before.bytes() + last.bytes();
                *before = last;
            }
        } else {
            if self.old.get(&entry).is_some_and(|before| before.number > last.number) {
                return;
            }
            self.young_bytes += entry.1.bytes() + last.bytes();
            self.young.insert(entry, last);
        }
        if self.young_bytes > ANSWERS_BYTES_MAX / 2 {
            self.old = std::mem::take(&mut self.young);
            if self.young_bytes > ANSWERS_BYTES_MAX {
                // A single answer can exceed the limit.
                self.old = Entries::new();
            }
            self.young_bytes = 0;
        }
    }

    fn recall(&mut self, question: &Question) -> Option<NodeAnswer> {
        match question {
            Question::Counts(kind, names) => {
                let count = |name: &Bytes| match self.get(&(*kind as u32, Entry::Count(name.clone()))) {
                    Some(AnswerState::Count(count)) => count,
                    _ => 0,
                };
                Some(NodeAnswer::Counts(names.iter().map(count).collect()))
            }
            Question::Names(kind, pattern) => {
                match self.get(&(*kind as u32, Entry::Names(pattern.clone())))? {
                    AnswerState::Names(names) => Some(NodeAnswer::Names(names)),
                    AnswerState::Count(_) | AnswerState::Digests(_) => None,
                }
            }
            Question::Patterns => match self.get(&(SubscriptionKind::Pattern as u32, Entry::Patterns))? {
                AnswerState::Digests(digests) => Some(NodeAnswer::Digests(digests)),
                AnswerState::Count(_) | AnswerState::Names(_) => None,
            },
        }
    }

    fn get(&self, entry: &(u32, Entry)) -> Option<AnswerState> {
        self.young.get(entry).or_else(|| self.old.get(entry)).map(|last| last.answer.clone())
    }
}

fn bytes_of(names: &[Bytes]) -> usize {
    names.iter().map(|name| ENTRY_BYTES / 2 + name.len()).sum()
}

impl Entry {
    fn bytes(&self) -> usize {
        let name = match self {
            Self::Count(name) => name.len(),
            Self::Names(pattern) => pattern.as_ref().map_or(0, Bytes::len),
            Self::Patterns => 0,
        };
        ENTRY_BYTES + name
    }
}

impl LastAnswer {
    fn bytes(&self) -> usize {
        match &self.answer {
            AnswerState::Count(_) => 0,
            AnswerState::Names(names) => bytes_of(names),
            AnswerState::Digests(digests) => size_of_val(&digests[..]),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GRACE: Duration = Duration::from_millis(50);
    const A: NodeIncarnation = (1, 10);
    const B: NodeIncarnation = (2, 20);

    fn counts(names: &[&'static str]) -> Question {
        let names = names.iter().map(|name| Bytes::from_static(name.as_bytes())).collect();
        Question::Counts(SubscriptionKind::Channel, names)
    }

    fn answer(counts: &[u64]) -> NodeAnswer {
        NodeAnswer::Counts(counts.to_vec())
    }

    /// Two nodes. The second has answered 7 for `a` and then missed a question.
    fn with_a_silent_one(now: Instant) -> CensusAnswers {
        let mut nodes_asked = CensusAnswers::new(GRACE);
        let (number, turns) = nodes_asked.ask(&[A, B]);
        assert_eq!(turns, [Treatment::Wait, Treatment::Wait]);
        nodes_asked.answered(B, number, &counts(&["a"]), &answer(&[7]));
        let (_, turns) = nodes_asked.ask(&[A, B]);
        assert_eq!(turns, [Treatment::Wait, Treatment::Wait]);
        nodes_asked.missed(B, now);
        nodes_asked
    }

    #[test]
    fn a_silent_node_is_not_awaited_again() {
        let now = Instant::now();
        let mut nodes_asked = with_a_silent_one(now);
        let (_, turns) = nodes_asked.ask(&[A, B]);
        assert_eq!(
            turns,
            [Treatment::Wait, Treatment::Skip],
            "the question that it has missed is still open"
        );
    }

    /// A healthy node counted as one without subscribers, because it had missed a question before its link broke.
    #[test]
    fn a_node_with_a_new_link_is_awaited() {
        let mut nodes_asked = with_a_silent_one(Instant::now());
        nodes_asked.ended(B, 2, &counts(&["a"]), None);
        assert_eq!(nodes_asked.ask(&[A, B]).1, [Treatment::Wait, Treatment::Wait]);
    }

    #[test]
    fn a_node_that_answers_again_is_awaited() {
        let now = Instant::now();
        let mut nodes_asked = with_a_silent_one(now);
        nodes_asked.ended(B, 2, &counts(&["a"]), Some(&answer(&[8])));
        assert_eq!(nodes_asked.ask(&[A, B]).1, [Treatment::Wait, Treatment::Wait]);
        assert_eq!(nodes_asked.last(B, &counts(&["a"]), now), Some(answer(&[8])));
    }

    #[test]
    fn the_last_answer_of_a_silent_node_counts_for_a_while() {
        let now = Instant::now();
        let mut nodes_asked = with_a_silent_one(now);
        let question = counts(&["a", "never asked for"]);
        assert_eq!(nodes_asked.last(B, &question, now + GRACE), Some(answer(&[7, 0])));
        assert_eq!(nodes_asked.last(B, &question, now + GRACE * STALE_GRACES), None);
        assert_eq!(nodes_asked.overlooked(), 2);
    }

    #[test]
    fn a_new_incarnation_starts_without_earlier_answers() {
        let now = Instant::now();
        let mut nodes_asked = with_a_silent_one(now);
        let again = (2, 21);
        assert_eq!(nodes_asked.ask(&[A, again]).1, [Treatment::Wait, Treatment::Wait]);
        assert_eq!(nodes_asked.last(B, &counts(&["a"]), now), None);
        assert_eq!(nodes_asked.last(again, &counts(&["a"]), now), Some(answer(&[0])));
        nodes_asked.ended(B, 2, &counts(&["a"]), Some(&answer(&[9])));
        assert_eq!(nodes_asked.last(B, &counts(&["a"]), now), None, "a departed node is forgotten");
    }

    #[test]
    fn an_outdated_answer_is_ignored() {
        let mut nodes_asked = with_a_silent_one(Instant::now());
        nodes_asked.answered(B, 5, &counts(&["a"]), &answer(&[3]));
        nodes_asked.answered(B, 4, &counts(&["a"]), &answer(&[2]));
        assert_eq!(nodes_asked.last(B, &counts(&["a"]), Instant::now()), Some(answer(&[3])));
    }

    #[test]
    fn answers_are_stored_by_kind_and_question() {
        let now = Instant::now();
        let mut nodes_asked = with_a_silent_one(now);
        let Question::Counts(_, names) = counts(&["a"]) else { unreachable!() };
        let shard = Question::Counts(SubscriptionKind::ShardChannel, names);
        assert_eq!(nodes_asked.last(B, &shard, now), Some(answer(&[0])));
        let all = Question::Names(SubscriptionKind::Channel, None);
        let some = Question::Names(SubscriptionKind::Channel, Some("a*".into()));
        let names = NodeAnswer::Names(vec!["a".into(), "b".into()]);
        nodes_asked.answered(B, 3, &all, &names);
        assert_eq!(nodes_asked.last(B, &all, now), Some(names));
        assert_eq!(nodes_asked.last(B, &some, now), None);
    }

    #[test]
    fn stored_answers_are_limited_and_recent_ones_are_kept() {
        let mut memory = Memory::default();
        let used = counts(&["used"]);
        for number in 0..100_000 {
            let name = Bytes::from(format!("name {number}"));
            memory.keep(
                number,
                &Question::Counts(SubscriptionKind::Channel, vec![name]),
                &NodeAnswer::Counts(vec![1]),
            );
            if number % 1000 == 0 {
                memory.keep(number, &used, &answer(&[number]));
            }
        }
        let entries = memory.young.len() + memory.old.len();
        assert!(entries * ENTRY_BYTES <= ANSWERS_BYTES_MAX, "{entries} entries are kept");
        assert_eq!(memory.recall(&used), Some(answer(&[99_000])));
        assert_eq!(memory.recall(&counts(&["name 1"])), Some(answer(&[0])));
        let huge =
            NodeAnswer::Names((0..20_000).map(|number| Bytes::from(format!("{number:064}"))).collect());
        let all = Question::Names(SubscriptionKind::Channel, None);
        memory.keep(100_000, &all, &huge);
        assert_eq!(memory.recall(&all), None, "an answer larger than the bound is not kept");
    }
}
