//! The report of a run, as it is written to JSON. `perf/REPORT.md` documents every field; a change of meaning
//! raises the version.

mod backlog;
mod baseline_lines;
mod classes;
mod deletion;
mod failed_conditions;
mod files;
mod groups;
mod headline;
mod limit;
mod page;
mod promise;
pub mod provenance;
#[cfg(test)]
pub mod sample;
mod search;
mod settings;
mod stored;
mod summary;
mod sustainability;
pub mod transactions;
mod workers;
mod workloads;

pub use baseline_lines::BaselineLines;
pub use classes::ClassReport;
pub use deletion::Verifier;
pub use files::{
    OccupiedError, RawHistogram, WriteError, check_free, default_directory, make_directory,
    write_directory, write_files, write_json, write_text,
};
pub use groups::GroupsReport;
pub use headline::Headline;
pub use limit::{Limit, LimitKind, MoreLoad};
pub use promise::{promise, syncs_before_ack};
pub use search::{SearchReport, TryKind, TryReport};
pub use stored::{Schema, StoredError, StoredReport};
pub use summary::{number, text};
#[cfg(test)]
pub use sustainability::Reason;
pub use sustainability::{
    Backlog, Evidence, FETCH_QUOTA, Level, PRODUCE_QUOTA, Quota, ReasonKind, Replication,
    Sustainability,
};
pub use workers::{ClockReport, WorkerReport, WorkerStepReport};
pub use workloads::workloads_text;

use std::collections::BTreeMap;

use serde::Serialize;

use crate::baseline::Baseline;
use crate::baseline::sustained::SustainedWrite;
use crate::input::quantity::Rate;
use crate::input::replay_from::ReplayFrom;
use crate::load::audit::{AuditFindings, Retention};
use crate::load::consumer::group::Consumption;
use crate::load::keys::KeyDistributor;
use crate::load::load_stage::LoadStage;
use crate::load::size_mix::SizeMix;
use crate::load::timeline::Second;
use crate::probe::cpu::{CpuUse, InterfaceBytes, MachineShare};
use crate::probe::histogram::LatencySummary;
use crate::results::outage::Outage;
use crate::results::ramp::Ramp;
use crate::results::report::provenance::Provenance;

pub const SCHEMA: &str = "corelog-perf-report";
pub const SCHEMA_VERSION: u32 = 1;

#[derive(Clone, Debug, Serialize)]
pub struct Report {
    pub schema: &'static str,
    pub schema_version: u32,
    /// False if the run ended early. The values that are present are still valid.
    pub complete: bool,
    /// The error, if one ended the run early.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failure: Option<String>,
    pub provenance: Provenance,
    pub workload: WorkloadReport,
    pub baseline_before: Option<Baseline>,
    pub baseline_after: Option<Baseline>,
    /// The disk's sustained write rate without a broker, measured if `--baseline-write` is set.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub baseline_write: Option<SustainedWrite>,
    pub steps: Vec<StepReport>,
    /// Present only for a rate search.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub search: Option<SearchReport>,
    pub reads: Vec<ReadReport>,
    pub audit: AuditReport,
    /// The main results, each compared with what the machine achieved without a broker in the same run.
    pub headline: Headline,
    /// The bottleneck at the highest rate. `with_limits` fills in this field and the `limit` of each step.
    pub limit: Option<Limit>,
    /// Each way in which the run met a condition of `--fail-on`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub failed_conditions: Vec<String>,
}

/// The settings of the load. Fields use the OpenMessaging Benchmark's names where it has them.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct WorkloadReport {
    pub name: String,
    pub topic: String,
    pub topics: u32,
    pub partitions_per_topic: u32,
    /// With classes, the other fields are means, or those of the busiest class.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub classes: Vec<ClassReport>,
    pub replication_factor: u16,
    /// The record size in bytes. With a size distribution, this is the distribution's rounded mean.
    pub message_size: usize,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub message_size_distribution: Option<SizeMix>,
    pub payload: String,
    pub key_distributor: KeyDistributor,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key_count: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub zipf_exponent: Option<f64>,
    pub producers_per_topic: u32,
    pub subscriptions_per_topic: u32,
    pub consumer_per_subscription: u32,
    /// How consumers got their partitions: `fixed` (manual assignment), or the assignor of their consumer group.
    pub consumer_assignment: &'static str,
    /// `classic` or `consumer`; None without groups.
    pub group_protocol: Option<&'static str>,
    pub warmup_seconds: f64,
    pub test_duration_seconds: f64,
    /// The requested rate of each load step, or a description of the rate search.
    pub producer_rates: Vec<String>,
    /// The consumer backlog to build, in 2^30 bytes of payload summed over all subscriptions, as the OpenMessaging Benchmark counts it.
    #[serde(
        rename = "consumerBacklogSizeGB",
        skip_serializing_if = "Option::is_none"
    )]
    pub consumer_backlog_size_gb: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub backlog_drain_ratio: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replay_consumers: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replay_from: Option<ReplayFrom>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replay_once: Option<bool>,
    /// The name of the OpenMessaging Benchmark driver (a file of client configs). Absent without a driver file.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub driver: Option<String>,
    /// The properties from `--command-config` and `--command-property` that the run applied. `rerun` applies them again.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub command_properties: BTreeMap<String, String>,
    /// The warnings and notes about settings of the user's files that the run did not follow.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub ignored_settings: Vec<String>,
    pub producer_config: BTreeMap<String, String>,
    pub consumer_config: BTreeMap<String, String>,
    pub topic_config: BTreeMap<String, String>,
    pub durability: Durability,
}

/// The settings that decide how durable an acknowledged record is. Runs that differ in them are not comparable.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Durability {
    pub acks: i16,
    pub replication_factor: u16,
    pub min_insync_replicas: Option<String>,
    pub flush_messages: Option<String>,
    pub flush_ms: Option<String>,
    /// Whether an ack waits for an fdatasync. None if the broker's configs do not show it.
    pub synced_before_ack: Option<bool>,
}

impl Durability {
    pub fn shown_acks(&self) -> String {
        shown_config("acks", &self.acks.to_string()).to_owned()
    }
}

/// A config's value for text and HTML, which say `acks=all` where JSON has -1.
pub fn shown_config<'a>(name: &str, value: &'a str) -> &'a str {
    match (name, value) {
        ("acks", "-1") => "all",
        _ => value,
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Loop {
    /// Records are sent on a fixed schedule, so latency includes all queueing delay.
    Open,
    /// Each request waits for an earlier response. Latency then hides queueing delay, so only the rate is meaningful.
    Closed,
}

/// The results of one load step: a period of load at one offered rate.
#[derive(Clone, Debug, Serialize)]
pub struct StepReport {
    pub rate: Rate,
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
    pub transactions: Option<transactions::TransactionsReport>,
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
    /// The rate to plan with: the sustainable rate, or the acknowledged rate if that is unknown.
    pub fn lasting_mb_per_s(&self) -> f64 {
        let lasting = self.sustainability.sustainable_mb_per_s;
        lasting.unwrap_or(self.acked_mb_per_s)
    }
}

/// The results of building and draining a consumer backlog. Sizes are GB of payload, summed over all subscriptions.
#[derive(Clone, Debug, Serialize)]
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
#[derive(Clone, Debug, Serialize)]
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
#[derive(Clone, Debug, Serialize)]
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

/// The CPU use during a step or read.
#[derive(Clone, Debug, Serialize)]
pub struct CpuReport {
    /// The payload that was transferred. The CPU times are divided by it to get the per-GB values.
    pub payload_gb: f64,
    /// None unless every broker has a local process or a metrics page.
    pub broker_cpu_s_per_gb: Option<f64>,
    /// With workers, this covers all workers together.
    pub client_cpu_s_per_gb: Option<f64>,
    /// The sum over all brokers. None if any broker could not be measured.
    pub broker: Option<CpuUse>,
    pub brokers: Vec<BrokerUse>,
    /// None with workers, which each report their own use.
    pub client: Option<CpuUse>,
    pub machine: MachineShare,
}

/// One broker's resource use.
#[derive(Clone, Debug, Serialize)]
pub struct BrokerUse {
    /// Where the measurement came from: the broker's process, or the URL of its metrics endpoint.
    pub source: String,
    /// Whether this entry counts in the brokers' total. False for the metrics endpoint of a broker whose process is also measured.
    pub in_sum: bool,
    /// The reason why `used` is absent.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub not_measured: Option<String>,
    #[serde(flatten)]
    pub used: Option<CpuUse>,
}

/// Bytes that the load moved.
#[derive(Clone, Debug, Default, Serialize)]
pub struct NetworkReport {
    /// The bytes on this program's sockets to brokers, without TCP and IP headers.
    pub client_sent_bytes: u64,
    pub client_received_bytes: u64,
    /// All traffic on the bootstrap connection's network interface in the same period.
    pub interface: Option<InterfaceBytes>,
    /// The share of the seconds in which sent bytes waited for the network. Sampled only while this
    /// process's producers send as fast as they can.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub waiting_share: Option<f64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum ReadKind {
    /// Reads the newest records repeatedly, from memory.
    Recent,
    /// Reads from the start of the log.
    Backlog,
    /// Reads an existing topic repeatedly, from a start position to its end.
    Replay,
}

impl ReadKind {
    pub fn name(self) -> &'static str {
        match self {
            Self::Recent => "recent",
            Self::Backlog => "backlog",
            Self::Replay => "replay",
        }
    }
}

#[derive(Clone, Debug, Serialize)]
pub struct ReadReport {
    pub kind: ReadKind,
    pub seconds: f64,
    pub records: u64,
    pub mb_per_s: f64,
    pub fetches: u64,
    /// Whether the read benchmark reached the log end before its time was up.
    pub reached_end: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failure: Option<String>,
    /// Present only for `ReadKind::Replay`, whose rate counts stored batch bytes instead of payload.
    #[serde(flatten, skip_serializing_if = "Option::is_none")]
    pub replay: Option<ReplayReport>,
    pub cpu: CpuReport,
    pub network: NetworkReport,
}

/// The results that are specific to a replay.
#[derive(Clone, Debug, Serialize)]
pub struct ReplayReport {
    pub from: ReplayFrom,
    /// How often a reader reached the log end, summed over all readers.
    pub passes: u64,
    pub errors: BTreeMap<String, u64>,
    pub timeline: Vec<ReplaySecond>,
}

#[derive(Clone, Copy, Debug, Serialize)]
pub struct ReplaySecond {
    /// Seconds since the replay began, including its warm-up.
    pub at_s: f64,
    pub seconds: f64,
    pub mb_per_s: f64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, serde::Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum AuditOutcome {
    Passed,
    Failed,
    NotRun,
    /// The audit began but did not finish, so it proves nothing.
    Incomplete,
}

#[derive(Clone, Debug, Serialize)]
pub struct AuditReport {
    /// `full`, `watermark` or `off`.
    pub mode: &'static str,
    pub outcome: AuditOutcome,
    pub records_acked: u64,
    /// How far the log end offsets advanced during the run, in total.
    pub offsets_advanced: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failure: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub findings: Option<AuditFindings>,
    /// Whether each group received every record, over all steps. Absent without groups, or if it is unknown.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub consumption: Option<Consumption>,
    /// The lowest retention limits among the run's topics. Present only if `mode` is `full`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub retention: Option<Retention>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub verified_during_load_by: Option<Verifier>,
}
