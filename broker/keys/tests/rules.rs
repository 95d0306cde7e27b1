//! A log leads to the same keys in every version, with and without snapshots.

use carillon_hub::digest;
use carillon_keys::{Batch, KeyLimits, Proposal, Replica, Rules};

/// Small, so that the log exceeds each of them.
const LIMITS: KeyLimits = KeyLimits { stream_bytes_max: 60_000, string_bytes_max: 60_000, streams_max: 40 };

/// `K` stands for the key of a string, `S` for that of a stream, `V` for a value and `N` for a number.
const REQUESTS: &[&str] = &[
    "set K V",
    "set K V px N",
    "set K V ex 1000",
    "set K N nx px N",
    "getex K px N",
    "persist K",
    "pexpire S N",
    "del K S",
    "rename K K",
    "rename S S",
    "xadd S * f V",
    "xadd S * f V g V h V",
    "xadd hot * f V",
    "xadd S maxlen 2 * f V",
    "xtrim S maxlen 1",
    "incr K",
    "incrbyfloat K 0.1",
    "append K V",
    "setrange K N V",
    "mset K V K V",
    "copy S S replace",
    r#"eval "redis.call('del', redis.call('keys', '*')[1]) redis.call('set', KEYS[1], redis.call('dbsize'))" 1 K"#,
    r#"eval "redis.call('set', KEYS[1], 1) redis.call('del', redis.call('randomkey'))" 1 K"#,
    r#"eval "redis.call('set', KEYS[1], 1) redis.call('publish', 'a', 'b')" 1 K"#,
    r#"eval "redis.call('set', KEYS[1], redis.pcall(ARGV[1], 'a', 'b').err)" 1 K publish"#,
    r#"eval "redis.call('set', KEYS[1], redis.pcall(ARGV[1], 'a').err)" 1 K incr"#,
];

/// A digest of the snapshots that a fixed log leads to. The node restarts from each of them, or from none.
fn replay(empty: &Batch, restarts: bool) -> u64 {
    let mut drawn = 0_u64;
    let mut random = |below: usize| {
        drawn += 1;
        (digest(&drawn.to_be_bytes()) % below as u64) as usize
    };
    let (mut replica, mut all) = (Replica::new(LIMITS), 0_u64);
    for number in 1..=20_000 {
        let words = REQUESTS[random(REQUESTS.len())].split(' ').map(|word| match word {
            "K" => format!("k{}", random(200)),
            "S" => format!("s{}", random(40)),
            "N" => (1 + random(500)).to_string(),
            "V" => "x".repeat((1 + random(20)) << random(10)),
            _ => word.to_owned(),
        });
        let requests = (words.collect::<Vec<_>>().join(" ") + "\r\n").into();
        let proposals =
            vec![Proposal { number, requests, database: random(2) as u32, ..Proposal::default() }];
        replica.apply(
            &Batch { now_ms: number, proposals, ..empty.clone() },
            |_| true,
            |_| None,
            &mut Vec::new(),
        );
        if number % 50 == 0 {
            all = replica.parts().fold(all, |all, part| all.rotate_left(1) ^ digest(&part));
            if restarts {
                replica = Replica::restore(replica.parts(), LIMITS).expect("it is a snapshot");
            }
        }
    }
    let evicted = replica.keys().counts().evicted;
    assert!(restarts || evicted.strings.min(evicted.streams).min(evicted.entries) > 100, "{evicted:?}");
    all
}

/// The number comes from the code of that commit.
#[test]
fn the_first_rules_are_those_of_1f8025e() {
    for restarts in [false, true] {
        assert_eq!(replay(&Batch::default(), restarts), 7_969_848_194_077_838_497);
    }
}

#[test]
fn the_second_rules_do_not_change() {
    let empty = Batch { rules: Rules::Second.into(), ..Batch::default() };
    for restarts in [false, true] {
        assert_eq!(replay(&empty, restarts), 14_123_415_412_739_302_300, "another result needs new rules");
    }
}
