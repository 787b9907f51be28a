//! Reads evenly spread batches from a range of offsets, and counts their keys.
//!
//! The range is divided into equal slices, and the first records of each slice stand for the whole slice. A range that fits the budget is
//! read completely.

use std::ops::{ControlFlow, Range};
use std::time::Instant;

use crate::client::cluster::Cluster;
use crate::client::error::ClientError;
use crate::client::fetch::{Fetched, is_out_of_range};
use crate::client::metadata::TopicPartition;
use crate::model::Offset;
use crate::record::records::Record;

use super::sketch::{CountedKey, KeySketch};

/// The bytes that are read from one slice, unless its first batch is larger.
const SLICE_BYTES: u64 = 256 * 1024;

/// What a record costs the budget beyond its key and value, so that tiny or well-compressed records cannot use much CPU.
const RECORD_COST_BYTES: u64 = 64;

/// Sampling ends when either part is used up. The first slice is always read.
#[derive(Clone, Copy, Debug)]
pub(super) struct Budget {
    pub(super) bytes: u64,
    pub(super) deadline: Instant,
}

#[derive(Debug, Default)]
pub(super) struct KeySample {
    pub(super) record_count: u64,
    sketch: KeySketch,
    /// A record's weight is the number of records that it stands for.
    total_weight: f64,
    keyless_weight: f64,
}

impl KeySample {
    pub(super) fn read(
        cluster: &mut Cluster,
        partition: &TopicPartition,
        offsets: &Range<Offset>,
        budget: Budget,
    ) -> Result<Self, ClientError> {
        let (mut sample, mut spent_bytes) = (Self::default(), 0);
        for slice in slices(offsets, budget.bytes / SLICE_BYTES) {
            match cluster.fetch_at_most(partition, slice.start, SLICE_BYTES as i32) {
                Ok(Some(fetched)) => spent_bytes += sample.count_slice(&fetched, &slice)?,
                // The leader is changing, or retention has just deleted the slice.
                Ok(None) => {}
                Err(error) if is_out_of_range(&error) => {}
                Err(error) => return Err(error),
            }
            if spent_bytes >= budget.bytes || Instant::now() >= budget.deadline {
                break;
            }
        }
        Ok(sample)
    }

    /// Returns the cost in bytes.
    fn count_slice(
        &mut self,
        fetched: &Fetched,
        slice: &Range<Offset>,
    ) -> Result<u64, ClientError> {
        // The weight is known only after the last record, so the keys wait here. `SLICE_BYTES` bounds them.
        let mut keys = Vec::new();
        let mut cost_bytes = 0;
        let next = fetched.records(|record, _| {
            if record.offset >= slice.end {
                return ControlFlow::Break(());
            }
            keys.push(record.key.map(<[u8]>::to_vec));
            cost_bytes += cost_of(record);
            if cost_bytes >= SLICE_BYTES {
                return ControlFlow::Break(());
            }
            ControlFlow::Continue(())
        })?;
        let covered = (next.min(slice.end).0 - slice.start.0).max(1);
        let weight = (slice.end.0 - slice.start.0) as f64 / covered as f64;
        for key in keys {
            self.record_count += 1;
            self.total_weight += weight;
            match key {
                Some(key) => self.sketch.add(&key, weight),
                None => self.keyless_weight += weight,
            }
        }
        // Small slices of one large batch fetch that batch again and again. Charging it in full would end an exact count early.
        Ok(cost_bytes.max((fetched.size_bytes() as u64).saturating_sub(SLICE_BYTES)))
    }

    pub(super) fn keyless_share(&self) -> Option<f64> {
        (self.record_count > 0).then(|| self.keyless_weight / self.total_weight)
    }

    /// The most frequent keys, each with its share of the partition's records.
    pub(super) fn into_top(self, count: usize) -> impl Iterator<Item = (CountedKey, f64)> {
        self.sketch.into_top(count).into_iter().map(move |key| {
            let share = key.weight / self.total_weight;
            (key, share)
        })
    }
}

fn cost_of(record: &Record<'_>) -> u64 {
    let size_bytes = |field: Option<&[u8]>| field.map_or(0, <[u8]>::len) as u64;
    let header_bytes =
        (record.headers.iter()).map(|(name, value)| 2 + name.len() as u64 + size_bytes(value));
    RECORD_COST_BYTES
        + size_bytes(record.key)
        + size_bytes(record.value)
        + header_bytes.sum::<u64>()
}

/// Divides `offsets` into at most `count_max` slices. They come in bit-reversed order, so that any first few are evenly spread too.
fn slices(offsets: &Range<Offset>, count_max: u64) -> impl Iterator<Item = Range<Offset>> + use<> {
    let (start, length) = (offsets.start.0, (offsets.end.0 - offsets.start.0) as u64);
    let count = count_max.min(length).max(1);
    let bound = move |index: u64| {
        Offset(start + (u128::from(length) * u128::from(index) / u128::from(count)) as i64)
    };
    let mut order: Vec<u64> = (0..count).collect();
    order.sort_by_key(|index| index.reverse_bits());
    order
        .into_iter()
        .map(move |index| bound(index)..bound(index + 1))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bounds(start: i64, end: i64, count_max: u64) -> Vec<(i64, i64)> {
        slices(&(Offset(start)..Offset(end)), count_max)
            .map(|slice| (slice.start.0, slice.end.0))
            .collect()
    }

    #[test]
    fn slices_cover_every_offset_once() {
        for (length, count_max) in [(1, 0), (1, 64), (7, 64), (1000, 7), (i64::MAX - 5, 256)] {
            let mut slices = bounds(5, 5 + length, count_max);
            slices.sort_unstable();
            assert!(slices.iter().all(|(start, end)| start < end));
            assert!(slices.windows(2).all(|pair| pair[0].1 == pair[1].0));
            assert_eq!((slices[0].0, slices[slices.len() - 1].1), (5, 5 + length));
        }
    }

    #[test]
    fn a_sample_that_ends_early_is_still_spread_over_the_range() {
        assert_eq!(
            bounds(0, 80, 8)[..4],
            [(0, 10), (40, 50), (20, 30), (60, 70)]
        );
    }
}
