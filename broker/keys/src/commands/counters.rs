//! Commands about strings that contain a number.

use carillon_proto::resp::{Encoder, Request};

use super::{Done, integer};
use crate::{KeyError, Keyspace, text::Text};

/// Digits after the point in a sum, as in Redis.
const DECIMALS: usize = 17;

/// A longer text is no number, as in Redis.
const FLOAT_BYTES_MAX: usize = 5 * 1024 - 1;

/// [INCR](https://redis.io/docs/latest/commands/incr/) and INCRBY; with a negative sign, DECR and DECRBY.
pub(super) fn incr(keys: &mut Keyspace, request: Request<'_>, reply: &mut Encoder<'_>, sign: i64) -> Done {
    let step = request.get(2).map_or(Ok(1), integer)?.checked_mul(sign).ok_or(KeyError::DecrementOverflow)?;
    let before = keys.view().text(request.arg(1))?.map_or(Ok(0), |text| integer(text.digits()))?;
    let sum = before.checked_add(step).ok_or(KeyError::Overflow)?;
    keys.change_text(request.arg(1), sum.to_string().as_bytes().into());
    reply.integer(sum);
    Ok(())
}

/// [INCRBYFLOAT](https://redis.io/docs/latest/commands/incrbyfloat/)
pub(super) fn incrbyfloat(keys: &mut Keyspace, request: Request<'_>, reply: &mut Encoder<'_>) -> Done {
    let sum = add(keys.view().text(request.arg(1))?.map_or(b"0", Text::digits), request.arg(2))?;
    keys.change_text(request.arg(1), sum.as_bytes().into());
    reply.bulk(sum);
    Ok(())
}

/// Redis adds in C's `long double`, which depends on the processor. All nodes must get the same sum, and 0.1 and 0.2 must be 0.3, so this
/// adds decimal digits. Numbers above 10^21 have the precision of an `f64`.
fn add(left: &[u8], right: &[u8]) -> Result<String, KeyError> {
    let ((left, left_value), (right, right_value)) =
        float(left).zip(float(right)).ok_or(KeyError::NotAFloat)?;
    let Some(sum) = units(left).zip(units(right)).and_then(|(left, right)| left.checked_add(right)) else {
        let sum = left_value + right_value;
        return if sum.is_finite() { Ok(sum.to_string()) } else { Err(KeyError::NotFinite) };
    };
    let (sign, one) = (if sum < 0 { "-" } else { "" }, 10_u128.pow(DECIMALS as u32));
    let text = format!("{sign}{}.{:0DECIMALS$}", sum.unsigned_abs() / one, sum.unsigned_abs() % one);
    Ok(text.trim_end_matches('0').trim_end_matches('.').to_owned())
}

/// A valid number, as text and as a value.
fn float(text: &[u8]) -> Option<(&str, f64)> {
    let text = str::from_utf8(Some(text).filter(|text| text.len() <= FLOAT_BYTES_MAX)?).ok()?;
    Some((text, text.parse().ok().filter(|value: &f64| !value.is_nan())?))
}

/// A valid number in units of the last decimal, rounded; `None` if it is too large.
fn units(text: &str) -> Option<i128> {
    let (number, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let number = number.trim_start_matches(['+', '-']);
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    let len = (whole.len() + DECIMALS).checked_add_signed(exponent.parse::<i16>().ok()?.into());
    let Some(len) = len else { return Some(0) };
    let (mut digits, mut units, mut zeros) = (whole.chars().chain(fraction.chars()), 0_i128, len as u32);
    for digit in digits.by_ref().take(len) {
        units = units.checked_mul(10)?.checked_add(digit.to_digit(10)?.into())?;
        zeros -= 1;
    }
    let rounding = i128::from(digits.next() >= Some('5'));
    let units = units.checked_mul(10_i128.checked_pow(zeros)?)?.checked_add(rounding)?;
    Some(if text.starts_with('-') { -units } else { units })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_string_of_appended_digits_is_no_number() {
        let limits =
            crate::KeyLimits { stream_bytes_max: 1 << 20, string_bytes_max: 1 << 20, streams_max: 1 };
        let mut keys = Keyspace::new(limits);
        keys.ask("append k 1");
        assert!(keys.ask("incr k").starts_with(":2"));
        keys.ask(&format!("append k .{}", "0".repeat(9000)));
        assert!(keys.ask("incr k").starts_with("-ERR value is not an integer"));
        assert!(keys.ask("incrbyfloat k 1").starts_with("-ERR value is not a valid float"));
    }

    #[test]
    fn decimal_sums_are_exact() {
        for (left, right, sum) in [
            ("0.1", "0.2", "0.3"),
            ("1000.1", "+.3", "1000.4"),
            ("5.0e3", "2E2", "5200"),
            ("-0.5", "5e-1", "0"),
            ("-1", "1e-300", "-1"),
            ("0", "-16e-18", "-0.00000000000000002"),
            ("9223372036854775807", "1", "9223372036854775808"),
            ("1e22", "1e22", "20000000000000000000000"),
        ] {
            assert_eq!(add(left.as_bytes(), right.as_bytes()).as_deref(), Ok(sum));
        }
        assert_eq!(add(b"1e308", b"1e308"), Err(KeyError::NotFinite));
        assert_eq!(add(b"1", b" 1"), Err(KeyError::NotAFloat));
    }
}
