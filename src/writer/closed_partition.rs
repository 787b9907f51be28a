//! The operations on a partition that gets no more writes.

use std::path::Path;
use std::rc::Rc;

use crate::directory::DirectoryLock;
use crate::error::WriteError;
use crate::journal::Journal;
use crate::partition::OpenPartition;
use corelog_base::model::TopicPartition;
use corelog_io::executor;
use corelog_storage::journal::ring::BlockSequence;

/// Revocations that run together share their syncs of the journal.
const REVOCATIONS_AT_ONCE_MAX: usize = 64;

/// Its holder alone may change the partition's directory.
pub struct ClosedPartition {
    id: TopicPartition,
    journal: Option<Rc<Journal>>,
    last_block: Option<BlockSequence>,
    lock: DirectoryLock,
}

impl ClosedPartition {
    pub(crate) fn new(
        partition: &OpenPartition,
        journal: Option<Rc<Journal>>,
        lock: DirectoryLock,
    ) -> Self {
        Self {
            id: partition.id(),
            journal,
            last_block: partition.last_block(),
            lock,
        }
    }

    /// Revokes the partition's journal entries, so that no replay revives removed records. Then runs `truncate_files` with the
    /// directory's path, on a thread that may block. The records that stay must have been checkpointed before the close.
    pub async fn truncate<T: Send + 'static>(
        &self,
        truncate_files: impl FnOnce(&Path) -> T + Send + 'static,
    ) -> Result<T, WriteError> {
        if let Some(journal) = &self.journal {
            journal.revoke(self.id, self.last_block).await?;
        }
        Ok(self.lock.change(truncate_files).await)
    }

    /// For replicas that are deleted and may return under the same topic id. Completes when none of their journal entries can be
    /// replayed any more, or the log directory is offline.
    pub async fn revoke_all(partitions: &[Self]) {
        for group in partitions.chunks(REVOCATIONS_AT_ONCE_MAX) {
            let spawn = |closed: &Self| {
                let (journal, id, last_block) =
                    (closed.journal.clone()?, closed.id, closed.last_block);
                Some(executor::spawn_local(async move {
                    journal.revoke(id, last_block).await
                }))
            };
            let revocations: Vec<_> = group.iter().filter_map(spawn).collect();
            for revocation in revocations {
                let _offline = revocation.await;
            }
        }
    }
}
