//! Socket.IO applications with different clients, and users who count their events.

use std::{collections::BTreeMap, process::Command};

use serde::Deserialize;
use serde_json::{Value, json};

use crate::{
    applications::{CHAT_PORT, deploy_chat},
    program::{Program, ours},
    stage::Stage,
};

/// What one user received of another user's events.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Count {
    pub(super) sent: u64,
    pub(super) lost: u64,
    pub(super) twice: u64,
    pub(super) reordered: u64,
    /// The longest time without an event since the last count.
    pub(super) pause_ms: u64,
}

pub(super) struct Audience {
    users: Program,
    _servers: [Program; 2],
}

impl Audience {
    /// The chat runs in pods. The other servers run beside the test, with the DNS settings of the chat's pods.
    pub(super) fn start(stage: &Stage) -> Self {
        let here = ours("cluster-tests/tests/kube/hosts");
        let start = |mut command: Command, script: &str| {
            command.arg(here.join(script)).arg(ours("docs/DEAD_HOSTS.md"));
            command.env("LOCALDOMAIN", format!("{}.svc.cluster.local", stage.kube.name));
            command
                .env("RES_OPTIONS", "timeout:1 attempts:1")
                .env("REDIS_PASSWORD", stage.secret("password"));
            Program::start(&mut command)
        };
        let chat = deploy_chat(stage, &[]);
        let python = Command::new(ours("cluster-tests/compat/.venv/bin/python"));
        let mut servers = [start(Command::new("node"), "servers.mjs"), start(python, "servers.py")];
        let chat = json!({"chat": [chat[0].addr(CHAT_PORT), chat[1].addr(CHAT_PORT)]});
        let addrs: Value = servers.iter_mut().map(Program::read).chain([chat]).collect();
        let users = Program::start(Command::new("node").arg(here.join("users.mjs")).arg(addrs.to_string()));
        let mut audience = Self { users, _servers: servers };
        audience.count();
        audience
    }

    /// Waits until a new event has crossed each application, and checks what each one promises. `users.mjs` ends
    /// if a user loses the connection to its server.
    pub(super) fn count(&mut self) -> BTreeMap<String, Count> {
        let counts: BTreeMap<String, Count> = serde_json::from_value(self.users.ask()).expect("counts");
        for (name, count) in &counts {
            // Other clients lose what is published while they reconnect.
            if name.starts_with("carillon") {
                assert_eq!((count.lost, count.twice, count.reordered), (0, 0, 0), "{name}: {count:?}");
            } else if name == "chat" {
                // Its page drops a second copy.
                assert_eq!((count.lost, count.reordered), (0, 0), "{name}: {count:?}");
            }
        }
        counts
    }
}
