//! A channel on the first line, and then a payload: a trace writes exactly one line about it, without control characters, and with memory
//! in proportion to the input. This holds for messages and entries, whole or without their middle.

use std::time::Duration;

use carillon_proto::peer::{TraceClient, TracePage, TraceRecord, TrailPart};
use carillon_trace::{Answer, Space, Trace, Wanted};

/// An object with one field takes two bytes, and a node of a tree in memory. Arguments are copied once.
const BYTES_FOR_A_BYTE: usize = 768;
const BASE_BYTES: usize = 64 * 1024;

/// Checks the module's property.
pub fn check(input: &[u8]) {
    let mut parts = input.splitn(2, |byte| *byte == b'\n').map(<[u8]>::to_vec);
    let (name, payload) = (parts.next().unwrap_or_default(), parts.next().unwrap_or_default());
    let sent = TraceRecord { name, size: payload.len() as u32, payload, ..TraceRecord::default() };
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
    trace.set_nodes(&[("node".to_owned(), true)], now);
    let pattern =
        TraceRecord { space: Space::Pattern.number(), name: b"key#/#*".into(), ..TraceRecord::default() };
    let page = TracePage {
        now_us: 60_000_000,
        clients: vec![TraceClient::default()],
        messages: Some(TrailPart {
            records: vec![TraceRecord { at_us: 59_000_000, ..record }],
            ..TrailPart::default()
        }),
        listed: vec![pattern],
        ..TracePage::default()
    };
    let question = trace.questions(now).remove(0);
    trace.take(Answer { question, page: Ok(page), asked: now, arrived: now });
    trace.lines()
}
