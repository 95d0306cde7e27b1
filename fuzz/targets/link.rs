#![no_main]

use carillon_properties::link;

libfuzzer_sys::fuzz_target!(|input: &[u8]| link::check(input));
