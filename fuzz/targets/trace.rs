#![no_main]

use carillon_properties::trace;

libfuzzer_sys::fuzz_target!(|input: &[u8]| trace::check(input));
