//! The tokens of a script.

use super::number;
use crate::CompileError;

/// A token.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum OldToken<'a> {
    /// A name or a keyword.
    Word(&'a str),
    Number(f64),
    Text(Vec<u8>),
    /// An operator or a bracket.
    Sign(&'static str),
    End,
}

/// Longer ones first, because the first match is used.
const SIGNS: [&str; 27] = [
    "...", "..", "==", "~=", "<=", ">=", "<", ">", "=", "+", "-", "*", "/", "%", "^", "#", "(", ")", "{",
    "}", "[", "]", ";", ":", ",", ".", "?",
];

impl OldToken<'_> {
    /// The token for an error text.
    pub(super) fn shown(&self) -> String {
        match self {
            Self::Word(word) => format!("'{word}'"),
            Self::Number(number) => format!("'{}'", number::to_text(*number)),
            Self::Text(text) => format!("'{}'", text.escape_ascii()),
            Self::Sign(sign) => format!("'{sign}'"),
            Self::End => "'<eof>'".to_owned(),
        }
    }
}

/// Splits a script into tokens.
#[derive(Debug)]
pub(super) struct OldTokens<'a> {
    left: &'a [u8],
    /// The current line, from 1.
    pub(super) line: u32,
}

impl<'a> OldTokens<'a> {
    pub(super) fn new(source: &'a [u8]) -> Self {
        Self { left: source, line: 1 }
    }

    pub(super) fn next(&mut self) -> Result<OldToken<'a>, CompileError> {
        self.skip_blanks()?;
        let left = self.left;
        let Some(&first) = left.first() else { return Ok(OldToken::End) };
        if first.is_ascii_alphabetic() || first == b'_' {
            let word = self.take_while(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
            return Ok(OldToken::Word(std::str::from_utf8(word).unwrap_or_default()));
        }
        if first.is_ascii_digit() || first == b'.' && left.get(1).is_some_and(u8::is_ascii_digit) {
            return self.number();
        }
        if matches!(first, b'"' | b'\'') {
            return self.text(first).map(OldToken::Text);
        }
        if left.starts_with(b"[[") || left.starts_with(b"[=") {
            return Err(self.error("strings in long brackets are not supported"));
        }
        let Some(sign) = SIGNS.into_iter().find(|sign| left.starts_with(sign.as_bytes())) else {
            return Err(self.error(format!("unexpected symbol near '{}'", [first].escape_ascii())));
        };
        self.left = &left[sign.len()..];
        Ok(OldToken::Sign(sign))
    }

    pub(super) fn error(&self, text: impl Into<String>) -> CompileError {
        CompileError { line: self.line, text: text.into(), command: None }
    }

    fn take_while(&mut self, is_part: impl Fn(u8) -> bool) -> &'a [u8] {
        let end = self.left.iter().position(|byte| !is_part(*byte)).unwrap_or(self.left.len());
        let (taken, left) = self.left.split_at(end);
        self.left = left;
        taken
    }

    /// Skips white space and comments.
    fn skip_blanks(&mut self) -> Result<(), CompileError> {
        loop {
            let blanks = self.take_while(|byte| byte.is_ascii_whitespace() || byte == 0x0b);
            self.count_lines(blanks);
            if !self.left.starts_with(b"--") {
                return Ok(());
            }
            if self.left.starts_with(b"--[[") {
                let Some(end) = self.left.windows(2).position(|two| two == b"]]") else {
                    return Err(self.error("unfinished long comment near '<eof>'"));
                };
                let (comment, left) = self.left.split_at(end + 2);
                self.left = left;
                self.count_lines(comment);
            } else {
                self.take_while(|byte| byte != b'\n');
            }
        }
    }

    fn count_lines(&mut self, passed: &[u8]) {
        self.line += memchr::memchr_iter(b'\n', passed).count() as u32;
    }

    fn number(&mut self) -> Result<OldToken<'a>, CompileError> {
        let before = self.left;
        let mut len = 0;
        while let Some(byte) = before.get(len) {
            let is_sign = matches!(byte, b'+' | b'-')
                && matches!(before[len - 1], b'e' | b'E')
                && !before.starts_with(b"0x");
            if !byte.is_ascii_alphanumeric() && *byte != b'.' && !(len > 0 && is_sign) {
                break;
            }
            len += 1;
        }
        let (digits, left) = before.split_at(len);
        self.left = left;
        let number = number::parse(digits);
        number
            .map(OldToken::Number)
            .ok_or_else(|| self.error(format!("malformed number near '{}'", digits.escape_ascii())))
    }

    /// Parses a string in quotes, with Lua's escapes.
    fn text(&mut self, quote: u8) -> Result<Vec<u8>, CompileError> {
        let mut text = Vec::new();
        let mut at = 1;
        loop {
            let byte = self.left.get(at).copied();
            at += 1;
            match byte {
                None | Some(b'\n') => return Err(self.error("unfinished string")),
                Some(byte) if byte == quote => break,
                Some(b'\\') => {
                    let Some(&escaped) = self.left.get(at) else {
                        return Err(self.error("unfinished string"));
                    };
                    at += 1;
                    match escaped {
                        b'0'..=b'9' => {
                            let digits =
                                self.left[at - 1..].iter().take(3).take_while(|byte| byte.is_ascii_digit());
                            let (mut code, mut len) = (0, 0);
                            for digit in digits {
                                (code, len) = (code * 10 + u32::from(digit - b'0'), len + 1);
                            }
                            at += len - 1;
                            text.push(
                                u8::try_from(code).map_err(|_| self.error("escape sequence too large"))?,
                            );
                        }
                        _ => text.push(match escaped {
                            b'a' => 0x07,
                            b'b' => 0x08,
                            b'f' => 0x0c,
                            b'n' => b'\n',
                            b'r' => b'\r',
                            b't' => b'\t',
                            b'v' => 0x0b,
                            other => other,
                        }),
                    }
                    self.line += u32::from(escaped == b'\n');
                }
                Some(byte) => text.push(byte),
            }
        }
        self.left = &self.left[at..];
        Ok(text)
    }
}
