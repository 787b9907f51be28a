//! A `Snapshot` is the content of a partition checkpoint: the state that recovery needs to start at an offset. It is captured in one
//! event-loop iteration, and is written once the log is synced up to that offset.

use std::path::Path;

use crate::checkpoint::{PartitionCheckpoint, RecoveryPoint};
use crate::directory::partition_files;
use crate::index::index_builder::IndexLengths;
use crate::index::index_files::IndexTail;
use crate::leader_epochs::LeaderEpochs;
use crate::log::Log;
use crate::producers::producer_snapshot;
use crate::producers::producer_state::ProducerState;
use crate::transactions::index_file::{IndexChanges, SavedFiles};
use corelog_base::model::{LogMark, Offset, TopicPartition};
use corelog_io::file_error::FileError;

pub struct Snapshot {
    checkpoint: PartitionCheckpoint,
    /// The index entries to write. `None` if the index files already have them.
    index_tail: Option<IndexTail>,
    epochs: LeaderEpochs,
    producers: Option<Vec<u8>>,
    aborted: IndexChanges,
}

impl Snapshot {
    /// Captures the state at the log end. All segments except the active segment must be sealed.
    pub fn take(
        partition: TopicPartition,
        log: &Log,
        producers: &ProducerState,
        high_watermark: LogMark,
    ) -> Self {
        assert!(
            log.is_sealed_up(),
            "a checkpoint records the length of every sealed segment"
        );
        let end = log.end();
        let active = log.active();
        let producer_count = producers.snapshot_count();
        let recovery_point = RecoveryPoint {
            offset: end.offset,
            segment: end.segment,
            position: end.position,
            leader_epoch: log
                .epochs()
                .latest()
                .map_or(corelog_base::model::LeaderEpoch::UNKNOWN, |latest| {
                    latest.epoch
                }),
            index_lengths: active.indexes().lengths(),
            latest: active.indexes().latest(),
            producer_count,
        };
        Self {
            checkpoint: PartitionCheckpoint {
                partition,
                log_start_offset: log.planned_start(),
                recovery_point,
                high_watermark,
            },
            index_tail: Some(IndexTail::of(active.indexes(), active.saved())),
            epochs: log.epochs().clone(),
            producers: (producer_count > 0)
                .then(|| producer_snapshot::encode(producers, end.offset)),
            aborted: producers
                .transactions()
                .aborted()
                .plan_save(log.base_offsets()),
        }
    }

    #[cfg(test)]
    pub(crate) fn of_parts(
        checkpoint: PartitionCheckpoint,
        index_tail: IndexTail,
        epochs: LeaderEpochs,
        producers: Option<Vec<u8>>,
    ) -> Self {
        Self {
            checkpoint,
            index_tail: Some(index_tail),
            epochs,
            producers,
            aborted: IndexChanges::default(),
        }
    }

    /// An injected bug for tests: captures the current producer state again, although it may include batches that are not synced.
    pub fn take_producers_again(&mut self, producers: &ProducerState) {
        if self.producers.is_some() {
            self.producers = Some(producer_snapshot::encode(producers, self.offset()));
            self.checkpoint.recovery_point.producer_count = producers.snapshot_count();
        }
    }

    /// Updates the high watermark, which may have advanced since the snapshot was taken. Returns the offset that the checkpoint will store.
    pub fn raise_high_watermark(&mut self, to: LogMark) -> Offset {
        self.checkpoint.high_watermark = to.at_most(self.checkpoint.recovery_point.mark());
        self.checkpoint.high_watermark.offset
    }

    /// Makes `write` skip the index files, because they already hold more entries than the snapshot.
    pub fn leave_indexes(&mut self) {
        self.index_tail = None;
    }

    /// The offset up to which the log must be synced before the snapshot is written.
    pub fn offset(&self) -> Offset {
        self.checkpoint.recovery_point.offset
    }

    pub fn log_start(&self) -> Offset {
        self.checkpoint.log_start_offset
    }

    /// The `.txnindex` files that will exist after the checkpoint. `None` if the checkpoint changes none of them.
    pub fn transaction_indexes(&self) -> Option<SavedFiles> {
        (!self.aborted.is_empty()).then(|| self.aborted.result())
    }

    /// The segment whose index files the snapshot extends, and the resulting index lengths.
    pub fn saves(&self) -> (Offset, IndexLengths) {
        (
            self.checkpoint.recovery_point.segment,
            self.checkpoint.recovery_point.index_lengths,
        )
    }

    /// Writes the files that the checkpoint refers to, and then the checkpoint. `before` is the recovery point of the previous checkpoint.
    /// All files survive a power loss once this returns. Does blocking I/O.
    pub fn write(&self, directory: &Path, before: Offset) -> Result<(), FileError> {
        // The previous checkpoint stays valid until the new one is written: indexes and leader epochs only gain entries at their ends, and each
        // checkpoint has its own producer snapshot.
        if let Some(index_tail) = &self.index_tail {
            index_tail.write(directory)?;
        }
        if !matches!(LeaderEpochs::read(directory), Ok(Some(Ok(stored))) if stored == self.epochs) {
            self.epochs.write(directory)?;
        }
        self.aborted.write(directory)?;
        if let Some(producers) = &self.producers {
            producer_snapshot::write(directory, self.offset(), producers)?;
        }
        self.checkpoint.write(directory)?;
        if before != self.offset() {
            partition_files::remove_producers(directory, before)?;
        }
        self.aborted.remove_unwanted(directory)
    }
}
