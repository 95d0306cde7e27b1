//! The table of commands. Admission, COMMAND and the documentation use it.
//!
//! Names, arities, flags, categories and key positions are those of
//! [Redis's own commands](https://redis.io/docs/latest/commands/), because clients and cluster tools depend
//! on them.

mod absent;
mod flags;
mod keys;
mod spec;
mod subcommands;
mod table;

pub use absent::{is_absent, name_in_redis};
pub use flags::{Categories, Flags};
pub use keys::{KeyAccess, Keys};
pub use spec::{Channels, CommandSpec, Fixed};
pub use table::{COMMANDS, CommandId, all, count, find, find_full};
