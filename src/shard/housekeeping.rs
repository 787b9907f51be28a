//! The periodic tick of a shard: runs the work that is due in each of its components, and publishes the metrics.

use std::rc::Rc;
use std::time::Duration;

use crate::context::ShardContext;
use crate::partition_error::PartitionError;
use crate::parts::Parts;
use crate::unavailable;
use crate::upkeep::segment_tables;
use crate::write::index_memory;
use corelog_base::metrics::{Counter, Gauge};
use corelog_base::record::crc::take_checksummed_bytes;
use corelog_io::clock::Monotonic;
use corelog_io::executor;
use corelog_io::reached::Reached;
use corelog_writer::Writer;

/// The longest interval between two ticks.
const HOUSEKEEPING_MS: u64 = 100;

/// The minimum interval between two warnings about a lack of file descriptors.
const SHORTAGE_LOG_INTERVAL_MS: u64 = 10_000;

/// How often a shard sums the disk usage of its partitions, and finds their oldest open transaction
/// and the replicas that cannot serve requests.
const DISK_BYTES_MS: u64 = 5_000;

/// How often a shard publishes its group and transaction metrics.
const GROUP_METRICS_MS: u64 = 1_000;

/// How often a shard with writes checks the memory of its active segments' indexes against their limit.
const INDEX_MEMORY_INTERVAL: Duration = Duration::from_secs(1);

/// How often a shard looks for logs that need a new segment table.
const SEGMENT_TABLES_INTERVAL: Duration = Duration::from_secs(1);

/// How often a shard looks for dead letters that are due in the share groups that it coordinates.
const DEAD_LETTERS_INTERVAL: Duration = Duration::from_secs(2);

/// When a periodic job last ran, for jobs that do not run on every tick.
#[derive(Default)]
struct Last(Option<Monotonic>);

impl Last {
    /// Returns whether the job is due. If so, records `now` as its last run.
    fn take_due(&mut self, now: Monotonic, interval: Duration) -> bool {
        let is_due = self.0.is_none_or(|last| now.since(last) >= interval);
        if is_due {
            self.0 = Some(now);
        }
        is_due
    }
}

#[derive(Default)]
pub struct Housekeeping {
    retention: Last,
    group_metrics: Last,
    disk_bytes: Last,
    index_memory: Last,
    segment_tables: Last,
    dead_letters: Last,
    shortage_line: Last,
    /// The number of offline log directories whose pending requests have already been failed.
    given_up_count: usize,
}

impl Housekeeping {
    /// Ticks every `HOUSEKEEPING_MS`, for the lifetime of the shard.
    pub async fn run(mut self, parts: Rc<Parts>) {
        loop {
            // The tick starts the syncs that are due. If the disk has recently stalled writes, shorten the sleep so that all shards sync together.
            let now = parts.context.clock().monotonic();
            let interval = Duration::from_millis(HOUSEKEEPING_MS);
            let schedulers = parts.writers.iter().map(|writer| writer.scheduler());
            let waits = schedulers.map(|scheduler| scheduler.shared_wait(interval, now));
            match waits.min().filter(|wait| *wait < interval) {
                Some(shared) => executor::sleep(shared).await,
                None => executor::sleep_at_most(interval).await,
            }
            self.tick(&parts).await;
        }
    }

    async fn tick(&mut self, parts: &Parts) {
        let context = &parts.context;
        context.metrics().count(Counter::Ticks, 1);
        context
            .metrics()
            .count(Counter::ChecksummedBytes, take_checksummed_bytes());
        context.publish_clock_metrics();
        parts.writers.iter().for_each(|writer| writer.tick());
        Writer::publish_gauges(&parts.writers);
        parts.mover.start_due();
        self.give_up_if_offline(parts);
        parts.polls.tick();
        context.cache().evict_excess();
        context.pool().trim();
        publish_gauges(parts);
        self.report_descriptor_refusals(context);
        for writer in &parts.writers {
            writer.maintain().await;
        }
        let now = context.clock().monotonic();
        if self.retention.take_due(now, parts.retention.interval()) {
            parts.retention.expire_all_partitions().await;
        }
        if self
            .group_metrics
            .take_due(now, Duration::from_millis(GROUP_METRICS_MS))
        {
            parts.groups.publish_gauges();
            parts.transactions.publish_gauges();
            if context.is_first() {
                let count = context.budgets().share_sessions().count();
                context
                    .metrics()
                    .set_gauge(Gauge::ShareSessions, count as u64);
            }
        }
        let is_active = parts.writers.iter().any(|writer| writer.is_active());
        let share_bytes = context.cache_loans().active_index_bytes;
        let has_borrowed = parts.active_indexes.bytes() > share_bytes;
        if (is_active || has_borrowed) && self.index_memory.take_due(now, INDEX_MEMORY_INTERVAL) {
            index_memory::enforce(&parts.table.all(), &parts.active_indexes, share_bytes).await;
        }
        if self.segment_tables.take_due(now, SEGMENT_TABLES_INTERVAL) {
            segment_tables::renew_in_background(parts.table.all());
        }
        if self.dead_letters.take_due(now, DEAD_LETTERS_INTERVAL) {
            parts.shares.resume_dead_letters();
        }
        parts.remover.remove_due();
        parts.strays.remove_due();
        if self
            .disk_bytes
            .take_due(now, Duration::from_millis(DISK_BYTES_MS))
        {
            let sizes = parts
                .table
                .all()
                .into_iter()
                .map(|it| it.replica().log().size_bytes());
            context.metrics().set_gauge(Gauge::DiskBytes, sizes.sum());
            publish_transaction_gauges(parts);
            parts.intake.producer_memory().return_loans();
            unavailable::survey(parts);
        }
    }

    /// Fails the requests that wait for partitions in a newly offline log directory, because nothing there is appended or acknowledged any more.
    fn give_up_if_offline(&mut self, parts: &Parts) {
        if parts.context.log_dirs().is_broker_offline() {
            parts.context.cluster().disk_health().set_offline();
        }
        let count = offline_count(&parts.context);
        if std::mem::replace(&mut self.given_up_count, count) == count {
            return;
        }
        for partition in parts.table.all() {
            if let Some(why) = partition.writer().log_dir().failure() {
                let why = PartitionError::LogDirOffline(why);
                parts.replies.give_up(&partition, &why);
            }
        }
    }

    /// Reports the files that could not be opened for lack of file descriptors: counts each in a metric, and logs a rate-limited warning.
    fn report_descriptor_refusals(&mut self, context: &ShardContext) {
        let refused = context.files().take_timeout_count();
        if refused == 0 {
            return;
        }
        context
            .metrics()
            .count(Counter::DescriptorRefusals, refused);
        let now = context.clock().monotonic();
        let interval = Duration::from_millis(SHORTAGE_LOG_INTERVAL_MS);
        if self.shortage_line.take_due(now, interval) {
            tracing::warn!(
                refused,
                segment_files_max = context.files().limit(),
                "out of file descriptors: cannot open segment files, so clients get retriable \
                 errors; raise the limit (ulimit -n)"
            );
        }
    }
}

/// Shrinks the shard's cache as soon as memory is short, or another shard needs the memory of this shard's old entries. Runs for the
/// lifetime of the shard.
pub async fn evict_on_demand(context: Rc<ShardContext>) {
    loop {
        let woken = context.cache().next_excess();
        loop {
            let has_more = context.cache().evict_excess();
            context.pool().trim();
            if !has_more {
                break;
            }
            executor::yield_if_needed().await;
        }
        let _ = woken.await;
        Reached::CacheShrunkOnDemand.count();
    }
}

/// Publishes the age of the oldest open transaction, which holds back `read_committed` consumers and compaction, and the memory of the indexes
/// of aborted transactions.
fn publish_transaction_gauges(parts: &Parts) {
    let now = parts.context.stamping_time();
    let mut index_bytes = 0;
    let since = parts.table.all().into_iter().filter_map(|partition| {
        let mut replica = partition.replica_mut();
        let transactions = replica.producers_mut().transactions_mut();
        index_bytes += transactions.aborted().memory_bytes() as u64;
        let since = transactions.oldest_open_since(now);
        // A copied transaction ends when its marker is copied.
        since.filter(|_| replica.leader().is_ok() && !replica.leads_mirror())
    });
    let age_ms = since.min().map_or(0, |since| now.0.saturating_sub(since.0));
    let age_seconds = u64::try_from(age_ms).unwrap_or(0) / 1_000;
    let metrics = parts.context.metrics();
    metrics.set_gauge(Gauge::OldestOpenTransactionAgeSeconds, age_seconds);
    metrics.set_gauge(Gauge::AbortedIndexBytes, index_bytes);
}

fn offline_count(context: &ShardContext) -> usize {
    let all = context.log_dirs().all().iter();
    all.filter(|log_dir| log_dir.failure().is_some()).count() + context.log_dirs().unlisted().len()
}

fn publish_gauges(parts: &Parts) {
    let context = &parts.context;
    context.cache().publish_gauges();
    for (gauge, value) in [
        (Gauge::SegmentsOpen, context.files().len()),
        (Gauge::FilesOpen, context.files().len()),
        (Gauge::LogDirectoriesOffline, offline_count(context)),
        (Gauge::MeshQueueMessages, context.router().untaken_count()),
        (Gauge::DamagedSegments, parts.repairer.damaged_count()),
        (Gauge::Partitions, parts.table.open_count()),
        (Gauge::PartitionsNotOpen, parts.table.pending_count()),
    ] {
        context.metrics().set_gauge(gauge, value as u64);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_shard::TestShard;

    #[test]
    fn a_disk_failure_on_another_shard_fails_the_requests_waiting_on_this_shard() {
        TestShard::run(async |shard| {
            let partition = shard.create("t", &[]).await;
            shard.produce(&partition, 10).await.unwrap();
            let waiting = shard.produce(&partition, 10);
            shard.parts.context.log_dir().fail(&"elsewhere");
            Housekeeping::default().tick(&shard.parts).await;
            assert!(matches!(
                waiting.await,
                Err(PartitionError::LogDirOffline(_))
            ));
            assert_eq!(shard.metrics.gauge(Gauge::LogDirectoriesOffline), 1);
        });
    }
}
