//! [MULTI and EXEC](https://redis.io/docs/latest/develop/using-commands/transactions/). By default,
//! redis-py's pipelines publish in transactions.

use crate::{
    command::{
        dispatch::{Call, Flow},
        transaction,
    },
    connection::state::Transaction,
};

pub(super) fn multi(call: &Call<'_>) -> Flow {
    if call.connection.state.borrow().transaction.is_some() {
        return call.error("ERR MULTI calls can not be nested");
    }
    call.connection.state.borrow_mut().transaction = Some(Transaction::new(call.shard.memory_account.part()));
    call.ok()
}

pub(super) fn exec(call: &Call<'_>) -> Flow {
    let Some(transaction) = call.connection.state.borrow_mut().transaction.take() else {
        return call.error("ERR EXEC without MULTI");
    };
    let watched = std::mem::take(&mut call.connection.state.borrow_mut().watched);
    if transaction.has_failed {
        return call.error("EXECABORT Transaction discarded because of previous errors.");
    }
    transaction::begin(call, transaction, watched)
}

pub(super) fn discard(call: &Call<'_>) -> Flow {
    if call.connection.state.borrow_mut().transaction.take().is_none() {
        return call.error("ERR DISCARD without MULTI");
    }
    call.connection.state.borrow_mut().watched.clear();
    call.ok()
}

pub(super) fn watch(call: &Call<'_>) -> Flow {
    if call.connection.state.borrow().transaction.is_some() {
        return call.error("ERR WATCH inside MULTI is not allowed");
    }
    super::keys::watch(call)
}

pub(super) fn unwatch(call: &Call<'_>) -> Flow {
    call.connection.state.borrow_mut().watched.clear();
    call.ok()
}
