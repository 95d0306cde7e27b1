//! Redis Sentinel: a primary, two replicas and three Sentinels.

use std::path::Path;

use tempfile::TempDir;

use super::{
    contender::{Process, Servers},
    server_process::ServerProcess,
};
use carillon_cluster_tests::{Ports, START_TIME_MAX, eventually};

/// The name of the primary in the Sentinels' configuration.
const NAME: &str = "primary";

/// The installation's processes.
#[derive(Debug)]
pub(super) struct Sentinel {
    /// The first one is the primary at the start.
    servers: Vec<ServerProcess>,
    sentinels: Vec<ServerProcess>,
    _folder: TempDir,
    _ports: Ports,
}

impl Sentinel {
    pub(super) fn start(binary: &Path) -> Self {
        let mut ports = Ports::take();
        let folder = tempfile::tempdir().expect("a temporary folder");
        let bind = ["--bind", "127.0.0.1"];
        let primary = ServerProcess::start(binary, ports.next_addr(), folder.path(), &bind);
        let of_primary = format!("127.0.0.1 {}", primary.addr.port());
        let replicate = [bind[0], bind[1], "--replicaof", &of_primary, "--repl-diskless-sync-delay", "0"];
        let replica = |addr| ServerProcess::start(binary, addr, folder.path(), &replicate);
        let replicas = [ports.next_addr(), ports.next_addr()].map(replica);
        let lines = [
            format!("sentinel monitor {NAME} {of_primary} 2"),
            format!("sentinel down-after-milliseconds {NAME} 1000"),
            format!("sentinel failover-timeout {NAME} 10000"),
        ];
        let sentinels = (0..3)
            .map(|_| ServerProcess::start_sentinel(binary, ports.next_addr(), folder.path(), &lines))
            .collect();
        let servers = std::iter::once(primary).chain(replicas).collect();
        let sentinel = Self { servers, sentinels, _folder: folder, _ports: ports };
        sentinel.wait();
        sentinel
    }

    /// Waits until replicas follow and the Sentinels know all of them.
    fn wait(&self) {
        let ready = eventually(START_TIME_MAX, || {
            let follow = self.servers[1..]
                .iter()
                .all(|replica| replica.tells(&["INFO", "replication"], "master_link_status:up"));
            let known = self.sentinels.iter().all(|sentinel| {
                sentinel.tells(&["INFO", "sentinel"], "status=ok")
                    && sentinel.tells(&["INFO", "sentinel"], "slaves=2,sentinels=3")
            });
            (follow && known).then_some(())
        });
        assert!(ready.is_some(), "the Sentinels have not found each other within {START_TIME_MAX:?}");
    }
}

/// There is no link to cut: all clients connect to the primary, so no message crosses one.
impl Servers for Sentinel {
    fn target(&self) -> Vec<String> {
        let addrs: Vec<String> = self.sentinels.iter().map(|sentinel| sentinel.addr.to_string()).collect();
        ["--server", &addrs.join(","), "--sentinel", NAME].map(str::to_owned).to_vec()
    }

    fn pids(&self) -> Vec<u32> {
        self.servers.iter().chain(&self.sentinels).map(ServerProcess::pid).collect()
    }

    fn victim(&mut self) -> &mut dyn Process {
        &mut self.servers[0]
    }
}
