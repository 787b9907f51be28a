//! The state of a tiered log at the end of a sealed segment (producers, aborted transactions and leader epochs), for an upload or an eviction.
//!
//! The producers come from the producer snapshot that was taken at the roll. A segment has none if it was sealed before tiered storage was
//! enabled, or just before a crash. Then the log is replayed from the previous snapshot, and the new snapshots are stored.

use std::ops::Range;
use std::sync::Arc;

use crate::context::ShardContext;
use crate::hosted::partition::HostedPartition;
use crate::partition_error::PartitionError;
use corelog_base::model::limits::READ_BLOCK_BYTES;
use corelog_base::model::{FilePosition, LogMark, Offset, TimestampMs};
use corelog_base::record::{RecordBatchHeader, marker};
use corelog_io::blocking;
use corelog_io::file_error::FileError;
use corelog_storage::leader_epochs::LeaderEpochs;
use corelog_storage::log::ReadPlan;
use corelog_storage::producers::producer_state::ProducerState;
use corelog_storage::producers::roll_snapshot::{self, RollSnapshot};
use corelog_storage::producers::stored_batches;
use corelog_storage::producers::{latest_state, producer_snapshot};
use corelog_storage::reading::batch_selection::Wanted;
use corelog_storage::reading::byte_run::ByteRun;
use corelog_storage::reading::read_steps::ReadSteps;
use corelog_storage::reading::reader::{ReadError, read_batches};
use corelog_storage::transactions::aborted_transaction::AbortedTransaction;
use corelog_writer::Background;

pub struct SealedState {
    /// The producer snapshot at the end of the requested offsets.
    pub producers: Vec<u8>,
    /// The aborted transactions that overlap the requested offsets, even if their markers come later.
    pub aborted: Vec<AbortedTransaction>,
    /// The leader epochs from the log start offset to the end of the requested offsets.
    pub epochs: LeaderEpochs,
}

#[derive(Debug, thiserror::Error)]
pub enum StateError {
    #[error(transparent)]
    Partition(#[from] PartitionError),
    #[error(transparent)]
    File(#[from] FileError),
    #[error(transparent)]
    Read(#[from] ReadError),
    #[error("the segment with offset {0} has been deleted")]
    Deleted(Offset),
    #[error("the log is damaged at offset {0}")]
    Damaged(Offset),
}

/// Collects the state for `offsets`, which must end where a sealed segment ends, at or below the last stable offset.
pub async fn of(
    context: &ShardContext,
    partition: &HostedPartition,
    offsets: Range<Offset>,
) -> Result<SealedState, StateError> {
    let producers = producers_at(context, partition, offsets.end).await?;
    let replica = partition.replica();
    if offsets.start < replica.log().base() {
        return Err(StateError::Deleted(offsets.start));
    }
    let mut epochs = replica.log().epochs().clone();
    epochs.truncate_from_end(offsets.end);
    let aborted = replica.producers().transactions().aborted();
    Ok(SealedState {
        producers,
        aborted: aborted.overlapping(offsets),
        epochs,
    })
}

/// The producer snapshot at `end`, where a sealed segment ends.
pub(super) async fn producers_at(
    context: &ShardContext,
    partition: &HostedPartition,
    end: Offset,
) -> Result<Vec<u8>, StateError> {
    let (base, epochs) = {
        let replica = partition.replica();
        (
            replica.log().base(),
            Arc::new(replica.log().epochs().clone()),
        )
    };
    if end < base {
        return Err(StateError::Deleted(end));
    }
    let stored = {
        let (directory, epochs) = (partition.directory().path().to_owned(), epochs.clone());
        blocking::run(move || roll_snapshot::read(&directory, end, &epochs)).await
    };
    // Check that the partition is still open. Otherwise its directory, and the snapshot just read, may belong to another log.
    partition.check_usable()?;
    if let Some(snapshot) = stored? {
        return Ok(snapshot);
    }
    let (directory, now_ns) = (
        partition.directory().path().to_owned(),
        context.clock().monotonic().as_ns(),
    );
    let latest = move || latest_state::latest_below(&directory, base, end, &epochs, now_ns);
    let (mut offset, mut state) = blocking::run(latest).await?;
    while offset < end {
        offset = replay_segment(context, partition, offset, &mut state).await?;
        if offset > end {
            // The replay has passed `end`, which is no longer a segment boundary: tiered storage is off by now, and compaction has merged segments.
            return Err(StateError::Deleted(end));
        }
        state.transactions_mut().on_recovered(offset);
        state.transactions_mut().aborted_mut().forget_below(offset);
        let snapshot = RollSnapshot::take(&state, offset, partition.replica().log().epochs());
        let lock = partition.directory().lock().await;
        let lock = lock.ok_or_else(|| partition.why_gone())?;
        if let Err(error) = lock.change(move |dir| snapshot.write(dir)).await {
            tracing::debug!(%error, "cannot store a rebuilt producer snapshot");
        }
    }
    partition.check_usable()?;
    Ok(producer_snapshot::encode(&state, end))
}

/// Applies the batches of the sealed segment that begins at `segment`, and returns its end.
async fn replay_segment(
    context: &ShardContext,
    partition: &HostedPartition,
    segment: Offset,
    state: &mut ProducerState,
) -> Result<Offset, StateError> {
    let end = {
        let replica = partition.replica();
        let found = replica.log().sealed().find(segment);
        let found = found.filter(|found| found.base_offset() == segment);
        found.ok_or(StateError::Deleted(segment))?.next_offset()
    };
    let mut offset = segment;
    while offset < end {
        let run = read(context, partition, offset..end).await?;
        let (bytes, now_ns) = (run.to_contiguous(), context.clock().monotonic().as_ns());
        let mut at = 0;
        while let Ok(header) = RecordBatchHeader::parse(&bytes[at..]) {
            state.record_replayed(&header, now_ns);
            let (transactions, batch) = (
                state.transactions_mut(),
                &bytes[at..][..header.size_bytes()],
            );
            if !marker::may_be_marker(&header) {
                let start = LogMark {
                    segment,
                    position: run.start().plus(at as u64),
                    offset: header.base_offset,
                };
                transactions.on_batch(&header, start, TimestampMs::NONE);
            } else if let Some(marker) = marker::decode(batch) {
                stored_batches::apply_marker(transactions, &marker, &header);
            }
            (at, offset) = (at + batch.len(), header.next_offset());
        }
        if at == 0 {
            partition.report_unreadable(offset, context);
            return Err(StateError::Damaged(offset));
        }
        context.disk().pace(Background::Upload, at as u64).await;
    }
    Ok(end)
}

/// Reads whole batches from the start of `offsets` on. The result is empty if the log is damaged there.
async fn read(
    context: &ShardContext,
    partition: &HostedPartition,
    offsets: Range<Offset>,
) -> Result<ByteRun, StateError> {
    let check_is_local = || {
        partition.check_usable()?;
        if offsets.start < partition.replica().log().base() {
            return Err(StateError::Deleted(offsets.start));
        }
        Ok(())
    };
    check_is_local()?;
    let wanted = Wanted {
        offset: offsets.start,
        max_bytes: READ_BLOCK_BYTES,
        first_whole: true,
        below: offsets.end,
    };
    let plan = {
        let replica = partition.replica();
        let steps = &mut ReadSteps::unbounded();
        replica.log().plan_read(wanted, None, steps)
    };
    let read = match plan {
        ReadPlan::Memory { run, .. } => Ok(run),
        ReadPlan::Nothing | ReadPlan::Corrupt { .. } => {
            Ok(ByteRun::starting_at(FilePosition::ZERO))
        }
        ReadPlan::Disk(read) => read_batches(read, &context.read_ahead().transient()).await,
    };
    check_is_local()?;
    match read {
        Err(ReadError::Corrupt { position, .. }) => Ok(ByteRun::starting_at(position)),
        read => Ok(read?),
    }
}
