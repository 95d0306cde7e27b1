//! Answers requests of other nodes.

use std::time::{Duration, Instant};

use carillon_hub::SubscriptionKind;
use carillon_mesh::{PlaneCommand, epoch_of, quic::PeerIdentity};
use carillon_proto::peer::{
    Counts, DoneReply, HistoryRequest, JoinRequest, Names, NodeStatus, QueryRequest, RaftPayload, Refusal,
    WhoReply, query_request, reply, request,
};
use carillon_raft::serve_rpc;
use carillon_system::clock::{self, unix_ms};
use tokio::sync::oneshot;

use super::{ClusterNode, counts::CountQuestion};
use crate::core::{Condition, Input};

/// How long the node waits for the view of a question.
const VIEW_TIME_MAX: Duration = Duration::from_secs(1);

impl ClusterNode {
    /// Answers a request of another node.
    pub(super) async fn answer(&self, peer: &PeerIdentity, request: request::Kind) -> reply::Kind {
        let Some(membership) = self.membership.get() else {
            return match request {
                request::Kind::Who(()) => reply::Kind::Who(self.who_reply()),
                request::Kind::Form(JoinRequest { name, addr }) => {
                    match self.consent.give_to(&name, addr, Instant::now()) {
                        Ok(()) => reply::Kind::Done(DoneReply::default()),
                        Err(other) => refuse(Refusal::temporary(format!(
                            "'{}' has agreed that '{other}' forms the cluster",
                            self.settings.name
                        ))),
                    }
                }
                _ => refuse(Refusal::temporary("this node is not in a cluster yet")),
            };
        };
        let is_member = self.is_member(peer);
        match request {
            request::Kind::Who(()) => reply::Kind::Who(self.who_reply()),
            // The core would report a lost majority.
            request::Kind::Join(_) => {
                match self
                    .replaced()
                    .or(self.peers.too_old())
                    .filter(|_| self.condition() != Condition::Serving)
                {
                    Some(obstacle) => refuse(Refusal::temporary(obstacle.to_string())),
                    None => self.ask_core(request).await,
                }
            }
            request::Kind::Form(_) => refuse(Refusal::temporary("this node is in a cluster")),
            request::Kind::Status(()) => {
                reply::Kind::Status(NodeStatus { json: serde_json::json!(self.status().await).to_string() })
            }
            _ if !is_member => refuse(Refusal::lasting("only members of the cluster may send this request")),
            request::Kind::Raft(request) => {
                let (raft, has_changes) = (&membership.raft, !request.batches.is_empty());
                let answer = raft.unless_stopped(serve_rpc(raft, request)).await;
                // A request for a lease that is due shares the wake-up of a heartbeat.
                if !has_changes {
                    self.input(Input::Wake);
                }
                match answer.unwrap_or_else(|| Err("this node is stopping".to_owned())) {
                    Ok(body) => reply::Kind::Raft(RaftPayload { body }),
                    Err(error) => refuse(Refusal::temporary(error)),
                }
            }
            request::Kind::Query(query) => self.answer_query(query).await,
            request::Kind::History(HistoryRequest { is_for_stop: true, .. })
                if self.condition() == Condition::Draining =>
            {
                refuse(Refusal::lasting("this node stops, too"))
            }
            request::Kind::CompletionQuery(_)
            | request::Kind::CompletionFetch(_)
            | request::Kind::History(_)
            | request::Kind::HistoryFetch(_) => self.ask_plane(request).await,
            request::Kind::Keys(ref keys) if keys.batch.is_empty() => {
                membership.raft.note_reader(peer.node);
                self.ask_core(request).await
            }
            request::Kind::Lease(_)
            | request::Kind::Enter(_)
            | request::Kind::Leave(_)
            | request::Kind::Accuse(_)
            | request::Kind::Vouch(_)
            | request::Kind::LastVouch(_)
            | request::Kind::Users(_)
            | request::Kind::Keys(_) => self.ask_core(request).await,
        }
    }

    /// Whether a peer belongs to the same cluster.
    pub(super) fn is_member(&self, peer: &PeerIdentity) -> bool {
        self.identity().is_some_and(|own| peer.cluster_id == own.cluster_id && peer.node != 0)
    }

    /// Lets the core answer. If only the leader can, it returns the leader's address. Only for a member.
    pub(super) async fn ask_core(&self, request: request::Kind) -> reply::Kind {
        let (asker, reply) = oneshot::channel();
        self.input(Input::Request(asker, request));
        reply.await.unwrap_or_else(|_| refuse(Refusal::temporary("this node is stopping")))
    }

    fn who_reply(&self) -> WhoReply {
        WhoReply {
            name: self.settings.name.clone(),
            cluster_id: self.identity().map_or_default(|identity| identity.cluster_id.clone()),
            expect: self.settings.expect,
            run: self.run,
            now_ms: unix_ms(),
            fingerprint: self.checks.fingerprint(),
            own_data: self.own_data(),
            successor: self.successor().unwrap_or_default(),
            addr: self.settings.advertise.clone(),
        }
    }

    async fn answer_query(&self, query: QueryRequest) -> reply::Kind {
        let kind = SubscriptionKind::of_number(query.kind);
        let member =
            || query.of.map_or_else(|| (self.node(), self.incarnation()), |of| (of.node, of.incarnation));
        match query.what {
            Some(query_request::What::Rosters(request)) => {
                reply::Kind::Rosters(self.rosters().answer(&request, clock::now_ns()))
            }
            Some(query_request::What::StreamEnds(streams)) => {
                let counts =
                    self.own_stream_ends(&streams).await.iter().flat_map(|id| [id.ms, id.seq]).collect();
                reply::Kind::Counts(Counts { counts, ..Counts::default() })
            }
            Some(query_request::What::Counts(Names { names })) => {
                let counts = self
                    .counts_of(
                        member(),
                        CountQuestion { kind, names: &names, wants_roster: query.wants_roster },
                    )
                    .await;
                counts.map_or_else(
                    || refuse(Refusal::temporary("that node does not answer")),
                    reply::Kind::Counts,
                )
            }
            // Answered elsewhere, because there can be several answers.
            Some(query_request::What::Matching(_)) => {
                refuse(Refusal::lasting("subscription names need a stream of their own"))
            }
            Some(query_request::What::Listeners(channel)) => {
                let listeners = self.clients.listeners(kind, channel).await;
                reply::Kind::Status(NodeStatus { json: listeners.to_string() })
            }
            Some(query_request::What::Overview(())) => {
                let overview = serde_json::json!(self.overview().await);
                reply::Kind::Status(NodeStatus { json: overview.to_string() })
            }
            Some(query_request::What::Script(digest)) => {
                reply::Kind::Names(Names { names: self.clients.script(&digest).into_iter().collect() })
            }
            Some(query_request::What::Trace(request)) => match self.clients.trace(request).await {
                Some(page) => reply::Kind::Trace(Box::new(page)),
                None => refuse(Refusal::temporary("that shard does not run")),
            },
            Some(query_request::What::Users(revision)) => {
                if self.clients.wait_for_users(revision).await {
                    reply::Kind::Done(DoneReply::default())
                } else {
                    refuse(Refusal::temporary("this node has not applied the change yet"))
                }
            }
            Some(query_request::What::Kill(Names { names })) => reply::Kind::Counts(Counts {
                counts: vec![self.clients.kill(&names).await],
                ..Counts::default()
            }),
            None => refuse(Refusal::lasting("this version does not know the request")),
        }
    }

    async fn ask_plane(&self, request: request::Kind) -> reply::Kind {
        let mut progress = self.progress.clone();
        let installed = progress.wait_for(|progress| progress.epoch >= epoch_of(&request));
        if !matches!(tokio::time::timeout(VIEW_TIME_MAX, installed).await, Ok(Ok(_))) {
            return refuse(Refusal::temporary("this node does not have that view yet"));
        }
        let (answer, wait) = oneshot::channel();
        let _ = self.plane.send(PlaneCommand::Question(request, answer));
        wait.await.unwrap_or_else(|_| refuse(Refusal::temporary("this node is stopping")))
    }
}

fn refuse(refusal: Refusal) -> reply::Kind {
    reply::Kind::Refusal(refusal)
}
