//! Users, passwords and rights. Pure: no sockets, no clock, no runtime.
//!
//! Rules and error texts are those of
//! [Redis's ACL](https://redis.io/docs/latest/operate/oss_and_stack/management/security/acl/). Connections
//! are checked against the current [`Users`] of the node. A [`UserTable`] stores users as text. `DESIGN.md`
//! in this folder explains the decisions.

mod check;
mod command_set;
mod file;
mod log;
mod password;
mod rule;
mod selector;
mod table;
#[cfg(test)]
mod tests;
mod user;
mod users;

pub use carillon_proto::session::APP_USER as APP;
pub use check::Denied;
pub use file::{FileError, parse_file, write_file};
pub use log::{AclLog, Context, LogEntry, Reason};
pub use password::PasswordHash;
pub use rule::{Known, RuleError, merge_selectors, without_plain_passwords};
pub use selector::Selector;
pub use table::{Change, ChangeError, Changed, USER_BYTES_MAX, UserTable, from_text, to_text};
pub use user::{User, is_valid_name};
pub use users::{DEFAULT, Users};
