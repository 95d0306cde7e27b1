//! Compiles the text of a script to a [`Program`], in one pass. The grammar is that of the
//! [manual](https://www.lua.org/manual/5.1/manual.html#8). All global names are resolved here, so that a missing one fails before the run.

use bytes::Bytes;
use carillon_proto::command::CommandSpec;

use crate::{
    CompileError,
    commands::Named,
    library::{self, Body, Native},
    operators::{Infix, Prefix},
    program::{Count, Op, Program, Variable, Wanted},
    scope::Scope,
    token::{END, Token, Tokens},
    value::Value,
};

/// Deepest nesting of expressions and blocks, because the compiler recurses. Lua has the same limit.
const NESTED_MAX: usize = 200;

/// A constructor stores its items in groups of this size, as in Lua. That decides between an item and a field with the same key.
const ITEMS_AT_ONCE: usize = 50;

type Compiled<T = ()> = Result<T, CompileError>;

pub(crate) fn compile(code: &[u8]) -> Compiled<(Program, Vec<&'static CommandSpec>)> {
    let mut tokens = Tokens::new(code);
    let (program, scope, named) = Default::default();
    let mut compiler = Compiler { next: tokens.next()?, tokens, line: 1, program, scope, named, nested: 0 };
    compiler.scope.function.has_rest = true;
    compiler.block()?;
    compiler.emit(Op::Return(Count::default()));
    compiler.expect(END)?;
    compiler.program.slots = compiler.scope.function.slots;
    Ok((compiler.program, compiler.named.finish()?))
}

/// An expression whose last step depends on what follows.
#[derive(Clone, Copy)]
enum Pending {
    /// Its value is on the stack.
    Nothing,
    Number(f64),
    Variable(Variable),
    /// A table and a key are on the stack.
    Element,
    /// A function and its arguments are on the stack. With the line of the call.
    Call(Count, u32),
    Rest,
}

struct Compiler<'a> {
    tokens: Tokens<'a>,
    next: Token<'a>,
    /// The line of the token before `next`.
    line: u32,
    program: Program,
    scope: Scope<'a>,
    named: Named,
    nested: usize,
}

/// Reading tokens and writing steps.
impl<'a> Compiler<'a> {
    fn advance(&mut self) -> Compiled<Token<'a>> {
        self.line = self.tokens.line;
        Ok(std::mem::replace(&mut self.next, self.tokens.next()?))
    }

    /// The next token if it is a sign, and otherwise an empty string.
    fn sign(&self) -> &'static str {
        if let Token::Sign(sign) = self.next { sign } else { "" }
    }

    fn after_next(&self) -> Compiled<Token<'a>> {
        self.tokens.clone().next()
    }

    fn accept(&mut self, sign: &str) -> Compiled<bool> {
        if self.sign() == sign { self.advance().map(|_| true) } else { Ok(false) }
    }

    fn expect(&mut self, sign: &str) -> Compiled {
        if self.accept(sign)? { Ok(()) } else { Err(self.near(&format!("'{sign}' expected"))) }
    }

    fn name(&mut self) -> Compiled<&'a str> {
        let Token::Name(name) = self.next else { return Err(self.near("'<name>' expected")) };
        self.advance().map(|_| name)
    }

    fn names(&mut self) -> Compiled<Vec<&'a str>> {
        let mut names = vec![self.name()?];
        while self.accept(",")? {
            names.push(self.name()?);
        }
        Ok(names)
    }

    /// A name as the key of a table.
    fn key(&mut self) -> Compiled<Value> {
        match self.name()? {
            // Redis gives a table with such a field a type of RESP3.
            name @ ("big_number" | "verbatim_string") => Err(self.unsupported(name)),
            name => Ok(Value::Text(Bytes::copy_from_slice(name.as_bytes()))),
        }
    }

    fn near(&self, problem: &str) -> CompileError {
        self.tokens.error(format!("{problem} near {}", self.next.shown()))
    }

    fn unsupported(&self, name: &str) -> CompileError {
        let text = format!(
            "'{name}' is not supported: use local variables, and the functions that the manual lists"
        );
        CompileError { line: self.line, text, command: None }
    }

    /// Calls `inner` with one more level of nesting.
    fn deeper<T>(&mut self, inner: impl FnOnce(&mut Self) -> Compiled<T>) -> Compiled<T> {
        if self.nested >= NESTED_MAX {
            return Err(self.tokens.error(format!("more than {NESTED_MAX} levels")));
        }
        self.nested += 1;
        let result = inner(self);
        self.nested -= 1;
        result
    }

    /// The number of the next step.
    fn here(&self) -> usize {
        self.program.ops.len()
    }

    fn emit(&mut self, op: Op) {
        self.emit_in(self.line, op);
    }

    fn emit_in(&mut self, line: u32, op: Op) {
        self.program.ops.push(op);
        self.program.lines.push(line);
    }

    /// Reserves a step whose content is not known yet, such as a jump forward.
    fn reserve(&mut self) -> usize {
        self.emit(Op::Drop);
        self.here() - 1
    }

    /// Fills a reserved step with a jump to the next step.
    fn land(&mut self, reserved: usize, jump: impl FnOnce(usize) -> Op) {
        self.program.ops[reserved] = jump(self.here());
    }

    fn declare(&mut self, names: &[&'a str]) -> Compiled<usize> {
        self.scope.declare(names).map_err(|text| self.tokens.error(text))
    }

    /// Declares variables whose values are on the stack.
    fn define(&mut self, names: &[&'a str]) -> Compiled<usize> {
        let first = self.declare(names)?;
        (first..first + names.len()).rev().for_each(|slot| self.emit(Op::Declare(slot)));
        Ok(first)
    }
}

/// Statements.
impl<'a> Compiler<'a> {
    fn ends_block(&self) -> bool {
        matches!(self.sign(), END | "end" | "else" | "elseif" | "until")
    }

    fn block(&mut self) -> Compiled {
        let outer = self.scope.locals.len();
        self.statements()?;
        self.scope.locals.truncate(outer);
        Ok(())
    }

    fn statements(&mut self) -> Compiled {
        let mut is_last = false;
        while !is_last && !self.ends_block() {
            is_last = matches!(self.sign(), "return" | "break");
            self.deeper(Self::statement)?;
            self.accept(";")?;
        }
        Ok(())
    }

    fn statement(&mut self) -> Compiled {
        let rest: fn(&mut Self) -> Compiled = match self.sign() {
            "local" => Self::local,
            "function" => Self::named_function,
            "if" => Self::branches,
            "for" => |this| this.repetition(Self::for_loop),
            "while" => |this| this.repetition(Self::while_loop),
            "repeat" => |this| this.repetition(Self::repeat_loop),
            "do" => |this| this.block().and_then(|()| this.expect("end")),
            "break" => Self::leave_loop,
            "return" => Self::give_back,
            _ => return self.call_or_assignment(),
        };
        self.advance()?;
        rest(self)
    }

    fn local(&mut self) -> Compiled {
        if self.accept("function")? {
            // The function can call itself.
            let name = self.name()?;
            self.emit(Op::Push(Value::Nil));
            let slot = self.define(&[name])?;
            self.function(&[])?;
            self.emit(Op::Store(Variable::Local(slot)));
            return Ok(());
        }
        let names = self.names()?;
        if self.accept("=")? {
            self.values(names.len())?;
        } else {
            names.iter().for_each(|_| self.emit(Op::Push(Value::Nil)));
        }
        self.define(&names).map(drop)
    }

    fn named_function(&mut self) -> Compiled {
        let (mut target, mut is_method) = (self.variable()?, false);
        while !is_method && matches!(self.sign(), "." | ":") {
            is_method = self.sign() == ":";
            target = self.field(target)?;
        }
        self.function(if is_method { &["self"] } else { &[] })?;
        self.assign(target, 0)
    }

    fn call_or_assignment(&mut self) -> Compiled {
        let mut targets = vec![self.chain()?];
        if let call @ Pending::Call(..) = targets[0] {
            self.finish_with(call, Wanted::Exactly(0));
            return Ok(());
        }
        while self.accept(",")? {
            targets.push(self.chain()?);
        }
        if targets.len() > NESTED_MAX {
            return Err(self.near(&format!("more than {NESTED_MAX} variables in an assignment")));
        }
        self.expect("=")?;
        self.values(targets.len())?;
        targets.into_iter().enumerate().rev().try_for_each(|(others, target)| self.assign(target, others))
    }

    fn assign(&mut self, target: Pending, other_values: usize) -> Compiled {
        match target {
            Pending::Variable(variable) => self.emit(Op::Store(variable)),
            Pending::Element => self.emit(Op::Assign(other_values)),
            _ => return Err(self.near("only local variables and elements of tables can change,")),
        }
        Ok(())
    }

    fn branches(&mut self) -> Compiled {
        let mut ends = Vec::new();
        loop {
            self.condition()?;
            let over = self.reserve();
            self.expect("then")?;
            self.block()?;
            if self.sign() != "end" {
                ends.push(self.reserve());
            }
            self.land(over, Op::JumpUnless);
            if !self.accept("elseif")? {
                break;
            }
        }
        if self.accept("else")? {
            self.block()?;
        }
        ends.into_iter().for_each(|end| self.land(end, Op::Jump));
        self.expect("end")
    }

    fn repetition(&mut self, inner: fn(&mut Self) -> Compiled) -> Compiled {
        let outer = self.scope.locals.len();
        self.scope.breaks.push(Vec::new());
        inner(self)?;
        self.scope.breaks.pop().into_iter().flatten().for_each(|jump| self.land(jump, Op::Jump));
        self.scope.locals.truncate(outer);
        Ok(())
    }

    /// Compiles the step that leaves a loop, and `do … end`.
    fn loop_body(&mut self, start: usize, exit: impl FnOnce(usize) -> Op) -> Compiled {
        let test = self.reserve();
        self.expect("do")?;
        self.block()?;
        self.emit(Op::Jump(start));
        self.land(test, exit);
        self.expect("end")
    }

    fn while_loop(&mut self) -> Compiled {
        let start = self.here();
        self.condition()?;
        self.loop_body(start, Op::JumpUnless)
    }

    fn repeat_loop(&mut self) -> Compiled {
        let start = self.here();
        self.statements()?;
        self.expect("until")?;
        self.condition()?;
        self.emit(Op::JumpUnless(start));
        Ok(())
    }

    fn for_loop(&mut self) -> Compiled {
        let names = self.names()?;
        if names.len() == 1 && self.accept("=")? {
            self.value()?;
            self.expect(",")?;
            self.value()?;
            if self.accept(",")? {
                self.value()?;
            } else {
                self.finish(Pending::Number(1.0));
            }
            let slot = self.declare(&["(number)", "(limit)", "(step)", names[0]])?;
            self.emit_in(self.tokens.line, Op::StartCount(slot));
            return self.loop_body(self.here(), |end| Op::Count(slot, end));
        }
        self.expect("in")?;
        let line = self.tokens.line;
        self.values(3)?;
        let (slot, start) = (self.define(&["(function)", "(state)", "(key)"])?, self.here());
        (slot..slot + 3).for_each(|slot| self.emit(Op::Load(Variable::Local(slot))));
        self.emit_in(line, Op::Call(Count { fixed: 2, is_open: false }, Wanted::Exactly(names.len())));
        let first = self.define(&names)?;
        self.loop_body(start, |end| Op::Iterate(first, end))
    }

    fn leave_loop(&mut self) -> Compiled {
        let jump = self.reserve();
        self.scope
            .breaks
            .last_mut()
            .map(|jumps| jumps.push(jump))
            .ok_or_else(|| self.near("no loop to break"))
    }

    fn give_back(&mut self) -> Compiled {
        let count =
            if self.ends_block() || self.sign() == ";" { Count::default() } else { self.all_values()? };
        self.emit(Op::Return(count));
        Ok(())
    }

    /// Compiles a function from its parameters on.
    fn function(&mut self, implied: &[&'a str]) -> Compiled {
        let over = self.reserve();
        self.scope.enter().map_err(|text| self.tokens.error(text))?;
        self.declare(implied)?;
        self.expect("(")?;
        let mut has_more = self.sign() != ")";
        while has_more && !self.accept("...")? {
            let name = self.name()?;
            self.declare(&[name])?;
            has_more = self.accept(",")?;
        }
        self.expect(")")?;
        let function = &mut self.scope.function;
        (function.start, function.parameters, function.has_rest) =
            (over + 1, self.scope.locals.len(), has_more);
        self.block()?;
        self.expect("end")?;
        self.emit(Op::Return(Count::default()));
        self.land(over, Op::Jump);
        self.emit(Op::Closure(self.program.functions.len()));
        self.program.functions.push(self.scope.leave());
        Ok(())
    }
}

/// Expressions.
impl Compiler<'_> {
    /// Puts one value on the stack.
    fn finish(&mut self, pending: Pending) {
        self.finish_with(pending, Wanted::Exactly(1));
    }

    /// Returns whether `wanted` applies. Other expressions than a call and `...` always have one value.
    fn finish_with(&mut self, pending: Pending, wanted: Wanted) -> bool {
        match pending {
            Pending::Nothing => {}
            Pending::Number(number) => {
                let number = self.scope.constant(number);
                self.emit(Op::Push(Value::Number(number)));
            }
            Pending::Variable(variable) => self.emit(Op::Load(variable)),
            Pending::Element => self.emit(Op::Index),
            Pending::Call(count, line) => self.emit_in(line, Op::Call(count, wanted)),
            Pending::Rest => self.emit(Op::Rest(wanted)),
        }
        matches!(pending, Pending::Call(..) | Pending::Rest)
    }

    /// The same if only its truth matters. A number is then no [constant](Scope::constant).
    fn finish_as_truth(&mut self, pending: Pending) {
        match pending {
            Pending::Number(_) => self.emit(Op::Push(Value::Bool(true))),
            _ => self.finish(pending),
        }
    }

    /// The same for the end of a list.
    fn finish_list(&mut self, before: usize, last: Pending) -> Count {
        let is_open = self.finish_with(last, Wanted::All);
        Count { fixed: before + usize::from(!is_open), is_open }
    }

    fn value(&mut self) -> Compiled {
        self.expression(0).map(|pending| self.finish(pending))
    }

    fn condition(&mut self) -> Compiled {
        self.expression(0).map(|pending| self.finish_as_truth(pending))
    }

    /// Expressions with commas: how many are on the stack, and the last one.
    fn list(&mut self) -> Compiled<(usize, Pending)> {
        let (mut before, mut last) = (0, self.expression(0)?);
        while self.accept(",")? {
            self.finish(last);
            (before, last) = (before + 1, self.expression(0)?);
        }
        Ok((before, last))
    }

    fn all_values(&mut self) -> Compiled<Count> {
        self.list().map(|(before, last)| self.finish_list(before, last))
    }

    /// A list, cut or filled with nil to this length.
    fn values(&mut self, wanted: usize) -> Compiled {
        let (before, last) = self.list()?;
        let missing = wanted.saturating_sub(before);
        let len = before + if self.finish_with(last, Wanted::Exactly(missing)) { missing } else { 1 };
        (len..wanted).for_each(|_| self.emit(Op::Push(Value::Nil)));
        (wanted..len).for_each(|_| self.emit(Op::Drop));
        Ok(())
    }

    /// An expression of operators with a higher precedence than `above`.
    fn expression(&mut self, above: u8) -> Compiled<Pending> {
        self.deeper(|this| {
            let mut left = match Prefix::of(this.sign()) {
                Some(operator) => this.prefix(operator)?,
                None => this.operand()?,
            };
            loop {
                left = match (this.sign(), Infix::of(this.sign())) {
                    ("or", _) if above < 1 => this.logical(left, true, 1)?,
                    ("and", _) if above < 2 => this.logical(left, false, 2)?,
                    (_, Some((operator, precedence))) if above < precedence => {
                        this.infix(left, operator, precedence)?
                    }
                    _ => return Ok(left),
                };
            }
        })
    }

    fn prefix(&mut self, operator: Prefix) -> Compiled<Pending> {
        self.advance()?;
        match (operator, self.expression(Prefix::PRECEDENCE)?) {
            (Prefix::Minus, Pending::Number(number)) => return Ok(Pending::Number(-number)),
            (Prefix::Not, operand) => self.finish_as_truth(operand),
            (_, operand) => self.finish(operand),
        }
        self.emit(Op::Prefix(operator));
        Ok(Pending::Nothing)
    }

    fn logical(&mut self, left: Pending, is_or: bool, precedence: u8) -> Compiled<Pending> {
        self.advance()?;
        if is_or {
            self.finish(left);
        } else {
            self.finish_as_truth(left);
        }
        let jump = self.reserve();
        self.expression(precedence).map(|right| self.finish(right))?;
        self.land(jump, |end| Op::Decide(is_or, end));
        Ok(Pending::Nothing)
    }

    fn infix(&mut self, left: Pending, operator: Infix, precedence: u8) -> Compiled<Pending> {
        let sign = self.sign();
        self.advance()?;
        // Lua reads these after the right operand, which can call a function that changes the variable.
        let is_late = match left {
            Pending::Number(_) => matches!(operator, Infix::Arithmetic(_)),
            Pending::Variable(Variable::Local(_)) => sign != "..",
            _ => false,
        };
        if !is_late {
            self.finish(left);
        }
        let right = self.expression(precedence - u8::from(matches!(sign, ".." | "^")))?;
        // The same results as in Lua become constants.
        if let (Infix::Arithmetic(apply), Pending::Number(left), Pending::Number(right)) =
            (operator, left, right)
            && !(apply(left, right).is_nan() || sign == "/" && right == 0.0)
        {
            return Ok(Pending::Number(apply(left, right)));
        }
        self.finish(right);
        if is_late {
            self.finish(left);
            self.emit(Op::Swap);
        }
        self.emit(Op::Infix(operator));
        Ok(Pending::Nothing)
    }

    fn operand(&mut self) -> Compiled<Pending> {
        match self.next {
            Token::Number(_) | Token::Text(_) | Token::Sign("nil" | "true" | "false" | "{" | "function") => {}
            Token::Sign("...") if self.scope.function.has_rest => {}
            _ => return self.chain(),
        }
        match self.advance()? {
            Token::Number(number) => return Ok(Pending::Number(number)),
            Token::Sign("...") => return Ok(Pending::Rest),
            Token::Sign("{") => self.constructor()?,
            Token::Sign("function") => self.function(&[])?,
            Token::Sign("nil") => self.emit(Op::Push(Value::Nil)),
            Token::Text(text) => {
                self.named.note_text(text.clone(), self.line);
                self.emit(Op::Push(Value::Text(text)));
            }
            truth => self.emit(Op::Push(Value::Bool(truth == Token::Sign("true")))),
        }
        Ok(Pending::Nothing)
    }

    /// A name or parentheses, with the elements and calls that follow.
    fn chain(&mut self) -> Compiled<Pending> {
        let mut pending = match self.next {
            Token::Name(_) => self.variable()?,
            Token::Sign("(") => self.parentheses()?,
            _ => return Err(self.near("unexpected symbol")),
        };
        loop {
            pending = match self.next {
                Token::Sign(".") => self.field(pending)?,
                Token::Sign("[") => {
                    self.finish(pending);
                    self.brackets()?;
                    Pending::Element
                }
                Token::Sign(":") => self.method(pending)?,
                Token::Sign("(" | "{") | Token::Text(_) => {
                    self.finish(pending);
                    self.arguments(0)?
                }
                _ => return Ok(pending),
            };
        }
    }

    fn parentheses(&mut self) -> Compiled<Pending> {
        self.advance()?;
        let inner = self.expression(0)?;
        self.expect(")")?;
        if let Pending::Number(_) = inner {
            return Ok(inner);
        }
        self.finish(inner);
        Ok(Pending::Nothing)
    }

    fn brackets(&mut self) -> Compiled {
        self.advance()?;
        self.value()?;
        self.expect("]")
    }

    fn field(&mut self, table: Pending) -> Compiled<Pending> {
        self.finish(table);
        self.advance()?;
        self.key().map(|key| self.emit(Op::Push(key)))?;
        Ok(Pending::Element)
    }

    fn method(&mut self, object: Pending) -> Compiled<Pending> {
        self.finish(object);
        self.advance()?;
        if let Token::Name(name) = self.next
            && library::MISSING_METHODS.contains(&name)
        {
            return Err(self.unsupported(&format!("string.{name}")));
        }
        self.key().map(|key| self.emit(Op::Method(key)))?;
        self.arguments(1)
    }

    fn arguments(&mut self, implied: usize) -> Compiled<Pending> {
        let line = self.tokens.line;
        let count = match self.next {
            Token::Text(_) | Token::Sign("{") => self.operand().map(|only| self.finish_list(0, only))?,
            Token::Sign("(") if line != self.line => {
                return Err(self.near("ambiguous syntax (function call x new statement)"));
            }
            _ => {
                self.expect("(")?;
                let count = if self.sign() == ")" { Count::default() } else { self.all_values()? };
                self.expect(")")?;
                count
            }
        };
        Ok(Pending::Call(Count { fixed: implied + count.fixed, ..count }, line))
    }

    fn variable(&mut self) -> Compiled<Pending> {
        let name = self.name()?;
        if let Some(variable) = self.scope.find(name) {
            return Ok(Pending::Variable(variable));
        }
        let value = match library::member("", name.as_bytes()) {
            Some(value) => value,
            None if self.accept(".")? => {
                let member = self.name()?;
                library::member(name, member.as_bytes())
                    .ok_or_else(|| self.unsupported(&format!("{name}.{member}")))?
            }
            None => return Err(self.unsupported(name)),
        };
        if let Value::Native(Native { body: Body::Command { .. }, .. }) = value {
            match (self.next.clone(), self.after_next()?) {
                (Token::Sign("("), Token::Text(name)) | (Token::Text(name), _) => {
                    self.named.add(&name, self.line)?;
                }
                _ => self.named.is_indirect = true,
            }
        }
        self.emit(Op::Push(value));
        Ok(Pending::Nothing)
    }

    /// Compiles the rest of a table such as `{a, b = 1, [c] = 2}`.
    fn constructor(&mut self) -> Compiled {
        let start = self.reserve();
        let (mut stored, mut waiting, mut fields) = (0, Count::default(), 0);
        let mut has_more = self.sign() != "}";
        while has_more {
            if waiting.fixed == ITEMS_AT_ONCE {
                self.emit(Op::Items(std::mem::take(&mut waiting), stored));
                stored += ITEMS_AT_ONCE;
            }
            let item = if self.constructor_key()? {
                self.expect("=")?;
                self.value()?;
                self.emit(Op::Field(waiting.fixed));
                None
            } else {
                Some(self.expression(0)?)
            };
            has_more = (self.accept(",")? || self.accept(";")?) && self.sign() != "}";
            match item {
                None => fields += 1,
                Some(item) if has_more => {
                    self.finish(item);
                    waiting.fixed += 1;
                }
                Some(item) => waiting = self.finish_list(waiting.fixed, item),
            }
        }
        self.emit(Op::Items(waiting, stored));
        // Lua rounds the length of the array up to four significant bits.
        let items = stored + waiting.fixed;
        let items = items.next_multiple_of(1 << (items | 1).ilog2().saturating_sub(3));
        self.program.ops[start] = Op::Table { items, fields };
        self.expect("}")
    }

    /// Compiles the key of a field, if one is next.
    fn constructor_key(&mut self) -> Compiled<bool> {
        match self.next {
            Token::Sign("[") => self.brackets()?,
            Token::Name(_) if self.after_next()? == Token::Sign("=") => {
                self.key().map(|key| self.emit(Op::Push(key)))?;
            }
            _ => return Ok(false),
        }
        Ok(true)
    }
}
