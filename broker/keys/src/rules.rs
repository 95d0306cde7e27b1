//! The versions of what an entry of the log does to the keys.

use carillon_proto::{
    command::{CommandId as Id, CommandSpec},
    peer::VERSION_WITH_FIFTH_RULES,
};

use crate::KeyError;

/// The commands of [`Rules::First`].
const FIRST_COMMANDS: &[Id] = &[
    Id::Dbsize,
    Id::Del,
    Id::Eval,
    Id::EvalRo,
    Id::Exists,
    Id::Expire,
    Id::Expireat,
    Id::Flushall,
    Id::Flushdb,
    Id::Get,
    Id::Getdel,
    Id::Getex,
    Id::Keys,
    Id::Mget,
    Id::Persist,
    Id::Pexpire,
    Id::Pexpireat,
    Id::Psetex,
    Id::Pttl,
    Id::Rename,
    Id::Scan,
    Id::Set,
    Id::Setex,
    Id::Setnx,
    Id::Ttl,
    Id::Type,
    Id::Unlink,
    Id::Xadd,
    Id::Xdel,
    Id::Xlen,
    Id::Xrange,
    Id::Xread,
    Id::Xrevrange,
    Id::Xsetid,
    Id::Xtrim,
    Id::XinfoGroups,
    Id::XinfoStream,
];

/// How requests run. Each [batch](crate::Batch) names its rules, so that nodes of different versions apply it in the same way, also years
/// later. Released rules never change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, prost::Enumeration)]
pub enum Rules {
    /// Those of version 7 of the peer protocol.
    First = 0,
    /// Those of version 8: an eviction removes only the excess, there are counters and the other commands about strings, scripts with keys
    /// can publish, and cursors have 53 bits.
    Second = 1,
    /// Those of version 10: scripts follow Lua 5.1, all nodes deliver their messages, and the limits for the memory can change.
    Third = 2,
    /// Those of version 11: the commands of a session run once, one without an effect aborts no WATCH, and there are capacities and restores.
    Fourth = 3,
    /// Those of version 13: a full store refuses, the default limits follow the memory of the nodes, a limit undoes the whole proposal,
    /// transactions can publish, and a script cannot compute with a number of receivers.
    Fifth = 4,
}

impl Rules {
    /// The rules of this version.
    pub const NEWEST: Self = Self::Fifth;

    /// The newest rules that a node with this version of the peer protocol has. Every version that this one links with has the fourth.
    pub fn of_version(version: u32) -> Self {
        if version < VERSION_WITH_FIFTH_RULES { Self::Fourth } else { Self::Fifth }
    }

    /// The first release that opens a data folder after a batch with these rules; `None` if they exclude none.
    pub fn oldest_release(self) -> Option<&'static str> {
        match self {
            Self::First => None,
            Self::Second => Some("0.1.0"),
            Self::Third => Some("0.2.0"),
            Self::Fourth => Some("0.3.0"),
            Self::Fifth => Some("0.5.0"),
        }
    }

    /// Fails unless these rules have the command.
    pub(crate) fn admit(self, command: &CommandSpec) -> Result<(), KeyError> {
        match self {
            _ if FIRST_COMMANDS.contains(&command.id) => Ok(()),
            Self::Fifth if command.publishes() || command.id == Id::Select => Ok(()),
            _ if !command.is_about_keys() => Err(KeyError::UnknownCommand),
            Self::First => Err(KeyError::NeedsUpgrade(command.name)),
            Self::Second | Self::Third | Self::Fourth | Self::Fifth => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_command_needs_new_rules() {
        let count =
            |rules: Rules| carillon_proto::command::all().filter(|row| rules.admit(row).is_ok()).count();
        let all = [Rules::First, Rules::Second, Rules::Third, Rules::Fourth, Rules::Fifth];
        assert_eq!(all.map(count), [37, 57, 57, 57, 60]);
    }
}
