//! Finds the moment at which a sidecar that ends closes a client: between two commands, so that none runs without its reply.

use std::time::Duration;

use tokio::time::Instant;

/// How long the sidecar waits for a pause of the client. Then it takes no more commands, and answers those that it has.
const PAUSE_TIME_MAX: Duration = Duration::from_millis(250);

/// How long it waits for these replies. Kubernetes gives it two seconds in all.
const REPLIES_TIME_MAX: Duration = Duration::from_secs(1);

/// What a client is doing.
#[derive(Clone, Copy, Debug)]
pub(super) struct Moment {
    /// No command is half read, and the client has no open transaction or WATCH.
    pub(super) is_between_commands: bool,
    /// It has all replies. If it has subscriptions, a node has them, too, and no backlog for it.
    pub(super) is_settled: bool,
}

/// What follows for the client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Handover {
    NotYet,
    /// Its next commands do not run.
    Finish,
    Close,
}

impl Moment {
    /// For a sidecar that has begun to end at `since`. `is_due` tells whether a time has come, and otherwise asks for a turn then.
    pub(super) fn handover(self, since: Instant, mut is_due: impl FnMut(Instant) -> bool) -> Handover {
        if self.is_between_commands && self.is_settled || is_due(since + REPLIES_TIME_MAX) {
            Handover::Close
        } else if is_due(since + PAUSE_TIME_MAX) && self.is_between_commands {
            Handover::Finish
        } else {
            Handover::NotYet
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{Handover::*, *};

    /// At once, after the time for a pause, and after that for the replies.
    fn steps(is_between_commands: bool, is_settled: bool) -> [Handover; 3] {
        let (moment, since) = (Moment { is_between_commands, is_settled }, Instant::now());
        [Duration::ZERO, PAUSE_TIME_MAX, REPLIES_TIME_MAX]
            .map(|after| moment.handover(since, |time| time <= since + after))
    }

    #[test]
    fn a_busy_client_may_finish_but_not_for_ever() {
        assert_eq!(steps(true, true), [Close; 3]);
        assert_eq!(steps(true, false), [NotYet, Finish, Close]);
        assert_eq!(steps(false, true), [NotYet, NotYet, Close]);
    }
}
