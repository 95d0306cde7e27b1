//! A NATS cluster of three nodes, without persistence.

use std::{net::SocketAddr, path::Path, process::Command};

use tempfile::TempDir;

use super::{
    contender::{NODES, Process, Servers, VICTIM},
    server_process::ServerProcess,
};
use carillon_cluster_tests::{Ports, START_TIME_MAX, eventually, http};

/// The cluster's processes.
#[derive(Debug)]
pub(super) struct NatsCluster {
    nodes: Vec<ServerProcess>,
    _folder: TempDir,
    _ports: Ports,
}

impl NatsCluster {
    /// Starts the nodes, and waits until each has a route to every other one.
    pub(super) fn start(binary: &Path) -> Self {
        let mut ports = Ports::take();
        let folder = tempfile::tempdir().expect("a temporary folder");
        let mut addrs = || -> Vec<SocketAddr> { (0..NODES).map(|_| ports.next_addr()).collect() };
        let (clients, routes, monitors) = (addrs(), addrs(), addrs());
        let all: Vec<String> = routes.iter().map(|addr| format!("nats://{addr}")).collect();
        let node = |index: usize| {
            let mut command = Command::new(binary);
            command.args(["--addr", "127.0.0.1", "--port", &clients[index].port().to_string()]);
            command.args(["--http_port", &monitors[index].port().to_string()]);
            command.args(["--cluster_name", "c", "--cluster", &all[index], "--routes", &all.join(",")]);
            ServerProcess::spawn(command, clients[index], folder.path())
        };
        let nodes: Vec<ServerProcess> = (0..NODES).map(node).collect();
        let has_routes = |monitor: &SocketAddr| {
            let answer = http::get(*monitor, "/routez").map_or_default(|(_, text)| text);
            answer.contains(&format!("\"num_routes\": {}", NODES - 1))
        };
        let formed = eventually(START_TIME_MAX, || monitors.iter().all(has_routes).then_some(()));
        assert!(formed.is_some(), "the NATS cluster has not formed within {START_TIME_MAX:?}");
        Self { nodes, _folder: folder, _ports: ports }
    }
}

/// The cluster's links cannot be cut: a proxy cannot recognise the nodes, as their routes have no address of their own.
impl Servers for NatsCluster {
    fn target(&self) -> Vec<String> {
        let addrs: Vec<String> = self.nodes.iter().map(|node| format!("nats://{}", node.addr)).collect();
        vec!["--server".to_owned(), addrs.join(",")]
    }

    fn pids(&self) -> Vec<u32> {
        self.nodes.iter().map(ServerProcess::pid).collect()
    }

    fn victim(&mut self) -> &mut dyn Process {
        &mut self.nodes[VICTIM]
    }
}
