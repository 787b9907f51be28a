//! Reads the values that sizing needs from a run's report.

use clap::ValueEnum;
use corelog_perf_engine::baseline::sustained::SustainedWrite;
use corelog_perf_engine::kafka::compression::Compression;
use corelog_perf_engine::probe::cpu::ThreadUse;
use corelog_sizing::cpu_curve::CpuSample;
use corelog_sizing::defaults::{FETCH_NS_PER_GB, LEAD_NS_PER_GB};
use corelog_sizing::demand::WritePath;
use corelog_sizing::disk_writes::{PADDING_FACTOR, gathered_bytes};
use corelog_sizing::fan_out::{Traffic, keyed_batches};
use corelog_sizing::replication_cost::Batches;

use crate::analysis::statistics::mean;
use crate::model::run::{
    CpuReport, Hold, Limit, LimitKind, MoreLoad, ReadKind, ReadReport, Report, StepReport,
    Sustainability,
};

/// Corelog writes a partition's batches from the journal (its write-ahead log) to the segment file once this much has accumulated.
const WRITE_BACK_BYTES_MAX: f64 = 512.0 * 1024.0;

/// The Corelog broker thread that pre-faults new memory. It works only while the cache grows after a start.
const START_UP_THREAD: &str = "page-toucher";

/// A write to the journal (Corelog's write-ahead log) is padded to this size.
const PAGE_BYTES: f64 = 4096.0;

/// Disk reads count as having a separate bandwidth limit if writes kept this share of the disk's write rate while reads ran at
/// `READ_SHARE_MIN` of that rate or more. The sum exceeds 100 %, which a shared limit would not allow.
const WRITE_SHARE_MIN: f64 = 0.9;
const READ_SHARE_MIN: f64 = 0.25;

/// The report of a run, with each step scaled to the rate that lasts.
#[derive(Clone)]
pub struct MeasuredRun {
    pub report: Report,
    /// The bottleneck at the run's highest rate. None if the run has no load step.
    pub limit: Option<Limit>,
    /// Set only for a report without the broker's configs, which otherwise show this.
    pub is_other_product: bool,
}

/// The write rate per disk. A broker loads its disks equally, so with several disks this is the rate
/// of the slowest.
fn slowest_mb_per_s(write: &SustainedWrite) -> f64 {
    let rates = write.disks.iter().map(|disk| disk.mb_per_s);
    rates.reduce(f64::min).unwrap_or(write.mb_per_s)
}

/// A value that an older report lacks reads as 0.
fn known(value: f64) -> Option<f64> {
    (value > 0.0).then_some(value)
}

impl CpuReport {
    /// The share of the brokers' CPU time that went to `START_UP_THREAD`. A broker whose cache is already full would not spend it.
    fn start_up_share(&self) -> f64 {
        let processes = || self.brokers.iter().flat_map(|broker| &broker.used);
        let brokers = || processes().filter(|broker| !broker.threads.is_empty());
        let threads = brokers().flat_map(|broker| &broker.threads);
        let start_up = threads.filter(|thread| thread.name == START_UP_THREAD);
        let start_up_s: f64 = start_up.map(ThreadUse::total_s).sum();
        let share = start_up_s / brokers().map(|broker| broker.cpu_s).sum::<f64>();
        if (0.0..1.0).contains(&share) {
            share
        } else {
            0.0
        }
    }

    fn steady_s_per_gb(&self) -> Option<f64> {
        Some(self.broker_cpu_s_per_gb? * (1.0 - self.start_up_share()))
    }
}

/// The rates and costs of these methods count payload after compression, unless their comment says otherwise.
impl MeasuredRun {
    pub fn of(mut report: Report) -> Self {
        let limit = Limit::of_run(&report);
        super::partial_cluster::extrapolate(&mut report);
        report
            .steps
            .iter_mut()
            .for_each(super::lasting_rate::scale_down);
        Self {
            report,
            limit,
            is_other_product: false,
        }
    }

    /// The latency limit of a search. Its step has the highest rate at which that limit held.
    pub fn target(&self) -> Option<Hold> {
        let hold = self.report.search.as_ref()?.hold;
        hold.bound().map(|_| hold)
    }

    /// The verdict on the step that sizing uses. None in an older report.
    pub fn verdict(&self) -> Option<&Sustainability> {
        self.busiest_step()?.verdict()
    }

    /// The MB/s that one broker stored at the run's highest rate, as leader and follower together.
    pub fn stored_mb_per_s(&self) -> Option<f64> {
        let stored = self.busiest_step()?.acked_mb_per_s * self.compressed_share();
        Some(stored * self.replicas() / self.used_brokers() as f64)
    }

    /// The replicas of the average byte.
    fn replicas(&self) -> f64 {
        if !self.is_replay() {
            return self.report.workload.replication_factor as f64;
        }
        let classes = self.report.workload.classes.iter();
        1.0 + classes
            .map(|class| class.byte_share * (f64::from(class.replication_factor) - 1.0))
            .sum::<f64>()
    }

    pub fn is_replay(&self) -> bool {
        !self.report.workload.classes.is_empty()
    }

    /// The time between two commits that reach a partition, if each reaches its whole topic.
    pub fn commit_interval_s(&self) -> Option<f64> {
        let commits_per_s = self.busiest_step()?.transactions.as_ref()?.commits_per_s;
        (commits_per_s > 0.0).then(|| f64::from(self.report.workload.topics.max(1)) / commits_per_s)
    }

    fn used_brokers(&self) -> u64 {
        let replicas = u64::from(self.report.workload.replication_factor);
        let brokers = self.report.provenance.broker_count().max(replicas);
        self.partitions()
            .map_or(brokers, |count| brokers.min(count * replicas))
    }

    /// The uncompressed throughput and the average broker's CPU utilization in each load step. Steps with a replay or a backlog are left out.
    pub fn cpu_samples(&self) -> Vec<CpuSample> {
        let sample = |step: &StepReport| {
            Some(CpuSample {
                mb_per_s: step.acked_mb_per_s,
                used: (self.cores_in(step)? / self.available_cores()?).min(1.0),
            })
        };
        self.report.steps.iter().filter_map(sample).collect()
    }

    pub fn available_cores(&self) -> Option<f64> {
        let cores =
            Some(self.report.provenance.broker_machine()?.cores).filter(|cores| *cores > 0)? as f64;
        Some(self.quota_cores().map_or(cores, |quota| quota.min(cores)))
    }

    /// The cores that the average broker used at the run's highest rate. The time of `START_UP_THREAD` counts only under a cgroup quota: that
    /// thread runs only on idle cores, but it uses up quota that the load would otherwise get.
    pub fn busy_cores(&self) -> Option<f64> {
        let step = self.busiest_step()?;
        let of_quota = self
            .quota_cores()
            .map_or(0.0, |_| step.cpu.start_up_share());
        Some(self.cores_in(step)? / (1.0 - of_quota))
    }

    /// The share of the brokers' CPU time that `START_UP_THREAD` used in the step with the highest rate.
    pub fn start_up_share(&self) -> Option<f64> {
        Some(self.busiest_step()?.cpu.start_up_share())
    }

    /// The size and compression of the record batches at the highest rate. None if the report has neither a request size nor `batch.size`.
    /// With keyed records, a request is assumed to spread its records uniformly over the partitions of its broker.
    pub fn batches(&self) -> Option<Batches> {
        let config = &self.report.workload.producer_config;
        let size_max = config.get("batch.size").and_then(|size| size.parse().ok());
        let with_keys = self
            .report
            .workload
            .key_count
            .and(Some(self.report.workload.partitions_per_topic));
        let of_request = |bytes: f64| {
            let records = bytes / self.message_bytes().unwrap_or(1.0);
            let led = with_keys.map_or(1.0, |count| f64::from(count) / self.used_brokers() as f64);
            bytes * self.compressed_share() / keyed_batches(records, led)
        };
        let sizes = self
            .request_bytes()
            .map(of_request)
            .into_iter()
            .chain(size_max);
        let codec = config
            .get("compression.type")
            .map_or("none", String::as_str);
        Some(Batches {
            stored_bytes: sizes.reduce(f64::min)?,
            compression: Compression::from_str(codec, true).ok()?,
            compressed_share: self.compressed_share(),
        })
    }

    /// The requests at the highest rate. None if the report lacks their size.
    pub fn traffic(&self) -> Option<Traffic> {
        let stored_bytes = self.request_bytes()? * self.compressed_share();
        let batch_bytes = self.batches()?.stored_bytes;
        let partitions = self.partitions().filter(|count| *count > 0)? as f64;
        Some(Traffic {
            requests_per_s: self.busiest_step()?.produce_requests_per_s,
            batches_per_request: stored_bytes / batch_bytes.max(1.0),
            partitions,
            led_partitions: partitions / self.used_brokers() as f64,
            shards_per_broker: self.report.provenance.shard_count()?,
            first_hops: 0.0,
            groups: self.whole_cost()?.1,
            consumers_per_group: self.consumers_per_group().unwrap_or(1),
            followers: self.replicas() - 1.0,
        })
    }

    pub fn consumers_per_group(&self) -> Option<u64> {
        let count = self.report.workload.consumer_per_subscription;
        (count > 0).then_some(count.into())
    }

    /// The bytes that a partition accumulated between two disk writes, at the run's highest rate. They wait in the ack buffer (a page-cache file).
    pub fn gathered_bytes(&self) -> Option<f64> {
        let replicas =
            (self.partitions()? * u64::from(self.report.workload.replication_factor)) as f64;
        let replicas = replicas / self.used_brokers() as f64;
        Some(gathered_bytes(
            self.stored_mb_per_s()? * 1e6 / replicas,
            self.report.provenance.ack_buffers_bytes()? / replicas,
            self.batches()?.stored_bytes,
        ))
    }

    /// The number of disks of the broker that has the fewest. None unless each broker has several.
    pub fn disk_count(&self) -> Option<usize> {
        let brokers = self
            .busiest_step()?
            .cpu
            .brokers
            .iter()
            .flat_map(|broker| &broker.used);
        let counts = brokers.map(|broker| broker.volumes.len());
        counts
            .filter(|count| *count > 0)
            .min()
            .filter(|count| *count > 1)
    }

    fn cores_in(&self, step: &StepReport) -> Option<f64> {
        let cores = step.cpu.steady_s_per_gb()? * step.acked_mb_per_s / 1e3;
        (step.replay_mb_per_s.is_none() && step.backlog.is_none())
            .then(|| cores / self.used_brokers() as f64)
    }

    /// The smallest CPU quota of a broker.
    pub fn quota_cores(&self) -> Option<f64> {
        let brokers = self
            .busiest_step()?
            .cpu
            .brokers
            .iter()
            .flat_map(|broker| &broker.used);
        let quotas = brokers.filter_map(|broker| broker.cpu_quota_cores);
        quotas.reduce(f64::min)
    }

    /// Like `stored_mb_per_s`, but as if the run's records had compressed by `ratio` at the same uncompressed rate.
    pub fn stored_at_ratio_mb_per_s(&self, ratio: f64) -> Option<f64> {
        Some(self.stored_mb_per_s()? / self.compressed_share() / ratio)
    }

    /// The MB/s that a broker can store, when saturated or within its target, if records compress by `ratio`. A CPU limit applies to uncompressed bytes, so it is rescaled
    /// by `ratio`. A disk limit applies to stored bytes, so it is not.
    pub fn limit_mb_per_s(&self, ratio: f64) -> Option<f64> {
        let held = self.target().and_then(|_| self.stored_mb_per_s());
        let reached = held.or_else(|| self.reached_mb_per_s())?;
        match self.limit.as_ref()?.kind {
            LimitKind::BrokerCpu => self.stored_at_ratio_mb_per_s(ratio),
            _ => Some(reached),
        }
    }

    /// The MB/s that one broker stored. None unless the run saturated the broker.
    fn reached_mb_per_s(&self) -> Option<f64> {
        let is_saturated = self.limit.as_ref().is_some_and(Limit::saturates_broker);
        let step = self.busiest_step().filter(|_| is_saturated)?;
        let highest = MoreLoad::plateau_mb_per_s(step.acked_mb_per_s, &step.more_load);
        Some(self.stored_mb_per_s()? * highest.map_or(1.0, |rate| rate / step.acked_mb_per_s))
    }

    /// The write rate of a broker's disks: their baseline (measured without a broker), or the rate that the broker wrote if that is higher.
    /// Without a baseline, the rate is known only if the run saturated the broker.
    pub fn disk_mb_per_s(&self) -> Option<f64> {
        let assumed = || self.framing_factor().unwrap_or(1.0) * PADDING_FACTOR;
        let factor = self.written_per_byte().unwrap_or_else(assumed);
        let disks = self.disk_count().unwrap_or(1) as f64;
        match self.baseline_mb_per_s().map(|each| each * disks) {
            Some(baseline) => Some(baseline.max(self.stored_mb_per_s().unwrap_or(0.0) * factor)),
            None => Some(self.reached_mb_per_s()? * factor),
        }
    }

    /// The MB/s that one broker read from disk for replay consumers while it wrote at the disk's full rate. None if the run does not
    /// show that reads have a separate bandwidth limit.
    pub fn disk_read_mb_per_s(&self) -> Option<f64> {
        let (step, disk) = (self.busiest_step()?, self.disk_mb_per_s()?);
        let written = self.stored_mb_per_s()? * self.written_per_byte()?;
        let from_disk =
            step.cpu.broker.as_ref()?.disk_read_bytes? as f64 / 1e6 / known(step.seconds)?;
        // Take the lower of the disk's read rate and the consumers' rate, to count neither unused read-ahead nor cache hits.
        let read =
            from_disk.min(step.replay_mb_per_s?) / self.report.provenance.broker_count() as f64;
        (written >= WRITE_SHARE_MIN * disk && read >= READ_SHARE_MIN * disk).then_some(read)
    }

    /// One disk's write rate without a broker, averaged over the benchmarks before and after the load: the sustained rate, or else the best burst.
    /// None without O_DIRECT, because the benchmark then measured the page cache, and for a remote broker, whose disk it did not measure.
    fn baseline_mb_per_s(&self) -> Option<f64> {
        if self.report.provenance.broker.is_remote {
            return None;
        }
        let disks = Vec::from_iter(
            self.report
                .baselines()
                .filter_map(|baseline| baseline.disk.measured()),
        );
        if disks.is_empty() {
            return self.report.baseline_write.as_ref().map(slowest_mb_per_s);
        }
        let direct = disks.iter().filter(|disk| disk.o_direct);
        let rates = direct.filter_map(|disk| {
            let rates = disk.writes.iter().map(|write| write.mb_per_s);
            let sustained = disk.sustained_write.as_ref().map(slowest_mb_per_s);
            sustained.or_else(|| rates.max_by(f64::total_cmp))
        });
        mean(rates)
    }

    /// The size of a Produce request before compression.
    pub fn request_bytes(&self) -> Option<f64> {
        let step = self.busiest_step()?;
        let requests_per_s = known(step.produce_requests_per_s)?;
        Some(step.acked_mb_per_s * 1e6 / requests_per_s)
    }

    /// The write amplification: bytes that one replica wrote to disk per stored byte. None if below 1, which means that writes were not counted.
    pub fn written_per_byte(&self) -> Option<f64> {
        let per_replica = self.busiest_step()?.write_amplification? / self.replicas();
        Some(per_replica / self.compressed_share()).filter(|factor| *factor >= 1.0)
    }

    /// Like `written_per_byte`, for a plan with batches of `batch_bytes`. None if the run does not represent that plan: its batches were
    /// compressed, or they were larger, and larger batches have less write overhead.
    ///
    /// If batches go through the journal (the write-ahead log), some reach their segments only after the run, so an upper bound for those is added.
    pub fn write_factor(&self, batch_bytes: u64) -> Option<f64> {
        let config = &self.report.workload.producer_config;
        let run_batch_bytes: u64 = config.get("batch.size")?.parse().ok()?;
        if run_batch_bytes > batch_bytes || self.is_compressed() {
            return None;
        }
        if self.write_path() == Some(WritePath::AckBuffer) {
            return self.written_per_byte();
        }
        let step = self.busiest_step()?;
        let payload_bytes = step.acked_mb_per_s * 1e6 * known(step.seconds)?;
        let pending = (self.partitions()? as f64 * WRITE_BACK_BYTES_MAX / payload_bytes).min(1.0);
        let written = self.written_per_byte()?;
        let most = self.written_per_byte_max().unwrap_or(f64::INFINITY);
        Some((written + pending).min(most).max(written))
    }

    /// An upper bound for `written_per_byte`: each byte is written twice (journal and segment), and each request pads a journal page on every shard.
    fn written_per_byte_max(&self) -> Option<f64> {
        let step = self.busiest_step()?;
        let with_framing = known(step.wire_mb_per_s)? / known(step.sent_mb_per_s)?;
        let shards = self.report.provenance.broker_machine()?.cores as f64;
        Some(2.0 * with_framing + shards * PAGE_BYTES / self.request_bytes()?)
    }

    /// The CPU-s/GB of fetching records that are still in memory.
    pub fn fetch_s_per_gb(&self) -> Option<f64> {
        let is_recent =
            |read: &&ReadReport| read.kind == ReadKind::Recent && read.failure.is_none();
        let cost = self
            .report
            .reads
            .iter()
            .find(is_recent)?
            .cpu
            .steady_s_per_gb()?;
        Some(cost / self.compressed_share())
    }

    /// The CPU-s per uncompressed GB of producing. It uses the run's highest rate, because a broker with little to do spends more on each GB.
    /// The cost of serving concurrent consumers is subtracted, if the run has measured it.
    pub fn lead_s_per_gb(&self) -> Option<f64> {
        let (whole, readers) = self.whole_cost().filter(|_| !self.is_replicated())?;
        if readers <= 0.0 {
            return Some(whole);
        }
        Some(whole - readers * self.fetch_s_per_gb()? * self.compressed_share())
    }

    /// How much more CPU the brokers used than the default unit costs predict for this run, as a factor: measured cost / predicted cost.
    pub fn cost_scale(&self) -> Option<f64> {
        Some(self.whole_cost()?.0 / self.default_s_per_gb()?)
    }

    /// The CPU-s per uncompressed GB that the default costs per byte predict for this run.
    pub fn default_s_per_gb(&self) -> Option<f64> {
        let (_, readers) = self.whole_cost()?;
        let (write, send) = (LEAD_NS_PER_GB as f64 / 1e9, FETCH_NS_PER_GB as f64 / 1e9);
        let followers = self.replicas() - 1.0;
        let after_compression = followers * (send + write) + readers * send;
        Some(write + after_compression * self.compressed_share())
    }

    pub fn message_bytes(&self) -> Option<f64> {
        known(self.report.workload.message_size as f64)
    }

    /// Uncompressed payload bytes per byte of the Produce requests. None without compression.
    pub fn compression_ratio(&self) -> Option<f64> {
        self.is_compressed().then(|| 1.0 / self.compressed_share())
    }

    /// Produce request bytes per payload byte. With compression this is 1, because `compression_ratio` already accounts for the framing.
    pub fn framing_factor(&self) -> Option<f64> {
        let step = self.busiest_step()?;
        let factor =
            known(step.wire_mb_per_s)? / known(step.sent_mb_per_s)? / self.compressed_share();
        factor.is_normal().then_some(factor)
    }

    /// How the run's batches reached the disk. None unless the report has the configs of a Corelog broker.
    pub fn write_path(&self) -> Option<WritePath> {
        let unsynced = self.report.provenance.write_path()?;

        if self.report.workload.durability.synced_before_ack == Some(true) {
            return Some(WritePath::Flush);
        }
        self.chosen_write_path().or(Some(unsynced))
    }

    /// The write path that the run's configs forced. None for the default path, through the ack buffer (a page-cache file).
    pub fn chosen_write_path(&self) -> Option<WritePath> {
        self.report.provenance.write_path()?;

        if self.report.workload.durability.flush_messages.as_deref() == Some("1") {
            return Some(WritePath::Flush);
        }
        (self.report.provenance.has_ack_buffer() == Some(false)).then_some(WritePath::Journal)
    }

    pub fn is_replicated(&self) -> bool {
        self.replicas() > 1.0
    }

    /// The CPU-s per uncompressed GB of all brokers at the highest rate, and how many times each byte was consumed.
    /// None if that step also had a replay or a backlog, whose CPU time cannot be separated.
    fn whole_cost(&self) -> Option<(f64, f64)> {
        let step = self.busiest_step()?;
        if step.replay_mb_per_s.is_some() || step.backlog.is_some() {
            return None;
        }
        let whole = step.cpu.steady_s_per_gb()?;
        Some((whole, step.consumed_mb_per_s / step.acked_mb_per_s))
    }

    fn busiest_step(&self) -> Option<&StepReport> {
        let loaded = self
            .report
            .steps
            .iter()
            .filter(|step| step.acked_mb_per_s > 0.0);
        loaded.max_by(|a, b| a.acked_mb_per_s.total_cmp(&b.acked_mb_per_s))
    }

    fn partitions(&self) -> Option<u64> {
        let load = &self.report.workload;
        Some(u64::from(load.topics) * u64::from(load.partitions_per_topic))
            .filter(|count| *count > 0)
    }

    fn is_compressed(&self) -> bool {
        let of_classes = self
            .report
            .workload
            .classes
            .iter()
            .map(|class| &class.producer_config);
        of_classes
            .chain([&self.report.workload.producer_config])
            .filter_map(|config| config.get("compression.type"))
            .any(|codec| codec != "none")
    }

    /// Compressed bytes per uncompressed payload byte. 1 without compression.
    fn compressed_share(&self) -> f64 {
        let step = self.busiest_step().filter(|_| self.is_compressed());
        let share =
            step.and_then(|step| Some(known(step.wire_mb_per_s)? / known(step.sent_mb_per_s)?));
        share.filter(|share| share.is_normal()).unwrap_or(1.0)
    }
}
