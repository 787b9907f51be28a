//! Applies `batch.size` to the estimated size after compression, by the rules of Kafka's Java producer.

use super::batch::BATCH_HEADER_BYTES;
use crate::kafka::compression::Compression;

/// The steps by which the estimated compression ratio moves. It falls slowly and rises quickly, so that batches rarely exceed `batch.size`.
const RATIO_FALL: f64 = 0.005;
const RATIO_RISE: f64 = 0.05;
const SAFETY_FACTOR: f64 = 1.05;

/// Limits on a batch's uncompressed size: as a multiple of `batch.size`, and in bytes. Kafka's Java producer has neither. They bound a
/// producer's memory if the payload compresses to almost nothing.
const EXPANSION_MAX: usize = 64;
const EXPANDED_BYTES_MAX: usize = 16 << 20;

/// The largest batch before compression, for a `batch.size` of `batch_bytes`.
pub fn plain_batch_bytes_max(batch_bytes: usize, compression: Compression) -> usize {
    match compression {
        Compression::None => batch_bytes,
        _ => (batch_bytes * EXPANSION_MAX)
            .min(EXPANDED_BYTES_MAX)
            .max(batch_bytes),
    }
}

pub struct SizeEstimate {
    /// The estimated ratio of compressed to uncompressed size.
    ratio: f64,
}

impl SizeEstimate {
    pub const INITIAL: Self = Self { ratio: 1.0 };

    /// Updates the estimate with one batch's sizes before and after compression. Both exclude the batch header.
    pub fn observe(&mut self, plain_bytes: usize, compressed_bytes: usize) {
        let observed = compressed_bytes as f64 / plain_bytes as f64;
        let step = if observed > self.ratio {
            RATIO_RISE
        } else {
            -RATIO_FALL
        };
        self.ratio = observed.max(self.ratio + step);
    }

    /// The estimated ratio of compressed to uncompressed size, with a safety margin.
    pub fn cautious_ratio(&self) -> f64 {
        self.ratio * SAFETY_FACTOR
    }

    /// The number of records in a full batch. The last record counts with its uncompressed size, the others with their estimated compressed size.
    pub fn record_count(&self, batch_bytes: usize, record_bytes: f64) -> u32 {
        let room_bytes = batch_bytes as f64 - BATCH_HEADER_BYTES as f64 - record_bytes;
        (1.0 + room_bytes.max(0.0) / (record_bytes * self.cautious_ratio())) as u32
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn batches_grow_slowly_and_shrink_at_once() {
        let mut estimate = SizeEstimate::INITIAL;
        let mut count_after = |batch_count, compressed_bytes| {
            (0..batch_count).for_each(|_| estimate.observe(1000, compressed_bytes));
            estimate.record_count(16_384, 1000.0)
        };
        assert_eq!(count_after(1, 200), 15);
        assert_eq!(count_after(200, 200), 73);
        assert_eq!(count_after(1, 201), 59);
        assert_eq!(count_after(1, 1000), 15);
    }

    #[test]
    fn a_record_above_the_limit_gets_its_own_batch() {
        assert_eq!(SizeEstimate::INITIAL.record_count(0, 1000.0), 1);
    }
}
