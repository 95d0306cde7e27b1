//! The commands that a script may call. They are known before it runs: they decide where it runs, and which rights its user needs.

use bytes::Bytes;
use carillon_hub::ChannelKind;
use carillon_proto::{
    command::{CommandId, CommandSpec, Flags, find, is_absent},
    resp::{OwnedRequest, parse_integer},
};

use crate::{CompileError, Publish, RunState, Script};

/// Length of a command's name in an error. A longer one is cut.
const SHOWN_NAME_BYTES: usize = 128;

/// The commands that the compiler has found.
#[derive(Default)]
pub(crate) struct Named {
    commands: Vec<&'static CommandSpec>,
    /// All strings of the script, with their lines.
    texts: Vec<(Bytes, u32)>,
    /// The script takes a name from a variable, or gives `redis.call` another name. Any of its strings can then be a command.
    pub(crate) is_indirect: bool,
}

fn allowed(name: &[u8]) -> Option<&'static CommandSpec> {
    find(name).filter(|spec| {
        spec.is_about_keys() || spec.publishes() || matches!(spec.id, CommandId::Select | CommandId::Time)
    })
}

impl Named {
    pub(crate) fn note_text(&mut self, text: Bytes, line: u32) {
        self.texts.push((text, line));
    }

    pub(crate) fn add(&mut self, name: &[u8], line: u32) -> Result<(), CompileError> {
        let Some(spec) = allowed(name) else {
            let name = name.escape_ascii().to_string();
            let text = format!(
                "redis.call('{name}') is not supported: scripts may only publish, or use strings and streams"
            );
            return Err(CompileError { line, text, command: Some(name) });
        };
        if spec.id != CommandId::Select && !self.commands.iter().any(|known| known.id == spec.id) {
            self.commands.push(spec);
        }
        Ok(())
    }

    pub(crate) fn finish(mut self) -> Result<Vec<&'static CommandSpec>, CompileError> {
        for (text, line) in std::mem::take(&mut self.texts) {
            if self.is_indirect && (allowed(&text).is_some() || is_absent(&text)) {
                self.add(&text, line)?;
            }
        }
        Ok(self.commands)
    }
}

/// Checks the arguments of `redis.call`, in Redis's order and with its texts.
pub(crate) fn prepare(
    script: &Script,
    args: &[Bytes],
    is_read_only: bool,
    is_used: bool,
) -> Result<RunState, String> {
    let name = args.first().ok_or("Please specify at least one argument for this redis lib call")?;
    let named = script.commands.iter().copied().find(|spec| name.eq_ignore_ascii_case(spec.name.as_bytes()));
    // Outside of the log, the caller checks the user's rights for each command.
    let is_free =
        |spec: &&CommandSpec| spec.id == CommandId::Select || !(spec.is_about_keys() || script.uses_keys());
    let Some(spec) = named.or_else(|| allowed(name).filter(is_free)) else {
        let name = name[..name.len().min(SHOWN_NAME_BYTES)].escape_ascii();
        return Err(format!("'{name}' is not supported in this script, whose text must name each command"));
    };
    if !spec.accepts(args.len()) {
        return Err("Wrong number of args calling Redis command from script".into());
    }
    if is_read_only && (spec.publishes() || spec.flags.contains(Flags::WRITE)) {
        return Err("Write commands are not allowed from read-only scripts.".into());
    }
    Ok(match spec.id {
        CommandId::Time => RunState::Time,
        CommandId::Select => {
            RunState::Select(parse_integer(&args[1]).ok_or("value is not an integer or out of range")?)
        }
        CommandId::Publish | CommandId::Spublish => RunState::Publish(Publish {
            kind: ChannelKind::of(spec.id == CommandId::Spublish),
            command: name.clone(),
            channel: args[1].clone(),
            payload: args[2].clone(),
            is_counted: is_used,
        }),
        _ => RunState::Keys(OwnedRequest::from_args(args)),
    })
}
