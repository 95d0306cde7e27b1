//! Ends the clients whose pod has lost its network, as when it is deleted. They would count as subscribers for minutes.
//!
//! A node waits for a silent client, because the network between them may return. None lies between a pod and its sidecar.

use std::{
    future::pending,
    net::SocketAddr,
    sync::{
        Mutex, OnceLock,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};

use carillon_system::{
    lock::lock,
    os::{
        REPORTS_SILENT_HOSTS,
        sock_diag::{QUESTIONS_MAX, SockDiag},
    },
};

use crate::{CloseReason, clients::Clients};

const INTERVAL: Duration = Duration::from_secs(1);

/// TCP repeats a packet after about 3 s, and again after 6.5 s. A pod that has returned in between cannot answer before that.
const SILENCE_MAX: Duration = Duration::from_secs(8);

/// Whether a client's kernel acknowledges its output.
#[derive(Debug, Default)]
pub(crate) struct Acknowledgements {
    /// The sidecar's and the client's address; none for a Unix socket.
    pub(crate) ends: OnceLock<(SocketAddr, SocketAddr)>,
    /// The kernel may have output without an acknowledgement.
    pub(crate) are_due: AtomicBool,
    silent_since: Mutex<Option<Instant>>,
}

/// Asks the kernel about each client with such output. Keep-alive probes find the others.
pub(crate) async fn watch(clients: &Clients) -> ! {
    let diag = match REPORTS_SILENT_HOSTS.then(SockDiag::open) {
        Some(Ok(diag)) => diag,
        Some(Err(error)) => {
            tracing::warn!(%error, "cannot query the kernel about connections (AF_NETLINK); a pod without a network counts for 15 minutes");
            pending::<!>().await
        }
        None => pending::<!>().await,
    };
    loop {
        tokio::time::sleep(INTERVAL).await;
        let mut seats = clients.seats();
        seats.retain(|seat| {
            seat.acknowledgements.ends.get().is_some() && seat.acknowledgements.are_due.load(Relaxed)
        });
        for some in seats.chunks(QUESTIONS_MAX) {
            let ends: Vec<_> =
                some.iter().filter_map(|seat| seat.acknowledgements.ends.get().copied()).collect();
            let now = Instant::now();
            for (seat, state) in some.iter().zip(diag.ask(&ends).unwrap_or_default()) {
                let (state, mut since) =
                    (state.unwrap_or_default(), lock(&seat.acknowledgements.silent_since));
                *since = state.silent_since(*since, now);
                seat.acknowledgements.are_due.store(state.queued > 0, Relaxed);
                if since.is_some_and(|since| now >= since + SILENCE_MAX) {
                    seat.end(CloseReason::ClientSilent);
                }
            }
            // Checking thousands at once would delay messages.
            tokio::task::yield_now().await;
        }
    }
}
