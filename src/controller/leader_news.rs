//! Keeps the latest status report from the Raft leader, and uses it to estimate how stale this node's metadata image is.

use std::time::Duration;

use corelog_io::clock::Monotonic;
use corelog_metadata::ImageVersion;
use corelog_peer::LeaderReport;

pub(super) struct LeaderNews {
    report: LeaderReport,
    /// The oldest image version (metadata log index) that the leader has reported and this node has not applied yet, and when it was reported.
    awaited: Option<(ImageVersion, Monotonic)>,
    current_at: Monotonic,
}

impl LeaderNews {
    pub fn new(now: Monotonic) -> Self {
        Self {
            report: LeaderReport::default(),
            awaited: None,
            current_at: now,
        }
    }

    pub fn hear(&mut self, report: LeaderReport, applied: ImageVersion, now: Monotonic) {
        self.awaited.get_or_insert((report.version, now));
        self.report = report;
        self.on_applied(applied);
    }

    pub fn on_applied(&mut self, applied: ImageVersion) {
        if let Some((_, at)) = self.awaited.take_if(|(version, _)| *version <= applied) {
            self.current_at = at;
        }
    }

    pub fn report(&self) -> &LeaderReport {
        &self.report
    }

    pub fn image_age(&self, now: Monotonic) -> Duration {
        now.since(self.current_at)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_image_that_is_always_a_little_behind_is_only_a_little_old() {
        let at = |seconds| Monotonic::ZERO + Duration::from_secs(seconds);
        let mut news = LeaderNews::new(at(0));
        for second in 1..=10 {
            news.on_applied(ImageVersion(second - 1));
            news.hear(
                LeaderReport {
                    version: ImageVersion(second),
                    ..LeaderReport::default()
                },
                ImageVersion(second - 1),
                at(second),
            );
        }
        assert_eq!([10, 60].map(|it| news.image_age(at(it)).as_secs()), [1, 51]);
    }
}
