//! The leader's answers. Most need a write to the log: [`answer`] starts it, and [`finish`] gets its result.

use carillon_keys::{Batch, Proposal, Rules};
use carillon_proto::peer::{
    DoneReply, JoinReply, JoinRequest, KeysReply, KeysRequest, Refusal, UsersReply, UsersRequest, VERSION,
    ViewChangeRequest, reply, request,
};
use carillon_raft::{Command, EncodedBatch, Member, Outcome, WriteError, lost_entries};
use prost::Message as _;

use super::{
    Admission, Authority, Context, Facts, Leader, LogChange, Output, PendingWrite, Purpose, Views,
    authority::FIRST_CHANGE_AFTER, majority,
};

/// Answers a request, or starts the write that it needs.
pub(super) fn answer<A>(
    leader: Option<&mut Leader>,
    (views, admission, authority): (&Views, &mut Admission, &mut Authority),
    asker: A,
    request: request::Kind,
    cx: &mut Context<'_, A>,
) {
    let Some(leader) = leader else {
        return cx.outputs.push(refuse(asker, not_leader(cx)));
    };
    let output = match request {
        request::Kind::Lease(request) => Output::Reply(
            asker,
            leader.grant(request, views, cx).map_or_else(reply::Kind::Refusal, reply::Kind::Lease),
        ),
        request::Kind::Accuse(report) => {
            leader.note_lag(&report, &cx.facts.state.view, cx.facts.now);
            Output::Reply(asker, reply::Kind::Done(DoneReply::default()))
        }
        request::Kind::Join(request) => match admit(request, cx) {
            Ok(command) => write(command, Purpose::Admit(asker)),
            Err(refusal) => refuse(asker, refusal),
        },
        request::Kind::Enter(request) => {
            let (key, log_end) = ((request.node, request.incarnation), request.log_end);
            match enter(leader, request, cx) {
                Ok(command) => write(command, Purpose::Enter { asker, key, log_end }),
                Err(refusal) => refuse(asker, refusal),
            }
        }
        request::Kind::Leave(ViewChangeRequest { node, incarnation, is_fenced: true, .. }) => {
            write(Command::Leave { node, incarnation, by_itself: false }, Purpose::Leave(asker))
        }
        request::Kind::Leave(request @ ViewChangeRequest { node, incarnation, .. }) => {
            match leader.let_leave(&request, cx) {
                Ok(()) => write(Command::Leave { node, incarnation, by_itself: true }, Purpose::Leave(asker)),
                Err(refusal) => refuse(asker, refusal),
            }
        }
        request::Kind::Keys(request) if request.batch.is_empty() => read(asker, authority, cx.facts),
        request::Kind::Keys(_) if cx.facts.now < leader.leases().started() + FIRST_CHANGE_AFTER => {
            refuse(asker, Refusal::temporary("the previous leader may still answer reads"))
        }
        request::Kind::Keys(request) => match change_keys(&request, leader, admission, cx) {
            Ok(command) => {
                authority.begin_change();
                write(command, Purpose::Keys { asker, now_ms: cx.facts.unix_ms, bytes: request.batch.len() })
            }
            Err(why) => refuse(asker, Refusal::temporary(why)),
        },
        request::Kind::Users(request) => match change_users(&request) {
            Ok(command) => write(command, Purpose::Users(asker)),
            Err(refusal) => refuse(asker, refusal),
        },
        _ => refuse(asker, Refusal::lasting("the leader does not answer this request")),
    };
    cx.outputs.push(output);
}

/// Continues after a write. This node may no longer be the leader.
pub(super) fn finish<A>(
    leader: Option<&mut Leader>,
    (admission, authority): (&mut Admission, &mut Authority),
    purpose: Purpose<A>,
    result: Result<Outcome, WriteError>,
    cx: &mut Context<'_, A>,
) {
    let Facts { state, role, .. } = *cx.facts;
    let output = match purpose {
        Purpose::Admit(asker) => match result {
            Ok(Outcome::Admitted(node)) => {
                tracing::info!(node, name = state.name_of(node), "admitted a new member");
                Output::Write(LogChange::AddLearner(node), PendingWrite(Purpose::Replicate(asker, node)))
            }
            Ok(outcome) => refuse(asker, Refusal::temporary(outcome.to_string())),
            Err(error) => refuse(asker, Refusal::temporary(error.to_string())),
        },
        // If this write has failed, the autopilot repeats it.
        Purpose::Replicate(asker, node) => {
            let others = state.members.iter().filter(|(member, _)| **member != node);
            let addrs = others.map(|(_, member)| member.addr.clone()).collect();
            let cluster_id = cx.settings.cluster_id.clone();
            Output::Reply(asker, reply::Kind::Join(JoinReply { cluster_id, node, addrs }))
        }
        Purpose::Enter { asker, key: (node, incarnation), log_end } => {
            leader.into_iter().for_each(|leader| leader.end_entry(node, role.last_log_index));
            // A new leader has now applied the reports to earlier ones. Reports in its memory can be newer than the request.
            let durable = state.durable.get(&node).filter(|_| node != cx.settings.node);
            match durable.and_then(|durable| lost_entries(node, log_end, *durable)) {
                Some(reason) => write(
                    Command::Leave { node, incarnation, by_itself: false },
                    Purpose::Reject { asker, node, reason },
                ),
                None => view_changed(asker, result, cx.facts),
            }
        }
        Purpose::Reject { asker, node, reason } => refuse(asker, older_disk(node, reason)),
        Purpose::Leave(asker) => view_changed(asker, result, cx.facts),
        Purpose::Keys { asker, now_ms, bytes } => {
            let rest_percent = leader.map_or(0, |leader| leader.rest_percent(cx.facts.now));
            let (index, output) = index_reply(asker, result, now_ms, rest_percent);
            admission.end(bytes, index.unwrap_or_default());
            authority.end_change(index, cx.facts.now);
            output
        }
        Purpose::Read { asker, now_ms, began } => {
            let (index, output) = index_reply(asker, result, now_ms, 0);
            index.into_iter().for_each(|index| authority.confirm(began, index));
            output
        }
        Purpose::Users(asker) => match result {
            Ok(Outcome::UsersChanged { revision, removed }) => {
                Output::Reply(asker, reply::Kind::Users(UsersReply { revision, removed }))
            }
            Ok(outcome) => refuse(asker, Refusal::lasting(outcome.to_string())),
            Err(WriteError::Refused(text)) => refuse(asker, Refusal::lasting(text)),
            // The client repeats the request, and the next leader knows the result.
            Err(error) => refuse(asker, Refusal::temporary(error.to_string())),
        },
        Purpose::Round { term } => {
            if let Some(leader) = leader.filter(|_| term == role.term) {
                leader.end_duty(result, cx);
            }
            return;
        }
        Purpose::Probe => return leader.into_iter().for_each(|leader| leader.end_probe(result.is_ok())),
    };
    cx.outputs.push(output);
}

/// The answer of a node that is not the leader. It contains the leader's address, if that is known.
fn not_leader<A>(Context { settings, facts, .. }: &Context<'_, A>) -> Refusal {
    let lost = majority::report(settings.node, &settings.name, facts);
    // Raft keeps the last leader until another is elected.
    let leader = facts.role.leader.filter(|leader| lost.is_none() || facts.links.contains_key(leader));
    match leader.and_then(|leader| facts.state.members.get(&leader)) {
        Some(leader) => {
            Refusal { leader_addr: leader.addr.clone(), ..Refusal::temporary("another node is the leader") }
        }
        None => {
            Refusal::temporary(lost.map_or_else(|| "no leader is known".to_owned(), |lost| lost.to_string()))
        }
    }
}

fn admit<A>(JoinRequest { name, addr }: JoinRequest, cx: &Context<'_, A>) -> Result<Command, Refusal> {
    // A leader that has just lost its majority still counts as the leader, but its information is outdated.
    if let Some(lost) = majority::report(cx.settings.node, &cx.settings.name, cx.facts) {
        return Err(Refusal::temporary(lost.to_string()));
    }
    let state = cx.facts.state;
    if let Some(taken) = state.named(&name).filter(|taken| state.view.members.contains_key(taken)) {
        return Err(Refusal::temporary(format!(
            "the name '{name}' belongs to node {taken}, which is alive or was a moment ago; give each node its own --name"
        )));
    }
    Ok(Command::Admit { member: Member { name, addr } })
}

/// Adds a node to the view. Rejects one with an older disk, which must join as a new node. Also rejects one that a member of the view cannot
/// reach, or that lacks much of the log: it would have to leave again, and disconnect its clients each time.
fn enter<A>(
    leader: &mut Leader,
    request: ViewChangeRequest,
    cx: &Context<'_, A>,
) -> Result<Command, Refusal> {
    let ViewChangeRequest { node, incarnation, addr, linked, log_end, kept, applied, .. } = request;
    let Facts { state, role, links, logs, keys, .. } = *cx.facts;
    let is_own = node == cx.settings.node;
    if !is_own && let Some(reason) = logs.lost_to_leader(node, role.term, log_end) {
        return Err(older_disk(node, reason));
    }
    let missing = state.view.without_link(node, &linked.nodes);
    if !missing.is_empty() && !state.view.has(node, incarnation) {
        let names: Vec<String> =
            missing.iter().map(|other| format!("node {other} ('{}')", state.name_of(*other))).collect();
        return Err(Refusal::untouched(format!(
            "no link to {}; a node can enter the view when it has a link to each member",
            names.join(" and ")
        )));
    }
    let version = if is_own { VERSION } else { links.get(&node).copied().unwrap_or_default() };
    // Its link can be older than the rules.
    if let Some(refusal) = older_rules(version, keys.rules()).filter(|_| version > 0) {
        return Err(refusal);
    }
    leader.begin_entry(node, applied, cx.facts)?;
    // A node that has just started does not know how far its log is committed, but this leader may have a report. A delayed request can be
    // older than that report.
    let durable = kept.max(logs.durable(node)).min(log_end);
    Ok(Command::Enter { node, incarnation, addr, durable, version })
}

/// Says how far a node must have applied the log before its clients read.
fn read<A>(asker: A, authority: &Authority, facts: &Facts<'_>) -> Output<A> {
    let now_ms = facts.unix_ms;
    match authority.get(facts) {
        Some(known) => {
            Output::Reply(asker, reply::Kind::Keys(KeysReply { index: known.index, now_ms, rest_percent: 0 }))
        }
        None => Output::Write(
            LogChange::ReadIndex,
            PendingWrite(Purpose::Read { asker, now_ms, began: facts.now }),
        ),
    }
}

/// The index of a successful request about keys, and the answer.
fn index_reply<A>(
    asker: A,
    result: Result<Outcome, WriteError>,
    now_ms: u64,
    rest_percent: u64,
) -> (Option<u64>, Output<A>) {
    match result {
        Ok(Outcome::At(index)) => {
            (Some(index), Output::Reply(asker, reply::Kind::Keys(KeysReply { index, now_ms, rest_percent })))
        }
        Ok(outcome) => (None, refuse(asker, Refusal::temporary(outcome.to_string()))),
        Err(error) => (None, refuse(asker, Refusal::temporary(error.to_string()))),
    }
}

/// The requests of a node about keys, with the leader's time, the rules, and the sizes that the nodes can hold.
fn change_keys<A>(
    request: &KeysRequest,
    leader: &Leader,
    admission: &mut Admission,
    cx: &Context<'_, A>,
) -> Result<Command, String> {
    let Facts { state, unix_ms, .. } = *cx.facts;
    // This copies no request. An entry that cannot be decoded would stop every node.
    let proposals = Batch::decode(request.batch.clone()).map_err(|error| error.to_string())?.proposals;
    let Proposal { proposer, .. } = proposals.first().ok_or("the batch has no requests")?;
    if !state.view.has(proposer.node, proposer.incarnation) {
        // Every node would ignore them, and the sender would repeat them without a pause.
        return Err("the sender is not in the view".to_owned());
    }
    admission.admit(request.batch.len(), cx.facts.log.applied)?;
    let ((capacity, room), rules) = (leader.sizes(cx.facts), rules(cx).into());
    let batch = Batch { rules, room, ..Batch::new(unix_ms, proposals) }.within(capacity);
    let encoded = if batch.proposals.iter().any(|proposal| proposal.lacks_space) {
        batch.encode_to_vec()
    } else {
        // Protobuf reads two messages in a row as one, which keeps the fields of newer senders. Senders leave the time empty.
        [&Batch { proposals: Vec::new(), ..batch }.encode_to_vec()[..], &request.batch].concat()
    };
    Ok(Command::Keys(EncodedBatch(encoded.into())))
}

/// The newest rules that all members have. An absent member counts with the version with which it last served, so that it can return with that.
fn rules<A>(cx: &Context<'_, A>) -> Rules {
    let Facts { state, links, keys, .. } = *cx.facts;
    let others = state.members.keys().filter(|node| **node != cx.settings.node);
    let oldest = others.filter_map(|node| links.get(node).or(state.versions.get(node))).min();
    keys.rules().max(Rules::of_version(*oldest.unwrap_or(&VERSION)))
}

fn change_users(request: &UsersRequest) -> Result<Command, Refusal> {
    let change = serde_json::from_slice(&request.change)
        .map_err(|error| Refusal::lasting(format!("the change cannot be decoded: {error}")))?;
    Ok(Command::Users { number: request.number, change })
}

/// The refusal for a node with this version of the peer protocol, if it would apply the log wrongly.
pub(crate) fn older_rules(version: u32, rules: Rules) -> Option<Refusal> {
    let release = rules.oldest_release().filter(|_| Rules::of_version(version) < rules)?;
    Some(Refusal::lasting(format!(
        "the keys of this cluster need version {release} or later; upgrade the older node"
    )))
}

fn older_disk(node: u64, reason: String) -> Refusal {
    tracing::error!(node, reason, "rejected a node that asked to enter the view");
    Refusal { is_removed: true, ..Refusal::lasting(reason) }
}

fn view_changed<A>(asker: A, result: Result<Outcome, WriteError>, facts: &Facts<'_>) -> Output<A> {
    match result {
        Ok(_) => Output::Reply(asker, reply::Kind::Done(DoneReply { epoch: facts.state.view.epoch })),
        Err(WriteError::Refused(text)) => {
            refuse(asker, Refusal { is_removed: true, ..Refusal::lasting(text) })
        }
        Err(error) => refuse(asker, Refusal::temporary(error.to_string())),
    }
}

fn write<A>(command: Command, purpose: Purpose<A>) -> Output<A> {
    Output::Write(LogChange::State(command), PendingWrite(purpose))
}

fn refuse<A>(asker: A, refusal: Refusal) -> Output<A> {
    Output::Reply(asker, reply::Kind::Refusal(refusal))
}
