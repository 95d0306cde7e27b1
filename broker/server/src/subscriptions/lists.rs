//! PUBSUB's lists of names and numbers of patterns for the whole cluster. There may be millions of names, so
//! another thread than the shard's collects and encodes them, a few lists at a time. Clients that wait for
//! the same list share it.

use std::{
    collections::HashMap,
    future::Future,
    pin::Pin,
    sync::{Arc, Mutex},
};

use bytes::Bytes;
use carillon_hub::{Glob, Sharer, SubscriptionKind, digest};
use carillon_proto::resp::{Encoder, Protocol};
use carillon_system::{clock, lock::lock};
use futures_util::{
    FutureExt as _,
    future::{Shared, WeakShared},
};
use tokio::sync::Semaphore;

use crate::{Node, command::handlers::encoded};

/// Lists that are created at the same time. Each needs a few times the memory of its reply.
const AT_ONCE: usize = 4;

/// Limit for a reply, as a fraction of the memory limit for all clients.
const SHARE_OF_BUDGET: u64 = 4;

/// Clients of both protocol versions share a reply: arrays, strings, numbers and errors are identical.
const PROTOCOL: Protocol = Protocol::Resp2;

/// Size of an element without its name: `$`, a length and two line ends.
const ELEMENT_OVERHEAD: usize = 16;

/// A question.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum ListRequest {
    /// The names of this kind with subscribers, which match the pattern if it is set.
    Names(SubscriptionKind, Option<Bytes>),
    /// The number of different patterns.
    Patterns,
}

type EncodedList = Pin<Box<dyn Future<Output = Bytes> + Send>>;

/// Lists that have not started.
#[derive(Debug)]
pub(crate) struct WaitingLists {
    waiting: Mutex<HashMap<ListRequest, WeakShared<EncodedList>>>,
    at_once: Semaphore,
}

impl Default for WaitingLists {
    fn default() -> Self {
        Self { waiting: Mutex::default(), at_once: Semaphore::new(AT_ONCE) }
    }
}

/// Lets other clients join a request until it starts. After that it may lack their latest subscriptions.
struct Joinable(Arc<Node>, ListRequest);

impl Drop for Joinable {
    fn drop(&mut self) {
        lock(&self.0.lists.waiting).remove(&self.1);
    }
}

/// The error for a list that is too long.
pub fn too_long(bytes_max: usize) -> String {
    format!(
        "the names take more than {bytes_max} bytes, a quarter of clients-bytes-max; use a narrower pattern"
    )
}

impl Node {
    /// The encoded reply to a request. `sharer` counts it until all clients have read it.
    pub(crate) fn list(self: &Arc<Self>, list: ListRequest, sharer: Sharer) -> Shared<EncodedList> {
        let mut waiting = lock(&self.lists.waiting);
        if let Some(joined) = waiting.get(&list).and_then(WeakShared::upgrade) {
            return joined;
        }
        let (node, joinable) = (Arc::clone(self), Joinable(Arc::clone(self), list.clone()));
        let answer: EncodedList = Box::pin(async move {
            // The semaphore is never closed.
            let _permit = node.lists.at_once.acquire().await.ok();
            let list = joinable.1.clone();
            drop(joinable);
            let reply = match list {
                ListRequest::Names(kind, pattern) => node.names(kind, pattern).await,
                ListRequest::Patterns => node.patterns().await,
            };
            sharer.share(
                reply.unwrap_or_else(|why| encoded(PROTOCOL, |reply| reply.error(format!("ERR {why}")))),
            )
        });
        let answer = answer.shared();
        waiting.extend(answer.downgrade().map(|weak| (list, weak)));
        answer
    }

    async fn names(
        self: &Arc<Self>,
        kind: SubscriptionKind,
        pattern: Option<Bytes>,
    ) -> Result<Vec<u8>, String> {
        let bytes_max = (self.settings.live.limits.clients_bytes.get() / SHARE_OF_BUDGET) as usize;
        let elsewhere = match self.census.get() {
            Some(census) => census.names(kind, pattern.clone(), bytes_max).await?,
            None => Vec::new(),
        };
        let node = Arc::clone(self);
        on_another_thread(move || {
            let glob = pattern.as_deref().map(Glob::new);
            let is_wanted = |name: &[u8]| glob.as_ref().is_none_or(|glob| glob.matches(name));
            let len = |name: &[u8]| name.len() + ELEMENT_OVERHEAD;
            let (mut all, mut bytes) = (elsewhere, 0);
            let is_alone = all.is_empty();
            for part in node.parts_of_names(kind) {
                for name in part.into_iter().filter(|name| is_wanted(name)) {
                    bytes += len(&name);
                    if bytes > bytes_max {
                        return Err(too_long(bytes_max));
                    }
                    all.push(name.into());
                }
            }
            if !is_alone {
                all.sort_unstable();
                all.dedup();
            }
            let bytes = all.iter().map(|name| len(name)).sum::<usize>() + ELEMENT_OVERHEAD;
            if bytes > bytes_max {
                return Err(too_long(bytes_max));
            }
            let mut reply = Vec::with_capacity(bytes);
            let mut encoder = Encoder::new(&mut reply, PROTOCOL);
            encoder.array(all.len());
            all.iter().for_each(|name| encoder.bulk(name));
            Ok(reply)
        })
        .await
    }

    /// The names with subscribers: in the rosters, or on a node that runs alone.
    fn parts_of_names(&self, kind: SubscriptionKind) -> impl Iterator<Item = Vec<Box<[u8]>>> {
        let mut next = 0;
        std::iter::from_fn(move || {
            let part;
            (part, next) = if self.is_member {
                lock(&self.rosters).names(kind, next, clock::now_ns())?
            } else {
                (self.directory.part(kind, next)?, next + 1)
            };
            Some(part)
        })
    }

    async fn patterns(self: &Arc<Self>) -> Result<Vec<u8>, String> {
        let mut all = match self.census.get() {
            Some(census) => census.patterns().await?,
            None => Vec::new(),
        };
        let node = Arc::clone(self);
        on_another_thread(move || {
            node.parts_of_names(SubscriptionKind::Pattern)
                .for_each(|part| all.extend(part.iter().map(|name| digest(name))));
            all.sort_unstable();
            all.dedup();
            Ok(encoded(PROTOCOL, |reply| reply.integer(all.len())))
        })
        .await
    }
}

async fn on_another_thread<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, String> + Send + 'static,
) -> Result<T, String> {
    tokio::task::spawn_blocking(work).await.unwrap_or_else(|error| Err(error.to_string()))
}
