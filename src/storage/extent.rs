//! The room that batches need in a log.

use corelog_base::model::TimestampMs;
use corelog_base::record::header::RecordBatchHeader;

/// The bytes and offsets that one batch, or several consecutive batches, take up in a log.
#[derive(Clone, Copy, Debug)]
pub struct Extent {
    pub size_bytes: u64,
    pub offset_count: i64,
    /// The largest timestamp of the first batch.
    pub timestamp: TimestampMs,
}

impl Extent {
    pub fn of(header: &RecordBatchHeader) -> Self {
        Self {
            size_bytes: header.size_bytes() as u64,
            offset_count: i64::from(header.last_offset_delta) + 1,
            timestamp: header.max_timestamp,
        }
    }
}
