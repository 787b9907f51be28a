//! When a batch is full. Records of one size are counted, and records of mixed sizes are measured in bytes.

use super::batch::BATCH_HEADER_BYTES;
use crate::load::size_mix::RecordSizes;

/// The bytes of a record beside its key and its value, if its three lengths and offsets take two bytes each.
pub const RECORD_OVERHEAD_BYTES: usize = 10;

/// The limit in units: a unit is a record if all have one size, and otherwise a byte before compression.
#[derive(Clone, Debug)]
pub struct BatchLimit {
    /// A record with more units gets its own batch.
    pub units_max: usize,
    /// On the wire; an estimate with compression.
    pub bytes_per_unit: f64,
    /// The value sizes, and what each record adds to its value.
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

    /// How many consecutive records fit beside `used_units`, but at least one. With mixed sizes the count stops at `count_max`.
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

    /// A request takes a fixed number of full batches. Only records of mixed sizes can make these exceed `request_bytes`.
    pub fn exceeds_request(&self, batch_count: usize, units: usize, request_bytes: usize) -> bool {
        self.mixed.is_some() && self.wire_bytes(batch_count, units) > request_bytes
    }

    pub fn wire_bytes(&self, batch_count: usize, units: usize) -> usize {
        batch_count * BATCH_HEADER_BYTES + (units as f64 * self.bytes_per_unit) as usize
    }
}
