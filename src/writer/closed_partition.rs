//! The operations on a partition that is closed for writes: truncating its files, and revoking (invalidating) its entries in the journal,
//! the shard's write-ahead log, so that a restart does not replay them.

use std::path::Path;
use std::rc::Rc;

use crate::ack_buffer::AckBuffer;
use crate::directory::DirectoryLock;
use crate::error::WriteError;
use crate::journal::Journal;
use crate::partition::OpenPartition;
use crate::synced_ends::SyncedEndsSaver;
use crate::writer::Writer;
use corelog_base::model::TopicPartition;
use corelog_io::executor;
use corelog_storage::journal::ring::BlockSequence;

/// How many partitions have their journal entries revoked concurrently. Those that run together share their syncs of the journal.
const REVOCATIONS_AT_ONCE_MAX: usize = 64;

/// A partition that gets no more writes. Only the holder of this value may change the partition's directory.
pub struct ClosedPartition {
    entries: Entries,
    lock: DirectoryLock,
}

/// Locates the partition's data in the journal and in the ack buffer (a file in the page cache), which a restart could still replay.
#[derive(Clone)]
struct Entries {
    id: TopicPartition,
    journal: Option<Rc<Journal>>,
    last_block: Option<BlockSequence>,
    ack_buffer: Option<Rc<AckBuffer>>,
    last_buffer_block: Option<BlockSequence>,
    synced_ends: Option<Rc<SyncedEndsSaver>>,
}

impl Entries {
    /// Invalidates the entries. The ack buffer goes first, because it has the newer bytes, so a crash in between leaves no gap in the log.
    async fn revoke(self) -> Result<(), WriteError> {
        if let Some(saver) = &self.synced_ends {
            saver.forget(self.id).await?;
        }
        if let Some(buffer) = &self.ack_buffer {
            buffer.void(self.last_buffer_block).await?;
        }
        match &self.journal {
            Some(journal) => journal.revoke(self.id, self.last_block).await,
            None => Ok(()),
        }
    }
}

impl ClosedPartition {
    pub(crate) fn new(partition: &OpenPartition, writer: &Writer, lock: DirectoryLock) -> Self {
        let entries = Entries {
            id: partition.id(),
            journal: writer.journal.clone(),
            last_block: partition.last_block(),
            ack_buffer: writer.ack_buffer.clone(),
            last_buffer_block: partition.last_buffer_block(),
            synced_ends: writer.synced_ends.clone(),
        };
        Self { entries, lock }
    }

    /// Revokes the partition's entries in the ack buffer and the journal, so that no replay revives removed records. Then runs `truncate_files`
    /// with the directory's path, on a thread that may block. The records that stay must have been synced in their segments before the close.
    pub async fn truncate<T: Send + 'static>(
        &self,
        truncate_files: impl FnOnce(&Path) -> T + Send + 'static,
    ) -> Result<T, WriteError> {
        self.entries.clone().revoke().await?;
        Ok(self.lock.change(truncate_files).await)
    }

    /// Revokes the journal and ack buffer entries of deleted replicas, which may later return to this broker under the same topic id. Completes
    /// when none of their entries can be replayed any more, or the log directory is offline.
    pub async fn revoke_all(partitions: &[Self]) {
        for group in partitions.chunks(REVOCATIONS_AT_ONCE_MAX) {
            let spawn = |closed: &Self| executor::spawn_local(closed.entries.clone().revoke());
            let revocations: Vec<_> = group.iter().map(spawn).collect();
            for revocation in revocations {
                let _offline = revocation.await;
            }
        }
    }
}
