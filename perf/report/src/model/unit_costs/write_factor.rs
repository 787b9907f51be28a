//! The write factor: the bytes that a replica writes to disk per payload byte, by batch size.

use serde::{Deserialize, Serialize};

/// The write factor that was measured at one batch size.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct WriteFactor {
    pub batch_bytes: u64,
    /// Disk bytes per payload byte. Includes the writes after the ack, record framing, padding and any writes to the journal (the write-ahead log).
    pub written_per_byte: f64,
    pub partitions: u32,
    pub produced_mb_per_s: f64,
}

impl WriteFactor {
    /// The row to plan with: of the two measured sizes around `batch_bytes`, the one with the higher factor. Interpolation could underestimate: on a
    /// broker that writes small batches twice (journal and segment), the factor drops in one step at the size where batches bypass the journal.
    pub fn at(table: &[Self], batch_bytes: u64) -> Option<Self> {
        let below = table
            .iter()
            .filter(|row| row.batch_bytes <= batch_bytes)
            .max_by_key(|row| row.batch_bytes);
        let above = table
            .iter()
            .filter(|row| row.batch_bytes >= batch_bytes)
            .min_by_key(|row| row.batch_bytes);
        below
            .into_iter()
            .chain(above)
            .max_by(|a, b| a.written_per_byte.total_cmp(&b.written_per_byte))
            .copied()
    }
}

/// The record size of the runs that measure disk writes per payload byte. One such record with its framing fits a batch of 1 KiB.
pub const DISK_WRITES_MESSAGE_BYTES: u64 = 900;

#[cfg(test)]
mod tests {

    use super::*;

    #[test]
    fn a_size_between_two_rows_takes_the_higher_factor_and_one_outside_takes_the_nearest() {
        let table = [(1_000, 2.5), (16_000, 2.0), (32_000, 1.0), (64_000, 1.25)].map(
            |(batch_bytes, written_per_byte)| WriteFactor {
                batch_bytes,
                written_per_byte,
                partitions: 100,
                produced_mb_per_s: 50.0,
            },
        );
        let at = |bytes| WriteFactor::at(&table, bytes).unwrap().written_per_byte;
        assert_eq!(
            [10, 1_000, 16_000, 31_999, 32_000, 32_001, 9_000_000].map(at),
            [2.5, 2.5, 2.0, 2.0, 1.0, 1.25, 1.25]
        );
        assert_eq!(WriteFactor::at(&[], 1_000), None);
    }
}
