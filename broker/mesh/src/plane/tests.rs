use std::{
    cell::RefCell,
    rc::Rc,
    sync::Arc,
    time::{Duration, Instant},
};

use carillon_proto::{
    message::Message,
    position::{Cursor, Label, Origin, Position, Stamp},
};
use carillon_system::Tasks;
use tokio::{
    runtime::LocalOptions,
    sync::{mpsc, oneshot},
};

use super::{FirstShard, Plane, PlaneCommand, PlaneInlet, PlaneOutlet};
use crate::{ExchangeSettings, Links, PublishOptions, RecentBounds, View};

/// A message's number and its payload.
type Numbered = (u64, Vec<u8>);

/// Records the completed publishes.
#[derive(Debug, Default)]
struct Clients {
    answered: Rc<RefCell<Vec<u32>>>,
    wants_numbers: bool,
    numbered: Rc<RefCell<Vec<Numbered>>>,
    tasks: Tasks,
}

impl FirstShard for Clients {
    type Ticket = u32;

    fn deliver(&self, _message: Message<'_>, _stamp: Stamp, _slot: u64, _number: u64) -> (u64, u32) {
        (0, 0)
    }

    fn deliver_missing(&self, _message: Message<'_>, _by: Instant) {}

    fn close_replaced(self: &Rc<Self>, _: u64, _: u64) {}

    fn wants_numbers(&self) -> bool {
        self.wants_numbers
    }

    fn take_demand_for_recent(&self) -> bool {
        self.wants_numbers
    }

    fn deliver_numbered(&self, label: Label, message: Message<'_>) {
        self.numbered.borrow_mut().push((label.stamp.number, message.payload.to_vec()));
    }

    fn tell_position(self: &Rc<Self>, _position: Position) {}

    fn complete(self: &Rc<Self>, answered: crate::Answered<u32>) {
        self.answered.borrow_mut().push(answered.ticket);
    }

    fn schedule_flush(&self) {}

    fn note_awaited(&self) {}

    fn has_lease(&self) -> bool {
        true
    }

    async fn take_subscriptions(&self) {}

    fn set_lacked(&self, _last: Option<carillon_proto::position::Stamp>) {}

    fn set_full(&self, _is_full: bool) {}

    fn tasks(&self) -> &Tasks {
        &self.tasks
    }

    fn take_backpressure(&self) -> Option<Duration> {
        None
    }

    fn extend_backpressure(&self, _time: Duration) {}
}

const SETTINGS: ExchangeSettings = ExchangeSettings {
    grace: 50_000_000,
    unacked_bytes_max: 1024,
    lease: 1_000_000_000,
    eviction: 1_000_000_000,
    ring_time: 1_000_000_000,
    recent: RecentBounds { bytes_max: 1024, time: 1_000_000_000 },
};

/// A fenced node that was asking for its next view accepted a message from a closing connection. It replied
/// itself and dropped the message. The others expected message 1, could not get it, and received nothing more
/// from this node.
#[test]
fn a_message_from_before_a_fence_is_not_numbered_by_the_next_incarnation() {
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_all().build_local(LocalOptions::default());
    runtime.expect("a runtime").block_on(async {
        let clients = Clients::default();
        let answered = Rc::clone(&clients.answered);
        let (commands, receiver) = mpsc::unbounded_channel();
        let (outlet, _inlet) = PlaneOutlet::new();
        let plane = Plane::start(Rc::new(clients), Arc::new(Links::default()), SETTINGS, receiver, outlet);
        let settle = async || {
            let (answer, report) = oneshot::channel();
            commands.send(PlaneCommand::Report(answer)).expect("the plane runs");
            report.await.expect("it answers")
        };
        commands.send(PlaneCommand::Begin { node: 1, incarnation: 10 }).expect("the plane runs");
        settle().await;
        plane.publish(Message::new(b"news", b"late"), PublishOptions::default(), 1);
        plane.flush();
        let view = View { epoch: 1, members: [(1, 10), (2, 20)].into() };
        commands
            .send(PlaneCommand::Install { view, voters: [1, 2].into(), voters_at_entry: 0 })
            .expect("the plane runs");
        assert_eq!(settle().await.published, 0);
        assert_eq!(plane.state.borrow_mut().exchange.resume((2, 20), Some(0)), Some((1, 0)));
        plane.publish(Message::new(b"news", b"first"), PublishOptions::default(), 2);
        plane.flush();
        assert_eq!(settle().await.published, 1);
        assert!(answered.borrow().is_empty(), "node 2 has nothing yet");
    });
}

/// The other ends of a plane's channels. The plane works as long as they exist.
type Ends = (mpsc::UnboundedSender<PlaneCommand>, PlaneInlet);

/// The plane of node 1, alone in the fifth view, with these messages.
fn alone_in_view_five(published: &[u8]) -> (Rc<Plane<Clients>>, Ends) {
    let (commands, receiver) = mpsc::unbounded_channel();
    let (outlet, inlet) = PlaneOutlet::new();
    let clients = Clients::default();
    let plane = Plane::start(Rc::new(clients), Arc::new(Links::default()), SETTINGS, receiver, outlet);
    plane.begin(1, 10);
    plane.install(View { epoch: 5, members: [(1, 10)].into() }, [1].into());
    plane.publish(Message::new(b"news", published), PublishOptions::default(), 1);
    (plane, (commands, inlet))
}

/// All origins that a client knew had left while its node was fenced. It got messages of another origin again
/// that it already had.
#[test]
fn a_client_gets_no_duplicates_when_all_its_origins_have_left() {
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_all().build_local(LocalOptions::default());
    runtime.expect("a runtime").block_on(async {
        let (plane, _ends) = alone_in_view_five(b"had");
        let gone = Stamp { origin: Origin { node: 2, incarnation: 20 }, number: 3 };
        let recent = plane.recent(&mut Cursor::from(Position { epoch: 5, seen: vec![gone] }));
        assert_eq!((recent.gaps[0].first, recent.gaps[0].last), (4, None), "of what has left nobody knows");
        assert_eq!(recent.frames.len(), 0);
        // An origin that entered a later view is new to it.
        let recent = plane.recent(&mut Cursor::from(Position { epoch: 4, seen: vec![gone] }));
        assert_eq!(recent.frames.len(), 1);
    });
}

/// Clusters have independent epochs. A client from a cluster with higher ones waited five seconds for each
/// node, and then continued without numbers.
#[test]
fn a_client_of_another_cluster_does_not_wait_for_that_clusters_view() {
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_all().build_local(LocalOptions::default());
    runtime.expect("a runtime").block_on(async {
        let (plane, _ends) = alone_in_view_five(b"not for it");
        let stranger = Stamp { origin: Origin { node: 1, incarnation: 11 }, number: 3 };
        let recent = plane.recent(&mut Cursor::from(Position { epoch: 6, seen: vec![stranger] }));
        assert!(!recent.is_early && recent.frames.is_empty());
        assert_eq!((recent.gaps[0].first, recent.gaps[0].last), (4, None));
        assert_eq!(recent.end, Some(plane.position()), "it goes on from here");
        // A client of this cluster knows a view before this node does.
        let own = Stamp { origin: Origin { node: 1, incarnation: 10 }, number: 0 };
        let ahead = Position { epoch: 6, seen: vec![own, stranger] };
        assert!(plane.recent(&mut Cursor::from(ahead)).is_early);
    });
}

/// A single node numbers its messages like a member of a cluster, and sends recent ones to resuming clients.
#[test]
fn a_single_node_replays_recent_messages() {
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_all().build_local(LocalOptions::default());
    runtime.expect("a runtime").block_on(async {
        let clients = Clients { wants_numbers: true, ..Clients::default() };
        let (answered, numbered) = (Rc::clone(&clients.answered), Rc::clone(&clients.numbered));
        let plane = Plane::of_single_node(Rc::new(clients), SETTINGS, 7, None);
        let position = plane.position();
        for (ticket, payload) in [(1, "a"), (2, "b"), (3, "c")] {
            plane.publish(Message::new(b"news", payload.as_bytes()), PublishOptions::default(), ticket);
        }
        plane.flush();
        assert_eq!(*answered.borrow(), [1, 2, 3]);
        assert_eq!(numbered.borrow()[2], (3, b"c".to_vec()));
        let mut cursor = Cursor::from(position.clone());
        let recent = plane.recent(&mut cursor);
        let numbers: Vec<u64> = recent.frames.iter().map(|recent| recent.stamp.number).collect();
        assert_eq!((numbers, recent.gaps.len()), (vec![1, 2, 3], 0));
        assert_eq!(recent.end, Some(plane.position()));
        // The next message drops what is above the limit.
        for (ticket, payload) in [(4, [b'x'; 2000].as_slice()), (5, b"y")] {
            plane.publish(Message::new(b"news", payload), PublishOptions::default(), ticket);
            plane.flush();
        }
        let recent = plane.recent(&mut Cursor::from(position.clone()));
        let gap = recent.gaps[0];
        assert_eq!((gap.first, gap.last, recent.frames.len()), (1, Some(4), 1), "the others are gone");
        // A node without the newest view once sent all messages of a new origin to a client that already had
        // them from another node.
        let ahead = Position { epoch: 2, ..position.clone() };
        assert!(plane.recent(&mut Cursor::from(ahead)).is_early);
        // After a restart: the messages of this run are available, those of the earlier one are unknown.
        let plane = Plane::of_single_node(Rc::new(Clients::default()), SETTINGS, 8, None);
        plane.publish(Message::new(b"news", b"d"), PublishOptions::default(), 5);
        let recent = plane.recent(&mut Cursor::from(position));
        assert_eq!((recent.gaps[0].first, recent.gaps[0].last), (1, None));
        assert_eq!(recent.frames.len(), 1);
    });
}
