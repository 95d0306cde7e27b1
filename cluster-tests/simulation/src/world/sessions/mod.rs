//! Applications behind the state machine of the sidecar and the Rust client, which speaks RESP with the simulated nodes.

mod applications;
mod connection;
mod counts;
mod pace;
mod wire;

use std::{cell::RefCell, collections::BTreeMap, fmt, rc::Rc, time::Duration};

use carillon_proto::{
    position::{Label, Origin},
    resp::{RequestDecoder, ValueDecoder},
};
use carillon_session::{
    Buffer, CloseReason, Command, Failover, Greeted, Numbers, Publications, Session, Turn, encode,
};
use tokio::time::Instant;

use self::{
    applications::{Application, Facts, Subscriber},
    connection::Connection,
    counts::Counter,
    pace::Pace,
    wire::{Link, Wire, Wires},
};
use super::{Happening, SETTLING, World};
use crate::{MILLISECOND, Nanos, SECOND, trace_line};

/// The time between two turns of each client and each connection.
const STEP: Nanos = 20 * MILLISECOND;

/// The mean number of steps between two commands of an application, and between two faults of its connection.
const SPEAKS_EVERY: u32 = 10;
const STRUCK_EVERY: u32 = 200;

/// Longer than a run, so that every command gets a reply.
const PATIENCE: Duration = Duration::from_secs(3600);

/// A client with its part of the sidecar.
struct Client {
    application: Application,
    session: Session,
    failover: Failover<Link>,
    /// The client's last connection, and the period when that was opened.
    wire: Rc<RefCell<Wire>>,
    period: u64,
}

impl Client {
    fn new(application: Application, numbers: Numbers, publications: Publications) -> Self {
        let session = Session::new(numbers, usize::MAX, publications);
        Self { application, session, failover: Failover::new(PATIENCE), wire: Rc::default(), period: 1 }
    }
}

impl fmt::Debug for Client {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.application.fmt(formatter)
    }
}

#[derive(Debug)]
pub(super) struct Sessions {
    /// Stands for the simulated time 0. Only differences to it count.
    start: Instant,
    clients: Vec<Client>,
    /// The sidecar's record, which the clients share with a neighbour at each node.
    publications: Publications,
    connections: Vec<Connection>,
    counter: Counter,
    facts: Facts,
    /// That of the subscriber. It outlasts its connections.
    pace: Pace,
    /// The generation of the connection on which each message was published.
    generations: BTreeMap<(Origin, u64), u64>,
    /// The newest generation from which a host has delivered a publication, since it began to serve at that time.
    delivered: BTreeMap<(usize, Nanos, u64), u64>,
}

impl Sessions {
    pub(super) fn new() -> Self {
        let limiter = Application::Limiter { count: 0, unanswered: [].into(), unknown: 0 };
        let all = [
            limiter,
            Application::Publisher { unanswered: 0 },
            Application::Subscriber(Subscriber::default()),
        ];
        let publications = Publications::shared(usize::MAX);
        let client = |(id, application)| Client::new(application, Numbers::new(id, id), publications.clone());
        let clients = (1..).zip(all).map(client).collect();
        let (connections, counter, facts, pace, generations, delivered) = Default::default();
        Self {
            start: Instant::now(),
            clients,
            publications,
            connections,
            counter,
            facts,
            pace,
            generations,
            delivered,
        }
    }
}

impl World {
    /// Gives each client and each connection a turn.
    pub(super) fn step_sessions(&mut self) {
        let periods = self.hosts.iter().filter_map(|host| Some(host.process.as_ref()?.keys.period()));
        self.sessions.facts.periods.1 = periods.fold(self.sessions.facts.periods.1, u64::max);
        let mut clients = std::mem::take(&mut self.sessions.clients);
        let result = clients.iter_mut().try_for_each(|client| self.step_client(client));
        self.judge.sessions(self.now, result);
        self.sessions.clients = clients;
        // The others stay in their place, and get the messages that this one publishes.
        for _ in 0..self.sessions.connections.len() {
            let mut connection = self.sessions.connections.remove(0);
            if connection.step(self) {
                self.sessions.connections.push(connection);
            }
        }
        let mut counter = std::mem::take(&mut self.sessions.counter);
        let result = counter.step(self);
        self.judge.sessions(self.now, result);
        self.sessions.counter = counter;
        self.queue.push(self.now + STEP, (None, Happening::Sessions));
    }

    fn step_client(&mut self, client: &mut Client) -> Result<(), String> {
        let (now, faults_end) = (self.now, SETTLING + self.settings.faults);
        if now < faults_end && self.rng.u32(..STRUCK_EVERY) == 0 {
            client.wire.borrow_mut().strike(now, &mut self.rng);
        }
        if now < faults_end + 5 * SECOND && self.rng.u32(..SPEAKS_EVERY) == 0 {
            let facts = &mut self.sessions.facts;
            (facts.is_cut_off, facts.periods.0) =
                (client.wire.borrow().to_client.stalled_until == Nanos::MAX, client.period);
            let commands = client.application.speak(facts, &mut self.rng);
            for line in commands.lines() {
                let request = encode(&line.split(' ').collect::<Vec<_>>());
                let mut command = Command::encoded(request, &mut RequestDecoder::new(1024));
                command.came = Some(self.sessions.start + Duration::from_nanos(now));
                client.session.push(command);
            }
        }
        let (mut output, mut decoder) = (Buffer::default(), ValueDecoder::new(usize::MAX));
        let is_slow = self.settings.has_slow_reader
            && now < faults_end
            && matches!(client.application, Application::Subscriber(_));
        let read_bytes = if is_slow { self.sessions.pace.bytes(now, &mut self.rng) } else { usize::MAX };
        let result = self.poll_sidecar(client, &mut output, read_bytes);
        while let Some((value, len)) = decoder.decode(&output).map_err(|error| error.to_string())? {
            self.judge.tally.through_sidecar += 1;
            self.trace.mix(len as u64);
            client.application.hear(&value, &self.sessions.facts)?;
            output.advance(len);
        }
        match (result, &client.application) {
            (Ok(()), _) => {}
            (Err(CloseReason::Gap), Application::Subscriber(subscriber)) => {
                trace_line!(self.trace, now, 0, "a gap closes {subscriber:?}");
                let position = client.session.position_after_gap().cloned();
                let application = Application::Subscriber(Subscriber::after_gap(position.is_some()));
                *client =
                    Client::new(application, client.session.numbers(), self.sessions.publications.clone());
                position.into_iter().for_each(|position| client.session.inherit(position));
            }
            (Err(reason), _) => return Err(format!("the sidecar closes {client:?}: {}", reason.meaning())),
        }
        Ok(())
    }

    fn poll_sidecar(
        &mut self,
        client: &mut Client,
        output: &mut Buffer,
        read_bytes: usize,
    ) -> Result<(), CloseReason> {
        let (now, start, rng) = (self.now, self.sessions.start, self.rng.fork());
        let connect = &mut || {
            let host = self.rng.usize(..self.hosts.len());
            self.serves(host).filter(|_| self.hosts[host].pause.since().is_none())?;
            trace_line!(self.trace, now, self.hosts[host].id, "greets {:?}", client.application);
            let (link, period) = (Link::new(), self.hosts[host].running().keys.period());
            let connection = Connection::new(host, self, Rc::clone(&link.wire));
            self.sessions.connections.push(connection);
            (client.wire, client.period) = (Rc::clone(&link.wire), period);
            Some(Greeted { link, period: Some(period), sent_bytes: 0 })
        };
        client.failover.poll(&mut Turn {
            io: Wires { now, rng, read_bytes, connect },
            session: &mut client.session,
            output,
            output_bytes_max: if read_bytes == 0 { 0 } else { usize::MAX },
            has_client_left: false,
            is_last: false,
            now: start + Duration::from_nanos(now),
            wake_at: None,
            has_progress: false,
            events: Vec::new(),
        })
    }

    /// Since when a host has served, if it may write to clients now.
    pub(super) fn serves(&self, host: usize) -> Option<Nanos> {
        let process = self.hosts[host].process.as_ref()?;
        (process.is_open && self.local(host) < process.lease_until).then_some(process.open_since)
    }

    /// A node delivers a message. A replaced connection must not bring one that the node has delivered from a newer one.
    pub(super) fn deliver_to_sessions(&mut self, host: usize, label: &Label) {
        let (Some(publication), Some(since)) = (label.publication, self.serves(host)) else { return };
        let generation = self.sessions.generations[&(label.stamp.origin, label.stamp.number)];
        if self.sessions.delivered.insert((host, since, publication.number), generation) > Some(generation) {
            self.judge.sessions(
                self.now,
                Err(format!("host {host} delivers message {} of a replaced connection", publication.number)),
            );
        }
        // The record then has messages that the subscriber will never get from this origin.
        let mut neighbour = Session::new(Numbers::new(1, 1), 0, self.sessions.publications.clone());
        let now = self.sessions.start + Duration::from_nanos(self.now);
        neighbour.is_new(label.stamp.origin.to_string().as_bytes(), *label, now);
        let connections = self.sessions.connections.iter();
        connections.filter(|one| one.host == host && one.is_served(self)).for_each(|one| one.deliver(label));
    }

    pub(super) fn check_sessions_at_the_end(&mut self) {
        let Sessions { clients, facts, .. } = &self.sessions;
        self.judge.sessions(
            self.now,
            clients.iter().try_for_each(|client| client.application.check_end(facts.published)),
        );
    }
}
