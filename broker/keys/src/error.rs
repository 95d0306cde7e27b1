//! Errors, with Redis's texts.

/// Why a request failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum KeyError {
    /// The key has a value of another type.
    #[error("WRONGTYPE Operation against a key holding the wrong kind of value")]
    WrongType,
    /// The strings exceed this limit, and none may be evicted.
    #[error(
        "OOM command not allowed when used memory > 'maxmemory'. Delete strings, or raise the limit of {0} bytes"
    )]
    StringsAreFull(usize),
    /// The streams would exceed this limit.
    #[error(
        "OOM command not allowed when the streams exceed 'maxmemory-streams'. Trim or delete streams, or raise the limit of {0} bytes"
    )]
    StreamsAreFull(usize),
    /// The keys would exceed this capacity.
    #[error(
        "OOM command not allowed when the volumes are nearly full: they can hold {0} bytes of keys. Delete strings, or enlarge the volumes"
    )]
    VolumesAreFull(usize),
    /// A string would have to be evicted at once.
    #[error("ERR the value is too long to be stored; shorten it")]
    ValueIsLeftOut,
    /// No command about keys.
    #[error("ERR unknown command")]
    UnknownCommand,
    /// The request has too few or too many arguments.
    #[error("ERR wrong number of arguments for '{0}' command")]
    WrongArity(&'static str),
    /// A script that cannot run.
    #[error("ERR {0}")]
    Script(String),
    /// A script has met a limit of the interpreter. The text has an error code.
    #[error("{0}")]
    Stopped(String),
    /// A transaction or a script has too many messages.
    #[error(
        "ERR not executed: a transaction or script with keys may publish {messages_max} messages with {bytes_max} bytes in all; do less at once"
    )]
    TooManyMessages {
        /// The limit for their number.
        messages_max: usize,
        /// The limit for their size.
        bytes_max: usize,
    },
    /// An unknown or contradictory option.
    #[error("ERR syntax error")]
    Syntax,
    /// Not an integer.
    #[error("ERR value is not an integer or out of range")]
    NotAnInteger,
    /// An invalid id.
    #[error("ERR Invalid stream ID specified as stream command argument")]
    InvalidId,
    /// The lowest id is not allowed for an entry.
    #[error("ERR The ID specified in XADD must be greater than 0-0")]
    LowestId,
    /// The id is not above the last one.
    #[error("ERR The ID specified in XADD is equal or smaller than the target stream top item")]
    OldId,
    /// The stream has an entry with the highest id.
    #[error("ERR The stream has exhausted the last possible ID, unable to add more items")]
    NoMoreIds,
    /// Both trimming strategies.
    #[error("ERR syntax error, MAXLEN and MINID options at the same time are not compatible")]
    TwoStrategies,
    /// A negative length.
    #[error("ERR The MAXLEN argument must be >= 0.")]
    NegativeLength,
    /// A negative limit.
    #[error("ERR The LIMIT argument must be >= 0.")]
    NegativeLimit,
    /// A limit without trimming.
    #[error("ERR syntax error, LIMIT cannot be used without specifying a trimming strategy")]
    LimitWithoutStrategy,
    /// A limit for exact trimming.
    #[error("ERR syntax error, LIMIT cannot be used without the special ~ option")]
    LimitWithoutTilde,
    /// XTRIM without a strategy.
    #[error("ERR syntax error, XTRIM must be called with a trimming strategy")]
    NoStrategy,
    /// An exclusive start at the highest id.
    #[error("ERR invalid start ID for the interval")]
    InvalidStart,
    /// An exclusive end at the lowest id.
    #[error("ERR invalid end ID for the interval")]
    InvalidEnd,
    /// XREAD with keys that lack an id.
    #[error("ERR Unbalanced XREAD list of streams: for each stream key an ID or '$' must be specified.")]
    Unbalanced,
    /// An option of XREADGROUP.
    #[error("ERR The GROUP option is only supported by XREADGROUP. You called XREAD instead.")]
    GroupOption,
    /// An option of XREADGROUP.
    #[error("ERR The NOACK option is only supported by XREADGROUP. You called XREAD instead.")]
    NoackOption,
    /// An id of XREADGROUP.
    #[error(
        "ERR The > ID can be specified only when calling XREADGROUP using the GROUP <group> <consumer> option."
    )]
    GroupId,
    /// An invalid time to wait.
    #[error("ERR timeout is not an integer or out of range")]
    InvalidTimeout,
    /// A negative time to wait.
    #[error("ERR timeout is negative")]
    NegativeTimeout,
    /// A key that must exist.
    #[error("ERR no such key")]
    NoSuchKey,
    /// XSETID with an id below an existing entry.
    #[error("ERR The ID specified in XSETID is smaller than the target stream top item")]
    SmallerThanTop,
    /// XSETID with fewer entries than there are.
    #[error("ERR The entries_added specified in XSETID is smaller than the target stream length")]
    FewerThanLength,
    /// XSETID with a deleted id above the last one.
    #[error("ERR The ID specified in XSETID is smaller than the provided max_deleted_entry_id")]
    SmallerThanDeleted,
    /// XSETID with an id below an entry that was deleted.
    #[error("ERR The ID specified in XSETID is smaller than current max_deleted_entry_id")]
    SmallerThanLastDeleted,
    /// XSETID with a negative number of entries.
    #[error("ERR entries_added must be positive")]
    NegativeAdded,
    /// A deadline that is not in the future, or too far away.
    #[error("ERR invalid expire time in '{0}' command")]
    InvalidExpire(&'static str),
    /// An option of EXPIRE.
    #[error("ERR NX and XX, GT or LT options at the same time are not compatible")]
    NxWithOthers,
    /// An option of EXPIRE.
    #[error("ERR GT and LT options at the same time are not compatible")]
    GtWithLt,
    /// An option of EXPIRE.
    #[error("ERR Unsupported option {0}")]
    UnsupportedOption(String),
    /// Earlier requests of the transaction or the script have read or written too much.
    #[error(
        "ERR not executed: the transaction or script has read or written too many bytes; do less at once"
    )]
    TooMuchAtOnce,
    /// SCAN with a cursor that is no number.
    #[error("ERR invalid cursor")]
    InvalidCursor,
    /// The [rules](crate::Rules) of the batch do not have this.
    #[error(
        "ERR {0} needs a newer version on every node of the cluster; finish the upgrade, also of nodes that are offline"
    )]
    NeedsUpgrade(&'static str),
    /// A counter would exceed 64 bits.
    #[error("ERR increment or decrement would overflow")]
    Overflow,
    /// DECRBY with the lowest integer.
    #[error("ERR decrement would overflow")]
    DecrementOverflow,
    /// Not a decimal number.
    #[error("ERR value is not a valid float")]
    NotAFloat,
    /// The sum is no number.
    #[error("ERR increment would produce NaN or Infinity")]
    NotFinite,
    /// SETRANGE before the start.
    #[error("ERR offset is out of range")]
    NegativeOffset,
    /// A string would grow above this limit.
    #[error("ERR string exceeds maximum allowed size ({0} bytes)")]
    TooLong(usize),
    /// COPY of a key to itself.
    #[error("ERR source and destination objects are the same")]
    SameKey,
    /// Not one of the 16 databases.
    #[error("ERR DB index is out of range")]
    NoSuchDatabase,
}

impl KeyError {
    /// The reply to EXEC, if this error keeps the whole transaction from running.
    pub fn text_at_exec(&self) -> String {
        format!("EXECABORT Transaction discarded because of: {self}")
    }
}
