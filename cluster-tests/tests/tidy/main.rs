//! Checks of the sources, documents and dependencies. They need no broker.

mod dependencies;
mod pure;
mod style;
