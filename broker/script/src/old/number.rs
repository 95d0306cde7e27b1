//! Parses and formats numbers as in Lua 5.1.

/// Significant digits of a number as a string: `%.14g`.
const DIGITS: i32 = 14;

/// Smaller whole numbers have no more digits than that.
const WHOLE_MAX: f64 = 1e14;

/// Whole numbers up to this are exact.
const EXACT_MAX: f64 = 9_007_199_254_740_992.0;

/// Parses a decimal or hexadecimal number, with spaces around it.
pub(super) fn parse(text: &[u8]) -> Option<f64> {
    let text = std::str::from_utf8(text).ok()?.trim_ascii();
    if let Some(digits) = text.strip_prefix("0x").or_else(|| text.strip_prefix("0X")) {
        let is_hex = digits.bytes().all(|byte| byte.is_ascii_hexdigit());
        return is_hex.then(|| u64::from_str_radix(digits, 16).ok()).flatten().map(|number| number as f64);
    }
    // Rust also parses `inf` and `nan`.
    let is_decimal =
        text.bytes().all(|byte| byte.is_ascii_digit() || matches!(byte, b'.' | b'e' | b'E' | b'+' | b'-'));
    is_decimal.then(|| text.parse().ok()).flatten()
}

/// Formats a number for `..` and `tostring`.
pub(super) fn to_text(number: f64) -> String {
    if number.fract() == 0.0 && number.abs() < WHOLE_MAX {
        return whole(number);
    }
    if !number.is_finite() {
        return not_finite(number);
    }
    let rounded = format!("{number:.*e}", DIGITS as usize - 1);
    let (digits, exponent) = split(&rounded);
    if (-4..DIGITS).contains(&exponent) {
        // Never negative in this range.
        let places = (DIGITS - 1 - exponent) as usize;
        return without_zeros(&format!("{number:.places$}")).to_owned();
    }
    with_exponent(without_zeros(digits), exponent)
}

/// Formats a number as an argument of a command: the shortest exact form, as in Redis 7.2.
pub(super) fn to_argument(number: f64) -> String {
    if number.fract() == 0.0 && number.abs() <= EXACT_MAX {
        return whole(number);
    }
    if !number.is_finite() {
        return not_finite(number);
    }
    let shortest = format!("{number:e}");
    let (digits, exponent) = split(&shortest);
    if (-7..21).contains(&exponent) { number.to_string() } else { with_exponent(digits, exponent) }
}

fn whole(number: f64) -> String {
    if number == 0.0 && number.is_sign_negative() { "-0".to_owned() } else { (number as i64).to_string() }
}

fn not_finite(number: f64) -> String {
    // The sign of NaN depends on the processor. Redis on x86 prints this one for 0/0.
    let text = if number.is_nan() {
        "-nan"
    } else if number > 0.0 {
        "inf"
    } else {
        "-inf"
    };
    text.to_owned()
}

/// Splits what Rust formats as `1.5e-7`.
fn split(text: &str) -> (&str, i32) {
    let (digits, exponent) = text.split_once('e').unwrap_or((text, "0"));
    (digits, exponent.parse().unwrap_or_default())
}

fn without_zeros(digits: &str) -> &str {
    if digits.contains('.') { digits.trim_end_matches('0').trim_end_matches('.') } else { digits }
}

fn with_exponent(digits: &str, exponent: i32) -> String {
    let sign = if exponent < 0 { '-' } else { '+' };
    format!("{digits}e{sign}{:02}", exponent.abs())
}
