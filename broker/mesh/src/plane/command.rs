//! Commands to the data plane, and its events.

use std::{collections::BTreeMap, sync::Arc};

use carillon_proto::peer::{DataOpen, reply, request};
use tokio::sync::{mpsc, oneshot, watch};

use crate::{
    Holdings, Lag, NodeIncarnation, PlaneEvent, PlaneProgress, SavedHistory, View, Voters, quic::Channel,
};

/// A command to the data plane.
#[derive(Debug)]
pub enum PlaneCommand {
    /// Continue with the history of the previous process. It comes before all other commands.
    Restore {
        /// This node.
        node: u64,
        /// The history.
        history: Box<SavedHistory>,
    },
    /// Start a new incarnation of this node.
    Begin {
        /// This node.
        node: u64,
        /// Its new incarnation.
        incarnation: u64,
    },
    /// Install a view and its voters. Every view, in order.
    Install {
        /// The view.
        view: View,
        /// The voters.
        voters: Voters,
        /// Log index of voters that the nodes know which enter with this view.
        voters_at_entry: u64,
    },
    /// The leader has condemned this peer.
    GiveUp(NodeIncarnation),
    /// The node is fenced: stop.
    Fence,
    /// Another node has opened a stream of messages.
    Data {
        /// Its first frame.
        open: DataOpen,
        /// The stream.
        channel: Channel,
    },
    /// Another node asks about messages. See [`Exchange::answer`](crate::Exchange::answer).
    Question(request::Kind, oneshot::Sender<reply::Kind>),
    /// Asks for statistics.
    Report(oneshot::Sender<PlaneReport>),
}

/// The sender of the data plane's events.
#[derive(Debug)]
pub struct PlaneOutlet {
    events: mpsc::UnboundedSender<PlaneEvent>,
    progress: watch::Sender<PlaneProgress>,
    lags: watch::Sender<BTreeMap<u64, Lag>>,
    holdings: watch::Sender<Arc<Holdings>>,
}

/// The receiver for a [`PlaneOutlet`].
#[derive(Debug)]
pub struct PlaneInlet {
    /// The events.
    pub events: mpsc::UnboundedReceiver<PlaneEvent>,
    /// The progress of the data plane.
    pub progress: watch::Receiver<PlaneProgress>,
    /// The lag of each peer.
    pub lags: watch::Receiver<BTreeMap<u64, Lag>>,
    /// The messages that the node has.
    pub holdings: watch::Receiver<Arc<Holdings>>,
}

impl PlaneOutlet {
    /// Creates both ends.
    pub fn new() -> (Self, PlaneInlet) {
        let (events, receiver) = mpsc::unbounded_channel();
        let outlet = Self {
            events,
            progress: watch::Sender::default(),
            lags: watch::Sender::default(),
            holdings: watch::Sender::default(),
        };
        let inlet = PlaneInlet {
            events: receiver,
            progress: outlet.progress.subscribe(),
            lags: outlet.lags.subscribe(),
            holdings: outlet.holdings.subscribe(),
        };
        (outlet, inlet)
    }

    /// Without a receiver.
    pub(super) fn unheard() -> Self {
        Self::new().0
    }

    pub(super) fn tell(&self, event: PlaneEvent) {
        let _ = self.events.send(event);
    }

    pub(super) fn progress(&self) -> &watch::Sender<PlaneProgress> {
        &self.progress
    }

    pub(super) fn hold(&self, holdings: Holdings) {
        self.holdings.send_replace(Arc::new(holdings));
    }

    pub(super) fn show(&self, lags: BTreeMap<u64, Lag>) {
        self.lags.send_if_modified(|shown| {
            let is_new = *shown != lags;
            *shown = lags;
            is_new
        });
    }
}

/// Statistics of the data plane.
#[derive(Clone, Debug, Default)]
pub struct PlaneReport {
    /// Messages that this incarnation has published to other nodes.
    pub published: u64,
    /// Messages without a reply.
    pub unanswered: u64,
    /// Messages received, by origin.
    pub received: BTreeMap<u64, u64>,
}
