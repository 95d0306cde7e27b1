//! Uses one connection: subscribes, and passes messages to the subscriptions.

use std::{collections::VecDeque, future::poll_fn, iter::repeat_n, pin::pin, time::Duration};

use tokio::{
    sync::OwnedSemaphorePermit,
    time::{Instant, sleep},
};

use super::{
    Name, Subscriptions,
    commands::{Commands, Outcome, What},
    names::Choice,
};
use crate::{
    ClientError, Connection, ConnectionLost, Event, GapCause, Message, RequestError, Subscriber,
    SubscriptionKind, Via, connection_settings::NEVER, driver::Driver, message::Pushed, outlet,
    queue::QueueSender,
};

/// Gaps within this time are reported as one.
const GAPS_TOGETHER: Duration = Duration::from_secs(1);

/// Serves the subscriptions until the connection is lost, and returns the reason. Returns `None` if the
/// connection is no longer needed.
///
/// This task also drives the connection. A separate task would have to wake this one for every message, which
/// costs more than the rest of the work. A node in the same process is different: its thread must wake a task
/// for each message anyway, and a separate task collects several messages before it wakes this one.
pub(super) async fn serve(
    task: &mut Subscriptions,
    connection: &Connection,
    driver: Driver,
) -> Option<ConnectionLost> {
    let (subscriber, queue) = connection.empty_subscriber();
    let mut serving = Serving {
        task,
        connection,
        subscriber,
        queue: Some(queue),
        follows_message: true,
        progress: Progress::Started,
        commands: Commands::default(),
        backlog: VecDeque::new(),
    };
    if driver.is_in_process {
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
    task: &'a mut Subscriptions,
    connection: &'a Connection,
    subscriber: Subscriber,
    /// Sent with the first command.
    queue: Option<QueueSender>,
    /// A message has arrived since the last gap, or since the last interruption.
    follows_message: bool,
    progress: Progress,
    commands: Commands,
    /// Messages to pass on next. Reading stops while they do not fit.
    backlog: VecDeque<(u64, Message)>,
}

/// What a connection has shown so far.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Progress {
    /// The server has answered no change.
    Started,
    /// The server has confirmed or rejected names.
    Answered,
}

/// Why a connection is no longer used.
enum End {
    Lost(ConnectionLost),
    NotNeeded,
}

impl Serving<'_> {
    async fn run(&mut self) -> Option<ConnectionLost> {
        let mut timer = pin!(sleep(NEVER));
        loop {
            self.send_next();
            if self.task.subs.is_empty() {
                return None;
            }
            if self.queue.is_some() && self.connection.is_over() {
                // Nothing was sent on it, so no reply will report the loss.
                return Some(self.connection.lost());
            }
            // As in the connection's driver, the timer is not set for every message.
            let deadline = self.task.deadline;
            if let Some(deadline) = deadline.filter(|deadline| *deadline < timer.deadline()) {
                timer.as_mut().reset(deadline);
            }
            let is_blocked = !self.backlog.is_empty();
            let room = self
                .backlog
                .front()
                .and_then(|(id, message)| Some(self.task.subs.get(id)?.wanted.outlet.room(message)));
            let result = tokio::select! {
                biased;
                room = async { room?.await }, if is_blocked => {
                    self.unblock(room);
                    Ok(())
                }
                outcome = poll_fn(|context| self.commands.poll_outcome(context)) => {
                    self.came(outcome);
                    Ok(())
                }
                order = self.task.orders.recv() => match order {
                    Some(order) => {
                        self.task.execute_all(order);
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
                    self.expire();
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

    fn expire(&mut self) {
        if self.connection.is_searching() {
            self.task.last_error = self.connection.search_error();
            self.task.expire_without_server();
        } else {
            self.task.expire(|patience| ClientError::NotConfirmed { patience });
        }
    }

    fn send(&mut self, what: What, names: Vec<Name>) {
        self.commands.push(self.connection, what, names, self.queue.take());
    }

    /// Sends all changes that need not wait for a reply.
    fn send_next(&mut self) {
        let needs_replies = self.progress == Progress::Started || !self.task.suspects.is_empty();
        let must_wait = if needs_replies { !self.commands.is_empty() } else { self.commands.is_full() };
        // A command after the end of the connection would look like its cause.
        if must_wait || self.connection.is_over() {
            return;
        }
        if let Some(names) = self.task.names.take_unwanted() {
            self.send(What::Unsubscribe, names);
        }
        let (names, alone) = self.next_names();
        if !names.is_empty() {
            self.task.alone = alone;
            self.send(What::Subscribe, names);
        }
    }

    /// The names to request next, and their subscription, if it is a suspect.
    fn next_names(&mut self) -> (Vec<Name>, Option<u64>) {
        let Subscriptions { names, subs, suspects, .. } = &mut *self.task;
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
    fn came(&mut self, outcome: Outcome) {
        let Outcome { what, names, result } = outcome;
        match (what, result) {
            // A rejected unsubscription had nothing to end. The subscriber reports a lost connection after
            // earlier messages.
            (What::Unsubscribe, _) | (_, Err(RequestError::Lost(_))) => {}
            (_, Ok(())) => {
                self.progress = Progress::Answered;
                self.task.names.confirmed(&names).into_iter().for_each(|id| self.task.confirm(id));
            }
            (What::Subscribe, Err(error)) => self.refused(&names, &error),
        }
    }

    /// The server rejected these names.
    fn refused(&mut self, names: &[Name], error: &RequestError) {
        self.progress = Progress::Answered;
        self.task.names.put_back(names);
        let Subscriptions { names: all, suspects, alone, .. } = &mut *self.task;
        let subs = || names.iter().flat_map(|name| all.subs(name)).copied();
        let only = subs().next().filter(|id| names.iter().all(|name| all.subs(name) == [*id]));
        // Other subscriptions may share some names of a suspect. They are requested later.
        match alone.or(only) {
            Some(id) => {
                let lost = self.connection.shared.loss_behind(error);
                self.task.end(
                    id,
                    lost.map_or_else(
                        || ClientError::Request(error.clone()),
                        ClientError::SubscriptionRejected,
                    ),
                );
            }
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
            Pushed::Message(message) => {
                self.follows_message = true;
                self.route(message);
            }
            Pushed::Interrupted(lost) => {
                (self.task.is_moving, self.follows_message) = (true, true);
                self.task.interrupted(&lost);
            }
            Pushed::Unreachable(error) => self.task.tell_unreachable(&error),
            Pushed::Gap => self.tell_forgotten(),
            Pushed::Resumed => self.resumed(),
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
        let subs = self.task.names.subs(&wanted);
        *name = wanted.1;
        self.backlog.extend(subs.iter().copied().zip(repeat_n(message, subs.len())));
    }

    /// Passes on messages that fit.
    fn hand_out(&mut self) {
        while let Some((id, message)) = self.backlog.pop_front() {
            let Some(sub) = self.task.subs.get_mut(&id) else { continue };
            if let Some(missed) = &mut sub.missed
                && !missed.can_resume
                && !missed.was_told
            {
                // The gap comes first. Its end is known when all names are confirmed.
                sub.wanted.outlet.tell(missed.gap(GapCause::Reconnected));
            }
            match sub.wanted.outlet.push(message) {
                outlet::Handover::Taken => {}
                outlet::Handover::Blocked(message) => return self.backlog.push_front((id, message)),
                outlet::Handover::Ended => self.task.forget(id),
            }
        }
    }

    fn unblock(&mut self, room: Option<OwnedSemaphorePermit>) {
        if let (Some((id, message)), Some(room)) = (self.backlog.pop_front(), room)
            && let Some(sub) = self.task.subs.get_mut(&id)
        {
            sub.wanted.outlet.push_with(message, room);
        }
        self.hand_out();
    }

    /// The server no longer has some of the missed messages. It says so for each origin, and can do so again between the other messages.
    fn tell_forgotten(&mut self) {
        let is_another = std::mem::take(&mut self.follows_message);
        for sub in self.task.subs.values_mut() {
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
        self.task.is_moving = false;
        let mut unconfirmed = Vec::new();
        for (id, sub) in &mut self.task.subs {
            match sub.missed.take_if(|missed| missed.can_resume) {
                Some(mut missed) if missed.has_more_gaps => {
                    sub.wanted.outlet.tell(missed.gap(GapCause::Forgotten));
                }
                Some(missed) if missed.was_told => {}
                Some(_) => sub.wanted.outlet.tell(Event::Resumed),
                None => unconfirmed.push(*id),
            }
        }
        unconfirmed.into_iter().for_each(|id| self.task.confirm(id));
    }
}
