//! Decides when a batch is full: by record count if all records have the same size, and by bytes if they have mixed sizes.

use super::batch::BATCH_HEADER_BYTES;
use crate::load::size_mix::RecordSizes;

/// A record's encoded bytes other than its key and value, assuming two bytes each for its length, offset delta and value length.
pub const RECORD_OVERHEAD_BYTES: usize = 10;

/// The size limit of a batch, in units. A unit is one record if all records have the same size, and otherwise one byte before compression.
#[derive(Clone, Debug)]
pub struct BatchLimit {
    /// The size of a full batch, in units (records or bytes). A record that is larger than this gets a batch of its own.
    pub units_max: usize,
    /// Converts units to bytes on the wire: the size of one record, or of one uncompressed byte. With compression, this is an estimate.
    pub bytes_per_unit: f64,
    /// Only with mixed sizes: the size of each record's value, and the encoding overhead per record in bytes.
    pub mixed: Option<(RecordSizes, usize)>,
}

impl BatchLimit {
    pub fn of_records(count_max: u32, record_bytes: usize) -> Self {
        Self {
            units_max: count_max as usize,
            bytes_per_unit: record_bytes as f64,
            mixed: None,
        }
    }

    pub fn units(&self, record: u64) -> usize {
        match &self.mixed {
            Some((sizes, overhead_bytes)) => sizes.bytes(record) + overhead_bytes,
            None => 1,
        }
    }

    pub fn units_of_range(&self, first_record: u64, count: u32) -> usize {
        match self.mixed {
            Some(_) => (first_record..first_record + u64::from(count))
                .map(|record| self.units(record))
                .sum(),
            None => count as usize,
        }
    }

    /// How many records from `first_record` on fit into a batch that already holds `used_units`. The result is at least 1. With mixed sizes,
    /// counting stops at `count_max`.
    pub fn fitting_count(
        &self,
        first_record: u64,
        used_units: usize,
        count_max: impl FnOnce() -> u64,
    ) -> u32 {
        let room_units = self.units_max.saturating_sub(used_units);
        if self.mixed.is_none() {
            return room_units.max(1) as u32;
        }
        let mut units = 0;
        let fits = |index: &u64| {
            units += self.units(first_record + index);
            units <= room_units
        };
        (0..count_max()).take_while(fits).count().max(1) as u32
    }

    /// Whether a request with these batches would exceed `request_bytes`. This can happen only with mixed record sizes: otherwise, the fixed
    /// number of full batches per request already keeps it within the limit.
    pub fn exceeds_request(&self, batch_count: usize, units: usize, request_bytes: usize) -> bool {
        self.mixed.is_some() && self.wire_bytes(batch_count, units) > request_bytes
    }

    pub fn wire_bytes(&self, batch_count: usize, units: usize) -> usize {
        batch_count * BATCH_HEADER_BYTES + (units as f64 * self.bytes_per_unit) as usize
    }
}
