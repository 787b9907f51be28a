//! The faults that `verify` finds in a partition's files.

use std::path::PathBuf;

use crate::checkpoint::CheckpointDamage;
use crate::index::offset_index::IndexDamage;
use crate::leader_epochs::LeaderEpochsDamage;
use crate::producers::producer_snapshot::SnapshotDamage;
use crate::recovery::scan::BadBatch;
use crate::transactions::index_check::TransactionFault;
use corelog_base::model::{FilePosition, LeaderEpoch, Offset, TimestampMs};
use corelog_base::record::records::RecordsError;

/// A fault and its location. `position` is a position in the file at `path`, and `offset` is the offset of the affected record.
#[derive(Debug)]
pub struct Problem {
    pub path: PathBuf,
    pub position: FilePosition,
    pub offset: Offset,
    pub fault: Fault,
}

#[derive(Debug, thiserror::Error)]
pub enum Fault {
    #[error("invalid batch: {0}")]
    Batch(#[from] BadBatch),
    #[error("cannot decode the records: {0}")]
    Records(#[from] RecordsError),
    #[error("the max timestamp is {header} in the header but {records} in the records")]
    MaxTimestamp {
        header: TimestampMs,
        records: TimestampMs,
    },
    #[error("its leader epoch is {found}, but leader-epoch-checkpoint says {}", known_epoch(.known))]
    LeaderEpoch {
        found: LeaderEpoch,
        known: Option<LeaderEpoch>,
    },
    #[error("a sealed segment ends with {bytes} bytes of preallocated space")]
    ReservedInSealed { bytes: u64 },
    #[error(
        "the log should continue at this offset, but the next segment starts at offset {next_segment}"
    )]
    Gap { next_segment: Offset },
    #[error("the log ends here, below the recovery point at offset {recovery_point}")]
    BelowRecoveryPoint { recovery_point: Offset },
    #[error("the index is damaged: {0}")]
    Index(#[from] IndexDamage),
    #[error("the entry does not point to a batch that ends at its offset")]
    EntryWithoutBatch,
    #[error(
        "the entry's timestamp is {entry}, but the largest timestamp up to its offset is {latest}"
    )]
    EntryTimestamp {
        entry: TimestampMs,
        latest: TimestampMs,
    },
    #[error("the last entry's timestamp is {last}, but the segment's largest is {latest}")]
    LatestNotIndexed {
        last: TimestampMs,
        latest: TimestampMs,
    },
    #[error("the checkpoint is damaged: {0}")]
    Checkpoint(#[from] CheckpointDamage),
    #[error("the leader epoch checkpoint is damaged: {0}")]
    LeaderEpochs(#[from] LeaderEpochsDamage),
    #[error("the producer snapshot is damaged: {0}")]
    Producers(#[from] SnapshotDamage),
    #[error(transparent)]
    Transaction(#[from] TransactionFault),
}

fn known_epoch(known: &Option<LeaderEpoch>) -> String {
    known.map_or("nothing about that offset".into(), |epoch| {
        epoch.to_string()
    })
}
