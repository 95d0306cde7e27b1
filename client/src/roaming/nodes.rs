//! The network of a roaming connection.

use std::{
    collections::VecDeque,
    io,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
    time::{Duration, SystemTime},
};

use carillon_proto::resp::ValueDecoder;
use carillon_session::{Buffer, Greeted, MoveCause, NodeLink as _, NodeNetwork, Notice, SILENCE};
use tokio::time::{Instant, sleep};

use super::{Arrival, Outage};
use crate::{
    ConnectionLost, Endpoint, LossCause,
    connection::Shared,
    dialer::{Dialer, Failed},
    handshake::{Opened, Server},
    home::{self, Place},
    link::{Link, NodeSocket},
    message::Pushed,
};

/// A silent node is the last choice for this long, or until an election. It may still be the home, and fail only for this client.
const DISTRUST_TIME: Duration = Duration::from_secs(60);

/// An attempt to reach a server.
type Attempt = Pin<Box<dyn Future<Output = Result<Opened, Failed>> + Send>>;

pub(super) struct Nodes {
    dialer: Arc<Dialer>,
    shared: Arc<Shared>,
    attempt: Option<Attempt>,
    /// The node that waits until the present one has sent its last replies, and why the client moves if they all arrive.
    successor: Option<(Endpoint, LossCause)>,
    /// The last node lacked missed messages. They expire at the others, so the next attempt does not wait.
    is_urgent: bool,
    /// The last node that was silent, and when the client left it.
    silent: Option<(Place, Instant)>,
    last_heard: SystemTime,
    /// Why the connection to the present node ends.
    pub(super) failure: Option<LossCause>,
    pub(super) arrivals: VecDeque<Arrival>,
    /// No node can continue the session.
    pub(super) is_over: bool,
}

impl Nodes {
    pub(super) fn new(first: Opened, dialer: Arc<Dialer>, shared: Arc<Shared>) -> Self {
        Self {
            dialer,
            shared,
            attempt: Some(Box::pin(async { Ok(first) })),
            successor: None,
            is_urgent: false,
            silent: None,
            last_heard: SystemTime::now(),
            failure: None,
            arrivals: VecDeque::new(),
            is_over: false,
        }
    }

    pub(super) fn pass_on(&mut self, output: &mut Buffer) {
        if !output.is_empty() {
            self.arrivals.push_back(Arrival::Bytes(std::mem::take(output)));
        }
    }

    /// Why the session has ended.
    pub(super) fn last_cause(&self) -> LossCause {
        let outage = self.shared.outage.borrow();
        match &outage.lost {
            _ if self.attempt.is_some() && !outage.is_searching => LossCause::Silent(SILENCE),
            Some(lost) => lost.cause.clone(),
            None => LossCause::Closed,
        }
    }

    fn start_attempt(&mut self, failures: u32, present: Option<&NodeSocket>) -> Attempt {
        present.iter().for_each(|node| self.dialer.failed(&node.to_string()));
        let dialer = Arc::clone(&self.dialer);
        let pause = dialer.backoff.after(if std::mem::take(&mut self.is_urgent) { 0 } else { failures });
        // After a gap or a short connection, the home may be the very node that cannot serve this client.
        let is_wary = failures > 0 && present.is_none() && self.shared.outage.borrow().error.is_none();
        let avoided = (!is_wary).then(|| self.avoided(present));
        Box::pin(async move {
            sleep(pause).await;
            match avoided {
                Some(avoided) => home::open(&dialer, &avoided).await,
                None => dialer.open(true).await,
            }
        })
    }

    /// The nodes that are the last choice.
    fn avoided(&self, present: Option<&NodeSocket>) -> Vec<Place> {
        let silent =
            self.silent.iter().filter(|(_, left)| left.elapsed() < DISTRUST_TIME).map(|(place, _)| place);
        silent.chain(present.and_then(|node| node.place.as_ref())).cloned().collect()
    }

    /// Starts or continues an attempt.
    fn poll_attempt(
        &mut self,
        context: &mut Context<'_>,
        failures: u32,
        present: Option<&NodeSocket>,
    ) -> Poll<Result<Opened, Failed>> {
        let attempt = self.attempt.take().unwrap_or_else(|| self.start_attempt(failures, present));
        let result = ready!(self.attempt.insert(attempt).as_mut().poll(context));
        self.attempt = None;
        Poll::Ready(result)
    }

    /// `None` if the server cannot continue the session.
    fn greeted(&self, opened: Opened) -> Option<Greeted<NodeSocket>> {
        let Opened { endpoint, socket, input, sent_bytes, select_error, server, place, .. } = opened;
        let Server::Node { period } = server else { return None };
        let mut link = NodeSocket { link: Link::new(socket), endpoint, place };
        link.buffers().0.push(&input);
        let has_same_database = select_error.is_some() == self.shared.select_error.is_some();
        has_same_database.then_some(Greeted { link, period, sent_bytes })
    }

    fn arrive(&mut self, endpoint: Endpoint) {
        self.failure = None;
        self.arrivals.push_back(Arrival::Node(endpoint));
        self.shared.outage.send_modify(|outage| outage.is_searching = false);
    }

    fn note_unreachable(&mut self, Failed { error, is_final, .. }: Failed) {
        let error = Arc::new(error);
        if !is_final && self.shared.outage.borrow().error.is_none() {
            self.arrivals.push_back(Arrival::Pushed(Pushed::Unreachable(Arc::clone(&error))));
        }
        self.shared.outage.send_modify(|outage| outage.error = Some(error));
        self.is_over = is_final;
    }
}

/// The network in one turn.
pub(super) struct Polled<'a, 'b> {
    pub(super) nodes: &'a mut Nodes,
    pub(super) context: &'a mut Context<'b>,
}

impl NodeNetwork for Polled<'_, '_> {
    type Link = NodeSocket;

    const HAS_NOTICES: bool = true;

    fn search(&mut self, failures: u32, present: Option<&NodeSocket>) -> Poll<Option<Greeted<NodeSocket>>> {
        let nodes = &mut *self.nodes;
        let next = match ready!(nodes.poll_attempt(self.context, failures, present)) {
            Ok(opened) => nodes.greeted(opened),
            Err(failed) if present.is_none() => {
                nodes.note_unreachable(failed);
                return Poll::Ready(None);
            }
            Err(_) => return Poll::Ready(None),
        };
        match (next.as_ref().map(|next| next.link.endpoint.clone()), present) {
            (endpoint, Some(_)) => nodes.successor = endpoint.zip(Some(LossCause::Closed)),
            (Some(endpoint), None) => nodes.arrive(endpoint),
            (None, None) => nodes.is_over = true,
        }
        Poll::Ready(next)
    }

    fn search_home(&mut self, present: &NodeSocket) -> Poll<Option<Greeted<NodeSocket>>> {
        let nodes = &mut *self.nodes;
        let found = ready!(nodes.poll_attempt(self.context, 0, Some(present))).ok();
        let home = found.filter(|opened| home::rank_of(opened, &nodes.avoided(Some(present))) == Some(0));
        let next = home.and_then(|opened| nodes.greeted(opened));
        nodes.successor = next.as_ref().map(|next| (next.link.endpoint.clone(), LossCause::Moved));
        Poll::Ready(next)
    }

    fn stop_search(&mut self) {
        self.nodes.attempt = None;
    }

    fn read(&mut self, NodeSocket { link, .. }: &mut NodeSocket) -> Poll<io::Result<()>> {
        let nodes = &mut *self.nodes;
        let bytes_max = nodes.shared.settings.value_bytes_max();
        if link.input().len() > bytes_max {
            let error = ValueDecoder::new(bytes_max).decode(link.input()).err();
            nodes.failure =
                Some(error.map_or_else(
                    || LossCause::Unexpected("an endless value".to_owned()),
                    LossCause::Protocol,
                ));
        }
        if nodes.failure.is_none() {
            match ready!(link.poll_read(self.context)) {
                Ok(()) => nodes.last_heard = SystemTime::now(),
                Err(error) => nodes.failure = Some(link.cause_of(error)),
            }
        }
        Poll::Ready(nodes.failure.clone().map(io::Error::other).map_or(Ok(()), Err))
    }

    fn write(&mut self, node: &mut NodeSocket) {
        node.link.write(self.context);
    }

    fn leave(&mut self, NodeSocket { endpoint, place, .. }: NodeSocket, cause: MoveCause) {
        let nodes = &mut *self.nodes;
        nodes.dialer.failed(&endpoint.to_string());
        nodes.is_urgent = cause == MoveCause::Gap;
        if cause == MoveCause::Silent {
            nodes.silent = place.map(|place| (place, Instant::now()));
        }
        let usual = match (cause, &nodes.successor) {
            (MoveCause::Silent, _) => LossCause::Silent(SILENCE),
            (MoveCause::Drained, Some((_, reason))) => reason.clone(),
            _ => LossCause::Closed,
        };
        let (cause, last_heard) = (nodes.failure.take().unwrap_or(usual), nodes.last_heard);
        // Only the driver knows which PING was answered.
        let lost =
            Some(ConnectionLost { endpoint, cause, last_heard, complete_until: SystemTime::UNIX_EPOCH });
        nodes.shared.outage.send_replace(Outage { is_searching: true, lost, error: None });
        if let Some((successor, _)) = nodes.successor.take() {
            nodes.arrive(successor);
        }
    }

    fn notify(&mut self, notice: Notice, output: &mut Buffer) {
        self.nodes.pass_on(output);
        let pushed = match notice {
            Notice::Interrupted => {
                self.nodes.shared.outage.borrow().lost.clone().map(Box::new).map(Pushed::Interrupted)
            }
            Notice::Gap => Some(Pushed::Gap),
            Notice::Resumed => Some(Pushed::Resumed),
        };
        self.nodes.arrivals.extend(pushed.map(Arrival::Pushed));
    }
}
