//! The data plane: each node sends its messages directly to every other node of the view. See `DESIGN.md` in
//! this folder.

mod block_queue;
mod exchange;
mod inbound;
mod links;
mod outbound;
mod plane;
pub mod quic;
mod retention;
mod ring;
mod view;
mod voters;

use crate::retention::Age;
pub use crate::retention::RecentBounds;
pub use exchange::{
    Ask, AskFor, CompletionStep, Exchange, ExchangeSettings, Held, Holdings, Installed, LossReason, NO_NODE,
    NodeIncarnation, PlaneEvent, PlaneProgress, PublishOptions, SavedHistory, Staying, epoch_of, origin,
};
pub use inbound::{Arrival, Inbound};
pub use links::Links;
pub use outbound::{Answered, Lag, Nanos, Outbound};
pub use plane::{FirstShard, Plane, PlaneCommand, PlaneInlet, PlaneOutlet, PlaneReport};
pub use ring::{Place, Ring};
pub use view::View;
pub use voters::Voters;
