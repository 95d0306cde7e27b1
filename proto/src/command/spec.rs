//! One row of the table.

use super::{Categories, CommandId, Flags, KeyAccess, Keys};

/// The arguments that name channels, to which the user needs access. As in Redis, unsubscribing needs no
/// access.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Channels {
    /// None.
    Nothing,
    /// The first argument.
    First,
    /// Every argument.
    All,
    /// Every argument is a pattern.
    AllPatterns,
}

impl Channels {
    /// Positions of the arguments that name channels, in a request of `len` arguments including the command's
    /// name.
    pub fn positions(self, len: usize) -> std::ops::Range<usize> {
        match self {
            Self::Nothing => 0..0,
            Self::First => 1..len.min(2),
            Self::All | Self::AllPatterns => 1..len,
        }
    }
}

/// The fixed reply of a command without a function here: that of a Redis without keys, modules and slow
/// commands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fixed {
    /// The status `OK`.
    Ok,
    /// The number 0.
    Zero,
    /// An array without elements.
    EmptyList,
    /// A map without entries.
    EmptyMap,
    /// A text.
    Text(&'static str),
}

/// The description of a command or subcommand.
#[derive(Clone, Copy, Debug)]
pub struct CommandSpec {
    /// Which handler runs it.
    pub id: CommandId,
    /// In lower case. The name of a subcommand includes its command: `client|list`.
    pub name: &'static str,
    /// Number of arguments including the name. A negative number is a minimum.
    pub arity: i8,
    /// The command's properties.
    pub flags: Flags,
    /// The command's categories, including those implied by its flags.
    pub categories: Categories,
    /// Where its keys are.
    pub keys: Keys,
    /// Which arguments name channels.
    pub channels: Channels,
    /// Hints for clients of a Redis Cluster.
    pub tips: &'static [&'static str],
    /// The command's section in Redis's documentation.
    pub group: &'static str,
    /// The first Redis version that had it.
    pub since: &'static str,
    /// Time complexity.
    pub complexity: &'static str,
    /// The command's effect here, in one sentence.
    pub summary: &'static str,
    /// The command's reply, if that is always the same.
    pub fixed: Option<Fixed>,
    /// The command takes a long list of arguments, whose reply is hardly longer than the request.
    pub takes_list: bool,
    /// The command can cause much more work for the keys than its length shows.
    pub may_take_long: bool,
    /// The command's subcommands.
    pub subcommands: &'static [CommandSpec],
}

impl CommandSpec {
    pub(super) const fn new(id: CommandId, name: &'static str, arity: i8, flags: Flags) -> Self {
        Self {
            id,
            name,
            arity,
            flags,
            categories: Categories::NONE.implied_by(flags),
            keys: Keys::Nothing,
            channels: Channels::Nothing,
            tips: &[],
            group: "",
            since: "",
            complexity: "O(1)",
            summary: "",
            fixed: None,
            takes_list: false,
            may_take_long: false,
            subcommands: &[],
        }
    }

    pub(super) const fn doc(
        mut self,
        group: &'static str,
        since: &'static str,
        summary: &'static str,
    ) -> Self {
        (self.group, self.since, self.summary) = (group, since, summary);
        self
    }

    pub(super) const fn cost(mut self, complexity: &'static str) -> Self {
        self.complexity = complexity;
        self
    }

    pub(super) const fn in_categories(mut self, categories: Categories) -> Self {
        self.categories = categories.implied_by(self.flags);
        self
    }

    pub(super) const fn with_keys(self, first: i8, last: i8, access: KeyAccess) -> Self {
        self.having(Keys::Range { first, last, step: 1, access })
    }

    pub(super) const fn having(mut self, keys: Keys) -> Self {
        self.keys = keys;
        self
    }

    pub(super) const fn with_channels(mut self, channels: Channels) -> Self {
        self.channels = channels;
        self
    }

    pub(super) const fn with_tips(mut self, tips: &'static [&'static str]) -> Self {
        self.tips = tips;
        self
    }

    pub(super) const fn answers(mut self, fixed: Fixed) -> Self {
        self.fixed = Some(fixed);
        self
    }

    pub(super) const fn taking_list(mut self) -> Self {
        self.takes_list = true;
        self
    }

    pub(super) const fn taking_long(mut self) -> Self {
        self.may_take_long = true;
        self
    }

    pub(super) const fn with_subcommands(mut self, subcommands: &'static [CommandSpec]) -> Self {
        self.subcommands = subcommands;
        self
    }

    /// Whether it reads or changes keys, and nothing else.
    pub fn is_about_keys(&self) -> bool {
        let of_keys = [Categories::KEYSPACE, Categories::STRING, Categories::STREAM];
        of_keys.into_iter().any(|category| self.categories.contains(category))
            && (self.flags.contains(Flags::WRITE) || self.flags.contains(Flags::READONLY))
    }

    /// Whether it is PUBLISH or SPUBLISH.
    pub fn publishes(&self) -> bool {
        matches!(self.id, CommandId::Publish | CommandId::Spublish)
    }

    /// Whether it changes keys.
    pub fn changes_keys(&self) -> bool {
        self.is_about_keys() && self.flags.contains(Flags::WRITE)
    }

    /// Whether a request may have `len` arguments, including the name.
    pub fn accepts(&self, len: usize) -> bool {
        let wanted = usize::from(self.arity.unsigned_abs());
        if self.arity < 0 { len >= wanted } else { len == wanted }
    }

    /// The subcommand called `name`, in any case.
    pub fn subcommand(&self, name: &[u8]) -> Option<&'static CommandSpec> {
        let prefix = self.name.len() + 1;
        self.subcommands.iter().find(|sub| sub.name.as_bytes()[prefix..].eq_ignore_ascii_case(name))
    }

    /// The subcommand that the first argument names, or else this command.
    pub fn most_specific(&self, first_argument: Option<&[u8]>) -> &Self {
        first_argument.and_then(|name| self.subcommand(name)).unwrap_or(self)
    }
}
