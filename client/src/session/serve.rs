//! Uses one connection: subscribes, and passes messages to the subscriptions.

use std::{collections::VecDeque, future::poll_fn, iter::repeat_n, pin::pin, time::Duration};

use carillon_proto::resp::Protocol;
use tokio::{
    sync::OwnedSemaphorePermit,
    time::{Instant, sleep},
};

use super::{
    Name, Session,
    commands::{Commands, Outcome, What},
    names::Choice,
    position::Seen,
};
use crate::{
    ClientError, Connection, ConnectionLost, Event, GapCause, Message, RequestError, Subscriber,
    SubscriptionKind, Via, connection_settings::NEVER, driver::Driver, message::Pushed, outlet,
    queue::QueueSender,
};

/// Gaps within this time are reported as one.
const GAPS_TOGETHER: Duration = Duration::from_secs(1);

/// Serves the subscriptions until the connection is lost, and returns the reason. Returns `None` if the
/// connection is no longer needed or must be replaced.
///
/// This task also drives the connection. A separate task would have to wake this one for every message, which
/// costs more than the rest of the work. A node in the same process is different: its thread must wake a task
/// for each message anyway, and a separate task collects several messages before it wakes this one.
pub(super) async fn serve(
    session: &mut Session,
    connection: &Connection,
    driver: Driver,
) -> Option<ConnectionLost> {
    let (subscriber, queue) = connection.empty_subscriber();
    let mut serving = Serving {
        session,
        connection,
        subscriber,
        queue: Some(queue),
        is_numbered: connection.protocol() == Protocol::Resp3,
        is_resuming: false,
        follows_message: true,
        progress: Progress::Started,
        commands: Commands::default(),
        backlog: VecDeque::new(),
    };
    serving.begin();
    if driver.is_in_process() {
        tokio::spawn(driver.run());
        return serving.run().await;
    }
    let mut driving = Box::pin(driver.run());
    // Not limited by tokio's cooperative budget, which a busy socket would use up. This work always ends,
    // because nothing is read meanwhile.
    let mut serving = pin!(tokio::task::unconstrained(serving.run()));
    let mut is_over = false;
    let lost = poll_fn(|context| {
        // The messages are passed on below, in the same turn of this task.
        is_over = is_over || driving.as_mut().poll(context).is_ready();
        serving.as_mut().poll(context)
    })
    .await;
    if !is_over {
        // Continues in its own task, which reads the last replies: closing a socket with unread data would
        // reset the connection.
        tokio::spawn(driving);
    }
    lost
}

struct Serving<'a> {
    session: &'a mut Session,
    connection: &'a Connection,
    subscriber: Subscriber,
    /// Sent with the first command.
    queue: Option<QueueSender>,
    /// Whether the server supports message numbers, as far as is known.
    is_numbered: bool,
    /// Missed messages are arriving.
    is_resuming: bool,
    /// A message has arrived since the last gap, or since the start of the connection.
    follows_message: bool,
    progress: Progress,
    commands: Commands,
    /// Messages to pass on next. Reading stops while they do not fit.
    backlog: VecDeque<(u64, Message)>,
}

/// What a connection has shown so far.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Progress {
    /// The next reply shows whether the server supports message numbers, and whether the client has resumed.
    Started,
    /// The server has confirmed or rejected names.
    Answered,
}

/// Whether the user lacks the right to one of the names, and not to the command itself.
fn is_about_names(error: &RequestError) -> bool {
    matches!(error, RequestError::Refused { reply, .. }
        if reply.starts_with("NOPERM") && !reply.to_lowercase().contains("'carillon"))
}

/// Why a connection is no longer used.
enum End {
    Lost(ConnectionLost),
    NotNeeded,
}

impl Serving<'_> {
    fn begin(&mut self) {
        if self.is_numbered && self.session.arrivals.seen.is_known() {
            let names = self.session.names.request(Choice::Again);
            if !names.is_empty() {
                self.is_resuming = true;
                let is_strict = self.session.strict_left > 0;
                self.send(What::Resume { is_strict }, names);
            }
        }
    }

    async fn run(&mut self) -> Option<ConnectionLost> {
        let mut timer = pin!(sleep(NEVER));
        loop {
            self.send_next();
            if self.session.subs.is_empty() {
                return None;
            }
            if self.queue.is_some() && self.connection.is_over() {
                // Nothing was sent on it, so no reply will report the loss.
                return Some(self.connection.lost());
            }
            // As in the connection's driver, the timer is not set for every message.
            let deadline = self.session.deadline;
            if let Some(deadline) = deadline.filter(|deadline| *deadline < timer.deadline()) {
                timer.as_mut().reset(deadline);
            }
            let is_blocked = !self.backlog.is_empty();
            let room = self
                .backlog
                .front()
                .and_then(|(id, message)| Some(self.session.subs.get(id)?.wanted.outlet.room(message)));
            let result = tokio::select! {
                biased;
                room = async { room?.await }, if is_blocked => {
                    self.unblock(room);
                    Ok(())
                }
                outcome = poll_fn(|context| self.commands.poll_outcome(context)) => self.came(outcome),
                order = self.session.orders.recv() => match order {
                    Some(order) => {
                        self.session.execute_all(order);
                        // The subscription that blocked may have been dropped.
                        self.hand_out();
                        Ok(())
                    }
                    None => Err(End::NotNeeded),
                },
                pushed = self.subscriber.next_pushed(), if !is_blocked => match pushed {
                    Ok(pushed) => {
                        self.take_all(pushed);
                        Ok(())
                    }
                    Err(lost) => Err(End::Lost(lost)),
                },
                () = &mut timer, if deadline.is_some() => {
                    self.session.expire(|patience| ClientError::NotConfirmed { patience });
                    timer.as_mut().reset(Instant::now() + NEVER);
                    Ok(())
                }
            };
            match result {
                Ok(()) => {}
                Err(End::NotNeeded) => return None,
                Err(End::Lost(lost)) => return Some(lost),
            }
        }
    }

    fn send(&mut self, what: What, names: Vec<Name>) {
        self.commands.push(self.connection, what, names, &self.session.arrivals, self.queue.take());
    }

    /// Sends all changes that need not wait for a reply.
    fn send_next(&mut self) {
        let needs_replies = self.progress == Progress::Started || !self.session.suspects.is_empty();
        let must_wait = if needs_replies { !self.commands.is_empty() } else { self.commands.is_full() };
        // A command after the end of the connection would look like its cause.
        if must_wait || self.connection.is_over() {
            return;
        }
        if let Some(names) = self.session.names.take_unwanted() {
            self.send(What::Unsubscribe, names);
        }
        let (names, alone) = self.next_names();
        if !names.is_empty() {
            self.session.alone = alone;
            self.send(What::Subscribe { is_numbered: self.is_numbered }, names);
        }
    }

    /// The names to request next, and their subscription, if it is a suspect.
    fn next_names(&mut self) -> (Vec<Name>, Option<u64>) {
        let Session { names, subs, suspects, .. } = &mut *self.session;
        if self.progress == Progress::Started && !suspects.is_empty() {
            // These were confirmed before, and need not be requested separately.
            let again = names.request(Choice::Again);
            if !again.is_empty() {
                return (again, None);
            }
        }
        while let Some(id) = suspects.first() {
            let own = subs.get(id).map_or_else(Vec::new, |sub| names.request(Choice::Of(&sub.wanted.names)));
            if !own.is_empty() {
                return (own, Some(*id));
            }
            suspects.pop_first();
        }
        (names.request(Choice::All), None)
    }

    /// Handles the result of a command.
    fn came(&mut self, outcome: Outcome) -> Result<(), End> {
        let Outcome { what, names, result } = outcome;
        match (what, result) {
            // A rejected unsubscription had nothing to end. The subscriber reports a lost connection after
            // earlier messages.
            (What::Unsubscribe, _) | (_, Err(RequestError::Lost(_))) => {}
            (_, Ok(())) => {
                self.progress = Progress::Answered;
                self.session.strict_left = 0;
                let subs = self.session.names.confirmed(&names);
                let is_resumed = matches!(what, What::Resume { .. });
                subs.into_iter().for_each(|id| self.session.confirm(id, !is_resumed));
            }
            (What::Resume { is_strict: true }, Err(RequestError::Refused { reply, .. }))
                if reply.starts_with("GAP") =>
            {
                self.session.strict_left -= 1;
                if self.session.strict_left > 0 {
                    // Another server may have more messages.
                    self.session.dialer.failed(&self.connection.endpoint().to_string());
                    self.session.names.put_back(&names);
                    return Err(End::NotNeeded);
                }
                self.send(What::Resume { is_strict: false }, names);
            }
            (What::Resume { is_strict: false }, Err(RequestError::Refused { reply, .. }))
                if reply.starts_with("GAP") =>
            {
                // The server supports numbers, but does not know the client's position.
                self.is_resuming = false;
                self.session.names.put_back(&names);
            }
            (What::Subscribe { is_numbered: true }, Err(error)) if is_about_names(&error) => {
                self.refused(&names, &error);
            }
            (What::Resume { .. } | What::Subscribe { is_numbered: true }, Err(error)) => {
                // The server does not support numbers, or not for this user. Or the user has lost the right to one of the names: then the
                // subscriptions start again, still with numbers, so that only this change causes a gap.
                (self.is_numbered, self.is_resuming) = (is_about_names(&error), false);
                // The position would become too old.
                self.session.arrivals.seen = Seen::default();
                self.session.names.put_back(&names);
            }
            (What::Subscribe { .. }, Err(error)) => self.refused(&names, &error),
        }
        Ok(())
    }

    /// The server rejected these names.
    fn refused(&mut self, names: &[Name], error: &RequestError) {
        self.progress = Progress::Answered;
        self.session.names.put_back(names);
        let Session { names: all, suspects, alone, .. } = &mut *self.session;
        let subs = || names.iter().flat_map(|name| all.subs(name)).copied();
        let only = subs().next().filter(|id| names.iter().all(|name| all.subs(name) == [*id]));
        // Other subscriptions may share some names of a suspect. They are requested later.
        match alone.or(only) {
            Some(id) => self.session.end(id, ClientError::Request(error.clone())),
            None => suspects.extend(subs()),
        }
    }

    /// Processes this push and the following ones, as long as there is room.
    fn take_all(&mut self, first: Pushed) {
        self.take(first);
        while self.backlog.is_empty()
            && let Some(pushed) = self.subscriber.next_pushed_now()
        {
            self.take(pushed);
        }
    }

    fn take(&mut self, pushed: Pushed) {
        match pushed {
            Pushed::Message(message) => self.route(message),
            Pushed::Numbered { stamp, publication, messages } => {
                self.follows_message = true;
                if self.session.arrivals.note(&stamp.origin, stamp.number, publication, Instant::now) {
                    messages.into_iter().for_each(|message| self.route(message));
                }
            }
            Pushed::Gap => self.tell_forgotten(),
            Pushed::Position(position) => {
                self.session.arrivals.seen.take(position);
                if std::mem::take(&mut self.is_resuming) {
                    self.resumed();
                }
            }
        }
        self.hand_out();
    }

    fn route(&mut self, mut message: Message) {
        // The name is moved for the lookup: cloning bytes that are not shared yet would allocate memory.
        let (kind, name) = match &mut message.via {
            Via::Channel => (SubscriptionKind::Channel, &mut message.channel),
            Via::Shard => (SubscriptionKind::Shard, &mut message.channel),
            Via::Pattern(pattern) => (SubscriptionKind::Pattern, pattern),
        };
        let wanted = (kind, std::mem::take(name));
        let subs = self.session.names.subs(&wanted);
        *name = wanted.1;
        self.backlog.extend(subs.iter().copied().zip(repeat_n(message, subs.len())));
    }

    /// Passes on messages that fit.
    fn hand_out(&mut self) {
        while let Some((id, message)) = self.backlog.pop_front() {
            let Some(sub) = self.session.subs.get_mut(&id) else { continue };
            if !self.is_resuming
                && let Some(missed) = &mut sub.missed
                && !missed.was_told
            {
                // The gap comes first. Its end is known when all names are confirmed.
                sub.wanted.outlet.tell(missed.gap(GapCause::Reconnected));
            }
            match sub.wanted.outlet.push(message) {
                outlet::Handover::Taken => {}
                outlet::Handover::Blocked(message) => return self.backlog.push_front((id, message)),
                outlet::Handover::Ended => self.session.forget(id),
            }
        }
    }

    fn unblock(&mut self, room: Option<OwnedSemaphorePermit>) {
        if let (Some((id, message)), Some(room)) = (self.backlog.pop_front(), room)
            && let Some(sub) = self.session.subs.get_mut(&id)
        {
            sub.wanted.outlet.push_with(message, room);
        }
        self.hand_out();
    }

    /// The server no longer has some of the missed messages. It says so for each origin, and can do so again between the other messages.
    fn tell_forgotten(&mut self) {
        let is_another = std::mem::take(&mut self.follows_message);
        for sub in self.session.subs.values_mut() {
            let Some(missed) = sub.missed.as_mut().filter(|missed| is_another || !missed.was_told) else {
                continue;
            };
            let is_recent = || missed.since.elapsed().is_ok_and(|passed| passed < GAPS_TOGETHER);
            missed.has_more_gaps = missed.was_told && is_recent();
            if !missed.has_more_gaps {
                sub.wanted.outlet.tell(missed.gap(GapCause::Forgotten));
            }
        }
    }

    /// All missed messages have arrived, except for reported gaps.
    fn resumed(&mut self) {
        for sub in self.session.subs.values_mut() {
            let Some(mut missed) = sub.missed.take() else { continue };
            if missed.has_more_gaps {
                sub.wanted.outlet.tell(missed.gap(GapCause::Forgotten));
            } else if !missed.was_told {
                sub.wanted.outlet.tell(Event::Resumed);
            }
        }
    }
}
