//! Runs a script.

use std::{cmp::Ordering, sync::Arc};

use bytes::Bytes;
use carillon_hub::{ChannelKind, Message};
use carillon_proto::command::Flags;

use super::{
    compile::{Binary, Call, Op, Script, Unary, is_publish, is_select},
    number,
    value::Value,
};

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

/// A message that a script publishes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Publish {
    /// PUBLISH or SPUBLISH, as written in the script.
    pub command: Bytes,
    /// The name space of its channel.
    pub kind: ChannelKind,
    /// Its channel.
    pub channel: Bytes,
    /// Its payload.
    pub payload: Bytes,
    /// The script uses the number of receivers.
    pub is_counted: bool,
}

impl Publish {
    /// The message.
    pub fn as_message(&self) -> Message<'_> {
        Message { kind: self.kind, channel: &self.channel, payload: &self.payload }
    }
}

/// The state of a run.
#[derive(Debug)]
pub enum RunState {
    /// The caller must publish this, and call [`Run::answer`] with the number of receivers.
    Publish(Publish),
    /// The caller must run this command about keys, and call [`Run::answer`] with the reply.
    Keys(Vec<Bytes>),
    /// The caller must continue it later, after other work.
    Busy,
    /// The script has returned.
    Done(Value),
    /// The script has failed.
    Failed(Failure),
}

/// Why a run has failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    /// The problem, after an error code.
    pub text: String,
    /// The line, from 1.
    pub line: u32,
}

impl Failure {
    /// The error for the client of the script with this digest.
    pub fn text_in(&self, digest: &str) -> String {
        format!("{} script: {digest}, on @user_script:{}.", self.text, self.line)
    }
}

/// A run of a script.
#[derive(Debug)]
pub struct Run {
    script: Arc<Script>,
    keys: Value,
    args: Value,
    is_read_only: bool,
    /// The next step.
    at: usize,
    stack: Vec<Value>,
    variables: Vec<Value>,
    steps: u64,
    /// The steps of the present slice.
    steps_in_slice: u64,
    made_bytes: usize,
    /// Size of the keys and arguments.
    given_bytes: usize,
    /// The call without an answer.
    called: Option<Call>,
    failure: Option<String>,
}

impl Run {
    /// A new run. A read-only one may not publish: `EVAL_RO`.
    pub fn new(script: Arc<Script>, keys: Vec<Bytes>, args: Vec<Bytes>, is_read_only: bool) -> Self {
        let (keys, args) = (Value::of_texts(keys), Value::of_texts(args));
        let bytes = [&keys, &args].into_iter().map(|list| match list {
            Value::List(items) => items.iter().map(Value::bytes).sum::<usize>(),
            _ => 0,
        });
        Self {
            given_bytes: bytes.sum(),
            keys,
            args,
            is_read_only: is_read_only || script.is_read_only,
            at: 0,
            stack: Vec::new(),
            variables: vec![Value::Nil; script.variables],
            steps: 0,
            steps_in_slice: 0,
            made_bytes: 0,
            called: None,
            failure: None,
            script,
        }
    }

    /// The script's digest.
    pub fn digest(&self) -> &str {
        &self.script.digest
    }

    /// Memory of the run in bytes, without the script: its arguments, and the highest possible size of its
    /// strings.
    pub fn held_bytes(&self) -> usize {
        self.made_bytes + self.given_bytes
    }

    /// Sets the result of the last command, or its error with an error code.
    pub fn answer(&mut self, outcome: Result<Value, String>) {
        let Some(call) = self.called.take() else { return };
        let value = match outcome {
            Ok(value) => value,
            Err(text) if call.is_protected => {
                if let Err(text) = self.count_made(text.len()) {
                    self.failure = Some(text);
                    return;
                }
                Value::Error(text.into())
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
    pub fn go_on(&mut self) -> RunState {
        if let Some(text) = self.failure.take() {
            return self.failed(text);
        }
        let script = Arc::clone(&self.script);
        while self.steps_in_slice < STEPS_IN_A_SLICE {
            // The last step returns.
            let op = &script.ops[self.at];
            self.at += 1;
            self.steps_in_slice += 1 + self.steps_for_strings(op);
            if let Op::Return = op {
                return RunState::Done(self.pop());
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
            RunState::Busy
        } else {
            self.failed(format!("ERR the script takes more than {STEPS_MAX} steps"))
        }
    }

    /// What the strings add to the cost of a step.
    fn steps_for_strings(&self, op: &Op) -> u64 {
        let operands = match op {
            Op::Binary(_) => 2,
            Op::Unary(_) | Op::ToNumber | Op::ToText | Op::ErrorReply => 1,
            _ => return 0,
        };
        let operands = self.stack.iter().rev().take(operands);
        let bytes: usize =
            operands.map(|value| if let Value::Text(text) = value { text.len() } else { 0 }).sum();
        (bytes / BYTES_IN_A_STEP) as u64
    }

    fn failed(&self, text: String) -> RunState {
        RunState::Failed(Failure { text, line: self.script.lines[self.at - 1] })
    }

    fn pop(&mut self) -> Value {
        // The compiler guarantees the operands of each step.
        self.stack.pop().unwrap_or(Value::Nil)
    }

    fn run(&mut self, op: &Op) -> Result<Option<RunState>, String> {
        match op {
            Op::Push(value) => self.stack.push(value.clone()),
            Op::Load(place) => self.stack.push(self.variables[usize::from(*place)].clone()),
            Op::Store(place) => self.variables[usize::from(*place)] = self.pop(),
            Op::Keys => self.stack.push(self.keys.clone()),
            Op::Args => self.stack.push(self.args.clone()),
            Op::Index => {
                let (key, table) = (self.pop(), self.pop());
                let found = table.element(&key);
                let found = found.ok_or_else(|| {
                    self.error_here(&format!("attempt to index a {} value", table.type_name()))
                })?;
                self.stack.push(found);
            }
            Op::List(len) => {
                let items = self.stack.split_off(self.stack.len() - len);
                if items.iter().any(|item| matches!(item, Value::List(_))) {
                    return Err("a table in a table is not supported".to_owned());
                }
                // Its elements share their texts with others, but each has its own copy in the reply.
                self.count_made(items.iter().map(Value::bytes).sum())?;
                self.stack.push(Value::List(items.into()));
            }
            Op::Unary(operator) => {
                let operand = self.pop();
                let value = self.unary(*operator, &operand)?;
                self.stack.push(value);
            }
            Op::Binary(operator) => {
                let (right, left) = (self.pop(), self.pop());
                let value = self.binary(*operator, &left, &right)?;
                self.stack.push(value);
            }
            Op::Drop => drop(self.pop()),
            Op::Jump(to) => self.at = *to,
            Op::JumpUnless(to) => {
                if !self.pop().is_true() {
                    self.at = *to;
                }
            }
            Op::JumpIfFalse(to) | Op::JumpIfTrue(to) => {
                let is_true = self.stack.last().is_some_and(Value::is_true);
                if is_true == matches!(op, Op::JumpIfTrue(_)) {
                    self.at = *to;
                }
            }
            Op::StartCount(slot) => self.start_count(usize::from(*slot))?,
            Op::Count(slot, end) => self.count(usize::from(*slot), *end),
            Op::StartItems(slot, by) => {
                let table = self.pop();
                if !matches!(table, Value::List(_)) {
                    let found = table.type_name();
                    return Err(
                        self.error_here(&format!("bad argument #1 to '{by}' (table expected, got {found})"))
                    );
                }
                let slot = usize::from(*slot);
                self.variables[slot] = table;
                self.variables[slot + 1] = Value::Number(0.0);
            }
            Op::Items(slot, end) => self.items(usize::from(*slot), *end),
            Op::Call(call) => return Ok(self.call(*call)),
            Op::ToNumber => {
                let number = self.pop().to_number().map_or(Value::Nil, Value::Number);
                self.stack.push(number);
            }
            Op::ToText => {
                let value = self.pop();
                let text = match &value {
                    Value::Bool(is_true) => is_true.to_string().into_bytes(),
                    value => {
                        value.to_text().map_or_else(|| value.type_name().into(), std::borrow::Cow::into_owned)
                    }
                };
                let text = self.made(text)?;
                self.stack.push(text);
            }
            Op::ErrorReply => {
                let Value::Text(text) = self.pop() else {
                    self.reply_without_text();
                    return Ok(None);
                };
                let text = text.strip_prefix(b"-").unwrap_or(&text);
                // A single word has no error code.
                let code: &[u8] = if text.contains(&b' ') { b"" } else { b"ERR " };
                self.count_made(code.len() + text.len())?;
                self.stack.push(Value::Error([code, text].concat().into()));
            }
            Op::StatusReply => {
                let Value::Text(text) = self.pop() else {
                    self.reply_without_text();
                    return Ok(None);
                };
                self.stack.push(Value::Status(text));
            }
            // Handled by the caller.
            Op::Return => {}
        }
        Ok(None)
    }

    /// As in Redis, this returns an error without ending the script.
    fn reply_without_text(&mut self) {
        self.stack.push(Value::Error("ERR wrong number or type of arguments".into()));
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
    fn made(&mut self, text: Vec<u8>) -> Result<Value, String> {
        self.count_made(text.len())?;
        Ok(Value::Text(text.into()))
    }

    fn unary(&self, operator: Unary, operand: &Value) -> Result<Value, String> {
        match (operator, operand) {
            (Unary::Not, operand) => Ok(Value::Bool(!operand.is_true())),
            (Unary::Len, Value::Text(text)) => Ok(Value::Number(text.len() as f64)),
            (Unary::Len, Value::List(list)) => Ok(Value::Number(list.len() as f64)),
            (Unary::Len, Value::Error(_) | Value::Status(_)) => Ok(Value::Number(0.0)),
            (Unary::Len, other) => {
                Err(self.error_here(&format!("attempt to get length of a {} value", other.type_name())))
            }
            (Unary::Minus, operand) => self.number(operand).map(|number| Value::Number(-number)),
        }
    }

    fn number(&self, value: &Value) -> Result<f64, String> {
        let text =
            || self.error_here(&format!("attempt to perform arithmetic on a {} value", value.type_name()));
        value.to_number().ok_or_else(text)
    }

    fn binary(&mut self, operator: Binary, left: &Value, right: &Value) -> Result<Value, String> {
        match operator {
            Binary::Equal => return Ok(Value::Bool(left == right)),
            Binary::Unequal => return Ok(Value::Bool(left != right)),
            Binary::Less => return self.is_less(left, right, Ordering::is_lt),
            Binary::LessOrEqual => return self.is_less(left, right, Ordering::is_le),
            Binary::Greater => return self.is_less(right, left, Ordering::is_lt),
            Binary::GreaterOrEqual => return self.is_less(right, left, Ordering::is_le),
            Binary::Concat => return self.concat(left, right),
            _ => {}
        }
        let (left, right) = (self.number(left)?, self.number(right)?);
        Ok(Value::Number(match operator {
            Binary::Add => left + right,
            Binary::Subtract => left - right,
            Binary::Multiply => left * right,
            Binary::Divide => left / right,
            Binary::Power => libm::pow(left, right),
            // The result has the sign of the divisor.
            _ => left - (left / right).floor() * right,
        }))
    }

    fn concat(&mut self, left: &Value, right: &Value) -> Result<Value, String> {
        match (left.to_text(), right.to_text()) {
            (Some(left), Some(right)) => {
                // Checks the limit before it allocates memory.
                self.count_made(left.len() + right.len())?;
                Ok(Value::Text([&*left, &*right].concat().into()))
            }
            (left_text, _) => {
                let wrong = if left_text.is_none() { left } else { right };
                Err(self.error_here(&format!("attempt to concatenate a {} value", wrong.type_name())))
            }
        }
    }

    fn is_less(
        &self,
        left: &Value,
        right: &Value,
        is_right: impl Fn(Ordering) -> bool,
    ) -> Result<Value, String> {
        match (left, right) {
            // Comparisons with NaN are false.
            (Value::Number(left), Value::Number(right)) => {
                Ok(Value::Bool(left.partial_cmp(right).is_some_and(is_right)))
            }
            (Value::Text(left), Value::Text(right)) => Ok(Value::Bool(is_right(left.cmp(right)))),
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
        let number = |value: &Value, what: &str| {
            value.to_number().ok_or_else(|| self.error_here(&format!("'for' {what} must be a number")))
        };
        let (first, limit, step) =
            (number(&first, "initial value")?, number(&limit, "limit")?, number(&step, "step")?);
        let values = [first - step, limit, step].map(Value::Number);
        self.variables[slot..slot + 3].clone_from_slice(&values);
        Ok(())
    }

    fn count(&mut self, slot: usize, end: usize) {
        // They were numbers at the start, and the script cannot change them.
        let [number, limit, step] =
            [0, 1, 2].map(|at| self.variables[slot + at].to_number().unwrap_or_default());
        let next = number + step;
        if if step > 0.0 { next <= limit } else { limit <= next } {
            self.variables[slot] = Value::Number(next);
            self.variables[slot + 3] = Value::Number(next);
        } else {
            self.at = end;
        }
    }

    fn items(&mut self, slot: usize, end: usize) {
        let place = self.variables[slot + 1].to_number().unwrap_or_default();
        let item = match &self.variables[slot] {
            Value::List(items) => {
                items.get(place as usize).filter(|item| !matches!(item, Value::Nil)).cloned()
            }
            _ => None,
        };
        let Some(item) = item else {
            self.at = end;
            return;
        };
        let place = Value::Number(place + 1.0);
        self.variables[slot + 1] = place.clone();
        self.variables[slot + 2] = place;
        self.variables[slot + 3] = item;
    }

    /// Prepares a command. Its errors are those of `answer`.
    fn call(&mut self, call: Call) -> Option<RunState> {
        let args = self.stack.split_off(self.stack.len() - call.len);
        self.called = Some(call);
        match self.command(&args, call.is_used) {
            Ok(Some(step)) => Some(step),
            Ok(None) => {
                self.answer(Ok(Value::Status("OK".into())));
                None
            }
            Err(text) => {
                self.answer(Err(format!("ERR {text}")));
                self.failure.take().map(|text| self.failed(text))
            }
        }
    }

    /// Redis's checks, in the same order and with the same texts. `None` is a command without effect.
    fn command(&self, args: &[Value], is_counted: bool) -> Result<Option<RunState>, String> {
        if args.is_empty() {
            return Err("Please specify at least one argument for this redis lib call".to_owned());
        }
        let text = |value: &Value| match value {
            Value::Text(text) => Some(text.clone()),
            Value::Number(number) => Some(number::to_argument(*number).into()),
            _ => None,
        };
        let Some(args) = args.iter().map(text).collect::<Option<Vec<Bytes>>>() else {
            return Err("Lua redis lib command arguments must be strings or integers".to_owned());
        };
        if is_select(&args[0]) {
            // Channels belong to no database.
            return Ok(self.script.uses_keys().then_some(RunState::Keys(args)));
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
            return Ok(Some(RunState::Keys(args)));
        }
        Ok(Some(RunState::Publish(Publish {
            kind: ChannelKind::of(args[0].eq_ignore_ascii_case(b"spublish")),
            command: args[0].clone(),
            channel: args[1].clone(),
            payload: args[2].clone(),
            is_counted,
        })))
    }
}
