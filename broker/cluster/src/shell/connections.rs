//! Keeps a link to every other member, and serves incoming connections.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
    sync::{Arc, Mutex},
    time::{Duration, Instant},
};

use carillon_hub::SubscriptionKind;
use carillon_mesh::{
    PlaneCommand,
    quic::{
        Channel, Credentials, CredentialsError, Incoming, Link, PeerError, PeerIdentity, StreamEnd, Violation,
    },
};
use carillon_proto::peer::{
    PeerRequest, QueryRequest, Refusal, Reply, StreamHead, query_request, request, stream_head,
};
use carillon_raft::serve_rpc;
use carillon_status::Trouble;
use carillon_system::{lending::lendable, lock::lock};

use super::{ClusterNode, census::DirectoryCursor, reads, remote_clients};
use crate::{Input, core::older_rules, discovery, is_removed};

/// Interval of the checks for missing links, while there are some.
const ROUND: Duration = Duration::from_millis(100);

/// The same interval when all members are linked. A lost link ends it.
const ROUND_WHEN_LINKED: Duration = Duration::from_secs(1);

/// The node with the higher id connects. The other one does so only after this time without a link: its
/// address may have changed, and the first node may not know the new one.
const OTHER_WAY_AFTER: Duration = Duration::from_secs(2);

/// Timeout for the address of a peer. After that, its last one is used.
const LOOKUP_TIME_MAX: Duration = Duration::from_secs(1);

/// Timeout for the first frame of a stream.
const HEAD_TIME_MAX: Duration = Duration::from_secs(5);

/// After this time without an answer, the node checks whether the peer still waits for it.
const ABANDONED_AFTER: Duration = Duration::from_secs(1);

/// What a node remembers of its peers, linked or not.
#[derive(Debug, Default)]
pub(super) struct KnownPeers {
    /// The last reason for rejecting each peer, by name. Only peers with the cluster's secret appear here.
    refused: Mutex<BTreeMap<String, String>>,
    /// The last linked process of each node.
    runs: Mutex<BTreeMap<u64, u64>>,
    /// The last address of each linked node: a name may not resolve while the DNS server is away.
    linked_at: Mutex<BTreeMap<u64, SocketAddr>>,
    /// Addresses of members, received when this node joined: it does not have the log with them yet.
    addrs: Mutex<Vec<String>>,
    /// The addresses without a link at which the last attempt has found a node that is too old.
    too_old: Mutex<BTreeSet<String>>,
}

impl KnownPeers {
    /// Stores the addresses that the cluster has sent.
    pub(super) fn set_addrs(&self, addrs: Vec<String>) {
        *lock(&self.addrs) = addrs;
    }

    /// Names the peers that are too old for a link, with the way to upgrade.
    pub(super) fn too_old(&self) -> Option<Trouble> {
        let addrs: Vec<String> = lock(&self.too_old).iter().cloned().collect();
        (!addrs.is_empty()).then(|| Trouble::PeersTooOld { addrs, advice: PeerError::TooOld.to_string() })
    }

    /// Records the result of an attempt to link.
    fn note_attempt(&self, addr: &str, error: Option<&PeerError>) {
        let mut too_old = lock(&self.too_old);
        if matches!(error, Some(PeerError::TooOld)) {
            too_old.insert(addr.to_owned());
        } else {
            too_old.remove(addr);
        }
    }

    /// Records a rejection. Returns false if the peer was rejected for the same reason before.
    fn refuse(&self, name: &str, reason: &str) -> bool {
        lock(&self.refused).insert(name.to_owned(), reason.to_owned()).as_deref() != Some(reason)
    }

    fn accept(&self, name: &str) {
        lock(&self.refused).remove(name);
    }

    /// Records the process of a linked node. Returns whether it is another one than before.
    fn has_restarted(&self, peer: &PeerIdentity) -> bool {
        lock(&self.runs).insert(peer.node, peer.run) != Some(peer.run)
    }

    /// Forgets the processes and addresses of other nodes than these.
    fn retain(&self, is_member: impl Fn(u64) -> bool) {
        lock(&self.runs).retain(|node, _| is_member(*node));
        lock(&self.linked_at).retain(|node, _| is_member(*node));
    }
}

/// A member without a link.
struct Missing {
    /// 0 if only the address is known.
    node: u64,
    is_ours_to_dial: bool,
}

impl ClusterNode {
    /// Uses these credentials for new links.
    pub fn renew(&self, credentials: &Credentials) -> Result<(), CredentialsError> {
        self.endpoint.renew(credentials)?;
        self.checks.set_fingerprint(credentials.fingerprint);
        Ok(())
    }

    /// Accepts connections until the endpoint is closed.
    pub(super) async fn accept(self: Arc<Self>) {
        while let Some(handshake) = self.endpoint.accept().await {
            let node = Arc::clone(&self);
            self.tasks().spawn("link from a peer", async move {
                match handshake.await {
                    Ok(incoming) => node.admit(incoming).await,
                    Err(error) => tracing::debug!(%error, "an incoming connection from a peer failed"),
                }
            });
        }
    }

    async fn admit(self: Arc<Self>, incoming: Incoming) {
        let (addr, name, is_link) = (incoming.addr(), incoming.hello.name.clone(), incoming.hello.is_link);
        let version = match self.judge(&incoming) {
            Ok(version) => version,
            Err(refusal) if incoming.hello.run == self.run => return incoming.refuse(refusal).await,
            Err(refusal) => {
                // The peer retries several times a second: log each reason only once.
                if refusal.is_temporary {
                    tracing::debug!(%addr, peer = name, reason = refusal.text, "rejected a peer for now");
                } else if self.peers.refuse(&name, &refusal.text) {
                    tracing::warn!(%addr, peer = name, reason = refusal.text, "rejected a peer");
                }
                return incoming.refuse(refusal).await;
            }
        };
        if is_link {
            // A temporary connection says nothing about links.
            self.peers.accept(&name);
        }
        match incoming.welcome(self.welcome(version)).await {
            Ok(link) if is_link => {
                self.add_link(&link);
                self.serve_link(link).await;
            }
            Ok(link) => self.serve_streams(&link).await,
            Err(error) => tracing::debug!(%addr, %error, "an incoming connection from a peer failed"),
        }
    }

    /// Decides whether to accept a connection, and with which protocol version.
    fn judge(&self, incoming: &Incoming) -> Result<u32, Refusal> {
        let hello = &incoming.hello;
        if hello.is_link && hello.run == self.run {
            return Err(Refusal::temporary("a node cannot connect to itself"));
        }
        let version = incoming.common_version()?;
        older_rules(version, self.clients.keys().rules()).map_or(Ok(()), Err)?;
        let Some(identity) = self.identity() else {
            let text = "this node is not in a cluster yet";
            return if hello.is_link { Err(Refusal::temporary(text)) } else { Ok(version) };
        };
        if !hello.cluster_id.is_empty() && hello.cluster_id != identity.cluster_id {
            self.meet(&hello.cluster_id, &hello.name, &incoming.addr().to_string());
            return Err(Refusal::lasting(format!(
                "this node belongs to cluster {}, the connecting node to cluster \
                 {}; check --peers, or give the connecting node an empty --data-dir",
                identity.cluster_id, hello.cluster_id
            )));
        }
        if hello.node == identity.node && hello.run != self.run {
            return Err(Refusal::lasting(format!(
                "the connecting node has the id of this node, {}; \
                 if its data folder is a copy, give it an empty one",
                hello.node
            )));
        }
        if hello.node != 0 && self.knows_as_removed(hello.node) {
            return Err(Refusal {
                is_removed: true,
                ..Refusal::lasting("the connecting node is no longer a member of this cluster")
            });
        }
        Ok(version)
    }

    fn knows_as_removed(&self, node: u64) -> bool {
        // In this order: the state must be at least as new as the index.
        let last_applied = self.role().last_applied;
        self.state().is_some_and(|state| is_removed(node, &state, last_applied))
    }

    fn add_link(&self, link: &Link) {
        tracing::info!(peer = link.peer.node, name = link.peer.name, addr = %link.addr(), "linked");
        self.note_run(&link.peer);
        self.forget_predecessor(&link.peer.name);
        lock(&self.peers.linked_at).insert(link.peer.node, link.addr());
        self.links.set(link.clone());
    }

    async fn serve_link(self: Arc<Self>, link: Link) {
        self.serve_streams(&link).await;
        self.links.remove(&link);
        Self::count(&self.counters.links_lost);
        let reason = link.closed().await;
        tracing::info!(peer = link.peer.node, name = link.peer.name, reason, "link lost");
    }

    /// A new process only has the log from its disk.
    fn note_run(&self, peer: &PeerIdentity) {
        // A new node links to members before its log names them.
        self.peers.retain(|node| !self.knows_as_removed(node));
        if self.peers.has_restarted(peer)
            && let Some(membership) = self.membership.get()
        {
            membership.raft.note_restart(peer.node);
        }
    }

    /// Serves the peer's streams until the connection is lost.
    async fn serve_streams(self: &Arc<Self>, link: &Link) {
        while let Ok(channel) = link.accept().await {
            let (node, link) = (Arc::clone(self), link.clone());
            let serve = async move {
                if let Err(error) = node.serve_stream(&link, channel).await {
                    tracing::debug!(peer = link.peer.node, %error, "a stream from a peer failed");
                }
            };
            self.tasks().spawn("stream from a peer", lendable(serve));
        }
    }

    async fn serve_stream(&self, link: &Link, mut channel: Channel) -> Result<(), PeerError> {
        let head = tokio::time::timeout(HEAD_TIME_MAX, channel.receive::<StreamHead>()).await;
        let mut head = head.map_err(|_| PeerError::Timeout(HEAD_TIME_MAX))??;
        loop {
            match head.kind {
                Some(stream_head::Kind::Data(open)) => {
                    if open.origin != link.peer.node {
                        return Err(Violation::Sender { node: link.peer.node, sender: open.origin }.into());
                    }
                    let _ = self.plane.send(PlaneCommand::Data { open, channel });
                    return Ok(());
                }
                Some(stream_head::Kind::Request(request)) => {
                    self.answer_on(&mut channel, &link.peer, request).await?;
                }
                Some(stream_head::Kind::Client(_)) if self.is_member(&link.peer) => {
                    return match self.clients.connect() {
                        Some(end) => remote_clients::serve(end, channel).await,
                        None => Ok(()),
                    };
                }
                Some(stream_head::Kind::Notice(notice)) if self.is_member(&link.peer) => {
                    if let Some(raft) = self.raft.get() {
                        raft.unless_stopped(serve_rpc(raft, notice)).await;
                    }
                }
                Some(stream_head::Kind::Read(())) if self.is_member(&link.peer) => {
                    let Some(raft) = self.raft.get().cloned() else { return Ok(()) };
                    let (keys, core) = (self.clients.keys().clone(), self.inputs.clone());
                    let answers = reads::answer(keys, core, (raft, link.peer.node), channel);
                    self.endpoint.on_its_thread(|| drop(self.tasks().spawn("reads of a peer", answers)));
                    return Ok(());
                }
                _ => return Err(Violation::Unknown("stream").into()),
            }
            head = match channel.receive().await {
                Err(PeerError::Stream(StreamEnd::Closed)) => return Ok(()),
                received => received?,
            };
        }
    }

    async fn answer_on(
        &self,
        channel: &mut Channel,
        peer: &PeerIdentity,
        request: PeerRequest,
    ) -> Result<(), PeerError> {
        let request = request.kind.ok_or(Violation::Unknown("request"))?;
        if let request::Kind::Query(QueryRequest {
            kind,
            what: Some(query_request::What::Matching(pattern)),
            as_digests,
            ..
        }) = &request
            && self.is_member(peer)
        {
            let cursor = DirectoryCursor::new(
                Arc::clone(&self.clients) as _,
                SubscriptionKind::of_number(*kind),
                pattern,
                *as_digests,
            );
            return self.reply_in_parts(cursor, channel).await;
        }
        // A hung disk never answers Raft. The streams of abandoned requests would use up all that the peer may open.
        let abandoned = async {
            tokio::time::sleep(ABANDONED_AFTER).await;
            channel.sender.stopped().await
        };
        let reply = tokio::select! {
            biased;
            reply = self.answer(peer, request) => reply,
            _ = abandoned => return Ok(()),
        };
        channel.send(&Reply { kind: Some(reply) }).await
    }

    /// Connects to every other member.
    pub(super) async fn keep_links(self: Arc<Self>) {
        let mut missing: BTreeMap<String, (u64, Instant)> = BTreeMap::new();
        let (mut looked_up, elsewhere) = (None::<Instant>, Arc::new(Mutex::new(BTreeSet::new())));
        let mut links = self.links.subscribe();
        let dialling = Arc::new(Mutex::new(BTreeSet::<String>::new()));
        // Logged errors of addresses without a link, so that each reason appears only once.
        let logged = Arc::new(Mutex::new(BTreeSet::<(String, String)>::new()));
        loop {
            self.close_links_of_removed();
            let mut wanted = self.addrs_without_link();
            let knows_members = self.state().is_some_and(|state| state.members.contains_key(&self.node()));
            let pause = if knows_members && wanted.is_empty() { ROUND_WHEN_LINKED } else { ROUND };
            if !wanted.is_empty() || !knows_members {
                // The addresses in the log may be outdated, and a new node may not have the log yet: also use those of the settings.
                if looked_up.is_none_or(|at| at.elapsed() >= OTHER_WAY_AFTER) {
                    looked_up = Some(Instant::now());
                    let (peers, elsewhere) = (self.settings.peers.clone(), Arc::clone(&elsewhere));
                    self.tasks().spawn("addresses of peers", async move {
                        let found = tokio::time::timeout(OTHER_WAY_AFTER, discovery::resolve(&peers)).await;
                        *lock(&elsewhere) = found.unwrap_or_default().addrs;
                    });
                }
                for addr in lock(&elsewhere).iter() {
                    wanted.entry(addr.to_string()).or_insert(Missing { node: 0, is_ours_to_dial: false });
                }
            }
            missing.retain(|addr, _| wanted.contains_key(addr));
            lock(&self.peers.too_old).retain(|addr| wanted.contains_key(addr));
            lock(&logged).retain(|(addr, _)| wanted.contains_key(addr));
            for (addr, Missing { node, is_ours_to_dial }) in wanted {
                let (known, since) = missing.entry(addr.clone()).or_insert((node, Instant::now()));
                if *known != node {
                    (*known, *since) = (node, Instant::now());
                }
                if !is_ours_to_dial && since.elapsed() < OTHER_WAY_AFTER {
                    continue;
                }
                if !lock(&dialling).insert(addr.clone()) {
                    continue;
                }
                if !is_ours_to_dial {
                    *since = Instant::now();
                }
                let (this, dialling, logged) =
                    (Arc::clone(&self), Arc::clone(&dialling), Arc::clone(&logged));
                self.tasks().spawn("link to a peer", async move {
                    let linked = this.dial(&addr, node).await;
                    if let Ok(Some(link)) = &linked {
                        this.add_link(link);
                    }
                    this.peers.note_attempt(&addr, linked.as_ref().err());
                    lock(&dialling).remove(&addr);
                    match linked {
                        Ok(Some(link)) => this.serve_link(link).await,
                        Ok(None) => {}
                        Err(error @ (PeerError::Untrusted(_) | PeerError::TooOld)) => {
                            if lock(&logged).insert((addr.clone(), error.to_string())) {
                                tracing::warn!(addr, %error, "cannot link to a peer");
                            }
                        }
                        Err(PeerError::Refused(refusal)) if !refusal.is_temporary => {
                            if lock(&logged).insert((addr.clone(), refusal.text.clone())) {
                                tracing::error!(addr, reason = refusal.text, "a peer rejected this node");
                            }
                        }
                        Err(error @ PeerError::NoAddress { .. }) => {
                            if lock(&logged).insert((addr.clone(), error.to_string())) {
                                tracing::info!(addr, %error, "cannot reach a peer");
                            }
                        }
                        Err(error) => tracing::debug!(addr, %error, "cannot reach a peer"),
                    }
                });
            }
            let _ = tokio::time::timeout(pause, links.changed()).await;
        }
    }

    /// A node can be removed while it has links, for instance after a long time outside the view, and the
    /// leader that did it may be gone. The node reconnects, and learns from the answer that it was removed.
    fn close_links_of_removed(&self) {
        for link in self.links.all().iter().filter(|link| self.knows_as_removed(link.peer.node)) {
            link.close("the node is no longer a member of this cluster");
        }
    }

    /// The members without a link, by their addresses.
    fn addrs_without_link(&self) -> BTreeMap<String, Missing> {
        let Some(state) = self.state() else { return BTreeMap::new() };
        let me = self.node();
        // If two members have the same address, the one with the higher id has replaced the other, which had lost its disk.
        let at: BTreeMap<&str, u64> =
            state.members.iter().map(|(node, member)| (member.addr.as_str(), *node)).collect();
        let missing = at.into_iter().filter(|(_, node)| *node != me && self.links.get(*node).is_none());
        let mut wanted: BTreeMap<String, Missing> = missing
            .map(|(addr, node)| (addr.to_owned(), Missing { node, is_ours_to_dial: node < me }))
            .collect();
        if !state.members.contains_key(&me) {
            let known = lock(&self.peers.addrs).clone();
            let linked: Vec<String> = self.links.all().iter().map(|link| link.addr().to_string()).collect();
            let missing = known.into_iter().filter(|addr| !linked.contains(addr));
            wanted.extend(missing.map(|addr| (addr, Missing { node: 0, is_ours_to_dial: true })));
        }
        // A member with this node's own address is its predecessor, whose disk is lost.
        wanted.remove(&self.settings.advertise);
        wanted
    }

    /// Connects to the address of a node, unless there is a link to it.
    async fn dial(&self, addr: &str, node: u64) -> Result<Option<Link>, PeerError> {
        let resolved = tokio::time::timeout(LOOKUP_TIME_MAX, discovery::resolve_one(addr)).await;
        let resolved = match resolved.unwrap_or(Err(PeerError::Timeout(LOOKUP_TIME_MAX))) {
            Ok(resolved) => resolved,
            Err(error) => lock(&self.peers.linked_at).get(&node).copied().ok_or(error)?,
        };
        // A member may be missing only because its successor has its address, and this node has not applied that yet.
        if self.links.all().iter().any(|link| link.addr() == resolved) {
            return Ok(None);
        }
        if node == 0 {
            // A linked node can have a second address, as behind a NAT. Another link would replace the working one.
            let visit = self.connect(resolved, false).await?;
            visit.close("asked");
            if self.links.get(visit.peer.node).is_some() {
                return Ok(None);
            }
        }
        let link = self.connect(resolved, true).await?;
        if link.peer.node == self.node() || link.peer.run == self.run {
            link.close("a node cannot connect to itself");
            return Ok(None);
        }
        Ok(Some(link))
    }

    /// The answer may also be that this node was removed from the cluster, or that the other one was rescued.
    async fn connect(&self, addr: SocketAddr, is_link: bool) -> Result<Link, PeerError> {
        let connected = self.endpoint.dial(addr, &self.hello(is_link)).await;
        match &connected {
            Err(PeerError::Refused(refusal)) if refusal.is_removed => self.input(Input::Removed),
            Err(PeerError::Refused(refusal)) if !refusal.is_temporary && self.successor().is_none() => {
                self.look_at(addr).await;
            }
            _ => {}
        }
        connected
    }
}
