//! Well-behaved clients of a server that other clients misuse: are they affected?

use std::{
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    thread::JoinHandle,
    time::{Duration, Instant},
};

use carillon_proto::resp::Value;

use crate::{ProcessorWait, Server, Wire};

/// Time between two messages. A node probes a faster publisher by delaying a few replies, which would look like a stall.
const PACE: Duration = Duration::from_millis(4);

/// With fewer messages, the test would show nothing about a server that was misused for a moment only.
const MESSAGES_MIN: u64 = 20;

/// A publisher and a subscriber that exchange numbered messages until [`end`](Self::end).
#[derive(Debug)]
pub struct Canary {
    is_over: Arc<AtomicBool>,
    thread: JoinHandle<Seen>,
}

/// What the two clients measured.
#[derive(Clone, Copy, Debug)]
pub struct Seen {
    /// Messages published; each was answered and received, in order.
    pub messages: u64,
    /// The longest time from sending a message to receiving it and its reply, without the time in which the
    /// servers or the canary waited for a processor.
    pub longest: Duration,
}

impl Canary {
    /// Connects both clients and starts.
    pub fn start(server: &Server) -> Self {
        Self::at(server.addr, server.pid(), "canary")
    }

    /// Connects both clients to the process `pid` and starts. Nobody else may use the channel.
    pub fn at(addr: SocketAddr, pid: u32, channel: &str) -> Self {
        Self::through(addr, &[pid], channel)
    }

    /// The same, with all processes that a message passes.
    pub fn through(addr: SocketAddr, pids: &[u32], channel: &str) -> Self {
        let (mut publisher, mut subscriber) = (Wire::connect(addr), Wire::connect(addr));
        let shards = pids.iter().copied().map(ProcessorWait::of_shard);
        let waits: Vec<_> = shards.chain([ProcessorWait::of_this_thread()]).collect();
        subscriber.ask(&["subscribe", channel]);
        let is_over = Arc::new(AtomicBool::new(false));
        let (until, channel) = (Arc::clone(&is_over), channel.to_owned());
        let thread = std::thread::spawn(move || {
            let mut seen = Seen { messages: 0, longest: Duration::ZERO };
            while seen.messages < MESSAGES_MIN || !until.load(Ordering::SeqCst) {
                let waited = || waits.iter().map(ProcessorWait::total).sum::<Duration>();
                let (waited_before, start, number) = (waited(), Instant::now(), seen.messages.to_string());
                let answer = publisher.ask(&["publish", &channel, &number]);
                let Value::Integer(1) = answer else { panic!("{answer:?} in answer to message {number}") };
                let message = subscriber.receive();
                let Value::Array(parts) = &message else { panic!("{message:?} is no message") };
                assert_eq!(parts.last(), Some(&Value::Bulk(number.into_bytes())), "the canary's message");
                let time = start.elapsed().saturating_sub(waited().saturating_sub(waited_before));
                seen.longest = seen.longest.max(time);
                seen.messages += 1;
                std::thread::sleep(PACE);
            }
            seen
        });
        Self { is_over, thread }
    }

    /// Stops both clients. Fails when a message was lost, duplicated, reordered or not answered.
    pub fn end(self) -> Seen {
        self.try_end().expect("the canary lost nothing")
    }

    /// Stops both clients. `None` if a message was lost, duplicated, reordered or not answered.
    pub fn try_end(self) -> Option<Seen> {
        self.is_over.store(true, Ordering::SeqCst);
        self.thread.join().ok()
    }
}
