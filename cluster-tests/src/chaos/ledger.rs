//! A client that adds numbered entries to a stream. Each acknowledged one must stay, once and in order, on every node.

use std::{
    collections::BTreeSet,
    net::SocketAddr,
    sync::mpsc::{RecvTimeoutError, Sender, channel},
    thread::{self, JoinHandle},
    time::Duration,
};

use carillon_proto::resp::Value;
use carillon_traffic::Tally;

use crate::{PATIENCE, Wire, eventually};

/// Pause between two entries. A round stays far below the length at which a stream is trimmed.
const PAUSE: Duration = Duration::from_millis(50);

/// The running client.
pub(super) struct Ledger {
    nodes: Vec<SocketAddr>,
    key: String,
    /// Dropping it stops the client.
    running: Sender<()>,
    acknowledged: JoinHandle<BTreeSet<u64>>,
}

impl Ledger {
    /// Starts to write to a new stream. After an error, the client sends the next number to the next node.
    pub(super) fn start(nodes: &[SocketAddr], round: usize) -> Self {
        let (key, (running, end)) = (format!("ledger-{round}"), channel());
        let (mut addrs, stream) = (Vec::from(nodes).into_iter().cycle().skip(round), key.clone());
        let acknowledged = thread::spawn(move || {
            let mut wire = None;
            let is_acknowledged = |number: &u64| {
                wire = wire.take().or_else(|| Wire::try_connect(addrs.next()?).ok());
                let request = ["xadd", &stream, "*", "number", &number.to_string()];
                wire.take_if(|wire| !matches!(wire.try_ask(&request), Ok(Value::Bulk(_))));
                wire.is_some()
            };
            (0..u64::MAX)
                .take_while(|_| end.recv_timeout(PAUSE) == Err(RecvTimeoutError::Timeout))
                .filter(is_acknowledged)
                .collect()
        });
        Self { nodes: nodes.to_vec(), key, running, acknowledged }
    }

    /// Stops the client and reads the stream at every node. Returns the number of acknowledged entries, or the violation.
    pub(super) fn judge(self) -> Result<usize, String> {
        drop(self.running);
        let acknowledged = self.acknowledged.join().expect("the client does not panic");
        let ask = |addr, request: &[&str]| {
            eventually(PATIENCE, || Wire::try_connect(addr).ok()?.try_ask(request).ok())
        };
        for (node, addr) in self.nodes.iter().enumerate() {
            let Some(Value::Array(entries)) = ask(*addr, &["xrange", &self.key, "-", "+"]) else {
                return Err(format!("node {node} does not return the stream"));
            };
            let stored: Vec<u64> = entries.iter().filter_map(number_of).collect();
            let mut tally = Tally::default();
            let is_flawed =
                stored.iter().any(|number| tally.add(*number, acknowledged.get(number).map(|_| 0)).is_some());
            if is_flawed || !acknowledged.iter().all(|number| tally.has(*number)) {
                return Err(format!(
                    "node {node} has the entries {stored:?}; acknowledged were {acknowledged:?}"
                ));
            }
        }
        ask(self.nodes[0], &["del", &self.key]);
        Ok(acknowledged.len())
    }
}

/// The last value of an entry.
fn number_of(entry: &Value) -> Option<u64> {
    match entry {
        Value::Array(parts) => number_of(parts.last()?),
        Value::Bulk(text) => str::from_utf8(text).ok()?.parse().ok(),
        _ => None,
    }
}
