//! A shard's journal (its write-ahead log) with its open ring file, the circular file that stores it. Startup opens it and passes it to the writer.

use corelog_io::blocking;
use corelog_io::disk::{LogFile, OpenMode};
use corelog_storage::journal::ack_buffers::PreparedAckBuffer;
use corelog_storage::journal::prepared_ring::PreparedRing;
use corelog_storage::journal::ring_partitions::RingPartitionsFile;

pub struct OpenRing {
    pub(crate) prepared: PreparedRing,
    pub(crate) file: LogFile,
    pub(crate) ack_buffer: Option<PreparedAckBuffer>,
}

/// The file that lists the partitions of the ring's shard.
pub fn partitions_file(ring: &OpenRing) -> RingPartitionsFile {
    RingPartitionsFile::of(&ring.prepared)
}

impl OpenRing {
    #[must_use]
    pub fn with_ack_buffer(self, ack_buffer: Option<PreparedAckBuffer>) -> Self {
        Self { ack_buffer, ..self }
    }

    /// Opens the journal's ring file. Returns `None` if that fails. The shard then runs without a journal.
    pub async fn open(prepared: PreparedRing) -> Option<Self> {
        match LogFile::open(&prepared.path, OpenMode::Existing).await {
            Ok(file) => Some(Self {
                prepared,
                file,
                ack_buffer: None,
            }),
            Err(error) => {
                tracing::warn!(target: "corelog_shard::open_ring", %error, "a shard runs without its journal until the next start, so small batches are slower");
                // Declare this shard's journal empty. The last shard to do so removes the manifest, the file that tells the next start to replay
                // the journal. Ignore a failure: the next start then just reads an empty journal.
                let _stays = blocking::run(move || prepared.in_use.end()).await;
                None
            }
        }
    }
}
