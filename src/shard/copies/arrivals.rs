//! The batches that follow a leader's message, taken off the socket and checked.

use std::collections::VecDeque;

use bytes::Bytes;

use crate::io::chunk::ChunkPool;
use crate::io::executor;
use crate::io::recv::RecvPool;
use crate::model::limits::{CHUNK_BYTES_MAX, PAGE_BYTES, RECV_BUF_BYTES_MIN};
use crate::peer::copy_message::{Delivery, FromLeader};
use crate::peer::{Inflow, StreamEnd};
use crate::replication::run_check::{BadRun, RunCheck};
use crate::storage::copied_run::CopiedRun;

/// A run of batches of this size or more is received into the chunks that will be written. Smaller ones are received together, and copied.
const IN_PLACE_FROM_BYTES: usize = 64 * 1024;

/// Small runs that are received with one call.
const TOGETHER_BYTES_MAX: usize = 256 * 1024;

pub struct Arrivals<'a> {
    inflow: &'a mut Inflow,
    buffers: &'a RecvPool,
    chunks: &'a ChunkPool,
    /// Of the runs that are still to be taken.
    sizes_bytes: VecDeque<usize>,
    /// The next small ones.
    received: Bytes,
}

impl<'a> Arrivals<'a> {
    pub fn after(
        delivery: &Delivery,
        inflow: &'a mut Inflow,
        buffers: &'a RecvPool,
        chunks: &'a ChunkPool,
    ) -> Self {
        let sizes_bytes = delivery.iter().filter_map(|(_, item)| match item {
            FromLeader::Batches {
                size_bytes: bytes @ 1..,
                ..
            } => Some(*bytes as usize),
            _ => None,
        });
        Self {
            inflow,
            buffers,
            chunks,
            sizes_bytes: sizes_bytes.collect(),
            received: Bytes::new(),
        }
    }

    /// The next run, laid out for a segment that has `before_bytes`. Memory is taken as the bytes come, and none is kept of a bad one.
    pub async fn next(
        &mut self,
        mut check: RunCheck,
        before_bytes: u64,
    ) -> Result<Result<CopiedRun, BadRun>, StreamEnd> {
        let size_bytes = self.sizes_bytes[0];
        let head = if size_bytes < IN_PLACE_FROM_BYTES {
            self.small().await?
        } else {
            let mut head =
                vec![0; (before_bytes.next_multiple_of(PAGE_BYTES as u64) - before_bytes) as usize];
            self.inflow.fill(&mut head).await?;
            head.into()
        };
        self.sizes_bytes.pop_front();
        check.add(&head);
        let mut chunks = Vec::new();
        for start in (head.len()..size_bytes).step_by(CHUNK_BYTES_MAX) {
            let chunk_bytes = CHUNK_BYTES_MAX.min(size_bytes - start);
            let mut chunk = self.chunks.take(chunk_bytes);
            self.inflow.fill_chunk(&mut chunk, chunk_bytes).await?;
            if check.add(chunk.bytes()) {
                chunks.push(chunk);
            }
            executor::yield_if_needed().await;
        }
        Ok(check.finish().map(|headers| CopiedRun {
            headers,
            head,
            chunks,
        }))
    }

    async fn small(&mut self) -> Result<Bytes, StreamEnd> {
        if self.received.is_empty() {
            let mut together_bytes = 0;
            for &size_bytes in &self.sizes_bytes {
                if size_bytes >= IN_PLACE_FROM_BYTES
                    || together_bytes + size_bytes > TOGETHER_BYTES_MAX
                {
                    break;
                }
                together_bytes += size_bytes;
            }
            self.received = if together_bytes < RECV_BUF_BYTES_MIN / 4 {
                // What waits for room in its log would hold a whole buffer.
                let mut own = vec![0; together_bytes];
                self.inflow.fill(&mut own).await?;
                own.into()
            } else {
                let mut buffer = self.buffers.take(together_bytes);
                self.inflow
                    .fill(&mut buffer.unfilled()[..together_bytes])
                    .await?;
                buffer.advance(together_bytes);
                buffer.freeze()
            };
        }
        Ok(self.received.split_to(self.sizes_bytes[0]))
    }
}
