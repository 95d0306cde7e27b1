//! A short way for the question that precedes a read at a follower. Both ends run on the thread of QUIC, so a leader with
//! [authority](crate::Core::read_authority) answers without waking another thread. After any failure, the core asks as usual.

use std::{sync::Arc, time::Duration};

use carillon_keys::NodeKeys;
use carillon_mesh::{
    Links,
    quic::{Channel, PeerError},
};
use carillon_proto::peer::{KeysReply, KeysRequest, Reply, StreamHead, reply, request, stream_head};
use carillon_raft::{RaftNode, Role};
use carillon_system::clock;
use tokio::sync::{mpsc, oneshot, watch};

use super::member::Asker;
use crate::Input;

/// After this time, the core takes over. It repeats the question, and reports a lasting failure.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(2);

/// Asks the leader for the clients that want to read. One question at a time collects those that arrive meanwhile.
pub(super) async fn ask(keys: NodeKeys, links: Arc<Links>, raft: RaftNode, mut role: watch::Receiver<Role>) {
    let mut kept: Option<(u64, Channel)> = None;
    loop {
        let readers = keys.next_readers().await;
        let leader = role.borrow_and_update().leader;
        let answered = async {
            let leader = leader?;
            let mut channel = match kept.take() {
                Some((to, channel)) if to == leader => channel,
                _ => links.get(leader)?.open().await.ok()?,
            };
            channel.send(&StreamHead { kind: Some(stream_head::Kind::Read(())) }).await.ok()?;
            let Ok(reply::Kind::Keys(KeysReply { index, now_ms, .. })) = channel.next_reply().await else {
                return None;
            };
            kept = Some((leader, channel));
            raft.has_applied(index, ANSWER_TIME_MAX).await.then_some(now_ms)
        };
        let now_ms = tokio::select! {
            answered = tokio::time::timeout(ANSWER_TIME_MAX, answered) => answered.ok().flatten(),
            _ = role.changed() => None,
        };
        match now_ms {
            // Some may have left.
            Some(now_ms) => readers.into_iter().for_each(|reader| _ = reader.send(now_ms)),
            None => keys.queue_readers(readers),
        }
    }
}

/// Answers the question that has begun a stream, and all that follow.
pub(super) async fn answer(
    keys: NodeKeys,
    core: mpsc::UnboundedSender<Input<Asker>>,
    (raft, reader): (RaftNode, u64),
    mut channel: Channel,
) -> Result<(), PeerError> {
    loop {
        raft.note_reader(reader);
        let kind = if let Some(index) = keys.newest_index(clock::now_ns()) {
            Some(reply::Kind::Keys(KeysReply { index, now_ms: clock::unix_ms(), rest_percent: 0 }))
        } else {
            let (asker, reply) = oneshot::channel();
            let _ = core.send(Input::Request(asker, request::Kind::Keys(KeysRequest::default())));
            reply.await.ok()
        };
        channel.send(&Reply { kind }).await?;
        channel.receive::<StreamHead>().await?;
    }
}
