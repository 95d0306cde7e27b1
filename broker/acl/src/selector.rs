//! A set of rights for commands, keys and channels.

use std::{collections::HashSet, sync::Arc};

use carillon_hub::Glob;
use carillon_proto::command::{self, Categories, CommandId, CommandSpec};

use super::{
    command_set::CommandSet,
    rule::{ALL_DATABASES, Known, RuleError, has_spaces},
};

/// A channel pattern, as text and compiled.
#[derive(Clone, Debug)]
pub(super) struct ChannelPattern {
    pub(super) text: Arc<[u8]>,
    pub(super) glob: Glob,
}

/// Channel patterns in their order, each once.
#[derive(Clone, Debug, Default)]
pub(super) struct ChannelPatterns {
    list: Vec<ChannelPattern>,
    texts: HashSet<Arc<[u8]>>,
}

impl ChannelPatterns {
    pub(super) fn iter(&self) -> std::slice::Iter<'_, ChannelPattern> {
        self.list.iter()
    }

    fn add(&mut self, pattern: &[u8]) {
        let text: Arc<[u8]> = pattern.into();
        if self.texts.insert(Arc::clone(&text)) {
            self.list.push(ChannelPattern { text, glob: Glob::new(pattern) });
        }
    }

    fn clear(&mut self) {
        *self = Self::default();
    }
}

/// A key pattern for reading, writing, or both.
#[derive(Clone, Debug)]
pub(super) struct KeyPattern {
    text: Box<[u8]>,
    glob: Glob,
    reads: bool,
    writes: bool,
}

impl KeyPattern {
    /// Whether it allows access to a key. Each use must be allowed by the same pattern.
    pub(super) fn allows(&self, key: &[u8], reads: bool, writes: bool) -> bool {
        self.reads >= reads && self.writes >= writes && self.glob.matches(key)
    }
}

/// The rights of a selector. A user has a root selector and can have more. A command is allowed if one of
/// them allows it.
#[derive(Clone, Debug, Default)]
pub struct Selector {
    pub(super) commands: CommandSet,
    /// Commands that are allowed only with these first arguments.
    pub(super) first_args: Vec<(CommandId, Box<[u8]>)>,
    /// Whether the selector started with all commands, including future ones, instead of none.
    begins_with_all: bool,
    /// The later rules about commands, in order. They are sufficient to create the selector again.
    rules: Vec<Box<[u8]>>,
    pub(super) all_channels: bool,
    pub(super) channels: ChannelPatterns,
    pub(super) all_keys: bool,
    pub(super) keys: Vec<KeyPattern>,
}

impl Selector {
    /// All rights.
    pub(super) fn all() -> Self {
        Self {
            commands: CommandSet::all(),
            begins_with_all: true,
            all_channels: true,
            all_keys: true,
            ..Self::default()
        }
    }

    /// Whether it allows every command on every key and channel.
    pub(super) fn is_unrestricted(&self) -> bool {
        self.all_channels && self.all_keys && self.commands == CommandSet::all()
    }

    /// Applies a rule. A rejected rule may have been applied partially.
    pub(super) fn apply(&mut self, rule: &[u8], known: Known) -> Result<(), RuleError> {
        if has_spaces(rule) {
            // In the description it would become two rules.
            let names_command = matches!(rule, [b'+' | b'-', ..]);
            return Err(if names_command { RuleError::UnknownName } else { RuleError::Syntax });
        }
        match rule.to_ascii_lowercase().as_slice() {
            b"allkeys" | b"~*" => {
                self.all_keys = true;
                self.keys.clear();
            }
            b"resetkeys" => {
                self.all_keys = false;
                self.keys.clear();
            }
            b"allchannels" | b"&*" => {
                self.all_channels = true;
                self.channels.clear();
            }
            b"resetchannels" => {
                self.all_channels = false;
                self.channels.clear();
            }
            b"allcommands" | b"+@all" => self.begin_with(true),
            b"nocommands" | b"-@all" => self.begin_with(false),
            ALL_DATABASES => {}
            b"resetdbs" | [b'd', b'b', b'=', ..] => return Err(RuleError::Databases),
            _ => return self.apply_pattern_or_command(rule, known),
        }
        Ok(())
    }

    fn begin_with(&mut self, all: bool) {
        self.commands = if all { CommandSet::all() } else { CommandSet::default() };
        self.begins_with_all = all;
        self.first_args.clear();
        self.rules.clear();
    }

    fn apply_pattern_or_command(&mut self, rule: &[u8], known: Known) -> Result<(), RuleError> {
        match rule {
            [b'~' | b'%', ..] => self.add_keys(rule),
            [b'&', pattern @ ..] => self.add_channels(pattern),
            [sign @ (b'+' | b'-'), name @ ..] => {
                let is_set = self.set(name, *sign == b'+');
                if known == Known::Table {
                    is_set?;
                    // A misspelled denial would leave the user its rights.
                    if *sign == b'-' && !is_known(name) && !is_of_module(name) {
                        return Err(RuleError::UnknownName);
                    }
                }
                self.note(name, *sign == b'+');
                Ok(())
            }
            _ => Err(RuleError::Syntax),
        }
    }

    fn add_keys(&mut self, rule: &[u8]) -> Result<(), RuleError> {
        if self.all_keys {
            return Err(RuleError::KeysAfterAll);
        }
        let tilde = rule.iter().position(|byte| *byte == b'~').ok_or(RuleError::Syntax)?;
        let (mut reads, mut writes) = (tilde == 0, tilde == 0);
        for letter in &rule[..tilde] {
            match letter.to_ascii_uppercase() {
                b'%' => {}
                b'R' if !reads => reads = true,
                b'W' if !writes => writes = true,
                _ => return Err(RuleError::Syntax),
            }
        }
        let text = &rule[tilde + 1..];
        if !reads && !writes {
            return Err(RuleError::Syntax);
        }
        match self.keys.iter_mut().find(|keys| *keys.text == *text) {
            Some(keys) => {
                keys.reads |= reads;
                keys.writes |= writes;
            }
            None => self.keys.push(KeyPattern { text: text.into(), glob: Glob::new(text), reads, writes }),
        }
        // `%R~*` and `%W~*` together mean all keys. They must keep that meaning when the description is
        // parsed again.
        if self.keys.iter().any(|keys| *keys.text == *b"*" && keys.reads && keys.writes) {
            (self.all_keys, self.keys) = (true, Vec::new());
        }
        Ok(())
    }

    fn add_channels(&mut self, pattern: &[u8]) -> Result<(), RuleError> {
        if self.all_channels {
            return Err(RuleError::ChannelsAfterAll);
        }
        self.channels.add(pattern);
        Ok(())
    }

    /// Allows or denies a category, a command or a subcommand, or allows a command with a first argument.
    fn set(&mut self, name: &[u8], is_allowed: bool) -> Result<(), RuleError> {
        if let Some(category) = name.strip_prefix(b"@").and_then(Categories::named) {
            self.set_category(category, is_allowed);
            return Ok(());
        }
        if let Some(spec) = command::find_full(name) {
            self.set_command(spec, is_allowed);
            return Ok(());
        }
        let bar = name.iter().rposition(|byte| *byte == b'|');
        match bar.and_then(|bar| Some((command::find_full(&name[..bar])?, &name[bar + 1..]))) {
            None if matches!(name, [] | [b'@'] | [b'|', ..]) => Err(RuleError::UnknownName),
            None => Ok(()),
            Some((spec, [_, ..])) if !spec.subcommands.is_empty() => Ok(()),
            Some(_) if !is_allowed => Err(RuleError::UnknownName),
            Some((spec, _)) if spec.name.contains('|') => Err(RuleError::FirstArgOfSubcommand),
            Some((_, [])) => Err(RuleError::Syntax),
            Some((spec, first)) => {
                let first_arg = (spec.id, Box::from(first.to_ascii_lowercase()));
                if !self.first_args.contains(&first_arg) {
                    self.first_args.push(first_arg);
                }
                Ok(())
            }
        }
    }

    /// The rules with a name that is neither in the table nor known as a command of Redis.
    pub(super) fn unknown_rules(&self) -> impl Iterator<Item = &[u8]> {
        self.rules.iter().map(|rule| &**rule).filter(|rule| !is_known(&rule[1..]))
    }

    fn set_category(&mut self, category: Categories, is_allowed: bool) {
        for spec in command::all().filter(|spec| spec.categories.contains(category)) {
            self.commands.set(spec.id, is_allowed);
            self.first_args.retain(|(id, _)| *id != spec.id);
        }
    }

    /// Also sets its subcommands.
    fn set_command(&mut self, spec: &CommandSpec, is_allowed: bool) {
        for spec in std::iter::once(spec).chain(spec.subcommands) {
            self.commands.set(spec.id, is_allowed);
            self.first_args.retain(|(id, _)| *id != spec.id);
        }
    }

    /// Stores a rule about commands and removes earlier ones about the same command, as Redis does since 7.2.
    /// A rule about a command replaces those about its subcommands.
    fn note(&mut self, name: &[u8], is_allowed: bool) {
        let name = name.to_ascii_lowercase();
        self.rules.retain(|rule| match rule[1..].strip_prefix(name.as_slice()) {
            Some(rest) => !rest.is_empty() && rest[0] != b'|',
            None => true,
        });
        let mut rule = vec![if is_allowed { b'+' } else { b'-' }];
        rule.extend_from_slice(&name);
        self.rules.push(rule.into());
    }

    /// The rules that lead to these rights on commands.
    pub fn describe_commands(&self) -> Vec<u8> {
        let first = if self.begins_with_all { &b"+@all"[..] } else { b"-@all" };
        let rules = self.rules.iter().map(|rule| &**rule);
        std::iter::once(first).chain(rules).collect::<Vec<_>>().join(&b' ')
    }

    /// The key patterns.
    pub fn describe_keys(&self) -> Vec<u8> {
        if self.all_keys {
            return b"~*".to_vec();
        }
        let patterns = self.keys.iter().map(|keys| {
            let prefix = match (keys.reads, keys.writes) {
                (true, false) => &b"%R~"[..],
                (false, true) => b"%W~",
                _ => b"~",
            };
            [prefix, &keys.text].concat()
        });
        patterns.collect::<Vec<_>>().join(&b' ')
    }

    /// The channel patterns.
    pub fn describe_channels(&self) -> Vec<u8> {
        if self.all_channels {
            return b"&*".to_vec();
        }
        let patterns = self.channels.iter().map(|channel| [b"&", &*channel.text].concat());
        patterns.collect::<Vec<_>>().join(&b' ')
    }

    /// Rules that create these rights from an empty selector.
    pub(super) fn describe(&self) -> Vec<u8> {
        let mut words = vec![self.describe_keys()];
        if !self.all_channels {
            words.push(b"resetchannels".to_vec());
        }
        words.extend([self.describe_channels(), self.describe_commands()]);
        words.retain(|word| !word.is_empty());
        words.join(&b' ')
    }
}

/// Whether the table has a command or a category with this name, or Redis has such a command.
fn is_known(name: &[u8]) -> bool {
    let first = name.split(|byte| *byte == b'|').next().and_then(command::find);
    name.strip_prefix(b"@").and_then(Categories::named).is_some()
        || first.is_some_and(|spec| spec.subcommands.is_empty())
        || command::find_full(name).is_some()
        || command::is_absent(name)
}

/// Whether it is a command of a module, or a category of those that Redis 8 includes.
fn is_of_module(name: &[u8]) -> bool {
    const CATEGORIES: [&str; 8] =
        ["@bloom", "@cms", "@cuckoo", "@json", "@search", "@tdigest", "@timeseries", "@topk"];
    name.contains(&b'.') || CATEGORIES.iter().any(|category| name.eq_ignore_ascii_case(category.as_bytes()))
}
