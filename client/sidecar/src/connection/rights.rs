//! Applies the nodes' rights to a PUBLISH in a transaction at the Redis. The node itself sees the message only after the commit.

use carillon_hub::Glob;
use carillon_proto::resp::Fields;
use carillon_session::Command;

/// The node's error for this PUBLISH or SPUBLISH. For each of them, `rights` has that error and the patterns of the allowed channels.
pub(super) fn denial<'a>(rights: &'a [u8], command: &Command) -> Option<&'a [u8]> {
    let (mut fields, channel) = (Fields(rights), command.args().nth(1)?);
    let mut of_next_command = || {
        let (error, count) = (fields.bulk()?, fields.aggregate()?);
        let patterns: Vec<_> = (0..count).filter_map(|_| fields.bulk()).collect();
        Some((error, patterns))
    };
    let of_publish = of_next_command()?;
    let (error, patterns) = if command.is("PUBLISH") { of_publish } else { of_next_command()? };
    // As a glob, `*` would not match the empty name.
    let allows = |pattern: &[u8]| pattern == b"*" || Glob::new(pattern).matches(channel);
    (!patterns.into_iter().any(allows)).then_some(error)
}
