//! Forwards the datagrams: one thread, with one task for each gate.

use std::{
    cell::RefCell,
    cmp::Reverse,
    collections::{BinaryHeap, HashMap},
    io::{self, IoSliceMut},
    net::{SocketAddr, UdpSocket as StdUdpSocket},
    rc::Rc,
    sync::{Arc, atomic::Ordering::Relaxed},
    time::{Duration, Instant},
};

use quinn_udp::{RecvMeta, Transmit, UdpSocketState};
use tokio::{
    io::Interest,
    net::UdpSocket,
    sync::{Notify, oneshot},
};

use super::{Path, Shared, bottleneck::Bottleneck};

/// How long a datagram is held back so that others overtake it.
const OVERTAKEN_FOR: Duration = Duration::from_millis(5);

/// Bytes per receive call: the kernel may combine several datagrams of one sender.
const RECEIVE_BYTES: usize = 64 * 1024;

struct Gate {
    socket: UdpSocket,
    state: UdpSocketState,
}

impl Gate {
    fn new(socket: StdUdpSocket) -> Rc<Self> {
        let state = UdpSocketState::new((&socket).into()).expect("the kernel has what quinn needs");
        let _ = state.set_recv_buffer_size((&socket).into(), 4 << 20);
        Rc::new(Self { socket: UdpSocket::from_std(socket).expect("a runtime"), state })
    }
}

/// Bandwidths along a path, in bits per second; 0 for no limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Rates {
    /// For everything that the sender sends.
    out: u64,
    /// Between these two nodes.
    between: u64,
    /// For everything that is sent to the receiver.
    into: u64,
}

/// A delayed datagram: when it is due, a number that preserves the order at equal times, sender, receiver,
/// content.
type DelayedDatagram = Reverse<(Instant, u64, usize, usize, Vec<u8>)>;

struct Network {
    /// The address of each gate, and its socket while it is open. Only the task of a gate opens and closes it.
    gates: Vec<(SocketAddr, RefCell<Option<Rc<Gate>>>)>,
    nodes: Vec<SocketAddr>,
    by_port: HashMap<u16, usize>,
    shared: Arc<Shared>,
    held: RefCell<BinaryHeap<DelayedDatagram>>,
    held_count: RefCell<u64>,
    is_held: Notify,
    random: RefCell<fastrand::Rng>,
    /// For every direction between two nodes.
    bottlenecks: RefCell<Vec<Bottleneck>>,
    /// For each node's connection to the network: outgoing and incoming.
    accesses: RefCell<Vec<[Bottleneck; 2]>>,
}

/// Forwards datagrams until `stopped` is sent or dropped.
pub(super) fn run(
    sockets: Vec<StdUdpSocket>,
    nodes: Vec<SocketAddr>,
    shared: Arc<Shared>,
    seed: u64,
    stopped: oneshot::Receiver<()>,
) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    let local = tokio::task::LocalSet::new();
    local.block_on(&runtime, async move {
        let gates = sockets
            .into_iter()
            .map(|socket| (socket.local_addr().expect("is bound"), RefCell::new(Some(Gate::new(socket)))));
        let nodes_count = nodes.len();
        let network = Rc::new(Network {
            gates: gates.collect(),
            by_port: nodes.iter().enumerate().map(|(index, addr)| (addr.port(), index)).collect(),
            nodes,
            shared,
            held: RefCell::default(),
            held_count: RefCell::default(),
            is_held: Notify::new(),
            random: RefCell::new(fastrand::Rng::with_seed(seed)),
            bottlenecks: RefCell::new(vec![Bottleneck::default(); nodes_count * nodes_count]),
            accesses: RefCell::new(vec![[Bottleneck::default(); 2]; nodes_count]),
        });
        for gate in 0..network.gates.len() {
            tokio::task::spawn_local(Rc::clone(&network).pass(gate));
        }
        tokio::task::spawn_local(Rc::clone(&network).release());
        // Also returns when the sender is dropped.
        let _ = stopped.await;
    });
}

impl Network {
    /// Forwards the datagrams that arrive at one gate.
    async fn pass(self: Rc<Self>, to: usize) {
        let mut buffers: Vec<Vec<u8>> = (0..quinn_udp::BATCH_SIZE).map(|_| vec![0; RECEIVE_BYTES]).collect();
        let mut meta = vec![RecvMeta::default(); quinn_udp::BATCH_SIZE];
        let (is_closed, changed) = &self.shared.closed[to];
        let (addr, open) = &self.gates[to];
        loop {
            if is_closed.load(Relaxed) {
                open.replace(None);
                changed.notified().await;
                continue;
            }
            let gate = open.borrow().clone();
            let gate = match gate {
                Some(gate) => gate,
                None => match StdUdpSocket::bind(addr) {
                    Ok(socket) => Rc::clone(open.borrow_mut().insert(Gate::new(socket))),
                    // The previous socket still forwards a datagram.
                    Err(error) if error.kind() == io::ErrorKind::AddrInUse => {
                        tokio::time::sleep(Duration::from_millis(1)).await;
                        continue;
                    }
                    Err(error) => panic!("cannot bind {addr}: {error}"),
                },
            };
            let received = gate.socket.async_io(Interest::READABLE, || {
                let mut slices: Vec<IoSliceMut<'_>> =
                    buffers.iter_mut().map(|buffer| IoSliceMut::new(buffer)).collect();
                gate.state.recv((&gate.socket).into(), &mut slices, &mut meta)
            });
            // An earlier datagram to a node that is down causes this error.
            let received = tokio::select! {
                received = received => received,
                () = changed.notified() => continue,
            };
            let Ok(count) = received else { continue };
            for (meta, buffer) in meta.iter().zip(&buffers).take(count) {
                self.batch(meta, &buffer[..meta.len], to);
            }
        }
    }

    fn batch(&self, meta: &RecvMeta, bytes: &[u8], to: usize) {
        let Some(from) = self.by_port.get(&meta.addr.port()).copied() else {
            self.shared.strangers.fetch_add(1, Relaxed);
            return;
        };
        if bytes.is_empty() {
            return;
        }
        let pair = from * self.shared.nodes + to;
        let stride = meta.stride.max(1);
        let count = bytes.len().div_ceil(stride) as u64;
        let path = self.shared.path(from, to);
        let rates = Rates {
            out: self.shared.access[from][0].load(Relaxed),
            between: path.bits_per_s,
            into: self.shared.access[to][1].load(Relaxed),
        };
        if path == Path::default() && rates == Rates::default() {
            self.shared.passed[pair].fetch_add(count, Relaxed);
            self.send(from, to, bytes, (bytes.len() > stride).then_some(stride));
            return;
        }
        if path.is_cut {
            self.shared.lost[pair].fetch_add(count, Relaxed);
            return;
        }
        let mut random = self.random.borrow_mut();
        for datagram in bytes.chunks(stride) {
            if random.f64() < path.loss {
                self.shared.lost[pair].fetch_add(1, Relaxed);
                continue;
            }
            let now = Instant::now();
            let Some(leaves) = self.leaves(now, datagram.len(), from, to, rates) else {
                self.shared.lost[pair].fetch_add(1, Relaxed);
                continue;
            };
            self.shared.passed[pair].fetch_add(1, Relaxed);
            let copies = 1 + usize::from(random.f64() < path.duplicate);
            for _ in 0..copies {
                let is_overtaken = random.f64() < path.reorder;
                let due = leaves + path.delay + if is_overtaken { OVERTAKEN_FOR } else { Duration::ZERO };
                if due <= now {
                    self.send(from, to, datagram, None);
                } else {
                    self.hold(due, from, to, datagram);
                }
            }
        }
    }

    /// When a datagram that arrives now has passed all bottlenecks on its path; `None` when one of them drops
    /// it.
    fn leaves(&self, now: Instant, len: usize, from: usize, to: usize, rates: Rates) -> Option<Instant> {
        let (mut accesses, mut bottlenecks) = (self.accesses.borrow_mut(), self.bottlenecks.borrow_mut());
        let pair = from * self.shared.nodes + to;
        let pass = |bottleneck: &mut Bottleneck, at: Instant, rate: u64| {
            if rate == 0 { Some(at) } else { bottleneck.take(at, len, rate) }
        };
        let at = pass(&mut accesses[from][0], now, rates.out)?;
        let at = pass(&mut bottlenecks[pair], at, rates.between)?;
        pass(&mut accesses[to][1], at, rates.into)
    }

    fn hold(&self, due: Instant, from: usize, to: usize, datagram: &[u8]) {
        let mut count = self.held_count.borrow_mut();
        *count += 1;
        self.held.borrow_mut().push(Reverse((due, *count, from, to, datagram.to_vec())));
        self.is_held.notify_one();
    }

    async fn release(self: Rc<Self>) {
        loop {
            let due = self.held.borrow().peek().map(|Reverse(held)| held.0);
            let Some(due) = due else {
                self.is_held.notified().await;
                continue;
            };
            if due > Instant::now() {
                tokio::select! {
                    () = tokio::time::sleep_until(due.into()) => {}
                    () = self.is_held.notified() => {}
                }
                continue;
            }
            let held = self.held.borrow_mut().pop();
            let Some(Reverse((_, _, from, to, datagram))) = held else { continue };
            if self.shared.path(from, to).is_cut {
                let pair = from * self.shared.nodes + to;
                self.shared.passed[pair].fetch_sub(1, Relaxed);
                self.shared.lost[pair].fetch_add(1, Relaxed);
            } else {
                self.send(from, to, &datagram, None);
            }
        }
    }

    fn send(&self, from: usize, to: usize, contents: &[u8], segment_size: Option<usize>) {
        let Some(gate) = self.gates[from].1.borrow().clone() else { return };
        let transmit =
            Transmit { destination: self.nodes[to], ecn: None, contents, segment_size, src_ip: None };
        let sent: io::Result<()> =
            gate.socket.try_io(Interest::WRITABLE, || gate.state.try_send((&gate.socket).into(), &transmit));
        // A full socket drops datagrams, like any network.
        drop(sent);
    }
}
