//! Finds the troubles of a sidecar's servers.

use std::time::Duration;

use carillon_status::{Health, RedisTrouble, Trouble};

use crate::{
    Sidecar,
    nodes::Finding,
    redis::{Condition, Redis},
};

/// How long silent nodes delay the start of an application. DNS needs about as long to recover from the death of a host.
const START_TIME_MAX: Duration = Duration::from_secs(30);

impl Sidecar {
    /// The state of its servers, and what its clients have shown.
    pub fn health(&self) -> Health {
        let of_nodes =
            of_nodes(self.survey.finding(&self.nodes), self.nodes.silence(), self.started.elapsed());
        let of_nodes =
            of_nodes.or_else(|| self.survey.of_addresses()).or_else(|| self.nodes.trouble_of_home());
        let condition = self.redis.as_ref().map(|redis| (redis, redis.condition()));
        let redis = condition.as_ref().and_then(|(_, condition)| match condition {
            Condition::Answers(endpoint) => Some(endpoint.to_string()),
            Condition::Checking | Condition::Fails { .. } => None,
        });
        let of_redis =
            condition.and_then(|(redis, condition)| of_redis(redis, condition)).map(Trouble::Redis);
        let of_clients = self.reports.troubles().chain(self.hints.all());
        Health { troubles: of_nodes.into_iter().chain(of_redis).chain(of_clients).collect(), redis }
    }
}

/// `silence` has the errors of the addresses, if no node answers.
fn of_nodes(finding: Finding, silence: Option<Vec<String>>, uptime: Duration) -> Option<Trouble> {
    match finding {
        Finding::Refusal(error) => Some(Trouble::WrongTo { error }),
        Finding::Nothing if uptime < START_TIME_MAX => {
            Some(Trouble::NoNode { errors: silence.unwrap_or_default(), delays_start: true })
        }
        Finding::Nothing | Finding::Cluster(_) => {
            silence.map(|errors| Trouble::NoNode { errors, delays_start: false })
        }
    }
}

fn of_redis(redis: &Redis, condition: Condition) -> Option<RedisTrouble> {
    let is_first = !redis.has_answered();
    Some(match (condition, redis.failure_of_sentinels()) {
        (Condition::Fails { failure, .. }, _) if failure.is_refusal() => {
            RedisTrouble::Refuses { error: failure.to_string() }
        }
        (_, Some(failure)) if failure.is_refusal() => RedisTrouble::Refuses { error: failure.to_string() },
        (Condition::Fails { failure, .. }, _) if is_first => {
            RedisTrouble::NeverAnswered { error: failure.to_string() }
        }
        (Condition::Fails { failure, since }, _) => {
            RedisTrouble::Silent { seconds: since.elapsed().as_secs(), error: failure.to_string() }
        }
        (Condition::Checking, _) => RedisTrouble::Unchecked { is_first },
        (Condition::Answers(endpoint), _) if redis.lacks_login() => {
            RedisTrouble::NeedsPassword { endpoint: endpoint.to_string() }
        }
        (Condition::Answers(endpoint), failure) => {
            RedisTrouble::Unnamed { error: failure?.to_string(), endpoint: endpoint.to_string() }
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn silence_delays_a_start_and_a_refusal_prevents_it() {
        let may_start = |finding, seconds| {
            let troubles = of_nodes(finding, None, Duration::from_secs(seconds)).into_iter().collect();
            Health { troubles, redis: None }.start_problem().is_none()
        };
        assert!(may_start(Finding::Cluster("a".into()), 0));
        assert!(!may_start(Finding::Nothing, 29) && may_start(Finding::Nothing, 30));
        assert!(!may_start(Finding::Refusal("no".into()), 3600));
    }
}
