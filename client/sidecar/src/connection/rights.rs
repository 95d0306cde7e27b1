//! What the nodes say about the rights of a client, in the push `carillon-rights`.

use carillon_hub::Glob;
use carillon_proto::{
    resp::Fields,
    session::{APP_RULES, APP_USER},
};
use carillon_session::{Command, Identity};

/// The values of the push; none if the node has not sent it.
#[derive(Debug, Default)]
pub(super) struct Rights {
    values: Vec<u8>,
    /// Where the user's name begins. Each command for the Redis needs the user, and the patterns before it can be many.
    user_at: usize,
}

/// The user of a client at the nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct NodeUser<'a> {
    pub(super) name: &'a [u8],
    /// Empty for a user that may do everything; `None` if they are unknown.
    pub(super) rules: Option<&'a [u8]>,
}

impl Rights {
    pub(super) fn new(values: Vec<u8>) -> Self {
        let mut fields = Fields(&values);
        let has_channels = of_next_command(&mut fields).and(of_next_command(&mut fields)).is_some();
        let user_at = values.len() - if has_channels { fields.0.len() } else { 0 };
        Self { values, user_at }
    }

    pub(super) fn held_bytes(&self) -> usize {
        self.values.len()
    }

    /// The node's error for a PUBLISH or SPUBLISH in a transaction at the Redis. The node itself sees the message only after the commit.
    pub(super) fn denial(&self, command: &Command) -> Option<&[u8]> {
        let (mut fields, channel) = (Fields(&self.values), command.args().nth(1)?);
        let of_publish = of_next_command(&mut fields)?;
        let (error, patterns) =
            if command.is("PUBLISH") { of_publish } else { of_next_command(&mut fields)? };
        // As a glob, `*` would not match the empty name.
        let allows = |pattern: &[u8]| pattern == b"*" || Glob::new(pattern).matches(channel);
        (!patterns.into_iter().any(allows)).then_some(error)
    }

    pub(super) fn user<'a>(&'a self, client: &'a Identity) -> NodeUser<'a> {
        let mut fields = Fields(&self.values[self.user_at..]);
        if let Some(name) = fields.bulk() {
            return NodeUser { name, rules: fields.bulk() };
        }
        // A node that is not upgraded yet tells no rules. Those of the two users of its settings are known.
        let name = client.login.as_ref().map_or(&b"default"[..], |(user, _)| user);
        let rules = match name {
            b"default" => Some(""),
            APP_USER => Some(APP_RULES),
            _ => None,
        };
        NodeUser { name, rules: rules.map(str::as_bytes) }
    }
}

/// The error for a denied channel, and the patterns of the allowed ones.
fn of_next_command<'a>(fields: &mut Fields<'a>) -> Option<(&'a [u8], Vec<&'a [u8]>)> {
    let (error, count) = (fields.bulk()?, fields.aggregate()?);
    Some((error, (0..count).filter_map(|_| fields.bulk()).collect()))
}
