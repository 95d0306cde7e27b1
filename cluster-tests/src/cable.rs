//! A TCP proxy whose connections fail on request.

use std::{
    io::{Read as _, Write as _},
    net::{IpAddr, Shutdown, SocketAddr, TcpListener, TcpStream},
    sync::{
        Arc, Mutex, MutexGuard, Weak,
        atomic::{AtomicBool, Ordering::SeqCst},
    },
    thread,
    time::Duration,
};

use crate::{PATIENCE, decrypt::decrypt, eventually, wire::set_deaf};

/// Leads connections to a server, as a load balancer does.
#[derive(Debug)]
pub struct Cable {
    /// Where it listens.
    pub addr: SocketAddr,
    listener: TcpListener,
    state: Arc<Mutex<State>>,
}

#[derive(Debug)]
struct State {
    /// New connections go to these servers in turn.
    to: Vec<SocketAddr>,
    accepted: usize,
    open: Vec<Weak<Ends>>,
    /// These stay open towards the server.
    holding: Vec<Arc<Ends>>,
    /// Bytes from the server after which a connection is cut.
    cut_after: Option<usize>,
    /// Connections from this address are closed at once.
    refused: Option<IpAddr>,
    is_unplugged: bool,
    decrypts: bool,
    /// The time that each byte takes, in both directions.
    byte_time: Duration,
    bytes_from_servers: usize,
    /// What has passed in both directions since [`Cable::record`].
    recorded: Option<Vec<u8>>,
}

#[derive(Debug)]
struct Ends {
    client: TcpStream,
    server: TcpStream,
    drops_requests: AtomicBool,
    drops_replies: AtomicBool,
    /// The requests that wait for [`Cable::release_requests`].
    held: Mutex<Option<Vec<u8>>>,
}

impl Cable {
    /// Starts on a free port.
    pub fn to(to: SocketAddr) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let addr = listener.local_addr().expect("an address");
        let state = Arc::new(Mutex::new(State {
            to: vec![to],
            accepted: 0,
            open: Vec::new(),
            holding: Vec::new(),
            cut_after: None,
            refused: None,
            is_unplugged: false,
            decrypts: false,
            byte_time: Duration::ZERO,
            bytes_from_servers: 0,
            recorded: None,
        }));
        let (shared, accepting) = (Arc::clone(&state), listener.try_clone().expect("a socket"));
        thread::spawn(move || accepting.incoming().flatten().for_each(|client| connect(client, &shared)));
        Self { addr, listener, state }
    }

    /// The same for a test that must read or count the bytes inside the link of a sidecar.
    pub fn decrypting(to: SocketAddr) -> Self {
        let cable = Self::to(to);
        lock(&cable.state).decrypts = true;
        cable
    }

    /// Each direction of each connection carries only this many bytes a second. The rest waits in the kernel's buffers.
    pub fn limit_rate(&self, bytes_per_s: u32) {
        lock(&self.state).byte_time = Duration::from_secs(1) / bytes_per_s;
    }

    /// Keeps a copy of all bytes from now on.
    pub fn record(&self) {
        lock(&self.state).recorded = Some(Vec::new());
    }

    /// That copy.
    pub fn recorded(&self) -> Vec<u8> {
        lock(&self.state).recorded.clone().unwrap_or_default()
    }

    /// The number of bytes that servers have sent so far.
    pub fn bytes_from_servers(&self) -> usize {
        lock(&self.state).bytes_from_servers
    }

    /// New connections go to this server.
    pub fn lead_to(&self, to: SocketAddr) {
        self.balance(&[to]);
    }

    /// New connections go to these servers in turn.
    pub fn balance(&self, to: &[SocketAddr]) {
        lock(&self.state).to = to.to_vec();
    }

    /// The number of connections so far.
    pub fn accepted(&self) -> usize {
        lock(&self.state).accepted
    }

    /// Closes the open connections.
    pub fn cut(&self) {
        self.each(Ends::cut);
    }

    /// Drops all packets of both sides, or passes them again. Unlike in the other faults, their kernels get no acknowledgement either.
    /// False if this kernel does not allow it.
    #[must_use]
    pub fn set_unplugged(&self, is_unplugged: bool) -> bool {
        lock(&self.state).is_unplugged = is_unplugged;
        self.each(|ends| ends.set_unplugged(is_unplugged));
        set_deaf(&self.listener, is_unplugged)
    }

    /// Closes the connections from an address, and refuses new ones until the next call.
    pub fn refuse(&self, from: Option<IpAddr>) {
        lock(&self.state).refused = from;
        self.each(|ends| ends.cut_if_from(from));
    }

    /// Closes a connection after `bytes` more bytes from the server. Returns whether the previous cut has happened.
    pub fn cut_after(&self, bytes: Option<usize>) -> bool {
        std::mem::replace(&mut lock(&self.state).cut_after, bytes).is_none()
    }

    /// The open connections lose what the server sends.
    pub fn drop_replies(&self) {
        self.each(|ends| ends.drops_replies.store(true, SeqCst));
    }

    /// The open connections lose what their clients send.
    pub fn drop_requests(&self) {
        self.each(|ends| ends.drops_requests.store(true, SeqCst));
    }

    /// The open connections keep what their clients send, as the kernel of a stalled server does.
    pub fn hold_requests(&self) {
        let mut state = lock(&self.state);
        state.holding = state.open.iter().filter_map(Weak::upgrade).collect();
        state.holding.iter().for_each(|ends| *lock(&ends.held) = Some(Vec::new()));
    }

    /// Waits until these requests contain each text.
    pub fn wait_for_requests(&self, texts: &[&str]) {
        let holding = lock(&self.state).holding.clone();
        for text in texts {
            let has_text = |ends: &&Arc<Ends>| {
                lock(&ends.held).iter().any(|held| String::from_utf8_lossy(held).contains(text))
            };
            eventually(PATIENCE, || holding.iter().find(has_text)).expect("the request arrives");
        }
    }

    /// The same, and then closes the connections towards their clients only.
    pub fn cut_clients_after(&self, texts: &[&str]) {
        self.wait_for_requests(texts);
        lock(&self.state).holding.iter().for_each(|ends| drop(ends.client.shutdown(Shutdown::Both)));
    }

    /// The server gets the held requests.
    pub fn release_requests(&self) {
        for ends in &lock(&self.state).holding {
            let _ = (&ends.server).write_all(&lock(&ends.held).take().unwrap_or_default());
        }
    }

    fn each(&self, act: impl Fn(&Ends)) {
        lock(&self.state).open.iter().filter_map(Weak::upgrade).for_each(|ends| act(&ends));
    }
}

impl State {
    fn next_server(&mut self) -> SocketAddr {
        self.accepted += 1;
        self.to[self.accepted % self.to.len()]
    }

    /// How many of these bytes from the server come before the cut.
    fn allow(&mut self, len: usize) -> usize {
        self.bytes_from_servers += len;
        let Some(left) = self.cut_after else { return len };
        self.cut_after = left.checked_sub(len);
        left.min(len)
    }
}

impl Ends {
    fn set_unplugged(&self, is_unplugged: bool) {
        let _ = (set_deaf(&self.client, is_unplugged), set_deaf(&self.server, is_unplugged));
    }

    fn cut_if_from(&self, from: Option<IpAddr>) {
        if self.client.peer_addr().is_ok_and(|addr| Some(addr.ip()) == from) {
            self.cut();
        }
    }

    fn cut(&self) {
        let _ = (self.client.shutdown(Shutdown::Both), self.server.shutdown(Shutdown::Both));
    }
}

fn lock<T>(state: &Mutex<T>) -> MutexGuard<'_, T> {
    state.lock().expect("no thread panics")
}

fn connect(client: TcpStream, state: &Arc<Mutex<State>>) {
    let Ok(server) = TcpStream::connect(lock(state).next_server()) else { return };
    let decrypts = lock(state).decrypts;
    let Ok((client, server)) = (if decrypts { decrypt(client, server) } else { Ok((client, server)) }) else {
        return;
    };
    let _ = (client.set_nodelay(true), server.set_nodelay(true));
    let ends = Arc::new(Ends {
        client,
        server,
        drops_requests: false.into(),
        drops_replies: false.into(),
        held: Mutex::default(),
    });
    lock(state).open.push(Arc::downgrade(&ends));
    ends.cut_if_from(lock(state).refused);
    ends.set_unplugged(lock(state).is_unplugged);
    let (state, shared, same) = (Arc::clone(state), Arc::clone(state), Arc::clone(&ends));
    thread::spawn(move || {
        read_each(&same.client, &shared, |bytes| {
            let is_held = lock(&same.held).as_mut().map(|held| held.extend(bytes)).is_some();
            is_held || pass(bytes, &same.server, &same.drops_requests)
        });
        if lock(&same.held).is_none() {
            let _ = same.server.shutdown(Shutdown::Write);
        }
    });
    thread::spawn(move || {
        read_each(&ends.server, &state, |bytes| {
            let part = lock(&state).allow(bytes.len());
            pass(&bytes[..part], &ends.client, &ends.drops_replies) && part == bytes.len()
        });
        let _ = ends.client.shutdown(Shutdown::Write);
    });
}

/// Reads at the cable's rate until the end of the stream, or until `take` returns false.
fn read_each(mut from: &TcpStream, state: &Mutex<State>, take: impl Fn(&[u8]) -> bool) {
    let mut bytes = vec![0; 64 * 1024];
    while let Ok(len @ 1..) = from.read(&mut bytes) {
        let time = lock(state).byte_time * len as u32;
        thread::sleep(time);
        lock(state).recorded.iter_mut().for_each(|recorded| recorded.extend(&bytes[..len]));
        if !take(&bytes[..len]) {
            return;
        }
    }
}

/// Returns false if the connection has ended.
fn pass(bytes: &[u8], mut to: &TcpStream, drops: &AtomicBool) -> bool {
    drops.load(SeqCst) || to.write_all(bytes).is_ok()
}
