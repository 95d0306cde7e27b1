//! The lines of a trace, as text and as JSON.

use std::{
    fmt::{self, Display, Formatter, Write as _},
    time::{Duration, UNIX_EPOCH},
};

use serde::{Serialize, Serializer};
use serde_json::Value;
use unicode_properties::{GeneralCategoryGroup, UnicodeGeneralCategory as _};

use crate::{
    HISTORY, Micros,
    client::Client,
    decode::Call,
    detours::{Bypass, UNPROTECTED},
    name::Name,
    receivers::{Miss, Receivers},
};

/// A line of text names this many clients of a list. JSON has all.
const NAMED_MAX: usize = 6;

/// Appends a line. What users have typed is inside strings of JSON in both forms.
pub(crate) fn write(line: &(impl Display + Serialize), as_json: bool, lines: &mut String) {
    let text =
        if as_json { serde_json::to_string(line).expect("all keys are strings") } else { line.to_string() };
    lines.push_str(&escaped(&text));
    lines.push('\n');
}

/// Replaces the characters that could control a terminal or hide text by the escapes of JSON, which allows some of them in strings.
pub fn escaped(line: &str) -> String {
    let mut text = String::with_capacity(line.len());
    for part in line.split_inclusive(is_hidden) {
        let plain = part.trim_end_matches(is_hidden);
        text.push_str(plain);
        for unit in part[plain.len()..].encode_utf16() {
            // Writing to a string cannot fail.
            let _ = match unit {
                0x0a => write!(text, "\\n"),
                0x0d => write!(text, "\\r"),
                _ => write!(text, "\\u{unit:04x}"),
            };
        }
    }
    text
}

fn is_hidden(symbol: char) -> bool {
    match symbol {
        // U+FE0F is part of common emoji. The other variation selectors can carry text that nobody sees.
        ' '..='~' | '\u{fe0f}' => false,
        '\u{34f}' | '\u{200c}' | '\u{fe00}'..='\u{fe0e}' | '\u{e0000}'..='\u{e01ef}' => true,
        _ => matches!(
            symbol.general_category_group(),
            GeneralCategoryGroup::Other | GeneralCategoryGroup::Separator
        ),
    }
}

/// Microseconds since 1970.
#[derive(Debug)]
pub(crate) struct Time(pub(crate) Micros);

impl Display for Time {
    fn fmt(&self, formatter: &mut Formatter<'_>) -> fmt::Result {
        humantime::format_rfc3339_millis(UNIX_EPOCH + Duration::from_micros(self.0.max(0) as u64))
            .fmt(formatter)
    }
}

impl Serialize for Time {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

/// A message.
#[derive(Debug, Serialize)]
pub(crate) struct Line<'a> {
    pub(crate) time: Time,
    pub(crate) sender: &'a Client,
    #[serde(flatten)]
    pub(crate) name: Name,
    #[serde(flatten)]
    pub(crate) call: Option<Call>,
    /// If they are wanted: an array, or null if the node has not kept them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) arguments: Option<Value>,
    pub(crate) bytes: u32,
    /// The sender has sent it again after a change of its node.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) repeated: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) rejected: Option<&'static str>,
    #[serde(flatten)]
    pub(crate) receivers: Receivers<'a>,
}

impl Display for Line<'_> {
    fn fmt(&self, formatter: &mut Formatter<'_>) -> fmt::Result {
        let time = self.time.to_string();
        let time_of_day = time.split_once('T').map_or(&*time, |(_, rest)| rest);
        let repeated = if self.repeated { ", repeated" } else { "" };
        let (sender, what, outcome) = (&self.sender.label, self.what(), self.outcome());
        write!(formatter, "{time_of_day}  {sender}  {what}  {} B{repeated}  -> {outcome}", self.bytes)
    }
}

impl Line<'_> {
    /// The call as an application would write it, or the channel.
    fn what(&self) -> String {
        let arguments = match &self.arguments {
            None => Vec::new(),
            Some(Value::Array(arguments)) => arguments.iter().map(Value::to_string).collect(),
            Some(_) => vec!["<not kept>".to_owned()],
        };
        match &self.call {
            Some(call) => call.text(arguments),
            None => [vec![self.name.to_string()], arguments].concat().join(" "),
        }
    }

    fn outcome(&self) -> String {
        let Receivers {
            count,
            count_is_lower_bound,
            certain,
            unconfirmed,
            unnamed,
            may_resume,
            nobody,
            missed_by,
            nearest,
        } = &self.receivers;
        let at_least = if *count_is_lower_bound { "at least " } else { "" };
        let mut parts = Vec::new();
        if *nobody {
            parts.push(if self.call.is_some() {
                format!("NOBODY on {}", self.name)
            } else {
                "NOBODY".to_owned()
            });
        }
        parts.extend(self.rejected.map(str::to_owned));
        parts.extend(named(certain));
        parts.extend(named(unconfirmed).map(|names| match count {
            None if self.name.space.is_stream() => format!("readers: {names}"),
            Some(count) if (1..unconfirmed.len()).contains(&(*count as usize - certain.len())) => {
                format!("{at_least}{} of {names}", *count as usize - certain.len())
            }
            _ => format!("unconfirmed: {names}"),
        }));
        parts.extend(
            Some(*unnamed).filter(|count| *count > 0).map(|count| format!("{at_least}{count} unnamed")),
        );
        parts.extend(named(may_resume).map(|names| format!("may resume: {names}")));
        parts.extend(missed_by.as_ref().map(|Miss { client, had_left, ms }| {
            let (verb, when) = if *had_left { ("left", "before") } else { ("subscribed", "later") };
            format!("{} {verb} {ms} ms {when}", client.label)
        }));
        parts.extend(nearest.map(|name| format!("nearest: {name}")));
        if parts.is_empty() { "unknown".to_owned() } else { parts.join("; ") }
    }
}

impl Call {
    /// The call as an application would write it, with these arguments after the event.
    pub(crate) fn text(&self, arguments: Vec<String>) -> String {
        let namespace =
            self.namespace.as_deref().map_or_else(|| "?".to_owned(), |name| Value::from(name).to_string());
        let step = |method, rooms| listed(rooms).map_or_default(|rooms| format!(".{method}({rooms})"));
        let to = self.rooms.as_deref().map_or_else(|| ".to(?)".to_owned(), |rooms| step("to", rooms));
        let target = format!("of({namespace}){to}{}", step("except", &self.except));
        if self.is_between_servers() {
            return format!("{target} <{}>", self.method);
        }
        let event = (!self.event.is_null()).then(|| self.event.to_string());
        let arguments: Vec<_> =
            event.into_iter().chain(listed(&self.changed_rooms)).chain(arguments).collect();
        format!("{target}.{}({})", self.method, arguments.join(", "))
    }
}

/// Rooms as an argument.
fn listed(rooms: &[Value]) -> Option<String> {
    match rooms {
        [] => None,
        [room] => Some(room.to_string()),
        _ => Some(Value::from(rooms).to_string()),
    }
}

fn named(clients: &[&Client]) -> Option<String> {
    let mut labels: Vec<_> = clients.iter().take(NAMED_MAX).map(|client| &*client.label).collect();
    labels.sort_unstable();
    match clients.len() {
        0 => None,
        1..=NAMED_MAX => Some(labels.join(", ")),
        all => Some(format!("{} and {} more", labels.join(", "), all - NAMED_MAX)),
    }
}

/// A line about the trace itself.
#[derive(Debug, Serialize)]
#[serde(tag = "notice", rename_all = "snake_case")]
pub(crate) enum Notice {
    Following { nodes: Vec<String> },
    ShortHistory { node: String, ms: u64 },
    Skipped { node: String, messages: u64 },
    Missing { node: String, reason: &'static str },
    Back { node: String },
    Started { node: String, ms: u64 },
    TooManySubscriptions,
    ThroughRedis(Bypass),
}

impl Display for Notice {
    fn fmt(&self, formatter: &mut Formatter<'_>) -> fmt::Result {
        let text = match self {
            Self::Following { nodes } => format!(
                "end of the last {} s; new messages of {} follow",
                HISTORY.as_secs(),
                nodes.join(", ")
            ),
            Self::ShortHistory { node, ms } => {
                format!("{node} has only the last {ms} ms; raise --recent-bytes-max for more")
            }
            Self::Skipped { node, messages } => {
                format!("skipped {messages} messages of {node}, because the trace or its reader is too slow")
            }
            Self::Missing { node, reason } => {
                format!("{node} {reason}: the messages and the names of its clients are missing")
            }
            Self::Back { node } => format!("{node} answers again"),
            Self::Started { node, ms } => {
                format!(
                    "{node} has started {ms} ms ago: if it ran before, messages of that time can be missing"
                )
            }
            Self::TooManySubscriptions => {
                "the cluster has too many subscriptions to name all receivers".to_owned()
            }
            Self::ThroughRedis(pod) => format!("{UNPROTECTED}: {} {}", pod.pod, pod.summary()),
        };
        write!(formatter, "# {text}")
    }
}
