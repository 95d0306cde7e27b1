//! Checks the rooms to which events are sent. The broker cannot see the members of a room, so the doctor reports an odd name as a note.

use std::{collections::BTreeMap, sync::Arc};

use ahash::HashMap;
use serde_json::Value;

use super::{
    Finding,
    report::once_for_each_client,
    servers::{Adapter, Channel, Scope, Servers, has_lasted},
    traffic::Flow,
    words::quoted,
};
use crate::{
    client::Client,
    decode::{Call, Role},
    source::Message,
    subscriptions::Subscriptions,
};

/// The sharded adapter takes each name of this length for the id of a socket.
const SOCKET_ID_LEN: usize = 20;

/// What JavaScript makes of a value that is missing, or is no string.
const ACCIDENTS: [&str; 5] = ["undefined", "null", "NaN", "[object Object]", "[object Promise]"];

/// Limit for the compared names of one scope. A systematic mistake shows in a sample.
const NAMES_MAX: usize = 4096;

/// The rooms of the events in one scope.
#[derive(Debug, Default)]
pub(super) struct Rooms {
    /// With their first sender.
    names: BTreeMap<String, Arc<Client>>,
    /// The first room that is no string, and the first one that looks like an accident.
    odd: [Option<(Value, Arc<Client>)>; 2],
    /// The events of the sharded adapter for one room, by whether that is a socket, and then by whether they use the common channel.
    modes: [[Flow; 2]; 2],
}

impl Rooms {
    pub(super) fn add(&mut self, (scope, channel): (&Scope, &Channel<'_>), message: &Message, call: &Call) {
        let (rooms, sender) = (call.rooms.as_deref().unwrap_or_default(), || Arc::clone(&message.sender));
        for room in rooms {
            let is_accident = room
                .as_str()
                .map_or(!room.is_number(), |name| ACCIDENTS.iter().any(|word| name.ends_with(word)));
            match room.as_str().filter(|_| !is_accident) {
                Some(name) if self.names.len() < NAMES_MAX => {
                    _ = self.names.entry(name.to_owned()).or_insert_with(sender);
                }
                Some(_) => {}
                None => {
                    _ = self.odd[usize::from(is_accident)].get_or_insert_with(|| (room.clone(), sender()));
                }
            }
        }
        // An event with an acknowledgement always takes the common channel, and only a whole message shows that it has none.
        let is_plain =
            call.method == "emit" && call.arguments.is_some() && matches!(call.envelope.role, Role::OneWay);
        if let ([Value::String(room)], Adapter::Sharded, true) = (rooms, scope.adapter, is_plain) {
            let is_socket = room.encode_utf16().count() == SOCKET_ID_LEN;
            self.modes[usize::from(is_socket)][usize::from(channel.rest.is_empty())].add(message, Some(call));
        }
    }

    /// A server that sends such events on the common channel also expects them there.
    fn other_mode(&self, scope: &Scope, servers: &Servers<'_>) -> Option<Finding> {
        let inboxes = &servers.groups.get(scope)?.inboxes;
        let lasting = |flow: &Flow| -> Vec<_> {
            flow.uids()
                .filter_map(|uid| inboxes.get(uid))
                .copied()
                .flatten()
                .filter(|span| has_lasted(span))
                .map(|span| &*span.client)
                .collect()
        };
        let deaf = self
            .modes
            .iter()
            .filter(|[own, _]| !lasting(own).is_empty())
            .map(|[_, common]| lasting(common))
            .find(|deaf| !deaf.is_empty())?;
        let seen = format!(
            "These servers use one channel for all rooms, and miss the events that others send on a room's own channel ({scope})."
        );
        Some(Finding::new("other_mode", seen, "Give all servers the same subscriptionMode.").at_clients(deaf))
    }

    fn odd_names(&self, scope: &Scope) -> impl Iterator<Item = Finding> {
        let texts = [
            (
                "is a number",
                "Users who have joined it as a string do not get them. Use String(…) in both join(…) and to(…).",
            ),
            ("looks like a missing value", "Check the argument of to(…)."),
        ];
        self.odd.iter().zip(texts).filter_map(move |(odd, (what, advice))| {
            let (room, sender) = odd.as_ref()?;
            Some(
                Finding::new(
                    "odd_room",
                    format!("Events go to the room {room}, which {what} ({scope})."),
                    advice,
                )
                .at_clients([&**sender])
                .note(),
            )
        })
    }

    /// `joined` are the rooms whose own channels have subscribers.
    fn other_spelling(&self, scope: &Scope, joined: &[&str]) -> Option<Finding> {
        let spelled: HashMap<_, _> =
            self.names.iter().map(|(name, sender)| (letters(name), (name, sender))).collect();
        let mut all = joined.iter().copied().chain(self.names.keys().map(String::as_str));
        let (other, (name, sender)) = all.find_map(|other| {
            Some((other, *spelled.get(&letters(other)).filter(|(name, _)| *name != other)?))
        })?;
        let seen = format!(
            "Events go to the room {}, and there is also a room {} ({scope}).",
            quoted(name),
            quoted(other)
        );
        let senders = [sender].into_iter().chain(self.names.get(other)).map(|client| &**client);
        Some(
            Finding::new("odd_room", seen, "If they are one room, spell it the same in join(…) and to(…).")
                .at_clients(senders)
                .note(),
        )
    }
}

pub(super) fn other_modes(rooms: &BTreeMap<Scope, Rooms>, servers: &Servers<'_>) -> Vec<Finding> {
    once_for_each_client(rooms.iter().filter_map(|(scope, rooms)| rooms.other_mode(scope, servers)))
}

pub(super) fn notes(rooms: &BTreeMap<Scope, Rooms>, subscriptions: &Subscriptions) -> Vec<Finding> {
    let mut joined = BTreeMap::<_, Vec<_>>::new();
    for channel in subscriptions
        .all()
        .filter_map(|(name, _)| Channel::of(name))
        .filter(|channel| channel.purpose.is_none() && !channel.rest.is_empty())
    {
        // Our adapter puts this before the name.
        joined
            .entry(channel.scope(false))
            .or_default()
            .push(channel.rest.strip_prefix("room#").unwrap_or(channel.rest));
    }
    rooms
        .iter()
        .flat_map(|(scope, rooms)| {
            rooms
                .odd_names(scope)
                .chain(rooms.other_spelling(scope, joined.get(scope).map_or(&[], Vec::as_slice)))
        })
        .collect()
}

/// A name without case and punctuation. Numbers stay apart: `1-12` is not `11-2`.
fn letters(name: &str) -> String {
    let words = name.split(|symbol: char| !symbol.is_alphanumeric());
    words.map(|word| word.to_lowercase() + if word.ends_with(char::is_numeric) { " " } else { "" }).collect()
}
