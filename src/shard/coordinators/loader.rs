//! Loads a partition of an internal topic into its coordinator. The load runs in steps and yields to other tasks between them.

use std::mem;
use std::time::Duration;

use crate::context::ShardContext;
use crate::coordinators::hosted_coordinator::HostedCoordinator;
use crate::coordinators::tasks::resign;
use crate::hosted::partition::HostedPartition;
use corelog_base::metrics::Counter;
use corelog_base::model::limits::READ_BLOCK_BYTES;
use corelog_base::model::{FilePosition, Offset};
use corelog_base::record::DecompressionLimits;
use corelog_base::record::header::RecordBatchHeader;
use corelog_base::record::records::{Record, RecordReader};
use corelog_coordinator::bad_record::BadRecord;
use corelog_io::clock::Monotonic;
use corelog_io::executor;
use corelog_io::fifo_lock::{FifoLock, FifoLockGuard};
use corelog_storage::log::ReadPlan;
use corelog_storage::reading::batch_selection::Wanted;
use corelog_storage::reading::byte_run::ByteRun;
use corelog_storage::reading::read_ahead;
use corelog_storage::reading::read_steps::ReadSteps;
use corelog_storage::reading::reader::{ReadError, read_batches};

/// How long a load waits before it retries a failed disk read.
const LOAD_RETRY_MS: u64 = 1_000;

/// Why a coordinator skips a record.
#[derive(Debug, thiserror::Error)]
pub enum Unreadable {
    #[error("the record has no key")]
    NoKey,
    #[error(transparent)]
    Bad(#[from] BadRecord),
}

/// A coordinator load that has replayed its log. It holds the lock that lets one partition load at a time, until it is dropped.
pub struct Load {
    pub started: Monotonic,
    _lock: Option<FifoLockGuard>,
}

/// Passes every record of the log to `replay`, including control records, and counts unreadable ones in `skipped`. Returns `None` if the
/// coordinator will never serve.
pub async fn load(
    hosted: &impl HostedCoordinator,
    loads: &FifoLock,
    skipped: Counter,
    replay: impl Fn(&RecordBatchHeader, &Record<'_>) -> Result<(), Unreadable>,
) -> Option<Load> {
    let tenure = hosted.tenure();
    let (context, partition) = (tenure.context(), tenure.partition());
    // Wait until the whole log is committed, because the previous coordinator may have acknowledged records above this replica's high watermark.
    // An unverified leader (one that may have lost records in a crash) may even lack such records, so its coordinator never loads.
    let end = partition.replica().log().end().offset;
    let waited = partition
        .until(|partition| {
            partition.replica().high_watermark() >= end && !partition.is_unverified_leader()
                || !tenure.is_loading()
        })
        .await;
    if waited.is_err() && partition.replication().is_replicated() {
        resign(hosted);
        return None;
    }
    let lock = loads.take().await;
    let started = context.clock().monotonic();
    let loader = Loader {
        context,
        partition,
        skipped,
        replay,
        on_batch_lost: &|offset| hosted.on_batch_lost(offset),
    };
    let lock = loader.replay_log(loads, lock, || tenure.wants_load()).await;
    tenure.wants_load().then_some(Load {
        started,
        _lock: lock,
    })
}

struct LoadRead {
    read: Result<ByteRun, ReadError>,
    /// Whether the segment has had a bad sector, which the read shows as a damaged batch.
    has_met_bad_sector: bool,
}

struct Loader<'a, R> {
    context: &'a ShardContext,
    partition: &'a HostedPartition,
    skipped: Counter,
    replay: R,
    on_batch_lost: &'a dyn Fn(Offset),
}

impl<R: Fn(&RecordBatchHeader, &Record<'_>) -> Result<(), Unreadable>> Loader<'_, R> {
    /// Replays the committed records. At a damaged batch it pauses and retries if another replica has the data. It also retries at a bad
    /// sector, until the disk reads it or the next start salvages the log. Otherwise it skips, counts and logs the batch.
    /// During a pause it releases the `loads` lock, so that other partitions may load.
    async fn replay_log(
        &self,
        loads: &FifoLock,
        mut lock: Option<FifoLockGuard>,
        is_wanted: impl Fn() -> bool,
    ) -> Option<FifoLockGuard> {
        let pause = async |lock| {
            drop(lock);
            executor::sleep(Duration::from_millis(LOAD_RETRY_MS)).await;
            loads.take().await
        };
        let (mut offset, end) = {
            let replica = self.partition.replica();
            (replica.log().start(), replica.high_watermark())
        };
        let mut is_skipping = false;
        while offset < end && is_wanted() {
            let LoadRead {
                read,
                has_met_bad_sector,
            } = self.read_for_load(offset, end).await;
            let is_damaged = read
                .as_ref()
                .map_or_else(|it| it.shortage().is_none(), ByteRun::is_empty);
            if is_damaged && self.partition.report_unreadable(offset, self.context) {
                lock = pause(lock).await;
                continue;
            }
            let run = match read {
                Ok(run) if !run.is_empty() => run,
                Err(error @ (ReadError::Disk(_) | ReadError::Index(_))) => {
                    // Retry: this is an I/O error, and the log may be intact. Skipping the batch would lose acknowledged state.
                    tracing::error!(topic = %self.partition.topic(), partition = %self.partition.id().partition, %error, "cannot load the coordinator yet; retrying");
                    lock = pause(lock).await;
                    continue;
                }
                _ if has_met_bad_sector => {
                    tracing::error!(topic = %self.partition.topic(), partition = %self.partition.id().partition, %offset, "cannot load the coordinator past a bad sector; retrying");
                    lock = pause(lock).await;
                    continue;
                }
                damaged => {
                    if !mem::replace(&mut is_skipping, true) {
                        match damaged {
                            Ok(_) => self.skip_batch(
                                offset,
                                &"a batch is missing or has a wrong base offset",
                            ),
                            Err(error) => self.skip_batch(offset, &error),
                        }
                    }
                    // The only way to find the next readable batch is to try each offset.
                    offset = offset.plus(1);
                    executor::yield_if_needed().await;
                    continue;
                }
            };
            is_skipping = false;
            let bytes = run.to_contiguous();
            let mut rest = &bytes[..];
            while let Ok(header) = RecordBatchHeader::parse(rest) {
                let (batch, behind) = rest.split_at(header.size_bytes());
                self.replay_batch(batch).await;
                offset = header.next_offset();
                rest = behind;
            }
        }
        lock
    }

    async fn replay_batch(&self, batch: &[u8]) {
        let mut reader = match RecordReader::new(batch, DecompressionLimits::WIDEST) {
            Ok(reader) => reader,
            Err(error) => {
                let base_offset =
                    RecordBatchHeader::parse(batch).map_or(Offset::UNKNOWN, |it| it.base_offset);
                return self.skip_batch(base_offset, &error);
            }
        };
        let header = *reader.header();
        loop {
            // Yield between records, because one batch may hold thousands of offset commits.
            executor::yield_if_needed().await;
            match reader.next_record() {
                Ok(Some(record)) => {
                    if let Err(why) = (self.replay)(&header, &record) {
                        self.skip(record.offset, &why);
                    }
                }
                Ok(None) => return,
                Err(error) => return self.skip_batch(header.base_offset, &error),
            }
        }
    }

    fn skip_batch(&self, offset: Offset, why: &dyn std::fmt::Display) {
        self.skip(offset, why);
        (self.on_batch_lost)(offset);
    }

    fn skip(&self, offset: Offset, why: &dyn std::fmt::Display) {
        self.context.metrics().count(self.skipped, 1);
        let (topic, index) = (self.partition.topic(), self.partition.id().partition);
        tracing::error!(%topic, partition = %index, %offset, reason = %why, "skipping damaged data while loading a coordinator");
    }

    /// Reads up to `READ_BLOCK_BYTES` of batches, starting at `offset`.
    async fn read_for_load(&self, offset: Offset, end: Offset) -> LoadRead {
        let wanted = Wanted {
            offset,
            max_bytes: READ_BLOCK_BYTES,
            first_whole: true,
            below: end,
        };
        let plan =
            self.partition
                .replica()
                .log()
                .plan_read(wanted, None, &mut ReadSteps::unbounded());
        let mut has_met_bad_sector = false;
        let read = match plan {
            ReadPlan::Nothing => Ok(ByteRun::starting_at(FilePosition::ZERO)),
            ReadPlan::Memory { run, .. } => Ok(run),
            ReadPlan::Disk(read) => {
                let key = read.key;
                let run = read_batches(read, self.context.read_ahead()).await;
                if run.is_err()
                    && self.context.files().is_retired(key)
                    && self.partition.segment_replaced(key).await.is_ok()
                {
                    return Box::pin(self.read_for_load(offset, end)).await;
                }
                has_met_bad_sector = read_ahead::has_met_bad_sector(self.context.read_ahead(), key);
                run
            }
            ReadPlan::Corrupt { segment, position } => {
                let path = self.partition.replica().log().segment_path(segment);
                Err(ReadError::Corrupt { path, position })
            }
        };
        LoadRead {
            read,
            has_met_bad_sector,
        }
    }
}
