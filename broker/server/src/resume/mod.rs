//! Message numbers, with which clients resume after a reconnect.

pub(crate) mod bookmarks;
pub(crate) mod demand;
pub(crate) mod home;
pub(crate) mod joins;
pub(crate) mod numbered;
pub(crate) mod relay;
pub(crate) mod replay;
pub(crate) mod session;
