//! What probes, `carillon status` and metrics say about a sidecar. A mistake must stop a rollout, and an outage must not.

use std::time::Duration;

use crate::{
    attempt::Failure,
    nodes::{Finding, NO_ANSWER_YET},
    redis::{Condition, Redis},
};

/// How long silent nodes delay the start of an application. DNS needs about as long to recover from the death of a host.
const START_TIME_MAX: Duration = Duration::from_secs(30);

/// The state of a sidecar's servers at one moment.
#[derive(Debug, Default)]
pub struct Health {
    /// What is wrong with `--to`.
    pub mistake_in_to: Option<String>,
    /// What is wrong with `--keys-at`: a refusal, or a Redis that has never answered.
    pub mistake_in_keys_at: Option<String>,
    /// Why no node answers.
    pub silence_of_nodes: Option<String>,
    /// Why the application should not start yet.
    pub start_problem: Option<String>,
    /// Whether the Redis answers.
    pub has_redis: bool,
    /// The condition of the Redis, in words.
    pub redis: Option<String>,
}

impl Health {
    pub(crate) fn of_nodes(finding: Finding, silence_of_nodes: Option<String>, uptime: Duration) -> Self {
        let (mistake_in_to, start_problem) = match finding {
            Finding::Refusal(text) => (Some(text.clone()), Some(text)),
            Finding::Nothing if uptime < START_TIME_MAX => {
                (None, silence_of_nodes.clone().or(Some(NO_ANSWER_YET.to_owned())))
            }
            Finding::Nothing | Finding::Cluster(_) => (None, None),
        };
        Self { mistake_in_to, silence_of_nodes, start_problem, ..Self::default() }
    }

    pub(crate) fn with_redis(mut self, redis: &Redis) -> Self {
        let (condition, is_new) = (redis.condition(), !redis.has_answered());
        self.has_redis = matches!(condition, Condition::Answers(_));
        let (text, is_mistake, stops_start) = match (condition, redis.failure_of_sentinels()) {
            (Condition::Fails { failure: Failure::Refusal(text), .. }, _)
            | (_, Some(Failure::Refusal(text))) => (text, true, true),
            (Condition::Fails { failure, .. }, _) if is_new => {
                (format!("the Redis has never answered: {failure}"), true, false)
            }
            (Condition::Fails { failure, since }, _) => {
                (format!("silent for {} s: {failure}", since.elapsed().as_secs()), false, false)
            }
            (Condition::Checking, _) => ("the Redis has not answered yet".to_owned(), false, is_new),
            (Condition::Answers(endpoint), _) if redis.lacks_login() => (
                format!("{endpoint} asks for a password that no client has; set --keys-password-file"),
                true,
                false,
            ),
            (Condition::Answers(endpoint), Some(failure)) => {
                (format!("{endpoint} answers, but no Sentinel names it: {failure}"), false, false)
            }
            (Condition::Answers(endpoint), None) => (format!("{endpoint} answers"), false, false),
        };
        self.mistake_in_keys_at = is_mistake.then(|| format!("--keys-at: {text}"));
        self.start_problem = stops_start.then(|| format!("--keys-at: {text}")).or(self.start_problem);
        Self { redis: Some(text), ..self }
    }

    /// The first of the mistakes.
    pub fn mistake(&self) -> Option<&String> {
        self.mistake_in_to.as_ref().or(self.mistake_in_keys_at.as_ref())
    }

    /// Why the sidecar is not ready. An outage of the Redis is no reason, because pub/sub works.
    pub fn problem(&self) -> Option<&String> {
        self.mistake().or(self.silence_of_nodes.as_ref()).or(self.start_problem.as_ref())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn silence_delays_a_start_and_a_refusal_prevents_it() {
        let may_start = |finding, seconds| {
            Health::of_nodes(finding, None, Duration::from_secs(seconds)).start_problem.is_none()
        };
        assert!(may_start(Finding::Cluster("a".into()), 0));
        assert!(!may_start(Finding::Nothing, 29) && may_start(Finding::Nothing, 30));
        assert!(!may_start(Finding::Refusal("no".into()), 3600));
    }
}
