//! The fetch path: serves reads from memory at once, and reads from disk in a separate task. A read that needs more than one slice of work
//! yields to other tasks between slices.

use std::rc::Rc;
use std::sync::Arc;

use crate::call::ReplyTo;
use crate::command::{ReadReply, ReadRequest};
use crate::context::ShardContext;
use crate::hosted::partition::HostedPartition;
use crate::hosted::table::PartitionTable;
use crate::partition_error::PartitionError;
use crate::read::count::{Count, counted_bytes};
use crate::read::empty_batches::{hide, skip_to};
use crate::read::position::{await_new_leaders, check_position, needs_recheck, verify_rejections};
use crate::read::remote_cursors::{RemoteCursors, Supply};
use crate::read::reply::{aborted_removal_count, detoured, done, nothing, with_records};
use crate::read_item::{ReadDone, ReadItem, Unread};
use corelog_base::metrics::{Counter, Stage};
use corelog_base::model::IsolationLevel;
use corelog_base::model::api_key::FETCH;
use corelog_base::model::limits::READ_BLOCK_BYTES;
use corelog_io::executor;
use corelog_io::planted::Planted;
use corelog_io::work_meter::spawn_metered;
use corelog_storage::log::{Ahead, ReadPlace, ReadPlan};
use corelog_storage::reading::batch_selection::Wanted;
use corelog_storage::reading::byte_run::ByteRun;
use corelog_storage::reading::read_steps::ReadSteps;
use corelog_storage::reading::reader::{ReadError, read_batches};

mod progress;

use progress::ReadProgress;

/// The cost of looking up one partition, in `ReadSteps`: the unit that limits how much work a read does before it yields.
const READ_STEPS_PER_ITEM: usize = 4;

/// The state of a read of several partitions.
struct Reading {
    request: ReadRequest,
    phase: Phase,
    /// The index of the next item to process in this phase.
    next: usize,
    count: Count,
    progress: ReadProgress,
}

#[derive(Clone, Copy)]
enum Phase {
    /// Counts the available bytes, to decide whether to read at all.
    Counts,
    /// Reads nothing, and reports the available bytes of each partition.
    Reports,
    Reads,
}

/// Why `read_step` returned.
enum Step {
    Done,
    /// The slice of work is used up, so the task must yield.
    Pause,
    /// This partition's read cannot finish at once: it needs the disk, or so much work in memory that it must yield in between.
    Needs(Box<PendingRead>),
}

/// The unfinished read of one partition.
struct PendingRead {
    partition: Rc<HostedPartition>,
    item: ReadItem,
    /// The aborted-transaction index's removal count when the read was planned. If it changes, a `read_committed` result may expose aborted records.
    removal_count: u64,
    wanted: Wanted,
    plan: ReadPlan,
}

pub struct Reader {
    context: Rc<ShardContext>,
    table: Rc<PartitionTable>,
    cursors: Rc<RemoteCursors>,
}

impl Reader {
    pub fn new(
        context: &Rc<ShardContext>,
        table: &Rc<PartitionTable>,
        cursors: &Rc<RemoteCursors>,
    ) -> Rc<Self> {
        Rc::new(Self {
            context: context.clone(),
            table: table.clone(),
            cursors: cursors.clone(),
        })
    }

    pub fn read(self: &Rc<Self>, request: ReadRequest, reply: ReplyTo<Vec<ReadReply>>) {
        let started = self.context.clock().monotonic();
        let queued_ns = started.since(request.sent_at).as_nanos() as u64;
        self.context
            .metrics()
            .record_stage(FETCH, Stage::Queue, queued_ns);
        let mut reading = Reading::new(request);
        match self.read_step(&mut reading) {
            Step::Done if !reading.progress.replies.iter().any(needs_recheck) => {
                let executed = self.context.clock().monotonic().since(started);
                self.context.metrics().record_stage(
                    FETCH,
                    Stage::Execute,
                    executed.as_nanos() as u64,
                );
                self.context
                    .router()
                    .answer(reply, reading.progress.replies);
            }
            step => {
                let reader = self.clone();
                spawn_metered(async move {
                    let replies = reader.complete(reading, step).await;
                    reader.context.router().answer(reply, replies);
                })
                .detach();
            }
        }
    }

    async fn complete(&self, mut reading: Reading, step: Step) -> Vec<ReadReply> {
        let (context, table) = (&self.context, &self.table);
        self.read_on(&mut reading, step).await;
        if await_new_leaders(
            context,
            table,
            &reading.request.items,
            &reading.progress.replies,
        )
        .await
        {
            reading = Reading::new(reading.request);
            self.read_on(&mut reading, Step::Pause).await;
        }
        let mut replies = reading.progress.replies;
        verify_rejections(context, table, &reading.request.items, &mut replies).await;
        replies
    }

    /// Continues a read that returned `step`, until it is done.
    async fn read_on(&self, reading: &mut Reading, mut step: Step) {
        loop {
            match step {
                Step::Done => return,
                Step::Pause => {}
                Step::Needs(pending) => {
                    self.read_pending(*pending, &mut reading.progress).await;
                }
            }
            executor::yield_if_needed().await;
            reading.progress.steps.next_slice();
            step = self.read_step(reading);
        }
    }

    /// Advances the read until it is done, uses up its slice of work, or reaches a partition that it cannot finish from memory at once.
    fn read_step(&self, reading: &mut Reading) -> Step {
        loop {
            if reading.progress.steps.is_used_up() {
                return Step::Pause;
            }
            let Some(&item) = reading.request.items.get(reading.next) else {
                match reading.phase {
                    Phase::Counts => reading.begin(match reading.count.is_to_be_read() {
                        true => Phase::Reads,
                        false => Phase::Reports,
                    }),
                    Phase::Reports | Phase::Reads => return Step::Done,
                }
                continue;
            };
            reading.next += 1;
            reading.progress.steps.take(READ_STEPS_PER_ITEM);
            match reading.phase {
                Phase::Counts => {
                    self.count(&item, &mut reading.count);
                    if reading.count.is_decided() {
                        reading.next = reading.request.items.len();
                    }
                }
                Phase::Reports => reading.progress.replies.push(self.report_available(&item)),
                Phase::Reads => {
                    if let Some(pending) = self.read_from_memory(item, &mut reading.progress) {
                        return Step::Needs(pending);
                    }
                }
            }
        }
    }

    fn count(&self, item: &ReadItem, count: &mut Count) {
        let Some(partition) = self.table.get(item.partition) else {
            count.add_refusal();
            return;
        };
        let replica = partition.replica();
        match check_position(&partition, item, &self.context) {
            Ok(None) => {}
            Err(PartitionError::OffsetNotAvailable) => return,
            Ok(Some(_)) | Err(_) => return count.add_refusal(),
        }
        let offset = match self.cursors.supply(&partition, item) {
            Supply::Local(offset) => offset,
            Supply::Downloading => return,
            Supply::Ready(_) => return count.add(Ahead::OlderSegment, item.max_bytes),
            Supply::Failed => return count.add_refusal(),
        };
        let at_most = replica.ahead_at_most(offset, item.isolation);
        let is_exact = count.takes_estimates() || at_most == Ahead::Bytes(0);
        let ahead = match is_exact {
            true => at_most,
            false => replica.ahead(offset, item.isolation),
        };
        count.add(ahead, item.max_bytes);
    }

    /// Reports the bytes that the partition has available, without reading them.
    fn report_available(&self, item: &ReadItem) -> ReadReply {
        let partition = self
            .table
            .readable(item.partition, item.current_epoch, item.client)?;
        let replica = partition.replica();
        if let Some(detour) = check_position(&partition, item, &self.context)? {
            return Ok(detoured(&partition, detour));
        }
        let reporting = |unread| {
            Ok(ReadDone {
                unread,
                ..done(&partition, nothing())
            })
        };
        let offset = match self.cursors.supply(&partition, item) {
            Supply::Local(offset) => offset,
            Supply::Ready(unread) => return reporting(unread),
            Supply::Downloading | Supply::Failed => {
                return self.cursors.without_records(&partition, item);
            }
        };
        let bytes = counted_bytes(replica.ahead(offset, item.isolation), item.max_bytes);
        let first_batch = match bytes {
            0 => None,
            _ => replica
                .log()
                .batch_in_memory(offset, replica.high_watermark()),
        };
        let at_once_bytes = match first_batch {
            Some(_) => item.max_bytes,
            // The first batch is not in memory. A disk read returns one block, or one whole batch if that is larger.
            None => READ_BLOCK_BYTES.max(partition.config().max_message_bytes),
        };
        reporting(Unread {
            bytes,
            first_batch_bytes: first_batch.map_or(0, |it| (it.end.0 - it.start.0) as usize),
            at_once_bytes,
            is_downloading: false,
        })
    }

    /// Adds the partition's records from memory, or its error, to `progress`. Returns a `PendingRead` if the read needs the disk or must yield.
    fn read_from_memory(
        &self,
        item: ReadItem,
        progress: &mut ReadProgress,
    ) -> Option<Box<PendingRead>> {
        let partition = match self
            .table
            .readable(item.partition, item.current_epoch, item.client)
        {
            Ok(partition) => partition,
            Err(why) => {
                progress.add(Err(why));
                return None;
            }
        };
        let replica = partition.replica();
        if let Some(rejection) = check_position(&partition, &item, &self.context).transpose() {
            progress.add(rejection.map(|detour| detoured(&partition, detour)));
            return None;
        }
        let is_full = progress.left_pieces == 0;
        let mut wanted = Wanted {
            offset: item.offset,
            max_bytes: match is_full {
                true => 0,
                false => item.max_bytes.min(progress.left_bytes),
            },
            first_whole: progress.may_exceed,
            below: if Planted::FollowerServesUncommitted.is_here() && replica.follower().is_some() {
                replica.durable_end()
            } else {
                replica.visible_end(item.isolation).offset
            },
        };
        match self.cursors.supply(&partition, &item) {
            Supply::Local(offset) => wanted.offset = offset,
            Supply::Ready(_) => {
                let done = self.cursors.read(
                    &partition,
                    &item,
                    wanted,
                    (progress.left_pieces, &mut progress.steps),
                );
                progress.add(Ok(done));
                return None;
            }
            Supply::Downloading | Supply::Failed => {
                progress.add(self.cursors.without_records(&partition, &item));
                return None;
            }
        }
        let is_at_end =
            wanted.offset >= wanted.below || wanted.max_bytes == 0 && !wanted.first_whole;
        let plan = if is_at_end {
            ReadPlan::Nothing
        } else {
            replica.log().plan_read(wanted, None, &mut progress.steps)
        };
        let run = match plan {
            ReadPlan::Nothing => nothing(),
            ReadPlan::Memory { run, rest: None } if skip_to(&run, wanted.below).is_none() => {
                self.count_tail_read(&run);
                run
            }
            ReadPlan::Disk(_) if progress.is_full => nothing(),
            plan @ (ReadPlan::Memory { .. } | ReadPlan::Disk(_) | ReadPlan::Corrupt { .. }) => {
                drop(replica);
                return Some(Box::new(PendingRead {
                    removal_count: aborted_removal_count(&partition),
                    partition,
                    item,
                    wanted,
                    plan,
                }));
            }
        };
        let run = self.context.pinned().lend(run);
        progress.add(Ok(with_records(&partition, &item, run)));
        None
    }

    /// Finishes the read of one partition: from memory in several slices, or from disk.
    async fn read_pending(&self, pending: PendingRead, progress: &mut ReadProgress) {
        let PendingRead {
            partition,
            item,
            removal_count,
            mut wanted,
            mut plan,
        } = pending;
        let mut got = nothing();
        let mut is_limited = false;
        let mut disk_since = None;
        let mut may_load_index = true;
        let report_damage =
            |offset| partition.report_read_damage(item.offset..offset, &self.context);
        let end = loop {
            let place = match plan {
                ReadPlan::Nothing => break Ok(()),
                // Return the records that were found in memory, without waiting for the disk.
                ReadPlan::Disk(_) | ReadPlan::Corrupt { .. } if !got.is_empty() => break Ok(()),
                ReadPlan::Memory { run, .. }
                    if got.is_empty() && skip_to(&run, wanted.below).is_some() =>
                {
                    wanted.offset = skip_to(&run, wanted.below).unwrap_or(wanted.offset);
                    executor::yield_if_needed().await;
                    progress.steps.next_slice();
                    None
                }
                // The plan has passed records that are missing at the end of a segment.
                ReadPlan::Memory {
                    run,
                    rest: Some(next),
                } if run.is_empty()
                    && next.offset > wanted.offset
                    && (!got.is_empty() || report_damage(wanted.offset)) =>
                {
                    if got.is_empty() {
                        return progress.add(Err(PartitionError::NotLeader));
                    }
                    break Ok(());
                }
                ReadPlan::Memory { run, rest } => {
                    self.count_tail_read(&run);
                    wanted.max_bytes = wanted.max_bytes.saturating_sub(run.len());
                    wanted.first_whole &= run.is_empty();
                    got.append(run);
                    let is_enough =
                        wanted.max_bytes == 0 || got.piece_count() >= progress.left_pieces;
                    match rest {
                        Some(place) if got.is_empty() || !is_enough => {
                            wanted.offset = place.offset;
                            executor::yield_if_needed().await;
                            progress.steps.next_slice();
                            Some(place)
                        }
                        _ => break Ok(()),
                    }
                }
                // Load the segment's index and plan again: with the index, the batches may be found in the cache of recent writes.
                ReadPlan::Disk(read)
                    if std::mem::take(&mut may_load_index)
                        && self.context.read_ahead().load_index(&read.floor).await =>
                {
                    None
                }
                ReadPlan::Disk(read) => {
                    disk_since.get_or_insert_with(|| self.context.clock().monotonic());
                    let key = read.key;
                    is_limited = !wanted.first_whole && wanted.max_bytes == progress.left_bytes;
                    match read_batches(read, &self.context.read_ahead_for(partition.topic())).await
                    {
                        // Discard the read if the log was closed: after a truncation, those file positions may hold other batches.
                        _ if partition.is_gone() => return progress.add(Err(partition.why_gone())),
                        Ok(run) if skip_to(&run, wanted.below).is_some() => {
                            wanted.offset = skip_to(&run, wanted.below).unwrap_or(wanted.offset);
                            executor::yield_if_needed().await;
                            None
                        }
                        Ok(run) => {
                            let after_hole = match run.is_empty() {
                                true => partition.replica().log().after_hole(key, wanted),
                                false => None,
                            };
                            let Some(next) = after_hole else {
                                self.context
                                    .metrics()
                                    .count(Counter::CacheBlockReadBytes, run.len() as u64);
                                // Hide empty batches left by past compaction or damage recovery. `with_records` does so for compacted topics.
                                let is_compacted = partition.config().cleanup_policy.compact;
                                got = if is_compacted { run } else { hide(run) };
                                break Ok(());
                            };
                            if report_damage(wanted.offset) {
                                return progress.add(Err(PartitionError::NotLeader));
                            }
                            tracing::debug!(path = %partition.directory().path().display(), offset = %wanted.offset, %next, "records are missing at the end of a segment");
                            wanted.offset = next;
                            executor::yield_if_needed().await;
                            None
                        }
                        // The segment was deleted during the read, or is being replaced by a compacted one.
                        Err(_) if self.context.files().is_retired(key) => {
                            if let Err(why) = partition.segment_replaced(key).await {
                                return progress.add(Err(why));
                            }
                            None
                        }
                        Err(error) => break Err(error),
                    }
                }
                ReadPlan::Corrupt { segment, position } => {
                    let path = partition.replica().log().segment_path(segment);
                    break Err(ReadError::Corrupt { path, position });
                }
            };
            plan = match plan_again(&partition, wanted, place, &mut progress.steps) {
                Ok(plan) => plan,
                Err(_) if !got.is_empty() => break Ok(()),
                Err(why) => return progress.add(Err(why)),
            };
        };
        if let Some(since) = disk_since {
            let read_ns = self.context.clock().monotonic().since(since).as_nanos() as u64;
            self.context
                .metrics()
                .record_stage(FETCH, Stage::Disk, read_ns);
        }
        match end {
            // The replica has lost its leader or follower role during the read, so there is no high watermark to report.
            Ok(()) if !partition.serves(item.client) => {
                progress.add(Err(PartitionError::NotLeader))
            }
            // Retention or compaction has dropped index entries of aborted transactions that these records may belong to. The consumer fetches again.
            Ok(())
                if item.isolation == IsolationLevel::ReadCommitted
                    && aborted_removal_count(&partition) != removal_count =>
            {
                progress.add(Ok(done(&partition, nothing())))
            }
            Ok(()) => {
                progress.is_full |= got.is_empty() && is_limited;
                let run = self.context.pinned().lend(got);
                progress.add(Ok(with_records(&partition, &item, run)));
            }
            Err(error) if error.shortage().is_none() && report_damage(wanted.offset) => {
                progress.add(Err(PartitionError::NotLeader))
            }
            Err(error) if error.shortage().is_some() => progress
                .replies
                .push(Err(PartitionError::Read(Arc::new(error)))),
            Err(error) => {
                tracing::error!(topic = %partition.topic(), partition = %partition.id().partition, %error, "read failed");
                progress.add(Err(PartitionError::Read(Arc::new(error))));
            }
        }
    }

    /// Frees the data that was prefetched from the remote store for the fetch position of `item`, because the reader continues at another offset.
    pub fn abandon(&self, partition: &HostedPartition, item: &ReadItem) {
        self.cursors.abandon(&partition.replica(), item);
    }

    #[cfg(test)]
    pub fn remote_held_bytes(&self) -> usize {
        self.cursors.held_bytes()
    }

    fn count_tail_read(&self, run: &ByteRun) {
        self.context.cache().on_tail_read(run.len());
        let metrics = self.context.metrics();
        metrics.count(Counter::TailReadBytes, run.len() as u64);
        metrics.count(Counter::CacheTailHits, u64::from(!run.is_empty()));
    }
}

/// Plans a read again after a wait. Meanwhile the partition may have closed, or retention or local eviction may have passed the offset.
fn plan_again(
    partition: &HostedPartition,
    wanted: Wanted,
    place: Option<ReadPlace>,
    steps: &mut ReadSteps,
) -> Result<ReadPlan, PartitionError> {
    if partition.is_gone() {
        return Err(partition.why_gone());
    }
    let replica = partition.replica();
    let start = replica.log().start();
    if wanted.offset < start {
        return Err(PartitionError::OffsetOutOfRange {
            offset: wanted.offset,
            start,
            end: replica.high_watermark(),
        });
    }
    // The offset is no longer local. Return nothing: the consumer's next fetch goes to the remote store.
    if wanted.offset < replica.log().local_start() {
        return Ok(ReadPlan::Nothing);
    }
    Ok(replica.log().plan_read(wanted, place, steps))
}

impl Reading {
    fn new(request: ReadRequest) -> Self {
        let mut reading = Self {
            phase: Phase::Counts,
            next: 0,
            progress: ReadProgress::new(request.items.len(), request.bounds, request.max_pieces),
            count: Count::new(request.bounds, request.min_bytes),
            request,
        };
        if reading.count.is_decided() && reading.count.is_to_be_read() {
            reading.begin(Phase::Reads);
        }
        reading
    }

    fn begin(&mut self, phase: Phase) {
        (self.phase, self.next) = (phase, 0);
    }
}

#[cfg(test)]
mod tests;
