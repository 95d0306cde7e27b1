//! The short form of fuzzing: checks each property with the seeds and with random mutations of them. Each test needs its own
//! process, as nextest runs them, because the properties measure what the process allocates.

use std::{
    fs,
    panic::{AssertUnwindSafe, catch_unwind, resume_unwind},
    path::Path,
    time::{Duration, Instant},
};

use carillon_properties as properties;
use fastrand::Rng;

/// Time for each property.
const TIME: Duration = Duration::from_secs(4);

/// Limit for the changes to a seed.
const CHANGES_MAX: usize = 8;

/// Limit for the length of an input.
const INPUT_BYTES_MAX: usize = 4096;

fn check(name: &str, property: fn(&[u8])) {
    let seeds = seeds(name);
    for seed in &seeds {
        check_one(name, property, seed);
    }
    let mut random = Rng::new();
    eprintln!("seed {}", random.get_seed());
    let (start, mut inputs) = (Instant::now(), 0);
    while start.elapsed() < TIME {
        check_one(name, property, &mutation(&seeds, &mut random));
        inputs += 1;
    }
    eprintln!("{inputs} inputs");
}

/// Prints a failing input as a Rust literal.
fn check_one(name: &str, property: fn(&[u8]), input: &[u8]) {
    if let Err(panic) = catch_unwind(AssertUnwindSafe(|| property(input))) {
        eprintln!("{name} fails for b\"{}\"", input.escape_ascii());
        resume_unwind(panic);
    }
}

fn seeds(name: &str) -> Vec<Vec<u8>> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../fuzz/seeds").join(name);
    let files = fs::read_dir(&folder).unwrap_or_else(|error| panic!("{}: {error}", folder.display()));
    let mut paths: Vec<_> = files.map(|file| file.expect("a file of seeds").path()).collect();
    paths.sort_unstable();
    paths.iter().map(|path| fs::read(path).expect("a seed can be read")).collect()
}

fn mutation(seeds: &[Vec<u8>], random: &mut Rng) -> Vec<u8> {
    let any = |random: &mut Rng| &seeds[random.usize(..seeds.len())];
    let mut input = any(random).clone();
    for _ in 0..random.usize(1..=CHANGES_MAX) {
        let at = random.usize(..=input.len());
        let part = |of: &[u8], random: &mut Rng| {
            let start = random.usize(..=of.len());
            of[start..random.usize(start..=of.len())].to_vec()
        };
        match random.u8(..5) {
            0 if at < input.len() => input[at] ^= 1 << random.u8(..8),
            1 if at < input.len() => input[at] = random.u8(..),
            2 => drop(input.drain(at..random.usize(at..=input.len()))),
            3 => drop(input.splice(at..at, part(any(random), random))),
            _ => drop(input.splice(at..at, part(&input.clone(), random))),
        }
        input.truncate(INPUT_BYTES_MAX);
    }
    input
}

macro_rules! properties {
    ($($name:ident),*) => {
        $(
            #[test]
            fn $name() {
                check(stringify!($name), properties::$name::check);
            }
        )*
    };
}

properties!(acl, admin, backup, configuration, glob, hub, keys, link, requests, scripts, trace, values);
