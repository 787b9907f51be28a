//! The results of the full-load runs.

use corelog_perf_engine::kafka::client::failure::Failure;
use corelog_perf_engine::probe::cpu::CpuUse;
use serde::{Deserialize, Serialize};

use super::{REFERENCE_BROKER_BYTES_PER_S, REFERENCE_BROKERS, REFERENCE_BYTES_PER_S};
use crate::model::run::{AuditOutcome, Limit, ReasonKind, Report, StepReport, Sustainability};

/// A run of an older report has no verdict. It has kept up if it reached this share of its rate.
const CARRIED_SHARE_MIN: f64 = 0.99;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct FullLoad {
    pub brokers: usize,
    /// The produce rate that was offered to the whole cluster.
    pub bytes_per_s: f64,
    pub shares_disk: bool,
    /// The machine's core count, if one machine ran all brokers and the load generator.
    pub shared_cores: Option<usize>,
    pub runs: Vec<FullLoadRun>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct FullLoadRun {
    pub batches: Batches,
    pub seconds: f64,
    pub acked_bytes_per_s: f64,
    pub consumed_bytes_per_s: f64,
    /// The fraction of the offered rate that was acknowledged and consumed, and can last. At most
    /// 1.
    pub share: f64,
    /// None in older reports.
    pub sustainability: Option<Sustainability>,
    pub request_bytes: f64,
    pub ack_p99_ms: Option<f64>,
    pub failed_records: u64,
    pub audit: Audit,
    pub limit: Option<Limit>,
    pub broker: BrokerUse,
    /// The broker counts that `corelog-perf size` gives for 1 GB/s, with this run's write factor (write amplification) and disks of 500 MB/s.
    pub sized: Option<BrokerCounts>,
    pub argv: Vec<String>,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Audit {
    pub outcome: AuditOutcome,
    pub records_acked: u64,
    pub records_verified: u64,
    /// The records that retention deleted, whether or not they were verified first.
    pub records_deleted: u64,
}

/// For each resource, the highest use by any one broker. Rates are in bytes per second.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct BrokerUse {
    pub disk_writes: f64,
    pub network_in: f64,
    pub network_out: f64,
    /// The CPU use in cores.
    pub cpu: f64,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct BrokerCounts {
    pub at_full: u64,
    pub at_headroom_one_lost: u64,
    /// What `size` recommends in three racks. The other counts are for one rack. None in older
    /// reports.
    pub to_buy: Option<u64>,
}

impl FullLoadRun {
    /// Extracts the results from a run's report. None if the run ended before its load began.
    pub fn of(batches: Batches, report: &Report) -> Option<Self> {
        let step = report.steps.first()?;
        // Take the maximum per counter, because a local broker is listed twice: only its metrics page has the network bytes, and only its
        // /proc counters include the writes through the page cache.
        let highest = |read: fn(&CpuUse) -> f64| {
            let brokers = step.cpu.brokers.iter().flat_map(|broker| &broker.used);
            brokers.map(read).fold(0.0, f64::max) / step.seconds
        };
        let reached_mb_per_s = step.lasting_mb_per_s().min(step.consumed_mb_per_s);
        let findings = report.audit.findings.clone().unwrap_or_default();
        Some(Self {
            batches,
            seconds: step.seconds,
            acked_bytes_per_s: 1e6 * step.acked_mb_per_s,
            consumed_bytes_per_s: 1e6 * step.consumed_mb_per_s,
            share: (reached_mb_per_s / step.offered_mb_per_s?).min(1.0),
            sustainability: Some(step.sustainability.clone()),
            request_bytes: 1e6 * step.wire_mb_per_s / step.produce_requests_per_s.max(1e-9),
            ack_p99_ms: step.publish_latency.map(|latency| latency.p99_ms),
            failed_records: failed_records(step),
            audit: Audit {
                outcome: report.audit.outcome,
                records_acked: report.audit.records_acked,
                records_verified: findings.records_verified,
                records_deleted: findings.records_verified_before_deletion
                    + findings.records_deleted_unverified,
            },
            limit: step.limit.clone(),
            broker: BrokerUse {
                disk_writes: highest(|used| total([used.disk_written_bytes])),
                network_in: highest(|used| {
                    total([used.network_received_bytes, used.replication_received_bytes])
                }),
                network_out: highest(|used| {
                    total([used.network_sent_bytes, used.replication_sent_bytes])
                }),
                cpu: highest(|used| used.cpu_s),
            },
            sized: None,
            argv: report.provenance.argv.clone(),
        })
    }

    pub fn has_reached_rate(&self) -> bool {
        match &self.sustainability {
            Some(verdict) => shortfall(verdict).is_none(),
            None => self.share >= CARRIED_SHARE_MIN,
        }
    }

    pub fn is_carried(&self) -> bool {
        self.has_reached_rate()
            && self.failed_records == 0
            && self.audit.outcome == AuditOutcome::Passed
            && self.audit.records_verified >= self.audit.records_acked
    }

    /// Extrapolates the busiest broker's resource use linearly to the full load, which is one broker's share of 1 GB/s on six brokers.
    /// None if nothing was acknowledged.
    pub fn broker_at_full_load(&self, brokers: usize) -> Option<BrokerUse> {
        let acked_by_broker = self.acked_bytes_per_s / brokers as f64;
        let factor = REFERENCE_BYTES_PER_S / REFERENCE_BROKERS / acked_by_broker;
        factor.is_finite().then(|| self.broker.times(factor))
    }

    /// Bytes that the busiest broker writes for each payload byte that it stores.
    pub fn write_factor(&self, brokers: usize) -> Option<f64> {
        Some(self.broker_at_full_load(brokers)?.disk_writes / REFERENCE_BROKER_BYTES_PER_S)
    }
}

impl BrokerUse {
    pub fn times(self, factor: f64) -> Self {
        Self {
            disk_writes: factor * self.disk_writes,
            network_in: factor * self.network_in,
            network_out: factor * self.network_out,
            cpu: factor * self.cpu,
        }
    }
}

/// The number of failed records. If the producers were behind schedule, they were still sending when the run ended, so the requests left
/// unanswered then are not counted: they say nothing about the brokers.
fn failed_records(step: &StepReport) -> u64 {
    let cut_off = (step.unsent_records > 0).then(|| Failure::NeverAnswered.to_string());
    let errors = step.errors.iter();
    let errors = errors.filter(|(name, _)| Some(*name) != cut_off.as_ref());
    errors.map(|(_, count)| count).sum()
}

fn total<const N: usize>(counters: [Option<u64>; N]) -> f64 {
    counters.into_iter().flatten().sum::<u64>() as f64
}

/// The topic's `retention.bytes`. At the full rate, a partition retains 3 s of data, which is how far the consumer may lag.
pub const RETENTION_BYTES: u64 = 128 << 20;

pub const SEGMENT_BYTES: u64 = 32 << 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Batches {
    Large,
    Java,
}

impl Batches {
    pub const ALL: [Self; 2] = [Self::Large, Self::Java];

    /// The name of this batch size's topic (without `--topic-prefix`) and of its run's report.
    pub fn label(self) -> &'static str {
        match self {
            Self::Large => "full-load-large",
            Self::Java => "full-load-java",
        }
    }

    pub fn name(self) -> &'static str {
        match self {
            Self::Large => "large batches",
            Self::Java => "default Java batches",
        }
    }

    /// `batch.size`, `linger.ms` and `max.request.size`.
    pub fn producer_config(self) -> (u64, u64, u64) {
        match self {
            Self::Large => (1_000_000, 20, 1 << 20),
            Self::Java => (16 << 10, 5, 1 << 20),
        }
    }
}

/// Why the rate cannot last. None if the cluster kept up.
///
/// Two reasons do not count. `reproduce` judges failed records itself. And all its loads have
/// `acks=all`, so replicas fall behind only because it kills their brokers.
pub fn shortfall(verdict: &Sustainability) -> Option<String> {
    let texts = verdict.reasons.iter().filter_map(|reason| {
        let counts = !matches!(
            reason.kind,
            ReasonKind::Errors | ReasonKind::ReplicationBehind
        );
        counts.then_some(reason.text.as_str())
    });
    Some(Vec::from_iter(texts).join("; ")).filter(|text| !text.is_empty())
}
