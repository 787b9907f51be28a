//! Counts the bytes that the partitions of a fetch have available, before anything is read.

use crate::command::ReadBounds;
use corelog_storage::log::Ahead;

/// What of a fetch's partitions has been counted.
pub struct Count {
    bounds: ReadBounds,
    min_bytes: u64,
    found_bytes: u64,
    is_refused: bool,
    /// With nothing cut it is this much or less; `None`: something must be cut.
    uncut_bytes: Option<u64>,
}

impl Count {
    pub fn new(bounds: ReadBounds, min_bytes: u64) -> Self {
        Self {
            bounds,
            min_bytes,
            found_bytes: 0,
            is_refused: false,
            uncut_bytes: Some(0),
        }
    }

    /// A partition answers with an error, which is reason enough to answer the fetch.
    pub fn add_refusal(&mut self) {
        self.is_refused = true;
    }

    /// Whether an estimate will do that may be an index interval too much.
    pub fn takes_estimates(&self) -> bool {
        self.min_bytes <= 1
    }

    pub fn add(&mut self, ahead: Ahead, max_bytes: usize) {
        self.found_bytes += counted_bytes(ahead, max_bytes);
        self.uncut_bytes = match ahead {
            Ahead::Bytes(bytes) if bytes <= max_bytes as u64 => {
                self.uncut_bytes.map(|before| before + bytes)
            }
            _ => None,
        };
    }

    fn is_enough(&self) -> bool {
        self.is_refused || self.found_bytes >= self.min_bytes
    }

    fn is_cut(&self, share_bytes: usize) -> bool {
        self.uncut_bytes
            .is_none_or(|bytes| bytes > share_bytes as u64)
    }

    /// Whether the rest of the items would not change what is done.
    pub fn is_decided(&self) -> bool {
        match self.bounds {
            ReadBounds::Whole { .. } => self.is_enough(),
            ReadBounds::Share { share_bytes } => self.is_cut(share_bytes),
            ReadBounds::Granted { .. } => true,
        }
    }

    pub fn is_to_be_read(&self) -> bool {
        match self.bounds {
            ReadBounds::Whole { .. } => self.is_enough(),
            ReadBounds::Share { share_bytes } => self.is_enough() && !self.is_cut(share_bytes),
            ReadBounds::Granted { .. } => true,
        }
    }
}

/// What of a partition's bytes counts for a fetch that takes `max_bytes` of them; something always counts as something, since a first
/// batch is sent whatever its size.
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
    fn a_partition_counts_up_to_its_own_bound_and_an_error_is_enough() {
        let mut count = Count::new(ReadBounds::Whole { max_bytes: 1_000 }, 100);
        count.add(Ahead::Bytes(500), 99);
        assert!(!count.is_to_be_read());
        count.add_refusal();
        assert!(count.is_decided() && count.is_to_be_read());
    }

    #[test]
    fn a_share_is_read_only_if_nothing_of_it_is_cut() {
        let mut count = Count::new(ReadBounds::Share { share_bytes: 100 }, 1);
        count.add(Ahead::Bytes(100), 1_000);
        assert!(count.is_to_be_read() && !count.is_decided());
        count.add(Ahead::Bytes(1), 1_000);
        assert!(!count.is_to_be_read() && count.is_decided());
    }
}
