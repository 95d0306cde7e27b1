//! Redis Cluster: three primaries that share the slots, without replicas, as Carillon has none.

use std::{
    net::{IpAddr, Ipv4Addr, SocketAddr},
    path::Path,
};

use carillon_proto::resp::Value;
use tempfile::TempDir;

use super::{
    contender::{NODES, Process, Purpose, Servers, VICTIM},
    server_process::ServerProcess,
};
use carillon_cluster_tests::{Cable, Ports, START_TIME_MAX, eventually};

/// Slots of a cluster, by the Redis Cluster specification.
const SLOTS: usize = 16_384;

/// Silence, in milliseconds, after which a node counts as failed: close to Carillon's own timeouts. After
/// half of this time without an answer a node closes its link, which loses the messages in its queue; so this
/// value is not used under load, where answers are late.
const NODE_TIMEOUT_MS: &str = "2000";

/// The same setting under load: Redis's default.
const NODE_TIMEOUT_MS_DEFAULT: &str = "15000";

/// The cluster's processes.
#[derive(Debug)]
pub(super) struct RedisCluster {
    nodes: Vec<ServerProcess>,
    /// One in front of the cluster bus of each node, or none.
    cables: Vec<Cable>,
    _folder: TempDir,
    _ports: Ports,
}

impl RedisCluster {
    /// Forms the cluster. For partitions its cluster bus goes through a proxy.
    pub(super) fn start(binary: &Path, purpose: Purpose) -> Self {
        let is_breakable = purpose == Purpose::Cut;
        let timeout = if purpose == Purpose::Load { NODE_TIMEOUT_MS_DEFAULT } else { NODE_TIMEOUT_MS };
        let mut ports = Ports::take();
        let folder = tempfile::tempdir().expect("a temporary folder");
        let clients: Vec<SocketAddr> = (0..NODES).map(|_| ports.next_addr()).collect();
        let buses: Vec<SocketAddr> = (0..NODES).map(|_| ports.next_addr()).collect();
        let cables: Vec<Cable> = buses.iter().filter(|_| is_breakable).copied().map(Cable::to).collect();
        let gates: Vec<SocketAddr> = cables.iter().map(|cable| cable.addr).collect();
        let announced = if is_breakable { &gates } else { &buses };
        let node = |index: usize| {
            let (bus, announced) = (buses[index].port().to_string(), announced[index].port().to_string());
            let source = source(index).to_string();
            let mut flags = vec!["--bind", "127.0.0.1", "--cluster-enabled", "yes", "--cluster-port", &bus];
            flags.extend(["--cluster-node-timeout", timeout, "--cluster-require-full-coverage", "no"]);
            flags.extend(["--cluster-announce-ip", "127.0.0.1", "--cluster-announce-bus-port", &announced]);
            flags.extend(["--bind-source-addr", &source]);
            ServerProcess::start(binary, clients[index], folder.path(), &flags)
        };
        let nodes: Vec<ServerProcess> = (0..NODES).map(node).collect();
        for (index, node) in nodes.iter().enumerate() {
            let slots = [index * SLOTS / NODES, (index + 1) * SLOTS / NODES - 1].map(|slot| slot.to_string());
            assert_eq!(node.ask(&["CLUSTER", "ADDSLOTSRANGE", &slots[0], &slots[1]]), ok());
        }
        for (client, bus) in clients.iter().zip(announced).skip(1) {
            let ports = [client.port().to_string(), bus.port().to_string()];
            assert_eq!(nodes[0].ask(&["CLUSTER", "MEET", "127.0.0.1", &ports[0], &ports[1]]), ok());
        }
        let is_formed = |node: &ServerProcess| {
            let knows = format!("cluster_size:{NODES}\r\n");
            node.tells(&["CLUSTER", "INFO"], "cluster_state:ok") && node.tells(&["CLUSTER", "INFO"], &knows)
        };
        let formed = eventually(START_TIME_MAX, || nodes.iter().all(is_formed).then_some(()));
        assert!(formed.is_some(), "the Redis Cluster has not formed within {START_TIME_MAX:?}");
        Self { nodes, cables, _folder: folder, _ports: ports }
    }
}

/// Each node connects from its own loopback address, by which a cable recognises it.
fn source(index: usize) -> IpAddr {
    Ipv4Addr::new(127, 0, 0, 10 + index as u8).into()
}

fn ok() -> Value {
    Value::Simple("OK".to_owned())
}

impl Servers for RedisCluster {
    fn target(&self) -> Vec<String> {
        let addrs: Vec<String> = self.nodes.iter().map(|node| node.addr.to_string()).collect();
        vec!["--server".to_owned(), addrs.join(",")]
    }

    fn pids(&self) -> Vec<u32> {
        self.nodes.iter().map(ServerProcess::pid).collect()
    }

    fn victim(&mut self) -> &mut dyn Process {
        &mut self.nodes[VICTIM]
    }

    fn cut(&mut self) -> bool {
        if self.cables.is_empty() {
            return false;
        }
        self.cables[0].refuse(Some(source(VICTIM)));
        self.cables[VICTIM].refuse(Some(source(0)));
        true
    }

    fn heal(&mut self) {
        self.cables.iter().for_each(|cable| cable.refuse(None));
    }
}
