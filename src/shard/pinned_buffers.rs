//! Limits the memory that unsent records keep alive beyond their own bytes.
//!
//! A fetch response or a replication message refers to the cache's buffers instead of copying them. A few bytes pin a whole buffer, also
//! after the cache has evicted it, and a peer that stops reading pins it for minutes. Once the limit on such memory is reached, reads copy
//! their records instead. So a stalled peer costs other readers a copy, and never makes them wait.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use corelog_io::reached::Reached;
use corelog_storage::reading::byte_run::{ByteRun, Piece};

/// Small overheads are ignored: batches that pin at most 1/`FREE_EXCESS_PART` more memory than their own size are neither counted nor copied.
const FREE_EXCESS_PART: usize = 4;

/// A copy of this size costs less than the round trip between two shards that it saves.
const COPIED_AHEAD_BYTES_MAX: usize = 32 * 1024;

pub struct PinnedBuffers {
    limit_bytes: usize,
    /// The extra memory that is pinned now. Only this shard increases it. The core that sends the records decreases it.
    used_bytes: Arc<AtomicUsize>,
}

/// Wraps the last piece of a `ByteRun`, which is sent last. Dropping it subtracts the whole run's `excess_bytes` from `used_bytes`.
struct ChargedPiece {
    piece: Piece,
    excess_bytes: usize,
    used_bytes: Arc<AtomicUsize>,
}

impl PinnedBuffers {
    pub fn new(limit_bytes: usize) -> Self {
        Self {
            limit_bytes,
            used_bytes: Arc::default(),
        }
    }

    /// Prepares `run` for a send that may wait for a slow peer. Counts the extra memory that it pins against `limit_bytes`, or copies the bytes
    /// if that would exceed the limit.
    pub fn lend(&self, run: ByteRun) -> ByteRun {
        let excess_bytes = run.buffer_bytes().saturating_sub(run.len());
        if run.is_empty() || excess_bytes <= run.len() / FREE_EXCESS_PART {
            return run;
        }
        if self.used_bytes() + excess_bytes > self.limit_bytes {
            return copy(&run);
        }
        self.charge(run, excess_bytes)
    }

    /// Like `lend`, for records that no request has asked for yet. All of their memory counts, and
    /// they may use half of the limit. Returns `None` at that limit.
    pub fn lend_ahead(&self, run: ByteRun) -> Option<ByteRun> {
        let free_bytes = (self.limit_bytes / 2).saturating_sub(self.used_bytes());
        let run = if run.buffer_bytes() <= free_bytes {
            run
        } else if run.len() <= free_bytes.min(COPIED_AHEAD_BYTES_MAX) {
            copy(&run)
        } else {
            return None;
        };
        let buffer_bytes = run.buffer_bytes();
        Some(self.charge(run, buffer_bytes))
    }

    fn charge(&self, mut run: ByteRun, excess_bytes: usize) -> ByteRun {
        run.wrap_last_piece(|piece| {
            self.used_bytes.fetch_add(excess_bytes, Ordering::Relaxed);
            ChargedPiece {
                piece,
                excess_bytes,
                used_bytes: self.used_bytes.clone(),
            }
        });
        run
    }

    /// The extra memory that is pinned now. This is an upper bound: a buffer that several `ByteRun`s share counts for each of them.
    pub fn used_bytes(&self) -> usize {
        self.used_bytes.load(Ordering::Relaxed)
    }
}

fn copy(run: &ByteRun) -> ByteRun {
    Reached::PinnedRecordsCopied.count();
    let mut copy = ByteRun::starting_at(run.start());
    copy.push(run.to_vec().into());
    copy
}

impl AsRef<[u8]> for ChargedPiece {
    fn as_ref(&self) -> &[u8] {
        &self.piece
    }
}

impl Drop for ChargedPiece {
    fn drop(&mut self) {
        self.used_bytes
            .fetch_sub(self.excess_bytes, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use corelog_base::model::FilePosition;

    fn part_of(buffer: &Bytes, len_bytes: usize) -> ByteRun {
        let mut run = ByteRun::starting_at(FilePosition(7));
        run.push_part(buffer.slice(..len_bytes), buffer.len());
        run
    }

    #[test]
    fn records_are_copied_only_while_other_runs_hold_the_limit() {
        let (pinned, buffer) = (PinnedBuffers::new(1_000), Bytes::from(vec![1; 1_000]));
        let is_shared = |run: &ByteRun| run.to_contiguous().as_ptr() == buffer.as_ptr();
        let stalled = pinned.lend(part_of(&buffer, 100));
        assert!(is_shared(&stalled));
        assert_eq!(pinned.used_bytes(), 900);

        let copied = pinned.lend(part_of(&buffer, 100));
        assert!(!is_shared(&copied));
        assert_eq!(copied.start(), stalled.start());
        assert_eq!(copied.to_vec(), stalled.to_vec());
        assert!(
            is_shared(&pinned.lend(part_of(&buffer, 800))),
            "it is dense"
        );

        drop(stalled);
        assert_eq!(pinned.used_bytes(), 0);
        assert!(is_shared(&pinned.lend(part_of(&buffer, 100))));
    }
}
