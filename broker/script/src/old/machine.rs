//! Runs a script.

use std::{cmp::Ordering, sync::Arc};

use bytes::Bytes;
use carillon_hub::ChannelKind;
use carillon_proto::command::Flags;

use super::{
    compile::{Binary, Call, OldOp, OldScript, Unary, is_publish, is_select},
    number,
    value::OldValue,
};
use crate::{Failure, Publish};

/// Steps before other work may run: a fraction of a millisecond.
const STEPS_IN_A_SLICE: u64 = 10_000;

/// Limit for the steps of a run. A loop that publishes to as many channels as a request can contain needs
/// half of them.
const STEPS_MAX: u64 = 40_000_000;

/// A command counts as this many steps. A publish without receivers takes about as long.
const STEPS_OF_A_COMMAND: u64 = 10;

/// An operation that reads strings counts as a step more for each of these bytes.
const BYTES_IN_A_STEP: usize = 128;

/// Length of a command's name in an error. A longer one is cut.
const SHOWN_NAME_BYTES: usize = 128;

/// Limit for the strings that a run creates, in bytes, and so for its memory. As much as the largest payload.
const MADE_BYTES_MAX: usize = 64 * 1024 * 1024;

/// The state of a run.
#[derive(Debug)]
pub enum OldRunState {
    /// The caller must publish this, and call [`OldRun::answer`] with the number of receivers.
    Publish(Publish),
    /// The caller must run this command about keys, and call [`OldRun::answer`] with the reply.
    Keys(Vec<Bytes>),
    /// The caller must continue it later, after other work.
    Busy,
    /// The script has returned.
    Done(OldValue),
    /// The script has failed.
    Failed(Failure),
}

/// A run of a script.
#[derive(Debug)]
pub struct OldRun {
    script: Arc<OldScript>,
    keys: OldValue,
    args: OldValue,
    is_read_only: bool,
    /// The next step.
    at: usize,
    stack: Vec<OldValue>,
    variables: Vec<OldValue>,
    steps: u64,
    /// The steps of the present slice.
    steps_in_slice: u64,
    made_bytes: usize,
    /// The call without an answer.
    called: Option<Call>,
    failure: Option<String>,
}

impl OldRun {
    /// A new run. A read-only one may not publish: `EVAL_RO`.
    pub fn new(script: Arc<OldScript>, keys: Vec<Bytes>, args: Vec<Bytes>, is_read_only: bool) -> Self {
        let (keys, args) = (OldValue::of_texts(keys), OldValue::of_texts(args));
        Self {
            keys,
            args,
            is_read_only: is_read_only || script.is_read_only,
            at: 0,
            stack: Vec::new(),
            variables: vec![OldValue::Nil; script.variables],
            steps: 0,
            steps_in_slice: 0,
            made_bytes: 0,
            called: None,
            failure: None,
            script,
        }
    }

    /// Sets the result of the last command, or its error with an error code.
    pub fn answer(&mut self, outcome: Result<OldValue, String>) {
        let Some(call) = self.called.take() else { return };
        let value = match outcome {
            Ok(value) => value,
            Err(text) if call.is_protected => {
                if let Err(text) = self.count_made(text.len()) {
                    self.failure = Some(text);
                    return;
                }
                OldValue::Error(text.into())
            }
            Err(text) => {
                self.failure = Some(text);
                return;
            }
        };
        if call.is_used {
            self.stack.push(value);
        }
    }

    /// Continues until the next command, for a limited time, or to the end.
    pub fn go_on(&mut self) -> OldRunState {
        if let Some(text) = self.failure.take() {
            return self.failed(text);
        }
        let script = Arc::clone(&self.script);
        while self.steps_in_slice < STEPS_IN_A_SLICE {
            // The last step returns.
            let op = &script.ops[self.at];
            self.at += 1;
            self.steps_in_slice += 1 + self.steps_for_strings(op);
            if let OldOp::Return = op {
                return OldRunState::Done(self.pop());
            }
            match self.run(op) {
                Ok(None) => {}
                Ok(Some(step)) => {
                    self.steps_in_slice += STEPS_OF_A_COMMAND;
                    return step;
                }
                Err(text) => return self.failed(format!("ERR {text}")),
            }
        }
        self.steps += std::mem::take(&mut self.steps_in_slice);
        if self.steps < STEPS_MAX {
            OldRunState::Busy
        } else {
            self.failed(format!("ERR the script takes more than {STEPS_MAX} steps"))
        }
    }

    /// What the strings add to the cost of a step.
    fn steps_for_strings(&self, op: &OldOp) -> u64 {
        let operands = match op {
            OldOp::Binary(_) => 2,
            OldOp::Unary(_) | OldOp::ToNumber | OldOp::ToText | OldOp::ErrorReply => 1,
            _ => return 0,
        };
        let operands = self.stack.iter().rev().take(operands);
        let bytes: usize =
            operands.map(|value| if let OldValue::Text(text) = value { text.len() } else { 0 }).sum();
        (bytes / BYTES_IN_A_STEP) as u64
    }

    fn failed(&self, text: String) -> OldRunState {
        OldRunState::Failed(Failure { text, is_limit: false, line: self.script.lines[self.at - 1] })
    }

    fn pop(&mut self) -> OldValue {
        // The compiler guarantees the operands of each step.
        self.stack.pop().unwrap_or(OldValue::Nil)
    }

    fn run(&mut self, op: &OldOp) -> Result<Option<OldRunState>, String> {
        match op {
            OldOp::Push(value) => self.stack.push(value.clone()),
            OldOp::Load(place) => self.stack.push(self.variables[usize::from(*place)].clone()),
            OldOp::Store(place) => self.variables[usize::from(*place)] = self.pop(),
            OldOp::Keys => self.stack.push(self.keys.clone()),
            OldOp::Args => self.stack.push(self.args.clone()),
            OldOp::Index => {
                let (key, table) = (self.pop(), self.pop());
                let found = table.element(&key);
                let found = found.ok_or_else(|| {
                    self.error_here(&format!("attempt to index a {} value", table.type_name()))
                })?;
                self.stack.push(found);
            }
            OldOp::List(len) => {
                let items = self.stack.split_off(self.stack.len() - len);
                if items.iter().any(|item| matches!(item, OldValue::List(_))) {
                    return Err("a table in a table is not supported".to_owned());
                }
                // Its elements share their texts with others, but each has its own copy in the reply.
                self.count_made(items.iter().map(OldValue::bytes).sum())?;
                self.stack.push(OldValue::List(items.into()));
            }
            OldOp::Unary(operator) => {
                let operand = self.pop();
                let value = self.unary(*operator, &operand)?;
                self.stack.push(value);
            }
            OldOp::Binary(operator) => {
                let (right, left) = (self.pop(), self.pop());
                let value = self.binary(*operator, &left, &right)?;
                self.stack.push(value);
            }
            OldOp::Drop => drop(self.pop()),
            OldOp::Jump(to) => self.at = *to,
            OldOp::JumpUnless(to) => {
                if !self.pop().is_true() {
                    self.at = *to;
                }
            }
            OldOp::JumpIfFalse(to) | OldOp::JumpIfTrue(to) => {
                let is_true = self.stack.last().is_some_and(OldValue::is_true);
                if is_true == matches!(op, OldOp::JumpIfTrue(_)) {
                    self.at = *to;
                }
            }
            OldOp::StartCount(slot) => self.start_count(usize::from(*slot))?,
            OldOp::Count(slot, end) => self.count(usize::from(*slot), *end),
            OldOp::StartItems(slot, by) => {
                let table = self.pop();
                if !matches!(table, OldValue::List(_)) {
                    let found = table.type_name();
                    return Err(
                        self.error_here(&format!("bad argument #1 to '{by}' (table expected, got {found})"))
                    );
                }
                let slot = usize::from(*slot);
                self.variables[slot] = table;
                self.variables[slot + 1] = OldValue::Number(0.0);
            }
            OldOp::Items(slot, end) => self.items(usize::from(*slot), *end),
            OldOp::Call(call) => return Ok(self.call(*call)),
            OldOp::ToNumber => {
                let number = self.pop().to_number().map_or(OldValue::Nil, OldValue::Number);
                self.stack.push(number);
            }
            OldOp::ToText => {
                let value = self.pop();
                let text = match &value {
                    OldValue::Bool(is_true) => is_true.to_string().into_bytes(),
                    value => {
                        value.to_text().map_or_else(|| value.type_name().into(), std::borrow::Cow::into_owned)
                    }
                };
                let text = self.made(text)?;
                self.stack.push(text);
            }
            OldOp::ErrorReply => {
                let OldValue::Text(text) = self.pop() else {
                    self.reply_without_text();
                    return Ok(None);
                };
                let text = text.strip_prefix(b"-").unwrap_or(&text);
                // A single word has no error code.
                let code: &[u8] = if text.contains(&b' ') { b"" } else { b"ERR " };
                self.count_made(code.len() + text.len())?;
                self.stack.push(OldValue::Error([code, text].concat().into()));
            }
            OldOp::StatusReply => {
                let OldValue::Text(text) = self.pop() else {
                    self.reply_without_text();
                    return Ok(None);
                };
                self.stack.push(OldValue::Status(text));
            }
            // Handled by the caller.
            OldOp::Return => {}
        }
        Ok(None)
    }

    /// As in Redis, this returns an error without ending the script.
    fn reply_without_text(&mut self) {
        self.stack.push(OldValue::Error("ERR wrong number or type of arguments".into()));
    }

    /// Lua's own errors start with their position.
    fn error_here(&self, text: &str) -> String {
        format!("user_script:{}: {text}", self.script.lines[self.at - 1])
    }

    /// Counts the bytes of a new string. Fails before there are too many.
    fn count_made(&mut self, bytes: usize) -> Result<(), String> {
        if self.made_bytes + bytes > MADE_BYTES_MAX {
            return Err(format!("the script creates more than {MADE_BYTES_MAX} bytes of strings"));
        }
        self.made_bytes += bytes;
        Ok(())
    }

    /// Creates a string and counts its size.
    fn made(&mut self, text: Vec<u8>) -> Result<OldValue, String> {
        self.count_made(text.len())?;
        Ok(OldValue::Text(text.into()))
    }

    fn unary(&self, operator: Unary, operand: &OldValue) -> Result<OldValue, String> {
        match (operator, operand) {
            (Unary::Not, operand) => Ok(OldValue::Bool(!operand.is_true())),
            (Unary::Len, OldValue::Text(text)) => Ok(OldValue::Number(text.len() as f64)),
            (Unary::Len, OldValue::List(list)) => Ok(OldValue::Number(list.len() as f64)),
            (Unary::Len, OldValue::Error(_) | OldValue::Status(_)) => Ok(OldValue::Number(0.0)),
            (Unary::Len, other) => {
                Err(self.error_here(&format!("attempt to get length of a {} value", other.type_name())))
            }
            (Unary::Minus, operand) => self.number(operand).map(|number| OldValue::Number(-number)),
        }
    }

    fn number(&self, value: &OldValue) -> Result<f64, String> {
        let text =
            || self.error_here(&format!("attempt to perform arithmetic on a {} value", value.type_name()));
        value.to_number().ok_or_else(text)
    }

    fn binary(&mut self, operator: Binary, left: &OldValue, right: &OldValue) -> Result<OldValue, String> {
        match operator {
            Binary::Equal => return Ok(OldValue::Bool(left == right)),
            Binary::Unequal => return Ok(OldValue::Bool(left != right)),
            Binary::Less => return self.is_less(left, right, Ordering::is_lt),
            Binary::LessOrEqual => return self.is_less(left, right, Ordering::is_le),
            Binary::Greater => return self.is_less(right, left, Ordering::is_lt),
            Binary::GreaterOrEqual => return self.is_less(right, left, Ordering::is_le),
            Binary::Concat => return self.concat(left, right),
            _ => {}
        }
        let (left, right) = (self.number(left)?, self.number(right)?);
        Ok(OldValue::Number(match operator {
            Binary::Add => left + right,
            Binary::Subtract => left - right,
            Binary::Multiply => left * right,
            Binary::Divide => left / right,
            Binary::Power => libm::pow(left, right),
            // The result has the sign of the divisor.
            _ => left - (left / right).floor() * right,
        }))
    }

    fn concat(&mut self, left: &OldValue, right: &OldValue) -> Result<OldValue, String> {
        match (left.to_text(), right.to_text()) {
            (Some(left), Some(right)) => {
                // Checks the limit before it allocates memory.
                self.count_made(left.len() + right.len())?;
                Ok(OldValue::Text([&*left, &*right].concat().into()))
            }
            (left_text, _) => {
                let wrong = if left_text.is_none() { left } else { right };
                Err(self.error_here(&format!("attempt to concatenate a {} value", wrong.type_name())))
            }
        }
    }

    fn is_less(
        &self,
        left: &OldValue,
        right: &OldValue,
        is_right: impl Fn(Ordering) -> bool,
    ) -> Result<OldValue, String> {
        match (left, right) {
            // Comparisons with NaN are false.
            (OldValue::Number(left), OldValue::Number(right)) => {
                Ok(OldValue::Bool(left.partial_cmp(right).is_some_and(is_right)))
            }
            (OldValue::Text(left), OldValue::Text(right)) => Ok(OldValue::Bool(is_right(left.cmp(right)))),
            _ => {
                let (left, right) = (left.type_name(), right.type_name());
                Err(self.error_here(&if left == right {
                    format!("attempt to compare two {left} values")
                } else {
                    format!("attempt to compare {left} with {right}")
                }))
            }
        }
    }

    fn start_count(&mut self, slot: usize) -> Result<(), String> {
        let (step, limit, first) = (self.pop(), self.pop(), self.pop());
        let number = |value: &OldValue, what: &str| {
            value.to_number().ok_or_else(|| self.error_here(&format!("'for' {what} must be a number")))
        };
        let (first, limit, step) =
            (number(&first, "initial value")?, number(&limit, "limit")?, number(&step, "step")?);
        let values = [first - step, limit, step].map(OldValue::Number);
        self.variables[slot..slot + 3].clone_from_slice(&values);
        Ok(())
    }

    fn count(&mut self, slot: usize, end: usize) {
        // They were numbers at the start, and the script cannot change them.
        let [number, limit, step] =
            [0, 1, 2].map(|at| self.variables[slot + at].to_number().unwrap_or_default());
        let next = number + step;
        if if step > 0.0 { next <= limit } else { limit <= next } {
            self.variables[slot] = OldValue::Number(next);
            self.variables[slot + 3] = OldValue::Number(next);
        } else {
            self.at = end;
        }
    }

    fn items(&mut self, slot: usize, end: usize) {
        let place = self.variables[slot + 1].to_number().unwrap_or_default();
        let item = match &self.variables[slot] {
            OldValue::List(items) => {
                items.get(place as usize).filter(|item| !matches!(item, OldValue::Nil)).cloned()
            }
            _ => None,
        };
        let Some(item) = item else {
            self.at = end;
            return;
        };
        let place = OldValue::Number(place + 1.0);
        self.variables[slot + 1] = place.clone();
        self.variables[slot + 2] = place;
        self.variables[slot + 3] = item;
    }

    /// Prepares a command. Its errors are those of `answer`.
    fn call(&mut self, call: Call) -> Option<OldRunState> {
        let args = self.stack.split_off(self.stack.len() - call.len);
        self.called = Some(call);
        match self.command(&args, call.is_used) {
            Ok(Some(step)) => Some(step),
            Ok(None) => {
                self.answer(Ok(OldValue::Status("OK".into())));
                None
            }
            Err(text) => {
                self.answer(Err(format!("ERR {text}")));
                self.failure.take().map(|text| self.failed(text))
            }
        }
    }

    /// Redis's checks, in the same order and with the same texts. `None` is a command without effect.
    fn command(&self, args: &[OldValue], is_counted: bool) -> Result<Option<OldRunState>, String> {
        if args.is_empty() {
            return Err("Please specify at least one argument for this redis lib call".to_owned());
        }
        let text = |value: &OldValue| match value {
            OldValue::Text(text) => Some(text.clone()),
            OldValue::Number(number) => Some(number::to_argument(*number).into()),
            _ => None,
        };
        let Some(args) = args.iter().map(text).collect::<Option<Vec<Bytes>>>() else {
            return Err("Lua redis lib command arguments must be strings or integers".to_owned());
        };
        if is_select(&args[0]) {
            // Channels belong to no database.
            return Ok(self.script.uses_keys().then_some(OldRunState::Keys(args)));
        }
        // The user's rights were checked for the commands that are written in the script. Its arguments can contain others.
        let named =
            self.script.commands.iter().find(|spec| args[0].eq_ignore_ascii_case(spec.name.as_bytes()));
        let of_keys = named.filter(|spec| spec.is_about_keys());
        if named.is_none() && (self.script.uses_keys() || !is_publish(&args[0])) {
            let command = args[0][..args[0].len().min(SHOWN_NAME_BYTES)].escape_ascii();
            return Err(format!("'{command}' is not supported in this script"));
        }
        let has_right_length = of_keys.map_or(args.len() == 3, |spec| spec.accepts(args.len()));
        if !has_right_length {
            return Err("Wrong number of args calling Redis command from script".to_owned());
        }
        if self.is_read_only && of_keys.is_none_or(|spec| spec.flags.contains(Flags::WRITE)) {
            return Err("Write commands are not allowed from read-only scripts.".to_owned());
        }
        if of_keys.is_some() {
            return Ok(Some(OldRunState::Keys(args)));
        }
        Ok(Some(OldRunState::Publish(Publish {
            kind: ChannelKind::of(args[0].eq_ignore_ascii_case(b"spublish")),
            command: args[0].clone(),
            channel: args[1].clone(),
            payload: args[2].clone(),
            is_counted,
        })))
    }
}
