//! Carillon with the default timeouts.

use std::{net::SocketAddr, time::Duration};

use super::contender::{Process, Servers, VICTIM};
use carillon_cluster_tests::{Cluster, ClusterSettings, Node, Path};

/// A cluster of Carillon.
#[derive(Debug)]
pub(super) struct Carillon(Cluster);

impl Carillon {
    pub(super) fn start(size: usize, is_breakable: bool) -> Self {
        let settings = ClusterSettings {
            drain: Duration::from_secs(2),
            is_direct: !is_breakable,
            has_secret: true,
            ..ClusterSettings::with_default_times(size)
        };
        Self(Cluster::form(settings))
    }
}

impl Servers for Carillon {
    fn target(&self) -> Vec<String> {
        let addrs: Vec<String> = self.0.client_addrs().iter().map(SocketAddr::to_string).collect();
        vec!["--server".to_owned(), addrs.join(",")]
    }

    fn pids(&self) -> Vec<u32> {
        self.0.nodes.iter().filter_map(Node::pid).collect()
    }

    fn victim(&mut self) -> &mut dyn Process {
        &mut self.0.nodes[VICTIM]
    }

    fn cut(&mut self) -> bool {
        self.0.network.set_both(0, VICTIM, Path::CUT);
        true
    }

    fn heal(&mut self) {
        self.0.network.heal();
    }
}

impl Process for Node {
    fn kill(&mut self) {
        self.kill();
    }

    fn stop(&mut self) {
        self.stop();
    }

    fn go_on(&mut self) {
        self.go_on();
    }
}
