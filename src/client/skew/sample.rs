//! Reads evenly spread batches from a range of offsets, and counts their keys.
//!
//! The range is divided into equal slices, and the first records of each slice represent the whole slice. A range that fits in half of
//! `Budget::bytes` is read completely. One Fetch response may cover several slices, so that a large batch is not fetched again for each.

use std::collections::BTreeMap;
use std::mem;
use std::ops::{ControlFlow, Range};
use std::time::Instant;

use crate::cluster::Cluster;
use crate::error::ClientError;
use crate::fetch::{Fetched, is_out_of_range};
use crate::metadata::TopicPartition;
use corelog_base::model::Offset;
use corelog_base::record::records::Record;

use super::sketch::{CountedKey, KeySketch};

/// The bytes that are read from one slice, unless its first batch is larger.
const SLICE_BYTES: u64 = 256 * 1024;

/// The bytes that each record counts against `Budget::bytes` in addition to its own size, so that tiny or well-compressed records cannot use
/// much CPU.
const RECORD_COST_BYTES: u64 = 64;

/// The limits for sampling one partition. Sampling ends when either is reached, but the first slice of offsets is always read.
#[derive(Clone, Copy, Debug)]
pub(super) struct Budget {
    pub(super) bytes: u64,
    pub(super) deadline: Instant,
}

#[derive(Debug, Default)]
pub(super) struct KeySample {
    pub(super) record_count: u64,
    sketch: KeySketch,
    /// The number of offsets in the slices that were read. A record's weight is the number of offsets that it represents.
    total_weight: f64,
    keyless_weight: f64,
    /// The estimated number of offsets in those slices that no longer have a record.
    missing_weight: f64,
    /// The estimated size in the log of the slices that were read, if every offset had a record.
    weighted_bytes: f64,
    cost_bytes: u64,
    /// The bytes by which Fetch responses have exceeded `SLICE_BYTES` because of large batches. Sampling also ends when this reaches `Budget::bytes`.
    excess_bytes: u64,
}

/// The slices of the offset range that have not been read yet, as a map from start offset to end offset.
type Unread = BTreeMap<Offset, Offset>;

/// A slice of the offset range that is being read. Its keys are buffered here, because the number of offsets that each record represents is
/// known only after the last record. `SLICE_BYTES` bounds the buffer.
struct Slice {
    offsets: Range<Offset>,
    next: Offset,
    keys: Vec<Option<Vec<u8>>>,
    cost_bytes: u64,
}

impl Slice {
    fn new(offsets: Range<Offset>) -> Self {
        Self {
            next: offsets.start,
            offsets,
            keys: Vec::new(),
            cost_bytes: 0,
        }
    }

    /// Whether enough has been read to represent the whole slice. The last few records of a batch are not enough: a rare key among them would
    /// look hot.
    fn has_enough(&self) -> bool {
        self.next == self.offsets.end || self.cost_bytes >= SLICE_BYTES / 2
    }
}

impl KeySample {
    pub(super) fn read(
        cluster: &mut Cluster,
        partition: &TopicPartition,
        offsets: &Range<Offset>,
        budget: Budget,
    ) -> Result<Self, ClientError> {
        // The fetch returns `None` if the leader is changing, or if retention has just deleted the offset.
        let mut fetch = |from| match cluster.fetch_at_most(partition, from, SLICE_BYTES as i32) {
            Err(error) if is_out_of_range(&error) => Ok(None),
            result => result,
        };
        let order: Vec<_> = slices(offsets, budget.bytes / SLICE_BYTES).collect();
        let mut unread: Unread = order.iter().map(|slice| (slice.start, slice.end)).collect();
        let mut sample = Self::default();
        for slice in order {
            if unread.contains_key(&slice.start) {
                sample.read_slices(&mut fetch, slice, &mut unread, budget.deadline)?;
            }
            let spent_bytes = sample.cost_bytes.max(sample.excess_bytes);
            if spent_bytes >= budget.bytes || Instant::now() >= budget.deadline {
                break;
            }
        }
        Ok(sample)
    }

    /// Reads the slice `first`, and the unread slices after it as far as the last response reaches.
    fn read_slices(
        &mut self,
        fetch: &mut impl FnMut(Offset) -> Result<Option<Fetched>, ClientError>,
        first: Range<Offset>,
        unread: &mut Unread,
        deadline: Instant,
    ) -> Result<(), ClientError> {
        let (mut slice, mut record_bytes) = (Slice::new(first.clone()), 0.0);
        while let Some(fetched) = fetch(slice.next)? {
            self.excess_bytes += (fetched.size_bytes() as u64).saturating_sub(SLICE_BYTES);
            record_bytes = fetched.bytes_per_record().unwrap_or(record_bytes);
            let next = fetched.records(|record, _| {
                while record.offset >= slice.offsets.end {
                    slice.next = slice.offsets.end;
                    let Some(&end) = unread.get(&slice.next) else {
                        return ControlFlow::Break(());
                    };
                    let following = Slice::new(slice.next..end);
                    self.add(mem::replace(&mut slice, following), record_bytes, unread);
                }
                slice.keys.push(record.key.map(<[u8]>::to_vec));
                slice.cost_bytes += cost_of(record);
                if slice.cost_bytes >= SLICE_BYTES {
                    return ControlFlow::Break(());
                }
                ControlFlow::Continue(())
            })?;
            slice.next = next.min(slice.offsets.end);
            let is_stalled = next == fetched.from || Instant::now() >= deadline;
            if slice.offsets != first || slice.has_enough() || is_stalled {
                break;
            }
        }
        if slice.offsets == first || slice.has_enough() {
            self.add(slice, record_bytes, unread);
        }
        Ok(())
    }

    fn add(&mut self, slice: Slice, record_bytes: f64, unread: &mut Unread) {
        let Range { start, end } = slice.offsets;
        unread.remove(&start);
        if slice.next == start {
            return;
        }
        let (length, covered) = (end.since(start) as f64, slice.next.since(start) as f64);
        let weight = length / covered;
        self.record_count += slice.keys.len() as u64;
        self.cost_bytes += slice.cost_bytes;
        self.total_weight += length;
        self.missing_weight += weight * (covered - slice.keys.len() as f64);
        self.weighted_bytes += length * record_bytes;
        for key in slice.keys {
            match key {
                Some(key) => self.sketch.add(&key, weight),
                None => self.keyless_weight += weight,
            }
        }
    }

    pub(super) fn keyless_share(&self) -> Option<f64> {
        (self.record_count > 0).then(|| self.keyless_weight / self.total_weight)
    }

    pub(super) fn missing_share(&self) -> Option<f64> {
        (self.total_weight > 0.0).then(|| self.missing_weight / self.total_weight)
    }

    /// The average size of a record as stored in the log, with compression and batch headers.
    pub(super) fn bytes_per_record(&self) -> Option<f64> {
        (self.record_count > 0).then(|| self.weighted_bytes / self.total_weight)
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

/// Divides `offsets` into at most `count_max` slices. They come in bit-reversed order, so that a sample that stops early is still evenly spread.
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
