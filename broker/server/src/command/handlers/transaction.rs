//! [MULTI and EXEC](https://redis.io/docs/latest/develop/using-commands/transactions/). By default,
//! redis-py's pipelines publish in transactions.

use carillon_proto::session::UNKNOWN_OUTCOME;

use crate::{
    command::{
        dispatch::{Call, Flow},
        handlers::keys,
    },
    connection::state::{Executing, Queued, Transaction},
};

pub(super) fn multi(call: &Call<'_>) -> Flow {
    if call.connection.state.borrow().transaction.is_some() {
        return call.error("ERR MULTI calls can not be nested");
    }
    call.connection.state.borrow_mut().transaction = Some(Transaction::new(call.shard.memory_account.part()));
    call.ok()
}

/// Replies with the header of the array. The connection then runs the queued commands before anything else,
/// and their replies become its elements.
pub(super) fn exec(call: &Call<'_>) -> Flow {
    let Some(transaction) = call.connection.state.borrow_mut().transaction.take() else {
        return call.error("ERR EXEC without MULTI");
    };
    let watched = call.connection.state.borrow_mut().end_watch();
    if transaction.has_failed {
        return call.error("EXECABORT Transaction discarded because of previous errors.");
    }
    if let Some(flow) = keys::run_together(call, &transaction.queued, &watched) {
        return flow;
    }
    let mut changes = transaction.queued.iter().filter(|queued| queued.spec.changes_keys());
    let refusal =
        |queued: &Queued| call.shard.node.keys.read(|keys| keys.refusal(queued.request.as_request()));
    match (keys::are_unchanged(call, &watched), changes.find_map(refusal)) {
        (true, None) => {}
        // The log does not record this decision, and the previous node may have made another.
        _ if call.connection.state.borrow().repeated_by() > 0 && !transaction.queued.is_empty() => {
            return call.error(UNKNOWN_OUTCOME);
        }
        (false, _) => {
            return call.reply(|reply| {
                reply.null_array();
            });
        }
        (true, Some(error)) => {
            return call.error(format!("EXECABORT Transaction discarded because of: {error}"));
        }
    }
    let flow = call.reply(|reply| reply.array(transaction.queued.len()));
    call.connection.hold_messages(call.shard);
    let Transaction { queued, held, .. } = transaction;
    call.connection.state.borrow_mut().executing = Some(Executing { left: queued.into(), held });
    flow
}

pub(super) fn discard(call: &Call<'_>) -> Flow {
    if call.connection.state.borrow_mut().transaction.take().is_none() {
        return call.error("ERR DISCARD without MULTI");
    }
    call.connection.state.borrow_mut().end_watch();
    call.ok()
}

pub(super) fn watch(call: &Call<'_>) -> Flow {
    if call.connection.state.borrow().transaction.is_some() {
        return call.error("ERR WATCH inside MULTI is not allowed");
    }
    keys::watch(call)
}

pub(super) fn unwatch(call: &Call<'_>) -> Flow {
    call.connection.state.borrow_mut().end_watch();
    call.ok()
}
