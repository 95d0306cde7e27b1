//! A TCP proxy whose connections fail on request.

use std::{
    io::{Read as _, Write as _},
    net::{IpAddr, Shutdown, SocketAddr, TcpListener, TcpStream},
    sync::{
        Arc, Mutex, MutexGuard, Weak,
        atomic::{AtomicBool, Ordering::SeqCst},
    },
    thread,
};

/// Leads connections to a server, as a load balancer does.
#[derive(Debug)]
pub struct Cable {
    /// Where it listens.
    pub addr: SocketAddr,
    state: Arc<Mutex<State>>,
}

#[derive(Debug)]
struct State {
    to: SocketAddr,
    open: Vec<Weak<Ends>>,
    /// Bytes from the server after which a connection is cut.
    cut_after: Option<usize>,
    /// Connections from this address are closed at once.
    refused: Option<IpAddr>,
}

#[derive(Debug)]
struct Ends {
    client: TcpStream,
    server: TcpStream,
    drops_requests: AtomicBool,
    drops_replies: AtomicBool,
}

impl Cable {
    /// Starts on a free port.
    pub fn to(to: SocketAddr) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let addr = listener.local_addr().expect("an address");
        let state = Arc::new(Mutex::new(State { to, open: Vec::new(), cut_after: None, refused: None }));
        let shared = Arc::clone(&state);
        thread::spawn(move || listener.incoming().flatten().for_each(|client| connect(client, &shared)));
        Self { addr, state }
    }

    /// New connections go to this server.
    pub fn lead_to(&self, to: SocketAddr) {
        lock(&self.state).to = to;
    }

    /// Closes the open connections.
    pub fn cut(&self) {
        self.each(Ends::cut);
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

    fn each(&self, act: impl Fn(&Ends)) {
        lock(&self.state).open.iter().filter_map(Weak::upgrade).for_each(|ends| act(&ends));
    }
}

impl Ends {
    fn cut_if_from(&self, from: Option<IpAddr>) {
        if self.client.peer_addr().is_ok_and(|addr| Some(addr.ip()) == from) {
            self.cut();
        }
    }

    fn cut(&self) {
        let _ = (self.client.shutdown(Shutdown::Both), self.server.shutdown(Shutdown::Both));
    }
}

fn lock(state: &Mutex<State>) -> MutexGuard<'_, State> {
    state.lock().expect("no thread panics")
}

fn connect(client: TcpStream, state: &Arc<Mutex<State>>) {
    let Ok(server) = TcpStream::connect(lock(state).to) else { return };
    let _ = (client.set_nodelay(true), server.set_nodelay(true));
    let ends = Arc::new(Ends { client, server, drops_requests: false.into(), drops_replies: false.into() });
    lock(state).open.push(Arc::downgrade(&ends));
    ends.cut_if_from(lock(state).refused);
    let (state, same) = (Arc::clone(state), Arc::clone(&ends));
    thread::spawn(move || pass(&same.client, &same.server, &same.drops_requests, |len| len));
    thread::spawn(move || {
        pass(&ends.server, &ends.client, &ends.drops_replies, |len| {
            let mut state = lock(&state);
            let Some(left) = state.cut_after else { return len };
            state.cut_after = left.checked_sub(len);
            left.min(len)
        });
    });
}

/// Copies one direction, until `allowed` allows only a part of some bytes.
fn pass(mut from: &TcpStream, mut to: &TcpStream, drops: &AtomicBool, allowed: impl Fn(usize) -> usize) {
    let mut bytes = vec![0; 64 * 1024];
    while let Ok(len @ 1..) = from.read(&mut bytes) {
        let part = allowed(len);
        if !drops.load(SeqCst) && to.write_all(&bytes[..part]).is_err() || part < len {
            break;
        }
    }
    let _ = to.shutdown(Shutdown::Write);
}
