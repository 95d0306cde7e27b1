//! Socket.IO applications with different clients, and users who count their events.

use std::{collections::BTreeMap, process::Command, time::Duration};

use serde_json::{Value, json};

use crate::{
    applications::{CHAT_PORT, deploy_chat},
    program::{Program, ours},
    stage::Stage,
    users::{Count, Users},
};

/// The chat accepts four requests a second.
const INTERVAL: Duration = Duration::from_millis(300);

pub(super) struct Audience {
    users: Users,
    _servers: [Program; 2],
}

impl Audience {
    /// The chat runs in pods. The other servers run beside the test, with the DNS settings of the chat's pods.
    pub(super) fn start(stage: &Stage) -> Self {
        let here = ours("cluster-tests/tests/kube/hosts");
        let start = |mut command: Command, script: &str| {
            command.arg(here.join(script)).arg(ours("docs/CONNECTING.md"));
            command.env("LOCALDOMAIN", format!("{}.svc.cluster.local", stage.kube.name));
            command
                .env("RES_OPTIONS", "timeout:1 attempts:1")
                .env("REDIS_PASSWORD", stage.secret("app-password"));
            Program::start(&mut command)
        };
        let chat = deploy_chat(stage, &[]);
        let python = Command::new(ours("cluster-tests/compat/.venv/bin/python"));
        let mut servers = [start(Command::new("node"), "servers.mjs"), start(python, "servers.py")];
        let chat = json!({"chat": [chat[0].addr(CHAT_PORT), chat[1].addr(CHAT_PORT)]});
        let addrs: Value = servers.iter_mut().map(Program::read).chain([chat]).collect();
        let users = Users::start(&addrs, INTERVAL);
        let mut audience = Self { users, _servers: servers };
        audience.count();
        audience
    }

    /// Waits until a new event has crossed each application, and checks what each one promises.
    pub(super) fn count(&mut self) -> BTreeMap<String, Count> {
        let counts = self.users.count();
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
