//! Compiles the text of a script to steps for a [`OldRun`](super::OldRun).

use bytes::Bytes;
use carillon_proto::command::{CommandSpec, find};

use super::{
    token::{OldToken, OldTokens},
    value::OldValue,
};
use crate::{CompileError, script::code_of};

/// Deepest nesting of expressions and blocks, because the compiler recurses. Lua has the same limit.
const NESTED_MAX: usize = 200;

/// Limit for simultaneous local variables, as in Lua.
const LOCALS_MAX: usize = 200;

/// A step of a run. Operands are on the run's stack. Jumps contain the number of their target.
#[derive(Clone, Debug)]
pub(super) enum OldOp {
    Push(OldValue),
    Load(u8),
    Store(u8),
    Keys,
    Args,
    Index,
    /// Creates a table of this many values.
    List(usize),
    Unary(Unary),
    Binary(Binary),
    Drop,
    Jump(usize),
    JumpUnless(usize),
    /// Keeps the value if it decides the result: `and`, `or`.
    JumpIfFalse(usize),
    JumpIfTrue(usize),
    /// Starts a `for` over numbers. From this variable on, it stores the number, the limit, the step, and the
    /// variable of the script.
    StartCount(u8),
    /// Continues with the next number, or jumps to the end.
    Count(u8, usize),
    /// Starts a `for` over a table. From this variable on, it stores the table, the position, and the two
    /// variables of the script.
    StartItems(u8, &'static str),
    Items(u8, usize),
    Call(Call),
    ToNumber,
    ToText,
    ErrorReply,
    StatusReply,
    Return,
}

/// Operators with one operand.
#[derive(Clone, Copy, Debug)]
pub(super) enum Unary {
    Minus,
    Not,
    Len,
}

/// Operators with two operands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Binary {
    Add,
    Subtract,
    Multiply,
    Divide,
    Remainder,
    Power,
    Concat,
    Equal,
    Unequal,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
}

/// `redis.call` or `redis.pcall`.
#[derive(Clone, Copy, Debug)]
pub(super) struct Call {
    /// Number of arguments, including the command's name.
    pub(super) len: usize,
    /// `pcall`: an error is a value and does not end the script.
    pub(super) is_protected: bool,
    /// The script uses the result.
    pub(super) is_used: bool,
}

/// A compiled script.
#[derive(Debug)]
pub struct OldScript {
    pub(super) ops: Vec<OldOp>,
    /// The line of each step.
    pub(super) lines: Vec<u32>,
    pub(super) variables: usize,
    /// It has `#!lua flags=no-writes`.
    pub(super) is_read_only: bool,
    /// The commands that it calls by name, except SELECT.
    pub commands: Vec<&'static CommandSpec>,
}

impl OldScript {
    /// Compiles the whole script, or returns what is not supported.
    pub fn compile(source: &[u8]) -> Result<Self, CompileError> {
        let (code, is_read_only) = code_of(source)?;
        let mut compiler = OldCompiler::new(code)?;
        compiler.block()?;
        if compiler.next != OldToken::End {
            return Err(compiler.expected("'<eof>'"));
        }
        compiler.push(OldOp::Push(OldValue::Nil));
        compiler.push(OldOp::Return);
        let OldCompiler { ops, lines, variables, commands, .. } = compiler;
        Ok(Self { ops, lines, variables, is_read_only, commands })
    }

    /// Whether it uses keys. It then runs as a whole in the log.
    pub fn uses_keys(&self) -> bool {
        self.commands.iter().any(|spec| spec.is_about_keys())
    }

    /// Whether it calls PUBLISH or SPUBLISH by name.
    pub fn publishes(&self) -> bool {
        self.commands.iter().any(|spec| !spec.is_about_keys())
    }
}

/// The end of each error.
const MAY: &str = "scripts may only publish, or use strings and streams";

struct OldCompiler<'a> {
    tokens: OldTokens<'a>,
    next: OldToken<'a>,
    /// The line of `next`.
    line: u32,
    ops: Vec<OldOp>,
    lines: Vec<u32>,
    /// Names of the visible local variables. A variable's number is its position here.
    locals: Vec<&'a str>,
    /// Highest number of simultaneous variables.
    variables: usize,
    /// The commands in the script, each once.
    commands: Vec<&'static CommandSpec>,
    nested: usize,
}

impl<'a> OldCompiler<'a> {
    fn new(code: &'a [u8]) -> Result<Self, CompileError> {
        let mut tokens = OldTokens::new(code);
        let next = tokens.next()?;
        let line = tokens.line;
        let (ops, lines, locals) = (Vec::new(), Vec::new(), Vec::new());
        Ok(Self { tokens, next, line, ops, lines, locals, variables: 0, commands: Vec::new(), nested: 0 })
    }

    fn push(&mut self, op: OldOp) -> usize {
        self.ops.push(op);
        self.lines.push(self.line);
        self.ops.len() - 1
    }

    /// Sets the target of a jump to the next step.
    fn land(&mut self, jump: usize) {
        let here = self.ops.len();
        if let OldOp::Jump(to)
        | OldOp::JumpUnless(to)
        | OldOp::JumpIfFalse(to)
        | OldOp::JumpIfTrue(to)
        | OldOp::Count(_, to)
        | OldOp::Items(_, to) = &mut self.ops[jump]
        {
            *to = here;
        }
    }

    fn advance(&mut self) -> Result<OldToken<'a>, CompileError> {
        let next = self.tokens.next()?;
        self.line = self.tokens.line;
        Ok(std::mem::replace(&mut self.next, next))
    }

    fn is(&self, text: &str) -> bool {
        matches!(&self.next, OldToken::Word(found) if *found == text)
            || matches!(&self.next, OldToken::Sign(found) if *found == text)
    }

    fn accept(&mut self, text: &str) -> Result<bool, CompileError> {
        let is_next = self.is(text);
        if is_next {
            self.advance()?;
        }
        Ok(is_next)
    }

    fn expect(&mut self, text: &str) -> Result<(), CompileError> {
        if self.accept(text)? { Ok(()) } else { Err(self.expected(&format!("'{text}'"))) }
    }

    fn error(&self, text: String) -> CompileError {
        CompileError { line: self.line, text, command: None }
    }

    fn expected(&self, what: &str) -> CompileError {
        self.error(format!("{what} expected near {}", self.next.shown()))
    }

    fn unsupported(&self, what: &str) -> CompileError {
        self.error(format!("{what} is not supported: {MAY}"))
    }

    fn name(&mut self) -> Result<&'a str, CompileError> {
        match self.next {
            OldToken::Word(name) if !KEYWORDS.contains(&name) => {
                self.advance()?;
                Ok(name)
            }
            _ => Err(self.expected("<name>")),
        }
    }

    fn declare(&mut self, name: &'a str) -> Result<u8, CompileError> {
        if self.locals.len() >= LOCALS_MAX {
            return Err(self.error(format!("more than {LOCALS_MAX} local variables")));
        }
        self.locals.push(name);
        self.variables = self.variables.max(self.locals.len());
        Ok((self.locals.len() - 1) as u8)
    }

    fn find(&self, name: &str) -> Option<u8> {
        self.locals.iter().rposition(|local| *local == name).map(|at| at as u8)
    }

    /// Calls `inner` with one more level of nesting.
    fn deeper<T>(
        &mut self,
        inner: impl FnOnce(&mut Self) -> Result<T, CompileError>,
    ) -> Result<T, CompileError> {
        if self.nested >= NESTED_MAX {
            return Err(self.error(format!("more than {NESTED_MAX} levels")));
        }
        self.nested += 1;
        let result = inner(self);
        self.nested -= 1;
        result
    }

    /// Compiles statements up to the word that ends the block, which it does not consume.
    fn block(&mut self) -> Result<(), CompileError> {
        let outer = self.locals.len();
        while self.next != OldToken::End && !["end", "else", "elseif"].iter().any(|word| self.is(word)) {
            if self.accept("return")? {
                self.give_back()?;
                break;
            }
            self.deeper(Self::statement)?;
            self.accept(";")?;
        }
        self.locals.truncate(outer);
        Ok(())
    }

    /// Compiles the rest of `return`, which ends a block. The client gets only the first value.
    fn give_back(&mut self) -> Result<(), CompileError> {
        let is_bare =
            self.next == OldToken::End || [";", "end", "else", "elseif"].iter().any(|word| self.is(word));
        if is_bare {
            self.push(OldOp::Push(OldValue::Nil));
        } else {
            self.expression(0)?;
            while self.accept(",")? {
                self.expression(0)?;
                self.push(OldOp::Drop);
            }
        }
        self.push(OldOp::Return);
        self.accept(";")?;
        Ok(())
    }

    fn statement(&mut self) -> Result<(), CompileError> {
        let OldToken::Word(word) = self.next else { return Err(self.expected("statement")) };
        match word {
            "local" => self.local(),
            "if" => self.condition(),
            "for" => self.repetition(),
            "do" => {
                self.advance()?;
                self.block()?;
                self.expect("end")
            }
            "redis" => {
                self.advance()?;
                self.redis(false)
            }
            _ if KEYWORDS.contains(&word) => Err(self.unsupported(&format!("'{word}'"))),
            _ => self.assignment(word),
        }
    }

    fn local(&mut self) -> Result<(), CompileError> {
        self.advance()?;
        if self.is("function") {
            return Err(self.unsupported("'function'"));
        }
        let mut names = vec![self.name()?];
        while self.accept(",")? {
            names.push(self.name()?);
        }
        let mut values = 0;
        if self.accept("=")? {
            loop {
                self.expression(0)?;
                values += 1;
                if values > names.len() {
                    self.push(OldOp::Drop);
                }
                if !self.accept(",")? {
                    break;
                }
            }
        }
        for _ in values..names.len() {
            self.push(OldOp::Push(OldValue::Nil));
        }
        let places = names.into_iter().map(|name| self.declare(name)).collect::<Result<Vec<_>, _>>()?;
        for place in places.into_iter().rev() {
            self.push(OldOp::Store(place));
        }
        Ok(())
    }

    fn assignment(&mut self, name: &str) -> Result<(), CompileError> {
        let Some(place) = self.find(name) else { return Err(self.unsupported(&format!("'{name}'"))) };
        self.advance()?;
        if !self.is("=") {
            let what = format!("{} behind '{name}'", self.next.shown());
            return Err(self.unsupported(&what));
        }
        self.advance()?;
        self.expression(0)?;
        self.push(OldOp::Store(place));
        Ok(())
    }

    fn condition(&mut self) -> Result<(), CompileError> {
        let mut ends = Vec::new();
        loop {
            // After `if` or `elseif`.
            self.advance()?;
            self.expression(0)?;
            self.expect("then")?;
            let over = self.push(OldOp::JumpUnless(0));
            self.block()?;
            let is_last = self.is("end");
            if !is_last {
                ends.push(self.push(OldOp::Jump(0)));
            }
            self.land(over);
            if is_last {
                break;
            }
            if self.accept("else")? {
                self.block()?;
                break;
            }
            if !self.is("elseif") {
                return Err(self.expected("'end'"));
            }
        }
        ends.into_iter().for_each(|end| self.land(end));
        self.expect("end")
    }

    fn repetition(&mut self) -> Result<(), CompileError> {
        self.advance()?;
        let outer = self.locals.len();
        let first = self.name()?;
        let next = if self.accept("=")? {
            self.expression(0)?;
            self.expect(",")?;
            self.expression(0)?;
            if self.accept(",")? {
                self.expression(0)?;
            } else {
                self.push(OldOp::Push(OldValue::Number(1.0)));
            }
            let slot = self.declare("(number)")?;
            self.declare("(limit)")?;
            self.declare("(step)")?;
            self.declare(first)?;
            self.push(OldOp::StartCount(slot));
            self.push(OldOp::Count(slot, 0))
        } else {
            let second = if self.accept(",")? { self.name()? } else { "(item)" };
            self.expect("in")?;
            let by = match self.next {
                OldToken::Word("ipairs") => "ipairs",
                OldToken::Word("pairs") => "pairs",
                _ => return Err(self.unsupported(&format!("'for' over {}", self.next.shown()))),
            };
            self.advance()?;
            self.expect("(")?;
            self.expression(0)?;
            self.expect(")")?;
            let slot = self.declare("(table)")?;
            self.declare("(place)")?;
            self.declare(first)?;
            self.declare(second)?;
            self.push(OldOp::StartItems(slot, by));
            self.push(OldOp::Items(slot, 0))
        };
        self.expect("do")?;
        self.block()?;
        self.push(OldOp::Jump(next));
        self.land(next);
        self.locals.truncate(outer);
        self.expect("end")
    }

    /// Compiles an expression of operators with a higher precedence than `above`.
    fn expression(&mut self, above: u8) -> Result<(), CompileError> {
        self.deeper(|this| {
            this.operand()?;
            while let Some((_, right, operator)) = this.operator().filter(|(left, ..)| *left > above) {
                this.advance()?;
                match operator {
                    Operator::Binary(operator) => {
                        this.expression(right)?;
                        this.push(OldOp::Binary(operator));
                    }
                    Operator::And | Operator::Or => {
                        let is_and = matches!(operator, Operator::And);
                        let jump =
                            this.push(if is_and { OldOp::JumpIfFalse(0) } else { OldOp::JumpIfTrue(0) });
                        this.push(OldOp::Drop);
                        this.expression(right)?;
                        this.land(jump);
                    }
                }
            }
            Ok(())
        })
    }

    /// The left and right precedence of the next operator, from Lua's table.
    fn operator(&self) -> Option<(u8, u8, Operator)> {
        use Binary as B;
        let text = match &self.next {
            OldToken::Word(word) => word,
            OldToken::Sign(sign) => *sign,
            _ => return None,
        };
        let binary = |left, right, operator| Some((left, right, Operator::Binary(operator)));
        match text {
            "or" => Some((1, 1, Operator::Or)),
            "and" => Some((2, 2, Operator::And)),
            "==" => binary(3, 3, B::Equal),
            "~=" => binary(3, 3, B::Unequal),
            "<" => binary(3, 3, B::Less),
            "<=" => binary(3, 3, B::LessOrEqual),
            ">" => binary(3, 3, B::Greater),
            ">=" => binary(3, 3, B::GreaterOrEqual),
            ".." => binary(5, 4, B::Concat),
            "+" => binary(6, 6, B::Add),
            "-" => binary(6, 6, B::Subtract),
            "*" => binary(7, 7, B::Multiply),
            "/" => binary(7, 7, B::Divide),
            "%" => binary(7, 7, B::Remainder),
            "^" => binary(10, 9, B::Power),
            _ => None,
        }
    }

    fn operand(&mut self) -> Result<(), CompileError> {
        const UNARY: u8 = 8;
        for (text, operator) in [("-", Unary::Minus), ("not", Unary::Not), ("#", Unary::Len)] {
            if self.accept(text)? {
                self.expression(UNARY)?;
                self.push(OldOp::Unary(operator));
                return Ok(());
            }
        }
        match self.advance()? {
            OldToken::Number(number) => {
                self.push(OldOp::Push(OldValue::Number(number)));
            }
            OldToken::Text(text) => {
                self.push(OldOp::Push(OldValue::Text(text.into())));
                return Ok(());
            }
            OldToken::Sign("(") => {
                self.expression(0)?;
                self.expect(")")?;
            }
            OldToken::Word(word) => self.word(word)?,
            OldToken::Sign("{") => {
                self.list()?;
                return Ok(());
            }
            other => return Err(self.error(format!("unexpected symbol near {}", other.shown()))),
        }
        self.elements()
    }

    /// Compiles the rest of a table such as `{a, b}`. An empty one is useless without assignments, which do not exist here.
    fn list(&mut self) -> Result<(), CompileError> {
        let mut len = 0;
        while len == 0 || self.accept(",")? {
            if self.is("}") || self.is("[") {
                return Err(self.unsupported("this table"));
            }
            self.expression(0)?;
            len += 1;
        }
        self.expect("}")?;
        self.push(OldOp::List(len));
        Ok(())
    }

    fn elements(&mut self) -> Result<(), CompileError> {
        loop {
            if self.accept("[")? {
                self.expression(0)?;
                self.expect("]")?;
            } else if self.accept(".")? {
                let name = self.name()?;
                self.push(OldOp::Push(OldValue::Text(Bytes::copy_from_slice(name.as_bytes()))));
            } else if self.is("(") || self.is(":") {
                return Err(self.unsupported("a call of anything but redis.call"));
            } else {
                return Ok(());
            }
            self.push(OldOp::Index);
        }
    }

    fn word(&mut self, word: &str) -> Result<(), CompileError> {
        let op = match word {
            "nil" => OldOp::Push(OldValue::Nil),
            "true" => OldOp::Push(OldValue::Bool(true)),
            "false" => OldOp::Push(OldValue::Bool(false)),
            _ if KEYWORDS.contains(&word) => {
                return Err(self.error(format!("unexpected symbol near '{word}'")));
            }
            _ => match self.find(word) {
                Some(place) => OldOp::Load(place),
                None => match word {
                    "KEYS" => OldOp::Keys,
                    "ARGV" => OldOp::Args,
                    "redis" => return self.redis(true),
                    "tonumber" => return self.convert(OldOp::ToNumber),
                    "tostring" => return self.convert(OldOp::ToText),
                    _ => return Err(self.unsupported(&format!("'{word}'"))),
                },
            },
        };
        self.push(op);
        Ok(())
    }

    fn convert(&mut self, op: OldOp) -> Result<(), CompileError> {
        self.expect("(")?;
        self.expression(0)?;
        self.expect(")")?;
        self.push(op);
        Ok(())
    }

    /// Compiles the rest of `redis`.
    fn redis(&mut self, is_used: bool) -> Result<(), CompileError> {
        self.expect(".")?;
        let function = self.name()?;
        let is_protected = match function {
            "call" => false,
            "pcall" => true,
            "error_reply" if is_used => return self.convert(OldOp::ErrorReply),
            "status_reply" if is_used => return self.convert(OldOp::StatusReply),
            _ => return Err(self.unsupported(&format!("'redis.{function}'"))),
        };
        self.expect("(")?;
        if let OldToken::Text(command) = &self.next {
            if let Some(spec) = find(command).filter(|spec| spec.is_about_keys() || is_publish(command)) {
                if !self.commands.iter().any(|known| known.id == spec.id) {
                    self.commands.push(spec);
                }
            } else if !is_select(command) {
                let command = command.escape_ascii().to_string();
                let mut error = self.unsupported(&format!("redis.{function}('{command}')"));
                error.command = Some(command);
                return Err(error);
            }
        }
        let mut len = 0;
        while !self.is(")") {
            if len > 0 {
                self.expect(",")?;
            }
            self.expression(0)?;
            len += 1;
        }
        self.expect(")")?;
        self.push(OldOp::Call(Call { len, is_protected, is_used }));
        Ok(())
    }
}

enum Operator {
    Binary(Binary),
    And,
    Or,
}

/// Whether a command selects a database. Scripts of Redlock begin with it.
pub(super) fn is_select(command: &[u8]) -> bool {
    command.eq_ignore_ascii_case(b"select")
}

/// Whether a command publishes.
pub(super) fn is_publish(command: &[u8]) -> bool {
    command.eq_ignore_ascii_case(b"publish") || command.eq_ignore_ascii_case(b"spublish")
}

const KEYWORDS: [&str; 21] = [
    "and", "break", "do", "else", "elseif", "end", "false", "for", "function", "if", "in", "local", "nil",
    "not", "or", "repeat", "return", "then", "true", "until", "while",
];
