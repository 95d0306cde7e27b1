//! Parses and formats numbers. Where C leaves a result to the processor, it is that of x86-64 on every node.

use crate::value::before_zero;

/// Significant digits of a number as a string.
const DIGITS: usize = 14;

/// Smaller whole numbers have no more digits than that.
const WHOLE_MAX: f64 = 1e14;

/// Redis gives whole numbers up to 2^62 to a command with all their digits.
const WHOLE_ARGUMENT_MAX: f64 = (1_u64 << 62) as f64;

pub(crate) fn is_space(byte: u8) -> bool {
    matches!(byte, b' ' | b'\t'..=b'\r')
}

/// Whether a number has a minus, and its text without spaces and sign.
fn unsigned(text: &[u8]) -> Option<(bool, &str)> {
    let text = std::str::from_utf8(before_zero(text)).ok()?;
    let text = text.trim_matches(|letter| u8::try_from(letter).is_ok_and(is_space));
    let digits = text.strip_prefix(['+', '-']).unwrap_or(text);
    (!digits.is_empty() && !digits.starts_with(['+', '-'])).then_some((text.starts_with('-'), digits))
}

fn after_0x(text: &str) -> Option<&str> {
    text.strip_prefix('0')?.strip_prefix(['x', 'X']).filter(|digits| !digits.is_empty())
}

/// Parses a decimal or hexadecimal number, `inf` or `nan`.
pub(crate) fn parse(text: &[u8]) -> Option<f64> {
    let (is_negative, text) = unsigned(text)?;
    let number = after_0x(text).map_or_else(|| text.parse().ok(), hexadecimal)?;
    Some(if is_negative { -number } else { number })
}

/// Parses digits such as `ff` or `1.8p3`.
fn hexadecimal(text: &str) -> Option<f64> {
    let (digits, exponent) = text.split_once(['p', 'P']).unwrap_or((text, "0"));
    let (whole, fraction) = digits.split_once('.').unwrap_or((digits, ""));
    let (mut bits, mut exponent) =
        (None, exponent.parse::<i32>().ok()?.saturating_sub(4 * fraction.len() as i32));
    for digit in whole.chars().chain(fraction.chars()) {
        let (digit, bits) = (u64::from(digit.to_digit(16)?), bits.get_or_insert(0_u64));
        if bits.leading_zeros() >= 4 {
            *bits = *bits << 4 | digit;
        } else {
            // Further digits only decide the rounding.
            (*bits, exponent) = (*bits | u64::from(digit > 0), exponent.saturating_add(4));
        }
    }
    Some(libm::ldexp(bits? as f64, exponent))
}

/// Parses a whole number for `tonumber` with a base. It is unsigned and has 64 bits, so a negative one wraps around.
pub(crate) fn parse_in_base(text: &[u8], base: u32) -> Option<f64> {
    let (is_negative, text) = unsigned(text)?;
    let digits = after_0x(text).filter(|_| base == 16).unwrap_or(text);
    let signed = |number: u64| if is_negative { number.wrapping_neg() } else { number };
    let is_valid = digits.chars().all(|digit| digit.is_digit(base));
    is_valid.then(|| u64::from_str_radix(digits, base).map_or(u64::MAX, signed) as f64)
}

/// Drops the fraction. A number that does not fit becomes the lowest integer.
pub(crate) fn to_integer(number: f64) -> i64 {
    if number < i64::MAX as f64 { number as i64 } else { i64::MIN }
}

/// Whether its text starts with a minus. The sign of NaN depends on the processor, so every NaN counts as that of 0/0.
pub(crate) fn has_minus(number: f64) -> bool {
    number.is_nan() || number.is_sign_negative()
}

/// Formats a number for `..` and `tostring`.
pub(crate) fn to_text(number: f64) -> String {
    let sign = if has_minus(number) { "-" } else { "" };
    if number.fract() == 0.0 && number.abs() < WHOLE_MAX {
        format!("{sign}{}", number.abs() as u64)
    } else {
        format!("{sign}{}", digits(number.abs(), b'g', DIGITS, false))
    }
}

/// Formats a number without a sign as `%e`, `%f` or `%g`. `is_alternative` is the flag `#`.
pub(crate) fn digits(number: f64, form: u8, precision: usize, is_alternative: bool) -> String {
    if !number.is_finite() {
        return if number.is_nan() { "nan" } else { "inf" }.to_owned();
    }
    let places = if form == b'g' { precision.saturating_sub(1) } else { precision };
    let (mut text, exponent) = match (form, split(&format!("{number:.places$e}"))) {
        (b'f', _) => (format!("{number:.places$}"), None),
        (b'g', (_, exponent)) if (-4..=places as i32).contains(&exponent) => {
            (format!("{number:.*}", (places as i32 - exponent) as usize), None)
        }
        (_, (digits, exponent)) => (digits.to_owned(), Some(exponent)),
    };
    match (text.contains('.'), is_alternative) {
        (false, true) => text.push('.'),
        (true, false) if form == b'g' => {
            text.truncate(text.trim_end_matches('0').trim_end_matches('.').len());
        }
        _ => {}
    }
    match exponent {
        Some(exponent) => format!("{text}e{exponent:+03}"),
        None => text,
    }
}

/// Formats a number as an argument of a command: the fewest digits that keep its value, in the layout of Redis 8.
pub(crate) fn to_argument(number: f64) -> String {
    if number.fract() == 0.0 && number.abs() <= WHOLE_ARGUMENT_MAX {
        return (number as i64).to_string();
    }
    if !number.is_finite() {
        return to_text(number);
    }
    let shortest = format!("{number:e}");
    let (digits, exponent) = split(&shortest);
    // Zeros before the point if positive, and places after it if negative.
    let scale = exponent + 1 - digits.bytes().filter(u8::is_ascii_digit).count() as i32;
    if (-6..=7).contains(&scale) || exponent.abs() < 4 {
        number.to_string()
    } else {
        format!("{digits}e{exponent:+}")
    }
}

/// Splits what Rust formats as `1.5e-7`.
fn split(text: &str) -> (&str, i32) {
    let (digits, exponent) = text.split_once('e').unwrap_or((text, "0"));
    (digits, exponent.parse().unwrap_or_default())
}
