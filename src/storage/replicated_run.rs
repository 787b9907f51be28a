//! Holds consecutive batches that a follower has received from the leader and is about to append to its log.

use bytes::Bytes;

use crate::extent::Extent;
use corelog_base::record::header::RecordBatchHeader;
use corelog_io::chunk::OpenChunk;

/// One or more consecutive, complete batches with valid checksums. They come from one segment of the leader, and go into one segment.
pub struct ReplicatedRun {
    pub headers: Vec<RecordBatchHeader>,
    /// The first bytes of the batches, which the append copies into the log: all bytes if there are few, and otherwise just enough to fill up the
    /// log's last 4 KiB page.
    pub head: Bytes,
    /// The remaining bytes, in the aligned buffers (chunks) into which they were received. The log takes these over, usually without a copy.
    pub chunks: Vec<OpenChunk>,
    /// Whether these batches are catch-up data, whose disk writes must yield to other writes on the same disk.
    pub is_low_priority: bool,
}

impl ReplicatedRun {
    pub fn extent(&self) -> Extent {
        let all = self
            .headers
            .iter()
            .map(Extent::of)
            .reduce(|all, next| Extent {
                size_bytes: all.size_bytes + next.size_bytes,
                offset_count: all.offset_count + next.offset_count,
                ..all
            });
        all.expect("a run has a batch")
    }
}
