//! Runs the commands of EXEC.
//!
//! If a transaction watches or uses keys, one entry of the log has the watch, the changes, the scripts and the messages. They all take effect,
//! or none does. Commands that only concern this node or this connection, such as PING, run after that entry, each in its place in the reply.

use std::sync::atomic::Ordering;

use carillon_keys::{KeyError, NOSCRIPT, Proposal, Rules, Watched};
use carillon_proto::{
    command::CommandId as Id,
    resp::{Fields, FrameScanner, OwnedRequest},
    session::UNKNOWN_OUTCOME,
};

use crate::{
    Shard,
    command::{
        dispatch::{Call, Flow},
        handlers::{self, encoded, keys},
        pipeline::reply_bytes,
        precheck::denial,
        script::{self, Wanted},
    },
    connection::{
        Connection,
        in_flight::Kind,
        reader::Reader,
        state::{Executing, Queued, Transaction},
    },
    observe::monitor,
};

/// A transaction that may have to wait before its entry of the log.
#[derive(Debug)]
pub(crate) struct Commit {
    transaction: Transaction,
    watched: Vec<Watched>,
}

/// Where a command of such a transaction runs.
enum Step {
    /// In the log, as it is.
    InLog,
    /// In the log for the further commands, and afterwards for the connection: SELECT.
    Twice,
    /// In the log, as this EVAL.
    Script(OwnedRequest),
    /// After the log, unless it has its reply already.
    Later,
}

/// The steps of a transaction, and what follows from them.
#[derive(Default)]
struct Plan {
    steps: Vec<Step>,
    uses_keys: bool,
    publishes: bool,
    /// Why it cannot be atomic.
    objection: Option<String>,
}

/// Runs a transaction, or leaves it to the connection's task.
pub(crate) fn begin(call: &Call<'_>, transaction: Transaction, watched: Vec<Watched>) -> Flow {
    let Call { shard, connection, .. } = *call;
    let mut calls = transaction.queued.iter().map(|queued| Call::queued(shard, connection, queued));
    if calls.len() > 0 && calls.clone().all(|call| call.spec.is_about_keys() && denial(&call).is_none()) {
        propose(shard, connection, Kind::Change, calls.map(|call| (call, None)).collect(), watched);
    } else if watched.is_empty() && !calls.any(|call| call.spec.is_about_keys() || runs_script(&call)) {
        run_one_by_one(shard, connection, transaction);
    } else {
        return Flow::Commit(Commit { transaction, watched });
    }
    Flow::Continue
}

/// Replies with the header of the array. The connection then runs the queued commands before anything else, and their replies become its elements.
fn run_one_by_one(shard: &Shard, connection: &Connection, Transaction { queued, held, .. }: Transaction) {
    connection.reply(shard, |reply| reply.array(queued.len()));
    connection.hold_messages(shard);
    connection.state.borrow_mut().executing = Some(Executing { left: queued.into(), held });
}

/// Runs a transaction that has more than commands about keys, or watches keys.
pub(crate) async fn commit(reader: &Reader<'_>, Commit { mut transaction, watched }: Commit) {
    let (shard, connection) = (reader.shard, reader.connection);
    let mut plan = Plan::of(reader, &mut transaction.queued).await;
    if !plan.uses_keys && watched.is_empty() {
        return run_one_by_one(shard, connection, transaction);
    }
    keys::learn_rules(shard, connection).await;
    let is_repeated = connection.state.borrow().repeated_by() > 0;
    if shard.node.keys.rules() < Rules::Fifth {
        plan.fit_to_older_nodes(connection, &transaction.queued, is_repeated);
    }
    if let Some(objection) = plan.objection {
        return connection
            .reply_error(shard, format!("EXECABORT Transaction discarded because of: {objection}"));
    }
    // Other transactions share entries of the log with the requests around them. The stored reply to a repeated one needs a check.
    let is_whole = !is_repeated
        && !plan.steps.is_empty()
        && !plan.steps.iter().any(|step| matches!(step, Step::Later | Step::Twice));
    if !is_whole {
        script::wait_until_answered(reader).await;
    }
    if plan.publishes {
        script::wait_before_messages_in_log(reader).await;
    }
    let in_log = transaction.queued.iter().zip(&plan.steps).filter_map(|(queued, step)| match step {
        Step::InLog | Step::Twice => Some((Call::queued(shard, connection, queued), None)),
        Step::Script(request) => Some((Call::queued(shard, connection, queued), Some(request))),
        Step::Later => None,
    });
    let kind = if is_whole { Kind::Change } else { Kind::Commit };
    if connection.is_closing() || !propose(shard, connection, kind, in_log.collect(), watched) || is_whole {
        return;
    }
    script::wait_until_answered(reader).await;
    if let Some(reply) = connection.committed.take() {
        finish(reader, transaction, &plan.steps, &reply);
    }
}

fn runs_script(call: &Call<'_>) -> bool {
    matches!(call.spec.id, Id::Eval | Id::EvalRo | Id::Evalsha | Id::EvalshaRo)
}

impl Plan {
    /// Also gives a script that cannot run its error.
    async fn of(reader: &Reader<'_>, all: &mut [Queued]) -> Self {
        let mut plan = Self::default();
        for queued in all {
            let call = Call::queued(reader.shard, reader.connection, queued);
            let step = match call.spec.id {
                _ if denial(&call).is_some() => Ok(Step::Later),
                _ if runs_script(&call) => plan.add_script(reader, &call).await,
                Id::Select => Ok(Step::Twice),
                _ if call.spec.is_about_keys() || call.spec.publishes() => {
                    plan.uses_keys |= call.spec.is_about_keys();
                    plan.publishes |= call.spec.publishes();
                    Ok(Step::InLog)
                }
                // After the entry, a subscription would miss messages, and a login would come too late for the rights.
                Id::Subscribe | Id::Psubscribe | Id::Ssubscribe | Id::Auth | Id::Hello => {
                    let name = call.spec.name;
                    plan.objection = Some(format!(
                        "ERR '{name}' cannot be atomic together with keys; send it before MULTI"
                    ));
                    Ok(Step::Later)
                }
                // A later EVALSHA needs it now.
                Id::ScriptLoad => {
                    let _ = reader.shard.node.scripts.load(call.arg(2));
                    Ok(Step::Later)
                }
                _ => Ok(Step::Later),
            };
            plan.steps.push(step.unwrap_or_else(|text| {
                let protocol = reader.connection.state.borrow().protocol;
                queued.reply = Some(encoded(protocol, |reply| reply.error(text)).into());
                Step::Later
            }));
        }
        plan
    }

    async fn add_script(&mut self, reader: &Reader<'_>, call: &Call<'_>) -> Result<Step, String> {
        let Wanted { source, keys, args, is_read_only } = handlers::script::wanted(call)?;
        let Some(script) = script::find(reader, source).await else {
            // Only the log knows whether the previous node has run it.
            self.uses_keys |= call.connection.state.borrow().repeated_by() > 0;
            return Err(NOSCRIPT.to_owned());
        };
        if !script.uses_keys() && !script.publishes() {
            return Ok(Step::Later);
        }
        self.uses_keys |= script.uses_keys();
        self.publishes |= script.publishes();
        match keys::script_request(call.connection, &script, (&keys, &args), is_read_only) {
            Ok(request) => Ok(Step::Script(request)),
            Err(denied) => {
                self.objection = Some(denied.to_owned());
                Ok(Step::Later)
            }
        }
    }

    /// Until all nodes are upgraded, the log has no PUBLISH and no SELECT. This node then publishes after the entry.
    fn fit_to_older_nodes(&mut self, connection: &Connection, all: &[Queued], is_repeated: bool) {
        for (step, queued) in self.steps.iter_mut().zip(all) {
            if queued.spec.publishes() {
                *step = Step::Later;
            } else if queued.spec.id == Id::Select {
                self.objection =
                    Some(KeyError::NeedsUpgrade("SELECT in a transaction with keys").to_string());
            }
        }
        // An older node may have begun to run the commands one by one. With the number of the first, the log notices that.
        if let Some((movable, first)) = connection.state.borrow_mut().movable.as_mut().zip(all.first())
            && is_repeated
        {
            movable.numbering.run_queued(first.number);
        }
    }
}

/// Proposes these commands, each with another request if it is a script. Returns false if the client has got an error instead.
fn propose(
    shard: &Shard,
    connection: &Connection,
    kind: Kind,
    commands: Vec<(Call<'_>, Option<&OwnedRequest>)>,
    watched: Vec<Watched>,
) -> bool {
    let stats = shard.stats();
    stats.commands.add(commands.len() as u64);
    for (call, _) in &commands {
        stats.by_command.of(call.spec.id).calls.add(1);
        if shard.node.monitors.load(Ordering::Relaxed) > 0 {
            monitor::show(call);
        }
    }
    let result_bytes = commands.iter().map(|(call, _)| reply_bytes(call)).sum();
    let requests =
        commands.into_iter().map(|(call, script)| script.map_or(call.request, OwnedRequest::as_request));
    let bytes = requests.clone().map(keys::change_bytes).sum();
    connection.propose(shard, kind, (bytes, result_bytes), |me, number| Proposal {
        message_bytes_max: Some(shard.node.settings.argument_bytes_max as u64),
        ..Proposal::transaction(me, number, requests, watched)
    })
}

/// Gives the commands of the log their parts of its reply, and runs the others.
fn finish(reader: &Reader<'_>, mut transaction: Transaction, steps: &[Step], reply: &[u8]) {
    let (shard, connection) = (reader.shard, reader.connection);
    if matches!(reply, [b'-' | b'_', ..] | b"*-1\r\n") {
        return connection.reply(shard, |encoder| encoder.encoded(reply));
    }
    let in_log = transaction.queued.iter_mut().zip(steps).filter(|(_, step)| !matches!(step, Step::Later));
    let (in_log, mut rest): (Vec<_>, _) = (in_log.collect(), Fields(reply));
    // A stored reply can be that of a node that had another plan.
    if rest.aggregate().or(reply.is_empty().then_some(0)) != Some(in_log.len()) {
        return connection.reply_error(shard, UNKNOWN_OUTCOME);
    }
    for (queued, step) in in_log {
        let len = FrameScanner::default().scan(rest.0).ok().flatten().unwrap_or_default();
        queued.reply = rest.0.split_off(..len).filter(|_| !matches!(step, Step::Twice)).map(Into::into);
    }
    run_one_by_one(shard, connection, transaction);
}
