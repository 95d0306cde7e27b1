//! Empty. Programs that embedded Carillon 0.1.0 name this crate in their `[patch.crates-io]`, and Cargo fails if it is missing.
