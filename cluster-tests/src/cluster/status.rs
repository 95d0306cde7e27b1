//! The parts of a node's `/status` that tests read.

use serde::Deserialize;

/// `/status`.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub struct Status {
    /// The node's name.
    pub name: String,
    /// Its number, once it has one.
    pub node: Option<u64>,
    /// The cluster id, once the node belongs to a cluster.
    pub cluster_id: Option<String>,
    /// Its incarnation.
    pub incarnation: Option<u64>,
    /// The epoch of its view.
    pub epoch: u64,
    /// Whether it serves clients.
    pub in_view: bool,
    /// Why it does not serve clients.
    pub reason: Option<String>,
    /// Other clusters found at the addresses of its own.
    pub foreign_clusters: Vec<ForeignCluster>,
    /// `leader`, `follower`, `learner` or `candidate`.
    pub role: String,
    /// Its leader.
    pub leader: Option<u64>,
    /// Raft's term.
    pub term: u64,
    /// The voters.
    pub voters: Vec<u64>,
    /// All members.
    pub members: Vec<MemberStatus>,
    /// Connected clients.
    pub clients: u64,
}

/// Another cluster, in `/status`.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub struct ForeignCluster {
    /// Its cluster id.
    pub cluster_id: String,
    /// One of its nodes.
    pub name: String,
}

/// A member, in `/status`.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub struct MemberStatus {
    /// Its number.
    pub id: u64,
    /// Its name.
    pub name: String,
    /// Whether it is in the view.
    pub in_view: bool,
    /// Whether it is a voter.
    pub voter: bool,
    /// Messages that it has not acknowledged to the node that reports this.
    pub lag: Option<u64>,
    /// Age of the oldest of them, in steps of a quarter second.
    pub lag_ms: Option<u64>,
}

impl Status {
    /// Names of the members in the view, sorted.
    pub fn view(&self) -> Vec<&str> {
        let in_view = self.members.iter().filter(|member| member.in_view);
        let mut names: Vec<&str> = in_view.map(|member| member.name.as_str()).collect();
        names.sort_unstable();
        names
    }
}
