//! Limits for requests with many arguments. A request of a few MiB can have a million. Without limits it
//! would block all other clients, and use all memory if each argument of 10 bytes gets a reply of 10 KiB.

use std::collections::VecDeque;

use carillon_proto::command::CommandId as Id;

use crate::{
    command::dispatch::Call,
    connection::state::{Executing, Queued},
};

/// Limit for most commands: the reply to an argument can be a thousand times as long.
const MOST_MAX: usize = 1024;

/// Limit for names of NUMSUB, keys, rules of a user and arguments of a script: their replies are hardly longer than
/// the request.
const LISTS_MAX: usize = 64 * 1024;

/// Limit for CARILLON SUBSCRIBE: twice the origins that a position may name, and as many names. A client with more names
/// sends several commands.
const RESUME_MAX: usize = 4 * 1024;

/// Names that are subscribed or unsubscribed before other connections get their turn.
const PIECE_LEN: usize = 1024;

/// The error if a request has too many arguments.
pub(crate) fn objection(call: &Call<'_>) -> Option<String> {
    let (spec, len) = (call.spec, call.len() - 1);
    if len <= MOST_MAX || is_list_of_subscriptions(spec.id) {
        return None;
    }
    let max = match spec.id {
        _ if spec.takes_list => LISTS_MAX,
        Id::CarillonSubscribe => RESUME_MAX,
        _ => MOST_MAX,
    };
    let name = spec.name;
    (len > max)
        .then(|| format!("ERR '{name}' has {len} arguments, above the limit of {max}; send several commands"))
}

/// Commands that treat each argument like a separate command.
fn is_list_of_subscriptions(id: Id) -> bool {
    matches!(
        id,
        Id::Subscribe
            | Id::Psubscribe
            | Id::Ssubscribe
            | Id::Unsubscribe
            | Id::Punsubscribe
            | Id::Sunsubscribe
    )
}

/// Splits a long list of subscriptions. The connection runs the parts before anything else, like the commands
/// of EXEC, and other connections get their turn in between. Returns false if the request can run as it is.
pub(crate) fn take_apart(call: &Call<'_>) -> bool {
    if call.len() - 1 <= PIECE_LEN || !is_list_of_subscriptions(call.spec.id) {
        return false;
    }
    let pieces: Vec<_> = call
        .request
        .pieces(PIECE_LEN)
        .map(|request| Queued { spec: call.spec, request, publication: None, number: 0, reply: None })
        .collect();
    let mut state = call.connection.state.borrow_mut();
    let new = || Executing { left: VecDeque::new(), held: call.shard.memory_account.part() };
    let executing = state.executing.get_or_insert_with(new);
    executing.held.set(executing.held.get() + pieces.iter().map(Queued::bytes).sum::<usize>());
    pieces.into_iter().rev().for_each(|piece| executing.left.push_front(piece));
    true
}
