//! Installs views, and starts and ends streams.

use std::{rc::Rc, time::Instant};

use carillon_system::clock;
use tokio::sync::Notify;

use super::{FirstShard, Plane, streams::Streams};
use crate::{Holdings, Installed, NodeIncarnation, View, Voters};

impl<S: FirstShard> Plane<S> {
    /// Ends the previous incarnation. Its messages stay in the history.
    pub(super) fn begin(self: &Rc<Self>, node: u64, incarnation: u64) {
        let installed = {
            let mut state = self.state.borrow_mut();
            state.streams.clear();
            state.left.clear();
            state.exchange.begin(node, incarnation, clock::now_ns())
        };
        self.outlet.hold(Holdings::default());
        if self.is_full.replace(false) {
            self.shard.set_full(false);
        }
        self.change_streams(installed);
    }

    /// Leaves all views.
    pub(super) fn fence(self: &Rc<Self>) {
        let (node, _) = self.state.borrow().exchange.me();
        self.begin(node, 0);
    }

    pub(super) fn install(self: &Rc<Self>, view: View, voters: Voters) {
        let installed = self.state.borrow_mut().exchange.install(view, voters, clock::now_ns());
        self.change_streams(installed);
    }

    fn change_streams(self: &Rc<Self>, Installed { left, joined, to_open }: Installed) {
        {
            let mut state = self.state.borrow_mut();
            for key in left {
                state.streams.end(key);
                state.left.insert(key, Instant::now());
            }
            joined.into_iter().for_each(|key| state.streams.expect(key));
            to_open.into_iter().for_each(|key| self.open_stream(&mut state.streams, key));
        }
        self.asks.notify_one();
        self.tell_progress();
        self.tell_position();
        self.complete();
    }

    /// Sends to an incarnation on a new stream, which replaces the previous one.
    fn open_stream(self: &Rc<Self>, streams: &mut Streams, key: NodeIncarnation) {
        let has_more = Rc::new(Notify::new());
        let task = Rc::clone(self).send_to(key, Rc::clone(&has_more));
        let writer = self.shard.tasks().spawn_local("messages to a peer", task).abort_handle();
        streams.write_with(key, has_more, writer);
    }

    pub(super) fn tell_progress(&self) {
        let progress = self.state.borrow().exchange.progress();
        self.outlet.progress().send_if_modified(|shown| {
            let is_new = *shown != progress;
            *shown = progress;
            is_new
        });
    }
}
