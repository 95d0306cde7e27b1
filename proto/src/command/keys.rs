//! Where the keys of a command are, and what it does with them: Redis's
//! [key specifications](https://redis.io/docs/latest/develop/reference/key-specs/).

use crate::resp::parse_integer;

/// What a command does with its keys. The user needs a key pattern that allows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyAccess {
    /// Nothing: they are shard channels, and a Redis Cluster uses them to route the command.
    OnlyRoutes,
    /// Neither reads nor changes their values. Any pattern is enough.
    Names,
    /// Reads their values.
    Reads,
    /// Changes them.
    Writes,
    /// Adds to their values.
    Extends,
    /// Removes a part of their values.
    Shortens,
    /// Replaces their values.
    Replaces,
    /// Creates them if they are missing.
    Creates,
    /// Removes them.
    Removes,
    /// Reads and removes them.
    Takes,
    /// Reads and changes them.
    ReadsAndWrites,
    /// Changes them; with the option GET, it also reads them.
    Sets,
}

impl KeyAccess {
    /// Its words in COMMAND INFO.
    pub fn names(self) -> &'static [&'static str] {
        match self {
            Self::OnlyRoutes => &["not_key"],
            Self::Names => &["RO"],
            Self::Reads => &["RO", "access"],
            Self::Writes => &["RW", "update"],
            Self::Extends => &["RW", "insert"],
            Self::Shortens => &["RW", "delete"],
            Self::Replaces => &["OW", "update"],
            Self::Creates => &["OW", "insert"],
            Self::Removes => &["RM", "delete"],
            Self::Takes => &["RW", "access", "delete"],
            Self::ReadsAndWrites => &["RW", "access", "update"],
            Self::Sets => &["RW", "access", "update", "variable_flags"],
        }
    }

    /// Whether a command reads and changes the value of a key, with these arguments.
    pub fn needs<'a>(self, len: usize, arg: impl Fn(usize) -> &'a [u8]) -> (bool, bool) {
        match self {
            Self::OnlyRoutes | Self::Names => (false, false),
            Self::Reads => (true, false),
            Self::Writes
            | Self::Extends
            | Self::Shortens
            | Self::Replaces
            | Self::Creates
            | Self::Removes => (false, true),
            Self::Takes | Self::ReadsAndWrites => (true, true),
            Self::Sets => ((3..len).any(|at| arg(at).eq_ignore_ascii_case(b"get")), true),
        }
    }
}

/// The keys of a command. Its name is at position 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Keys {
    /// It has none.
    Nothing,
    /// They are at fixed positions.
    Range {
        /// Position of the first key.
        first: i8,
        /// Position of the last key; -1 for the end of the request.
        last: i8,
        /// Distance from one key to the next.
        step: i8,
        /// What the command does with them.
        access: KeyAccess,
    },
    /// The first two arguments are a source and a destination.
    Pair(KeyAccess, KeyAccess),
    /// The keys follow the word STREAMS, and as many ids follow the keys.
    Streams,
    /// The keys follow a script and their number.
    OfScript(KeyAccess),
}

impl Keys {
    /// The first position, the last one and the step in COMMAND INFO; zeros if they depend on the arguments.
    pub fn fixed_range(self) -> [i8; 3] {
        match self {
            Self::Range { first, last, step, .. } => [first, last, step],
            Self::Pair(..) => [1, 2, 1],
            Self::Nothing | Self::Streams | Self::OfScript(_) => [0; 3],
        }
    }

    /// Whether no request of the command has keys.
    pub fn is_empty(self) -> bool {
        matches!(self, Self::Nothing | Self::Range { access: KeyAccess::OnlyRoutes, .. })
    }

    /// Positions of the keys in a request of `len` arguments including the command's name.
    pub fn positions<'a>(self, len: usize, arg: impl Fn(usize) -> &'a [u8]) -> impl Iterator<Item = usize> {
        let [first, last, step] = self.fixed_range();
        let range = match self {
            _ if self.is_empty() => 0..0,
            Self::Streams => {
                let streams = (1..len).find(|at| arg(*at).eq_ignore_ascii_case(b"streams"));
                streams.map_or(0..0, |at| at + 1..at + 1 + (len - at - 1) / 2)
            }
            Self::OfScript(_) => {
                let count = (len > 2).then(|| usize::try_from(parse_integer(arg(2))?).ok()).flatten();
                3..3 + count.filter(|count| *count <= len - 3).unwrap_or(0)
            }
            _ => first as usize..if last < 0 { len } else { len.min(last as usize + 1) },
        };
        range.step_by(step.max(1) as usize)
    }

    /// What the command does with the key at a position.
    pub fn access(self, at: usize) -> KeyAccess {
        match self {
            Self::Nothing => KeyAccess::OnlyRoutes,
            Self::Streams => KeyAccess::Reads,
            Self::Pair(source, _) if at == 1 => source,
            Self::Pair(_, access) | Self::Range { access, .. } | Self::OfScript(access) => access,
        }
    }
}
