//! The data plane of a single node: message numbers and recent messages for resuming clients, in a view with
//! only this node.

use std::{rc::Rc, sync::Arc};

use carillon_system::clock;

use crate::{
    ExchangeSettings, Links, NO_NODE, SavedHistory, View, Voters,
    plane::{FirstShard, Plane, PlaneOutlet},
};

impl<S: FirstShard> Plane<S> {
    /// Starts on the current thread, which must have a local runtime. `incarnation` identifies this run of
    /// the node, and `history` is that of the previous one.
    pub fn of_single_node(
        shard: Rc<S>,
        settings: ExchangeSettings,
        incarnation: u64,
        history: Option<SavedHistory>,
    ) -> Rc<Self> {
        let plane = Self::new(shard, Arc::new(Links::default()), settings, PlaneOutlet::unheard());
        let epoch = history.as_ref().map_or(0, SavedHistory::epoch) + 1;
        if let Some(history) = history {
            plane.state.borrow_mut().exchange.restore(NO_NODE, history, clock::now_ns());
        }
        plane.begin(NO_NODE, incarnation);
        plane.install(View { epoch, members: [(NO_NODE, incarnation)].into() }, Voters::from([NO_NODE]));
        plane.shard.tasks().spawn_local_endless("tick of the data plane", Rc::clone(&plane).tick());
        plane
    }
}
