//! The command line of the `carillon` binary, its client commands, and a whole cluster in one process. The
//! node itself is `carillon-broker`.

pub mod cli;
pub mod demo;
mod dev;
mod greeting;
pub mod log;
pub mod retire;
mod stop_signal;

pub use dev::run as dev;
pub use greeting::Greeting;
