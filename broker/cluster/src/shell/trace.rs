//! The questions of a trace to other nodes.

use std::time::Duration;

use carillon_mesh::quic::PeerError;
use carillon_proto::peer::{QueryRequest, TracePage, TraceRequest, query_request, reply, request};
use futures_util::future::BoxFuture;

use super::ClusterNode;

/// How long a silent node delays the lines about the others.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(2);

impl ClusterNode {
    /// The name of each other member, and whether it is in the view.
    pub fn other_members(&self) -> Vec<(String, bool)> {
        let (state, view) = (self.state().unwrap_or_default(), self.view());
        let others = state.members.iter().filter(|(_, member)| member.name != self.settings.name);
        others.map(|(node, member)| (member.name.clone(), view.members.contains_key(node))).collect()
    }

    /// The next records of a member. The error completes a sentence that begins with its name.
    pub fn trace<'a>(
        &'a self,
        name: &'a str,
        request: TraceRequest,
    ) -> BoxFuture<'a, Result<TracePage, &'static str>> {
        const SILENT: &str = "does not answer";
        Box::pin(async move {
            let state = self.state().unwrap_or_default();
            let link = state.named(name).and_then(|node| self.links.get(node)).ok_or(SILENT)?;
            let query =
                QueryRequest { what: Some(query_request::What::Trace(request)), ..QueryRequest::default() };
            match link.call(request::Kind::Query(query), ANSWER_TIME_MAX).await {
                Ok(reply::Kind::Trace(page)) => Ok(*page),
                Err(PeerError::Refused(refusal)) if !refusal.is_temporary => {
                    Err("has a version that cannot trace")
                }
                _ => Err(SILENT),
            }
        })
    }
}
