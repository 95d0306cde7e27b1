//! What operators see: counters, clients, MONITOR, traces.

pub(crate) mod error_counts;
pub(crate) mod fill;
pub(crate) mod histogram;
pub(crate) mod incidents;
pub(crate) mod inspect;
pub(crate) mod label;
pub(crate) mod losses;
pub(crate) mod monitor;
pub(crate) mod resumable;
pub(crate) mod shown;
pub(crate) mod sidecar_hosts;
pub(crate) mod stats;
mod trace_page;
pub(crate) mod trail;
pub(crate) mod trails;
