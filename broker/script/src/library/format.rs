//! `string.format`, which follows C's `printf`.

use super::{Arguments, One};
use crate::{fault::Fault, number, value::before_zero};

const FLAGS: &[u8] = b"-+ #0";

/// Lua copies a string of this length as it is. A shorter one passes through C, and ends at a zero byte.
const COPIED_BYTES_MIN: usize = 100;

/// A placeholder counts as this many steps, besides its digits.
const STEPS_OF_A_PLACEHOLDER: usize = 10;

pub(super) fn format(args: &mut Arguments<'_>) -> One {
    let template = args.text(0)?;
    let (mut left, mut text, mut at) = (&template[..], Vec::new(), 0);
    while let Some(percent) = memchr::memchr(b'%', left) {
        args.heap.budget.append(&mut text, &left[..percent])?;
        left = &left[percent + 1..];
        if let Some(after) = left.strip_prefix(b"%") {
            args.heap.budget.append(&mut text, b"%")?;
            left = after;
            continue;
        }
        at += 1;
        if at >= args.values.len() {
            return Err(args.bad(at, "no value"));
        }
        args.heap.budget.spend(STEPS_OF_A_PLACEHOLDER)?;
        let part = Placeholder::take(&mut left)?.fill(args, at)?;
        args.heap.budget.append(&mut text, &part)?;
    }
    args.heap.budget.append(&mut text, left)?;
    Ok(text.into())
}

/// The part after `%`, such as `-8.3f`.
struct Placeholder<'a> {
    flags: &'a [u8],
    width: usize,
    precision: Option<usize>,
    form: u8,
}

fn take<'a>(left: &mut &'a [u8], len_max: usize, is_part: impl Fn(&u8) -> bool) -> &'a [u8] {
    let len = left.iter().take(len_max).take_while(|byte| is_part(byte)).count();
    left.split_off(..len).unwrap_or_default()
}

fn take_number(left: &mut &[u8]) -> usize {
    take(left, 2, u8::is_ascii_digit).iter().fold(0, |number, digit| number * 10 + usize::from(digit - b'0'))
}

impl<'a> Placeholder<'a> {
    fn take(left: &mut &'a [u8]) -> Result<Self, Fault> {
        let flags = take(left, FLAGS.len() + 1, |byte| FLAGS.contains(byte));
        if flags.len() > FLAGS.len() {
            return Err(Fault::Here("invalid format (repeated flags)".into()));
        }
        let width = take_number(left);
        let precision = take(left, 1, |byte| *byte == b'.').first().map(|_| take_number(left));
        Ok(Self { flags, width, precision, form: left.split_off_first().copied().unwrap_or_default() })
    }

    fn has(&self, flag: u8) -> bool {
        self.flags.contains(&flag)
    }

    fn fill(&self, args: &mut Arguments<'_>, at: usize) -> Result<Vec<u8>, Fault> {
        let mut text = match self.form {
            b'd' | b'i' | b'o' | b'u' | b'x' | b'X' => self.whole(args.number(at)?),
            b'e' | b'E' | b'f' | b'g' | b'G' => {
                let (number, form) = (args.number(at)?, self.form.to_ascii_lowercase());
                let digits = number::digits(number.abs(), form, self.precision.unwrap_or(6), self.has(b'#'));
                args.heap.budget.spend(4 * digits.len())?;
                self.padded(self.sign(number::has_minus(number)), digits.as_bytes(), number.is_finite())
            }
            b'c' => {
                let byte = i32::try_from(args.long(at)?).unwrap_or_default() as u8;
                before_zero(&self.padded("", &[byte], false)).to_vec()
            }
            b's' => match (args.text(at)?, self.precision) {
                (text, None) if text.len() >= COPIED_BYTES_MIN => text.to_vec(),
                (text, len) => {
                    self.padded("", before_zero(&text[..text.len().min(len.unwrap_or(usize::MAX))]), false)
                }
            },
            b'q' => {
                let text = args.text(at)?;
                args.heap.budget.spend(text.len() / 4)?;
                quoted(&text)
            }
            b'0'..=b'9' => return Err(Fault::Here("invalid format (width or precision too long)".into())),
            other => {
                return Err(Fault::Here(format!(
                    "invalid option '%{}' to 'format'",
                    before_zero(&[other]).escape_ascii()
                )));
            }
        };
        if self.form.is_ascii_uppercase() {
            text.make_ascii_uppercase();
        }
        Ok(text)
    }

    fn sign(&self, has_minus: bool) -> &'static str {
        [(has_minus, "-"), (self.has(b'+'), "+"), (self.has(b' '), " ")]
            .into_iter()
            .find(|(applies, _)| *applies)
            .map_or("", |(_, sign)| sign)
    }

    fn whole(&self, number: f64) -> Vec<u8> {
        let signed = number::to_integer(number);
        let unsigned =
            if number > 0.0 { u64::try_from(number as u128).unwrap_or_default() } else { signed as u64 };
        let (prefix, digits) = match self.form {
            b'd' | b'i' => (self.sign(signed < 0), signed.unsigned_abs().to_string()),
            b'u' => ("", unsigned.to_string()),
            b'o' => ("", format!("{unsigned:o}")),
            _ => (if self.has(b'#') && unsigned > 0 { "0x" } else { "" }, format!("{unsigned:x}")),
        };
        let digits = digits.trim_start_matches('0');
        let len =
            self.precision.unwrap_or(1).max(digits.len() + usize::from(self.form == b'o' && self.has(b'#')));
        self.padded(prefix, format!("{digits:0>len$}").as_bytes(), self.precision.is_none())
    }

    fn padded(&self, prefix: &str, text: &[u8], allows_zeros: bool) -> Vec<u8> {
        let (prefix, missing) = (prefix.as_bytes(), self.width.saturating_sub(prefix.len() + text.len()));
        if self.has(b'-') {
            [prefix, text, &b" ".repeat(missing)].concat()
        } else if self.has(b'0') && allows_zeros {
            [prefix, &b"0".repeat(missing), text].concat()
        } else {
            [&b" ".repeat(missing), prefix, text].concat()
        }
    }
}

/// A string as Lua reads it.
fn quoted(text: &[u8]) -> Vec<u8> {
    let mut quoted = vec![b'"'];
    for &byte in text {
        match byte {
            b'"' | b'\\' | b'\n' => quoted.extend([b'\\', byte]),
            b'\r' => quoted.extend(b"\\r"),
            0 => quoted.extend(b"\\000"),
            _ => quoted.push(byte),
        }
    }
    quoted.push(b'"');
    quoted
}
