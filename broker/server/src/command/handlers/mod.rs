//! The command handlers, by topic.

mod acl;
mod carillon;
mod client;
mod cluster;
mod config;
mod describe;
mod info;
pub(crate) mod keys;
mod maintenance;
mod pubsub;
pub(crate) mod script;
mod sentinel;
mod session;
mod subscribe;
mod transaction;

use carillon_hub::{ChannelKind, Message, SubscriptionKind as Kind};
use carillon_proto::{command::CommandId as Id, notice::Notice};

pub(crate) use crate::command::handlers::carillon::confirm_replies;
pub(crate) use crate::command::handlers::client::{describe as describe_client, encoded};
pub(crate) use crate::command::handlers::sentinel::run as run_on_sentinel_port;

use crate::command::{
    dispatch::{Call, Flow},
    oversized,
};

/// Runs a command with the right number of arguments.
pub(crate) fn run(call: &Call<'_>) -> Flow {
    match call.spec.id {
        Id::Publish => publish(call, ChannelKind::Channel),
        Id::Spublish => publish(call, ChannelKind::Shard),
        Id::Subscribe => subscribe::subscribe(call, Kind::Channel),
        Id::Psubscribe => subscribe::subscribe(call, Kind::Pattern),
        Id::Ssubscribe => subscribe::subscribe(call, Kind::ShardChannel),
        Id::Unsubscribe => subscribe::unsubscribe(call, Kind::Channel),
        Id::Punsubscribe => subscribe::unsubscribe(call, Kind::Pattern),
        Id::Sunsubscribe => subscribe::unsubscribe(call, Kind::ShardChannel),
        Id::PubsubChannels => pubsub::channels(call, Kind::Channel),
        Id::PubsubShardchannels => pubsub::channels(call, Kind::ShardChannel),
        Id::PubsubNumsub => pubsub::numsub(call, Kind::Channel),
        Id::PubsubShardnumsub => pubsub::numsub(call, Kind::ShardChannel),
        Id::PubsubNumpat => pubsub::numpat(call),
        Id::Ping => session::ping(call),
        Id::Echo => call.reply(|reply| reply.bulk(call.arg(1))),
        Id::Hello => session::hello(call),
        Id::Auth => session::auth(call),
        Id::AclCat => acl::cat(call),
        Id::AclDeluser => acl::deluser(call),
        Id::AclDryrun => acl::dryrun(call),
        Id::AclGenpass => acl::genpass(call),
        Id::AclGetuser => acl::getuser(call),
        Id::AclList => acl::list(call),
        Id::AclLoad => acl::load(call),
        Id::AclLog => acl::log(call),
        Id::AclSave => acl::save(call),
        Id::AclSetuser => acl::setuser(call),
        Id::AclUsers => acl::users(call),
        Id::AclWhoami => acl::whoami(call),
        Id::CarillonAfter => carillon::after(call),
        Id::CarillonBookmark => crate::resume::bookmarks::run(call),
        Id::CarillonBridges => carillon::bridges(call),
        Id::CarillonConfirm => call.error("ERR CARILLON CONFIRM needs a session, a number and a period"),
        Id::CarillonPublisher => carillon::publisher(call),
        Id::CarillonCluster => carillon::cluster(call),
        Id::CarillonHome => carillon::home(call),
        Id::CarillonHost => carillon::host(call),
        Id::CarillonJoined => carillon::joined(call),
        Id::CarillonLink => crate::link::begin(call),
        Id::CarillonRelay => carillon::relay(call),
        Id::CarillonScript => carillon::script(call),
        Id::CarillonSession => carillon::session(call),
        Id::CarillonSubscribe => carillon::subscribe(call),
        Id::Select => session::select(call),
        Id::Quit => session::quit(call),
        Id::Reset => session::reset(call),
        Id::ClientId => call.reply(|reply| reply.integer(call.connection.id)),
        Id::ClientGetname => client::getname(call),
        Id::ClientSetname => client::setname(call),
        Id::ClientSetinfo => client::setinfo(call),
        Id::ClientInfo => client::info(call),
        Id::ClientList => client::list(call),
        Id::ClientKill => client::kill(call),
        Id::ClientNoEvict | Id::ClientNoTouch => client::on_or_off(call),
        Id::ClientPause => client::pause(call),
        Id::ClientTracking => maintenance::tracking(call),
        Id::ClientTrackinginfo => maintenance::trackinginfo(call),
        Id::ClientGetredir => call.reply(|reply| reply.integer(-1)),
        Id::ClientUnblock => client::unblock(call),
        Id::ClientUnpause => client::unpause(call),
        Id::ClientReply => client::reply(call),
        Id::Asking
        | Id::ClusterCountFailureReports
        | Id::ClusterCountkeysinslot
        | Id::ClusterGetkeysinslot
        | Id::ClusterInfo
        | Id::ClusterKeyslot
        | Id::ClusterLinks
        | Id::ClusterMyid
        | Id::ClusterMyshardid
        | Id::ClusterNodes
        | Id::ClusterReplicas
        | Id::ClusterShards
        | Id::ClusterSlaves
        | Id::ClusterSlots
        | Id::Readonly
        | Id::Readwrite => cluster::run(call, call.spec.id),
        Id::Info => info::info(call),
        Id::Time => info::time(call),
        Id::Role => info::role(call),
        Id::Command | Id::CommandInfo => describe::info(call),
        Id::CommandCount => describe::count(call),
        Id::CommandDocs => describe::docs(call),
        Id::CommandList => describe::list(call),
        Id::CommandGetkeys => describe::getkeys(call),
        Id::ConfigGet => config::get(call),
        Id::ConfigSet => config::set(call),
        Id::ConfigResetstat => config::resetstat(call),
        Id::Multi => transaction::multi(call),
        Id::Exec => transaction::exec(call),
        Id::Discard => transaction::discard(call),
        Id::Watch => transaction::watch(call),
        Id::Unwatch => transaction::unwatch(call),
        Id::Monitor => session::monitor(call),
        Id::Shutdown => session::shutdown(call),
        Id::Eval | Id::EvalRo | Id::Evalsha | Id::EvalshaRo => script::eval(call),
        Id::ScriptExists => script::script_exists(call),
        Id::ScriptFlush => script::script_flush(call),
        Id::ScriptKill => call.error("NOTBUSY No scripts in execution right now."),
        Id::ScriptLoad => script::script_load(call),
        Id::SlowlogGet => maintenance::slowlog_get(call),
        Id::LatencyDoctor => maintenance::latency_doctor(call),
        Id::LatencyGraph => maintenance::latency_graph(call),
        Id::MemoryStats => maintenance::memory_stats(call),
        Id::MemoryUsage => maintenance::memory_usage(call),
        Id::Wait => maintenance::wait(call),
        Id::FunctionFlush => session::flush(call, 2, "ERR FUNCTION FLUSH only supports SYNC|ASYNC option"),
        Id::AclHelp
        | Id::ClientHelp
        | Id::ClusterHelp
        | Id::CommandHelp
        | Id::ConfigHelp
        | Id::LatencyHelp
        | Id::MemoryHelp
        | Id::ModuleHelp
        | Id::ObjectHelp
        | Id::PubsubHelp
        | Id::ScriptHelp
        | Id::SlowlogHelp
        | Id::XinfoHelp => describe::help(call),
        _ if call.spec.is_about_keys() => keys::run(call),
        _ => maintenance::fixed(call),
    }
}

/// [PUBLISH](https://redis.io/docs/latest/commands/publish/) and [SPUBLISH](https://redis.io/docs/latest/commands/spublish/) never
/// return an error, because it would end a Socket.IO server.
fn publish(call: &Call<'_>, kind: ChannelKind) -> Flow {
    let message = Message { kind, channel: call.arg(1), payload: call.arg(2) };
    if let Some(Notice::TooLong { kind, channel, bytes }) = Notice::of(message) {
        return oversized::publish(call, message, (kind, channel), bytes);
    }
    call.connection.publish(call.shard, message, call.publication);
    Flow::Continue
}

/// Appends `bytes` in double quotes, with escapes for unprintable ones.
pub(crate) fn quote(line: &mut Vec<u8>, bytes: &[u8]) {
    line.push(b'"');
    for &byte in bytes {
        match byte {
            b'"' | b'\\' => line.extend_from_slice(&[b'\\', byte]),
            b'\n' => line.extend_from_slice(b"\\n"),
            b'\r' => line.extend_from_slice(b"\\r"),
            b'\t' => line.extend_from_slice(b"\\t"),
            0x07 => line.extend_from_slice(b"\\a"),
            0x08 => line.extend_from_slice(b"\\b"),
            b' '..=b'~' => line.push(byte),
            _ => line.extend_from_slice(format!("\\x{byte:02x}").as_bytes()),
        }
    }
    line.push(b'"');
}
