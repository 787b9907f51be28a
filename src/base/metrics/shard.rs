//! The metrics of one shard, with separate handles for writing and reading.

use std::future::poll_fn;
use std::marker::PhantomData;
use std::rc::Rc;
use std::sync::{Arc, OnceLock};
use std::thread::{self, ThreadId};

use super::api::ApiMetrics;
use super::catalogue::{Counter, Deletion, Gauge, Latency, Stage, UnavailableReason};
use super::directory::{DirectoryMetrics, DirectorySpace, LogDirStatus};
use super::histogram::LatencyHistogram;
use super::sample::{SampleReply, SampleRequests, ShardSample};
use super::single_writer::SingleWriterU64;
use super::unavailable::UnavailableGauges;
use crate::model::ShardId;

/// The number of API keys with their own metrics, starting at key 0. Higher and negative keys are counted under the last of these keys.
const API_KEYS_COUNTED_MAX: usize = 128;

/// The metric values of one shard. Any thread may read them.
#[derive(Debug)]
pub struct ShardMetricValues {
    shard: ShardId,
    writer: OnceLock<ThreadId>,
    counters: [SingleWriterU64; Counter::COUNT],
    gauges: [SingleWriterU64; Gauge::COUNT],
    deleted_segments: [SingleWriterU64; Deletion::COUNT],
    deleted_bytes: [SingleWriterU64; Deletion::COUNT],
    pub(super) unavailable: [UnavailableGauges; UnavailableReason::COUNT],
    latencies: [LatencyHistogram; Latency::COUNT],
    /// Indexed by API key. The last slot also counts all keys that are out of range.
    apis: [OnceLock<Box<ApiMetrics>>; API_KEYS_COUNTED_MAX],
    sample_requests: SampleRequests,
}

impl ShardMetricValues {
    pub(super) fn new(shard: ShardId) -> Self {
        Self {
            shard,
            writer: OnceLock::new(),
            counters: std::array::from_fn(|_| SingleWriterU64::default()),
            gauges: std::array::from_fn(|_| SingleWriterU64::default()),
            deleted_segments: Default::default(),
            deleted_bytes: Default::default(),
            unavailable: Default::default(),
            latencies: Default::default(),
            apis: std::array::from_fn(|_| OnceLock::new()),
            sample_requests: SampleRequests::default(),
        }
    }

    pub fn shard(&self) -> ShardId {
        self.shard
    }

    pub fn counter(&self, counter: Counter) -> u64 {
        self.counters[counter.index()].get()
    }

    pub fn gauge(&self, gauge: Gauge) -> u64 {
        self.gauges[gauge.index()].get()
    }

    /// Sets how long this shard has lagged in applying metadata updates. Only the controller's thread writes this gauge, because a stuck shard
    /// could not report its own lag.
    pub fn set_metadata_lag_ms(&self, lag_ms: u64) {
        self.gauges[Gauge::MetadataLagMs.index()].set(lag_ms);
    }

    pub fn deleted_segments(&self, why: Deletion) -> u64 {
        self.deleted_segments[why.index()].get()
    }

    pub fn deleted_bytes(&self, why: Deletion) -> u64 {
        self.deleted_bytes[why.index()].get()
    }

    pub fn latency(&self, latency: Latency) -> &LatencyHistogram {
        &self.latencies[latency.index()]
    }

    /// Requests a sample (the state of the shard's topics, replicas and groups). The shard collects it between its other work and passes it to
    /// `reply` on its own thread. `reply` is dropped without a call if the shard has not started or has too many requests waiting. A stuck shard
    /// never replies, so the caller needs a timeout.
    pub fn request_sample(&self, reply: impl FnOnce(Arc<ShardSample>) + Send + 'static) {
        self.sample_requests.push(Box::new(reply));
    }

    /// The metrics of each API that has had at least one request, with its key.
    pub fn apis(&self) -> impl Iterator<Item = (i16, &ApiMetrics)> {
        (0i16..)
            .zip(&self.apis)
            .filter_map(|(key, slot)| Some((key, slot.get()?.as_ref())))
    }
}

/// The handle through which a shard writes its metrics. A clone only increments reference counts, and cannot leave the thread.
///
/// Every method takes a few nanoseconds. Only the first request of each API allocates.
#[derive(Clone, Debug)]
pub struct ShardMetrics {
    pub(super) values: Arc<ShardMetricValues>,
    directory: Arc<DirectoryMetrics>,
    /// Makes the handle `!Send`, because only one thread may write the metrics.
    thread_bound: PhantomData<Rc<()>>,
}

impl ShardMetrics {
    /// Creates the write handle for the current thread. Panics if another thread already writes these metrics, because two writers would lose counts.
    pub(super) fn new(values: Arc<ShardMetricValues>, directory: Arc<DirectoryMetrics>) -> Self {
        let here = thread::current().id();
        let writer = *values.writer.get_or_init(|| here);
        assert_eq!(
            writer, here,
            "the metrics of shard {} are written by one thread only",
            values.shard
        );
        Self {
            values,
            directory,
            thread_bound: PhantomData,
        }
    }

    /// Records a request whose response was written to the socket. `bytes_in` and `bytes_out` include the frames' length prefixes.
    #[inline]
    pub fn record_request(&self, api_key: i16, bytes_in: usize, bytes_out: usize, total_ns: u64) {
        self.api(api_key)
            .record_request(bytes_in, bytes_out, total_ns);
    }

    /// Records the duration of one stage of a request. `record_request` records the total.
    #[inline]
    pub fn record_stage(&self, api_key: i16, stage: Stage, ns: u64) {
        self.api(api_key).record_stage(stage, ns);
    }

    /// Records one occurrence of an error code in a response. A response can have several, such as one per partition.
    pub fn record_error(&self, api_key: i16, error_code: i16) {
        self.api(api_key).record_error(error_code);
    }

    #[inline]
    pub fn record_disk_write(&self, bytes: usize, ns: u64) {
        self.count(Counter::DiskWriteBytes, bytes as u64);
        self.record_latency(Latency::DiskWrite, ns);
    }

    #[inline]
    pub fn record_disk_read(&self, bytes: usize, ns: u64) {
        self.count(Counter::DiskReadBytes, bytes as u64);
        self.record_latency(Latency::DiskRead, ns);
    }

    #[inline]
    pub fn record_fdatasync(&self, ns: u64) {
        self.record_latency(Latency::Fdatasync, ns);
    }

    #[inline]
    pub fn record_latency(&self, latency: Latency, ns: u64) {
        self.values.latencies[latency.index()].record(ns);
    }

    #[inline]
    pub fn count(&self, counter: Counter, amount: u64) {
        self.values.counters[counter.index()].add(amount);
    }

    pub fn count_deleted(&self, why: Deletion, segments: u64, bytes: u64) {
        self.values.deleted_segments[why.index()].add(segments);
        self.values.deleted_bytes[why.index()].add(bytes);
    }

    /// Records the space of the fullest log directory's file system. Any shard may call this.
    pub fn record_directory(&self, space: DirectorySpace) {
        self.directory.record(space);
    }

    pub fn record_log_dirs(&self, statuses: Vec<LogDirStatus>) {
        self.directory.record_each(statuses);
    }

    #[inline]
    pub fn set_gauge(&self, gauge: Gauge, value: u64) {
        self.values.gauges[gauge.index()].set(value);
    }

    #[inline]
    pub fn raise_gauge(&self, gauge: Gauge, amount: u64) {
        self.values.gauges[gauge.index()].add(amount);
    }

    #[inline]
    pub fn lower_gauge(&self, gauge: Gauge, amount: u64) {
        self.values.gauges[gauge.index()].subtract(amount);
    }

    /// Waits until another thread asks for a sample of this shard's state (`request_sample`), and returns the callbacks of all waiting requests.
    pub async fn sample_requests(&self) -> Vec<SampleReply> {
        poll_fn(|context| self.values.sample_requests.poll_take(context)).await
    }

    /// Read access to the metric values that this shard has recorded, for tests.
    pub fn values(&self) -> &ShardMetricValues {
        &self.values
    }

    #[inline]
    fn api(&self, api_key: i16) -> &ApiMetrics {
        let slot = usize::try_from(api_key)
            .unwrap_or(usize::MAX)
            .min(API_KEYS_COUNTED_MAX - 1);
        self.values.apis[slot].get_or_init(Box::default)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metrics::MetricsRegistry;

    const PRODUCE: i16 = 0;

    #[test]
    fn a_request_counts_under_its_api_and_nowhere_else() {
        let registry = MetricsRegistry::new(1);
        let metrics = registry.shard(ShardId(0));
        metrics.record_request(PRODUCE, 1000, 50, 2_000_000);
        metrics.record_request(PRODUCE, 500, 50, 3_000_000);
        metrics.record_stage(PRODUCE, Stage::Disk, 1_000_000);
        let apis: Vec<_> = metrics.values().apis().collect();
        assert_eq!(apis.len(), 1);
        let (key, produce) = apis[0];
        assert_eq!(
            (
                key,
                produce.requests(),
                produce.bytes_in(),
                produce.bytes_out()
            ),
            (PRODUCE, 2, 1500, 100)
        );
        assert_eq!(produce.stage(Stage::Total).sum_ns(), 5_000_000);
        assert_eq!(produce.stage(Stage::Disk).count(), 1);
        assert_eq!(produce.stage(Stage::Queue).count(), 0);
    }

    #[test]
    fn keys_and_error_codes_out_of_range_are_counted_in_the_last_slot() {
        let registry = MetricsRegistry::new(1);
        let metrics = registry.shard(ShardId(0));
        for key in [i16::MIN, -1, 127, i16::MAX] {
            metrics.record_request(key, 1, 1, 1);
        }
        for code in [-1, 0, 35, i16::MAX, i16::MIN] {
            metrics.record_error(PRODUCE, code);
        }
        let by_key: Vec<_> = metrics
            .values()
            .apis()
            .map(|(key, api)| (key, api.requests()))
            .collect();
        assert_eq!(by_key, [(0, 0), (127, 4)]);
        let errors: Vec<_> = metrics.values().apis().next().unwrap().1.errors().collect();
        assert_eq!(errors, [(-1, 2), (0, 1), (35, 1), (158, 1)]);
    }

    #[test]
    fn a_gauge_never_goes_below_zero() {
        let registry = MetricsRegistry::new(1);
        let metrics = registry.shard(ShardId(0));
        metrics.raise_gauge(Gauge::Connections, 2);
        metrics.lower_gauge(Gauge::Connections, 5);
        assert_eq!(metrics.values().gauge(Gauge::Connections), 0);
        metrics.set_gauge(Gauge::Partitions, 7);
        assert_eq!(metrics.values().gauge(Gauge::Partitions), 7);
    }

    #[test]
    fn a_second_thread_may_not_write_a_shards_metrics() {
        let registry = MetricsRegistry::new(2);
        let _here = registry.shard(ShardId(0));
        let elsewhere = registry.clone();
        let second = thread::spawn(move || {
            elsewhere.shard(ShardId(1)).count(Counter::DiskErrors, 1);
            elsewhere.shard(ShardId(0));
        });
        assert!(second.join().is_err());
        assert_eq!(registry.shards()[1].counter(Counter::DiskErrors), 1);
    }
}
