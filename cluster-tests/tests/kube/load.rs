//! Clients at the Service, and the check of what they saw.

use std::time::{Duration, Instant};

use carillon_cluster_tests::{
    NodeChoice, PublisherPlan, StallWatch, SubscriberPlan, Workload,
    history::{Bounds, History},
    scenario::assert_all_answered,
};

use crate::stage::Stage;

/// When nothing has arrived for this long, missing messages count as lost.
const QUIET: Duration = Duration::from_millis(800);

/// Running clients.
pub(crate) struct Load {
    start: Instant,
    workload: Workload,
    stalls: StallWatch,
}

impl Load {
    /// With 100 messages a second: several scenarios share the processors with Kubernetes.
    pub(crate) fn start(stage: &Stage) -> Self {
        Self::with_pause(stage, Duration::from_millis(30))
    }

    /// With three publishers that each send at this interval.
    pub(crate) fn with_pause(stage: &Stage, every: Duration) -> Self {
        let (start, place) = (Instant::now(), NodeChoice::Only(0));
        let publishers = vec![PublisherPlan { every, ..PublisherPlan::steady(place) }; 3];
        let subscribers = [SubscriberPlan::news(place), SubscriberPlan::pattern(place)];
        let subscribers = subscribers.into_iter().cycle().take(12).collect();
        let password = Some(stage.secret("password"));
        let workload =
            Workload::start_with_password(vec![stage.service()], password, publishers, subscribers);
        workload.wait_for_answers(200);
        Self { start, workload, stalls: StallWatch::start() }
    }

    /// Waits until all subscribers are connected again and some more messages have been answered.
    pub(crate) fn settle(&self) {
        self.workload.wait_until_subscribed(Duration::from_secs(20));
        self.workload.wait_for_answers(300);
    }

    /// Stops the clients and checks: on connections that stayed open nothing was lost, duplicated or
    /// reordered.
    pub(crate) fn judge(self) -> (History, Instant) {
        let mut history = self.workload.finish(QUIET);
        history.stalls = self.stalls.finish();
        let bounds = Bounds {
            settle: Duration::from_secs(6),
            answer_max: Duration::from_secs(5),
            grace: Duration::from_millis(50),
        };
        let verdict = history.judge(&bounds);
        eprintln!(
            "{} published, {} answered, {} received on {} connections, {} closed by nodes: {} violations",
            verdict.published,
            verdict.answered,
            verdict.received,
            verdict.subscriptions,
            history.closed_by_nodes(),
            verdict.violations_count
        );
        assert!(verdict.is_clean(), "{verdict}");
        assert!(verdict.received > 1000, "hardly anything was received: {}", verdict.received);
        (history, self.start)
    }

    /// Like [`judge`](Self::judge), when nodes have only stopped gracefully: every PUBLISH has been answered.
    pub(crate) fn judge_graceful(self, why: &str) -> History {
        let (history, start) = self.judge();
        assert_all_answered(&history, start, why);
        history
    }
}
