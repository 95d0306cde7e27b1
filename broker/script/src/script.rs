//! A compiled script.

use bytes::Bytes;
use carillon_proto::command::CommandSpec;

use crate::{compile::compile, program::Program};

/// Longest script. Scripts that publish have a few lines, and every node stores many of them.
pub const SOURCE_BYTES_MAX: usize = 64 * 1024;

/// A compiled script.
#[derive(Debug)]
pub struct Script {
    pub(crate) program: Program,
    /// It has `#!lua flags=no-writes`.
    pub(crate) is_read_only: bool,
    /// The commands that it names, except SELECT.
    pub commands: Vec<&'static CommandSpec>,
    /// Its source.
    pub source: Bytes,
    /// Its digest, the name for EVALSHA.
    pub digest: String,
}

/// Why a script cannot run here.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}{text}", if *line > 0 { format!("Error compiling script (new function): user_script:{line}: ") } else { String::new() })]
pub struct CompileError {
    /// The line, from 1; 0 for a first line such as `#!lua`.
    pub line: u32,
    /// The problem.
    pub text: String,
    /// The command that the script may not call here, if that is the problem.
    pub command: Option<String>,
}

/// The name of a script in Redis: SHA-1 in hexadecimal.
pub fn digest(source: &[u8]) -> String {
    let digest = ring::digest::digest(&ring::digest::SHA1_FOR_LEGACY_USE_ONLY, source);
    let digits = digest.as_ref().iter().flat_map(|byte| [byte >> 4, byte & 15]);
    digits.map(|digit| char::from(b"0123456789abcdef"[usize::from(digit)])).collect()
}

impl Script {
    /// Compiles the whole script, or returns what is not supported.
    pub fn compile(source: Bytes, digest: String) -> Result<Self, CompileError> {
        let (code, is_read_only) = code_of(&source)?;
        let (program, commands) = compile(code)?;
        Ok(Self { program, is_read_only, commands, source, digest })
    }

    /// Whether it uses keys. It then runs as a whole in the log.
    pub fn uses_keys(&self) -> bool {
        self.commands.iter().any(|spec| spec.is_about_keys())
    }

    /// Whether it names PUBLISH or SPUBLISH.
    pub fn publishes(&self) -> bool {
        self.commands.iter().any(|spec| spec.publishes())
    }
}

/// Removes a first line such as `#!lua flags=no-writes`, except for its line end. Also returns whether the
/// script is read-only.
pub(crate) fn code_of(source: &[u8]) -> Result<(&[u8], bool), CompileError> {
    if source.len() > SOURCE_BYTES_MAX {
        let text = format!("the script has {} bytes; the limit is {SOURCE_BYTES_MAX}", source.len());
        return Err(CompileError { line: 1, text, command: None });
    }
    let fail = |text: String| Err(CompileError { line: 0, text, command: None });
    if !source.starts_with(b"#!") {
        return Ok((source, false));
    }
    let end = source.iter().position(|byte| *byte == b'\n').unwrap_or(source.len());
    let line = String::from_utf8_lossy(&source[..end]);
    let mut words = line.split_ascii_whitespace();
    if let Some(engine) = words.next().filter(|engine| *engine != "#!lua") {
        return fail(format!("Unexpected engine in script shebang: {engine}"));
    }
    let mut is_read_only = false;
    for word in words {
        let Some(flags) = word.strip_prefix("flags=") else {
            return fail(format!("Unknown lua shebang option: {word}"));
        };
        for flag in flags.split(',').filter(|flag| !flag.is_empty()) {
            match flag {
                "no-writes" => is_read_only = true,
                "allow-oom" | "allow-stale" | "no-cluster" | "allow-cross-slot-keys" => {}
                _ => return fail(format!("Unexpected flag in script shebang: {flag}")),
            }
        }
    }
    Ok((&source[end..], is_read_only))
}
