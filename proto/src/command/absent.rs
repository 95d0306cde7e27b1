//! Commands of Redis 7.0 to 8.0 that a broker does not have.

/// Their sorted names. Subcommands are listed only for commands that a broker has.
const ABSENT: &[&str] = &[
    "bgrewriteaof",
    "bgsave",
    "bitcount",
    "bitfield",
    "bitfield_ro",
    "bitop",
    "bitpos",
    "blmove",
    "blmpop",
    "blpop",
    "brpop",
    "brpoplpush",
    "bzmpop",
    "bzpopmax",
    "bzpopmin",
    "client|caching",
    "cluster|addslots",
    "cluster|addslotsrange",
    "cluster|bumpepoch",
    "cluster|delslots",
    "cluster|delslotsrange",
    "cluster|failover",
    "cluster|flushslots",
    "cluster|forget",
    "cluster|meet",
    "cluster|replicate",
    "cluster|reset",
    "cluster|saveconfig",
    "cluster|set-config-epoch",
    "cluster|setslot",
    "cluster|slot-stats",
    "command|getkeysandflags",
    "config|rewrite",
    "debug",
    "dump",
    "failover",
    "fcall",
    "fcall_ro",
    "function|delete",
    "function|dump",
    "function|help",
    "function|kill",
    "function|list",
    "function|load",
    "function|restore",
    "function|stats",
    "geoadd",
    "geodist",
    "geohash",
    "geopos",
    "georadius",
    "georadius_ro",
    "georadiusbymember",
    "georadiusbymember_ro",
    "geosearch",
    "geosearchstore",
    "getbit",
    "hdel",
    "hexists",
    "hexpire",
    "hexpireat",
    "hexpiretime",
    "hget",
    "hgetall",
    "hgetdel",
    "hgetex",
    "hincrby",
    "hincrbyfloat",
    "hkeys",
    "hlen",
    "hmget",
    "hmset",
    "hpersist",
    "hpexpire",
    "hpexpireat",
    "hpexpiretime",
    "hpttl",
    "hrandfield",
    "hscan",
    "hset",
    "hsetex",
    "hsetnx",
    "hstrlen",
    "httl",
    "hvals",
    "lastsave",
    "lcs",
    "lindex",
    "linsert",
    "llen",
    "lmove",
    "lmpop",
    "lolwut",
    "lpop",
    "lpos",
    "lpush",
    "lpushx",
    "lrange",
    "lrem",
    "lset",
    "ltrim",
    "migrate",
    "module|load",
    "module|loadex",
    "module|unload",
    "move",
    "object|freq",
    "object|idletime",
    "object|refcount",
    "pfadd",
    "pfcount",
    "pfdebug",
    "pfmerge",
    "pfselftest",
    "psync",
    "replconf",
    "replicaof",
    "restore",
    "restore-asking",
    "rpop",
    "rpoplpush",
    "rpush",
    "rpushx",
    "sadd",
    "save",
    "scard",
    "script|debug",
    "sdiff",
    "sdiffstore",
    "setbit",
    "sinter",
    "sintercard",
    "sinterstore",
    "sismember",
    "slaveof",
    "smembers",
    "smismember",
    "smove",
    "sort",
    "sort_ro",
    "spop",
    "srandmember",
    "srem",
    "sscan",
    "sunion",
    "sunionstore",
    "swapdb",
    "sync",
    "waitaof",
    "xack",
    "xackdel",
    "xautoclaim",
    "xclaim",
    "xdelex",
    "xgroup",
    "xinfo|consumers",
    "xpending",
    "xreadgroup",
    "zadd",
    "zcard",
    "zcount",
    "zdiff",
    "zdiffstore",
    "zincrby",
    "zinter",
    "zintercard",
    "zinterstore",
    "zlexcount",
    "zmpop",
    "zmscore",
    "zpopmax",
    "zpopmin",
    "zrandmember",
    "zrange",
    "zrangebylex",
    "zrangebyscore",
    "zrangestore",
    "zrank",
    "zrem",
    "zremrangebylex",
    "zremrangebyrank",
    "zremrangebyscore",
    "zrevrange",
    "zrevrangebylex",
    "zrevrangebyscore",
    "zrevrank",
    "zscan",
    "zscore",
    "zunion",
    "zunionstore",
];

/// How the commands of well-known modules begin.
const MODULES: [&str; 10] =
    ["bf.", "cf.", "cl.", "cms.", "ft.", "graph.", "json.", "tdigest.", "topk.", "ts."];

/// The name in lower case, if it is that of a command, a subcommand or a module's command of Redis.
///
/// Logs and metrics show only such names. Another word in that place can be a password that somebody has typed too early.
pub fn name_in_redis(name: &[u8]) -> Option<String> {
    let name = str::from_utf8(name).ok()?.to_ascii_lowercase();
    let is_word = |rest: &str| rest.bytes().all(|byte| byte.is_ascii_lowercase());
    let is_of_module = MODULES.iter().any(|start| name.strip_prefix(start).is_some_and(is_word));
    let is_listed = ABSENT.binary_search(&&*name).is_ok() || super::find_full(name.as_bytes()).is_some();
    (is_of_module || is_listed).then_some(name)
}

/// Whether this is the name of a Redis command or subcommand that a broker does not have, in any case.
pub fn is_absent(name: &[u8]) -> bool {
    let name = name.to_ascii_lowercase();
    let is_listed = |name: &[u8]| ABSENT.binary_search_by(|absent| absent.as_bytes().cmp(name)).is_ok();
    is_listed(&name) || name.split(|byte| *byte == b'|').next().is_some_and(is_listed)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::find_full;

    #[test]
    fn only_the_names_of_redis_are_shown() {
        for name in ["HGET", "publish", "config|rewrite", "client|list", "JSON.SET"] {
            assert_eq!(name_in_redis(name.as_bytes()), Some(name.to_lowercase()));
        }
        for name in ["hunter2", "my.password", "json.s3cret", "client|hunter2", "xgroup|hunter2", ""] {
            assert_eq!(name_in_redis(name.as_bytes()), None);
        }
    }

    #[test]
    fn absent_commands_are_sorted_and_not_in_the_table() {
        assert!(ABSENT.is_sorted());
        for name in ABSENT {
            assert!(find_full(name.as_bytes()).is_none(), "a node has {name}");
            assert!(is_absent(name.to_uppercase().as_bytes()));
        }
        assert!(is_absent(b"xgroup|create"));
        assert!(
            !is_absent(b"publish") && !is_absent(b"client|list") && !is_absent(b"nosuch") && !is_absent(b"")
        );
    }
}
