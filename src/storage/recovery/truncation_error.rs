//! The reasons for which a truncation fails.

use std::path::PathBuf;

use crate::checkpoint::CheckpointDamage;
use corelog_base::model::{FilePosition, Offset};
use corelog_io::file_error::FileError;

#[derive(Debug, thiserror::Error)]
pub enum TruncationError {
    #[error(transparent)]
    File(#[from] FileError),
    #[error("cannot truncate {} to offset {to}: the log starts at offset {log_start_offset}", path.display())]
    BelowStart {
        path: PathBuf,
        to: Offset,
        log_start_offset: Offset,
    },
    #[error("cannot truncate {}: the batch at position {position} is damaged", path.display())]
    NoBatch {
        path: PathBuf,
        position: FilePosition,
    },
    #[error("cannot truncate {} to offset {to}, where no transaction is open: the leader has verified its log only from offset {verified_from}", path.display())]
    BelowVerified {
        path: PathBuf,
        to: Offset,
        verified_from: Offset,
    },
    #[error("cannot read the transactions in {}: the log is damaged at offset {from}", path.display())]
    Damaged { path: PathBuf, from: Offset },
    /// The checkpoint is damaged, so the truncation cannot be planned.
    #[error("{}: {damage}", path.display())]
    Checkpoint {
        path: PathBuf,
        damage: CheckpointDamage,
    },
}
