//! Warms up one cluster with one case's load, in rounds, until the `steadiness` module finds its performance steady or the time is up.

use std::time::{Duration, Instant};

use corelog_report::model::warm_up::{Outcome, Round, Steadiness, WarmUpReport};

use super::case::Case;
use super::steadiness::{confirms, steadiness};
use crate::commands::run::{self, RunError};
use crate::input::interrupt::Interrupt;
use crate::kafka::client::cluster::Cluster;
use crate::kafka::client::connection::SecurityScope;
use crate::probe::broker_metrics::MetricsUrl;

#[derive(Clone, Copy, Debug)]
pub struct WarmUpLimits {
    pub min: Duration,
    /// No round starts after this time, unless `min` is longer.
    pub max: Duration,
    /// The measured part of a round. An unmeasured quarter of that comes first, in which the clients connect.
    pub round: Duration,
    /// The warm-up topic is deleted and created anew once its replicas hold this much payload, to bound disk usage.
    pub topic_bytes: u64,
}

#[derive(Debug, thiserror::Error)]
enum WarmUpError {
    #[error(transparent)]
    Run(#[from] RunError),
    #[error("{0}")]
    Round(String),
    #[error("the topic {topic} could not be deleted: {source}")]
    Delete { topic: String, source: RunError },
}

impl WarmUpLimits {
    /// Adds `time` to the minimum and maximum warm-up time, unless the warm-up is disabled.
    pub fn longer_by(self, time: Duration) -> Self {
        if self.skips() {
            return self;
        }
        Self {
            min: self.min.saturating_add(time),
            max: self.max.saturating_add(time),
            ..self
        }
    }

    pub fn skips(&self) -> bool {
        self.min.is_zero() || self.max.is_zero()
    }
}

/// Withdraws the verdict `Steady` if the measured runs of the same load contradict it.
pub fn check_against(report: &mut WarmUpReport, results_mb_per_s: &[f64]) {
    if report.outcome == Outcome::Judged(Steadiness::Steady)
        && !results_mb_per_s.is_empty()
        && !confirms(&report.rounds, results_mb_per_s)
    {
        report.outcome = Outcome::Judged(Steadiness::ResultDiffers);
    }
}

/// The cluster and the clock, which tests replace.
trait Target {
    /// Runs a round, creating a topic if there is none. Also returns the payload bytes written, summed over all replicas.
    fn round(&mut self) -> Result<(Round, u64), WarmUpError>;
    /// Deletes the warm-up topic, if there is one.
    fn delete_topic(&mut self) -> Result<(), WarmUpError>;
    fn elapsed(&self) -> Duration;
}

pub fn warm_up(
    case: &Case,
    bootstrap: &str,
    metrics: &[MetricsUrl],
    limits: WarmUpLimits,
    interrupt: &Interrupt,
) -> WarmUpReport {
    let mut target = LoadedCluster {
        case,
        bootstrap,
        metrics,
        interrupt,
        round: limits.round.min(limits.max.max(limits.min)),
        started: Instant::now(),
        topic: None,
    };
    warm_target(&mut target, limits, interrupt)
}

fn warm_target(
    target: &mut impl Target,
    limits: WarmUpLimits,
    interrupt: &Interrupt,
) -> WarmUpReport {
    let mut rounds = Vec::new();
    let ended = run_rounds(target, limits, interrupt, &mut rounds);
    let deleted = target.delete_topic();
    let (outcome, failure) = match ended.and_then(|outcome| deleted.map(|()| outcome)) {
        Ok(outcome) => (outcome, None),
        Err(error) => (Outcome::Failed, Some(error.to_string())),
    };
    WarmUpReport {
        seconds: target.elapsed().as_secs_f64(),
        outcome,
        rounds,
        failure,
    }
}

fn run_rounds(
    target: &mut impl Target,
    limits: WarmUpLimits,
    interrupt: &Interrupt,
    rounds: &mut Vec<Round>,
) -> Result<Outcome, WarmUpError> {
    let mut topic_bytes = 0;
    loop {
        let measured = target.round();
        if interrupt.is_asked() {
            return Ok(Outcome::Interrupted);
        }
        let (round, written_bytes) = measured?;
        rounds.push(round);
        eprintln!("warm-up round {}: {round}", rounds.len());
        let (verdict, elapsed) = (steadiness(rounds), target.elapsed());
        if elapsed >= limits.min && (verdict == Steadiness::Steady || elapsed >= limits.max) {
            return Ok(Outcome::Judged(verdict));
        }
        // Rounds share a topic while they can, because thousands of partitions take longer to create than a round lasts.
        topic_bytes += written_bytes;
        if topic_bytes >= limits.topic_bytes {
            target.delete_topic()?;
            topic_bytes = 0;
        }
    }
}

struct LoadedCluster<'a> {
    case: &'a Case,
    bootstrap: &'a str,
    metrics: &'a [MetricsUrl],
    interrupt: &'a Interrupt,
    round: Duration,
    started: Instant,
    /// The name passed to `--topic`. A case with several topics appends a number to it for each topic.
    topic: Option<String>,
}

impl Target for LoadedCluster<'_> {
    fn round(&mut self) -> Result<(Round, u64), WarmUpError> {
        let prefix = self.case.plan().map_err(RunError::from)?.topic_prefix;
        let topic = self
            .topic
            .get_or_insert_with(|| format!("{prefix}warm-up-{:08x}", rand::random::<u32>()));
        let arguments = self.case.warm_up_round(self.bootstrap, topic, self.round);
        let mut arguments = arguments.map_err(RunError::from)?;
        arguments.broker_metrics = self.metrics.to_vec();
        let report = run::run_unwritten(&arguments, self.interrupt)?.report;
        if let Some(reason) = report.failure {
            return Err(WarmUpError::Round(reason));
        }
        let Some(step) = report.steps.first() else {
            return Err(WarmUpError::Round("no load was measured".to_owned()));
        };
        let seconds = step.timeline.iter();
        let sent_mb: f64 = seconds
            .map(|second| second.sent_mb_per_s * second.seconds)
            .sum();
        let written_bytes = sent_mb * 1e6 * f64::from(report.workload.replication_factor);
        let round = Round {
            acked_mb_per_s: step.acked_mb_per_s,
            broker_cpu_s_per_gb: step.cpu.broker_cpu_s_per_gb,
        };
        Ok((round, written_bytes as u64))
    }

    fn delete_topic(&mut self) -> Result<(), WarmUpError> {
        let Some(topic) = self.topic.take() else {
            return Ok(());
        };
        let delete = || -> Result<(), RunError> {
            let plan = self.case.plan()?;
            let _security = SecurityScope::enter(plan.security);
            let cluster = Cluster::connect(self.bootstrap)?;
            for name in run::topic_names(&topic, plan.topics) {
                cluster.delete_topic(&name)?;
            }
            Ok(())
        };
        delete().map_err(|source| WarmUpError::Delete { topic, source })
    }

    fn elapsed(&self) -> Duration {
        self.started.elapsed()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::Ordering::Relaxed;

    use super::*;

    const ROUND_BYTES: u64 = 1_000;

    /// A fake cluster that reaches the next of `rates` in each 5 s round. A round after the last rate fails.
    #[derive(Default)]
    struct Scripted {
        rates: Vec<f64>,
        rounds: usize,
        stored_bytes: u64,
        stored_bytes_max: u64,
    }

    impl Target for Scripted {
        fn round(&mut self) -> Result<(Round, u64), WarmUpError> {
            self.stored_bytes += ROUND_BYTES;
            self.stored_bytes_max = self.stored_bytes_max.max(self.stored_bytes);
            let rate = self.rates.get(self.rounds);
            self.rounds += 1;
            let round = Round {
                acked_mb_per_s: *rate.ok_or(WarmUpError::Round("the broker exited".to_owned()))?,
                broker_cpu_s_per_gb: None,
            };
            Ok((round, ROUND_BYTES))
        }

        fn delete_topic(&mut self) -> Result<(), WarmUpError> {
            self.stored_bytes = 0;
            Ok(())
        }

        fn elapsed(&self) -> Duration {
            Duration::from_secs(5 * self.rounds as u64)
        }
    }

    fn limits(min_s: u64, max_s: u64) -> WarmUpLimits {
        WarmUpLimits {
            min: Duration::from_secs(min_s),
            max: Duration::from_secs(max_s),
            round: Duration::from_secs(4),
            topic_bytes: 3 * ROUND_BYTES,
        }
    }

    fn warm(
        rates: impl IntoIterator<Item = f64>,
        limits: WarmUpLimits,
    ) -> (WarmUpReport, Scripted) {
        let mut target = Scripted {
            rates: rates.into_iter().collect(),
            ..Scripted::default()
        };
        let report = warm_target(&mut target, limits, &Interrupt::for_tests().0);
        (report, target)
    }

    #[test]
    fn a_warm_up_ends_once_it_is_steady_and_has_lasted_the_minimum() {
        for (limits, seconds) in [(limits(3, 180), 40.0), (limits(90, 60), 90.0)] {
            let (report, _) = warm([100.0; 50], limits);
            assert_eq!((report.seconds, report.is_unsteady()), (seconds, false));
        }
    }

    #[test]
    fn a_rate_that_keeps_rising_stops_at_the_maximum_and_is_reported_as_not_steady() {
        let (report, _) = warm((10..99).map(f64::from), limits(3, 100));
        let text = report.to_string();
        assert!(
            text.starts_with("warmed up for 100 s, NOT STEADY"),
            "{text}"
        );
        let json = serde_json::to_value(&report).expect("it serializes");
        assert_eq!(json["outcome"], "throughput_changing");
    }

    #[test]
    fn a_level_warm_up_is_not_steady_if_the_runs_have_another_throughput() {
        for (results, is_unsteady) in [
            (&[239.0, 240.0, 19.0][..], true),
            (&[5.0], true),
            (&[17.0, 21.0, 239.0], false),
            (&[], false),
        ] {
            let (mut report, _) = warm([18.0; 50], limits(3, 180));
            check_against(&mut report, results);
            assert_eq!(report.is_unsteady(), is_unsteady, "{results:?}");
        }
    }

    #[test]
    fn disk_usage_is_bounded_however_long_the_warm_up_lasts() {
        let (_, target) = warm([100.0; 200], limits(500, 500));
        assert_eq!(target.stored_bytes_max, 3 * ROUND_BYTES);
        assert_eq!(target.stored_bytes, 0);
    }

    #[test]
    fn a_failed_round_ends_the_warm_up_and_its_topic_is_deleted() {
        let (report, target) = warm([100.0], limits(3, 180));
        assert_eq!(report.failure.as_deref(), Some("the broker exited"));
        assert_eq!((report.rounds.len(), target.stored_bytes), (1, 0));
    }

    #[test]
    fn an_interrupt_ends_the_warm_up_without_a_failure() {
        let (interrupt, asked) = Interrupt::for_tests();
        asked.store(true, Relaxed);
        let mut target = Scripted::default();
        let report = warm_target(&mut target, limits(3, 180), &interrupt);
        assert_eq!(
            (report.outcome, report.failure),
            (Outcome::Interrupted, None)
        );
        assert_eq!(target.stored_bytes, 0);
    }

    #[test]
    fn extra_time_lengthens_a_warm_up_unless_it_is_skipped() {
        let extra = Duration::from_secs(60);
        assert_eq!(
            warm([100.0; 50], limits(5, 30).longer_by(extra)).0.seconds,
            65.0
        );
        assert!(limits(5, 0).longer_by(extra).skips());
    }
}
