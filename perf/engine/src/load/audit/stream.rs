//! One producer's records in one partition, as one reader found them.

use serde::{Deserialize, Serialize};

use super::findings::Anomaly;
use crate::load::producer::offset_sums::OffsetSums;
use crate::load::range_set::RangeSet;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct StreamScan {
    pub read: RangeSet<u64>,
    pub offset_sums: OffsetSums,
    /// Sequence numbers that were missing between two of the producer's records, although the reader read every offset between those two.
    skipped: RangeSet<u64>,
    /// The offset of the record with the highest sequence number so far.
    last_offset: Option<i64>,
}

impl StreamScan {
    /// Records that `sequence` was read at `offset`. Returns an anomaly if it is a duplicate or out of order. `unread_end` is one past the
    /// highest offset that the reader skipped without reading.
    pub fn place(
        &mut self,
        sequence: u64,
        offset: i64,
        unread_end: Option<i64>,
    ) -> Option<Anomaly> {
        let next_sequence = self.read.end().unwrap_or(0);
        let record = sequence..sequence.saturating_add(1);
        if sequence < next_sequence {
            if self.read.contains(sequence) {
                return Some(Anomaly::Duplicated);
            }
            self.read.insert(record);
            return Some(Anomaly::Reordered);
        }
        if unread_end <= self.last_offset {
            self.skipped.insert(next_sequence..sequence);
        }
        self.read.insert(record.clone());
        self.offset_sums.add(record, offset);
        self.last_offset = Some(offset);
        None
    }

    /// The sequence numbers that are certainly missing from the log: the reader passed their position and never found them.
    pub fn absent(&self) -> RangeSet<u64> {
        self.skipped.without(&self.read)
    }

    /// Returns all sequence numbers above the producer's highest one in the log: any that were sent are missing. The set is empty if the reader
    /// skipped offsets after that record, because later records may be at those offsets. Call it only for a reader that reached the log end.
    pub fn absent_at_end(&self, unread_end: Option<i64>) -> RangeSet<u64> {
        if unread_end <= self.last_offset {
            RangeSet::from(self.read.end().unwrap_or(0)..u64::MAX)
        } else {
            RangeSet::default()
        }
    }
}
