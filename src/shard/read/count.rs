//! Counts the bytes that the partitions of a fetch have available, before anything is read.

use crate::command::ReadBounds;
use crate::read_item::fills;
use corelog_storage::log::Ahead;

/// The running total of the bytes that a fetch's partitions have available.
pub struct Count {
    bounds: ReadBounds,
    min_bytes: u64,
    found_bytes: u64,
    /// Whether a partition has an error, or fills its `max_bytes`.
    is_due: bool,
    /// An upper bound on the size of all available records. `None` if a partition may have more than its own `max_bytes`.
    total_bytes: Option<u64>,
}

impl Count {
    pub fn new(bounds: ReadBounds, min_bytes: u64) -> Self {
        Self {
            bounds,
            min_bytes,
            found_bytes: 0,
            is_due: false,
            total_bytes: Some(0),
        }
    }

    /// Records that a partition has an error to report, so the fetch is answered without waiting for `min_bytes`.
    pub fn add_refusal(&mut self) {
        self.is_due = true;
    }

    /// Whether an estimate of a partition's available bytes is good enough for `min_bytes`. An estimate may be too high by one index interval.
    pub fn takes_estimates(&self) -> bool {
        self.min_bytes <= 1
    }

    pub fn add(&mut self, ahead: Ahead, max_bytes: usize) {
        let bytes = counted_bytes(ahead, max_bytes);
        self.found_bytes += bytes;
        self.is_due |= fills(bytes, max_bytes);
        self.total_bytes = match ahead {
            Ahead::Bytes(bytes) if bytes <= max_bytes as u64 => {
                self.total_bytes.map(|before| before + bytes)
            }
            _ => None,
        };
    }

    fn is_enough(&self) -> bool {
        self.is_due || self.found_bytes >= self.min_bytes
    }

    fn exceeds_share(&self, share_bytes: usize) -> bool {
        self.total_bytes
            .is_none_or(|bytes| bytes > share_bytes as u64)
    }

    /// Whether counting the remaining partitions could no longer change the decision to read.
    pub fn is_decided(&self) -> bool {
        match self.bounds {
            ReadBounds::Whole { .. } => self.is_enough(),
            ReadBounds::Share { share_bytes } => self.exceeds_share(share_bytes),
            ReadBounds::Granted { .. } => true,
        }
    }

    pub fn is_to_be_read(&self) -> bool {
        match self.bounds {
            ReadBounds::Whole { .. } => self.is_enough(),
            ReadBounds::Share { share_bytes } => {
                self.is_enough() && !self.exceeds_share(share_bytes)
            }
            ReadBounds::Granted { .. } => true,
        }
    }
}

/// The available bytes of a partition, capped at its `max_bytes`. The cap is at least 1, because the first batch is sent regardless of its
/// size.
pub fn counted_bytes(ahead: Ahead, max_bytes: usize) -> u64 {
    let max_bytes = max_bytes.max(1) as u64;
    match ahead {
        Ahead::Bytes(bytes) => bytes.min(max_bytes),
        Ahead::OlderSegment => max_bytes,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_partition_that_fills_its_max_bytes_satisfies_min_bytes() {
        for backlog in [Ahead::Bytes(99), Ahead::Bytes(500), Ahead::OlderSegment] {
            let mut count = Count::new(ReadBounds::Whole { max_bytes: 1_000 }, 1_000);
            count.add(Ahead::Bytes(0), 0);
            assert!(!count.is_to_be_read());
            count.add(backlog, 99);
            assert!(count.is_to_be_read(), "{backlog:?}");
        }
    }

    #[test]
    fn an_error_satisfies_min_bytes() {
        let mut count = Count::new(ReadBounds::Whole { max_bytes: 1_000 }, 100);
        count.add(Ahead::Bytes(98), 99);
        assert!(!count.is_to_be_read());
        count.add_refusal();
        assert!(count.is_decided() && count.is_to_be_read());
    }

    #[test]
    fn a_shard_reads_its_share_of_a_fetch_only_if_all_its_records_fit() {
        let mut count = Count::new(ReadBounds::Share { share_bytes: 100 }, 1);
        count.add(Ahead::Bytes(100), 1_000);
        assert!(count.is_to_be_read() && !count.is_decided());
        count.add(Ahead::Bytes(1), 1_000);
        assert!(!count.is_to_be_read() && count.is_decided());
    }
}
