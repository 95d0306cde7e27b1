//! Settings. One [table](TABLE) defines the [struct](Settings), flags, environment variables, the
//! configuration file and the documentation. The binary parses the command line, so that embedded nodes do
//! not need that code.

mod bytes;
#[cfg(test)]
mod chart;
mod choices;
mod entry;
mod error;
mod file;
mod forms;
mod log_filter;
#[cfg(test)]
mod node_types;
mod origin;
mod print;
mod quantity;
mod redis;
mod retired;
mod row;
mod rules;
mod shell;
mod sources;
mod spelling;
mod table;
mod typed;
mod value;

pub use bytes::parse_redis as parse_redis_bytes;
pub use choices::{LogFormat, StringsWhenFull, TlsClientAuth};
pub use error::ConfigError;
pub use file::CONFIG;
pub use forms::host_and_port;
pub use log_filter::{LogFilter, LogFilterError};
pub use origin::Origin;
pub use print::{reference, sample};
pub use retired::RETIRED;
pub use row::{Group, Row, row};
pub use rules::SettingsError;
pub use sources::{CONFIG_VARIABLE, Configuration, Sources};
pub use spelling::parse_addr;
pub use table::{OUTBOX_LIMIT, Settings, TABLE};
pub use typed::IntoSetting;
pub use value::{Form, Given, Kind, Value};
