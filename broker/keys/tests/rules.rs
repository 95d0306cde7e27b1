//! A log leads to the same keys in every version, with and without snapshots.

use carillon_hub::digest;
use carillon_keys::{
    Batch, ChosenLimits, KeyLimits, Numbering, Proposal, Replica, Rules,
    backup::{BackupHead, RestoreAction, RestoreStep},
};
use carillon_proto::{resp::Protocol, session::SessionStart};

/// Small, so that the log exceeds each of them.
const LIMITS: KeyLimits = KeyLimits { stream_bytes_max: 60_000, string_bytes_max: 60_000, streams_max: 40 };

/// `K` stands for the key of a string, `A` for a session of the Streams adapter, `S` for a stream, `V` for a value and `N` for a number.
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

/// The same numbers in every run.
#[derive(Default)]
struct Dice(u64);

impl Dice {
    fn below(&mut self, end: usize) -> usize {
        self.0 += 1;
        (digest(&self.0.to_be_bytes()) % end as u64) as usize
    }

    /// One of these requests, as a line.
    fn request(&mut self, requests: &[&str]) -> String {
        let words = requests[self.below(requests.len())].split(' ').map(|word| match word {
            "K" => format!("k{}", self.below(200)),
            "A" => format!("sio:session:{}", self.below(200)),
            "S" => format!("s{}", self.below(40)),
            "N" => (1 + self.below(500)).to_string(),
            "V" => "x".repeat((1 + self.below(20)) << self.below(10)),
            _ => word.to_owned(),
        });
        words.collect::<Vec<_>>().join(" ") + "\r\n"
    }
}

/// A digest of the snapshots that a fixed log leads to. The node restarts from each of them, or from none.
fn replay(empty: &Batch, restarts: bool) -> u64 {
    let (mut dice, mut replica, mut all) = (Dice::default(), Replica::new(LIMITS), 0_u64);
    for number in 1..=20_000 {
        let requests = dice.request(REQUESTS).into();
        let proposals =
            vec![Proposal { number, requests, database: dice.below(2) as u32, ..Proposal::default() }];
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

/// The rules differ in these. `r` is stored afterwards. An endless loop stores how far it came.
const SCRIPTS: &[&str] = &[
    "--[=[\\n redis.call('del', 'text') --]=]\\n r = redis.call('exists', 'text')",
    "r = #{1, nil} .. #{nil, nil, 3, nil}",
    "r = 0 for i, v in pairs({1, nil, 3}) do r = r + v end",
    "r = 0 .. -0 .. 0 / 0 .. 2 ^ 53 .. 1 / 3 .. 2 ^ 0.3",
    "redis.call('mset', 'a', -0, 'b', 2 ^ 60, 'c', 1e20, 'd', 1.5e-7, 'e', 12345.12345678)",
    "r = tostring(tonumber('inf')) .. tostring(tonumber('-0x10')) .. tostring(KEYS)",
    "r = redis.pcall('get', 'text').err",
    "r = #{{1}, {2}}",
    "r = redis.pcall('scan', 0).err",
    "r = redis.pcall('xrange', 's', '-', '+').err",
    "r = redis.pcall('select', 'x').err .. redis.pcall('get').err .. redis.pcall('get', nil).err",
    "r = redis.pcall(KEYS[1]).err .. redis.pcall().err .. redis.error_reply('a').err",
    "r = redis.pcall('xsetid', 's', 2).err",
    "redis.call('pexpireat', 'text', 1) r = redis.call('dbsize')",
    "r = string.format('%5.2f %s', math.sin(1), type(unpack(KEYS))) .. math.random(1e6)",
    "r = table.concat(redis.call('time'), ' ')",
    "r = '' for k in pairs({1, b = 1, a = 2, [9] = 3}) do r = r .. k end",
    "r = select(2, pcall(function() return r.x end))",
    "for i = 1, 1e9 do redis.call('set', 'far', i) for _, v in ipairs(KEYS) do r = -i .. v end end",
    "r = 'x' for i = 1, 99 do r = r .. r redis.call('set', 'far', i) end",
    "r = {} while true do table.insert(r, 1, ('%d'):format(redis.call('incr', 'far'))) end",
    "for i = 1, 1025 do r = redis.pcall('publish', 'a', i) end r = r.err",
];

/// A digest of the snapshots after each script.
fn replay_scripts(rules: Rules) -> u64 {
    let mut replica = Replica::new(LIMITS);
    (1..).zip(SCRIPTS).fold(0, |all, (number, script)| {
        let requests = format!(
            "flushall\r\nset text x\r\nxadd s 1 f v\r\nxadd s 3 f v\r\nxdel s 3\r\n\
             eval \"redis.call('set', 'began', 1) local r {script} redis.call('set', 'r', tostring(r))\" 1 k\r\n"
        );
        let proposals = vec![Proposal { number, requests: requests.into(), ..Proposal::default() }];
        let batch = Batch { rules: rules.into(), ..Batch::new(1000 + number, proposals) };
        replica.apply(&batch, |_| true, |_| None, &mut Vec::new());
        replica.parts().fold(all, |all, part| all.rotate_left(1) ^ digest(&part))
    })
}

/// The numbers come from the code of commit f4cf428, which had only the old interpreter.
#[test]
fn scripts_keep_their_faults_by_older_rules() {
    assert_eq!(
        [Rules::First, Rules::Second].map(replay_scripts),
        [13_614_297_537_921_950_076, 16_486_580_182_214_242_090]
    );
}

#[test]
fn the_third_rules_do_not_change() {
    let empty = Batch { rules: Rules::Third.into(), ..Batch::default() };
    for restarts in [false, true] {
        assert_eq!(replay(&empty, restarts), 686_276_282_180_381_466, "another result needs new rules");
    }
    assert_eq!(replay_scripts(Rules::Third), 5_670_972_379_194_984_957, "another result needs new rules");
}

/// Requests in which the later rules differ, or which they store for a session.
const LATER_REQUESTS: &[&str] = &[
    "set A V px N",
    "getex K",
    "xtrim S maxlen 99",
    "xdel S 1",
    "xadd hot maxlen ~ N * f V",
    "keys *",
    "xread streams S S S 0 0 0",
    "publish a V",
    "select 1",
    r#"eval "redis.call('set', KEYS[1], ARGV[1]) return redis.call('publish', 'a', 'b')" 1 K V"#,
    r#"eval "redis.call('set', KEYS[1], 1) redis.call('incrby', KEYS[1], redis.call('publish', 'a', 'b'))" 1 K"#,
];

/// The steps that restore the present keys.
fn restore(replica: &Replica) -> Vec<Proposal> {
    let (keys, limit) = (replica.keys(), Some(1 << 20));
    let head = BackupHead::new(keys, None, keys.now_ms());
    let limits = ChosenLimits { string_bytes_max: limit, stream_bytes_max: limit, ..ChosenLimits::default() };
    let parts = keys.backup_parts(keys.now_ms()).map(|part| RestoreAction::Add(part.into()));
    let actions = [RestoreAction::Begin(limits)].into_iter().chain(parts);
    let steps = actions.chain([RestoreAction::Commit(head.clone())]).map(|action| Proposal {
        restore: Some(RestoreStep { id: 1, bytes: head.bytes, action: Some(action) }.into()),
        ..Proposal::default()
    });
    steps.collect()
}

/// The same for a log with every kind of proposal: transactions, WATCH, sessions, limits, capacities and restores.
fn replay_proposals(rules: Rules, restarts: bool) -> u64 {
    let (mut dice, mut replica, mut all) = (Dice::default(), Replica::new(LIMITS), 0_u64);
    let (requests, mut watched) = ([REQUESTS, LATER_REQUESTS].concat(), Vec::new());
    let mut session = Numbering::new(SessionStart { secret: 7, generation: 1, first: 1, first_new: 1 });
    for round in 1..=6000 {
        let mut proposal = Proposal { database: dice.below(2) as u32, ..Proposal::default() };
        proposal.requests = dice.request(&requests).into();
        match dice.below(40) {
            0..10 => {
                proposal.in_transaction = 1 + dice.below(4) as u32;
                let lines = (0..proposal.in_transaction).map(|_| dice.request(&requests));
                (proposal.requests, proposal.watched) = (lines.collect::<String>().into(), watched);
                watched = vec![replica.keys().at(0, round).watch(format!("k{}", dice.below(20)).as_bytes())];
            }
            10 => {
                let mut bytes = || Some(40_000 + 10_000 * dice.below(40) as u64);
                let (string_bytes_max, stream_bytes_max) = (bytes(), bytes());
                let (refuses_strings, when_full) = (Some(dice.below(2) == 0), Some(round as i32 % 3));
                proposal.limits =
                    Some(ChosenLimits { string_bytes_max, stream_bytes_max, refuses_strings, when_full });
            }
            11 => (proposal.requests, proposal.lacks_value) = ("set k1 \"\"\r\n".into(), true),
            12 => (proposal.requests, proposal.lacks_value) = ("xadd hot * f \"\"\r\n".into(), true),
            13 => proposal.lacks_space = true,
            14 => proposal.lacks_script = true,
            15 => proposal.message_bytes_max = Some(0),
            _ => {}
        }
        // Otherwise the client repeats its last command.
        if dice.below(20) > 0 {
            session.count();
        }
        session.confirm(session.running().saturating_sub(3), 1);
        proposal.session = session.for_log(Protocol::Resp2, false).filter(|_| dice.below(2) == 0);
        let mut proposals = if round % 2500 == 0 { restore(&replica) } else { vec![proposal] };
        let first = replica.last_of(proposals[0].proposer) + 1;
        (first..).zip(&mut proposals).for_each(|(number, proposal)| proposal.number = number);
        let capacity = (round / 300 % 3 == 2).then_some(round * 50);
        let batch = Batch { rules: rules.into(), capacity, room: round * 20, ..Batch::new(round, proposals) };
        replica.apply(&batch, |_| true, |_| None, &mut Vec::new());
        if round % 50 == 0 {
            all = replica.parts().fold(all, |all, part| all.rotate_left(1) ^ digest(&part));
            if restarts {
                replica = Replica::restore(replica.parts(), LIMITS).expect("it is a snapshot");
            }
        }
    }
    all
}

/// The numbers come from the code of that release.
#[test]
fn the_fourth_rules_are_those_of_0_4_0() {
    let empty = Batch { rules: Rules::Fourth.into(), ..Batch::default() };
    for restarts in [false, true] {
        assert_eq!(replay(&empty, restarts), 17_065_817_658_728_222_360);
        assert_eq!(replay_proposals(Rules::Fourth, restarts), 15_122_787_718_478_315_329);
    }
    assert_eq!(replay_scripts(Rules::Fourth), 16_838_530_343_389_889_693);
}

#[test]
fn the_fifth_rules_do_not_change() {
    for restarts in [false, true] {
        assert_eq!(
            replay_proposals(Rules::Fifth, restarts),
            315_319_068_112_552_649,
            "another result needs new rules"
        );
    }
    assert_eq!(replay_scripts(Rules::Fifth), 5_626_618_537_991_631_841, "another result needs new rules");
}
