//! Users of Socket.IO applications who count their events: `users.mjs`.

use std::{collections::BTreeMap, process::Command, time::Duration};

use serde::Deserialize;
use serde_json::Value;

use crate::program::{Program, ours};

/// What one user received of another user's events.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Count {
    pub(crate) sent: u64,
    pub(crate) lost: u64,
    pub(crate) twice: u64,
    pub(crate) reordered: u64,
    /// The longest time without an event since the last count.
    pub(crate) pause_ms: u64,
}

pub(crate) struct Users(Program);

impl Users {
    /// Each speaker sends an event at this interval.
    pub(crate) fn start(applications: &Value, interval: Duration) -> Self {
        let mut node = Command::new("node");
        node.arg(ours("cluster-tests/tests/kube/users.mjs"));
        Self(Program::start(node.args([applications.to_string(), interval.as_millis().to_string()])))
    }

    /// Waits until a new event has crossed each application. Fails if a user has lost its server.
    pub(crate) fn count(&mut self) -> BTreeMap<String, Count> {
        serde_json::from_value(self.0.ask()).expect("counts")
    }
}
