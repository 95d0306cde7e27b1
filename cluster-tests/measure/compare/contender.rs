//! The servers that are compared, as processes that can be killed, paused and partitioned.

use std::path::PathBuf;

use super::{carillon::Carillon, nats_cluster::NatsCluster, redis_cluster::RedisCluster, sentinel::Sentinel};

/// Nodes of each.
pub(super) const NODES: usize = 3;

/// The node that faults affect. With Sentinel it is the primary, to which all clients connect.
pub(super) const VICTIM: usize = 1;

/// A way to run servers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// Three nodes of Carillon.
    Carillon,
    /// Three nodes of a Redis Cluster with this binary.
    RedisCluster(PathBuf),
    /// A primary, two replicas and three Sentinels with this binary.
    Sentinel(PathBuf),
    /// Three nodes of a NATS cluster with this binary.
    NatsCluster(PathBuf),
}

/// Why servers are started.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// To measure them under load.
    Load,
    /// To kill or pause a node.
    Fault,
    /// To cut links, which needs proxies between the nodes.
    Cut,
}

/// One of the systems that are compared.
#[derive(Clone, Debug)]
pub(crate) struct Contender {
    /// The contender's name in the table.
    pub(crate) name: String,
    /// How it is run.
    pub(crate) kind: Kind,
}

/// Running servers; dropping them stops all.
pub(crate) trait Servers {
    /// The arguments that give `carillon bench` their addresses.
    fn target(&self) -> Vec<String>;

    /// The ids of all their processes.
    fn pids(&self) -> Vec<u32>;

    /// The process that faults affect.
    fn victim(&mut self) -> &mut dyn Process;

    /// Cuts the link between the first node and the victim. False if there is none, or if it cannot be cut.
    fn cut(&mut self) -> bool {
        false
    }

    /// Restores the link.
    fn heal(&mut self) {}

    /// The arguments that make `carillon bench` use these servers and measure their processor time.
    fn bench_args(&self) -> Vec<String> {
        let pids: Vec<String> = self.pids().iter().map(u32::to_string).collect();
        [self.target(), vec!["--pids".to_owned(), pids.join(",")]].concat()
    }
}

/// A server's process.
pub(crate) trait Process {
    /// Kills it with SIGKILL, like a crash.
    fn kill(&mut self);

    /// Pauses it. It keeps its connections.
    fn stop(&mut self);

    /// Resumes it.
    fn go_on(&mut self);
}

impl Contender {
    /// Starts the servers and waits until they have formed a cluster.
    pub(crate) fn start(&self, purpose: Purpose) -> Box<dyn Servers> {
        match &self.kind {
            Kind::Carillon => Box::new(Carillon::start(NODES, purpose == Purpose::Cut)),
            Kind::RedisCluster(server) => Box::new(RedisCluster::start(server, purpose)),
            Kind::Sentinel(server) => Box::new(Sentinel::start(server)),
            Kind::NatsCluster(server) => Box::new(NatsCluster::start(server)),
        }
    }
}
