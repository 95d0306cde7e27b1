//! Checks whether a user may run a command.

use std::collections::HashSet;

use carillon_proto::command::{Channels, CommandSpec, Flags, Keys};

use super::{Selector, User};

/// Why a user may not run a command. The order is Redis's: if several selectors deny it, the greatest reason
/// counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Denied {
    /// The command itself.
    Command,
    /// A key: the position of its argument.
    Key(usize),
    /// A channel: the position of its argument.
    Channel(usize),
}

impl Denied {
    /// The error for a client of this user, as in Redis 7.2.
    pub fn text(self, user: &[u8], spec: &CommandSpec) -> String {
        match self {
            Self::Command => {
                let user = String::from_utf8_lossy(user);
                format!("NOPERM User {user} has no permissions to run the '{}' command", spec.name)
            }
            Self::Key(_) => "NOPERM No permissions to access a key".to_owned(),
            Self::Channel(_) => "NOPERM No permissions to access a channel".to_owned(),
        }
    }

    /// The error when a queued command has become forbidden before EXEC.
    pub fn text_at_exec(self) -> String {
        let reason = match self {
            Self::Command => "no permission to execute the command",
            Self::Key(_) => "no permission to touch the specified keys",
            Self::Channel(_) => "no permission to access one of the channels used as arguments",
        };
        format!(
            "NOPERM ACLs rules changed between the moment the transaction was accumulated and the EXEC call. \
             This command is no longer allowed for the following reason: {reason}"
        )
    }
}

impl User {
    /// Checks whether this user may run a command. `arg` returns the arguments, with the command's name at 0;
    /// there are `len`.
    pub fn check<'a>(
        &self,
        spec: &CommandSpec,
        len: usize,
        arg: impl Fn(usize) -> &'a [u8],
    ) -> Result<(), Denied> {
        let mut reason = Denied::Command;
        for selector in &self.selectors {
            match selector.check(spec, len, &arg) {
                Ok(()) => return Ok(()),
                Err(denied) => reason = reason.max(denied),
            }
        }
        Err(reason)
    }

    /// Whether this user may run all these commands on any key and channel.
    pub fn may_run_anywhere(&self, commands: &[&CommandSpec]) -> bool {
        let allows = |selector: &Selector| {
            commands.iter().all(|spec| {
                selector.commands.contains(spec.id)
                    && (selector.all_channels || spec.channels == Channels::Nothing)
            })
        };
        self.selectors.iter().any(|selector| selector.all_keys && allows(selector))
    }

    /// The patterns of the channels on which this user may run a command, such as PUBLISH.
    pub fn channels_of(&self, spec: &CommandSpec) -> Vec<Vec<u8>> {
        let mut patterns = Vec::new();
        for selector in &self.selectors {
            if !selector.commands.contains(spec.id) {
                let names = selector.first_args.iter().filter(|(id, _)| *id == spec.id).map(|(_, name)| name);
                let allowed = names.filter(|name| selector.allows_channel(name, false));
                patterns.extend(allowed.map(|name| name.iter().flat_map(|byte| [b'\\', *byte]).collect()));
            } else if selector.all_channels {
                return vec![b"*".to_vec()];
            } else {
                patterns.extend(selector.channels.iter().map(|pattern| pattern.text.to_vec()));
            }
        }
        patterns
    }

    /// Whether this user may subscribe to a channel or a pattern.
    pub fn may_hear(&self, name: &[u8], is_pattern: bool) -> bool {
        self.selectors.iter().any(|selector| selector.allows_channel(name, is_pattern))
    }

    /// Whether the rules clearly allow every subscription that `other` may have.
    pub fn may_hear_all_of(&self, other: &Self) -> bool {
        let own: HashSet<&[u8]> = self.channel_patterns().collect();
        self.may_hear_everything()
            || (!other.may_hear_everything() && other.channel_patterns().all(|pattern| own.contains(pattern)))
    }

    fn channel_patterns(&self) -> impl Iterator<Item = &[u8]> {
        self.selectors.iter().flat_map(|selector| selector.channels.iter()).map(|pattern| &*pattern.text)
    }

    fn may_hear_everything(&self) -> bool {
        self.selectors.iter().any(|selector| selector.all_channels)
    }
}

impl Selector {
    fn check<'a>(
        &self,
        spec: &CommandSpec,
        len: usize,
        arg: &impl Fn(usize) -> &'a [u8],
    ) -> Result<(), Denied> {
        // Every user may authenticate, otherwise a client could never change its user.
        if !self.commands.contains(spec.id) && !spec.flags.contains(Flags::NO_AUTH) {
            let is_first_arg = |first: &[u8]| len > 1 && arg(1).eq_ignore_ascii_case(first);
            if !self.first_args.iter().any(|(id, first)| *id == spec.id && is_first_arg(first)) {
                return Err(Denied::Command);
            }
        }
        // The KEYS of a script that only publishes are channels. Other scripts need the right to all keys.
        if !self.all_keys && !spec.keys.is_empty() && !matches!(spec.keys, Keys::OfScript(_)) {
            let is_denied = |at: &usize| {
                let (reads, writes) = spec.keys.access(*at).needs(len, arg);
                !self.keys.iter().any(|keys| keys.allows(arg(*at), reads, writes))
            };
            if let Some(at) = spec.keys.positions(len, arg).find(is_denied) {
                return Err(Denied::Key(at));
            }
        }
        let is_pattern = spec.channels == Channels::AllPatterns;
        for at in spec.channels.positions(len) {
            if !self.allows_channel(arg(at), is_pattern) {
                return Err(Denied::Channel(at));
            }
        }
        Ok(())
    }

    /// As in Redis, a pattern is allowed only if the rules contain it literally, not if another pattern
    /// covers it.
    fn allows_channel(&self, name: &[u8], is_pattern: bool) -> bool {
        self.all_channels
            || self
                .channels
                .iter()
                .any(|channel| if is_pattern { *channel.text == *name } else { channel.glob.matches(name) })
    }
}
