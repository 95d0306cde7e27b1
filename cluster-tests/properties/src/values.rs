//! Any bytes for the reply decoder: a value is returned once it is complete and not before, independently of
//! the bytes after it and of how it was split, and memory depends on the bytes received, not on the declared
//! lengths. The scanner finds the same ends, and `Fields` reads the same strings and numbers.

use carillon_proto::{
    bridge::BridgeNews,
    resp::{Fields, FrameScanner, Value, ValueDecoder},
};

use crate::allocated_by;

/// Most memory per byte of input: a short value in a growing array needs most.
const BYTES_PER_BYTE: usize = 128;
/// Memory allocated in advance: 64 elements at each of 33 levels, and as many again for pairs.
const BYTES_ALWAYS: usize = 256 * 1024;
/// Prefixes that are tried for each value.
const PREFIXES_MAX: usize = 64;

/// Checks the module's property.
pub fn check(input: &[u8]) {
    // A node also reads the payloads on the channel of bridges.
    if let Some(news) = BridgeNews::parse(input) {
        assert_eq!(BridgeNews::parse(&news.payload()), Some(news));
    }
    let decode = |input: &[u8]| ValueDecoder::new(4096).decode(input);
    let mut rest = input;
    loop {
        let (decoded, taken) = allocated_by(|| decode(rest));
        assert!(
            taken <= BYTES_ALWAYS + BYTES_PER_BYTE * rest.len(),
            "{taken} bytes allocated for {} of input",
            rest.len()
        );
        let scanned = FrameScanner::default().scan(rest);
        let (bulk, integer) = (Fields(rest).bulk(), Fields(rest).integer());
        let Ok(Some((value, used))) = decoded else { return };
        assert_eq!(scanned, Ok(Some(used)));
        assert!(bulk.is_none_or(|bytes| value == Value::Bulk(bytes.to_vec())));
        assert!(integer.is_none_or(|number| value == Value::Integer(number)));
        assert!(used > 0 && used <= rest.len(), "{used} of {} bytes used", rest.len());
        // Compared as text, because NaN is not equal to itself.
        let alone = decode(&rest[..used]);
        assert_eq!(format!("{alone:?}"), format!("{:?}", Ok::<_, ()>(Some((value, used)))));
        // In pieces, as data arrives from a network.
        let (mut resumed, mut scanner) = (ValueDecoder::new(4096), FrameScanner::default());
        for end in (0..used).step_by(used.div_ceil(PREFIXES_MAX)) {
            assert_eq!(decode(&rest[..end]), Ok(None), "{end} of {used} bytes");
            assert_eq!(resumed.decode(&rest[..end]), Ok(None), "{end} of {used} bytes, resumed");
            assert_eq!(scanner.scan(&rest[..end]), Ok(None), "{end} of {used} bytes, scanned");
        }
        assert_eq!(scanner.scan(rest), Ok(Some(used)));
        assert_eq!(format!("{alone:?}"), format!("{:?}", resumed.decode(rest)));
        rest = &rest[used..];
    }
}
