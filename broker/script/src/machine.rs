//! Runs a script. Calls do not recurse, so a run can stop after any step.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use carillon_proto::resp;

use crate::{
    Failure, Reply, RunState, Script,
    budget::{Budget, VALUE_BYTES},
    commands,
    fault::Fault,
    heap::{Closure, Heap},
    library::{self, Arguments, Body},
    operators,
    program::{Count, Op, Variable, Wanted},
    table::Table,
    value::{Value, before_zero},
};

/// Limit for the variables and operands of all unfinished calls. Each call has at least one, so this also limits recursion.
const STACK_MAX: usize = 20_000;

/// Room for operands at the start. Most scripts need no more.
const OPERANDS: usize = 12;

/// A command counts as this many steps. A publish without receivers takes about as long.
const STEPS_OF_A_COMMAND: usize = 10;

/// The same in a script that uses keys.
const STEPS_OF_A_COMMAND_WITH_KEYS: usize = 25;

/// A longer error of a script is cut.
const FAILURE_BYTES_MAX: usize = 64 * 1024;

const UNKNOWN_COUNT: &str = "a script with keys can only return the result of PUBLISH, because its messages follow its end; \
    nothing has run, so compute with the result in your program";

/// What the caller decides about a run.
#[derive(Clone, Copy, Debug)]
pub struct RunOptions {
    /// `EVAL_RO`: it may not write or publish.
    pub is_read_only: bool,
    /// It fails after this many steps.
    pub steps_max: usize,
    /// Decides the results of `math.random`.
    pub seed: u64,
}

/// A running function, or the script itself.
#[derive(Clone, Copy, Debug, Default)]
struct Frame {
    /// The next step.
    at: usize,
    /// The position of its first variable on the stack.
    base: usize,
    /// The number of values of `...`, which are below that.
    rest: usize,
    closure: usize,
}

/// Where the results of a call go: they replace the function and its arguments, from this position on the stack.
#[derive(Clone, Copy, Debug)]
struct Results {
    start: usize,
    wanted: Wanted,
}

/// What waits for the end of a call.
#[derive(Clone, Copy, Debug)]
enum Caller {
    Function(Frame, Results),
    Pcall(Results),
}

/// A run of a script.
#[derive(Debug)]
pub struct Run {
    script: Arc<Script>,
    is_read_only: bool,
    heap: Heap,
    stack: Vec<Value>,
    frame: Frame,
    callers: Vec<Caller>,
    /// The number of results of the last step that kept [all](Wanted::All) of them.
    open: usize,
    /// Size of the keys and arguments.
    given_bytes: usize,
    /// The command without an answer, and whether its error is a value: `redis.pcall`.
    command: Option<(Results, bool)>,
    /// The fault of the last answer.
    fault: Option<Fault>,
}

/// `None` if the run continues.
type Stepped = Result<Option<RunState>, Fault>;

impl Run {
    /// A new run with these KEYS and ARGV.
    pub fn new(
        script: Arc<Script>,
        keys: impl IntoIterator<Item = Bytes>,
        args: impl IntoIterator<Item = Bytes>,
        options: RunOptions,
    ) -> Self {
        let keys: Vec<_> = keys.into_iter().map(Value::Text).collect();
        let args: Vec<_> = args.into_iter().map(Value::Text).collect();
        let mut stack = Vec::with_capacity(script.program.slots + OPERANDS);
        stack.resize(script.program.slots, Value::Nil);
        Self {
            is_read_only: options.is_read_only || script.is_read_only,
            given_bytes: keys.iter().chain(&args).map(|text| VALUE_BYTES + text.text_bytes()).sum(),
            heap: Heap::new(keys, args, library::scatter(options.seed), Budget::new(options.steps_max)),
            stack,
            frame: Frame::default(),
            callers: Vec::new(),
            open: 0,
            command: None,
            fault: None,
            script,
        }
    }

    /// The script's digest.
    pub fn digest(&self) -> &str {
        &self.script.digest
    }

    /// Memory of the run in bytes, without the script: its arguments, its stack, and all that it has created.
    pub fn held_bytes(&self) -> usize {
        self.given_bytes + self.stack.len().min(STACK_MAX) * VALUE_BYTES + self.heap.budget.made_bytes()
    }

    /// The steps so far.
    pub fn steps(&self) -> usize {
        self.heap.budget.steps()
    }

    /// Sets the reply of the last command as in RESP2, or its error with an error code.
    pub fn answer(&mut self, outcome: Result<resp::Value, String>) {
        let Some((results, is_protected)) = self.command.take() else { return };
        let reply = outcome.unwrap_or_else(resp::Value::Error);
        let fails = !is_protected && matches!(reply, resp::Value::Error(_));
        if !fails && results.wanted == Wanted::Exactly(0) {
            return self.finish_call(results);
        }
        match self.heap.of_reply(reply) {
            Ok(error) if fails => self.fault = Some(Fault::Raised(error, 0)),
            Ok(value) => {
                self.stack.push(value);
                self.finish_call(results);
            }
            Err(fault) => self.fault = Some(fault),
        }
    }

    /// Answers a publish whose receivers are not counted yet. The script can return them, and fails if it computes with them.
    pub fn answer_receivers(&mut self, message: u64) {
        let Some((results, _)) = self.command.take() else { return };
        self.stack.push(Value::Receivers(message));
        self.finish_call(results);
    }

    /// Answers TIME with the time since 1970.
    pub fn answer_time(&mut self, now: Duration) {
        let parts = [now.as_secs(), now.subsec_micros().into()];
        self.answer(Ok(resp::Value::Array(
            parts.map(|part| resp::Value::Bulk(part.to_string().into())).into(),
        )));
    }

    /// Continues until the next command, for a limited time, or to the end.
    pub fn go_on(&mut self) -> RunState {
        let script = Arc::clone(&self.script);
        loop {
            while let Some(fault) = self.fault.take() {
                match self.catch(fault) {
                    Ok(None) => {}
                    Ok(Some(failed)) => return failed,
                    Err(limit) => self.fault = Some(limit),
                }
            }
            match self.run_steps(&script.program.ops) {
                Ok(None) => {}
                Ok(Some(state)) => return state,
                Err(fault) => self.fault = Some(fault),
            }
        }
    }

    fn pop(&mut self) -> Value {
        // The compiler guarantees the operands of each step.
        self.stack.pop().unwrap_or_default()
    }

    /// The position of the first value of a list on the stack.
    fn start_of(&self, count: Count) -> usize {
        self.stack.len() - count.fixed - if count.is_open { self.open } else { 0 }
    }

    #[expect(clippy::inline_always, reason = "every third step needs it")]
    #[inline(always)]
    fn variable(&mut self, variable: Variable) -> &mut Value {
        match variable {
            Variable::Captured(at) => &mut self.heap.cells[self.heap.closures[self.frame.closure].cells[at]],
            Variable::Local(slot) => match &mut self.stack[self.frame.base + slot] {
                Value::Cell(cell) => &mut self.heap.cells[*cell],
                value => value,
            },
        }
    }

    /// Runs steps up to the next call or return, which alone can need the caller, or to the end of the slice.
    fn run_steps(&mut self, ops: &[Op]) -> Stepped {
        while !self.heap.budget.ends_slice() {
            // The last step of each function returns.
            let op = &ops[self.frame.at];
            self.frame.at += 1;
            self.heap.budget.spend(1)?;
            let (base, len) = (self.frame.base, self.stack.len());
            if len > STACK_MAX {
                return Err(overflow());
            }
            // Numbers move by themselves: the processor stalls when it copies a whole value that it has just written in parts.
            match *op {
                Op::Push(Value::Number(number)) => self.stack.push(Value::Number(number)),
                Op::Push(ref value) => self.stack.push(value.clone()),
                Op::Drop => drop(self.pop()),
                Op::Swap => match &mut self.stack[len - 2..] {
                    [Value::Number(below), Value::Number(top)] => std::mem::swap(below, top),
                    both => both.reverse(),
                },
                Op::Load(variable) => match *self.variable(variable) {
                    Value::Number(number) => self.stack.push(Value::Number(number)),
                    ref value => {
                        let value = value.clone();
                        self.stack.push(value);
                    }
                },
                Op::Store(variable) => match self.pop() {
                    Value::Number(number) => *self.variable(variable) = Value::Number(number),
                    value => *self.variable(variable) = value,
                },
                Op::Declare(slot) => self.stack[base + slot] = self.pop(),
                Op::Rest(wanted) => {
                    self.heap.budget.spend(self.frame.rest)?;
                    self.stack.extend_from_within(base - self.frame.rest..base);
                    self.keep(Results { start: len, wanted });
                }
                Op::Prefix(operator) => {
                    self.stack[len - 1] = operator.apply(&self.stack[len - 1], &mut self.heap)?;
                }
                Op::Infix(operator) => {
                    let [.., left, right] = &mut self.stack[..] else {
                        unreachable!("the compiler provides operands")
                    };
                    operator.apply(left, right, &mut self.heap.budget)?;
                    self.stack.pop();
                }
                Op::Index => {
                    let key = self.pop();
                    self.stack[len - 2] = operators::index(&self.stack[len - 2], &key, &mut self.heap)?;
                }
                Op::Method(ref name) => {
                    let function = operators::index(&self.stack[len - 1], name, &mut self.heap)?;
                    self.stack.insert(len - 1, function);
                }
                Op::Assign(others) => {
                    let (value, key) = (self.pop(), self.stack.remove(len - others - 2));
                    let table = table_of(&self.stack.remove(len - others - 3))?;
                    self.heap.tables[table].set(key, value, &mut self.heap.budget)?;
                }
                Op::Table { items, fields } => {
                    let mut table = Table::default();
                    table.resize(items, fields, &mut self.heap.budget)?;
                    self.stack.push(self.heap.add(table)?);
                }
                Op::Field(items) => {
                    let (value, key, table) =
                        (self.pop(), self.pop(), table_of(&self.stack[len - items - 3])?);
                    self.heap.tables[table].set(key, value, &mut self.heap.budget)?;
                }
                Op::Items(count, before) => {
                    let start = self.start_of(count);
                    let table = table_of(&self.stack[start - 1])?;
                    self.heap.tables[table].fill(before, self.stack.drain(start..), &mut self.heap.budget)?;
                }
                Op::Closure(function) => self.make_closure(function)?,
                Op::Call(count, wanted) => {
                    return self.call(Results { start: self.start_of(count) - 1, wanted });
                }
                Op::Return(count) => return self.give_back(self.start_of(count)),
                Op::Jump(to) => self.frame.at = to,
                Op::JumpUnless(to) => {
                    if !self.pop().is_true() {
                        self.frame.at = to;
                    }
                }
                Op::Decide(truth, to) => {
                    if self.stack[len - 1].is_true() == truth {
                        self.frame.at = to;
                    } else {
                        self.pop();
                    }
                }
                Op::StartCount(slot) => self.start_count(base + slot)?,
                Op::Count(slot, end) => self.count(base + slot, end),
                Op::Iterate(slot, end) => match self.stack[base + slot].clone() {
                    Value::Nil => self.frame.at = end,
                    key => self.stack[base + slot - 1] = key,
                },
            }
        }
        Ok(Some(RunState::Busy))
    }

    fn start_count(&mut self, at: usize) -> Result<(), Fault> {
        let (step, limit, first) = (self.pop(), self.pop(), self.pop());
        let mut number = |value: Value, what: &str| {
            self.heap
                .budget
                .number_of(&value)?
                .ok_or_else(|| Fault::Here(format!("'for' {what} must be a number")))
        };
        let (first, limit, step) =
            (number(first, "initial value")?, number(limit, "limit")?, number(step, "step")?);
        self.stack[at..at + 3].clone_from_slice(&[first - step, limit, step].map(Value::Number));
        Ok(())
    }

    fn count(&mut self, at: usize, end: usize) {
        if let [Value::Number(number), Value::Number(limit), Value::Number(step), variable, ..] =
            &mut self.stack[at..]
        {
            *number += *step;
            *variable = Value::Number(*number);
            let continues = if *step > 0.0 { number <= limit } else { limit <= number };
            if !continues {
                self.frame.at = end;
            }
        }
    }

    fn make_closure(&mut self, function: usize) -> Result<(), Fault> {
        let (captured, heap) = (&self.script.program.functions[function].captured, &mut self.heap);
        heap.budget.make(2 * VALUE_BYTES * (1 + captured.len()))?;
        let cells = captured.iter().map(|variable| match *variable {
            Variable::Captured(at) => heap.closures[self.frame.closure].cells[at],
            Variable::Local(slot) => match &mut self.stack[self.frame.base + slot] {
                Value::Cell(cell) => *cell,
                value => {
                    heap.cells.push(std::mem::replace(value, Value::Cell(heap.cells.len())));
                    heap.cells.len() - 1
                }
            },
        });
        let cells = cells.collect();
        self.stack.push(Value::Closure(heap.closures.len()));
        heap.closures.push(Closure { function, cells });
        Ok(())
    }

    fn call(&mut self, mut results: Results) -> Stepped {
        loop {
            let native = match &self.stack[results.start] {
                Value::Native(native) => *native,
                Value::Closure(closure) => return self.enter(*closure, results),
                other => return Err(Fault::attempt("call", other)),
            };
            let mut args = Arguments::new(native, &self.stack[results.start + 1..], &mut self.heap);
            match native.body {
                Body::Command { is_protected } => return self.start_command(results, is_protected),
                Body::Pcall => {
                    args.any(0)?;
                    self.stack[results.start] = Value::Bool(true);
                    self.callers.push(Caller::Pcall(results));
                    results = Results { start: results.start + 1, wanted: Wanted::All };
                    continue;
                }
                Body::One(body) => {
                    self.stack[results.start] = body(&mut args)?;
                    self.stack.truncate(results.start + 1);
                }
                Body::Many(body) => {
                    let values = body(&mut args)?;
                    self.heap.budget.spend(values.len())?;
                    self.stack.splice(results.start.., values);
                }
            }
            self.finish_call(results);
            return Ok(None);
        }
    }

    fn enter(&mut self, closure: usize, results: Results) -> Stepped {
        let function = &self.script.program.functions[self.heap.closures[closure].function];
        self.heap.budget.spend(function.slots)?;
        let args = &mut self.stack[results.start + 1..];
        let rest = args.len().saturating_sub(function.parameters);
        args.rotate_right(rest);
        let base = results.start + 1 + rest;
        self.stack.resize(base + function.slots, Value::Nil);
        self.callers.push(Caller::Function(self.frame, results));
        self.frame = Frame { at: function.start, base, rest, closure };
        Ok(None)
    }

    fn give_back(&mut self, start: usize) -> Stepped {
        self.heap.budget.spend(self.stack.len() - start)?;
        let Some(Caller::Function(frame, results)) = self.callers.pop() else {
            let first = self.stack.get(start).unwrap_or(&Value::Nil);
            return Ok(Some(RunState::Done(Reply::of(first, &mut self.heap)?)));
        };
        self.frame = frame;
        self.stack.drain(results.start..start);
        self.finish_call(results);
        Ok(None)
    }

    /// Ends a call whose results are in place, and each `pcall` that has made it.
    fn finish_call(&mut self, mut results: Results) {
        while let Some(&Caller::Pcall(outer)) = self.callers.last() {
            self.callers.pop();
            results = outer;
        }
        self.keep(results);
    }

    fn keep(&mut self, results: Results) {
        match results.wanted {
            Wanted::Exactly(len) => self.stack.resize(results.start + len, Value::Nil),
            Wanted::All => self.open = self.stack.len() - results.start,
        }
    }

    fn start_command(&mut self, results: Results, is_protected: bool) -> Stepped {
        let (budget, args) = (&mut self.heap.budget, &self.stack[results.start + 1..]);
        if self.script.uses_keys() {
            budget.spend(STEPS_OF_A_COMMAND_WITH_KEYS)?;
            // This also limits the memory for a request that repeats a long string.
            budget.copy(args.iter().map(Value::text_bytes).sum())?;
        } else {
            budget.spend(STEPS_OF_A_COMMAND)?;
        }
        let args: Option<Vec<Bytes>> =
            args.iter().map(|arg| budget.argument_of(arg)).collect::<Result<_, _>>()?;
        let is_used = results.wanted != Wanted::Exactly(0);
        let prepared = match args {
            Some(args) => commands::prepare(&self.script, &args, self.is_read_only, is_used),
            None => Err("Lua redis lib command arguments must be strings or integers".into()),
        };
        self.stack.truncate(results.start);
        self.command = Some((results, is_protected));
        Ok(prepared.map_err(|text| self.answer(Err(format!("ERR {text}")))).ok())
    }

    /// Gives an error to the innermost `pcall`, or ends the run.
    fn catch(&mut self, fault: Fault) -> Stepped {
        let error = match fault {
            Fault::Limit(text) => {
                return Ok(Some(self.failed("ERR ", format!("{text}; do less at once").as_bytes(), true)));
            }
            Fault::UnknownCount => return Ok(Some(self.failed("ERR ", UNKNOWN_COUNT.as_bytes(), true))),
            Fault::Here(text) => self.with_line(text.into_bytes().into(), 1)?,
            Fault::Raised(value, 0) => value,
            Fault::Raised(value, level) => self.with_line(value, level)?,
        };
        // Redis replaces an error reply by its text, which has an error code.
        let (code, error) = match self.heap.field(&error, "err") {
            text @ Value::Text(_) => ("", text.clone()),
            _ => ("ERR ", error),
        };
        let mut frame = self.frame;
        while let Some(caller) = self.callers.pop() {
            match caller {
                Caller::Function(outer, _) => frame = outer,
                Caller::Pcall(results) => {
                    self.frame = frame;
                    self.stack.splice(results.start.., [Value::Bool(false), error]);
                    self.finish_call(results);
                    return Ok(None);
                }
            }
        }
        let text = library::shown(&error, &mut self.heap.budget)?;
        Ok(Some(self.failed(code, &text, false)))
    }

    /// Puts the line of the function at this level in front of a text. `pcall` is a level without a line.
    fn with_line(&mut self, error: Value, level: usize) -> Result<Value, Fault> {
        let Some(text) = self.heap.budget.text_of(&error)? else { return Ok(error) };
        self.heap.budget.spend(level.min(self.callers.len()))?;
        let (mut frame, mut levels) = (self.frame, Vec::new());
        for caller in self.callers.iter().rev().take(level) {
            levels.push(match caller {
                Caller::Function(outer, _) => Some(std::mem::replace(&mut frame, *outer)),
                Caller::Pcall(_) => None,
            });
        }
        levels.push(Some(frame));
        let place = levels
            .get(level - 1)
            .copied()
            .flatten()
            .map(|frame| format!("user_script:{}: ", self.line_of(frame)));
        self.heap.budget.join(&[place.unwrap_or_default().as_bytes(), &text])
    }

    fn line_of(&self, frame: Frame) -> u32 {
        self.script.program.lines[frame.at - 1]
    }

    fn failed(&self, code: &str, text: &[u8], is_limit: bool) -> RunState {
        let text = String::from_utf8_lossy(before_zero(&text[..text.len().min(FAILURE_BYTES_MAX)]));
        RunState::Failed(Failure { text: format!("{code}{text}"), line: self.line_of(self.frame), is_limit })
    }
}

#[cold]
fn overflow() -> Fault {
    Fault::Limit(format!("stack overflow: unfinished calls hold more than {STACK_MAX} values"))
}

fn table_of(value: &Value) -> Result<usize, Fault> {
    if let Value::Table(table) = value { Ok(*table) } else { Err(Fault::attempt("index", value)) }
}
