//! Requests: their checks in the order of Redis, and one handler for each topic.

pub(crate) mod arguments;
pub(crate) mod dispatch;
pub(crate) mod handlers;
pub(crate) mod oversized;
pub(crate) mod pipeline;
pub(crate) mod precheck;
pub(crate) mod read;
pub(crate) mod script;
pub(crate) mod script_cache;
pub(crate) mod transaction;
pub(crate) mod unknown;
