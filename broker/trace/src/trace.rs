//! Merges the messages of all shards into one sequence of lines.

use std::time::Duration;

use crate::{
    Answer, HISTORY, Micros, Question, Wanted,
    client::SourceId,
    decode::{Kept, decode},
    line::{Line, Notice, Time, write},
    micros,
    name::Name,
    receivers::Receivers,
    source::{Contact, Message, Source},
    subscriptions::Subscriptions,
};

/// Limits for one call of [`Trace::lines`]: the messages that it looks at, and about the length of its result.
const STEP_MESSAGES_MAX: usize = 512;
const STEP_BYTES_MAX: usize = 256 * 1024;

/// A node has no more shards.
const SHARDS_MAX: u32 = 64;

/// One operator's view of the cluster's messages. Times count from its start.
#[derive(Debug)]
pub struct Trace {
    wanted: Wanted,
    /// Its start, since 1970.
    start: Duration,
    sources: Vec<Source>,
    last_source: SourceId,
    /// Members outside of the view have no clients.
    in_view: Vec<String>,
    subscriptions: Subscriptions,
    /// Whether `subscriptions` has ever lacked space.
    was_full: bool,
    notices: Vec<Notice>,
    is_following: bool,
    /// When it has last dropped what no line needs.
    tidied: Micros,
}

impl Trace {
    /// A trace that starts at this time since 1970.
    pub fn new(wanted: Wanted, start: Duration) -> Self {
        Self {
            wanted,
            start,
            sources: Vec::new(),
            last_source: 0,
            in_view: Vec::new(),
            subscriptions: Subscriptions::new(),
            was_full: false,
            notices: Vec::new(),
            is_following: false,
            tidied: 0,
        }
    }

    /// Sets the members of the cluster, each with whether it is in the view.
    pub fn set_nodes(&mut self, nodes: &[(String, bool)], now: Duration) {
        let now = micros(now);
        self.in_view =
            nodes.iter().filter(|(_, is_in_view)| *is_in_view).map(|(name, _)| name.clone()).collect();
        for source in &mut self.sources {
            if !nodes.iter().any(|(name, _)| *name == source.node) {
                source.contact = Contact::Ended;
            }
            if source.contact != Contact::Answers && !self.in_view.contains(&source.node) {
                source.lose_subscriptions(now, &mut self.subscriptions);
            }
        }
        self.sources.retain(|source| source.contact != Contact::Ended || source.next_time().is_some());
        nodes.iter().for_each(|(name, _)| self.add_sources(name, 1, now));
        if now >= self.tidied + micros(HISTORY) / 3 {
            self.tidied = now;
            let oldest = self.sources.iter().filter_map(Source::next_time).min().unwrap_or(now);
            self.subscriptions.forget_before(oldest - micros(HISTORY));
            self.sources.iter_mut().for_each(Source::forget_unused_clients);
        }
    }

    fn add_sources(&mut self, node: &str, shards: u32, now: Micros) {
        let known =
            self.sources.iter().filter(|source| source.node == node && source.contact != Contact::Ended);
        for shard in known.count() as u32..shards.min(SHARDS_MAX) {
            self.last_source += 1;
            self.sources.push(Source::new(self.last_source, node, shard, now));
        }
    }

    /// The questions that are due. Each needs an answer.
    pub fn questions(&mut self, now: Duration) -> Vec<Question> {
        self.sources
            .iter_mut()
            .filter_map(|source| source.question(micros(now), self.wanted.payloads))
            .collect()
    }

    /// Takes an answer.
    pub fn take(&mut self, Answer { question, page, asked, arrived }: Answer) {
        let (Question { node, request, source: id }, now) = (question, micros(arrived));
        let is_silent = |source: &Source| source.node == node && source.contact == Contact::Silent;
        let was_silent = self.sources.iter().any(is_silent);
        let asked_source =
            self.sources.iter_mut().find(|source| source.id == id && source.contact != Contact::Ended);
        let Some(source) = asked_source else { return };
        match page {
            Err(reason) => {
                source.fail(now);
                self.notices.extend((!was_silent).then_some(Notice::Missing { node, reason }));
            }
            Ok(page) if source.is_of_another_run(&page) => {
                for source in self.sources.iter_mut().filter(|source| source.node == node) {
                    source.contact = Contact::Ended;
                    source.lose_subscriptions(now - page.now_us as Micros, &mut self.subscriptions);
                }
                self.add_sources(&node, page.shards, now);
            }
            Ok(page) => {
                let shards = page.shards;
                let has_started_late = now - page.now_us as Micros > -micros(HISTORY);
                if source.shard == 0 && !source.has_answered() && has_started_late {
                    self.notices.push(Notice::Started { node: node.clone(), ms: page.now_us / 1000 });
                }
                self.notices.extend(source.take(
                    (request, page),
                    (micros(asked), now),
                    &mut self.subscriptions,
                ));
                self.add_sources(&node, shards, now);
                if was_silent && !self.sources.iter().any(is_silent) {
                    self.notices.push(Notice::Back { node });
                }
                if self.subscriptions.is_full() && !std::mem::replace(&mut self.was_full, true) {
                    self.notices.push(Notice::TooManySubscriptions);
                }
            }
        }
    }

    /// Whether [`lines`](Self::lines) has work without a further answer.
    pub fn has_lines(&self) -> bool {
        self.next().is_some()
    }

    /// The next lines, each with its end.
    pub fn lines(&mut self) -> String {
        let mut lines = String::new();
        self.notices.drain(..).for_each(|notice| write(&notice, self.wanted.json, &mut lines));
        for _ in 0..STEP_MESSAGES_MAX {
            let next = self.next();
            if !self.is_following && next.map_or_else(|| self.settled_until(), |(at, _)| at) >= 0 {
                self.is_following = true;
                write(&Notice::Following { nodes: self.answering_nodes() }, self.wanted.json, &mut lines);
            }
            let next = next.filter(|_| lines.len() < STEP_BYTES_MAX);
            let Some(message) = next.and_then(|(_, index)| self.sources[index].pop()) else { break };
            if let Some(line) = self.line(&message) {
                write(&line, self.wanted.json, &mut lines);
            }
        }
        lines
    }

    fn answering_nodes(&self) -> Vec<String> {
        let first_shards =
            self.sources.iter().filter(|source| source.shard == 0 && source.contact == Contact::Answers);
        let mut names: Vec<_> = first_shards.map(|source| source.node.clone()).collect();
        names.sort();
        names
    }

    fn settled_until(&self) -> Micros {
        self.sources.iter().map(Source::settled_until).min().unwrap_or(Micros::MIN)
    }

    /// The time and the source of the oldest message, if all is known about it.
    fn next(&self) -> Option<(Micros, usize)> {
        let waiting =
            self.sources.iter().enumerate().filter_map(|(index, source)| Some((source.next_time()?, index)));
        waiting.min().filter(|(at, _)| *at <= self.settled_until())
    }

    /// The line for a message, if the operator wants it.
    fn line<'a>(&'a self, Message { at, sender, record }: &'a Message) -> Option<Line<'a>> {
        if !self.wanted.has_sender(sender) {
            return None;
        }
        let (name, kept) = (Name::from(record), Kept::new(&record.payload, record.size as usize));
        let mut call = decode(&name, kept);
        // The node has not read a message that is too long, and it may be the wanted one.
        let is_too_long = record.is_rejected && record.payload.is_empty();
        if !is_too_long && !self.wanted.has(&name, call.as_ref()) {
            return None;
        }
        let receivers = if record.is_rejected {
            Receivers { nobody: true, ..Receivers::default() }
        } else {
            let knows =
                |source: &Source| source.knows_subscriptions_at(*at) || !self.in_view.contains(&source.node);
            Receivers::of(
                &name,
                *at,
                record.receivers,
                &self.subscriptions,
                !self.was_full && self.sources.iter().all(knows),
            )
        };
        let arguments = self.wanted.payloads.then(|| match &mut call {
            Some(call) => call.arguments.take().into(),
            None => kept.as_text(name.space).into(),
        });
        let rejected = record.is_rejected.then_some(if is_too_long {
            "it is too long; see the node's log"
        } else {
            "XADD has failed"
        });
        let time = Time(micros(self.start) + at);
        Some(Line {
            time,
            sender,
            name,
            call,
            arguments,
            bytes: record.size,
            repeated: record.is_move,
            rejected,
            receivers,
        })
    }
}
