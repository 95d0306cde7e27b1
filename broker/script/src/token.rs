//! The tokens of a script.

use bytes::Bytes;

use crate::{CompileError, number, reply::is_line_end};

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Token<'a> {
    Name(&'a str),
    Number(f64),
    Text(Bytes),
    /// A keyword, an operator, a bracket, or [`END`].
    Sign(&'static str),
}

pub(crate) const END: &str = "<eof>";

/// Longer ones first, because the first match is used.
const SIGNS: [&str; 26] = [
    "...", "..", "==", "~=", "<=", ">=", "<", ">", "=", "+", "-", "*", "/", "%", "^", "#", "(", ")", "{",
    "}", "[", "]", ";", ":", ",", ".",
];

const KEYWORDS: [&str; 21] = [
    "and", "break", "do", "else", "elseif", "end", "false", "for", "function", "if", "in", "local", "nil",
    "not", "or", "repeat", "return", "then", "true", "until", "while",
];

impl Token<'_> {
    /// The token for an error text.
    pub(crate) fn shown(&self) -> String {
        match self {
            Self::Name(name) => format!("'{name}'"),
            Self::Number(number) => format!("'{}'", number::to_text(*number)),
            Self::Text(text) => format!("'{}'", text.escape_ascii()),
            Self::Sign(sign) => format!("'{sign}'"),
        }
    }
}

fn is_in_name(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || byte == b'_'
}

/// Splits a script into tokens.
#[derive(Clone, Debug)]
pub(crate) struct Tokens<'a> {
    left: &'a [u8],
    /// The current line, from 1.
    pub(crate) line: u32,
}

impl<'a> Tokens<'a> {
    pub(crate) fn new(source: &'a [u8]) -> Self {
        Self { left: source, line: 1 }
    }

    pub(crate) fn next(&mut self) -> Result<Token<'a>, CompileError> {
        self.skip_blanks()?;
        if let Some(text) = self.in_long_brackets("string")? {
            return Ok(Token::Text(text.into()));
        }
        match *self.left {
            [] => Ok(Token::Sign(END)),
            [b'0'..=b'9', ..] | [b'.', b'0'..=b'9', ..] => self.number(),
            [b'"' | b'\'', ..] => self.in_quotes(),
            [first, ..] if is_in_name(first) => {
                let word = std::str::from_utf8(self.take_while(is_in_name)).unwrap_or_default();
                Ok(KEYWORDS
                    .into_iter()
                    .find(|keyword| *keyword == word)
                    .map_or(Token::Name(word), Token::Sign))
            }
            [first, ..] => match SIGNS.into_iter().find(|sign| self.accept(sign.as_bytes())) {
                Some(sign) => Ok(Token::Sign(sign)),
                None => Err(self.error(format!("unexpected symbol near '{}'", first.escape_ascii()))),
            },
        }
    }

    pub(crate) fn error(&self, text: impl Into<String>) -> CompileError {
        CompileError { line: self.line, text: text.into(), command: None }
    }

    fn accept(&mut self, start: &[u8]) -> bool {
        self.left.strip_prefix(start).map(|left| self.left = left).is_some()
    }

    fn take_while(&mut self, is_part: impl Fn(u8) -> bool) -> &'a [u8] {
        let (taken, left) = self.left.split_at(self.left.iter().take_while(|byte| is_part(**byte)).count());
        self.left = left;
        taken
    }

    /// The next byte. Each kind of line end becomes `\n`.
    fn take(&mut self) -> Option<u8> {
        let byte = *self.left.split_off_first()?;
        if !is_line_end(byte) {
            return Some(byte);
        }
        self.accept(if byte == b'\n' { b"\r" } else { b"\n" });
        self.line += 1;
        Some(b'\n')
    }

    fn take_if(&mut self, is_wanted: impl Fn(u8) -> bool) -> Option<u8> {
        if is_wanted(*self.left.first()?) { self.take() } else { None }
    }

    /// Skips white space and comments.
    fn skip_blanks(&mut self) -> Result<(), CompileError> {
        loop {
            while self.take_if(number::is_space).is_some() {}
            if !self.accept(b"--") {
                return Ok(());
            }
            if self.in_long_brackets("comment")?.is_none() {
                self.take_while(|byte| !is_line_end(byte));
            }
        }
    }

    /// The text between `[[` and `]]`, `[=[` and `]=]`, and so on, if that is next.
    fn in_long_brackets(&mut self, what: &str) -> Result<Option<Vec<u8>>, CompileError> {
        let mut inside = self.clone();
        let level = inside.accept(b"[").then(|| inside.take_while(|byte| byte == b'='));
        let Some(level) = level.filter(|_| inside.accept(b"[")) else { return Ok(None) };
        *self = inside;
        self.take_if(is_line_end);
        let (end, mut text) = ([b"]", level, b"]"].concat(), Vec::new());
        while !self.accept(&end) {
            text.push(self.take().ok_or_else(|| self.error(format!("unfinished long {what} near '{END}'")))?);
        }
        Ok(Some(text))
    }

    fn number(&mut self) -> Result<Token<'a>, CompileError> {
        let before = self.left;
        self.take_while(|byte| byte.is_ascii_digit() || byte == b'.');
        if self.take_if(|byte| matches!(byte, b'e' | b'E')).is_some() {
            self.take_if(|byte| matches!(byte, b'+' | b'-'));
        }
        self.take_while(is_in_name);
        let digits = &before[..before.len() - self.left.len()];
        let malformed = || self.error(format!("malformed number near '{}'", digits.escape_ascii()));
        number::parse(digits).map(Token::Number).ok_or_else(malformed)
    }

    fn in_quotes(&mut self) -> Result<Token<'a>, CompileError> {
        let (quote, mut text) = (self.take(), Vec::new());
        loop {
            match self.take_if(|byte| !is_line_end(byte)) {
                None => return Err(self.error("unfinished string")),
                byte if byte == quote => return Ok(Token::Text(text.into())),
                Some(b'\\') => text.push(self.escaped()?),
                Some(byte) => text.push(byte),
            }
        }
    }

    fn escaped(&mut self) -> Result<u8, CompileError> {
        let digits = (0..3).map_while(|_| self.take_if(|byte| byte.is_ascii_digit()));
        if let Some(code) =
            digits.map(|digit| u32::from(digit - b'0')).reduce(|code, digit| code * 10 + digit)
        {
            return u8::try_from(code).map_err(|_| self.error("escape sequence too large"));
        }
        Ok(match self.take().ok_or_else(|| self.error("unfinished string"))? {
            b'a' => 0x07,
            b'b' => 0x08,
            b'f' => 0x0c,
            b'n' => b'\n',
            b'r' => b'\r',
            b't' => b'\t',
            b'v' => 0x0b,
            other => other,
        })
    }
}
