//! A channel on the first line, and then a payload: a trace writes exactly one line about it, without control characters, and with memory
//! in proportion to the input. This holds for messages and entries, whole or without their middle. The doctor's report has none either.

use std::time::Duration;

use carillon_proto::peer::{TraceClient, TracePage, TraceRecord, TrailPart};
use carillon_trace::{
    Answer, Observer, Space, Trace, Wanted,
    doctor::{Doctor, Members},
};

/// An object with one field takes two bytes, and a node of a tree in memory. Arguments are copied once.
const BYTES_FOR_A_BYTE: usize = 768;
const BASE_BYTES: usize = 64 * 1024;

/// Checks the module's property.
pub fn check(input: &[u8]) {
    let mut parts = input.splitn(2, |byte| *byte == b'\n').map(<[u8]>::to_vec);
    let (name, payload) = (parts.next().unwrap_or_default(), parts.next().unwrap_or_default());
    let sent = TraceRecord { name, size: payload.len() as u32, payload, ..TraceRecord::default() };
    let (members, end) = (Members::default(), Duration::from_secs(5));
    let mut doctor = Doctor::new(&members);
    show(&mut doctor, sent.clone(), end);
    doctor.step(end);
    let report = doctor.report(&members, end).to_string();
    assert!(
        report.contains("1 message") && !report.replace('\n', "").contains(char::is_control),
        "{report:?}"
    );
    for space in [Space::Channel, Space::Stream(0)] {
        for (missing, json) in [(0, false), (0, true), (1, false), (1, true)] {
            let record = TraceRecord { space: space.number(), size: sent.size + missing, ..sent.clone() };
            let (lines, bytes) = crate::allocated_by(|| lines(record, json));
            let line = lines.strip_suffix('\n').expect("a line");
            assert!(!line.contains(char::is_control), "{line:?}");
            assert!(!json || serde_json::from_str::<serde_json::Value>(line).is_ok(), "{line}");
            assert!(bytes <= BASE_BYTES + BYTES_FOR_A_BYTE * input.len(), "{bytes} bytes");
        }
    }
}

fn lines(record: TraceRecord, json: bool) -> String {
    let now = Duration::ZERO;
    let mut trace = Trace::new(Wanted { payloads: true, json, ..Wanted::default() }, now);
    show(&mut trace, record, now);
    trace.lines()
}

/// Answers the first question with a message from a second before the start.
fn show(observer: &mut impl Observer, record: TraceRecord, now: Duration) {
    observer.set_nodes(&[("node".to_owned(), true)], now);
    let pattern =
        TraceRecord { space: Space::Pattern.number(), name: b"key#/#*".into(), ..TraceRecord::default() };
    let page = TracePage {
        now_us: 60_000_000 + now.as_micros() as u64,
        clients: vec![TraceClient::default()],
        messages: Some(TrailPart {
            records: vec![TraceRecord { at_us: 59_000_000, ..record }],
            ..TrailPart::default()
        }),
        listed: vec![pattern],
        ..TracePage::default()
    };
    let question = observer.questions(now).remove(0);
    observer.take(Answer { question, page: Ok(page), asked: now, arrived: now });
}
