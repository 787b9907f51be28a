//! A set of sequence numbers or offsets, stored as ranges. Its memory grows with the number of gaps, not with the number of values.

use std::ops::Range;

use serde::{Deserialize, Serialize};

/// Ascending ranges that neither overlap nor touch.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RangeSet<T>(Vec<(T, T)>);

impl<T: Copy + Ord + Into<i128>> RangeSet<T> {
    /// Adds a range. This takes constant time if the range is at the upper end of the set.
    pub fn insert(&mut self, Range { start, end }: Range<T>) {
        if start >= end {
            return;
        }
        if let Some(last) = self.0.last_mut().filter(|last| last.1 == start) {
            last.1 = end;
            return;
        }
        let first = self.0.partition_point(|range| range.1 < start);
        let after = self.0.partition_point(|range| range.0 <= end);
        let merged = self.0[first..after]
            .iter()
            .fold((start, end), |all, range| {
                (all.0.min(range.0), all.1.max(range.1))
            });
        self.0.splice(first..after, [merged]);
    }

    pub fn ranges(&self) -> impl Iterator<Item = Range<T>> + '_ {
        self.0.iter().map(|&(start, end)| start..end)
    }

    /// The ranges of this set, clipped to `bounds`.
    pub fn within(&self, bounds: Range<T>) -> impl Iterator<Item = Range<T>> + '_ {
        let first = self.0.partition_point(|range| range.1 <= bounds.start);
        self.0[first..]
            .iter()
            .map(move |&(start, end)| start.max(bounds.start)..end.min(bounds.end))
            .take_while(|range| range.start < range.end)
    }

    pub fn count_within(&self, bounds: Range<T>) -> u64 {
        let length = |range: Range<T>| (range.end.into() - range.start.into()) as u64;
        self.within(bounds).map(length).sum()
    }

    pub fn count(&self) -> u64 {
        self.ranges().map(|range| self.count_within(range)).sum()
    }

    pub fn contains(&self, member: T) -> bool {
        let place = self.0.partition_point(|range| range.1 <= member);
        self.0.get(place).is_some_and(|range| range.0 <= member)
    }

    /// The highest value in the set, plus one. None if the set is empty.
    pub fn end(&self) -> Option<T> {
        self.0.last().map(|range| range.1)
    }

    pub fn union(&self, other: &Self) -> Self {
        self.ranges().chain(other.ranges()).collect()
    }

    pub fn intersection(&self, other: &Self) -> Self {
        self.ranges()
            .flat_map(|range| other.within(range))
            .collect()
    }

    pub fn without(&self, other: &Self) -> Self {
        let mut rest = Self(Vec::new());
        for range in self.ranges() {
            let mut start = range.start;
            for removed in other.within(range.clone()) {
                rest.insert(start..removed.start);
                start = removed.end;
            }
            rest.insert(start..range.end);
        }
        rest
    }
}

impl<T: Copy + Ord + Into<i128>> FromIterator<Range<T>> for RangeSet<T> {
    fn from_iter<I: IntoIterator<Item = Range<T>>>(ranges: I) -> Self {
        let mut ranges = Vec::from_iter(ranges);
        ranges.sort_by_key(|range| range.start);
        let mut set = Self(Vec::new());
        ranges.into_iter().for_each(|range| set.insert(range));
        set
    }
}

impl<T: Copy + Ord + Into<i128>> From<Range<T>> for RangeSet<T> {
    fn from(range: Range<T>) -> Self {
        std::iter::once(range).collect()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use rand::rngs::SmallRng;
    use rand::{RngExt, SeedableRng};

    use super::*;

    #[test]
    fn a_range_set_agrees_with_a_set_of_its_members() {
        let members = |set: &RangeSet<u64>| set.ranges().flatten().collect::<BTreeSet<_>>();
        for seed in 0..200 {
            let mut random = SmallRng::seed_from_u64(seed);
            let [(a, a_members), (b, b_members)] = [0, 1].map(|_| {
                let (mut set, mut plain) = (RangeSet::default(), BTreeSet::new());
                for _ in 0..8 {
                    let start = random.random_range(0..50u64);
                    let range = start..start + random.random_range(0..8);
                    set.insert(range.clone());
                    plain.extend(range);
                }
                (set, plain)
            });
            assert!(a.0.windows(2).all(|pair| pair[0].1 < pair[1].0));
            assert_eq!(a.count(), a_members.len() as u64);
            assert_eq!(a.count_within(9..30), a_members.range(9..30).count() as u64);
            assert!((0..60).all(|member| a.contains(member) == a_members.contains(&member)));
            assert_eq!(members(&a.union(&b)), &a_members | &b_members);
            assert_eq!(members(&a.intersection(&b)), &a_members & &b_members);
            assert_eq!(members(&a.without(&b)), &a_members - &b_members);
        }
    }
}
