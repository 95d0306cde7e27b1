//! A node's end of a sidecar's connection. It stands for the client plane, and leaves each decision to the real keys and the real exchange.

use std::{
    cell::{Cell, RefCell},
    collections::{BTreeMap, BTreeSet, VecDeque},
    rc::Rc,
};

use carillon_cluster::Input;
use carillon_keys::{Applied, Numbering, Proposal};
use carillon_mesh::{PublishOptions, origin};
use carillon_proto::{
    gap::GapError,
    message::Message,
    peer::PublishRef,
    position::{Cursor, Label, Position, Publication, RecentFrame, Stamp},
    resp::{Encoder, Protocol, Request, RequestDecoder},
    session::SessionStart,
};
use carillon_session::Buffer;
use tokio::sync::oneshot::{self, error::TryRecvError};

use super::{World, applications::room_of, wire::Wire};
use crate::{Nanos, SECOND};

/// With more unread output than this, a connection ends, and a replay waits. Both are as small as the history.
const OUTBOX_BYTES_MAX: usize = 8 * 1024;
const REPLAY_BYTES_MAX: usize = 512;

/// A command without a reply.
#[derive(Debug)]
enum Pending {
    Proposal(oneshot::Receiver<Option<Applied>>),
    /// The number of its message.
    Publish(u64),
}

#[derive(Debug)]
pub(super) struct Connection {
    pub(super) host: usize,
    /// When its node began to serve.
    open_since: Nanos,
    wire: Rc<RefCell<Wire>>,
    input: Buffer,
    input_bytes: usize,
    reported: Nanos,
    numbering: Option<Numbering>,
    next_publication: Publication,
    pending: VecDeque<Pending>,
    /// The question to the leader, before a read.
    newest: Option<oneshot::Receiver<u64>>,
    rooms: BTreeSet<String>,
    /// When the session began, and when the client has asked for its new rooms.
    began: Nanos,
    joins: BTreeMap<String, Nanos>,
    is_replaying: bool,
    /// Where the present replay continues.
    cursor: Option<Cursor>,
    last_message: Cell<Option<Label>>,
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.wire.borrow_mut().to_client.is_closed = true;
    }
}

fn number(word: &str) -> u64 {
    word.parse().expect("the sidecar sends a number")
}

fn stamp(words: &[&str]) -> Stamp {
    Stamp { origin: words[0].parse().expect("the sidecar sends an origin"), number: number(words[1]) }
}

fn write_stamp(push: &mut Encoder<'_>, stamp: &Stamp) {
    push.bulk(stamp.origin.to_string());
    push.integer(stamp.number);
}

impl Connection {
    /// After the greeting.
    pub(super) fn new(host: usize, world: &mut World, wire: Rc<RefCell<Wire>>) -> Self {
        Self {
            host,
            open_since: world.hosts[host].running().open_since,
            wire,
            input: Buffer::default(),
            input_bytes: 0,
            reported: world.now,
            numbering: None,
            next_publication: Publication { publisher: 0, number: 0 },
            pending: VecDeque::new(),
            newest: None,
            rooms: BTreeSet::new(),
            began: 0,
            joins: BTreeMap::new(),
            is_replaying: false,
            cursor: None,
            last_message: Cell::default(),
        }
    }

    pub(super) fn is_served(&self, world: &World) -> bool {
        world.serves(self.host) == Some(self.open_since)
    }

    /// Its generation, if it is the subscriber's and has all its names.
    pub(super) fn generation_of_subscriber(&self) -> Option<u64> {
        let is_restored = self.rooms.contains(room_of(0)) && (!self.is_replaying || self.cursor.is_some());
        self.numbering.as_ref().filter(|_| is_restored).map(Numbering::generation)
    }

    /// Does what its task would do now. Returns false when it ends.
    pub(super) fn step(&mut self, world: &mut World) -> bool {
        if world.hosts[self.host].pause.since().is_some() {
            return true;
        }
        if !self.is_served(world) || !self.reply(world) {
            return false;
        }
        if world.settings.has_slow_reader && self.unread_bytes() > OUTBOX_BYTES_MAX {
            self.wire.borrow_mut().to_client.bytes.truncate(REPLAY_BYTES_MAX);
            return false;
        }
        let mut input = std::mem::take(&mut self.input);
        let before = input.len();
        let has_more =
            self.wire.borrow_mut().to_node.deliver(&mut input, usize::MAX, world.now, &mut world.rng);
        self.input_bytes += input.len() - before;
        let (mut decoder, mut is_listening) = (RequestDecoder::new(1024), true);
        while is_listening && let Some((request, len)) = decoder.decode(&input).expect("it is RESP") {
            is_listening = self.run(request, world);
            input.advance(if is_listening { len } else { 0 });
        }
        self.input = input;
        if world.now >= self.reported + SECOND {
            self.report(is_listening, world);
        }
        has_more
    }

    /// Sends the replies that are complete. Returns false if the connection must end instead.
    fn reply(&mut self, world: &mut World) -> bool {
        let exchange = &world.hosts[self.host].running().exchange;
        while let Some(pending) = self.pending.front_mut() {
            match pending {
                Pending::Publish(number) if *number >= exchange.outbound().first_unanswered() => break,
                Pending::Publish(_) => {
                    let lacked = exchange
                        .outbound()
                        .lacked()
                        .map(|number| Stamp { origin: origin(exchange.me()), number });
                    self.push("carillon-alive", 2 * lacked.iter().len(), |push| {
                        lacked.iter().for_each(|stamp| write_stamp(push, stamp));
                    });
                    self.write(|reply| reply.integer(0));
                }
                Pending::Proposal(result) => match result.try_recv() {
                    Err(TryRecvError::Empty) => break,
                    Ok(Some(applied)) if !applied.is_replaced => {
                        self.write(|reply| reply.encoded(&applied.reply));
                    }
                    Ok(_) | Err(TryRecvError::Closed) => return false,
                },
            }
            self.pending.pop_front();
        }
        true
    }

    /// Returns false if the request must wait.
    fn run(&mut self, request: Request<'_>, world: &mut World) -> bool {
        let words: Vec<&str> = request.args(0).map(|arg| str::from_utf8(arg).expect("it is text")).collect();
        match words[..] {
            ["CARILLON", "CONFIRM", confirmed, period] => {
                self.numbering().confirm(number(confirmed), number(period));
            }
            ["CARILLON", ref words @ ..] => return self.run_extension(words, world),
            ["GET", _] if self.pending.is_empty() => return self.read(request, world),
            [name @ ("GET" | "INCR"), _] => self.propose(request, name == "GET", world),
            ["PUBLISH", ..] if world.hosts[self.host].running().exchange.outbound().is_full() => {
                return false;
            }
            ["PUBLISH", _, payload] => self.publish(number(payload), world),
            [verb @ ("subscribe" | "unsubscribe"), room] => {
                self.numbering().count();
                if !self.is_replaying {
                    self.tell_position(&world.hosts[self.host].running().exchange.position());
                }
                _ = if verb == "subscribe" {
                    self.rooms.insert(room.to_owned())
                } else {
                    self.rooms.remove(room)
                };
                self.push(verb, 2, |push| {
                    push.bulk(room);
                    push.integer(self.rooms.len());
                });
            }
            _ => panic!("no application sends {words:?}"),
        }
        true
    }

    fn run_extension(&mut self, words: &[&str], world: &mut World) -> bool {
        match *words {
            ["RELAY", publisher, first] => {
                self.next_publication = Publication { publisher: number(publisher), number: number(first) }
            }
            ["SESSION", ..] => {
                let [secret, generation, first, first_new] = [1, 2, 3, 4].map(|at| number(words[at]));
                self.numbering = Some(Numbering::new(SessionStart { secret, generation, first, first_new }));
                self.began = world.local(self.host);
            }
            ["JOINED", ref joins @ ..] => {
                let time = |micros| self.began.saturating_sub(1000 * number(micros));
                self.joins = joins.chunks(3).map(|join| (join[1].to_owned(), time(join[2]))).collect();
            }
            ["SUBSCRIBE", "CHANNELS", "0", ..] => {
                self.is_replaying = false;
                self.tell_position(&world.hosts[self.host].running().exchange.position());
            }
            ["SUBSCRIBE", "MORE", ref names @ ..] => self.restore(names),
            ["SUBSCRIBE", "COMPLETE", "POSITION", ref position @ ..] => {
                return self.replay(position, true, world);
            }
            ["SUBSCRIBE", "POSITION", ref position @ ..] => return self.replay(position, false, world),
            ["AFTER", ref lacked @ ..] => {
                let stamp = stamp(lacked);
                let asker = &world.hosts[self.host].running().exchange;
                let (query, view) = (asker.query_for(stamp), asker.view().clone());
                let mut exchanges =
                    world.hosts.iter().filter_map(|host| Some(&host.process.as_ref()?.exchange));
                let is_awaited = exchanges.any(|exchange| {
                    let (node, incarnation) = exchange.me();
                    let cannot_answer = view.has(node, incarnation) && exchange.view().epoch < query.epoch;
                    cannot_answer || (1..=stamp.number).contains(&exchange.answer_query(&query).awaited)
                });
                if is_awaited {
                    return false;
                }
            }
            _ => panic!("no sidecar sends {words:?}"),
        }
        self.write(|reply| reply.simple("OK"));
        true
    }

    fn numbering(&mut self) -> &mut Numbering {
        self.numbering.as_mut().expect("the session comes first")
    }

    fn read(&mut self, request: Request<'_>, world: &mut World) -> bool {
        let keys = world.hosts[self.host].running().keys.clone();
        let newest = self.newest.get_or_insert_with(|| {
            let (reader, newest) = oneshot::channel();
            keys.queue_readers(vec![reader]);
            world.input(self.host, Input::Wake);
            newest
        });
        let Ok(now_ms) = newest.try_recv() else { return false };
        self.newest = None;
        self.numbering().count();
        let read = keys.read(|keys| {
            let view = keys.at(0, now_ms);
            self.numbering().read((&view, request), Protocol::Resp2, view.reply_to(request, Protocol::Resp2))
        });
        self.write(|reply| reply.encoded(&read));
        true
    }

    fn propose(&mut self, request: Request<'_>, is_read: bool, world: &mut World) {
        self.numbering().count();
        let (session, (answer, result)) =
            (self.numbering().for_log(Protocol::Resp2, is_read), oneshot::channel());
        let proposal = |me, number| Proposal { session, ..Proposal::new(me, number, request) };
        let answer = Box::new(move |applied| drop(answer.send(applied)));
        world.hosts[self.host].running().keys.propose(self.open_since, Protocol::Resp2, answer, proposal);
        world.input(self.host, Input::Wake);
        self.pending.push_back(Pending::Proposal(result));
    }

    fn publish(&mut self, payload: u64, world: &mut World) {
        assert_eq!(payload, self.next_publication.number, "a message has the same number at every node");
        let (publication, numbering) = (Some(self.next_publication), self.numbering());
        numbering.count();
        let (generation, repeated_by) = (numbering.generation(), numbering.repeated_by());
        self.next_publication.number += 1;
        let options = PublishOptions { publication, repeated_by, is_patient: false };
        let (local, exchange) = (world.local(self.host), &mut world.hosts[self.host].running().exchange);
        let number = exchange.send(Message::default(), options, world.now, local).expect("the node serves");
        let (label, key) = (exchange.label_own(number, options), (origin(exchange.me()), number));
        world.sessions.generations.insert(key, generation);
        world.hear(self.host, label);
        world.published(self.host, number);
        self.pending.push_back(Pending::Publish(number));
    }

    /// Subscribes to the names after `CHANNELS count`, and holds their messages back.
    fn restore(&mut self, names: &[&str]) {
        self.rooms.extend(names.iter().skip(2).map(|room| (*room).to_owned()));
        self.is_replaying = true;
    }

    /// Returns false while the replay is not over.
    fn replay(&mut self, position: &[&str], is_strict: bool, world: &mut World) -> bool {
        let (stamps, names) = position[2..].split_at(2 * number(position[1]) as usize);
        self.restore(names);
        let seen = stamps.chunks(2).map(stamp).collect();
        let first = Cursor::from(Position { epoch: number(position[0]), seen });
        let mut cursor = self.cursor.take().unwrap_or(first);
        while self.unread_bytes() <= REPLAY_BYTES_MAX {
            let is_first = !cursor.has_begun;
            let recent = world.recent(self.host, &mut cursor);
            if recent.is_early {
                break;
            }
            if is_strict && is_first && !recent.gaps.is_empty() {
                self.push_position("carillon-after-gap", &recent.after_gaps.expect("there are gaps"));
                self.write(|reply| reply.error(GapError { origins: Some(recent.gaps.len() as u64) }.text()));
                return true;
            }
            for gap in &recent.gaps {
                self.push("carillon-gap", 3, |push| {
                    write_stamp(push, &Stamp { origin: gap.origin, number: gap.first });
                    push.null();
                });
            }
            let mut frames = recent.frames.into_iter();
            while self.unread_bytes() <= REPLAY_BYTES_MAX
                && let Some(RecentFrame { stamp, frame, arrived_ns }) = frames.next()
            {
                let publication = PublishRef::of_frame(&frame).expect("it was sent").publication;
                let joined = publication.and_then(|publication| self.joins.get(room_of(publication.number)));
                if joined.is_none_or(|joined| *joined <= arrived_ns) {
                    self.send(&Label { stamp, publication });
                }
            }
            if let Some(end) = recent.end.filter(|_| frames.len() == 0) {
                self.is_replaying = false;
                self.tell_position(&end);
                self.write(|reply| reply.simple("OK"));
                return true;
            }
            cursor.next.extend(frames.rev().map(|RecentFrame { stamp, .. }| (stamp.origin, stamp.number)));
        }
        self.cursor = Some(cursor);
        false
    }

    fn unread_bytes(&self) -> usize {
        self.wire.borrow().to_client.bytes.len()
    }

    pub(super) fn deliver(&self, label: &Label) {
        if !self.is_replaying {
            self.send(label);
        }
    }

    fn send(&self, label: &Label) {
        let Some(Publication { publisher, number }) = label.publication else { return };
        if !self.rooms.contains(room_of(number)) {
            return;
        }
        let is_next = self.last_message.replace(Some(*label)).is_some_and(|last| last.next() == *label);
        let (name, fields) = if is_next { ("message", 2) } else { ("carillon-message", 7) };
        self.push(name, fields, |push| {
            if !is_next {
                write_stamp(push, &label.stamp);
                push.array(1);
                push.null();
                push.integer(publisher);
                push.integer(number);
            }
            push.bulk(room_of(number));
            push.bulk(number.to_string());
        });
    }

    fn report(&mut self, is_listening: bool, world: &mut World) {
        self.reported = world.now;
        let process = world.hosts[self.host].running();
        self.push("carillon-session", 1 + usize::from(is_listening), |push| {
            push.integer(process.keys.period());
            if is_listening {
                push.integer(self.input_bytes);
            }
        });
        if !self.is_replaying && !self.rooms.is_empty() {
            self.tell_position(&process.exchange.position());
        }
    }

    fn tell_position(&self, position: &Position) {
        self.push_position("carillon-position", position);
    }

    fn push_position(&self, name: &str, position: &Position) {
        self.push(name, 2, |push| {
            push.integer(position.epoch);
            push.array(2 * position.seen.len());
            position.seen.iter().for_each(|stamp| write_stamp(push, stamp));
        });
    }

    fn push(&self, name: &str, fields: usize, write: impl FnOnce(&mut Encoder<'_>)) {
        self.write(|push| {
            push.push(1 + fields);
            push.bulk(name);
            write(push);
        });
    }

    fn write(&self, write: impl FnOnce(&mut Encoder<'_>)) {
        write(&mut Encoder::new(&mut self.wire.borrow_mut().to_client.bytes, Protocol::Resp3));
    }
}
