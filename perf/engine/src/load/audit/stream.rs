//! One producer's records in one partition, as one reader found them.

use serde::{Deserialize, Serialize};

use super::findings::Anomaly;
use crate::load::producer::offset_sums::OffsetSums;
use crate::load::range_set::RangeSet;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct StreamScan {
    pub read: RangeSet<u64>,
    pub offset_sums: OffsetSums,
    /// The sequences between two records that had no unread offset between them.
    skipped: RangeSet<u64>,
    /// Of the record with the highest sequence.
    last_offset: Option<i64>,
}

impl StreamScan {
    /// Notes that `sequence` was read, and returns what is wrong with its order. `unread_end` follows the last offset that was not read.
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

    /// The sequences that would have been read if the log had them.
    pub fn absent(&self) -> RangeSet<u64> {
        self.skipped.without(&self.read)
    }

    /// The sequences after the last record, unless they may be at unread offsets. Only for a reader that reached the log end.
    pub fn absent_at_end(&self, unread_end: Option<i64>) -> RangeSet<u64> {
        if unread_end <= self.last_offset {
            RangeSet::from(self.read.end().unwrap_or(0)..u64::MAX)
        } else {
            RangeSet::default()
        }
    }
}
