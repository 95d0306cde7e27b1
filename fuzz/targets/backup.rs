#![no_main]

use carillon_properties::backup;

libfuzzer_sys::fuzz_target!(|input: &[u8]| backup::check(input));
