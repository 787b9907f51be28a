//! Why a partition cannot be opened, and what that means for its broker.

use std::path::{Path, PathBuf};

use super::is_postponed;
use corelog_base::config::ConfigError;
use corelog_base::model::Offset;
use corelog_io::bad_sectors;
use corelog_io::file_error::FileError;
use corelog_storage::directory::partition_directory::ClaimError;
use corelog_storage::recovery::recover::RecoveryError;

#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    #[error(transparent)]
    Claim(#[from] ClaimError),
    #[error(transparent)]
    Recovery(#[from] RecoveryError),
    #[error(transparent)]
    File(#[from] FileError),
    #[error("invalid topic config: {0}")]
    Settings(#[from] ConfigError),
    #[error("{} is missing its first segments, starting at offset {from}", path.display())]
    LacksStart { path: PathBuf, from: Offset },
    /// The new replica's directory is created only once the removed replica's journal (write-ahead log) entries are excluded from replay.
    /// Otherwise crash recovery would replay them into the new replica. The same holds for the
    /// removed replica's synced end.
    #[error("the journal may hold entries of a removed replica of the partition")]
    StaleJournal,
}

impl OpenError {
    pub(in crate::lifecycle) fn file_error(&self) -> Option<&FileError> {
        match self {
            Self::Claim(ClaimError::File(error))
            | Self::Recovery(RecoveryError::File(error))
            | Self::File(error) => Some(error),
            _ => None,
        }
    }

    /// Whether a retry may succeed without repair, because the cause is a full disk or another exhausted resource.
    pub fn is_shortage(&self) -> bool {
        self.file_error()
            .is_some_and(|error| error.shortage().is_some())
    }

    /// Whether startup may continue without this partition: the cause is a resource shortage, a foreign directory, a long recovery
    /// or bad sectors that concern only this partition.
    pub fn allows_startup(&self) -> bool {
        self.is_shortage()
            || is_postponed(self)
            || self.file_error().is_some_and(bad_sectors::is_beyond_limit)
            || matches!(self, Self::Claim(ClaimError::Foreign(_)))
    }

    /// Whether the replica counts as lost: its journal entries are dropped, and it opens only once the controller cannot elect it any more.
    /// Except for `StaleJournal`, these errors mean that the replica lacks records that the controller assumes it has.
    pub fn is_loss(&self) -> bool {
        matches!(
            self,
            Self::Claim(ClaimError::Gone(_))
                | Self::Recovery(RecoveryError::LacksSynced { .. })
                | Self::LacksStart { .. }
                | Self::StaleJournal
        )
    }

    /// Whether the disk can no longer be trusted.
    pub fn is_disk_failure(&self) -> bool {
        (self.file_error())
            .is_some_and(|error| error.is_disk_failure() && !bad_sectors::is_beyond_limit(error))
    }

    /// Keeps a bad sector in the partition's `directory` from counting as a failed disk. Does
    /// blocking I/O.
    pub(super) fn confined_to(self, directory: &Path) -> Self {
        match self {
            Self::Claim(ClaimError::File(error))
            | Self::Recovery(RecoveryError::File(error))
            | Self::File(error) => Self::File(bad_sectors::confine(error, directory)),
            other => other,
        }
    }
}
