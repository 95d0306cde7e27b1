//! Why a known command does not run.

use carillon_acl::Denied;
use carillon_proto::{
    command::{self, CommandId, CommandSpec, Flags},
    message::{ChannelKind, Message},
    notice::Notice,
    resp::Protocol,
};

use crate::{access, command::dispatch::Call};

/// Why a command may not run in the current state of the connection.
pub(crate) enum Objection {
    NotAuthenticated,
    InTransaction,
    Denied(Denied),
    Subscribed,
}

impl Objection {
    /// The error for a client of this user.
    pub(crate) fn text(&self, user: &[u8], spec: &CommandSpec) -> String {
        match self {
            Self::NotAuthenticated => "NOAUTH Authentication required.".into(),
            Self::InTransaction => "ERR Command not allowed inside a transaction".into(),
            Self::Denied(denied) => denied.text(user, spec),
            Self::Subscribed => format!(
                "ERR Can't execute '{}': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this context",
                spec.name
            ),
        }
    }
}

/// Why the connection's user may not run a command. Without restrictions, this costs one branch.
pub(crate) fn denial(call: &Call<'_>) -> Option<Denied> {
    if call.connection.is_unchecked.get() {
        return None;
    }
    let state = call.connection.state.borrow();
    if call.spec.id == CommandId::Spublish
        && let message = (Message { kind: ChannelKind::Shard, channel: call.arg(1), payload: call.arg(2) })
        && let Some(Notice::TooLong { kind, channel, .. }) = Notice::of(message)
    {
        // The notice needs the rights of the message for which it stands.
        let spec = command::find(b"publish").filter(|_| kind == ChannelKind::Channel).unwrap_or(call.spec);
        return state.user.check(spec, call.len(), |at| if at == 1 { channel } else { call.arg(at) }).err();
    }
    state.user.check(call.spec, call.len(), |at| call.arg(at)).err()
}

/// Why a command may not run, in Redis's order of checks.
pub(crate) fn objection(call: &Call<'_>) -> Option<Objection> {
    let spec = call.spec;
    if !spec.flags.contains(Flags::NO_AUTH) && access::needs_auth(call.shard, call.connection) {
        return Some(Objection::NotAuthenticated);
    }
    let state = call.connection.state.borrow();
    if spec.flags.contains(Flags::NO_MULTI) && state.transaction.is_some() {
        return Some(Objection::InTransaction);
    }
    if matches!(
        spec.id,
        CommandId::CarillonSubscribe
            | CommandId::CarillonAfter
            | CommandId::CarillonBookmark
            | CommandId::CarillonJoined
            | CommandId::CarillonScript
    ) && call.connection.relay.get().is_some()
    {
        // The relay restores the connection of its client. The handler checks the rights to subscriptions and scripts.
        return None;
    }
    if let Some(denied) = denial(call) {
        return Some(Objection::Denied(denied));
    }
    let is_refused = !allowed_while_subscribed(spec.id)
        && state.protocol == Protocol::Resp2
        && call.shard.hub.borrow().counts(call.connection.seat).any();
    is_refused.then_some(Objection::Subscribed)
}

fn allowed_while_subscribed(id: CommandId) -> bool {
    matches!(
        id,
        CommandId::Subscribe
            | CommandId::Psubscribe
            | CommandId::Ssubscribe
            | CommandId::Unsubscribe
            | CommandId::Punsubscribe
            | CommandId::Sunsubscribe
            | CommandId::Ping
            | CommandId::Quit
            | CommandId::Reset
    )
}
