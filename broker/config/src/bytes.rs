//! Sizes in bytes, with units.

use super::quantity::{self, factor};

pub(super) const KIB: u64 = 1 << 10;
pub(super) const MIB: u64 = 1 << 20;
pub(super) const TIB: u64 = 1 << 40;

/// The units of Redis's `memtoull` (util.c): with a "b" they are powers of two.
const REDIS_UNITS: [(&str, u64); 8] = [
    ("", 1),
    ("b", 1),
    ("k", 1_000),
    ("kb", 1 << 10),
    ("m", 1_000_000),
    ("mb", 1 << 20),
    ("g", 1_000_000_000),
    ("gb", 1 << 30),
];

/// The units of [IEC 80000-13](https://en.wikipedia.org/wiki/Binary_prefix), the largest first.
const BINARY_UNITS: [(&str, u64); 4] =
    [("TiB", 1 << 40), ("GiB", 1 << 30), ("MiB", 1 << 20), ("KiB", 1 << 10)];

/// Parses Redis's format: `64mb`, `1000`.
pub fn parse_redis(text: &str) -> Option<u64> {
    let (number, unit) = text.split_at(text.bytes().take_while(u8::is_ascii_digit).count());
    number.parse::<u64>().ok()?.checked_mul(factor(&REDIS_UNITS, unit)?)
}

/// Parses Redis's units, and the binary ones in full or as Kubernetes writes them: `64MiB`, `1.5Gi`.
pub(super) fn parse(text: &str) -> Option<u64> {
    quantity::parse(text, |unit| {
        factor(&REDIS_UNITS, unit)
            .or_else(|| factor(&BINARY_UNITS, unit))
            .or_else(|| factor(&BINARY_UNITS, &format!("{unit}B")))
    })
}

/// Formats with the largest unit that gives a whole number.
pub(super) fn show(number: u64) -> String {
    match BINARY_UNITS.iter().find(|(_, factor)| number > 0 && number.is_multiple_of(*factor)) {
        Some((unit, factor)) => format!("{}{unit}", number / factor),
        None => number.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn redis_and_binary_units_are_accepted() {
        for (text, expected) in [
            ("0", Some(0)),
            ("64k", Some(64_000)),
            ("64KB", Some(65_536)),
            ("64KiB", Some(65_536)),
            ("16MiB", Some(16 << 20)),
            ("2gib", Some(2 << 30)),
            ("18446744073709551615", Some(u64::MAX)),
            ("18446744073709551616", None),
            ("18446744073709551615k", None),
            ("", None),
            ("MiB", None),
            ("1 MiB", Some(1 << 20)),
            ("1.5Mi", Some(3 << 19)),
            ("65.536", None),
            ("1.2.3Mi", None),
            ("-1", None),
            ("1TiB", Some(1 << 40)),
            ("1PiB", None),
        ] {
            assert_eq!(parse(text), expected, "{text}");
        }
        assert_eq!(parse_redis("1MiB"), None);
    }

    #[test]
    fn sizes_round_trip() {
        for (number, expected) in [(0, "0"), (1_000, "1000"), (1_024, "1KiB"), (3 << 29, "1536MiB")] {
            assert_eq!(show(number), expected);
            assert_eq!(parse(expected), Some(number));
        }
    }
}
