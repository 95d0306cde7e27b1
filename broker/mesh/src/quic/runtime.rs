//! tokio for quinn.

use std::{
    io,
    net::UdpSocket,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::{Duration, Instant},
};

use carillon_system::Tasks;
use quinn::{AsyncTimer, AsyncUdpSocket, Runtime};
use tokio::time::Sleep;

use super::socket::PeerSocket;

/// A link is quiet if it has had nothing to send or acknowledge for this long. QUIC's own delays are shorter.
const QUIET: Duration = Duration::from_millis(50);

/// Runs quinn's tasks on one runtime, whichever thread starts them.
#[derive(Debug)]
pub(super) struct OnOneRuntime(pub(super) tokio::runtime::Handle, pub(super) Tasks);

impl Runtime for OnOneRuntime {
    fn new_timer(&self, at: Instant) -> Pin<Box<dyn AsyncTimer>> {
        let _guard = self.0.enter();
        Box::pin(Timer { sleep: Box::pin(tokio::time::sleep_until(at.into())), postponed_to: at })
    }

    fn spawn(&self, future: Pin<Box<dyn Future<Output = ()> + Send>>) {
        let _guard = self.0.enter();
        self.1.spawn("QUIC", future);
    }

    fn wrap_udp_socket(&self, socket: UdpSocket) -> io::Result<Arc<dyn AsyncUdpSocket>> {
        let _guard = self.0.enter();
        Ok(Arc::new(PeerSocket::new(socket)?))
    }
}

/// The timer of a link. tokio postpones a timer cheaply, but still wakes the thread at the old time. On a quiet link, that would follow each
/// acknowledged packet, so the timer is replaced there.
#[derive(Debug)]
struct Timer {
    sleep: Pin<Box<Sleep>>,
    /// Where the timer was last moved when the link became quiet.
    postponed_to: Instant,
}

impl AsyncTimer for Timer {
    fn reset(mut self: Pin<&mut Self>, at: Instant) {
        let is_done = at > self.sleep.deadline().into_std() + QUIET;
        if is_done && at > std::mem::replace(&mut self.postponed_to, at) + QUIET {
            self.sleep.set(tokio::time::sleep_until(at.into()));
        } else {
            self.sleep.as_mut().reset(at.into());
        }
    }

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        Future::poll(self.sleep.as_mut(), context)
    }
}
