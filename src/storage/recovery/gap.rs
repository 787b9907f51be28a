//! Moves the end of a closed log forward, past offsets whose records the log has lost.
//!
//! ```text
//! before   | 0..9 |
//! after    | 0..9 | 10: abort marker | 11..49 empty |
//! ```
//!
//! Each step adds one whole segment atomically, and the markers come first. So after a crash, no
//! transaction is open across a gap.

use std::path::Path;

use super::truncation::truncate_file;
use crate::producers::producer_state::ProducerState;
use crate::segment::segment_name::log_path;
use corelog_base::model::{
    CoordinatorEpoch, LeaderEpoch, LogMark, Marker, Offset, TimestampMs, TransactionOutcome,
};
use corelog_base::record::{RecordBatchHeader, header, marker};
use corelog_io::atomic_file;
use corelog_io::file_error::FileError;

/// The offsets that a new leader skips.
#[derive(Debug)]
pub struct Gap {
    from: LogMark,
    to: Offset,
    epoch: LeaderEpoch,
    /// The gap may have held the markers of the open transactions. They are aborted, because a later
    /// commit of the same producer would otherwise commit them too.
    markers: Vec<Vec<u8>>,
}

impl Gap {
    /// `producers` is the state at `from`, the log's end. `epoch` is the new leader's, so that a
    /// replica with the lost records finds that its log diverges.
    pub fn new(
        from: LogMark,
        to: Offset,
        epoch: LeaderEpoch,
        producers: &ProducerState,
        now: TimestampMs,
    ) -> Self {
        let transactions = producers.transactions();
        let markers = transactions.open_transactions().filter_map(|(id, _)| {
            let producer = transactions.producer(id)?;
            let abort = Marker {
                producer_id: id,
                producer_epoch: producer.epoch,
                coordinator_epoch: producer.coordinator_epoch.max(CoordinatorEpoch(0)),
                outcome: TransactionOutcome::Abort,
            };
            Some(marker::encode(&abort, now))
        });
        Self {
            from,
            to,
            epoch,
            markers: markers.collect(),
        }
    }

    /// Returns the new log end offset. The log in `dir` must be synced. Does blocking I/O.
    pub fn fill(mut self, dir: &Path) -> Result<Offset, FileError> {
        let mut next = self.from.offset;
        if self.from.segment < next {
            // A sealed segment has its exact length.
            truncate_file(&log_path(dir, self.from.segment), self.from.position)?;
        }
        if !self.markers.is_empty() {
            let path = log_path(dir, next);
            for batch in &mut self.markers {
                let head = batch.first_chunk_mut().expect("a marker has a header");
                header::stamp(head, next, self.epoch);
                next = next.plus(1);
            }
            atomic_file::replace(&path, &self.markers.concat())?;
        }
        while next < self.to {
            let count = i32::try_from(self.to.since(next)).unwrap_or(i32::MAX);
            let filler = RecordBatchHeader::filler(next, count, self.epoch);
            atomic_file::replace(&log_path(dir, next), &filler.to_array())?;
            next = filler.next_offset();
        }
        Ok(next)
    }
}
