use carillon_proto::{
    resp::{OwnedRequest, Protocol},
    session::{SessionStart, UNKNOWN_OUTCOME},
};

use super::*;
use crate::{Batch, KeyLimits, Proposal, Proposer, Replica};

const LIMITS: KeyLimits = KeyLimits { stream_bytes_max: 1 << 20, string_bytes_max: 1 << 30, streams_max: 1 };

struct Log {
    replica: Replica,
    now_ms: u64,
}

fn request(words: &str) -> OwnedRequest {
    let args: Vec<_> = words.split(' ').map(|word| Bytes::copy_from_slice(word.as_bytes())).collect();
    OwnedRequest::from_args(&args)
}

/// The last line of a reply, without its type.
fn text(reply: &[u8]) -> String {
    let line = str::from_utf8(reply).expect("text").lines().last().expect("a line");
    line.trim_start_matches([':', '+', '-']).to_owned()
}

/// A connection that begins with command 1. Each one after the first repeats its commands.
fn connection(secret: u64, generation: u64) -> Numbering {
    let first_new = if generation == 1 { 1 } else { u64::MAX };
    let mut numbering = Numbering::new(SessionStart { secret, generation, first: 1, first_new });
    numbering.confirm(1, 1);
    numbering
}

impl Log {
    fn new() -> Self {
        Self { replica: Replica::new(LIMITS), now_ms: 1 }
    }

    fn sessions(&self) -> &Sessions {
        &self.replica.keys().sessions
    }

    fn propose(&mut self, on: &mut Numbering, words: &str) -> String {
        on.count();
        let (node, mut replies) = (Proposer::default(), Vec::new());
        let proposal = Proposal {
            session: on.for_log(Protocol::Resp2, words.starts_with("get ")),
            ..Proposal::new(node, self.replica.last_of(node) + 1, request(words).as_request())
        };
        let batch = Batch::new(self.now_ms, vec![proposal]);
        self.replica.apply(&batch, |_| true, |_| Some(Protocol::Resp2), &mut replies);
        if replies[0].1.is_replaced { "replaced".to_owned() } else { text(&replies[0].1.reply) }
    }

    fn read(&self, on: &mut Numbering, words: &str) -> String {
        on.count();
        let (view, request) = (self.replica.keys().at(0, self.now_ms), request(words));
        let request = request.as_request();
        text(&on.read((&view, request), Protocol::Resp2, view.reply_to(request, Protocol::Resp2)))
    }

    fn pass(&mut self, ms: u64) {
        self.now_ms += ms;
        self.replica.apply(&Batch::new(self.now_ms, Vec::new()), |_| true, |_| None, &mut Vec::new());
    }

    fn restart(&mut self) {
        let restored = Replica::restore(self.replica.parts(), LIMITS).expect("a snapshot");
        assert!(restored.parts().eq(self.replica.parts()));
        assert_eq!(restored.keys().sessions.bytes(), self.sessions().bytes());
        self.replica = restored;
    }
}

#[test]
fn a_repeated_change_gets_its_first_reply() {
    let (mut log, mut old, mut new) = (Log::new(), connection(7, 1), connection(7, 2));
    assert_eq!([(); 2].map(|()| log.propose(&mut old, "incr n")), ["1", "2"]);
    assert_eq!(log.propose(&mut connection(8, 1), "flushall"), "OK");
    log.restart();
    assert_eq!([(); 3].map(|()| log.propose(&mut new, "incr n")), ["1", "2", "1"]);
}

#[test]
fn a_replaced_connection_changes_nothing() {
    let (mut log, mut old, mut new) = (Log::new(), connection(7, 1), connection(7, 2));
    log.propose(&mut new, "set k new");
    assert_eq!([(); 2].map(|()| log.propose(&mut old, "set k old")), ["replaced"; 2]);
    assert_eq!(log.read(&mut new, "get k"), "new");
}

#[test]
fn a_repeated_read_sees_no_later_change() {
    let mut log = Log::new();
    log.propose(&mut connection(8, 1), "set n 5");
    for generation in 1..4 {
        // A read is in the log only while a change is in flight, which can differ at the next node.
        let on = &mut connection(7, generation);
        for expected in [5, 6, 7] {
            let is_in_log = (generation + expected) % 2 == 1;
            let read = if is_in_log { log.propose(on, "get n") } else { log.read(on, "get n") };
            assert_eq!([read, log.propose(on, "incr n")], [expected, expected + 1].map(|n| n.to_string()));
        }
    }
}

#[test]
fn a_long_read_is_repeated_if_its_key_is_unchanged() {
    let (mut log, long) = (Log::new(), "x".repeat(100_000));
    log.propose(&mut connection(8, 1), &format!("mset a {long} b {long}"));
    let old = &mut connection(7, 1);
    let _ = (log.read(old, "get a"), log.read(old, "get b"), log.propose(old, "del b"));
    assert!(log.sessions().bytes() < 100);
    let (new, newer) = (&mut connection(7, 2), &mut connection(7, 3));
    assert_eq!([log.read(new, "get a"), log.read(new, "get b")], [&long, UNKNOWN_OUTCOME]);
    assert_eq!([log.propose(newer, "get a"), log.propose(newer, "get b")], [&long, UNKNOWN_OUTCOME]);
}

#[test]
fn confirmed_replies_are_dropped() {
    let (mut log, mut on) = (Log::new(), connection(7, 1));
    for number in (1..100).step_by(2) {
        log.read(&mut on, "get k");
        on.confirm(number + 1, 1);
        log.propose(&mut on, "set k v");
        assert_eq!(log.sessions().bytes(), record::REPLY_BYTES + "+OK\r\n".len());
    }
}

#[test]
fn a_forgotten_session_gives_an_error_and_no_second_run() {
    let mut log = Log::new();
    log.propose(&mut connection(7, 1), "incr n");
    log.pass(100 * PERIOD_MS);
    log.restart();
    assert_eq!(log.propose(&mut connection(7, 2), "incr n"), "1", "an outage ends one period");
    log.pass(PERIOD_MS);
    assert_eq!((log.sessions().len(), log.sessions().bytes()), (0, 0));

    let new = &mut connection(7, 3);
    assert_eq!([(); 2].map(|()| log.propose(new, "incr n")), [UNKNOWN_OUTCOME; 2]);
    new.confirm(1, log.sessions().period());
    assert_eq!(log.propose(new, "get n"), "1", "a new command begins the session again");
    assert_eq!(log.propose(&mut connection(7, 4), "incr n"), UNKNOWN_OUTCOME);
}

#[test]
fn long_replies_leave_room_for_short_ones() {
    let mut log = Log::new();
    log.propose(&mut connection(1, 1), &format!("set k {}", "x".repeat(1 << 20)));
    (2..20).for_each(|secret| drop(log.propose(&mut connection(secret, 1), "getex k")));
    assert!(log.sessions().bytes() <= BYTES_MAX / 2);
    assert_eq!(log.propose(&mut connection(19, 2), "getex k"), UNKNOWN_OUTCOME);
    assert_eq!([1, 2].map(|generation| log.propose(&mut connection(20, generation), "incr n")), ["1"; 2]);
}

#[test]
fn idle_sessions_give_up_their_long_replies_when_room_is_short() {
    let (mut log, long) = (Log::new(), "x".repeat(1 << 20));
    log.propose(&mut connection(1, 1), &format!("set k {long}"));
    (2..20).for_each(|secret| drop(log.propose(&mut connection(secret, 1), "getex k")));
    for _ in 0..2 {
        log.pass(SWEEP_MS);
        log.restart();
    }
    assert_eq!(
        [1, 2].map(|generation| log.propose(&mut connection(20, generation), "getdel k")),
        [&*long; 2]
    );
    assert_eq!(
        [1, 2].map(|secret| log.propose(&mut connection(secret, 2), "del k")),
        ["OK", UNKNOWN_OUTCOME]
    );
}

#[test]
fn a_long_list_of_keys_is_not_repeated_after_a_later_change() {
    let (mut log, mut old) = (Log::new(), connection(7, 1));
    log.propose(&mut connection(8, 1), &format!("mset {0}a v {0}b v", "k".repeat(40_000)));
    assert!(log.read(&mut old, "keys *").len() > 40_000);
    log.propose(&mut old, "flushdb");
    assert_eq!(log.read(&mut connection(7, 2), "keys *"), UNKNOWN_OUTCOME);
}

#[test]
fn the_number_of_sessions_is_limited() {
    let mut sessions = Sessions::default();
    for number in 0..5 * PERIOD_SESSIONS_MAX as u64 / 2 {
        sessions.advance(1);
        let (session, period) = (number.reverse_bits(), sessions.period());
        sessions.record(&SessionCommand { session, period, number: 1, ..Default::default() }, b":1\r\n", 1);
        assert!(sessions.len() <= 2 * PERIOD_SESSIONS_MAX);
    }
}
