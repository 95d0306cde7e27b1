//! Measures how long a client can be away without a gap. With much traffic, `--recent-bytes-max` ends that time before `--recent-ms` does.

use std::{
    collections::VecDeque,
    time::{Duration, Instant},
};

use carillon_config::Settings;

#[derive(Debug)]
pub(crate) struct Resumable {
    bytes_max: u64,
    pub(crate) time_max: Duration,
    /// The bytes of all messages until each second. Only the oldest sample can be beyond a limit.
    samples: VecDeque<(Instant, u64)>,
}

impl Resumable {
    pub(crate) fn new(settings: &Settings) -> Self {
        // Without memory, the operator has turned it off.
        let ms = if settings.recent_bytes_max == 0 { 0 } else { settings.recent_ms };
        Self {
            bytes_max: settings.recent_bytes_max,
            time_max: Duration::from_millis(ms),
            samples: VecDeque::new(),
        }
    }

    /// `total` is `None` while no client resumes, and begins at 0 in a new membership.
    pub(crate) fn sample(&mut self, now: Instant, total: Option<u64>) {
        let Some(total) = total.filter(|total| self.samples.back().is_none_or(|(_, last)| last <= total))
        else {
            return self.samples.clear();
        };
        self.samples.push_back((now, total));
        while self
            .samples
            .get(1)
            .is_some_and(|(at, bytes)| now - *at >= self.time_max || total - bytes > self.bytes_max)
        {
            self.samples.pop_front();
        }
    }

    pub(crate) fn time(&self) -> Duration {
        match (self.samples.front(), self.samples.get(1), self.samples.back()) {
            (Some(&(before, dropped)), Some(&(after, kept)), Some(&(now, total)))
                if total - dropped > self.bytes_max =>
            {
                let share = (self.bytes_max - (total - kept)) as f64 / (kept - dropped) as f64;
                self.time_max.min(now - after + (after - before).mul_f64(share))
            }
            _ => self.time_max,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn traffic_shortens_the_time_and_silence_restores_it() {
        let mut resumable =
            Resumable { bytes_max: 26, time_max: Duration::from_secs(15), samples: VecDeque::new() };
        let (mut now, mut total) = (Instant::now(), 0);
        let times = [(20, 1), (20, 4), (3, 0), (20, 0), (1, 104)].map(|(seconds, rate)| {
            for _ in 0..seconds {
                (now, total) = (now + Duration::from_secs(1), total + rate);
                resumable.sample(now, Some(total));
            }
            resumable.time().as_millis()
        });
        assert_eq!(times, [15_000, 6500, 9500, 15_000, 250]);
        resumable.sample(now, None);
        assert_eq!(resumable.time(), resumable.time_max);
    }
}
