//! Numbers with units: `256Mi`, `1.5 s`.

/// Milliseconds in each unit of time.
const TIME_UNITS: [(&str, u64); 6] =
    [("ms", 1), ("s", 1_000), ("sec", 1_000), ("m", 60_000), ("min", 60_000), ("h", 3_600_000)];

/// Parses a decimal number and its unit, whose size `factor_of` knows. Rounds up, because 0 often means "no limit".
pub(super) fn parse(text: &str, factor_of: impl Fn(&str) -> Option<u64>) -> Option<u64> {
    let unit = text.trim_start_matches(|letter: char| letter.is_ascii_digit() || letter == '.');
    let number = &text[..text.len() - unit.len()];
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    let factor = factor_of(unit.trim_start())?;
    // In many countries, 65.536 is a whole number.
    if factor == 1 && !fraction.is_empty() {
        return None;
    }
    let digits: u128 = format!("{whole}{fraction}").parse().ok()?;
    let divisor = 10_u128.checked_pow(fraction.len().try_into().ok()?)?;
    digits.checked_mul(factor.into())?.div_ceil(divisor).try_into().ok()
}

/// Parses a time with a unit, if it is a whole number of `unit_ms`.
pub(super) fn parse_time(text: &str, unit_ms: u64) -> Option<u64> {
    let ms = parse(text, |unit| factor(&TIME_UNITS, unit))?;
    ms.is_multiple_of(unit_ms).then_some(ms / unit_ms)
}

/// Looks up a unit, in any case.
pub(super) fn factor(units: &[(&str, u64)], unit: &str) -> Option<u64> {
    units.iter().find(|(name, _)| unit.eq_ignore_ascii_case(name)).map(|(_, factor)| *factor)
}
