//! Receives a large run of batches from the socket directly into the chunks (aligned buffers) that will be written to disk. The run may
//! arrive in several parts.

use corelog_base::model::FilePosition;
use corelog_base::model::limits::{CHUNK_BYTES_MAX, PAGE_BYTES};
use corelog_io::chunk::{ChunkPool, OpenChunk};
use corelog_io::executor;
use corelog_partition::replication::run_check::{BadRun, RunCheck};
use corelog_peer::{Inflow, StreamEnd};
use corelog_storage::replicated_run::ReplicatedRun;

/// The size of each write buffer while catch-up must yield to producers. Each buffer is one disk write, for which a new batch may have to wait.
const PACED_CHUNK_BYTES: usize = 256 * 1024;

pub struct PartialRun {
    check: RunCheck,
    /// The first bytes of the run, which fill up the log's last page. `head_bytes` is the free space in that page.
    head: Vec<u8>,
    head_bytes: usize,
    chunks: Vec<OpenChunk>,
    missing_bytes: usize,
}

impl PartialRun {
    /// Starts receiving `run_bytes` of batches for a log whose active segment ends at `end`.
    pub fn new(check: RunCheck, end: FilePosition, run_bytes: usize) -> Self {
        Self {
            check,
            head: Vec::new(),
            head_bytes: (end.0.next_multiple_of(PAGE_BYTES as u64) - end.0) as usize,
            chunks: Vec::new(),
            missing_bytes: run_bytes,
        }
    }

    pub fn missing_bytes(&self) -> usize {
        self.missing_bytes
    }

    /// Receives the next `size_bytes` of the run. Chunks are allocated as the bytes arrive. Once validation has failed, further chunks are
    /// discarded.
    pub async fn receive(
        &mut self,
        inflow: &mut Inflow,
        pool: &ChunkPool,
        size_bytes: usize,
        is_low_priority: bool,
    ) -> Result<(), StreamEnd> {
        let later_bytes = self.missing_bytes - size_bytes;
        let from = self.head.len();
        self.head.resize(self.head_bytes.min(from + size_bytes), 0);
        inflow.fill(&mut self.head[from..]).await?;
        self.check.add(&self.head[from..]);
        self.missing_bytes -= self.head.len() - from;

        let chunk_bytes = if is_low_priority {
            PACED_CHUNK_BYTES
        } else {
            CHUNK_BYTES_MAX
        };
        while self.missing_bytes > later_bytes {
            let mut chunk = self
                .chunks
                .pop_if(|it| it.remaining() > 0)
                .unwrap_or_else(|| pool.take(chunk_bytes.min(self.missing_bytes)));
            let from = chunk.len();
            let now_bytes = chunk.remaining().min(self.missing_bytes - later_bytes);
            inflow.fill_chunk(&mut chunk, now_bytes).await?;
            self.missing_bytes -= now_bytes;
            if self.check.add(&chunk.bytes()[from..]) {
                self.chunks.push(chunk);
            }
            executor::yield_if_needed().await;
        }
        Ok(())
    }

    pub fn finish(self, is_low_priority: bool) -> Result<ReplicatedRun, BadRun> {
        Ok(ReplicatedRun {
            headers: self.check.finish()?,
            head: self.head.into(),
            chunks: self.chunks,
            is_low_priority,
        })
    }
}
