//! Holds consecutive batches that a follower has received from the leader and is about to append to its log.

use bytes::Bytes;

use crate::log::Extent;
use corelog_base::record::header::RecordBatchHeader;
use corelog_io::chunk::OpenChunk;

/// Whole batches that follow each other and fit their checksums; at least one. They go into one segment, as they lie in one at the leader.
pub struct CopiedRun {
    pub headers: Vec<RecordBatchHeader>,
    /// Their first bytes, which are copied: all of a small run, and of a large one what fills the log's last page.
    pub head: Bytes,
    /// The rest, where the kernel put it.
    pub chunks: Vec<OpenChunk>,
    /// It is of a backlog, and others wait for the same disk.
    pub makes_way: bool,
}

impl CopiedRun {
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
