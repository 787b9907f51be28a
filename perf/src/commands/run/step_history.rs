//! The history of a load step: per second and, if the step builds and drains a consumer backlog, per stage of that backlog.

use corelog_report::model::run::{BacklogReport, StageReport};

use super::backlog::BacklogWatch;
use super::step_backlogs::Backlogs;
use crate::kafka::client::quotas::Quotas;
use crate::load::live::Totals;
use crate::load::load_stage::LoadStage;
use crate::load::thread_group::Sample;
use crate::load::timeline::Timeline;
use crate::probe::histogram::LatencyHistogram;

/// Fewer samples can all fall into ordinary sends.
const NETWORK_SAMPLES_MIN: usize = 4;

/// The history that the main thread records while the load runs.
pub struct StepHistory {
    pub timeline: Timeline,
    pub backlog: Option<BacklogWatch>,
    pub backlogs: Backlogs,
    /// For each second in which the producers were pressed: whether they waited for the network.
    pub network_waits: Vec<bool>,
    /// The quotas that applied, each with its seconds since the start of the step.
    pub quotas: Vec<(f64, Quotas)>,
    message_bytes: u64,
    stages: Vec<StageSamples>,
    last_ns: u64,
    last: Totals,
}

/// The accumulated samples of one `LoadStage`.
struct StageSamples {
    stage: LoadStage,
    begin_ns: u64,
    end_ns: u64,
    acked_bytes: u64,
    consumed_bytes: u64,
    replayed_bytes: u64,
    latency: LatencyHistogram,
}

impl StepHistory {
    pub fn new(
        timeline: Timeline,
        backlog: Option<BacklogWatch>,
        backlogs: Backlogs,
        message_bytes: u64,
    ) -> Self {
        Self {
            timeline,
            backlog,
            backlogs,
            network_waits: Vec::new(),
            quotas: Vec::new(),
            message_bytes,
            stages: Vec::new(),
            last_ns: 0,
            last: Totals::default(),
        }
    }

    pub fn add(&mut self, sample: &Sample) {
        let count = self.timeline.seconds.len();
        self.timeline.add(sample);
        if let Some(second) = self.timeline.seconds.get(count) {
            self.backlogs.add(second, &sample.totals);
        }
        if self.backlog.is_some() {
            self.add_to_stage(sample);
        }
        (self.last_ns, self.last) = (sample.elapsed_ns, sample.totals);
    }

    fn add_to_stage(&mut self, sample: &Sample) {
        let stage = sample.stage;
        if self.stages.last().is_none_or(|last| last.stage != stage) {
            self.stages.push(StageSamples {
                stage,
                begin_ns: self.last_ns,
                end_ns: self.last_ns,
                acked_bytes: 0,
                consumed_bytes: 0,
                replayed_bytes: 0,
                latency: LatencyHistogram::new(),
            });
        }
        let samples = self.stages.last_mut().expect("one was just begun");
        let (now, last) = (&sample.totals, &self.last);
        samples.end_ns = sample.elapsed_ns;
        samples.acked_bytes += now.acked_bytes - last.acked_bytes;
        samples.consumed_bytes += now.consumed_bytes - last.consumed_bytes;
        samples.replayed_bytes += now.replayed_bytes - last.replayed_bytes;
        samples.latency.merge(&sample.latency);
    }

    /// The share of the sampled seconds in which the producers waited for the network.
    pub fn network_waiting_share(&self) -> Option<f64> {
        let waits = self.network_waits.iter().filter(|waited| **waited).count();
        let count = self.network_waits.len();
        (count >= NETWORK_SAMPLES_MIN).then(|| waits as f64 / count as f64)
    }

    /// Describes the backlog's current size for the progress bar.
    pub fn unread(&self) -> Option<String> {
        let backlog = self.backlog.as_ref()?;
        match backlog.stage() {
            stage @ (LoadStage::Building | LoadStage::Draining) => {
                let gb = |records: u64| (records * self.message_bytes) as f64 / 1e9;
                let unread_gb = gb(backlog.unread_records(&self.last));
                let (name, asked_gb) = (stage.name(), gb(backlog.size_records()));
                Some(format!(", {name} {unread_gb:.2} of {asked_gb:.2} GB"))
            }
            _ => None,
        }
    }

    /// Builds the report on building and draining the consumer backlog. None if the step has no backlog.
    pub fn backlog_report(&self) -> Option<BacklogReport> {
        let backlog = self.backlog.as_ref()?;
        let outcome = backlog.outcome;
        let gb = |records: u64| (records * self.message_bytes) as f64 / 1e9;
        let seconds = |ns: u64| ns as f64 / 1e9;
        let stages: Vec<_> = self.measured().map(StageSamples::report).collect();
        let draining = stages.iter().find(|it| it.stage == LoadStage::Draining);
        Some(BacklogReport {
            asked_gb: gb(backlog.size_records()),
            built_gb: outcome.built_records.map(gb),
            build_s: outcome.build_ns.map(seconds),
            drain_s: outcome.drain_ns.map(seconds),
            drain_mb_per_s: draining.map(|it| it.consumed_mb_per_s),
            given_up_gb: outcome.given_up_records.map(gb),
            stages,
        })
    }

    /// The name, duration and latencies of each stage of the backlog.
    pub fn stage_latencies(&self) -> Vec<(&'static str, f64, LatencyHistogram)> {
        self.measured()
            .map(|it| (it.stage.name(), it.seconds(), it.latency.clone()))
            .collect()
    }

    fn measured(&self) -> impl Iterator<Item = &StageSamples> {
        let of_backlog = |stage| {
            matches!(
                stage,
                LoadStage::Building | LoadStage::Draining | LoadStage::Drained
            )
        };
        self.stages
            .iter()
            .filter(move |samples| of_backlog(samples.stage))
    }
}

impl StageSamples {
    fn seconds(&self) -> f64 {
        self.end_ns.saturating_sub(self.begin_ns) as f64 / 1e9
    }

    fn report(&self) -> StageReport {
        let mb_per_s = |bytes: u64| bytes as f64 / 1e6 / self.seconds().max(1e-9);
        StageReport {
            stage: self.stage,
            at_s: self.begin_ns as f64 / 1e9,
            seconds: self.seconds(),
            acked_mb_per_s: mb_per_s(self.acked_bytes),
            consumed_mb_per_s: mb_per_s(self.consumed_bytes),
            replay_mb_per_s: (self.replayed_bytes > 0).then(|| mb_per_s(self.replayed_bytes)),
            publish_latency: self.latency.summary(),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::load::live::Live;
    use crate::setup::workload::Backlog;

    #[test]
    fn each_stage_has_its_own_rate_and_latency() {
        let backlog = Backlog {
            bytes: 1_000_000,
            drain_ratio: 1.0,
        };
        let watch = BacklogWatch::new(backlog, 100, 1, Duration::ZERO, Duration::ZERO);
        let mut history = StepHistory::new(
            Timeline::new(Vec::new(), 100.0),
            Some(watch),
            Backlogs::new(100.0, None),
            100,
        );
        let live = Live::default();
        let seconds = [
            (1, LoadStage::Steady, 1),
            (2, LoadStage::Building, 10),
            (4, LoadStage::Building, 20),
            (5, LoadStage::Draining, 300),
            (6, LoadStage::Ending, 4000),
        ];
        for (at_s, stage, latency_ms) in seconds {
            Live::add(&live.acked_bytes, 1_000_000);
            let mut latency = LatencyHistogram::new();
            latency.record_ns(latency_ms * 1_000_000);
            live.publish(&mut latency);
            live.enter(stage);
            history.add(&Sample::take(0, at_s * 1_000_000_000, &live));
        }
        let report = history.backlog_report().expect("there is a backlog");
        let stages: Vec<_> = report
            .stages
            .iter()
            .map(|it| {
                let latency = it.publish_latency.expect("it was measured");
                (it.stage, it.seconds, it.acked_mb_per_s, latency.count)
            })
            .collect();
        let expected = [
            (LoadStage::Building, 3.0, 2.0 / 3.0, 2),
            (LoadStage::Draining, 1.0, 1.0, 1),
        ];
        assert_eq!(stages, expected);
    }
}
