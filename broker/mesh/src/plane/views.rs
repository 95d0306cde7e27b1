//! Installs views, and starts and ends streams.

use std::{rc::Rc, time::Instant};

use carillon_system::clock;
use tokio::sync::Notify;

use super::{FirstShard, Plane, streams::Streams};
use crate::{NodeIncarnation, View, Voters};

impl<S: FirstShard> Plane<S> {
    /// Drops the state of the previous incarnation, except for messages that others may lack.
    pub(super) fn begin(self: &Rc<Self>, node: u64, incarnation: u64) {
        let (view, voters) = {
            let mut state = self.state.borrow_mut();
            state.exchange.begin(node, incarnation, clock::now_ns());
            state.streams.clear();
            state.left.clear();
            (state.exchange.view().clone(), state.exchange.voters().clone())
        };
        if self.is_full.replace(false) {
            self.shard.set_full(false);
        }
        self.tell_progress();
        self.install(view, voters);
    }

    /// Leaves all views.
    pub(super) fn fence(self: &Rc<Self>) {
        let (node, _) = self.state.borrow().exchange.me();
        self.begin(node, 0);
    }

    pub(super) fn install(self: &Rc<Self>, view: View, voters: Voters) {
        {
            let mut state = self.state.borrow_mut();
            let state = &mut *state;
            let installed = state.exchange.install(view, voters, clock::now_ns());
            for key in installed.left {
                state.streams.end(key);
                state.left.insert(key, Instant::now());
            }
            if installed.has_new_voters {
                let targets = state.streams.targets();
                targets.into_iter().for_each(|key| self.open_stream(&mut state.streams, key));
            }
            for key in installed.joined {
                state.streams.expect(key);
                self.open_stream(&mut state.streams, key);
            }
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
        self.outlet.progress().send_if_modified(|told| {
            let is_new = *told != progress;
            *told = progress;
            is_new
        });
    }
}
