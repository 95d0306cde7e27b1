//! What a trace has read from one shard.

use std::{collections::VecDeque, sync::Arc, time::Duration};

use ahash::HashSet;
use carillon_proto::peer::{TraceClient, TracePage, TraceRecord, TraceRequest, TrailPart};

use crate::{
    HISTORY, Micros,
    client::{Client, SourceId},
    line::Notice,
    micros,
    receivers::DOUBT,
    subscriptions::{Cause, Edge, Span, Subscriptions},
};

/// The pause between two questions to a shard that has nothing more.
const PAUSE: Micros = 50_000;

/// How long lines wait for the list of a shard's subscriptions. They may change faster than the trace reads.
const LIST_TIME_MAX: Micros = 5_000_000;

/// With this much memory in waiting messages, further ones stay at the shard.
const QUEUE_BYTES_MAX: usize = 2 * 1024 * 1024;

/// A request to a shard.
#[derive(Clone, Debug)]
pub struct Question {
    /// The name of its node.
    pub node: String,
    /// The request.
    pub request: TraceRequest,
    pub(crate) source: SourceId,
}

/// The result of a question. Times count from the start of the trace.
#[derive(Debug)]
pub struct Answer {
    /// The question.
    pub question: Question,
    /// The error completes a sentence that begins with the node's name.
    pub page: Result<TracePage, &'static str>,
    /// When the question has left.
    pub asked: Duration,
    /// When the answer has arrived.
    pub arrived: Duration,
}

/// A message that waits for its line.
#[derive(Debug)]
pub(crate) struct Message {
    pub(crate) at: Micros,
    pub(crate) sender: Arc<Client>,
    pub(crate) record: TraceRecord,
}

impl Message {
    fn bytes(&self) -> usize {
        size_of::<Self>() + self.record.name.len() + self.record.payload.len()
    }
}

/// The progress in one of the shard's two trails.
#[derive(Clone, Copy, Debug)]
struct Progress {
    next: u64,
    /// Further records are not older than this.
    until: Micros,
}

/// A list of the present subscriptions that is not complete yet.
#[derive(Clone, Copy, Debug)]
struct Listing {
    from: u64,
    began: Micros,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Contact {
    Answers,
    Silent,
    /// The node has restarted or left the cluster. The trace still prints the queued messages.
    Ended,
}

#[derive(Debug)]
pub(crate) struct Source {
    pub(crate) id: SourceId,
    pub(crate) node: String,
    pub(crate) shard: u32,
    pub(crate) contact: Contact,
    /// The run of its node, and what to add to its times.
    clock: Option<(String, Micros)>,
    /// When to ask next; `None` while a question is open.
    due: Option<Micros>,
    answered: Micros,
    messages: Option<Progress>,
    changes: Option<Progress>,
    listing: Option<Listing>,
    /// The node's subscriptions are known from this time on.
    horizon: Micros,
    /// None of its later messages is missing.
    pub(crate) complete_since: Micros,
    clients: HashSet<Arc<Client>>,
    queue: VecDeque<Message>,
    queue_bytes: usize,
}

impl Source {
    pub(crate) fn new(id: SourceId, node: &str, shard: u32, now: Micros) -> Self {
        Self {
            id,
            node: node.to_owned(),
            shard,
            contact: Contact::Answers,
            clock: None,
            due: Some(now),
            answered: now,
            messages: None,
            changes: None,
            listing: Some(Listing { from: 0, began: now }),
            horizon: Micros::MIN,
            complete_since: Micros::MIN,
            clients: HashSet::default(),
            queue: VecDeque::new(),
            queue_bytes: 0,
        }
    }

    pub(crate) fn question(&mut self, now: Micros, wants_payloads: bool) -> Option<Question> {
        self.due.take_if(|due| *due <= now && self.contact != Contact::Ended)?;
        let next = |progress: Option<Progress>| progress.map_or(0, |progress| progress.next);
        let request = TraceRequest {
            shard: self.shard,
            messages_from: (self.queue_bytes < QUEUE_BYTES_MAX).then(|| next(self.messages)),
            changes_from: next(self.changes),
            list_from: self.listing.map(|listing| listing.from),
            wants_payloads,
            wants_checkup: false,
        };
        Some(Question { node: self.node.clone(), request, source: self.id })
    }

    pub(crate) fn has_answered(&self) -> bool {
        self.clock.is_some()
    }

    pub(crate) fn is_of_another_run(&self, page: &TracePage) -> bool {
        self.clock.as_ref().is_some_and(|(run, _)| *run != page.run)
    }

    pub(crate) fn fail(&mut self, now: Micros) {
        (self.contact, self.due) = (Contact::Silent, Some(now + PAUSE));
    }

    /// Ends its subscriptions in the trace's copy, and reads them again if it answers.
    pub(crate) fn lose_subscriptions(&mut self, at: Micros, subscriptions: &mut Subscriptions) {
        if self.changes.take().is_some() {
            subscriptions.end_all(self.id, at);
            self.horizon = at;
            self.listing.get_or_insert(Listing { from: 0, began: self.answered }).from = 0;
        }
    }

    /// Takes a page that the shard has written between these times. Returns what the operator must know about missing messages.
    pub(crate) fn take(
        &mut self,
        (request, page): (TraceRequest, TracePage),
        (asked, arrived): (Micros, Micros),
        subscriptions: &mut Subscriptions,
    ) -> Option<Notice> {
        // Each answer narrows the difference of the clocks to its round trip. This also follows their drift.
        let (least, most) = (asked - page.now_us as Micros, arrived - page.now_us as Micros);
        let (_, offset) = self.clock.get_or_insert((page.run.clone(), least.midpoint(most)));
        *offset = (*offset).clamp(least, most);
        (self.contact, self.answered) = (Contact::Answers, arrived);

        let clients: Vec<_> = page.clients.iter().map(|client| self.intern(client)).collect();
        match self.changes {
            Some(known) if known.next < page.changes.first => {
                self.lose_subscriptions(known.until, subscriptions);
            }
            // The changes were lost while this question was open.
            None if (request.changes_from, request.list_from) != (0, Some(0)) => {}
            _ => self.take_subscriptions(&page, &clients, subscriptions),
        }
        let has_more = self.listing.is_some()
            || page.changes.is_full
            || page.messages.as_ref().is_some_and(|part| part.is_full);
        self.due = Some(if has_more { arrived } else { arrived + PAUSE });
        self.take_messages(page.messages?, page.now_us, &clients)
    }

    fn take_subscriptions(
        &mut self,
        page: &TracePage,
        clients: &[Arc<Client>],
        subscriptions: &mut Subscriptions,
    ) {
        if self.changes.replace(self.progress(&page.changes, page.now_us)).is_none() {
            self.horizon = self.horizon.max(self.time(page.changes.dropped_us.unwrap_or(0)));
        }
        let horizon = Edge { at: self.horizon, cause: Cause::Horizon };
        let changes = page.changes.records.iter().filter_map(|record| {
            let cause = if record.is_move { Cause::Move } else { Cause::Client };
            let edge = Some(Edge { at: self.time(record.at_us), cause })
                .filter(|edge| edge.at + DOUBT >= horizon.at)?;
            Some(if record.is_end { (record, horizon, Some(edge)) } else { (record, edge, None) })
        });
        for (record, start, end) in changes.chain(page.listed.iter().map(|record| (record, horizon, None))) {
            if let Some(client) = clients.get(record.client as usize) {
                subscriptions.add(record.into(), Span { client: Arc::clone(client), start, end });
            }
        }
        self.listing = self.listing.zip(page.list_from).map(|(listing, from)| Listing { from, ..listing });
    }

    fn take_messages(&mut self, part: TrailPart, now_us: u64, clients: &[Arc<Client>]) -> Option<Notice> {
        let before = self.messages.replace(self.progress(&part, now_us));
        if before.is_none_or(|before| part.first > before.next) {
            self.complete_since = self.time(part.dropped_us.unwrap_or(0));
        }
        for record in part.records {
            let at = self.time(record.at_us);
            if let Some(sender) = clients.get(record.client as usize).filter(|_| at >= -micros(HISTORY)) {
                let message = Message { at, sender: Arc::clone(sender), record };
                self.queue_bytes += message.bytes();
                self.queue.push_back(message);
            }
        }
        let dropped = part.dropped_us.filter(|us| self.time(*us) >= -micros(HISTORY))?;
        let node = self.node.clone();
        match before {
            None => Some(Notice::ShortHistory { node, ms: now_us.saturating_sub(dropped) / 1000 }),
            Some(before) => (part.first > before.next)
                .then(|| Notice::Skipped { node, messages: part.first - before.next }),
        }
    }

    fn time(&self, us: u64) -> Micros {
        us as Micros + self.clock.as_ref().map_or(0, |(_, offset)| *offset)
    }

    fn progress(&self, part: &TrailPart, now_us: u64) -> Progress {
        Progress {
            next: part.first + part.records.len() as u64,
            until: self.time(part.next_us.unwrap_or(now_us)),
        }
    }

    fn intern(&mut self, client: &TraceClient) -> Arc<Client> {
        let client = Client::new(client.clone(), &self.node, self.id);
        let shared = self.clients.get(&client).cloned().unwrap_or_else(|| Arc::new(client));
        self.clients.insert(Arc::clone(&shared));
        shared
    }

    pub(crate) fn forget_unused_clients(&mut self) {
        self.clients.retain(|client| Arc::strong_count(client) > 1);
    }

    /// Lines up to this time need nothing more from this shard.
    pub(crate) fn settled_until(&self) -> Micros {
        if self.contact != Contact::Answers {
            return Micros::MAX;
        }
        let subscriptions = match self.listing {
            Some(listing) if self.answered < listing.began + LIST_TIME_MAX => Micros::MIN,
            Some(_) => Micros::MAX,
            None => self.changes.map_or(Micros::MIN, |changes| changes.until - DOUBT),
        };
        // With a waiting message, the order among the shards is known. Those of one shard keep theirs.
        let messages = self.messages.map_or(Micros::MIN, |messages| messages.until);
        subscriptions.min(self.next_time().map_or(messages, |next| next.max(messages)))
    }

    pub(crate) fn knows_subscriptions_at(&self, time: Micros) -> bool {
        self.contact == Contact::Answers && self.listing.is_none() && self.horizon <= time
    }

    /// The time of its oldest waiting message.
    pub(crate) fn next_time(&self) -> Option<Micros> {
        self.queue.front().map(|message| message.at)
    }

    pub(crate) fn pop(&mut self) -> Option<Message> {
        self.queue.pop_front().inspect(|message| self.queue_bytes -= message.bytes())
    }
}
