//! The time and the memory that a run has used. All nodes count the same, so no cost depends on the size of a Rust type.

use bytes::Bytes;

use crate::{fault::Fault, number, value::Value};

/// Steps before other work may run: a fraction of a millisecond.
const STEPS_IN_A_SLICE: usize = 10_000;

/// Limit for one operation, which nothing interrupts. It is enough to join or compare the longest strings.
const STEPS_AT_ONCE_MAX: usize = 1_200_000;

/// Copying or comparing this many bytes counts as a step.
const COPIED_BYTES_IN_A_STEP: usize = 128;

/// Parsing or hashing this many bytes counts as a step.
const SCANNED_BYTES_IN_A_STEP: usize = 16;

/// Formatting a number counts as this many steps.
const STEPS_OF_A_NUMBER: usize = 10;

/// Limit for all that a run creates, in bytes. As much as the largest payload. Nothing is given back before the run ends.
pub(crate) const MADE_BYTES_MAX: usize = 64 * 1024 * 1024;

/// Memory for a value, without its text.
pub(crate) const VALUE_BYTES: usize = 48;

#[derive(Debug)]
pub(crate) struct Budget {
    steps: usize,
    steps_max: usize,
    /// With this many steps, the present slice is used up.
    slice_end: usize,
    /// With more, the run fails in this slice.
    slice_max: usize,
    made_bytes: usize,
}

impl Budget {
    pub(crate) fn new(steps_max: usize) -> Self {
        let mut budget = Self { steps: 0, steps_max, slice_end: 0, slice_max: 0, made_bytes: 0 };
        budget.ends_slice();
        budget
    }

    pub(crate) fn steps(&self) -> usize {
        self.steps
    }

    pub(crate) fn made_bytes(&self) -> usize {
        self.made_bytes
    }

    /// Whether the slice is used up. The next one begins then.
    pub(crate) fn ends_slice(&mut self) -> bool {
        let is_used_up = self.steps >= self.slice_end;
        if is_used_up {
            self.slice_end = self.steps + STEPS_IN_A_SLICE;
            self.slice_max = self.steps_max.min(self.steps + STEPS_AT_ONCE_MAX);
        }
        is_used_up
    }

    #[inline]
    pub(crate) fn spend(&mut self, steps: usize) -> Result<(), Fault> {
        self.steps += steps;
        if self.steps > self.slice_max {
            return Err(Fault::Limit(self.excess()));
        }
        Ok(())
    }

    #[cold]
    fn excess(&self) -> String {
        if self.steps > self.steps_max {
            format!("the script takes more than {} steps", self.steps_max)
        } else {
            format!("one operation takes more than {STEPS_AT_ONCE_MAX} steps")
        }
    }

    pub(crate) fn copy(&mut self, bytes: usize) -> Result<(), Fault> {
        self.spend(bytes / COPIED_BYTES_IN_A_STEP)
    }

    pub(crate) fn scan(&mut self, bytes: usize) -> Result<(), Fault> {
        self.spend(bytes / SCANNED_BYTES_IN_A_STEP)
    }

    /// Counts memory. Call it before the allocation.
    pub(crate) fn make(&mut self, bytes: usize) -> Result<(), Fault> {
        if bytes > MADE_BYTES_MAX - self.made_bytes {
            let text = format!("the script creates more than {MADE_BYTES_MAX} bytes of strings and tables");
            return Err(Fault::Limit(text));
        }
        self.made_bytes += bytes;
        self.copy(bytes)
    }

    /// A new string of these parts.
    pub(crate) fn join(&mut self, parts: &[&[u8]]) -> Result<Value, Fault> {
        self.make(parts.iter().map(|part| part.len()).sum())?;
        Ok(parts.concat().into())
    }

    /// Extends a new string.
    pub(crate) fn append(&mut self, text: &mut Vec<u8>, part: &[u8]) -> Result<(), Fault> {
        self.spend(1)?;
        self.make(part.len())?;
        text.extend_from_slice(part);
        Ok(())
    }

    /// Converts numbers, and strings that contain one.
    #[inline]
    pub(crate) fn number_of(&mut self, value: &Value) -> Result<Option<f64>, Fault> {
        match value {
            Value::Number(number) => Ok(Some(*number)),
            Value::Text(text) => self.scan(text.len()).map(|()| number::parse(text)),
            _ => value.check_known().map(|()| None),
        }
    }

    /// Converts strings and numbers.
    pub(crate) fn text_of(&mut self, value: &Value) -> Result<Option<Bytes>, Fault> {
        match value {
            Value::Text(text) => Ok(Some(text.clone())),
            Value::Number(number) => {
                self.spend(STEPS_OF_A_NUMBER).map(|()| Some(number::to_text(*number).into()))
            }
            _ => value.check_known().map(|()| None),
        }
    }

    /// The same for an argument of a command.
    pub(crate) fn argument_of(&mut self, value: &Value) -> Result<Option<Bytes>, Fault> {
        match value {
            Value::Number(number) => {
                self.spend(STEPS_OF_A_NUMBER).map(|()| Some(number::to_argument(*number).into()))
            }
            _ => self.text_of(value),
        }
    }
}
