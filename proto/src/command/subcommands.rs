//! The rows of subcommands.

use super::{
    Categories as C, CommandId, CommandSpec, Fixed, Flags as F, KeyAccess,
    table::{ALL_NODES, ALL_SHARDS, ALWAYS, ANY_ORDER, ASKING, OPERATOR, SESSION, SUBSCRIBING, VARYING, row},
};

pub(super) const ACL: &[CommandSpec] = &[
    row(CommandId::AclCat, "acl|cat", -2, SESSION)
        .doc("server", "6.0.0", "Lists the categories of commands, or the commands of one.")
        .cost("O(N), N commands"),
    row(CommandId::AclDeluser, "acl|deluser", -3, OPERATOR)
        .taking_list()
        .doc("server", "6.0.0", "Removes users and closes their connections.")
        .cost("O(N), N connections")
        .with_tips(ALL_NODES),
    row(CommandId::AclDryrun, "acl|dryrun", -4, OPERATOR).doc(
        "server",
        "7.0.0",
        "Checks whether a user may run a command, without running it.",
    ),
    row(CommandId::AclGenpass, "acl|genpass", -2, SESSION).doc(
        "server",
        "6.0.0",
        "Generates a random password.",
    ),
    row(CommandId::AclGetuser, "acl|getuser", 3, OPERATOR)
        .doc("server", "6.0.0", "Returns the rules of a user.")
        .cost("O(N), N rules of the user"),
    row(CommandId::AclHelp, "acl|help", 2, ALWAYS).doc("server", "6.0.0", "Lists the subcommands."),
    row(CommandId::AclList, "acl|list", 2, OPERATOR)
        .doc("server", "6.0.0", "Returns all users, each in the form of a line of an ACL file.")
        .cost("O(N), N users"),
    row(CommandId::AclLoad, "acl|load", 2, OPERATOR)
        .doc("server", "6.0.0", "Reloads the users from the ACL file.")
        .cost("O(N), N users"),
    row(CommandId::AclLog, "acl|log", -2, OPERATOR)
        .doc(
            "server",
            "6.0.0",
            "Returns the requests that this node denied, the latest first, or clears the list.",
        )
        .cost("O(N), N entries asked for"),
    row(CommandId::AclSave, "acl|save", 2, OPERATOR)
        .doc("server", "6.0.0", "Writes the users to the ACL file.")
        .cost("O(N), N users")
        .with_tips(ALL_NODES),
    row(CommandId::AclSetuser, "acl|setuser", -3, OPERATOR)
        .taking_list()
        .doc("server", "6.0.0", "Creates or changes a user.")
        .cost("O(N), N rules given")
        .with_tips(ALL_NODES),
    row(CommandId::AclUsers, "acl|users", 2, OPERATOR)
        .doc("server", "6.0.0", "Lists the names of all users.")
        .cost("O(N), N users"),
    row(CommandId::AclWhoami, "acl|whoami", 2, SESSION).doc(
        "server",
        "6.0.0",
        "Returns the name of the user of this connection.",
    ),
];

pub(super) const CARILLON: &[CommandSpec] = &[
    row(CommandId::CarillonAfter, "carillon|after", 4, SUBSCRIBING.and(F::NO_MULTI)).doc(
        "pubsub",
        "7.2.0",
        "Waits until every node has a message, so that the next ones cannot overtake it.",
    ),
    row(CommandId::CarillonBookmark, "carillon|bookmark", -3, SUBSCRIBING.and(F::NO_MULTI)).doc(
        "pubsub",
        "7.2.0",
        "Keeps the position of a subscriber whose sidecar ends, or gives such positions to the next sidecar.",
    ),
    row(CommandId::CarillonBridges, "carillon|bridges", 3, SUBSCRIBING.and(F::NO_MULTI)).doc(
        "pubsub",
        "7.2.0",
        "Lists the bridges with this pattern that have fallen silent without ending in order.",
    ),
    row(CommandId::CarillonCluster, "carillon|cluster", 2, SUBSCRIBING.and(F::NO_MULTI).and(F::NO_AUTH)).doc(
        "pubsub",
        "7.2.0",
        "Returns an id that all nodes of one cluster share.",
    ),
    row(CommandId::CarillonConfirm, "carillon|confirm", -4, SUBSCRIBING.and(F::NO_MULTI)).doc(
        "pubsub",
        "7.2.0",
        "Lets the cluster forget the replies that a session has received.",
    ),
    row(CommandId::CarillonHome, "carillon|home", 2, SUBSCRIBING.and(F::NO_MULTI).and(F::NO_AUTH)).doc(
        "pubsub",
        "7.2.0",
        "Tells whether this is the node at which all clients meet, and reminds the client while it is not.",
    ),
    row(CommandId::CarillonHost, "carillon|host", -3, SUBSCRIBING.and(F::NO_MULTI).and(F::NO_AUTH)).doc(
        "pubsub",
        "7.2.0",
        "Names the pod or the machine of this connection, and reports the troubles of its sidecar.",
    ),
    row(CommandId::CarillonJoined, "carillon|joined", -5, SUBSCRIBING.and(F::NO_MULTI)).doc(
        "pubsub",
        "7.2.0",
        "Says when a moving client has asked for its new subscriptions, so that it gets no earlier messages.",
    ),
    row(CommandId::CarillonLink, "carillon|link", 2, F::NO_MULTI.and(F::NO_AUTH).and(F::NOSCRIPT)).doc(
        "connection",
        "7.2.0",
        "Turns the connection into the link of a sidecar, which carries those of its clients.",
    ),
    row(CommandId::CarillonPublisher, "carillon|publisher", 4, SUBSCRIBING.and(F::NO_MULTI)).doc(
        "pubsub",
        "7.2.0",
        "Numbers the messages that this connection publishes, so that subscribers recognise copies.",
    ),
    row(CommandId::CarillonRelay, "carillon|relay", -2, SUBSCRIBING.and(F::NO_MULTI).and(F::NO_AUTH)).doc(
        "pubsub",
        "7.2.0",
        "Declares that a relay, such as the sidecar, can move this connection to another node.",
    ),
    row(CommandId::CarillonScript, "carillon|script", 3, SUBSCRIBING.and(F::NO_MULTI)).doc(
        "pubsub",
        "7.2.0",
        "Loads a script that the client has used at another node.",
    ),
    row(CommandId::CarillonSession, "carillon|session", -2, SUBSCRIBING.and(F::NO_MULTI).and(F::NO_AUTH))
        .doc(
            "pubsub",
            "7.2.0",
            "Numbers the commands of this connection, so that each runs once in the cluster.",
        ),
    row(CommandId::CarillonSubscribe, "carillon|subscribe", -5, SUBSCRIBING.and(F::NO_MULTI))
        .doc("pubsub", "7.2.0", "Subscribes with numbered messages, and resumes at the client's position.")
        .cost("O(N), N names given and recent messages looked at"),
];

pub(super) const CLIENT: &[CommandSpec] = &[
    client(CommandId::ClientGetname, "client|getname", 2, SESSION).doc(
        "connection",
        "2.6.9",
        "Returns the connection's name.",
    ),
    client(CommandId::ClientGetredir, "client|getredir", 2, SESSION).doc(
        "connection",
        "6.0.0",
        "Answers -1: tracking is off.",
    ),
    client(CommandId::ClientHelp, "client|help", 2, ALWAYS).doc(
        "connection",
        "5.0.0",
        "Lists the subcommands.",
    ),
    client(CommandId::ClientId, "client|id", 2, SESSION).doc(
        "connection",
        "5.0.0",
        "Returns the connection's id.",
    ),
    client(CommandId::ClientInfo, "client|info", 2, SESSION)
        .doc("connection", "6.2.0", "Describes this connection.")
        .with_tips(VARYING),
    client(CommandId::ClientKill, "client|kill", -3, OPERATOR)
        .doc("connection", "2.4.0", "Closes connections of this node. Send the command to each node.")
        .cost("O(N), N connections"),
    client(CommandId::ClientList, "client|list", -2, OPERATOR)
        .doc("connection", "2.4.0", "Describes the connections of this node. Send the command to each node.")
        .cost("O(N), N connections")
        .with_tips(VARYING),
    client(CommandId::ClientNoEvict, "client|no-evict", 3, OPERATOR).doc(
        "connection",
        "7.0.0",
        "Accepted: a node does not evict clients to free memory for keys.",
    ),
    client(CommandId::ClientNoTouch, "client|no-touch", 3, SESSION).doc(
        "connection",
        "7.2.0",
        "Accepted: a node does not record when a key was read.",
    ),
    client(CommandId::ClientPause, "client|pause", -3, OPERATOR).doc(
        "connection",
        "2.9.50",
        "Delays commands for some milliseconds.",
    ),
    client(CommandId::ClientReply, "client|reply", 3, SESSION).doc(
        "connection",
        "3.2.0",
        "Turns replies off, on, or off for one command.",
    ),
    client(CommandId::ClientSetinfo, "client|setinfo", 4, SESSION)
        .doc("connection", "7.2.0", "Stores the client library's name and version.")
        .with_tips(ALL_NODES),
    client(CommandId::ClientSetname, "client|setname", 3, SESSION)
        .doc("connection", "2.6.9", "Names the connection.")
        .with_tips(ALL_NODES),
    client(CommandId::ClientTracking, "client|tracking", -3, SESSION).doc(
        "connection",
        "6.0.0",
        "Accepts OFF. Rejects ON, because Carillon does not report changed keys.",
    ),
    client(CommandId::ClientTrackinginfo, "client|trackinginfo", 2, SESSION).doc(
        "connection",
        "6.2.0",
        "Answers that tracking is off.",
    ),
    client(CommandId::ClientUnblock, "client|unblock", -3, OPERATOR)
        .doc("connection", "5.0.0", "Ends the waiting XREAD of a connection of this node.")
        .cost("O(N), N connections"),
    client(CommandId::ClientUnpause, "client|unpause", 2, OPERATOR)
        .doc("connection", "6.2.0", "Ends CLIENT PAUSE.")
        .cost("O(N), N paused connections"),
];

const fn client(id: CommandId, name: &'static str, arity: i8, flags: F) -> CommandSpec {
    row(id, name, arity, flags).in_categories(C::CONNECTION)
}

pub(super) const CLUSTER: &[CommandSpec] = &[
    about_a_node(CommandId::ClusterCountFailureReports, "cluster|count-failure-reports").doc(
        "cluster",
        "3.0.0",
        "Answers 0: nodes have a lease instead of failure reports.",
    ),
    cluster(CommandId::ClusterCountkeysinslot, "cluster|countkeysinslot", 3).doc(
        "cluster",
        "3.0.0",
        "Answers 0: keys are not stored by slot.",
    ),
    cluster(CommandId::ClusterGetkeysinslot, "cluster|getkeysinslot", 4)
        .doc("cluster", "3.0.0", "Answers an empty list: keys are not stored by slot.")
        .with_tips(VARYING),
    row(CommandId::ClusterHelp, "cluster|help", 2, ALWAYS).doc("cluster", "5.0.0", "Lists the subcommands."),
    cluster(CommandId::ClusterInfo, "cluster|info", 2)
        .doc("cluster", "3.0.0", "Answers that the cluster is complete.")
        .with_tips(VARYING),
    cluster(CommandId::ClusterKeyslot, "cluster|keyslot", 3)
        .doc("cluster", "3.0.0", "Returns the slot of a key.")
        .cost("O(N), N bytes of the key"),
    cluster(CommandId::ClusterLinks, "cluster|links", 2)
        .doc("cluster", "7.0.0", "Answers an empty list; see carillon nodes.")
        .with_tips(VARYING),
    cluster(CommandId::ClusterMyid, "cluster|myid", 2).doc(
        "cluster",
        "3.0.0",
        "Returns the id that belongs to the announced address.",
    ),
    cluster(CommandId::ClusterMyshardid, "cluster|myshardid", 2)
        .doc("cluster", "7.2.0", "Returns the same id.")
        .with_tips(VARYING),
    cluster(CommandId::ClusterNodes, "cluster|nodes", 2)
        .doc("cluster", "3.0.0", "Returns the announced address as the only node.")
        .with_tips(VARYING),
    about_a_node(CommandId::ClusterReplicas, "cluster|replicas").doc(
        "cluster",
        "5.0.0",
        "Answers an empty list: every node accepts PUBLISH.",
    ),
    row(CommandId::ClusterShards, "cluster|shards", 2, ALWAYS)
        .doc("cluster", "7.0.0", "Returns the announced address as the owner of all slots.")
        .with_tips(VARYING),
    about_a_node(CommandId::ClusterSlaves, "cluster|slaves").doc(
        "cluster",
        "3.0.0",
        "Answers an empty list: every node accepts PUBLISH.",
    ),
    row(CommandId::ClusterSlots, "cluster|slots", 2, ALWAYS)
        .doc("cluster", "3.0.0", "Returns the announced address as the owner of all slots.")
        .with_tips(VARYING),
];

const fn cluster(id: CommandId, name: &'static str, arity: i8) -> CommandSpec {
    row(id, name, arity, F::STALE)
}

const fn about_a_node(id: CommandId, name: &'static str) -> CommandSpec {
    row(id, name, 3, F::ADMIN.and(F::STALE)).with_tips(VARYING)
}

pub(super) const COMMAND: &[CommandSpec] = &[
    command(CommandId::CommandCount, "command|count", 2).doc(
        "server",
        "2.8.13",
        "Returns the number of commands.",
    ),
    command(CommandId::CommandDocs, "command|docs", -2)
        .doc("server", "7.0.0", "Documents commands.")
        .cost("O(N), N commands asked for")
        .with_tips(ANY_ORDER),
    command(CommandId::CommandGetkeys, "command|getkeys", -3)
        .doc("server", "2.8.13", "Returns the arguments of a command that are keys.")
        .cost("O(N), N arguments"),
    command(CommandId::CommandHelp, "command|help", 2).doc("server", "5.0.0", "Lists the subcommands."),
    command(CommandId::CommandInfo, "command|info", -2)
        .doc("server", "2.8.13", "Describes commands.")
        .cost("O(N), N commands asked for")
        .with_tips(ANY_ORDER),
    command(CommandId::CommandList, "command|list", -2)
        .doc("server", "7.0.0", "Lists command names, all or filtered.")
        .cost("O(N), N commands")
        .with_tips(ANY_ORDER),
];

const fn command(id: CommandId, name: &'static str, arity: i8) -> CommandSpec {
    row(id, name, arity, ALWAYS).in_categories(C::CONNECTION)
}

pub(super) const CONFIG: &[CommandSpec] = &[
    row(CommandId::ConfigGet, "config|get", -3, OPERATOR)
        .doc("server", "2.0.0", "Returns the settings whose names match patterns.")
        .cost("O(N), N settings"),
    row(CommandId::ConfigHelp, "config|help", 2, ALWAYS).doc("server", "5.0.0", "Lists the subcommands."),
    row(CommandId::ConfigResetstat, "config|resetstat", 2, OPERATOR)
        .doc("server", "2.0.0", "Sets the counters of INFO back to zero.")
        .with_tips(ALL_NODES),
    row(CommandId::ConfigSet, "config|set", -4, OPERATOR)
        .doc("server", "2.0.0", "Changes settings that can change while the node runs.")
        .cost("O(N), N settings given")
        .with_tips(ALL_NODES),
];

pub(super) const FUNCTION: &[CommandSpec] =
    &[row(CommandId::FunctionFlush, "function|flush", -2, F::WRITE.and(F::NOSCRIPT))
        .in_categories(C::SCRIPTING)
        .doc("scripting", "7.0.0", "Answers OK: there are no functions to remove.")
        .with_tips(ALL_SHARDS)];

/// Hints that the reply is different on each node.
const OF_EACH_NODE: &[&str] =
    &["nondeterministic_output", "request_policy:all_nodes", "response_policy:special"];
const OF_EACH_SHARD: &[&str] =
    &["nondeterministic_output", "request_policy:all_shards", "response_policy:special"];

pub(super) const LATENCY: &[CommandSpec] = &[
    row(CommandId::LatencyDoctor, "latency|doctor", 2, OPERATOR)
        .doc("server", "2.8.13", "Answers that there were no slow events.")
        .with_tips(OF_EACH_NODE),
    row(CommandId::LatencyGraph, "latency|graph", 3, OPERATOR)
        .doc("server", "2.8.13", "Answers with an error: there is no event to draw.")
        .with_tips(OF_EACH_NODE),
    row(CommandId::LatencyHelp, "latency|help", 2, ALWAYS).doc("server", "2.8.13", "Lists the subcommands."),
    row(CommandId::LatencyHistogram, "latency|histogram", -2, OPERATOR)
        .doc("server", "7.0.0", "Answers an empty map; see INFO commandstats.")
        .with_tips(OF_EACH_NODE)
        .answers(Fixed::EmptyMap),
    row(CommandId::LatencyHistory, "latency|history", 3, OPERATOR)
        .doc("server", "2.8.13", "Answers with an empty list: there were no slow events.")
        .with_tips(OF_EACH_NODE)
        .answers(Fixed::EmptyList),
    row(CommandId::LatencyLatest, "latency|latest", 2, OPERATOR)
        .doc("server", "2.8.13", "Answers with an empty list: there were no slow events.")
        .with_tips(OF_EACH_NODE)
        .answers(Fixed::EmptyList),
    row(CommandId::LatencyReset, "latency|reset", -2, OPERATOR)
        .doc("server", "2.8.13", "Answers 0: there is nothing to reset.")
        .with_tips(&["request_policy:all_nodes", "response_policy:agg_sum"])
        .answers(Fixed::Zero),
];

pub(super) const MEMORY: &[CommandSpec] = &[
    row(CommandId::MemoryDoctor, "memory|doctor", 2, F::NONE)
        .doc("server", "4.0.0", "Answers that there is nothing to report.")
        .with_tips(OF_EACH_SHARD)
        .answers(Fixed::Text(
            "Hi Sam, this instance is empty or is using very little memory, my issues detector can't be used in these \
             conditions. Please, leave for your mission on Earth and fill it with some data. The new Sam and I will be back \
             to our programming as soon as I finished rebooting.\n",
        )),
    row(CommandId::MemoryHelp, "memory|help", 2, ALWAYS).doc("server", "4.0.0", "Lists the subcommands."),
    row(CommandId::MemoryMallocStats, "memory|malloc-stats", 2, F::NONE)
        .doc("server", "4.0.0", "Answers that there are no statistics of the allocator.")
        .with_tips(OF_EACH_SHARD)
        .answers(Fixed::Text("Stats not supported for the current allocator")),
    row(CommandId::MemoryPurge, "memory|purge", 2, F::NONE)
        .doc("server", "4.0.0", "Answers OK: there is no memory to release.")
        .with_tips(ALL_SHARDS)
        .answers(Fixed::Ok),
    row(CommandId::MemoryStats, "memory|stats", 2, F::NONE)
        .doc("server", "4.0.0", "Returns the memory of the process.")
        .with_tips(OF_EACH_SHARD),
    row(CommandId::MemoryUsage, "memory|usage", -3, F::READONLY)
        .doc("server", "4.0.0", "Returns the approximate memory of a key.")
        .with_keys(2, 2, KeyAccess::Names),
];

pub(super) const MODULE: &[CommandSpec] = &[
    row(CommandId::ModuleHelp, "module|help", 2, ALWAYS).doc("server", "5.0.0", "Lists the subcommands."),
    row(CommandId::ModuleList, "module|list", 2, F::ADMIN.and(F::NOSCRIPT))
        .doc("server", "4.0.0", "Answers an empty list: there are no modules.")
        .with_tips(ANY_ORDER)
        .answers(Fixed::EmptyList),
];

pub(super) const OBJECT: &[CommandSpec] = &[
    row(CommandId::ObjectEncoding, "object|encoding", 3, F::READONLY)
        .in_categories(C::KEYSPACE)
        .doc("generic", "2.2.3", "Returns the form in which Redis would store a value.")
        .with_keys(2, 2, KeyAccess::Names)
        .with_tips(VARYING),
    row(CommandId::ObjectHelp, "object|help", 2, ALWAYS).in_categories(C::KEYSPACE).doc(
        "generic",
        "6.2.0",
        "Lists the subcommands.",
    ),
];

pub(super) const PUBSUB: &[CommandSpec] = &[
    row(CommandId::PubsubChannels, "pubsub|channels", -2, ASKING)
        .doc("pubsub", "2.8.0", "Lists the channels that have subscribers.")
        .cost("O(N), N channels"),
    row(CommandId::PubsubHelp, "pubsub|help", 2, ALWAYS).doc("pubsub", "6.2.0", "Lists the subcommands."),
    row(CommandId::PubsubNumpat, "pubsub|numpat", 2, ASKING).doc(
        "pubsub",
        "2.8.0",
        "Returns the number of different patterns with subscribers.",
    ),
    row(CommandId::PubsubNumsub, "pubsub|numsub", -2, ASKING)
        .taking_list()
        .doc("pubsub", "2.8.0", "Returns the number of subscribers of channels.")
        .cost("O(N), N channels asked for"),
    row(CommandId::PubsubShardchannels, "pubsub|shardchannels", -2, ASKING)
        .doc("pubsub", "7.0.0", "Lists the shard channels that have subscribers.")
        .cost("O(N), N shard channels"),
    row(CommandId::PubsubShardnumsub, "pubsub|shardnumsub", -2, ASKING)
        .taking_list()
        .doc("pubsub", "7.0.0", "Returns the number of subscribers of shard channels.")
        .cost("O(N), N shard channels asked for"),
];

pub(super) const SCRIPT: &[CommandSpec] = &[
    row(CommandId::ScriptExists, "script|exists", -3, F::NOSCRIPT)
        .in_categories(C::SCRIPTING)
        .doc("scripting", "2.6.0", "Checks which scripts this node has.")
        .cost("O(N), N scripts asked for")
        .with_tips(&["request_policy:all_shards", "response_policy:agg_logical_and"]),
    row(CommandId::ScriptFlush, "script|flush", -2, F::NOSCRIPT)
        .in_categories(C::SCRIPTING)
        .doc("scripting", "2.6.0", "Removes the scripts that this node has.")
        .cost("O(N), N scripts")
        .with_tips(ALL_NODES),
    row(CommandId::ScriptHelp, "script|help", 2, ALWAYS).in_categories(C::SCRIPTING).doc(
        "scripting",
        "5.0.0",
        "Lists the subcommands.",
    ),
    row(CommandId::ScriptKill, "script|kill", 2, F::NOSCRIPT.and(F::ALLOW_BUSY))
        .in_categories(C::SCRIPTING)
        .doc("scripting", "2.6.0", "Answers that no script blocks the node.")
        .with_tips(&["request_policy:all_shards", "response_policy:one_succeeded"]),
    row(CommandId::ScriptLoad, "script|load", 3, F::NOSCRIPT.and(F::STALE))
        .in_categories(C::SCRIPTING)
        .doc("scripting", "2.6.0", "Stores a script for EVALSHA, and returns its SHA-1.")
        .cost("O(N), N bytes of the script")
        .with_tips(ALL_NODES),
];

pub(super) const SLOWLOG: &[CommandSpec] = &[
    row(CommandId::SlowlogGet, "slowlog|get", -2, OF_SLOWLOG)
        .doc("server", "2.2.12", "Answers with an empty list: slow commands are not recorded.")
        .with_tips(&["request_policy:all_nodes", "nondeterministic_output"]),
    row(CommandId::SlowlogHelp, "slowlog|help", 2, ALWAYS).doc("server", "6.2.0", "Lists the subcommands."),
    row(CommandId::SlowlogLen, "slowlog|len", 2, OF_SLOWLOG)
        .doc("server", "2.2.12", "Answers 0: slow commands are not recorded.")
        .with_tips(&["request_policy:all_nodes", "response_policy:agg_sum", "nondeterministic_output"])
        .answers(Fixed::Zero),
    row(CommandId::SlowlogReset, "slowlog|reset", 2, OF_SLOWLOG)
        .doc("server", "2.2.12", "Answers OK: there is nothing to clear.")
        .with_tips(ALL_NODES)
        .answers(Fixed::Ok),
];

const OF_SLOWLOG: F = ALWAYS.and(F::ADMIN);

pub(super) const XINFO: &[CommandSpec] = &[
    row(CommandId::XinfoGroups, "xinfo|groups", 3, F::READONLY)
        .in_categories(C::STREAM)
        .doc("stream", "5.0.0", "Returns an empty list: there are no consumer groups.")
        .with_keys(2, 2, KeyAccess::Reads),
    row(CommandId::XinfoHelp, "xinfo|help", 2, ALWAYS).in_categories(C::STREAM).doc(
        "stream",
        "5.0.0",
        "Lists the subcommands.",
    ),
    row(CommandId::XinfoStream, "xinfo|stream", -3, F::READONLY)
        .in_categories(C::STREAM)
        .doc("stream", "5.0.0", "Describes a stream.")
        .with_keys(2, 2, KeyAccess::Reads),
];
