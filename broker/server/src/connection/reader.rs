//! The reading half of a connection. It runs requests directly from the read buffer.

use std::{
    io,
    rc::Rc,
    task::Poll,
    time::{Duration, Instant},
};

use carillon_keys::Reading;
use carillon_proto::{
    command::{self, CommandSpec},
    resp::{ProtocolError, RequestDecoder},
};

use crate::{
    CloseReason, Shard, access,
    command::{
        dispatch::{self, Call, Flow, Received},
        handlers::confirm_replies,
        oversized, pipeline,
        script::{self, Wanted},
        transaction::{self, Commit},
    },
    connection::{Connection, Deferred, DeferredReply, entries, error_loop::ErrorLoop},
    resume::replay::{self, Replay},
    shard::{large_requests::Admission, pause::Paused, turn::READ_BYTES, write::Written},
};

/// An incomplete request up to this size is copied to the front of the shard's buffer. A longer one continues
/// in its own buffer.
const CONTINUED_BYTES_MAX: usize = 64 * 1024;

/// A request that declares more than [`CONTINUED_BYTES_MAX`] gets its own buffer as soon as this much has arrived.
const DECLARED_AFTER_BYTES: usize = 8 * 1024;

/// Input that is read at a time while a command waits.
const BEHIND_BYTES: usize = 4 * 1024;

/// Unread output above which a client's further commands wait. It limits what a client can request without
/// reading the replies.
const UNREAD_REPLIES_MAX: usize = 1024 * 1024;

/// The same for a subscriber, whose unread output is mostly messages. New subscriptions must not wait for them.
const UNREAD_MESSAGES_MAX: usize = 16 * 1024 * 1024;

/// A client that reads none of that output for this long may be blocked in a write.
const UNREAD_TIME: Duration = Duration::from_millis(200);

/// After this many bytes of replies, a connection's further commands wait for another turn. A short request may have to wait for one
/// such share of each busy connection.
const REPLIES_SHARE_BYTES: usize = 64 * 1024;

/// How long a leaving connection may continue to send commands before all have their replies. A client that
/// never stops is disconnected after that.
const BUSY_TIME_MAX: Duration = Duration::from_secs(1);

/// What a connection's task waits for.
#[derive(Clone, Copy, PartialEq, Eq)]
enum For {
    /// Input, or the request to leave.
    Input,
    /// Input, although it is asked to leave.
    MoreInput,
    /// Room for replies, or replies to publishes.
    Room,
}

/// Why a connection's task stops running commands.
enum Stop {
    /// All input is processed.
    NeedsInput,
    /// Requests in flight need their replies first.
    MustWait,
    /// Too many replies are unread.
    ClientMustRead,
    Paused,
    /// The connection's deliveries must be written before it causes more.
    TurnIsOver,
    /// Other connections may have sent a SUBSCRIBE before its next message.
    LookIsDue,
    /// Subscribers of its messages are far behind.
    SubscribersAreBehind(Instant),
    Deferred(Deferred),
    Entries(Reading),
    Replay(Replay),
    Script(Wanted),
    Commit(Commit),
    Close(CloseReason),
}

/// Input and its decoder.
pub(crate) struct Reader<'a> {
    pub(crate) shard: &'a Rc<Shard>,
    pub(crate) connection: &'a Rc<Connection>,
    decoder: RequestDecoder,
    /// Input that could not run yet. Usually empty and without memory.
    input: Vec<u8>,
    /// How much of it has been processed.
    used: usize,
    /// Until the memory of its large request is free again, if it had to wait for that memory.
    admission: Option<Admission<'a>>,
    /// Since when the connection could have left, if it were not busy.
    busy_since: Option<Instant>,
    errors: ErrorLoop,
    /// It has run no publish since it last read.
    has_new_input: bool,
}

impl<'a> Reader<'a> {
    pub(crate) fn new(shard: &'a Rc<Shard>, connection: &'a Rc<Connection>) -> Self {
        let decoder = RequestDecoder::new(shard.node.settings.argument_bytes_max);
        Self {
            shard,
            connection,
            decoder,
            input: Vec::new(),
            used: 0,
            admission: None,
            busy_since: None,
            errors: ErrorLoop::default(),
            has_new_input: false,
        }
    }

    /// Reads and runs commands until the connection ends.
    pub(crate) async fn run(&mut self) -> CloseReason {
        let mut is_last_input = false;
        loop {
            if let Some(reason) = self.connection.ending.reason() {
                return reason;
            }
            let stop = if is_last_input || !self.input.is_empty() || self.has_queued() {
                self.run_input()
            } else {
                Stop::NeedsInput
            };
            match stop {
                Stop::NeedsInput if is_last_input => {
                    let reason = if self.connection.ending.is_leaving() {
                        CloseReason::Shutdown
                    } else {
                        CloseReason::ClientClosed
                    };
                    return reason;
                }
                Stop::NeedsInput => match self.read().await {
                    Ok(Some(stop)) => {
                        if let Some(reason) = self.after_read(stop).await {
                            return reason;
                        }
                    }
                    Ok(None) => is_last_input = true,
                    Err(error) => return CloseReason::from_io(&error),
                },
                other => {
                    if let Some(reason) = self.after_read(other).await {
                        return reason;
                    }
                }
            }
        }
    }

    /// Waits for the cause of the last stop. Returns a reason to end the connection.
    async fn after_read(&mut self, stop: Stop) -> Option<CloseReason> {
        match stop {
            Stop::NeedsInput | Stop::TurnIsOver | Stop::LookIsDue | Stop::Script(_) | Stop::Commit(_) => {}
            Stop::MustWait | Stop::ClientMustRead if self.is_admission_blocked() => {}
            _ => self.admission = None,
        }
        match stop {
            Stop::NeedsInput => {}
            Stop::Paused => self.hold_back_for_others(self.shard.node.pause.over()).await,
            Stop::SubscribersAreBehind(until) => {
                self.wait_for_subscribers(until).await;
            }
            Stop::Deferred(deferred) => {
                let reply = deferred.await;
                self.answer(reply);
            }
            Stop::Entries(reading) => {
                self.connection.inflow.set_held_back(true);
                let reason = entries::run(self, reading).await;
                self.connection.inflow.set_held_back(false);
                self.connection.inflow.restart_silence();
                return reason;
            }
            Stop::Replay(replay) => {
                if let Some(reply) = replay::run(self, replay).await {
                    self.answer(reply.into());
                } else if self.connection.ending.reason().is_none() {
                    // The node is not in the view, and closes its clients.
                    return Some(CloseReason::Fenced);
                }
            }
            Stop::Script(wanted) => {
                let reason = script::run(self, wanted).await;
                self.connection.state.borrow_mut().command_done();
                return reason;
            }
            Stop::Commit(commit) => {
                Box::pin(transaction::commit(self, commit)).await;
                self.connection.state.borrow_mut().command_done();
            }
            Stop::MustWait => self.wait_for_room().await,
            Stop::ClientMustRead => Box::pin(self.wait_for_client()).await,
            Stop::TurnIsOver => self.shard.wait_for_a_turn().await,
            Stop::LookIsDue => self.shard.look().await,
            Stop::Close(reason) => return Some(reason),
        }
        None
    }

    /// Appends the reply to a deferred command.
    pub(crate) fn answer(&self, reply: DeferredReply) {
        self.shard.stats().count_reply(reply.as_ref());
        if self.connection.state.borrow().wants_reply() {
            self.connection.push_encoded(self.shard, reply);
        }
        self.connection.state.borrow_mut().command_done();
    }

    fn has_queued(&self) -> bool {
        self.connection.state.borrow().executing.is_some()
    }

    /// Waits for input and runs it. Returns `None` at its end: the client has closed the connection, or the
    /// node drains and there is no more input.
    async fn read(&mut self) -> io::Result<Option<Stop>> {
        if self.admission.as_ref().is_some_and(|admission| admission.has_run) {
            Box::pin(self.end_admission()).await;
        }
        if let Some(pause) = self.errors.pause() {
            self.shard.stats().slowed.add(1);
            self.hold_back(tokio::time::sleep(pause)).await;
        }
        self.connection.waiting.set_idle(self.input.is_empty());
        let is_large = self.has_large_request();
        let ready =
            if is_large { Box::pin(self.wait_for_large_input()).await } else { self.wait(For::Input).await };
        self.connection.waiting.set_idle(false);
        if !ready? {
            return Ok(Some(Stop::NeedsInput));
        }
        let (stop, has_more) = match self.read_now(is_large) {
            Ok(read) => read,
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                if self.connection.stream.is_tls() {
                    self.note_input();
                    // Usually everything is decrypted, and there is nothing to check.
                    if self.connection.stream.undecrypted_bytes() > 0 {
                        self.shard.enforce_memory_budget();
                    }
                }
                // While the node drains, all input is now processed. Its replies come first: commands that
                // the client sends meanwhile belong to them.
                if !self.connection.ending.is_leaving() {
                    return Ok(Some(Stop::NeedsInput));
                }
                let is_first = self.busy_since.is_none();
                let busy_since = *self.busy_since.get_or_insert_with(Instant::now);
                if busy_since.elapsed() > BUSY_TIME_MAX {
                    return Ok(None);
                }
                if self.connection.requests_in_flight() > 0 {
                    self.wait_for_room().await;
                    return Ok(Some(Stop::NeedsInput));
                }
                let Some(left) = self.shard.time_to_speak(self.connection, is_first) else { return Ok(None) };
                // Checked again, with or without input.
                let _ = tokio::time::timeout(left, self.wait(For::MoreInput)).await;
                return Ok(Some(Stop::NeedsInput));
            }
            Err(error) => return Err(error),
        };
        // Yield to other connections, except when blocked: a wake-up before registration would be lost.
        if has_more && !matches!(stop, Some(Stop::MustWait | Stop::ClientMustRead)) {
            tokio::task::yield_now().await;
        }
        Ok(stop)
    }

    /// Whether the incomplete request needs a buffer of its own.
    fn has_large_request(&self) -> bool {
        let unfinished = self.input.len() - self.used;
        unfinished > CONTINUED_BYTES_MAX
            || unfinished >= DECLARED_AFTER_BYTES
                && self.decoder.end_of_long_argument() > Some(CONTINUED_BYTES_MAX)
    }

    /// Whether its admitted request waits for other nodes or for the disks. The next one in the queue would only wait, too.
    fn is_admission_blocked(&self) -> bool {
        match &self.admission {
            None => false,
            Some(admission) if admission.is_for_publish => self.connection.waits_for_peers(self.shard),
            Some(_) => self.connection.changes.get() > 0,
        }
    }

    /// Gives the turn to the next large request, when the memory of its own is free.
    async fn end_admission(&mut self) {
        self.admission.take_if(|admission| admission.is_for_publish);
        self.connection.inflow.set_held_back(true);
        while self.is_admission_blocked() && !self.connection.is_closing() {
            self.wait_for_room().await;
        }
        self.connection.inflow.set_held_back(false);
        self.admission = None;
    }

    /// Waits for more of a large request, and for the memory that it needs. Returns whether to read now.
    async fn wait_for_large_input(&mut self) -> io::Result<bool> {
        let ready = match self.admission.as_ref().map(|admission| admission.until) {
            None => self.wait(For::Input).await,
            Some(until) => tokio::time::timeout_at(until, self.wait(For::Input)).await.unwrap_or_else(|_| {
                self.admission = None;
                Ok(false)
            }),
        };
        if !ready? {
            return Ok(false);
        }
        self.input.drain(..std::mem::take(&mut self.used));
        let len = self.input.len();
        if len < self.input.capacity() {
            return Ok(true);
        }
        if self.admission.is_none() && self.shard.are_requests_at_their_share() {
            let spec = self.decoder.command_name(&self.input).and_then(command::find);
            let bytes = self.decoder.end_of_long_argument().unwrap_or(len);
            let admit =
                self.shard.large_requests.admit(spec.is_some_and(CommandSpec::publishes), bytes, || {
                    self.connection.stream.keep_receive_buffer_small();
                });
            let mut admission = None;
            self.hold_back_for_others(async { admission = Some(admit.await) }).await;
            if self.connection.is_closing() {
                return Ok(false);
            }
            self.admission = admission.filter(|_| self.shard.are_requests_at_their_share());
        }
        // No further than its argument: the start of the next request would keep the whole buffer.
        let missing = self.decoder.end_of_long_argument().map_or(usize::MAX, |end| end - len);
        let room = len.max(READ_BYTES).min(missing);
        self.input.reserve_exact(room);
        self.admission.iter_mut().for_each(|admission| admission.extend(room));
        Ok(true)
    }

    /// Reads once and runs what it can. Returns why it stopped (`None` at the end of input), and whether more
    /// input is likely.
    fn read_now(&mut self, is_large: bool) -> io::Result<(Option<Stop>, bool)> {
        let shard = Rc::clone(self.shard);
        let mut scratch = shard.scratch.borrow_mut();
        // Requests run directly from the shard's buffer, after the incomplete part of earlier input. A client
        // that sends single bytes therefore needs no buffer of its own. Only a request above the size of the
        // shard's buffer does.
        let unfinished = self.input.len() - self.used;
        let room = shard.read_room();
        let mut short = Vec::new();
        let buffer = if is_large {
            &mut self.input
        } else {
            let buffer = if room < READ_BYTES {
                short.reserve_exact(unfinished + room);
                &mut short
            } else {
                scratch.clear();
                &mut *scratch
            };
            buffer.extend_from_slice(&self.input[self.used..]);
            buffer
        };
        let room = buffer.capacity() - buffer.len();
        let count = self.connection.stream.try_read(buffer)?;
        if count == 0 {
            return Ok((None, false));
        }
        self.note_arrival(count);
        self.has_new_input = true;
        shard.note_read(count);
        let counts = || (shard.stats().errors.get(), shard.stats().commands.get());
        let before = counts();
        let stop = if is_large {
            let stop = self.run_input();
            shard.enforce_memory_budget();
            stop
        } else {
            let read = if short.is_empty() { &scratch } else { &short };
            let (used, stop) = self.run_requests(read);
            self.keep(&read[used..]);
            stop
        };
        let after = counts();
        // CONFIG RESETSTAT resets the counters.
        self.errors.note(after.0.saturating_sub(before.0), after.1.saturating_sub(before.1), Instant::now);
        if access::needs_auth(&shard, self.connection) {
            self.connection.inflow.note_unauthenticated(count);
            shard.limit_unauthenticated(self.connection, Instant::now());
        }
        Ok((Some(stop), count == room))
    }

    fn note_arrival(&self, bytes: usize) {
        let (connection, stats) = (self.connection, self.shard.stats());
        connection.inflow.note_arrival(bytes);
        connection.waiting.go_on();
        stats.reads.add(1);
        stats.input_bytes.add(bytes as u64);
    }

    /// Stores unprocessed input without spare capacity.
    fn keep(&mut self, unfinished: &[u8]) {
        (self.input, self.used) = (unfinished.to_vec(), 0);
        self.note_input();
        if !self.input.is_empty() {
            self.shard.enforce_memory_budget();
        }
    }

    /// Runs stored input.
    fn run_input(&mut self) -> Stop {
        let input = std::mem::take(&mut self.input);
        let (used, stop) = self.run_requests(&input[self.used..]);
        self.used += used;
        if let Some(admission) = &mut self.admission {
            admission.has_run |= used > 0;
        }
        if self.used < input.len() {
            self.input = input;
        } else {
            self.used = 0;
        }
        self.note_input();
        stop
    }

    /// Updates the size of incomplete input.
    fn note_input(&mut self) {
        let undecrypted = self.connection.stream.undecrypted_bytes();
        self.connection.unread_input.set(self.input.len() + self.decoder.bytes() + undecrypted);
    }

    /// Runs as many requests as possible. Returns the number of processed bytes.
    fn run_requests(&mut self, input: &[u8]) -> (usize, Stop) {
        let before = self.unread_bytes();
        let ran = self.run_each(input, before + REPLIES_SHARE_BYTES);
        self.shard.note_replied(self.unread_bytes().saturating_sub(before));
        ran
    }

    /// Runs requests one after the other, those of EXEC first, until the outbox has `share_end` bytes.
    fn run_each(&mut self, input: &[u8], share_end: usize) -> (usize, Stop) {
        let mut used = 0;
        loop {
            if self.connection.is_closing() {
                return (used, Stop::NeedsInput);
            }
            let unread = self.unread_bytes();
            if self.is_much(unread) {
                // Hundreds of clients may request long replies in the same turn.
                self.shard.enforce_memory_budget();
                return (used, Stop::ClientMustRead);
            }
            // Not within EXEC: if the client has left, a write would end the connection after a part of its transaction.
            if unread >= share_end && used < input.len() && !self.has_queued() {
                self.shard.end_turn_for_replies();
            }
            if self.shard.turn.get().is_over() {
                return (used, Stop::TurnIsOver);
            }
            if let Some(until) = self.connection.waiting.take_delay() {
                return (used, Stop::SubscribersAreBehind(until));
            }
            let in_flight = self.connection.requests_in_flight();
            let queued = self.connection.next_executing(self.shard);
            let flow = if let Some(queued) = queued {
                if pipeline::must_wait(&Call::queued(self.shard, self.connection, &queued)) {
                    let mut state = self.connection.state.borrow_mut();
                    if let Some(executing) = &mut state.executing {
                        executing.left.push_front(queued);
                    }
                    return (used, Stop::MustWait);
                }
                dispatch::run_queued(self.shard, self.connection, &queued)
            } else {
                let (request, len) = match self.decoder.decode(&input[used..]) {
                    Ok(Some(decoded)) => decoded,
                    Ok(None) => {
                        if !self.decoder.is_skipping() {
                            return (used, Stop::NeedsInput);
                        } else if in_flight > 0 {
                            return (used, Stop::MustWait);
                        }
                        match oversized::pass_over(
                            self.shard,
                            self.connection,
                            &mut self.decoder,
                            &input[used..],
                        ) {
                            Ok(0) => return (used, Stop::NeedsInput),
                            Ok(skipped) => used += skipped,
                            Err(error) => return (input.len(), self.refuse_input(&error)),
                        }
                        continue;
                    }
                    Err(_) if in_flight > 0 => return (used, Stop::MustWait),
                    Err(error) => return (input.len(), self.refuse_input(&error)),
                };
                if request.is_empty() {
                    used += len;
                    continue;
                }
                let received = Received::new(self.shard, self.connection, request);
                if confirm_replies(&received) {
                    used += len;
                    continue;
                }
                let must_wait =
                    received.spec.map_or(in_flight > 0, |spec| pipeline::must_wait(&received.of(spec)));
                if must_wait || !received.spec.is_some_and(CommandSpec::publishes) {
                    self.shard.note_awaited();
                } else if std::mem::take(&mut self.has_new_input) && self.shard.is_look_due() {
                    return (used, Stop::LookIsDue);
                }
                if must_wait {
                    return (used, Stop::MustWait);
                }
                let paused = self.shard.node.pause.now();
                if paused != Paused::Nothing && dispatch::is_held_back(&received, paused) {
                    return (used, Stop::Paused);
                }
                used += len;
                dispatch::run(received)
            };
            match flow {
                Flow::Continue => {}
                Flow::Defer(deferred) => return (used, Stop::Deferred(deferred)),
                Flow::Entries(reading) => return (used, Stop::Entries(reading)),
                Flow::Replay(replay) => return (used, Stop::Replay(replay)),
                Flow::Script(wanted) => return (used, Stop::Script(wanted)),
                Flow::Commit(commit) => return (used, Stop::Commit(commit)),
                Flow::Close(reason) => return (used, Stop::Close(reason)),
            }
        }
    }

    fn unread_bytes(&self) -> usize {
        self.shard.hub.borrow().unsent_bytes(self.connection.seat)
    }

    fn is_much(&self, unread: usize) -> bool {
        let is_subscriber = || self.shard.hub.borrow().counts(self.connection.seat).any();
        unread > UNREAD_REPLIES_MAX && (unread > UNREAD_MESSAGES_MAX || !is_subscriber())
    }

    /// Replies to invalid input, and ends the connection.
    fn refuse_input(&self, error: &ProtocolError) -> Stop {
        let text = format!("ERR {error}");
        self.shard.stats().count_error(text.as_bytes());
        self.connection.push(self.shard, |reply| reply.error(text));
        Stop::Close(CloseReason::ProtocolError)
    }

    /// Waits during a command that has no end of its own, until the client sends another one. Returns a reason if the connection must end
    /// instead. `for_ever` ignores further commands.
    pub(crate) async fn wait_behind_command(&mut self, for_ever: bool) -> Option<CloseReason> {
        loop {
            let waiting = self.input.len() - self.used;
            if let Some(reason) = self.connection.ending.reason() {
                return Some(reason);
            } else if waiting > 0 && !for_ever {
                return None;
            } else if self.connection.ending.is_leaving() {
                return Some(CloseReason::Shutdown);
            } else if waiting >= CONTINUED_BYTES_MAX {
                self.wait_for_room().await;
                continue;
            }
            if let Err(error) = self.wait(For::Input).await {
                return Some(CloseReason::from_io(&error));
            }
            self.input.reserve(BEHIND_BYTES);
            match self.connection.stream.try_read(&mut self.input) {
                Ok(0) => return Some(CloseReason::ClientClosed),
                Ok(count) => self.note_arrival(count),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                Err(error) => return Some(CloseReason::from_io(&error)),
            }
            self.note_input();
        }
    }

    /// The same as [`hold_back`](Self::hold_back), for a time that may be long. The client then counts neither as idle nor as stopped.
    pub(crate) async fn hold_back_for_others(&self, over: impl Future<Output = ()>) {
        self.connection.inflow.set_held_back(true);
        self.hold_back(over).await;
        self.connection.inflow.set_held_back(false);
    }

    /// Runs no commands until subscribers of the connection's messages have had time to read.
    pub(crate) async fn wait_for_subscribers(&self, until: Instant) {
        self.hold_back(tokio::time::sleep_until(until.into())).await;
    }

    /// Runs no commands until `over` completes. Meanwhile the client gets its output, and can be
    /// disconnected.
    async fn hold_back(&self, over: impl Future<Output = ()>) {
        let connection = self.connection;
        let mut over = std::pin::pin!(over);
        while !connection.is_closing() {
            tokio::select! {
                () = &mut over => break,
                () = self.wait_for_room() => {}
            }
        }
        if connection.waiting.needs_room() {
            connection.waiting.go_on();
        }
        connection.inflow.restart_silence();
    }

    /// Waits until the client reads. A synchronous library first writes its whole pipeline, so the node stores the further requests of a
    /// client that reads nothing. They count for the memory budget.
    async fn wait_for_client(&mut self) {
        let (shard, connection, unread) = (self.shard, self.connection, self.unread_bytes());
        let (reads_from, mut has_more) = (tokio::time::Instant::now() + UNREAD_TIME, true);
        if self.used > self.input.len() / 2 {
            self.input.drain(..std::mem::take(&mut self.used));
        }
        while self.unread_bytes() >= unread && !connection.is_closing() {
            let input = async {
                tokio::time::sleep_until(reads_from).await;
                std::future::poll_fn(|context| connection.stream.poll_read_ready(context)).await
            };
            tokio::select! {
                biased;
                () = self.wait_for_room() => {}
                _ = input, if has_more => {}
            }
            if !has_more || tokio::time::Instant::now() < reads_from {
                continue;
            }
            let mut arrived = Vec::with_capacity(READ_BYTES);
            match connection.stream.try_read(&mut arrived) {
                Ok(0) => has_more = false,
                Ok(count) => self.note_arrival(count),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                Err(error) => connection.close(CloseReason::from_io(&error)),
            }
            self.input.append(&mut arrived);
            self.note_input();
            shard.enforce_memory_budget();
            tokio::task::yield_now().await;
        }
    }

    /// Waits until output is written or publishes have their replies.
    pub(crate) async fn wait_for_room(&self) {
        let _ = self.wait(For::Room).await;
    }

    /// Waits for `wanted` or a wake-up. Meanwhile starts held publishes, and writes a blocked outbox.
    async fn wait(&self, wanted: For) -> io::Result<bool> {
        let (shard, connection) = (self.shard, self.connection);
        let mut is_first = true;
        if wanted != For::Room {
            connection.waiting.listen();
        }
        std::future::poll_fn(|context| {
            connection.waiting.register(context.waker());
            if wanted == For::Room {
                // Set before writing: a write that empties the outbox wakes this task only if this is set.
                if std::mem::take(&mut is_first) {
                    connection.waiting.need_room();
                } else {
                    connection.waiting.go_on();
                }
            }
            if connection.has_held_publishes() {
                connection.start_held_publishes(shard);
            }
            // A write that blocks again clears the socket's readiness, so this loop ends by waiting for it.
            while connection.outflow.is_blocked() && connection.stream.poll_write_ready(context).is_ready() {
                connection.outflow.unblock();
                if shard.write(connection) == Written::Part {
                    // The first poll hands the waker to the runtime, which calls it after it has checked the sockets.
                    let _ = std::pin::pin!(tokio::task::yield_now()).poll(context);
                    break;
                }
            }
            if wanted != For::Room {
                // A closing connection reads no more, but still waits for room for its last replies.
                if connection.is_closing() {
                    return Poll::Ready(Ok(false));
                }
                if wanted == For::Input && connection.ending.is_leaving() {
                    return Poll::Ready(Ok(true));
                }
                return connection.stream.poll_read_ready(context).map(|ready| ready.map(|()| true));
            }
            if connection.waiting.needs_room() { Poll::Pending } else { Poll::Ready(Ok(false)) }
        })
        .await
    }
}
