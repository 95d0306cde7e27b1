//! Applications that are slow, frozen, cut off or killed, at Carillon and at one Redis at the same time. Carillon must never be worse.
//!
//! Both brokers have their default settings. Only Carillon's nodes fail, too.

mod application;
mod plan;
mod site;

use std::{
    fmt, thread,
    time::{Duration, Instant},
};

use carillon_proto::session::ABSENCE_MAX;

use self::site::Site;
pub use self::{
    application::{Outcome, Reading},
    plan::{Fault, Plan, Step},
};

/// What the applications have seen, by their numbers.
#[derive(Debug)]
pub struct Trial {
    /// Their traffic and their faults.
    pub plan: Plan,
    /// At Carillon.
    pub ours: Vec<Outcome>,
    /// At Redis.
    pub theirs: Vec<Outcome>,
}

impl Trial {
    /// Runs a plan. `None` if this kernel cannot cut a host off.
    pub fn run(plan: Plan) -> Option<Self> {
        let (mut ours, mut theirs) = (Site::of_carillon(&plan), Site::of_redis(&plan));
        let mut changes: Vec<_> = plan
            .steps
            .iter()
            .flat_map(|step| [(step.at, true, step.fault), (step.at + step.lasts, false, step.fault)])
            .collect();
        changes.sort_by_key(|(at, is_on, _)| (*at, *is_on));
        let start = Instant::now();
        for (at, is_on, fault) in changes {
            thread::sleep(at.saturating_sub(start.elapsed()));
            if !theirs.set(fault, is_on) || !ours.set(fault, is_on) {
                return None;
            }
        }
        let (ours, theirs) = thread::scope(|scope| {
            let theirs = scope.spawn(|| theirs.finish(start));
            (ours.finish(start), theirs.join().expect("Redis serves"))
        });
        Some(Self { plan, ours, theirs })
    }

    /// Where Carillon is wrong, or worse than Redis.
    pub fn violations(&self) -> Vec<String> {
        let mut found = Vec::new();
        for (number, (ours, theirs)) in self.ours.iter().zip(&self.theirs).enumerate() {
            let is_kept = theirs.closes == 0;
            let short = ours.short_counts.iter().find(|at| is_kept && !self.may_be_given_up(number, **at));
            let wrong = [
                ours.holes
                    .first()
                    .map(|hole| format!("has {} holes on open connections: {hole}", ours.holes.len())),
                ours.wrong_reply.clone(),
                (is_kept && ours.closes > 0).then(|| "is closed, and Redis has kept it".to_owned()),
                (ours.is_deaf && !theirs.is_deaf).then(|| "lacks the last events".to_owned()),
                short.map(|at| format!("is not counted after {at:.1?}")),
            ];
            found.extend(wrong.into_iter().flatten().map(|what| format!("application {number} {what}")));
        }
        found
    }

    /// Whether an application has had a fault for so long that counts may leave it out. TCP can take as long again to notice its end.
    fn may_be_given_up(&self, number: usize, at: Duration) -> bool {
        let mut own = self.plan.steps.iter().filter(|step| step.fault.application() == Some(number));
        own.any(|step| {
            (step.at + ABSENCE_MAX..step.at + 2 * step.lasts + Duration::from_secs(10)).contains(&at)
        })
    }
}

impl fmt::Display for Trial {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.plan.steps.iter().try_for_each(|step| writeln!(formatter, "{step:?}"))?;
        for (number, (ours, theirs)) in self.ours.iter().zip(&self.theirs).enumerate() {
            writeln!(formatter, "application {number}: {ours}; at Redis: {theirs}")?;
        }
        Ok(())
    }
}
