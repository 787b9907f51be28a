//! Tracks the offsets that a group's members received, to find skipped and repeated records.

use std::collections::BTreeMap;
use std::ops::Range;

use serde::{Deserialize, Serialize};

use crate::load::range_set::RangeSet;

/// The number of skipped ranges that the report describes. All of them are counted.
const SKIPPED_SHOWN_MAX: usize = 10;

/// The offsets that group members received or missed because of deletion, by partition.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReceivedOffsets {
    /// The received offset ranges `(start, end)`, in the order of their arrival.
    received: BTreeMap<usize, Vec<(i64, i64)>>,
    /// The offsets that were already below the log start offset when a member fetched them.
    deleted: BTreeMap<usize, RangeSet<i64>>,
}

/// Counts how a consumer group received the records between the load's first offset and the log end, for one partition or for all.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Consumption {
    /// All records that the group should have received.
    pub records: u64,
    /// Records received again after a rebalance. This is allowed, because a group consumes at least once.
    pub repeated: u64,
    /// Records after the last received offset: the consumers ran out of time.
    pub unread: u64,
    /// Records that the broker deleted before any member reached them.
    pub deleted: u64,
    /// Records that no member received, although a later record was received. This is an error.
    pub skipped: u64,
    /// Descriptions of the first skipped ranges.
    pub first_skipped: Vec<String>,
}

impl ReceivedOffsets {
    /// Records that `offsets` were received. Extends the previous range if `offsets` directly follows it.
    pub fn add(&mut self, partition: usize, offsets: Range<i64>) {
        let offset_ranges = self.received.entry(partition).or_default();
        match offset_ranges.last_mut() {
            Some((_, end)) if *end == offsets.start => *end = offsets.end,
            _ => offset_ranges.push((offsets.start, offsets.end)),
        }
    }

    pub fn add_deleted(&mut self, partition: usize, offsets: Range<i64>) {
        self.deleted.entry(partition).or_default().insert(offsets);
    }

    /// Adds the offsets of another member of the same group.
    pub fn merge(&mut self, other: Self) {
        for (partition, offsets) in other.deleted {
            let deleted = self.deleted.entry(partition).or_default();
            *deleted = deleted.union(&offsets);
        }
        for (partition, offset_ranges) in other.received {
            self.received
                .entry(partition)
                .or_default()
                .extend(offset_ranges);
        }
    }

    /// Compares the received offsets with the log. `ranges` holds each partition's offsets from the load's start to the log end.
    pub fn consumption(&self, group: &str, ranges: &[(i64, i64)]) -> Consumption {
        let mut all = Consumption::default();
        for (partition, &(start, end)) in ranges.iter().enumerate() {
            let mut offset_ranges = self.received.get(&partition).cloned().unwrap_or_default();
            offset_ranges.sort_unstable();
            let mut next = start;
            let mut gaps = RangeSet::default();
            for (from, to) in offset_ranges {
                gaps.insert(next..from);
                all.repeated += (to.min(next) - from).max(0) as u64;
                next = next.max(to);
            }
            all.records += (end - start).max(0) as u64;
            let deleted = self.deleted.get(&partition).cloned().unwrap_or_default();
            let rest = RangeSet::from(next..end);
            all.unread += rest.without(&deleted).count();
            all.deleted += gaps.union(&rest).intersection(&deleted).count();
            for range in gaps.without(&deleted).ranges() {
                all.skipped += (range.end - range.start) as u64;
                if all.first_skipped.len() < SKIPPED_SHOWN_MAX {
                    all.first_skipped.push(format!(
                        "group {group}, partition {partition}: no member received offsets {} to {}",
                        range.start,
                        range.end - 1
                    ));
                }
            }
        }
        all
    }
}

impl Consumption {
    pub fn merge(&mut self, other: Self) {
        self.records += other.records;
        self.repeated += other.repeated;
        self.unread += other.unread;
        self.deleted += other.deleted;
        self.skipped += other.skipped;
        let room = SKIPPED_SHOWN_MAX - self.first_skipped.len();
        self.first_skipped
            .extend(other.first_skipped.into_iter().take(room));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn received_offsets(offset_ranges: &[(usize, Range<i64>)]) -> ReceivedOffsets {
        let mut received_offsets = ReceivedOffsets::default();
        for (partition, offsets) in offset_ranges {
            received_offsets.add(*partition, offsets.clone());
        }
        received_offsets
    }

    fn counts(it: &Consumption) -> (u64, u64, u64, u64) {
        (it.records, it.repeated, it.unread, it.skipped)
    }

    #[test]
    fn offsets_received_once_by_different_members_add_up() {
        let mut all = received_offsets(&[(0, 10..20), (0, 20..30), (1, 0..5)]);
        all.merge(received_offsets(&[(0, 30..40)]));
        let consumption = all.consumption("g", &[(10, 40), (0, 5)]);
        assert_eq!(counts(&consumption), (35, 0, 0, 0));
    }

    #[test]
    fn an_overlap_between_two_owners_counts_as_repeated() {
        let mut all = received_offsets(&[(0, 0..50)]);
        all.merge(received_offsets(&[(0, 40..60)]));
        assert_eq!(counts(&all.consumption("g", &[(0, 60)])), (60, 10, 0, 0));
    }

    #[test]
    fn a_gap_between_two_owners_is_skipped_and_shown() {
        let mut all = received_offsets(&[(0, 0..50)]);
        all.merge(received_offsets(&[(0, 53..60)]));
        let consumption = all.consumption("g", &[(0, 60)]);
        assert_eq!(counts(&consumption), (60, 0, 0, 3));
        let shown = "group g, partition 0: no member received offsets 50 to 52";
        assert_eq!(consumption.first_skipped, [shown]);
    }

    #[test]
    fn a_missing_start_counts_as_skipped_and_a_missing_end_as_unread() {
        let all = received_offsets(&[(0, 5..50)]);
        let consumption = all.consumption("g", &[(0, 60), (7, 9)]);
        assert_eq!(counts(&consumption), (62, 0, 12, 5));
    }

    #[test]
    fn offsets_below_the_log_start_are_deleted_and_only_the_rest_of_a_gap_is_skipped() {
        let mut all = received_offsets(&[(0, 0..50)]);
        let mut next_owner = received_offsets(&[(0, 73..80)]);
        next_owner.add_deleted(0, 40..70);
        next_owner.add_deleted(0, 80..90);
        all.merge(next_owner);
        let consumption = all.consumption("g", &[(0, 100)]);
        assert_eq!(counts(&consumption), (100, 0, 10, 3));
        assert_eq!(consumption.deleted, 30);
    }

    #[test]
    fn only_the_first_ten_are_shown_and_all_are_counted() {
        let mut all = received_offsets(&[]);
        for number in 0..25 {
            all.add(0, number * 10 + 1..number * 10 + 10);
        }
        let mut consumption = all.consumption("g", &[(0, 250)]);
        consumption.merge(all.consumption("h", &[(0, 250)]));
        assert_eq!(
            (consumption.skipped, consumption.first_skipped.len()),
            (50, 10)
        );
    }
}
