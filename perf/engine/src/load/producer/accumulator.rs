//! Collects keyed records into per-partition batches when their scheduled send time arrives, like Java's `RecordAccumulator`. A record waits
//! until its batch is full, `linger.ms` has passed, or a request to the partition's leader has space left for the batch.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use super::batch_limit::BatchLimit;
use crate::load::keys::{KeySequence, Keys, partition_of};
use crate::load::schedule::Schedule;

/// The limit of complete batches that wait to be sent. While it is reached, further due records are not added to batches.
const COMPLETE_MAX: usize = 64;

/// A record with its key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeyedRecord {
    /// The record's number in the producer's schedule.
    pub record: u64,
    pub key: u32,
}

/// A batch that can be sent.
#[derive(Debug, PartialEq, Eq)]
pub struct Complete {
    pub partition: usize,
    pub records: Vec<KeyedRecord>,
    /// The batch's size in the units of [`BatchLimit`]: records, or bytes if the records have mixed sizes.
    pub units: usize,
    pub since_ns: u64,
}

/// An open batch, to which more records can be added.
#[derive(Clone, Default)]
struct Filling {
    records: Vec<KeyedRecord>,
    units: usize,
}

/// The time at which `linger.ms` expires for a partition's open batch.
struct Lingering {
    at_ns: u64,
    partition: usize,
    /// The first record of the batch for which the deadline was set. If the partition's open batch now starts with another record, the
    /// original batch is already complete, and the deadline is ignored.
    first_record: u64,
}

pub struct Accumulator {
    sequence: KeySequence,
    /// The partition of each key.
    partitions: Vec<u32>,
    /// The open batch of each partition.
    filling: Vec<Filling>,
    /// The linger deadlines of the open batches. They are sorted by time, because records are added in time order.
    lingering: VecDeque<Lingering>,
    complete: VecDeque<Complete>,
    limit: BatchLimit,
    linger: Duration,
    /// An upper bound on the size of every open batch, in `BatchLimit` units.
    longest: usize,
    /// The schedule number of the first record after the current transaction. No record from this number on is added to a batch yet.
    end_record: u64,
}

impl Accumulator {
    pub fn new(
        keys: &Arc<Keys>,
        seed: u64,
        partition_count: usize,
        limit: BatchLimit,
        linger: Duration,
    ) -> Self {
        Self {
            sequence: KeySequence::new(Arc::clone(keys), seed),
            partitions: (0..keys.count())
                .map(|key| partition_of(&keys.bytes(key), partition_count) as u32)
                .collect(),
            filling: vec![Filling::default(); partition_count],
            lingering: VecDeque::new(),
            complete: VecDeque::new(),
            limit,
            linger,
            longest: 0,
            end_record: u64::MAX,
        }
    }

    pub fn set_limit(&mut self, limit: BatchLimit) {
        self.limit = limit;
    }

    /// Stops adding records at record number `end_record`, where the current transaction ends. Once all earlier records have been added, their
    /// batches complete without waiting for `linger.ms`, because a transaction commit flushes the producer.
    pub fn end_at(&mut self, end_record: u64) {
        self.end_record = end_record;
    }

    /// Adds the records that are due at `now_ns` to batches. `next_record` is the first record that has not been added.
    pub fn advance(&mut self, next_record: &mut u64, schedule: &Schedule, now_ns: u64) {
        let due_count = match schedule.record_count_before(now_ns + 1) {
            Some(count) => count,
            None if schedule.is_over(now_ns) => *next_record,
            None => u64::MAX,
        };
        while *next_record < due_count.min(self.end_record) && self.complete.len() < COMPLETE_MAX {
            let intended_ns = schedule.intended_ns(*next_record, now_ns);
            self.deal(*next_record, intended_ns);
            *next_record += 1;
        }
        // Complete the open batches at once if no more records follow, because lingering could not fill them.
        let is_last = *next_record >= self.end_record
            || (schedule.is_over(now_ns) && *next_record >= due_count);
        while let Some(first) = self.lingering.front() {
            if first.at_ns > now_ns && !is_last {
                break;
            }
            let Lingering {
                at_ns,
                partition,
                first_record,
            } = self.lingering.pop_front().expect("it was just seen");
            let waits = self.filling[partition].records.first();
            if waits.is_some_and(|record| record.record == first_record) {
                self.complete(partition, at_ns.min(now_ns));
            }
        }
    }

    fn deal(&mut self, record: u64, intended_ns: u64) {
        let key = self.sequence.draw();
        let partition = self.partitions[key as usize] as usize;
        let (units, held_units) = (self.limit.units(record), self.filling[partition].units);
        if held_units > 0 && held_units + units > self.limit.units_max {
            self.complete_full(partition, intended_ns);
        }
        let batch = &mut self.filling[partition];
        if batch.records.is_empty() {
            self.lingering.push_back(Lingering {
                at_ns: intended_ns + self.linger.as_nanos() as u64,
                partition,
                first_record: record,
            });
        }
        batch.records.push(KeyedRecord { record, key });
        batch.units += units;
        self.longest = self.longest.max(batch.units);
        if batch.units >= self.limit.units_max {
            self.complete_full(partition, intended_ns);
        }
    }

    fn complete_full(&mut self, partition: usize, since_ns: u64) {
        self.complete(partition, since_ns);
        self.longest = self
            .filling
            .iter()
            .map(|batch| batch.units)
            .max()
            .unwrap_or(0);
    }

    fn complete(&mut self, partition: usize, since_ns: u64) {
        let batch = &mut self.filling[partition];
        // Give the partition's next batch the capacity of the batch just completed, so that it probably needs only one allocation.
        let next = Vec::with_capacity(batch.records.len());
        self.complete.push_back(Complete {
            partition,
            records: std::mem::replace(&mut batch.records, next),
            units: std::mem::take(&mut batch.units),
            since_ns,
        });
    }

    /// Removes and returns the oldest complete batch whose partition `may_send` accepts.
    pub fn take(&mut self, may_send: impl Fn(usize) -> bool) -> Option<Complete> {
        let at = self
            .complete
            .iter()
            .position(|batch| may_send(batch.partition))?;
        self.complete.remove(at)
    }

    /// Returns the batches for one request: `first`, and the oldest complete batch of each other partition that `may_send` accepts.
    /// `fits` decides whether a request with the given batch count and size (in `BatchLimit` units) is allowed.
    pub fn take_request(
        &mut self,
        first: Complete,
        fits: impl Fn(usize, usize) -> bool,
        may_send: impl Fn(usize) -> bool,
    ) -> Vec<Complete> {
        let mut is_seen = vec![false; self.filling.len()];
        is_seen[first.partition] = true;
        let mut units = first.units;
        let mut batches = vec![first];
        self.complete.retain_mut(|batch| {
            // Consider only the oldest batch of each partition. If it does not fit, the partition's later batches must wait too, to stay in order.
            if std::mem::replace(&mut is_seen[batch.partition], true)
                || !fits(batches.len() + 1, units + batch.units)
                || !may_send(batch.partition)
            {
                return true;
            }
            units += batch.units;
            batches.push(Complete {
                records: std::mem::take(&mut batch.records),
                ..*batch
            });
            false
        });
        batches
    }

    /// Adds to `batches` the oldest batch, complete or not, of each other partition that `may_send` accepts, as Kafka's Java producer does.
    /// `fits` decides whether a request with the given batch count and size (in `BatchLimit` units) is allowed.
    pub fn fill_request(
        &mut self,
        batches: &mut Vec<Complete>,
        fits: impl Fn(usize, usize) -> bool,
        may_send: impl Fn(usize) -> bool,
        now_ns: u64,
    ) {
        let mut is_seen = vec![false; self.filling.len()];
        let mut request_units = 0;
        for batch in batches.iter() {
            is_seen[batch.partition] = true;
            request_units += batch.units;
        }
        let mut take = |partition: usize, records: &mut Vec<KeyedRecord>, units: &mut usize| {
            let is_oldest = !std::mem::replace(&mut is_seen[partition], true);
            let is_taken =
                is_oldest && may_send(partition) && fits(batches.len() + 1, request_units + *units);
            if is_taken {
                request_units += *units;
                batches.push(Complete {
                    partition,
                    records: std::mem::take(records),
                    units: std::mem::take(units),
                    since_ns: now_ns,
                });
            }
            is_taken
        };
        self.complete
            .retain_mut(|batch| !take(batch.partition, &mut batch.records, &mut batch.units));
        self.longest = 0;
        self.lingering.retain(|entry| {
            let Filling { records, units } = &mut self.filling[entry.partition];
            let is_current = records
                .first()
                .is_some_and(|first| first.record == entry.first_record);
            let stays = is_current && !take(entry.partition, records, units);
            if stays {
                self.longest = self.longest.max(*units);
            }
            stays
        });
    }

    pub fn has_complete(&self) -> bool {
        !self.complete.is_empty()
    }

    /// The earliest time at which another batch can become complete.
    pub fn next_ns(&self, next_record: u64, schedule: &Schedule, now_ns: u64) -> u64 {
        let lingered_ns = match self.lingering.front() {
            Some(first) => first.at_ns,
            None => schedule.intended_ns(next_record, now_ns) + self.linger.as_nanos() as u64,
        };
        let due_count_max = || {
            let due_count = schedule.record_count_before(lingered_ns + 1);
            due_count.map_or(1, |count| count.saturating_sub(next_record) + 1)
        };
        let missing = self
            .limit
            .fitting_count(next_record, self.longest, due_count_max);
        let full_record = (next_record + u64::from(missing)).min(self.end_record) - 1;
        schedule.intended_ns(full_record, now_ns).min(lingered_ns)
    }

    /// All records that are still in the accumulator.
    pub fn left(&self) -> impl Iterator<Item = &KeyedRecord> {
        let complete = self.complete.iter().flat_map(|batch| &batch.records);
        complete.chain(self.filling.iter().flat_map(|batch| &batch.records))
    }

    pub fn is_empty(&self) -> bool {
        self.left().next().is_none()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::load::keys::KeyDistributor;

    const MS: u64 = 1_000_000;
    const LINGER: Duration = Duration::from_millis(5);

    fn accumulator(partitions: usize, record_count_max: u32) -> Accumulator {
        let keys = Keys::new(KeyDistributor::Zipf, 100, 1.0).unwrap();
        Accumulator::new(
            &Arc::new(keys),
            1,
            partitions,
            BatchLimit::of_records(record_count_max, 100),
            LINGER,
        )
    }

    /// One record a millisecond for a second.
    const SCHEDULE: Schedule = Schedule::Paced {
        start_ns: 0,
        end_ns: 1000 * MS,
        records_per_second: 1000.0,
    };

    #[test]
    fn every_due_record_is_in_one_batch_of_its_keys_partition_and_in_order() {
        let mut accumulator = accumulator(7, 10);
        let keys = Keys::new(KeyDistributor::Zipf, 100, 1.0).unwrap();
        let (mut next_record, mut seen) = (0, Vec::new());
        for now_ms in 0..=1000 {
            accumulator.advance(&mut next_record, &SCHEDULE, now_ms * MS);
            while let Some(batch) = accumulator.take(|_| true) {
                assert!(batch.records.len() <= 10 && batch.records.is_sorted_by_key(|r| r.record));
                for record in batch.records {
                    assert_eq!(partition_of(&keys.bytes(record.key), 7), batch.partition);
                    seen.push(record.record);
                }
            }
        }
        seen.sort_unstable();
        assert_eq!(seen, (0..1000).collect::<Vec<_>>());
        assert!(accumulator.is_empty());
    }

    #[test]
    fn a_batch_is_complete_when_it_is_full_or_its_first_record_has_lingered() {
        let mut accumulator = accumulator(1, 3);
        let mut next_record = 0;
        accumulator.advance(&mut next_record, &SCHEDULE, 2 * MS);
        let full = accumulator.take(|_| true).unwrap();
        assert_eq!((full.records.len(), full.since_ns), (3, 2 * MS));
        accumulator.advance(&mut next_record, &SCHEDULE, 4 * MS);
        assert_eq!(accumulator.take(|_| true), None);
        assert_eq!(accumulator.next_ns(next_record, &SCHEDULE, 4 * MS), 5 * MS);
    }

    #[test]
    fn a_request_takes_batches_that_still_linger() {
        let mut accumulator = accumulator(50, 10);
        accumulator.advance(&mut 0, &SCHEDULE, 5 * MS);
        let mut batches = vec![accumulator.take(|_| true).unwrap()];
        accumulator.fill_request(&mut batches, |_, _| true, |_| false, 5 * MS);
        assert!(batches.len() == 1 && !accumulator.is_empty());
        accumulator.fill_request(&mut batches, |_, _| true, |_| true, 5 * MS);
        assert!(accumulator.is_empty());
    }

    #[test]
    fn filled_requests_keep_their_limit_and_each_partitions_order() {
        let mut accumulator = accumulator(7, 3);
        let (mut next_record, mut sent) = (0, vec![Vec::new(); 7]);
        for now_ms in (0..=1000).step_by(10) {
            accumulator.advance(&mut next_record, &SCHEDULE, now_ms * MS);
            while let Some(first) = accumulator.take(|_| true) {
                let mut batches = vec![first];
                accumulator.fill_request(&mut batches, |_, records| records <= 4, |_| true, 0);
                assert!(batches.iter().flat_map(|batch| &batch.records).count() <= 4);
                for batch in batches {
                    sent[batch.partition].extend(batch.records.iter().map(|keyed| keyed.record));
                }
            }
        }
        assert!(sent.iter().all(|records| records.is_sorted()));
        assert_eq!(sent.concat().len(), 1000);
    }

    #[test]
    fn a_transaction_gets_exactly_its_records_and_they_do_not_linger() {
        let mut accumulator = accumulator(7, 100);
        let mut next_record = 0;
        for end_record in [10, 20] {
            accumulator.end_at(end_record);
            accumulator.advance(&mut next_record, &Schedule::Closed { end_ns: MS }, 0);
            let batches = std::iter::from_fn(|| accumulator.take(|_| true));
            assert_eq!(batches.map(|batch| batch.records.len()).sum::<usize>(), 10);
        }
    }

    #[test]
    fn batches_that_wait_for_a_broker_are_kept_and_bounded() {
        let mut accumulator = accumulator(1, 1);
        let mut next_record = 0;
        accumulator.advance(&mut next_record, &SCHEDULE, 500 * MS);
        assert_eq!(accumulator.take(|_| false), None);
        assert_eq!(next_record, COMPLETE_MAX as u64);
        assert_eq!(accumulator.left().count(), COMPLETE_MAX);
    }

    #[test]
    fn a_request_takes_the_oldest_batch_of_each_partition_and_leaves_the_rest_in_order() {
        let keys = Arc::new(Keys::new(KeyDistributor::Uniform, 10, 0.0).expect("keys"));
        let mut accumulator =
            Accumulator::new(&keys, 1, 5, BatchLimit::of_records(1, 100), Duration::ZERO);
        for (since_ns, partition) in (0..).zip([0, 0, 1, 2, 1, 3, 4]) {
            accumulator.complete(partition, since_ns);
        }
        let first = accumulator.take(|_| true).expect("a batch");
        let taken =
            accumulator.take_request(first, |count, _| count <= 3, |partition| partition != 2);
        let since = |batch: &Complete| batch.since_ns;
        assert!(taken.iter().map(since).eq([0, 2, 5]));
        assert!(accumulator.complete.iter().map(since).eq([1, 3, 4, 6]));
    }
}
