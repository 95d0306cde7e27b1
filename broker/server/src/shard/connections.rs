//! The connections of a shard.

use std::{
    cell::{Cell, RefCell},
    collections::BTreeSet,
    rc::Rc,
};

use carillon_hub::Seat;

use crate::connection::Connection;

/// Connections by their seats in the hub, which are reused.
#[derive(Debug, Default)]
pub(crate) struct Connections {
    seats: RefCell<Vec<Option<Rc<Connection>>>>,
    /// The publisher, the generation and the seat of each connection with a session.
    publishers: RefCell<BTreeSet<(u64, u64, Seat)>>,
    /// Number of connections that there have ever been.
    adopted: Cell<u64>,
}

impl Connections {
    /// The connection at a seat.
    pub(crate) fn get(&self, seat: Seat) -> Option<Rc<Connection>> {
        self.seats.borrow().get(seat).cloned().flatten()
    }

    /// The connection of a client, unless it has ended.
    pub(crate) fn of_client(&self, seat: Seat, client: u64) -> Option<Rc<Connection>> {
        self.get(seat).filter(|connection| connection.id == client)
    }

    /// Lets [`of_publisher_before`](Self::of_publisher_before) find a connection until it ends.
    pub(crate) fn register_publisher(&self, publisher: u64, generation: u64, connection: &Connection) {
        connection.publisher.set(Some((publisher, generation)));
        self.publishers.borrow_mut().insert((publisher, generation, connection.seat));
    }

    /// The connections of a publisher before this generation.
    pub(crate) fn of_publisher_before(&self, publisher: u64, generation: u64) -> Vec<Rc<Connection>> {
        let publishers = self.publishers.borrow();
        let older = publishers.range((publisher, 0, 0)..(publisher, generation, 0));
        older.filter_map(|(.., seat)| self.get(*seat)).collect()
    }

    /// All connections.
    pub(crate) fn all(&self) -> Vec<Rc<Connection>> {
        self.seats.borrow().iter().flatten().cloned().collect()
    }

    /// Counts a new connection. Returns the number of earlier ones.
    pub(super) fn adopt(&self) -> u64 {
        self.adopted.replace(self.adopted.get() + 1)
    }

    pub(super) fn insert(&self, connection: Rc<Connection>) {
        let (mut seats, seat) = (self.seats.borrow_mut(), connection.seat);
        if seats.len() <= seat {
            seats.resize_with(seat + 1, || None);
        }
        seats[seat] = Some(connection);
    }

    pub(super) fn remove(&self, seat: Seat) {
        let connection = self.seats.borrow_mut()[seat].take();
        if let Some((publisher, generation)) = connection.and_then(|connection| connection.publisher.get()) {
            self.publishers.borrow_mut().remove(&(publisher, generation, seat));
        }
    }
}
