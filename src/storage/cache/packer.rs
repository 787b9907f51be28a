//! Copies the bytes of partly filled chunks (write buffers) into shared, full ones, so that the cache holds records instead of unused capacity.
//!
//! Small batches fill little more than half of their chunks, and a low write rate fills only a few percent. Chunks that are mostly full
//! are cached without a copy.

use std::rc::{Rc, Weak};

use crate::appender::SegmentBytes;
use corelog_base::model::limits::{CHUNK_BYTES_MAX, PAGE_BYTES};
use corelog_io::chunk::{ChunkPool, OpenChunk};

/// A shared chunk takes at most `1 / PACK_PART` of a shard's cache.
const PACK_PART: usize = 16;

/// The memory of one chunk. It stays counted for as long as the cache holds any piece of that chunk.
pub(super) struct Charge {
    pub bytes: usize,
}

pub(super) struct Packer {
    pool: ChunkPool,
    open: Option<(OpenChunk, Weak<Charge>)>,
}

impl Packer {
    pub fn new(pool: ChunkPool) -> Self {
        Self { pool, open: None }
    }

    /// Passes `written` to `keep`: unchanged if its chunk is mostly full, and otherwise copied into one or more pieces of shared chunks. Returns
    /// the memory that this adds to the cache.
    pub fn pack(
        &mut self,
        written: SegmentBytes,
        cache_bytes: usize,
        mut keep: impl FnMut(SegmentBytes, Rc<Charge>),
    ) -> usize {
        let bytes = written.bytes.capacity();
        if written.bytes.len() >= bytes / 4 * 3 {
            keep(written, Rc::new(Charge { bytes }));
            return bytes;
        }
        let (mut rest, mut position, mut charged_bytes) = (&*written.bytes, written.position, 0);
        while !rest.is_empty() {
            let open = self.open.take().filter(|(chunk, _)| chunk.remaining() > 0);
            let open = open.and_then(|(chunk, charge)| Some((chunk, charge.upgrade()?)));
            let (mut chunk, charge) = open.unwrap_or_else(|| {
                let chunk = self
                    .pool
                    .take((cache_bytes / PACK_PART).clamp(PAGE_BYTES, CHUNK_BYTES_MAX));
                let bytes = chunk.capacity();
                charged_bytes += bytes;
                (chunk, Rc::new(Charge { bytes }))
            });
            let (start, (now, later)) = (
                chunk.len(),
                rest.split_at(rest.len().min(chunk.remaining())),
            );
            chunk.append(now);
            let piece = SegmentBytes {
                segment: written.segment,
                position,
                bytes: chunk.share().narrow(start..chunk.len()),
            };
            self.open = Some((chunk, Rc::downgrade(&charge)));
            keep(piece, charge);
            (rest, position) = (later, position.plus(now.len() as u64));
        }
        charged_bytes
    }
}
