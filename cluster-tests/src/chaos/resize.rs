//! A cluster that grows by two nodes and shrinks again during faults.

use std::time::Duration;

use super::{Chaos, Fault, Service};
use crate::{Cluster, eventually};

/// Longest time until nodes that have left are no longer voters.
const VOTES_TIME_MAX: Duration = Duration::from_secs(5);

impl Chaos {
    /// Two nodes join during a fault; once all nodes serve, they leave during another. If the fault kept one
    /// from leaving, it is started and leaves again, so that no vote is missing later.
    pub(super) fn grow_and_shrink(&mut self) {
        let nodes = self.settings.nodes;
        let spare = [nodes, nodes + 1];
        *self.tally.faults.entry("two join and leave".to_owned()).or_default() += 1;
        self.note("two nodes join");
        let (fault, service) = (self.any_that_stays(), Service::before(&self.cluster));
        let is_before = self.random.bool();
        if is_before {
            self.begin(&fault);
        }
        for node in spare {
            self.cluster.nodes[node].start();
            let pause = self.random.u64(0..1500);
            std::thread::sleep(Duration::from_millis(pause));
        }
        if !is_before {
            self.begin(&fault);
        }
        self.last();
        let all: Vec<usize> = (0..nodes + 2).collect();
        self.make_good(&all, &[]);
        self.cluster.wait("the newcomers vote", || self.has_voters(nodes + 2).then_some(()));
        self.judge_service(&service, &[fault]);
        self.note("they leave");
        let (fault, service) =
            (Fault::any_beside_departures(&mut self.random, nodes), Service::before(&self.cluster));
        self.begin(&fault);
        self.leave(spare);
        self.last();
        let base: Vec<usize> = (0..nodes).collect();
        self.make_good(&base, &spare);
        self.judge_service(&service, &[fault]);
        if eventually(VOTES_TIME_MAX, || self.has_voters(nodes).then_some(())).is_some() {
            return;
        }
        self.note("a vote is left: they come back and leave again");
        spare.iter().for_each(|node| self.cluster.nodes[*node].start());
        self.cluster.wait_until_serving(&all);
        self.leave(spare);
        self.cluster.wait_until_serving(&base);
        self.cluster.wait("only those who stay vote", || self.has_voters(nodes).then_some(()));
    }

    /// Ends the fault and waits until exactly these nodes serve.
    fn make_good(&mut self, nodes: &[usize], have_stopped: &[usize]) {
        self.end_faults(have_stopped);
        self.cluster.wait_until_serving(nodes);
        self.cluster.wait_until_caught_up(nodes);
    }

    /// Stops both at once, or one after the other.
    fn leave(&mut self, nodes: [usize; 2]) {
        nodes.chunks(self.random.usize(1..=2)).for_each(|some| self.cluster.terminate_at_once(some));
    }

    /// Whether the number of voters is right for a cluster of `nodes` nodes, according to every node that
    /// stays.
    fn has_voters(&self, nodes: usize) -> bool {
        let voters = Cluster::voters_of(nodes);
        let known = |node: usize| self.cluster.status(node).map(|status| status.voters.len());
        (0..self.settings.nodes).all(|node| known(node) == Some(voters))
    }

    /// A random fault that leaves every disk as it was: replacing a node id would change the voters as well.
    fn any_that_stays(&mut self) -> Fault {
        loop {
            let fault = Fault::any(&mut self.random, self.settings.nodes, self.can);
            if !matches!(fault, Fault::Wipe(_) | Fault::Corrupt(_) | Fault::FullDisk(..)) {
                return fault;
            }
        }
    }
}
