//! What an operator wants to see.

use serde::Deserialize;
use serde_json::Value;

use crate::{client::Client, decode::Call, name::Name};

/// The filters and the form of a trace.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Wanted {
    /// Only this room, channel or stream.
    pub name: Option<String>,
    /// Only this event or call.
    pub event: Option<String>,
    /// Only senders with this text in their label or address.
    pub sender: Option<String>,
    /// Whether lines contain the arguments of events.
    pub payloads: bool,
    /// Whether each line is an object of JSON.
    pub json: bool,
}

impl Wanted {
    pub(crate) fn has_sender(&self, sender: &Client) -> bool {
        self.sender.as_deref().is_none_or(|part| sender.label.contains(part) || sender.addr.contains(part))
    }

    /// An event whose rooms are unknown may be for the wanted one.
    pub(crate) fn has(&self, name: &Name, call: Option<&Call>) -> bool {
        let has_room = |call: &Call, wanted| {
            call.rooms
                .as_ref()
                .is_none_or(|rooms| rooms.iter().chain(&call.changed_rooms).any(|room| is(room, wanted)))
        };
        let has_event = |call: &Call, wanted| call.method == wanted || is(&call.event, wanted);
        self.event.as_deref().is_none_or(|wanted| call.is_some_and(|call| has_event(call, wanted)))
            && self.name.as_deref().is_none_or(|wanted| {
                *name.text == *wanted.as_bytes() || call.is_some_and(|call| has_room(call, wanted))
            })
    }
}

/// The rooms `42` and `"42"` differ for Socket.IO. A trace shows both, because that may be the mistake.
fn is(value: &Value, wanted: &str) -> bool {
    value == wanted || value.as_number().is_some_and(|number| number.to_string() == wanted)
}
