//! The table of commands.

use super::{
    Categories as C, Channels, CommandSpec, Flags as F, KeyAccess as Access, Keys,
    subcommands::{
        ACL, CARILLON, CLIENT, CLUSTER, COMMAND, CONFIG, FUNCTION, LATENCY, MEMORY, MODULE, OBJECT, PUBSUB,
        SCRIPT, SLOWLOG, XINFO,
    },
};

macro_rules! ids {
    ($($id:ident),+ $(,)?) => {
        /// Every command and subcommand that has a handler.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        pub enum CommandId {
            $(#[doc = concat!("`", stringify!($id), "`")] $id,)+
        }

        impl CommandId {
            /// Number of commands and subcommands.
            pub const COUNT: usize = [$(Self::$id),+].len();
        }
    };
}

ids! {
    Acl, AclCat, AclDeluser, AclDryrun, AclGenpass, AclGetuser, AclHelp, AclList, AclLoad, AclLog, AclSave,
    AclSetuser, AclUsers, AclWhoami, Append, Asking, Auth, Carillon, CarillonAfter, CarillonBookmark, CarillonBridges,
    CarillonCluster, CarillonConfirm, CarillonHome, CarillonHost, CarillonJoined, CarillonLink, CarillonPublisher, CarillonRelay, CarillonScript, CarillonSession,
    CarillonSubscribe, Client, ClientGetname, ClientGetredir, ClientHelp, ClientId, ClientInfo, ClientKill, ClientList,
    ClientNoEvict, ClientNoTouch, ClientPause, ClientReply, ClientSetinfo, ClientSetname, ClientTracking,
    ClientTrackinginfo, ClientUnblock, ClientUnpause, Cluster, ClusterCountFailureReports,
    ClusterCountkeysinslot, ClusterGetkeysinslot, ClusterHelp, ClusterInfo, ClusterKeyslot, ClusterLinks,
    ClusterMyid, ClusterMyshardid, ClusterNodes, ClusterReplicas, ClusterShards, ClusterSlaves, ClusterSlots,
    Command, CommandCount, CommandDocs, CommandGetkeys, CommandHelp, CommandInfo, CommandList, Config,
    ConfigGet, ConfigHelp, ConfigResetstat, ConfigSet, Copy, Dbsize, Decr, Decrby, Del, Discard, Echo, Eval,
    EvalRo, Evalsha, EvalshaRo, Exec, Exists, Expire, Expireat, Expiretime, Flushall, Flushdb, Function,
    FunctionFlush, Get, Getdel, Getex, Getrange, Getset, Hello, Incr, Incrby, Incrbyfloat, Info, Keys,
    Latency, LatencyDoctor, LatencyGraph, LatencyHelp, LatencyHistogram, LatencyHistory, LatencyLatest,
    LatencyReset, Memory, MemoryDoctor, MemoryHelp, MemoryMallocStats, MemoryPurge, MemoryStats, MemoryUsage,
    Mget, Module, ModuleHelp, ModuleList, Monitor, Mset, Msetnx, Multi, Object, ObjectEncoding, ObjectHelp,
    Persist, Pexpire, Pexpireat, Pexpiretime, Ping, Psetex, Psubscribe, Pttl, Publish, Pubsub, PubsubChannels,
    PubsubHelp, PubsubNumpat, PubsubNumsub, PubsubShardchannels, PubsubShardnumsub, Punsubscribe, Quit,
    Randomkey, Readonly, Readwrite, Rename, Renamenx, Reset, Role, Scan, Script, ScriptExists, ScriptFlush,
    ScriptHelp, ScriptKill, ScriptLoad, Select, Set, Setex, Setnx, Setrange, Shutdown, Slowlog, SlowlogGet,
    SlowlogHelp, SlowlogLen, SlowlogReset, Spublish, Ssubscribe, Strlen, Subscribe, Substr, Sunsubscribe,
    Time, Touch, Ttl, Type, Unlink, Unsubscribe, Unwatch, Wait, Watch, Xadd, Xdel, Xinfo, XinfoGroups,
    XinfoHelp, XinfoStream, Xlen, Xrange, Xread, Xrevrange, Xsetid, Xtrim,
}

/// The command called `name`, in any case.
pub fn find(name: &[u8]) -> Option<&'static CommandSpec> {
    // No command has a longer name.
    let mut lower = [0; NAME_LEN_MAX];
    lower.get_mut(..name.len())?.copy_from_slice(name);
    lower.make_ascii_lowercase();
    let at = PADDED_NAMES.binary_search(&u128::from_be_bytes(lower)).ok()?;
    // The name itself can end with zeros.
    Some(&COMMANDS[at]).filter(|spec| spec.name.len() == name.len())
}

/// The names as numbers in the same order, which take one comparison each.
static PADDED_NAMES: [u128; COMMANDS.len()] = {
    let (mut numbers, mut at) = ([0; COMMANDS.len()], 0);
    while at < numbers.len() {
        let (name, mut padded) = (COMMANDS[at].name.as_bytes(), [0; NAME_LEN_MAX]);
        padded.split_at_mut(name.len()).0.copy_from_slice(name);
        numbers[at] = u128::from_be_bytes(padded);
        at += 1;
    }
    numbers
};

/// The command or subcommand of this full name, such as `client|list`, in any case.
pub fn find_full(name: &[u8]) -> Option<&'static CommandSpec> {
    match name.iter().position(|byte| *byte == b'|') {
        None => find(name),
        Some(bar) => find(&name[..bar])?.subcommand(&name[bar + 1..]),
    }
}

/// Every command, each followed by its subcommands.
pub fn all() -> impl Iterator<Item = &'static CommandSpec> {
    COMMANDS.iter().flat_map(|spec| std::iter::once(spec).chain(spec.subcommands))
}

/// Number of commands, subcommands not counted: COMMAND COUNT.
pub fn count() -> usize {
    COMMANDS.len()
}

const NAME_LEN_MAX: usize = 16;

pub(super) const ALWAYS: F = F::LOADING.and(F::STALE);
pub(super) const SESSION: F = ALWAYS.and(F::NOSCRIPT);
const HANDSHAKE: F = SESSION.and(F::FAST).and(F::NO_AUTH).and(F::ALLOW_BUSY);
const TRANSACTION: F = SESSION.and(F::FAST).and(F::ALLOW_BUSY);
pub(super) const OPERATOR: F = SESSION.and(F::ADMIN);
pub(super) const SUBSCRIBING: F = SESSION.and(F::PUBSUB);
const PUBLISHING: F = ALWAYS.and(F::PUBSUB).and(F::FAST);
pub(super) const ASKING: F = ALWAYS.and(F::PUBSUB);
const RUNNING: F =
    F::NOSCRIPT.and(F::STALE).and(F::SKIP_MONITOR).and(F::NO_MANDATORY_KEYS).and(F::MOVABLE_KEYS);
const STORING: F = F::WRITE.and(F::DENYOOM);

pub(super) const ANY_ORDER: &[&str] = &["nondeterministic_output_order"];
pub(super) const VARYING: &[&str] = &["nondeterministic_output"];
pub(super) const ALL_SHARDS: &[&str] = &["request_policy:all_shards", "response_policy:all_succeeded"];
pub(super) const ALL_NODES: &[&str] = &["request_policy:all_nodes", "response_policy:all_succeeded"];

pub(super) const fn row(id: CommandId, name: &'static str, arity: i8, flags: F) -> CommandSpec {
    CommandSpec::new(id, name, arity, flags)
}

const fn script(id: CommandId, name: &'static str, flags: F) -> CommandSpec {
    let access = if flags.contains(F::READONLY) { Access::Reads } else { Access::ReadsAndWrites };
    row(id, name, -3, flags)
        .taking_list()
        .taking_long()
        .having(Keys::OfScript(access))
        .in_categories(C::SCRIPTING)
        .cost("Depends on the script.")
}

/// Every command, sorted by name.
pub static COMMANDS: &[CommandSpec] = &[
    row(CommandId::Acl, "acl", -2, F::NONE)
        .doc("server", "6.0.0", "Commands about users and their rights.")
        .cost("Depends on subcommand.")
        .with_subcommands(ACL),
    row(CommandId::Append, "append", 3, STORING.and(F::FAST))
        .taking_long()
        .in_categories(C::STRING)
        .doc("string", "2.0.0", "Appends to a string and returns its length.")
        .cost("O(N), N bytes of the string")
        .with_keys(1, 1, Access::Extends),
    row(CommandId::Asking, "asking", 1, F::FAST).in_categories(C::CONNECTION).doc(
        "cluster",
        "3.0.0",
        "Accepted for clients of a Redis Cluster, with --cluster-facade.",
    ),
    row(CommandId::Auth, "auth", -2, HANDSHAKE).in_categories(C::CONNECTION).doc(
        "connection",
        "1.0.0",
        "Authenticates the connection with a password, or a user and a password.",
    ),
    row(CommandId::Carillon, "carillon", -2, F::NONE)
        .doc("pubsub", "7.2.0", "Commands that Redis does not have.")
        .cost("Depends on subcommand.")
        .with_subcommands(CARILLON),
    row(CommandId::Client, "client", -2, F::NONE)
        .doc("connection", "2.4.0", "Commands about the connections of this node.")
        .cost("Depends on subcommand.")
        .with_subcommands(CLIENT),
    row(CommandId::Cluster, "cluster", -2, F::NONE)
        .doc("cluster", "3.0.0", "Commands for clients of a Redis Cluster, with --cluster-facade.")
        .cost("Depends on subcommand.")
        .with_subcommands(CLUSTER),
    row(CommandId::Command, "command", -1, ALWAYS)
        .in_categories(C::CONNECTION)
        .doc("server", "2.8.13", "Describes every command that the node supports.")
        .cost("O(N), N commands")
        .with_tips(ANY_ORDER)
        .with_subcommands(COMMAND),
    row(CommandId::Config, "config", -2, F::NONE)
        .doc("server", "2.0.0", "Commands about the node's settings.")
        .cost("Depends on subcommand.")
        .with_subcommands(CONFIG),
    row(CommandId::Copy, "copy", -3, STORING)
        .taking_long()
        .in_categories(C::KEYSPACE)
        .doc("generic", "6.2.0", "Copies a key with its deadline.")
        .having(Keys::Pair(Access::Reads, Access::Replaces)),
    row(CommandId::Dbsize, "dbsize", 1, F::READONLY.and(F::FAST))
        .in_categories(C::KEYSPACE)
        .doc("server", "1.0.0", "Returns the number of keys.")
        .with_tips(&["request_policy:all_shards", "response_policy:agg_sum"]),
    row(CommandId::Decr, "decr", 2, STORING.and(F::FAST))
        .in_categories(C::STRING)
        .doc("string", "1.0.0", "Subtracts 1 from a counter.")
        .with_keys(1, 1, Access::ReadsAndWrites),
    row(CommandId::Decrby, "decrby", 3, STORING.and(F::FAST))
        .in_categories(C::STRING)
        .doc("string", "1.0.0", "Subtracts an integer from a counter.")
        .with_keys(1, 1, Access::ReadsAndWrites),
    row(CommandId::Del, "del", -2, F::WRITE)
        .taking_list()
        .in_categories(C::KEYSPACE)
        .doc("generic", "1.0.0", "Removes keys and returns their number.")
        .cost("O(N), N keys given")
        .with_keys(1, -1, Access::Removes)
        .with_tips(&["request_policy:multi_shard", "response_policy:agg_sum"]),
    row(CommandId::Discard, "discard", 1, TRANSACTION)
        .in_categories(C::TRANSACTION)
        .doc("transactions", "2.0.0", "Discards the commands queued since MULTI.")
        .cost("O(N), N queued commands"),
    row(CommandId::Echo, "echo", 2, ALWAYS.and(F::FAST)).in_categories(C::CONNECTION).doc(
        "connection",
        "1.0.0",
        "Answers with its argument.",
    ),
    script(CommandId::Eval, "eval", RUNNING).doc(
        "scripting",
        "2.6.0",
        "Runs a script that publishes or uses keys.",
    ),
    script(CommandId::EvalRo, "eval_ro", RUNNING.and(F::READONLY)).doc(
        "scripting",
        "7.0.0",
        "Runs a script that may only read.",
    ),
    script(CommandId::Evalsha, "evalsha", RUNNING).doc(
        "scripting",
        "2.6.0",
        "Runs a script that a node of the cluster has, by its SHA-1.",
    ),
    script(CommandId::EvalshaRo, "evalsha_ro", RUNNING.and(F::READONLY)).doc(
        "scripting",
        "7.0.0",
        "Runs a script that may only read, by its SHA-1.",
    ),
    row(CommandId::Exec, "exec", 1, SESSION.and(F::SKIP_SLOWLOG))
        .in_categories(C::TRANSACTION)
        .doc("transactions", "1.2.0", "Runs the commands queued since MULTI, one after the other.")
        .cost("Depends on the queued commands."),
    row(CommandId::Exists, "exists", -2, F::READONLY.and(F::FAST))
        .taking_list()
        .in_categories(C::KEYSPACE)
        .doc("generic", "1.0.0", "Returns how many of the keys exist.")
        .cost("O(N), N keys given")
        .with_keys(1, -1, Access::Names)
        .with_tips(&["request_policy:multi_shard", "response_policy:agg_sum"]),
    row(CommandId::Expire, "expire", -3, F::WRITE.and(F::FAST))
        .in_categories(C::KEYSPACE)
        .doc("generic", "1.0.0", "Removes a key after some seconds.")
        .with_keys(1, 1, Access::Writes),
    row(CommandId::Expireat, "expireat", -3, F::WRITE.and(F::FAST))
        .in_categories(C::KEYSPACE)
        .doc("generic", "1.2.0", "Removes a key at a time in seconds since 1970.")
        .with_keys(1, 1, Access::Writes),
    row(CommandId::Expiretime, "expiretime", 2, F::READONLY.and(F::FAST))
        .in_categories(C::KEYSPACE)
        .doc("generic", "7.0.0", "Returns the deadline of a key in seconds since 1970.")
        .with_keys(1, 1, Access::Reads),
    row(CommandId::Flushall, "flushall", -1, F::WRITE)
        .taking_long()
        .in_categories(C::KEYSPACE.and(C::DANGEROUS))
        .doc("server", "1.0.0", "Removes all keys.")
        .cost("O(N), N keys")
        .with_tips(ALL_SHARDS),
    row(CommandId::Flushdb, "flushdb", -1, F::WRITE)
        .taking_long()
        .in_categories(C::KEYSPACE.and(C::DANGEROUS))
        .doc("server", "1.0.0", "Removes the keys of a database.")
        .cost("O(N), N keys")
        .with_tips(ALL_SHARDS),
    row(CommandId::Function, "function", -2, F::NONE)
        .doc("scripting", "7.0.0", "Commands about functions, of which a broker has none.")
        .cost("Depends on subcommand.")
        .with_subcommands(FUNCTION),
    row(CommandId::Get, "get", 2, F::READONLY.and(F::FAST))
        .in_categories(C::STRING)
        .doc("string", "1.0.0", "Returns a string.")
        .with_keys(1, 1, Access::Reads),
    row(CommandId::Getdel, "getdel", 2, F::WRITE.and(F::FAST))
        .in_categories(C::STRING)
        .doc("string", "6.2.0", "Returns a string and removes it.")
        .with_keys(1, 1, Access::Takes),
    row(CommandId::Getex, "getex", -2, F::WRITE.and(F::FAST))
        .in_categories(C::STRING)
        .doc("string", "6.2.0", "Returns a string and changes its deadline.")
        .with_keys(1, 1, Access::ReadsAndWrites),
    row(CommandId::Getrange, "getrange", 4, F::READONLY)
        .in_categories(C::STRING)
        .doc("string", "2.4.0", "Returns a part of a string.")
        .cost("O(N), N bytes of the string")
        .with_keys(1, 1, Access::Reads),
    row(CommandId::Getset, "getset", 3, STORING.and(F::FAST))
        .in_categories(C::STRING)
        .doc("string", "1.0.0", "Sets a string and returns the previous one.")
        .with_keys(1, 1, Access::ReadsAndWrites),
    row(CommandId::Hello, "hello", -1, HANDSHAKE).in_categories(C::CONNECTION).doc(
        "connection",
        "6.0.0",
        "Chooses the protocol version; authenticates and names the connection.",
    ),
    row(CommandId::Incr, "incr", 2, STORING.and(F::FAST))
        .in_categories(C::STRING)
        .doc("string", "1.0.0", "Adds 1 to a counter.")
        .with_keys(1, 1, Access::ReadsAndWrites),
    row(CommandId::Incrby, "incrby", 3, STORING.and(F::FAST))
        .in_categories(C::STRING)
        .doc("string", "1.0.0", "Adds an integer to a counter.")
        .with_keys(1, 1, Access::ReadsAndWrites),
    row(CommandId::Incrbyfloat, "incrbyfloat", 3, STORING.and(F::FAST))
        .in_categories(C::STRING)
        .doc("string", "2.6.0", "Adds a decimal number to a counter.")
        .with_keys(1, 1, Access::ReadsAndWrites),
    row(CommandId::Info, "info", -1, ALWAYS)
        .in_categories(C::DANGEROUS)
        .doc("server", "1.0.0", "Returns the node's state and statistics.")
        .with_tips(&["nondeterministic_output", "request_policy:all_shards", "response_policy:special"]),
    row(CommandId::Keys, "keys", 2, F::READONLY)
        .in_categories(C::KEYSPACE.and(C::DANGEROUS))
        .doc("generic", "1.0.0", "Returns the keys that match a pattern.")
        .cost("O(N), N keys")
        .with_tips(&["request_policy:all_shards", "nondeterministic_output_order"]),
    row(CommandId::Latency, "latency", -2, F::NONE)
        .doc("server", "2.8.13", "Commands about slow events, of which none are recorded; see /metrics.")
        .cost("Depends on subcommand.")
        .with_subcommands(LATENCY),
    row(CommandId::Memory, "memory", -2, F::NONE)
        .doc("server", "4.0.0", "Commands about memory.")
        .cost("Depends on subcommand.")
        .with_subcommands(MEMORY),
    row(CommandId::Mget, "mget", -2, F::READONLY.and(F::FAST))
        .taking_list()
        .in_categories(C::STRING)
        .doc("string", "1.0.0", "Returns several strings.")
        .cost("O(N), N keys given")
        .with_keys(1, -1, Access::Reads)
        .with_tips(&["request_policy:multi_shard"]),
    row(CommandId::Module, "module", -2, F::NONE)
        .doc("server", "4.0.0", "Commands about modules, of which a broker has none.")
        .cost("Depends on subcommand.")
        .with_subcommands(MODULE),
    row(CommandId::Monitor, "monitor", 1, OPERATOR).doc(
        "server",
        "1.0.0",
        "Streams every command that this node runs.",
    ),
    row(CommandId::Mset, "mset", -3, STORING)
        .taking_list()
        .in_categories(C::STRING)
        .doc("string", "1.0.1", "Sets several strings together.")
        .cost("O(N), N keys given")
        .having(Keys::Range { first: 1, last: -1, step: 2, access: Access::Replaces })
        .with_tips(&["request_policy:multi_shard", "response_policy:all_succeeded"]),
    row(CommandId::Msetnx, "msetnx", -3, STORING)
        .taking_list()
        .in_categories(C::STRING)
        .doc("string", "1.0.1", "Sets several strings if none of the keys exists.")
        .cost("O(N), N keys given")
        .having(Keys::Range { first: 1, last: -1, step: 2, access: Access::Creates }),
    row(CommandId::Multi, "multi", 1, TRANSACTION).in_categories(C::TRANSACTION).doc(
        "transactions",
        "1.2.0",
        "Starts queueing commands for EXEC.",
    ),
    row(CommandId::Object, "object", -2, F::NONE)
        .doc("generic", "2.2.3", "Commands that describe keys.")
        .cost("Depends on subcommand.")
        .with_subcommands(OBJECT),
    row(CommandId::Persist, "persist", 2, F::WRITE.and(F::FAST))
        .in_categories(C::KEYSPACE)
        .doc("generic", "2.2.0", "Removes the deadline of a key.")
        .with_keys(1, 1, Access::Writes),
    row(CommandId::Pexpire, "pexpire", -3, F::WRITE.and(F::FAST))
        .in_categories(C::KEYSPACE)
        .doc("generic", "2.6.0", "Removes a key after some milliseconds.")
        .with_keys(1, 1, Access::Writes),
    row(CommandId::Pexpireat, "pexpireat", -3, F::WRITE.and(F::FAST))
        .in_categories(C::KEYSPACE)
        .doc("generic", "2.6.0", "Removes a key at a time in milliseconds since 1970.")
        .with_keys(1, 1, Access::Writes),
    row(CommandId::Pexpiretime, "pexpiretime", 2, F::READONLY.and(F::FAST))
        .in_categories(C::KEYSPACE)
        .doc("generic", "7.0.0", "Returns the deadline of a key in milliseconds since 1970.")
        .with_keys(1, 1, Access::Reads),
    row(CommandId::Ping, "ping", -1, F::FAST)
        .in_categories(C::CONNECTION)
        .doc("connection", "1.0.0", "Answers PONG, or its argument.")
        .with_tips(ALL_SHARDS),
    row(CommandId::Psetex, "psetex", 4, STORING)
        .in_categories(C::STRING)
        .doc("string", "2.6.0", "Sets a string that is removed after some milliseconds.")
        .with_keys(1, 1, Access::Replaces),
    row(CommandId::Psubscribe, "psubscribe", -2, SUBSCRIBING)
        .doc("pubsub", "2.0.0", "Subscribes to every channel whose name matches a pattern.")
        .cost("O(N), N patterns given")
        .with_channels(Channels::AllPatterns),
    row(CommandId::Pttl, "pttl", 2, F::READONLY.and(F::FAST))
        .in_categories(C::KEYSPACE)
        .doc("generic", "2.6.0", "Returns the milliseconds until a key is removed.")
        .with_keys(1, 1, Access::Reads)
        .with_tips(VARYING),
    row(CommandId::Publish, "publish", 3, PUBLISHING)
        .doc("pubsub", "2.0.0", "Sends a message to the subscribers of a channel and returns their number.")
        .cost("O(N+M), N subscribers of the channel, M patterns subscribed to")
        .with_channels(Channels::First),
    row(CommandId::Pubsub, "pubsub", -2, F::NONE)
        .doc("pubsub", "2.8.0", "Commands that return channels, patterns and numbers of subscribers.")
        .cost("Depends on subcommand.")
        .with_subcommands(PUBSUB),
    row(CommandId::Punsubscribe, "punsubscribe", -1, SUBSCRIBING)
        .doc("pubsub", "2.0.0", "Ends subscriptions to patterns, or to all of them.")
        .cost("O(N), N patterns"),
    row(CommandId::Quit, "quit", -1, HANDSHAKE).in_categories(C::CONNECTION).doc(
        "connection",
        "1.0.0",
        "Closes the connection after the replies to all earlier commands.",
    ),
    row(CommandId::Randomkey, "randomkey", 1, F::READONLY)
        .in_categories(C::KEYSPACE)
        .doc("generic", "1.0.0", "Returns any key.")
        .with_tips(&["request_policy:all_shards", "response_policy:special", "nondeterministic_output"]),
    row(CommandId::Readonly, "readonly", 1, ALWAYS.and(F::FAST)).in_categories(C::CONNECTION).doc(
        "cluster",
        "3.0.0",
        "Accepted for clients of a Redis Cluster, with --cluster-facade.",
    ),
    row(CommandId::Readwrite, "readwrite", 1, ALWAYS.and(F::FAST)).in_categories(C::CONNECTION).doc(
        "cluster",
        "3.0.0",
        "Accepted for clients of a Redis Cluster, with --cluster-facade.",
    ),
    row(CommandId::Rename, "rename", 3, F::WRITE)
        .in_categories(C::KEYSPACE)
        .doc("generic", "1.0.0", "Gives a key another name, and replaces the key that had it.")
        .having(Keys::Pair(Access::Takes, Access::Replaces)),
    row(CommandId::Renamenx, "renamenx", 3, F::WRITE.and(F::FAST))
        .in_categories(C::KEYSPACE)
        .doc("generic", "1.0.0", "Gives a key another name, if no key has it.")
        .having(Keys::Pair(Access::Takes, Access::Creates)),
    row(CommandId::Reset, "reset", 1, HANDSHAKE).in_categories(C::CONNECTION).doc(
        "connection",
        "6.2.0",
        "Resets the connection to the state of a new one.",
    ),
    row(CommandId::Role, "role", 1, SESSION.and(F::FAST)).in_categories(C::ADMIN.and(C::DANGEROUS)).doc(
        "server",
        "2.8.12",
        "Answers master: every node accepts PUBLISH.",
    ),
    row(CommandId::Scan, "scan", -2, F::READONLY)
        .in_categories(C::KEYSPACE)
        .doc("generic", "2.8.0", "Returns some of the keys, and where to continue.")
        .with_tips(&["nondeterministic_output", "request_policy:special", "response_policy:special"]),
    row(CommandId::Script, "script", -2, F::NONE)
        .doc("scripting", "2.6.0", "Commands about the scripts that this node stores for EVALSHA.")
        .cost("Depends on subcommand.")
        .with_subcommands(SCRIPT),
    row(CommandId::Select, "select", 2, ALWAYS.and(F::FAST)).in_categories(C::CONNECTION).doc(
        "connection",
        "1.0.0",
        "Selects the database for keys; channels belong to no database.",
    ),
    row(CommandId::Set, "set", -3, STORING)
        .in_categories(C::STRING)
        .doc("string", "1.0.0", "Sets a string, with a deadline or a condition.")
        .with_keys(1, 1, Access::Sets),
    row(CommandId::Setex, "setex", 4, STORING)
        .in_categories(C::STRING)
        .doc("string", "2.0.0", "Sets a string that is removed after some seconds.")
        .with_keys(1, 1, Access::Replaces),
    row(CommandId::Setnx, "setnx", 3, STORING.and(F::FAST))
        .in_categories(C::STRING)
        .doc("string", "1.0.0", "Sets a string if the key does not exist.")
        .with_keys(1, 1, Access::Creates),
    row(CommandId::Setrange, "setrange", 4, STORING)
        .taking_long()
        .in_categories(C::STRING)
        .doc("string", "2.2.0", "Overwrites a part of a string.")
        .cost("O(N), N bytes of the string")
        .with_keys(1, 1, Access::Writes),
    row(CommandId::Shutdown, "shutdown", -1, OPERATOR.and(F::NO_MULTI).and(F::ALLOW_BUSY)).doc(
        "server",
        "1.0.0",
        "Stops the node gracefully.",
    ),
    row(CommandId::Slowlog, "slowlog", -2, F::NONE)
        .doc(
            "server",
            "2.2.12",
            "Commands about slow commands, of which none are recorded; see INFO commandstats.",
        )
        .cost("Depends on subcommand.")
        .with_subcommands(SLOWLOG),
    row(CommandId::Spublish, "spublish", 3, PUBLISHING)
        .doc(
            "pubsub",
            "7.0.0",
            "Sends a message to the subscribers of a shard channel and returns their number.",
        )
        .cost("O(N), N subscribers of the shard channel")
        .with_keys(1, 1, Access::OnlyRoutes)
        .with_channels(Channels::First),
    row(CommandId::Ssubscribe, "ssubscribe", -2, SUBSCRIBING)
        .doc("pubsub", "7.0.0", "Subscribes to shard channels.")
        .cost("O(N), N shard channels given")
        .with_keys(1, -1, Access::OnlyRoutes)
        .with_channels(Channels::All),
    row(CommandId::Strlen, "strlen", 2, F::READONLY.and(F::FAST))
        .in_categories(C::STRING)
        .doc("string", "2.2.0", "Returns the length of a string.")
        .with_keys(1, 1, Access::Names),
    row(CommandId::Subscribe, "subscribe", -2, SUBSCRIBING)
        .doc("pubsub", "2.0.0", "Subscribes to channels.")
        .cost("O(N), N channels given")
        .with_channels(Channels::All),
    row(CommandId::Substr, "substr", 4, F::READONLY)
        .in_categories(C::STRING)
        .doc("string", "1.0.0", "Returns a part of a string, like GETRANGE.")
        .cost("O(N), N bytes of the string")
        .with_keys(1, 1, Access::Reads),
    row(CommandId::Sunsubscribe, "sunsubscribe", -1, SUBSCRIBING)
        .doc("pubsub", "7.0.0", "Ends subscriptions to shard channels, or to all of them.")
        .cost("O(N), N shard channels")
        .with_keys(1, -1, Access::OnlyRoutes),
    row(CommandId::Time, "time", 1, ALWAYS.and(F::FAST))
        .doc("server", "2.6.0", "Returns the node's time in seconds and microseconds.")
        .with_tips(VARYING),
    row(CommandId::Touch, "touch", -2, F::READONLY.and(F::FAST))
        .taking_list()
        .in_categories(C::KEYSPACE)
        .doc("generic", "3.2.1", "Returns how many of the keys exist, like EXISTS.")
        .cost("O(N), N keys given")
        .with_keys(1, -1, Access::Names)
        .with_tips(&["request_policy:multi_shard", "response_policy:agg_sum"]),
    row(CommandId::Ttl, "ttl", 2, F::READONLY.and(F::FAST))
        .in_categories(C::KEYSPACE)
        .doc("generic", "1.0.0", "Returns the seconds until a key is removed.")
        .with_keys(1, 1, Access::Reads)
        .with_tips(VARYING),
    row(CommandId::Type, "type", 2, F::READONLY.and(F::FAST))
        .in_categories(C::KEYSPACE)
        .doc("generic", "1.0.0", "Returns string, stream or none.")
        .with_keys(1, 1, Access::Names),
    row(CommandId::Unlink, "unlink", -2, F::WRITE.and(F::FAST))
        .taking_list()
        .in_categories(C::KEYSPACE)
        .doc("generic", "4.0.0", "Removes keys and returns their number, like DEL.")
        .cost("O(N), N keys given")
        .with_keys(1, -1, Access::Removes)
        .with_tips(&["request_policy:multi_shard", "response_policy:agg_sum"]),
    row(CommandId::Unsubscribe, "unsubscribe", -1, SUBSCRIBING)
        .doc("pubsub", "2.0.0", "Ends subscriptions to channels, or to all of them.")
        .cost("O(N), N channels"),
    row(CommandId::Unwatch, "unwatch", 1, TRANSACTION).in_categories(C::TRANSACTION).doc(
        "transactions",
        "2.2.0",
        "Forgets the keys of WATCH.",
    ),
    row(CommandId::Wait, "wait", 3, F::NONE)
        .in_categories(C::CONNECTION)
        .doc("generic", "3.0.0", "Answers 0 at once: there are no replicas.")
        .with_tips(&["request_policy:all_shards", "response_policy:agg_min"]),
    row(CommandId::Watch, "watch", -2, TRANSACTION)
        .in_categories(C::TRANSACTION)
        .doc("transactions", "2.2.0", "Lets the next EXEC run only if these keys have not changed.")
        .with_keys(1, -1, Access::Names),
    row(CommandId::Xadd, "xadd", -5, STORING.and(F::FAST))
        .taking_list()
        .in_categories(C::STREAM)
        .doc(
            "stream",
            "5.0.0",
            "Adds an entry to a stream. A majority of the nodes has it on disk before the reply.",
        )
        .cost("O(N), N entries removed")
        .with_keys(1, 1, Access::Writes)
        .with_tips(VARYING),
    row(CommandId::Xdel, "xdel", -3, F::WRITE.and(F::FAST))
        .taking_list()
        .in_categories(C::STREAM)
        .doc("stream", "5.0.0", "Removes entries of a stream.")
        .cost("O(N), N entries given")
        .with_keys(1, 1, Access::Shortens),
    row(CommandId::Xinfo, "xinfo", -2, F::NONE)
        .doc("stream", "5.0.0", "Commands that describe streams.")
        .cost("Depends on subcommand.")
        .with_subcommands(XINFO),
    row(CommandId::Xlen, "xlen", 2, F::READONLY.and(F::FAST))
        .in_categories(C::STREAM)
        .doc("stream", "5.0.0", "Returns the number of entries of a stream.")
        .with_keys(1, 1, Access::Names),
    row(CommandId::Xrange, "xrange", -4, F::READONLY)
        .in_categories(C::STREAM)
        .doc("stream", "5.0.0", "Returns the entries between two ids.")
        .cost("O(N), N entries returned")
        .with_keys(1, 1, Access::Reads),
    row(CommandId::Xread, "xread", -4, F::READONLY.and(F::BLOCKING.and(F::MOVABLE_KEYS)))
        .in_categories(C::STREAM)
        .doc("stream", "5.0.0", "Returns the entries after an id, and can wait for them. Any node answers.")
        .cost("O(N), N entries returned")
        .having(Keys::Streams),
    row(CommandId::Xrevrange, "xrevrange", -4, F::READONLY)
        .in_categories(C::STREAM)
        .doc("stream", "5.0.0", "Returns the entries between two ids, the last one first.")
        .cost("O(N), N entries returned")
        .with_keys(1, 1, Access::Reads),
    row(CommandId::Xsetid, "xsetid", -3, STORING.and(F::FAST))
        .in_categories(C::STREAM)
        .doc("stream", "5.0.0", "Sets the last id of a stream.")
        .with_keys(1, 1, Access::Writes),
    row(CommandId::Xtrim, "xtrim", -4, F::WRITE)
        .taking_long()
        .in_categories(C::STREAM)
        .doc("stream", "5.0.0", "Removes the oldest entries of a stream.")
        .cost("O(N), N entries removed")
        .with_keys(1, 1, Access::Shortens)
        .with_tips(VARYING),
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_with_a_zero_is_no_command() {
        assert!(find(b"GET").is_some() && find(b"get\0").is_none() && find(b"").is_none());
    }

    #[test]
    fn what_is_written_about_commands_matches_their_table() {
        let mut groups = std::collections::BTreeMap::<_, Vec<_>>::new();
        for command in COMMANDS {
            let subcommands = command.subcommands.iter().filter_map(|one| one.name.rsplit('|').next());
            let subcommands: Vec<_> = subcommands.filter(|name| *name != "help").collect();
            let name = command.name.to_uppercase();
            let name =
                if subcommands.is_empty() { name } else { format!("{name} ({})", subcommands.join(", ")) };
            groups.entry(command.group).or_default().push(name);
        }
        let rows: Vec<_> =
            groups.iter().map(|(group, names)| format!("| {group} | {} |\n", names.join(", "))).collect();
        let table = format!("| group | commands |\n|---|---|\n{}", rows.concat());
        carillon_pages::assert_section_is("docs/REDIS.md", "commands", &table);
    }

    #[test]
    fn the_table_is_sorted_and_documented() {
        assert!(COMMANDS.is_sorted_by_key(|spec| spec.name));
        for spec in COMMANDS.iter().flat_map(|spec| std::iter::once(spec).chain(spec.subcommands)) {
            assert!(
                !spec.summary.is_empty() && !spec.group.is_empty() && !spec.since.is_empty(),
                "{}",
                spec.name
            );
            assert!(spec.name.len() <= NAME_LEN_MAX || spec.name.contains('|'), "{}", spec.name);
        }
    }

    #[test]
    fn command_names_are_case_insensitive() {
        assert_eq!(find(b"PubLish").map(|spec| spec.id), Some(CommandId::Publish));
        let client = find(b"client").expect("in the table");
        assert_eq!(client.subcommand(b"SETinfo").map(|spec| spec.name), Some("client|setinfo"));
        assert!(find(b"publis").is_none() && find(b"").is_none() && find(&[b'x'; 64]).is_none());
    }
}
