//! Schedules log compaction: chooses which log to compact next. A shard compacts one log at a time, in the
//! background task queue.
//!
//! A compaction pass begins with the shard's share of `log.cleaner.dedupe.buffer.size` and of the decompression memory, so that shards compact in
//! parallel. If the keys do not fit, the pass restarts once it can reserve the broker's whole dedupe buffer. If a batch is too large to decompress,
//! the pass restarts once it can reserve the broker's single large decompression budget.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use rustc_hash::FxHashMap;

use crate::context::ShardContext;
use crate::hosted::partition::HostedPartition;
use crate::hosted::table::PartitionTable;
use crate::upkeep::swapper::{Rewrite, Swapper};
use corelog_base::config::TopicConfig;
use corelog_base::metrics::{Counter, Gauge};
use corelog_base::model::limits::CLEANED_BATCH_WINDOWS;
use corelog_base::model::{Offset, TimestampMs};
use corelog_io::clock::Monotonic;
use corelog_io::{blocking, executor};
use corelog_partition::recovery::bounds::tombstones_removable_below;
use corelog_storage::cleaner::checkpoint;
use corelog_storage::cleaner::cleaning::{Cleaning, Work};
use corelog_storage::cleaner::dirtiness::{CleaningBounds, Dirtiness};
use corelog_storage::cleaner::error::CleaningError;
use corelog_storage::cleaner::offset_map::OffsetMap;
use corelog_storage::cleaner::pass::{Expiring, Pass};
use corelog_storage::cleaner::segment_group::SegmentGroup;
use corelog_storage::cleaner::segment_source::SegmentSource;
use corelog_storage::cleaner::transaction_filter::TransactionFilter;
use corelog_storage::segment::sealed_segment::SealedSegment;
use corelog_storage::segment::segment_key::LogId;
use corelog_storage::segment::segment_name::SegmentFileName;
use corelog_writer::Background;

/// How long the cleaner skips a log after its compaction has failed.
const CLEANING_RETRY_MS: u64 = 10_000;

/// A compaction round that lasts longer than this is not keeping up, for example because each pass rewrites a large log. It then stops slowing
/// down in favour of client traffic.
const ROUND_OVERDUE_AFTER: Duration = Duration::from_secs(60);

/// The cleaner's state for one partition.
#[derive(Default)]
struct CleanerState {
    /// The first dirty offset. `None` until the cleaner checkpoint has been read.
    first_dirty: Cell<Option<Offset>>,
    /// The earliest time of the next attempt after a failure.
    retry_at: Cell<Monotonic>,
    /// The base offset of the first dirty segment, and the max timestamp of its first batch. Cached for `max.compaction.lag.ms`.
    dirty_since: Cell<Option<(Offset, TimestampMs)>>,
    expiring: Cell<Option<Expiring>>,
}

pub struct Cleaner {
    context: Rc<ShardContext>,
    table: Rc<PartitionTable>,
    swapper: Rc<Swapper>,
    /// The state of each log that could be compacted at the last check.
    states: RefCell<FxHashMap<LogId, Rc<CleanerState>>>,
    round_started: Cell<Monotonic>,
}

impl Cleaner {
    pub fn new(
        context: &Rc<ShardContext>,
        table: &Rc<PartitionTable>,
        swapper: &Rc<Swapper>,
    ) -> Rc<Self> {
        Rc::new(Self {
            context: context.clone(),
            table: table.clone(),
            swapper: swapper.clone(),
            states: RefCell::default(),
            round_started: Cell::default(),
        })
    }

    /// Runs a round every `log.cleaner.backoff.ms`, until the shard stops.
    pub async fn run(self: Rc<Self>) {
        while !self.context.is_stopping() {
            executor::sleep(Duration::from_millis(
                self.context.config().cleaner_backoff_ms,
            ))
            .await;
            self.round().await;
        }
    }

    /// Runs one round of compaction: cleans the logs that are due, until none is left.
    pub async fn round(&self) {
        self.round_started.set(self.context.clock().monotonic());
        let mut has_cleaned = true;
        while std::mem::take(&mut has_cleaned) {
            for partition in self.due_logs().await {
                // Check the log again, because it may have changed while the earlier logs were cleaned.
                if self.swapper.check_may_clean(&partition).is_ok()
                    && let Some(mut dirtiness) = self.dirtiness(&partition).await
                    && (!dirtiness.is_clean() || self.has_expired(&partition, &dirtiness))
                {
                    if self.has_expired(&partition, &dirtiness)
                        && !self.is_dirty_enough(&partition, &dirtiness).await
                    {
                        // This pass only removes expired tombstones and markers, so leave the dirty segments out. Cleaning them would set new
                        // delete horizons, which would make another such pass due.
                        dirtiness.first_uncleanable = dirtiness.first_dirty;
                        dirtiness.dirty_bytes = 0;
                    }
                    self.clean(&partition, dirtiness).await;
                    has_cleaned = true;
                }
            }
        }
    }

    /// The logs that need cleaning, the dirtiest first.
    async fn due_logs(&self) -> Vec<Rc<HostedPartition>> {
        let mut compacted = self.table.all();
        compacted.retain(|it| self.swapper.check_may_clean(it).is_ok());
        let states = compacted
            .iter()
            .map(|it| (it.log_id(), self.state(it)))
            .collect();
        self.states.replace(states);
        let mut due = Vec::new();
        let mut ratio_max: f64 = 0.0;
        for partition in compacted {
            executor::yield_if_needed().await;
            let is_aged = || {
                let now = self.context.judging_time();
                partition.replica().log().is_active_aged(now)
            };
            partition.writer().roll_if(is_aged).await;
            let Some(dirtiness) = self.dirtiness(&partition).await else {
                continue;
            };
            ratio_max = ratio_max.max(dirtiness.ratio());
            let is_due = self.context.clock().monotonic() >= self.state(&partition).retry_at.get()
                && (self.has_expired(&partition, &dirtiness)
                    || self.is_dirty_enough(&partition, &dirtiness).await);
            if is_due {
                due.push((dirtiness.ratio(), partition));
            }
        }
        self.context.metrics().set_gauge(
            Gauge::CleanerDirtyPercentMax,
            (ratio_max * 100.0).round() as u64,
        );
        due.sort_by(|(one, _), (other, _)| other.total_cmp(one));
        due.into_iter().map(|(_, partition)| partition).collect()
    }

    fn state(&self, partition: &HostedPartition) -> Rc<CleanerState> {
        self.states
            .borrow_mut()
            .entry(partition.log_id())
            .or_default()
            .clone()
    }

    /// Finds the log's dirty range and size. `None` if the log has no sealed segment yet, its cleaner checkpoint cannot be read, or a segment is
    /// being sealed.
    async fn dirtiness(&self, partition: &HostedPartition) -> Option<Dirtiness> {
        let state = self.state(partition);
        if state.first_dirty.get().is_none() {
            if partition.replica().log().sealed().is_empty() {
                return None;
            }
            let directory = partition.directory().path().to_owned();
            let read = blocking::run(move || checkpoint::read(&directory)).await;
            let first_dirty = match read {
                Ok(Some(Ok(offset))) => offset,
                Ok(None) => Offset::ZERO,
                Ok(Some(Err(damage))) => {
                    tracing::warn!(topic = %partition.topic(), partition = %partition.id().partition, %damage, "the cleaner checkpoint is invalid; treating the whole log as dirty");
                    Offset::ZERO
                }
                Err(error) => {
                    tracing::warn!(%error, "cannot read the cleaner checkpoint");
                    return None;
                }
            };
            state.first_dirty.set(Some(first_dirty));
            if first_dirty > Offset::ZERO {
                let retention_ms = partition.config().delete_retention_ms;
                let now = self.context.stamping_time();
                let horizon = TimestampMs(now.0.saturating_add_unsigned(retention_ms));
                state.expiring.set(Some(Expiring::anywhere(horizon)));
            }
        }
        let replica = partition.replica();
        let log = replica.log();
        if !log.is_sealed_up() {
            return None;
        }
        let active = log.active().base_offset();
        // Ignore an offset beyond the active segment's base offset: it is left over from an earlier state of the log.
        let first_dirty = state.first_dirty.get().filter(|offset| *offset <= active);
        let first_dirty = first_dirty.unwrap_or(Offset::ZERO);
        partition.replication().set_compacted_end(first_dirty);
        let bounds = CleaningBounds {
            first_dirty: first_dirty.max(log.start()),
            below: replica
                .last_stable_offset()
                .min(log.marks().durable_synced().offset),
            min_lag_ms: partition.config().min_compaction_lag_ms,
            now: self.context.judging_time(),
        };
        Some(Dirtiness::of(log.sealed().iter(), bounds))
    }

    async fn is_dirty_enough(&self, partition: &HostedPartition, dirtiness: &Dirtiness) -> bool {
        !dirtiness.is_clean()
            && (dirtiness.ratio() > partition.config().min_cleanable_dirty_ratio
                || self.is_overdue(partition, dirtiness).await)
    }

    /// Whether a pass would remove tombstones or markers, even if the log is clean.
    fn has_expired(&self, partition: &HostedPartition, dirtiness: &Dirtiness) -> bool {
        self.state(partition)
            .expiring
            .get()
            .is_some_and(|expiring| {
                let removable_below = self.removable_below(partition, dirtiness.first_dirty);
                expiring.is_due(removable_below, self.context.judging_time())
            })
    }

    /// Whether the first dirty segment is older than `max.compaction.lag.ms`.
    async fn is_overdue(&self, partition: &HostedPartition, dirtiness: &Dirtiness) -> bool {
        let max_lag_ms = partition.config().max_compaction_lag_ms;
        if max_lag_ms == TopicConfig::NEVER {
            return false;
        }
        let segment = {
            let replica = partition.replica();
            replica.log().sealed().find(dirtiness.first_dirty).cloned()
        };
        let Some(segment) = segment else {
            return false;
        };
        let since = match self.state(partition).dirty_since.get() {
            Some((base_offset, since)) if base_offset == segment.base_offset() => since,
            _ => {
                let source =
                    SegmentSource::open(&segment, partition.log_id(), self.context.files()).await;
                let Ok(mut source) = source else {
                    return false;
                };
                let Ok(Some((header, _))) = source.next_batch().await else {
                    return false;
                };
                let since = header.max_timestamp;
                self.state(partition)
                    .dirty_since
                    .set(Some((segment.base_offset(), since)));
                since
            }
        };
        let age_ms = self.context.judging_time().0.saturating_sub(since.0);
        since > TimestampMs::NONE && u64::try_from(age_ms).is_ok_and(|age| age > max_lag_ms)
    }

    async fn clean(&self, partition: &Rc<HostedPartition>, dirtiness: Dirtiness) {
        let started = self.context.clock().monotonic();
        let before_bytes = partition.replica().log().size_bytes();
        let (topic, index) = (partition.topic(), partition.id().partition);
        let cleaned = self.clean_log(partition, dirtiness).await;
        let took = self.context.clock().monotonic().since(started);
        self.context
            .metrics()
            .count(Counter::CleanerMs, took.as_millis() as u64);
        let is_gone = partition.is_gone() || self.context.is_stopping();
        match cleaned {
            Ok(()) => {
                let after_bytes = partition.replica().log().size_bytes();
                self.context.metrics().count(Counter::CleanerRuns, 1);
                tracing::info!(%topic, partition = %index, before_bytes, after_bytes, took_ms = took.as_millis() as u64, "compacted");
            }
            Err(CleaningError::Ended) => {
                self.postpone_cleaning(partition, self.context.config().cleaner_backoff_ms)
            }
            // The partition is closed or the shard is stopping, so the error does not matter.
            Err(_) if is_gone => {}
            Err(error) => {
                self.context.metrics().count(Counter::CleanerFailures, 1);
                tracing::error!(%topic, partition = %index, %error, "compaction failed; retrying later");
                if error.is_device_failure() {
                    partition.writer().log_dir().fail(&error);
                }
                // Scrubbing finds the damage of the other replicas.
                if let CleaningError::Corrupt { path, .. } = &error
                    && partition.is_only_replica(&self.context)
                    && let Some(name) = path
                        .file_name()
                        .and_then(|name| SegmentFileName::parse(name.to_str()?))
                {
                    let first = name
                        .base_offset
                        .max(partition.replica().log().local_start());
                    partition.report_unreadable(first, &self.context);
                }
                self.postpone_cleaning(partition, CLEANING_RETRY_MS);
            }
        }
    }

    fn postpone_cleaning(&self, partition: &HostedPartition, ms: u64) {
        let retry_at = self.context.clock().monotonic() + Duration::from_millis(ms);
        self.state(partition).retry_at.set(retry_at);
    }

    /// Compacts the log up to `dirtiness.first_uncleanable`, in as many passes as its keys need, and at least one.
    async fn clean_log(
        &self,
        partition: &Rc<HostedPartition>,
        dirtiness: Dirtiness,
    ) -> Result<(), CleaningError> {
        let rewrites = partition.sealed_files().rewrites();
        let _lock = rewrites.try_take().ok_or(CleaningError::Ended)?;
        // Checkpoint first, which moves the recovery point to the active segment. A restart then never begins recovery in a replaced segment.
        partition
            .checkpoint()
            .await
            .map_err(|_| CleaningError::Ended)?;
        let (budgets, large_bounds) = (
            self.context.budgets(),
            self.context.large_decompression_limits(),
        );
        let buffer_bytes = self
            .context
            .of_all_shards(self.context.memory().cleaner_key_bytes)
            .min(self.context.config().cleaner_dedupe_buffer_bytes);
        let mut map_bytes_max = buffer_bytes / usize::from(self.context.router().shard_count());
        let (mut bounds, mut needs_large_bounds) = (self.context.decompression_limits(), false);
        let mut first_dirty = dirtiness.first_dirty;
        let mut supervisor = async |work: Work| self.supervise(partition, work).await;
        'passes: loop {
            // To avoid a deadlock, always reserve the decompression memory before the key memory, and keep neither from the previous pass.
            let _large = if needs_large_bounds {
                Some(budgets.large_compaction.reserve_all().await)
            } else {
                None
            };
            let offset_count = dirtiness.first_uncleanable.since(first_dirty);
            let wanted_bytes = OffsetMap::bytes_for(u64::try_from(offset_count).unwrap_or(0));
            let map_bytes = wanted_bytes.min(map_bytes_max);
            let _keys = budgets.cleaner_keys.reserve(map_bytes, buffer_bytes).await;
            self.swapper.check_may_clean(partition)?;
            let config = partition.config();
            let transactions = TransactionFilter::new(
                partition.replica().producers().transactions(),
                dirtiness.first_uncleanable,
            );
            let cleaning = Cleaning {
                transactions,
                log: partition.log_id(),
                dir: partition.directory().path(),
                files: self.context.files(),
                pool: self.context.pool(),
                index_interval_bytes: config.index_interval_bytes,
                judging: self.context.judging_time(),
                stamping: self.context.stamping_time(),
                delete_retention_ms: config.delete_retention_ms,
                bounds: bounds.kept_in(CLEANED_BATCH_WINDOWS),
            };
            let pass = Pass::new(
                partition.replica().log().epochs(),
                self.removable_below(partition, first_dirty),
            )
            .keeping_last_batch(partition.replica().last_stable_offset())
            .stopping_at_unreadable(large_bounds.is_some() && !needs_large_bounds);
            let (segments, last_of_producers) = {
                let replica = partition.replica();
                let sealed = replica.log().sealed().iter();
                let cleanable = sealed
                    .take_while(|it| it.next_offset() <= dirtiness.first_uncleanable)
                    .cloned();
                let segments: Vec<Rc<SealedSegment>> = cleanable.collect();
                (segments, replica.producers().last_offsets())
            };
            let map = cleaning
                .map_keys(&segments, first_dirty, map_bytes, &mut supervisor)
                .await?;
            if map.end() < dirtiness.first_uncleanable && map_bytes_max < buffer_bytes {
                map_bytes_max = buffer_bytes;
                continue;
            }
            if map.end() <= first_dirty && !dirtiness.is_clean() {
                return Err(CleaningError::Ended);
            }
            let reached = segments.partition_point(|it| it.base_offset() < map.end());
            for group in SegmentGroup::divide(&segments[..reached], config.segment_bytes) {
                let cleaned = cleaning
                    .clean(&pass, &group, &map, &last_of_producers, &mut supervisor)
                    .await;
                match cleaned {
                    Ok(Some(cleaned)) => {
                        self.swapper
                            .replace(Rewrite::Compaction, partition, &group, cleaned)
                            .await?
                    }
                    Ok(None) => self.swapper.discard(partition, &group).await,
                    Err(error) => {
                        self.swapper.discard(partition, &group).await;
                        return Err(error);
                    }
                }
                if let Some(large) = large_bounds.filter(|_| pass.has_stopped()) {
                    (bounds, needs_large_bounds) = (large, true);
                    continue 'passes;
                }
            }
            first_dirty = map.end();
            self.note_cleaned(partition, first_dirty).await?;
            self.update_aborted(partition, &cleaning.transactions.take_emptied())
                .await?;
            self.state(partition).expiring.set(pass.expiring());
            if first_dirty >= dirtiness.first_uncleanable {
                return Ok(());
            }
        }
    }

    /// Updates the aborted-transaction index after a pass: drops the transactions that have no batch left, and writes the merged segments'
    /// `.txnindex` files. The next compaction pass may remove those transactions' markers, so it must not begin before this has completed.
    async fn update_aborted(
        &self,
        partition: &Rc<HostedPartition>,
        emptied: &[Offset],
    ) -> Result<(), CleaningError> {
        let has_index = {
            let mut producers = partition.producers_mut();
            let aborted = producers.transactions_mut().aborted_mut();
            let has_index = !aborted.is_empty();
            aborted.forget_markers(emptied);
            has_index
        };
        if has_index {
            let saved = partition.checkpoint().await;
            saved.map_err(|_| CleaningError::Ended)?;
        }
        Ok(())
    }

    /// The offset below which a pass that starts now may remove tombstones and markers.
    fn removable_below(&self, partition: &HostedPartition, first_dirty: Offset) -> Offset {
        let image = self.context.newest_image();
        (image.partition(partition.id())).map_or(Offset::ZERO, |state| {
            tombstones_removable_below(state, first_dirty)
        })
    }

    /// Counts a piece of compaction work, waits for the disk scheduler, and fails if the compaction may not continue.
    async fn supervise(
        &self,
        partition: &HostedPartition,
        work: Work,
    ) -> Result<(), CleaningError> {
        let metrics = self.context.metrics();
        metrics.count(Counter::CleanerReadBytes, work.read_bytes);
        metrics.count(Counter::CleanerWriteBytes, work.written_bytes);
        metrics.count(Counter::CleanerRecordsRemoved, work.removed_records);
        let size_bytes = work.read_bytes + work.written_bytes;
        let now = self.context.clock().monotonic();
        let kind = if now.since(self.round_started.get()) < ROUND_OVERDUE_AFTER {
            Background::Compaction
        } else {
            Background::OverdueCompaction
        };
        self.context.disk().pace(kind, size_bytes).await;
        self.swapper.check_may_clean(partition)
    }

    async fn note_cleaned(
        &self,
        partition: &Rc<HostedPartition>,
        first_dirty: Offset,
    ) -> Result<(), CleaningError> {
        let lock = partition.directory().lock().await;
        let lock = lock.ok_or(CleaningError::Ended)?;
        self.swapper.check_may_clean(partition)?;
        let written = lock
            .change(move |dir| checkpoint::write(dir, first_dirty))
            .await;
        drop(lock);
        self.state(partition).first_dirty.set(Some(first_dirty));
        written.map_err(CleaningError::from)
    }
}

#[cfg(test)]
mod tests;
