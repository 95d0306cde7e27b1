//! Detects silent hosts of clients.
//!
//! A silent client keeps its connection as long as it would at Redis, because its network may return. Socket.IO waits in vain for a
//! dead subscriber that still counts, so counts leave it out much earlier. The node asks the kernel once a second about each connection
//! with unacknowledged data, and less often about the other subscribers, which the kernel probes.
//!
//! While a window is closed, the kernel probes at growing intervals. If the host dies meanwhile, the node
//! notices it at the next probe. That can take as long as the client has already paused.

use std::{
    collections::BTreeMap,
    net::SocketAddr,
    rc::Rc,
    sync::atomic::Ordering::Relaxed,
    time::{Duration, Instant},
};

use carillon_system::{
    chores,
    os::{
        self,
        sock_diag::{QUESTIONS_MAX, SockDiag},
    },
};

use crate::{CloseReason, Shard, connection::Connection, transport::Liveness};

/// The seconds between two looks at a subscriber that gets no data.
const IDLE_LOOK_S: u64 = 5;

/// The two ends of a socket.
type Addrs = (SocketAddr, SocketAddr);

/// Finds the clients whose hosts acknowledge nothing, and disconnects them after the configured time.
pub(crate) async fn watch(shard: Rc<Shard>) {
    if !os::REPORTS_SILENT_HOSTS {
        return;
    }
    let diag = match SockDiag::open() {
        Ok(diag) => diag,
        Err(error) => {
            tracing::warn!(
                %error,
                "cannot query the kernel about connections (AF_NETLINK); clients that \
                 read nothing for longer than --tcp-user-timeout-ms are disconnected, and silent subscribers count until then",
            );
            return shard.leaves_hosts_to_kernel.set(true);
        }
    };
    let mut interval = chores::every(chores::SECOND);
    for second in 0..u64::MAX {
        interval.tick().await;
        let is_watched = |one: &Rc<Connection>| {
            let is_due =
                || one.id % IDLE_LOOK_S == second % IDLE_LOOK_S && shard.hub.borrow().counts(one.seat).any();
            !one.is_closing() && (one.outflow.may_be_unacknowledged() || is_due())
        };
        let watched: Vec<_> = shard.connections.all().into_iter().filter(is_watched).collect();
        // The lanes of a link share its socket.
        let mut sockets: BTreeMap<Addrs, Vec<&Connection>> = BTreeMap::new();
        for connection in &watched {
            connection
                .stream
                .addrs()
                .into_iter()
                .for_each(|addrs| sockets.entry(addrs).or_default().push(connection));
        }
        for some in Vec::from_iter(sockets).chunks(QUESTIONS_MAX) {
            shard.look_at_hosts(&diag, some);
            // Checking thousands at once would delay messages.
            tokio::task::yield_now().await;
        }
        let now = Instant::now();
        let given_up = watched.iter().filter(|one| one.outflow.is_given_up(now));
        shard.given_up.replace(given_up.map(|one| (one.seat, one.id)).collect());
        shard.stats().given_up.store(shard.given_up.borrow().len() as u64, Relaxed);
    }
}

impl Shard {
    /// The keep-alive settings for a new connection.
    pub(crate) fn liveness(&self) -> Liveness {
        let settings = &self.node.settings;
        Liveness {
            keepalive_s: settings.live.keepalive_s.get(),
            user_timeout_ms: settings.user_timeout_ms,
            is_left_to_kernel: self.leaves_hosts_to_kernel.get(),
        }
    }

    fn look_at_hosts(&self, diag: &SockDiag, sockets: &[(Addrs, Vec<&Connection>)]) {
        let timeout = Duration::from_millis(self.node.settings.user_timeout_ms);
        let addrs: Vec<Addrs> = sockets.iter().map(|(addrs, _)| *addrs).collect();
        let states = diag.ask(&addrs).unwrap_or_else(|error| {
            tracing::debug!(%error, "cannot get the state of connections from the kernel");
            vec![None; addrs.len()]
        });
        let now = Instant::now();
        let all = sockets
            .iter()
            .zip(&states)
            .flat_map(|((_, all), state)| all.iter().map(move |one| (*one, state)));
        for (connection, state) in all {
            let Some(state) = state else {
                // The connection has ended, or belongs to another network namespace: use the kernel's
                // timeout.
                connection.stream.give_up_after(timeout);
                continue;
            };
            let since = state.silent_since(connection.outflow.host_silent_since(), now);
            connection.outflow.note_host(state.queued > 0 || since.is_some(), since);
            self.note_host(connection, now);
            if !timeout.is_zero() && connection.outflow.host_silence(now) >= timeout {
                self.cut_off(connection, CloseReason::ClientSilent);
            }
        }
    }
}
