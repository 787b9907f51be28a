//! The records that one ShareFetch has acquired, and their acknowledgements.

use std::ops::{ControlFlow, Range};

use kafka_protocol::messages::share_acknowledge_request::{
    AcknowledgePartition, AcknowledgeTopic, AcknowledgementBatch,
};
use kafka_protocol::messages::share_fetch_response::PartitionData;
use uuid::Uuid;

use crate::error::ClientError;
use crate::fetch::Fetched;
use crate::metadata::TopicPartition;
use corelog_base::record::TimestampType;
use corelog_base::record::records::Record;

/// The values are Kafka's acknowledge types.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Acknowledgement {
    /// The offset has no record: it was compacted away, or is a transaction marker.
    Gap = 0,
    Accept = 1,
    Release = 2,
}

/// Records that the member has locked until it passes this to `ShareConsumer::acknowledge`, which releases those that were not accepted.
#[must_use]
pub struct Delivery {
    pub(super) leader: String,
    pub(super) partitions: Vec<Acquired>,
}

/// The records that a fetch has acquired in one partition.
pub(super) struct Acquired {
    topic_id: Uuid,
    /// Whole batches, which may also have records that this member has not acquired.
    batches: Fetched,
    locks: Locks,
}

#[derive(Default)]
struct Locks {
    /// The ranges of locked offsets, in ascending order.
    offsets: Vec<Range<i64>>,
    /// The accepted offsets, in ascending order. All are below `unread_from`.
    accepted: Vec<i64>,
    unread_from: i64,
}

impl Delivery {
    /// Passes the acquired records to `take`, and accepts each one for which it returns `Continue`. At the first `Break`, that record and all
    /// later ones stay unaccepted.
    pub fn accept_while(
        &mut self,
        mut take: impl FnMut(&TopicPartition, &Record<'_>, TimestampType) -> ControlFlow<()>,
    ) -> Result<(), ClientError> {
        for Acquired { batches, locks, .. } in &mut self.partitions {
            let mut flow = ControlFlow::Continue(());
            batches.records(|record, timestamp_type| {
                let offset = record.offset.0;
                if offset >= locks.unread_from && locks.contains(offset) {
                    flow = take(&batches.at, record, timestamp_type);
                    flow?;
                    locks.accepted.push(offset);
                    locks.unread_from = offset + 1;
                }
                flow
            })?;
            if flow.is_break() {
                break;
            }
            locks.unread_from = i64::MAX;
        }
        Ok(())
    }

    /// Undoes `accept_while`, so that acknowledging this delivery releases all its records.
    pub fn release_all(&mut self) {
        for Acquired { locks, .. } in &mut self.partitions {
            locks.accepted.clear();
            locks.unread_from = 0;
        }
    }

    pub(super) fn acknowledgements(&self) -> Vec<AcknowledgeTopic> {
        let batch = |(offsets, kind): (Range<i64>, Acknowledgement)| {
            AcknowledgementBatch::default()
                .with_first_offset(offsets.start)
                .with_last_offset(offsets.end - 1)
                .with_acknowledge_types(vec![kind as i8])
        };
        let partition = |acquired: &Acquired| {
            let batches = acquired.locks.acknowledgements().into_iter().map(batch);
            AcknowledgePartition::default()
                .with_partition_index(acquired.batches.at.partition)
                .with_acknowledgement_batches(batches.collect())
        };
        let topics = self
            .partitions
            .chunk_by(|left, right| left.topic_id == right.topic_id);
        let topics = topics.map(|topic| {
            AcknowledgeTopic::default()
                .with_topic_id(topic[0].topic_id)
                .with_partitions(topic.iter().map(partition).collect())
        });
        topics.collect()
    }
}

impl Acquired {
    /// Returns `None` if the ShareFetch has acquired no records in this partition.
    pub(super) fn of(name: &TopicPartition, topic_id: Uuid, data: PartitionData) -> Option<Self> {
        let ranges = data.acquired_records.iter();
        let mut offsets: Vec<_> = ranges
            .map(|range| range.first_offset..range.last_offset.saturating_add(1))
            .collect();
        offsets.sort_unstable_by_key(|range| range.start);
        (!offsets.is_empty()).then(|| Self {
            topic_id,
            batches: Fetched::of_batches(name.clone(), data.records.unwrap_or_default()),
            locks: Locks {
                offsets,
                ..Locks::default()
            },
        })
    }
}

impl Locks {
    fn contains(&self, offset: i64) -> bool {
        let index = self.offsets.partition_point(|range| range.end <= offset);
        self.offsets
            .get(index)
            .is_some_and(|range| range.contains(&offset))
    }

    /// Returns the acknowledgement batches, which cover every locked offset once, in ascending order.
    fn acknowledgements(&self) -> Vec<(Range<i64>, Acknowledgement)> {
        let mut runs = Vec::<(Range<i64>, _)>::new();
        let mut push = |offsets: Range<i64>, kind| match runs.last_mut() {
            _ if offsets.is_empty() => {}
            Some((last, last_kind)) if (last.end, *last_kind) == (offsets.start, kind) => {
                last.end = offsets.end
            }
            _ => runs.push((offsets, kind)),
        };
        let mut accepted = self.accepted.iter().copied().peekable();
        for range in &self.offsets {
            let mut next = range.start;
            while let Some(offset) = accepted.next_if(|offset| range.contains(offset)) {
                push(next..offset, Acknowledgement::Gap);
                next = offset + 1;
                push(offset..next, Acknowledgement::Accept);
            }
            push(next..self.unread_from.min(range.end), Acknowledgement::Gap);
            push(
                next.max(self.unread_from)..range.end,
                Acknowledgement::Release,
            );
        }
        runs
    }
}

#[cfg(test)]
mod tests {
    use super::Acknowledgement::{Accept, Gap, Release};
    use super::*;
    use corelog_base::model::{Offset, TimestampMs};
    use corelog_base::record::encode::BatchBuilder;
    use kafka_protocol::messages::share_fetch_response::AcquiredRecords;

    /// The log has the offsets 0 to 3 and 6 to 9. The member has acquired 1 to 6 and 8 to 11.
    fn delivery() -> Delivery {
        let batch = |base_offset| {
            let mut builder = BatchBuilder::new().base_offset(Offset(base_offset));
            for _ in 0..4 {
                builder.push(TimestampMs(1), None, Some(b"job"), &[]);
            }
            builder.build()
        };
        let acquired = [(1, 6), (8, 11)].map(|(first, last)| {
            AcquiredRecords::default()
                .with_first_offset(first)
                .with_last_offset(last)
        });
        let data = PartitionData::default()
            .with_records(Some([batch(0), batch(6)].concat().into()))
            .with_acquired_records(acquired.into());
        Delivery {
            leader: String::new(),
            partitions: Vec::from_iter(Acquired::of(
                &TopicPartition::new("t", 0),
                Uuid::nil(),
                data,
            )),
        }
    }

    fn accept_before(end: i64) -> Delivery {
        let mut delivery = delivery();
        let accepted = delivery.accept_while(|_, record, _| {
            if record.offset.0 < end {
                ControlFlow::Continue(())
            } else {
                ControlFlow::Break(())
            }
        });
        accepted.unwrap();
        delivery
    }

    fn runs(delivery: &Delivery) -> Vec<(Range<i64>, Acknowledgement)> {
        delivery.partitions[0].locks.acknowledgements()
    }

    #[test]
    fn only_acquired_records_are_accepted_and_offsets_without_a_record_are_gaps() {
        let expected = [
            (1..4, Accept),
            (4..6, Gap),
            (6..7, Accept),
            (8..10, Accept),
            (10..12, Gap),
        ];
        assert_eq!(runs(&accept_before(i64::MAX)), expected);
    }

    #[test]
    fn the_record_at_which_the_reader_stops_and_all_later_ones_are_released() {
        let expected = [(1..3, Accept), (3..7, Release), (8..12, Release)];
        assert_eq!(runs(&accept_before(3)), expected);
    }

    #[test]
    fn a_delivery_that_is_unread_or_undone_is_released_whole() {
        let mut undone = accept_before(i64::MAX);
        undone.release_all();
        for delivery in [delivery(), undone] {
            assert_eq!(runs(&delivery), [(1..7, Release), (8..12, Release)]);
        }
    }
}
