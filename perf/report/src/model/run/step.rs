//! The results of one load step.

use std::collections::BTreeMap;
use std::fmt;

use corelog_perf_engine::load::consumer::group::Consumption;
use corelog_perf_engine::load::live::Failures;
use corelog_perf_engine::load::load_stage::LoadStage;
use corelog_perf_engine::load::producer::transactions::TransactionResult;
use corelog_perf_engine::load::timeline::Second;
use corelog_perf_engine::plural::counted;
use corelog_perf_engine::probe::histogram::LatencySummary;
use serde::{Deserialize, Serialize};

use super::{CpuReport, Limit, NetworkReport, Sustainability, WorkerStepReport};
use crate::notation::number;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Loop {
    /// Records are sent on a fixed schedule, so latency includes all queueing delay.
    #[default]
    Open,
    /// Each request waits for an earlier response. Latency then hides queueing delay, so only the rate is meaningful.
    Closed,
}

/// The results of one load step: a period of load at one offered rate.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct StepReport {
    /// The offered rate as it is shown, such as `max` or `10.0 MB/s`.
    pub rate: String,
    pub load: Loop,
    /// The length of the measured window, without the warm-up.
    pub seconds: f64,
    /// The rate that the producers were scheduled to send. None in a closed loop, which sends as fast as the broker responds.
    pub offered_mb_per_s: Option<f64>,
    pub sent_mb_per_s: f64,
    /// The rate of whole Produce requests after compression, including keys, headers and framing.
    pub wire_mb_per_s: f64,
    pub produce_requests_per_s: f64,
    pub acked_mb_per_s: f64,
    pub sent_records_per_s: f64,
    pub acked_records_per_s: f64,
    pub consumed_mb_per_s: f64,
    /// Fetch responses per second, including empty responses.
    pub fetches_per_s: f64,
    pub sustainability: Sustainability,
    /// The time from a record's scheduled send to its ack, for records scheduled within the measured window.
    pub publish_latency: Option<LatencySummary>,
    /// The time from the intended send until a consumer receives the record.
    pub end_to_end_latency: Option<LatencySummary>,
    /// The share of the window's records that the consumers received. Their latency leaves out the rest.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub end_to_end_share: Option<f64>,
    /// The largest error of the end-to-end latency if producers and consumers use different clocks. Absent with a single clock.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub end_to_end_uncertainty_ms: Option<f64>,
    /// Absent without consumer groups.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub groups: Option<GroupsReport>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub transactions: Option<TransactionsReport>,
    pub generator: GeneratorReport,
    /// Failed records by Kafka error name or other cause, including the warm-up.
    pub errors: BTreeMap<String, u64>,
    pub consumer_errors: BTreeMap<String, u64>,
    /// Offsets that the broker deleted before a consumer reached them, over all subscriptions.
    pub consumer_missed_records: u64,
    /// Requests that consumers repeated while a leader or coordinator moved.
    pub consumer_retries: BTreeMap<String, u64>,
    /// Retried records, by cause.
    pub resent: BTreeMap<String, u64>,
    /// Records that were due in the window but never sent, because the broker did not keep up.
    pub unsent_records: u64,
    /// The rate of the `--replay-consumers`, which re-read old records during the load, counted in stored batch bytes. Absent without them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replay_mb_per_s: Option<f64>,
    /// How often a replay consumer reached the log end.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replay_passes: Option<u64>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub replay_errors: BTreeMap<String, u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub backlog: Option<BacklogReport>,
    pub cpu: CpuReport,
    pub limit: Option<Limit>,
    /// The bytes that all brokers wrote to disk per acknowledged payload byte, including all replicas. None if the disk writes are unknown.
    pub write_amplification: Option<f64>,
    /// With `--write-factor-dir`: bytes that the device wrote per replica and acked payload byte, warm-up and final sync included.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub write_factor: Option<f64>,
    /// The share of the acknowledged records, warm-up included, that the busiest partition got.
    pub busiest_partition_share: f64,
    /// The trials of `--saturate`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub more_load: Vec<MoreLoad>,
    pub network: NetworkReport,
    /// The periods without acks or with errors.
    pub outages: Vec<Outage>,
    /// A slow start within the measured window, which means that the warm-up was too short. Absent if there was none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ramp: Option<Ramp>,
    /// Each worker's part of the step. Empty without workers.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub workers: Vec<WorkerStepReport>,
    pub timeline: Vec<Second>,
}

impl StepReport {
    /// None in reports that are older than this verdict.
    pub fn verdict(&self) -> Option<&Sustainability> {
        let verdict = &self.sustainability;
        (verdict.sustainable || !verdict.reasons.is_empty()).then_some(verdict)
    }

    /// Whether the end-to-end latency leaves out so many records that it is only a lower bound.
    pub fn lacks_received_records(&self) -> bool {
        self.end_to_end_share
            .is_some_and(|share| share < RECEIVED_SHARE_MIN)
    }

    /// The rate to plan with: the sustainable rate, or the acknowledged rate if that is unknown.
    pub fn lasting_mb_per_s(&self) -> f64 {
        let lasting = self.sustainability.sustainable_mb_per_s;
        lasting.unwrap_or(self.acked_mb_per_s)
    }
}

/// The results of building and draining a consumer backlog. Sizes are GB of payload, summed over all subscriptions.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct BacklogReport {
    pub asked_gb: f64,
    /// The backlog's size when the consumers resumed. None if it never reached the requested size.
    pub built_gb: Option<f64>,
    pub build_s: Option<f64>,
    /// How long the consumers took to drain the backlog. None if they did not finish.
    pub drain_s: Option<f64>,
    /// The consumers' rate during the drain, including the records that were produced meanwhile.
    pub drain_mb_per_s: Option<f64>,
    /// The backlog's size when the step gave up, because building or draining it would have taken more than a day.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub given_up_gb: Option<f64>,
    #[serde(rename = "stretches")]
    pub stages: Vec<StageReport>,
}

/// One stage of a step with a backlog: building, draining or drained.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct StageReport {
    pub stage: LoadStage,
    /// When the stage began, in seconds since the start of the load step, including its warm-up.
    pub at_s: f64,
    pub seconds: f64,
    pub acked_mb_per_s: f64,
    pub consumed_mb_per_s: f64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replay_mb_per_s: Option<f64>,
    /// The time from the intended send to the ack, for the acks that arrived in this stage.
    pub publish_latency: Option<LatencySummary>,
}

/// How well the load generator kept its schedule.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct GeneratorReport {
    /// Per request: the time from when it was due and could be sent until the send began.
    pub lag: Option<LatencySummary>,
    /// Per record: the time from the intended send to the actual send, including the wait for the broker.
    pub send_delay: Option<LatencySummary>,
    /// False if the generator's own lag would distort the latencies.
    pub valid: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// Advice on how to reduce the generator's lag, if `valid` is false.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub advice: Option<String>,
}

impl Default for GeneratorReport {
    fn default() -> Self {
        Self {
            lag: None,
            send_delay: None,
            valid: true,
            reason: None,
            advice: None,
        }
    }
}

/// The results of all groups together.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct GroupsReport {
    pub groups: usize,
    pub members: usize,
    /// The fewest and the most partitions that a group member was assigned at the end of the step.
    pub partitions_per_member_min: usize,
    pub partitions_per_member_max: usize,
    /// The number of rebalances during the load, counted as new group generations and summed over all groups.
    pub rebalances: u64,
    /// The time from giving up partitions in a rebalance to reading again.
    pub rebalance_pause: Option<LatencySummary>,
    /// Acknowledged OffsetCommit requests.
    pub commits: u64,
    pub commit_latency: Option<LatencySummary>,
    /// Whether the groups received every record in the log. None if the log end offsets are unknown.
    pub consumption: Option<Consumption>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct TransactionsReport {
    pub commits_per_s: f64,
    pub aborts_per_s: f64,
    /// From the EndTxn request to its response.
    pub commit_latency: Option<LatencySummary>,
    /// From a committed transaction's first request to its EndTxn response.
    pub duration: Option<LatencySummary>,
}

impl TransactionsReport {
    pub fn of(measured: &TransactionResult, seconds: f64) -> Self {
        let per_s = |count: u64| count as f64 / seconds.max(1e-9);
        Self {
            commits_per_s: per_s(measured.commit_latency.inner().len()),
            aborts_per_s: per_s(measured.aborts),
            commit_latency: measured.commit_latency.summary(),
            duration: measured.duration.summary(),
        }
    }
}

impl fmt::Display for TransactionsReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} commits/s, {} aborts/s",
            number(self.commits_per_s),
            number(self.aborts_per_s)
        )?;
        match self.commit_latency.as_ref().zip(self.duration.as_ref()) {
            Some((latency, duration)) => write!(
                f,
                "; commit p50 {} ms, p99 {} ms; whole transaction p50 {} ms",
                number(latency.p50_ms),
                number(latency.p99_ms),
                number(duration.p50_ms)
            ),
            None => Ok(()),
        }
    }
}

/// An outage within a step. It includes the errors of every second that it overlaps.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Outage {
    /// Seconds since the start of the load step, including its warm-up.
    pub start_s: f64,
    pub seconds: f64,
    /// False if errors occurred but acks continued.
    pub acks_stopped: bool,
    /// False if the step ended before acks resumed.
    pub ended: bool,
    #[serde(flatten)]
    pub failures: Failures,
}

impl Outage {
    pub fn end_s(&self) -> f64 {
        self.start_s + self.seconds
    }
}

impl fmt::Display for Outage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (seconds, start_s) = (self.seconds, self.start_s);
        match (self.acks_stopped, self.ended) {
            (true, true) => write!(f, "acks stopped for {seconds:.1} s at {start_s:.1} s")?,
            (true, false) => write!(
                f,
                "acks stopped at {start_s:.1} s and had not resumed {seconds:.1} s later"
            )?,
            (false, _) => write!(
                f,
                "errors for {seconds:.1} s at {start_s:.1} s, while acks continued"
            )?,
        }
        let mut before = ": ";
        for (counts, what) in [
            (&self.failures.errors, "failed record"),
            (&self.failures.resent, "retried record"),
            (&self.failures.consumer_errors, "consumer error"),
        ] {
            for (name, count) in counts {
                write!(f, "{before}{} ({name})", counted(count, what))?;
                before = ", ";
            }
        }
        Ok(())
    }
}

/// A slow start within a step's measured window.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Ramp {
    pub seconds: f64,
    /// The acknowledged rate during the ramp, and after it.
    pub mb_per_s: f64,
    pub later_mb_per_s: f64,
    /// The warm-up time that would have covered the ramp.
    pub warmup_s: f64,
}

impl fmt::Display for Ramp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            seconds,
            mb_per_s,
            later_mb_per_s,
            warmup_s,
        } = self;
        write!(
            f,
            "throughput was still rising during the measurement: {mb_per_s:.0} MB/s for {seconds:.0} s, then \
             {later_mb_per_s:.0} MB/s. The results include both; --warmup {warmup_s:.0}s would exclude the rise"
        )
    }
}

/// A rate has risen if it exceeds every earlier rate by this factor.
const RISE_MIN: f64 = 1.1;

#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct MoreLoad {
    pub producers: u64,
    pub acked_mb_per_s: f64,
    /// False if the load generator or other work on the machine limited the trial.
    pub waited_for_broker: bool,
}

impl MoreLoad {
    /// The highest rate, if the last trial shows that more load does not raise it.
    pub fn plateau_mb_per_s(step_mb_per_s: f64, trials: &[Self]) -> Option<f64> {
        let (last, earlier) = trials.split_last()?;
        let highest = earlier
            .iter()
            .map(|trial| trial.acked_mb_per_s)
            .fold(step_mb_per_s, f64::max);
        (last.waited_for_broker && last.acked_mb_per_s < RISE_MIN * highest).then_some(highest)
    }
}

/// The end-to-end latency counts if it covers this share of the records.
const RECEIVED_SHARE_MIN: f64 = 0.99;
