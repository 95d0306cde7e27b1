//! Publishers and subscribers that generate load on raw connections and record everything they see in a
//! [`History`].
//!
//! All run on one thread with one runtime. Each publisher numbers its messages; a payload contains the
//! publisher's number and the message's.

mod conversation;
mod publisher;
mod subscriber;

use std::{
    cell::RefCell,
    net::SocketAddr,
    rc::Rc,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    thread::JoinHandle,
    time::{Duration, Instant},
};

use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    sync::watch,
};

use crate::{
    command, eventually,
    history::{History, Topic},
};

/// How long clients may take to connect, and to finish.
const PATIENCE: Duration = Duration::from_secs(20);

/// How long a connection attempt may take.
const CONNECT_TIME_MAX: Duration = Duration::from_secs(1);

/// Pause between two attempts.
const CONNECT_AGAIN: Duration = Duration::from_millis(10);

/// The answer to AUTH.
const OK: [u8; 5] = *b"+OK\r\n";

/// Which nodes a client connects to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NodeChoice {
    /// Only to this node, however often that fails.
    Only(usize),
    /// First to this node, then to any that answers.
    From(usize),
    /// Like `From`, but further by `step` nodes each time: the clients of one node are distributed over the
    /// others.
    Around {
        /// The first node.
        first: usize,
        /// Nodes from one attempt to the next.
        step: usize,
    },
}

/// One publisher.
#[derive(Clone, Debug)]
pub struct PublisherPlan {
    /// Which nodes it connects to.
    pub place: NodeChoice,
    /// The publisher's channels, used in turn.
    pub channels: Vec<String>,
    /// Pause between two messages; zero sends as fast as answers arrive.
    pub every: Duration,
    /// Most messages in flight.
    pub in_flight: usize,
    /// Length of a payload, at least that of its two numbers.
    pub payload_bytes: usize,
}

/// One subscriber.
#[derive(Clone, Debug)]
pub struct SubscriberPlan {
    /// Which nodes it connects to.
    pub place: NodeChoice,
    /// The channel or pattern.
    pub topic: Topic,
    /// RESP3 instead of RESP2.
    pub is_resp3: bool,
    /// Pause after each read while publishers publish, for a slow subscriber.
    pub read_pause: Duration,
}

impl PublisherPlan {
    /// A publisher that sends a short message to `news` every 2 ms, with at most 8 in flight.
    pub fn steady(place: NodeChoice) -> Self {
        let every = Duration::from_millis(2);
        Self { place, channels: vec!["news".into()], every, in_flight: 8, payload_bytes: 64 }
    }
}

impl SubscriberPlan {
    /// A subscriber to the channel `news`.
    pub fn news(place: NodeChoice) -> Self {
        let topic = Topic::Channel("news".into());
        Self { place, topic, is_resp3: false, read_pause: Duration::ZERO }
    }

    /// A subscriber to the pattern `ne*`, in RESP3.
    pub fn pattern(place: NodeChoice) -> Self {
        let topic = Topic::Prefix("ne".into());
        Self { topic, is_resp3: true, ..Self::news(place) }
    }
}

/// The progress of the workload.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    /// Subscriptions that are open and confirmed.
    pub subscribed: u64,
    /// Messages sent.
    pub published: u64,
    /// Messages without an answer so far.
    pub waiting: u64,
    /// Messages answered.
    pub answered: u64,
    /// Messages received by all subscribers.
    pub received: u64,
    /// Confirmed subscriptions that nodes have closed.
    pub closed: u64,
}

#[derive(Debug, Default)]
struct Counters {
    subscribed: AtomicU64,
    published: AtomicU64,
    waiting: AtomicU64,
    answered: AtomicU64,
    received: AtomicU64,
    closed: AtomicU64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Publish,
    /// Nothing new is sent for a while.
    Pause,
    /// Nothing new is sent; answers and messages are still received.
    Quiet,
    End,
}

/// Shared by all clients.
#[derive(Debug)]
struct Stage {
    nodes: Vec<SocketAddr>,
    phase: watch::Receiver<Phase>,
    counters: Arc<Counters>,
    history: RefCell<History>,
    /// The password for connections, if nodes require one.
    password: Option<String>,
}

/// The running workload; stops when dropped.
#[derive(Debug)]
pub struct Workload {
    phase: watch::Sender<Phase>,
    counters: Arc<Counters>,
    subscribers: usize,
    thread: Option<JoinHandle<History>>,
}

impl Workload {
    /// Starts all clients of the nodes at `nodes` and waits until every subscriber is confirmed; then the
    /// publishers start.
    pub fn start(
        nodes: Vec<SocketAddr>,
        publishers: Vec<PublisherPlan>,
        subscribers: Vec<SubscriberPlan>,
    ) -> Self {
        Self::start_with_password(nodes, None, publishers, subscribers)
    }

    /// Like [`start`](Self::start), for nodes that require a password.
    pub fn start_with_password(
        nodes: Vec<SocketAddr>,
        password: Option<String>,
        publishers: Vec<PublisherPlan>,
        subscribers: Vec<SubscriberPlan>,
    ) -> Self {
        let counters = Arc::<Counters>::default();
        let (phase, phases) = watch::channel(Phase::Publish);
        let subscribers_count = subscribers.len();
        let of_thread = Arc::clone(&counters);
        let thread = std::thread::Builder::new()
            .name("workload".to_owned())
            .spawn(move || run(nodes, password, publishers, subscribers, phases, of_thread))
            .expect("a thread");
        let workload = Self { phase, counters, subscribers: subscribers_count, thread: Some(thread) };
        workload.wait_until_subscribed(PATIENCE);
        workload
    }

    /// The workload's progress.
    pub fn progress(&self) -> Progress {
        Progress {
            subscribed: self.counters.subscribed.load(Relaxed),
            published: self.counters.published.load(Relaxed),
            waiting: self.counters.waiting.load(Relaxed),
            answered: self.counters.answered.load(Relaxed),
            received: self.counters.received.load(Relaxed),
            closed: self.counters.closed.load(Relaxed),
        }
    }

    /// Pauses or resumes the publishers; all clients keep their connections.
    pub fn pause(&self, is_paused: bool) {
        let _ = self.phase.send(if is_paused { Phase::Pause } else { Phase::Publish });
    }

    /// Waits until all subscribers are subscribed (again).
    pub fn wait_until_subscribed(&self, within: Duration) {
        let all = self.subscribers as u64;
        let done = eventually(within, || (self.progress().subscribed == all).then_some(()));
        assert!(
            done.is_some(),
            "{} of {all} subscribers are subscribed after {within:?}",
            self.progress().subscribed
        );
    }

    /// Waits until `more` messages have been answered.
    pub fn wait_for_answers(&self, more: u64) {
        let target = self.progress().answered + more;
        let done = eventually(PATIENCE, || (self.progress().answered >= target).then_some(()));
        assert!(done.is_some(), "no {more} more answers within {PATIENCE:?}: {:?}", self.progress());
    }

    /// Stops the workload: publishers stop, outstanding answers are awaited, and when nothing has arrived for
    /// `quiet`, subscribers disconnect.
    pub fn finish(mut self, quiet: Duration) -> History {
        let _ = self.phase.send(Phase::Quiet);
        let mut last = (self.progress(), Instant::now());
        let done = eventually(PATIENCE, || {
            let progress = self.progress();
            if progress != last.0 {
                last = (progress, Instant::now());
            }
            (progress.waiting == 0 && last.1.elapsed() >= quiet).then_some(())
        });
        if done.is_none() {
            eprintln!("the workload has not come to rest within {PATIENCE:?}: {:?}", self.progress());
        }
        self.end()
    }

    fn end(&mut self) -> History {
        let _ = self.phase.send(Phase::End);
        let thread = self.thread.take().expect("ends once");
        thread.join().expect("a workload notes what happens and does not panic")
    }
}

impl Drop for Workload {
    fn drop(&mut self) {
        let _ = self.phase.send(Phase::End);
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}

fn run(
    nodes: Vec<SocketAddr>,
    password: Option<String>,
    publishers: Vec<PublisherPlan>,
    subscribers: Vec<SubscriberPlan>,
    phase: watch::Receiver<Phase>,
    counters: Arc<Counters>,
) -> History {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    let history = History { publications: vec![Vec::new(); publishers.len()], ..History::default() };
    let stage = Rc::new(Stage { nodes, phase, counters, history: RefCell::new(history), password });
    let local = tokio::task::LocalSet::new();
    local.block_on(&runtime, async {
        let mut tasks = Vec::new();
        let everyone = subscribers.len() as u64;
        for (index, plan) in subscribers.into_iter().enumerate() {
            tasks.push(tokio::task::spawn_local(subscriber::run(Rc::clone(&stage), index, plan)));
        }
        stage.wait_for_everyone(everyone).await;
        for (index, plan) in publishers.into_iter().enumerate() {
            tasks.push(tokio::task::spawn_local(publisher::run(Rc::clone(&stage), index, plan)));
        }
        for task in tasks {
            task.await.expect("a client notes what happens and does not panic");
        }
    });
    let stage = Rc::into_inner(stage).expect("all clients have ended");
    let mut history = stage.history.into_inner();
    history.end = Some(Instant::now());
    history
}

impl Stage {
    async fn wait_for_everyone(&self, everyone: u64) {
        let start = Instant::now();
        while self.counters.subscribed.load(Relaxed) < everyone
            && start.elapsed() < PATIENCE
            && !self.is_over()
        {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    }

    fn is_over(&self) -> bool {
        *self.phase.borrow() == Phase::End
    }

    /// Connects to the next node that accepts. `None` when the workload is over, or nothing more is sent.
    async fn connect(
        &self,
        place: NodeChoice,
        attempt: &mut usize,
        until: Phase,
    ) -> Option<(usize, tokio::net::TcpStream)> {
        let mut phase = self.phase.clone();
        let is_done = |phase: &Phase| *phase == Phase::End || *phase == until;
        loop {
            if is_done(&self.phase.borrow()) {
                return None;
            }
            let node = match place {
                NodeChoice::Only(node) => node,
                NodeChoice::From(first) => (first + *attempt) % self.nodes.len(),
                NodeChoice::Around { first, step } => (first + *attempt * step) % self.nodes.len(),
            };
            *attempt += 1;
            let connecting = tokio::time::timeout(CONNECT_TIME_MAX, self.connect_to(self.nodes[node]));
            tokio::select! {
                connected = connecting => if let Ok(Ok(stream)) = connected {
                    return Some((node, stream));
                },
                _ = phase.wait_for(is_done) => return None,
            }
            tokio::time::sleep(CONNECT_AGAIN).await;
        }
    }

    async fn connect_to(&self, addr: SocketAddr) -> std::io::Result<tokio::net::TcpStream> {
        let mut stream = tokio::net::TcpStream::connect(addr).await?;
        let _ = stream.set_nodelay(true);
        if let Some(password) = &self.password {
            stream.write_all(&command(&["AUTH", password])).await?;
            let mut answer = [0; OK.len()];
            stream.read_exact(&mut answer).await?;
            if answer != OK {
                return Err(std::io::ErrorKind::PermissionDenied.into());
            }
        }
        Ok(stream)
    }
}
