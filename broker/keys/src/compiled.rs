//! The scripts that the log has run lately. An entry contains the text of its script, and compiling takes longer than running.

use std::{collections::VecDeque, sync::Arc};

use bytes::Bytes;
use carillon_script::{CompileError, SOURCE_BYTES_MAX, Script, digest};

/// A library has a few scripts. Most of them differ in length, so a search compares about one text.
const SCRIPTS_MAX: usize = 64;

/// Limit for the size of their texts.
const BYTES_MAX: usize = 2 * SOURCE_BYTES_MAX;

/// From the newest to the oldest. Nodes can have different ones, so no result may depend on them.
#[derive(Debug, Default)]
pub(crate) struct CompiledScripts(VecDeque<Arc<Script>>);

impl CompiledScripts {
    pub(crate) fn get(&mut self, source: &[u8]) -> Result<Arc<Script>, CompileError> {
        if let Some(known) = self.0.iter().find(|script| script.source == source) {
            return Ok(Arc::clone(known));
        }
        let script = Arc::new(Script::compile(Bytes::copy_from_slice(source), digest(source))?);
        self.0.push_front(Arc::clone(&script));
        while self.0.len() > SCRIPTS_MAX
            || self.0.iter().map(|script| script.source.len()).sum::<usize>() > BYTES_MAX
        {
            self.0.pop_back();
        }
        Ok(script)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_script_is_compiled_once_until_others_replace_it() {
        for (spaces, others) in [(0, SCRIPTS_MAX), (50_000, 2)] {
            let mut scripts = CompiledScripts::default();
            let mut get =
                |number| scripts.get(format!("return {number}{}", " ".repeat(spaces)).as_bytes()).unwrap();
            let first = get(0);
            for number in 1..=others {
                assert!(Arc::ptr_eq(&first, &get(0)));
                get(number);
            }
            assert!(!Arc::ptr_eq(&first, &get(0)));
        }
    }
}
